//! MinIO with one bucket, behind a proxy that records requests and can hold back old checkpoints.

use std::fs;
use std::path::Path;
use std::process::Stdio;
use std::sync::{Arc, Mutex};

use axum::extract::Request;
use axum::http::{StatusCode, header};
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use serde_json::json;
use tempfile::TempDir;
use test_kit::wait_for;
use tokio::net::TcpListener;
use tokio::process::{Child, Command};
use tokio::sync::watch;

use crate::client::curl;
use crate::network::LONG;
use crate::store::{STORE, checkpoint_of};

const SERVER: &str = "127.0.0.1:9000";
const ROOT_CREDENTIALS: [&str; 2] = ["root", "root-secret"];

pub(crate) struct Minio {
    _server: Child,
    _directory: TempDir,
    /// The oldest checkpoint whose files the proxy lets through.
    first_served: watch::Sender<u32>,
    /// The header `Authorization` and the URI of each request.
    requests: Arc<Mutex<Vec<(String, String)>>>,
}

pub(crate) struct Account {
    key: String,
    /// The content of its `backup.env`.
    pub(crate) variables: String,
}

impl Minio {
    /// Returns `None` if MinIO is not installed.
    pub(crate) async fn start() -> Option<Self> {
        let directory = tempfile::tempdir().unwrap();
        fs::create_dir_all(directory.path().join("data/bucket")).unwrap();

        let mut command = Command::new("minio");
        command
            .args(["server", "data", "--certs-dir", "certs", "--address", SERVER])
            .envs([
                ("MINIO_ROOT_USER", ROOT_CREDENTIALS[0]),
                ("MINIO_ROOT_PASSWORD", ROOT_CREDENTIALS[1]),
            ])
            .envs([("MINIO_UPDATE", "off"), ("MINIO_BROWSER", "off")])
            .current_dir(&directory);
        let minio = Self {
            _server: command.stderr(Stdio::null()).kill_on_drop(true).spawn().ok()?,
            _directory: directory,
            first_served: watch::Sender::new(0),
            requests: Arc::default(),
        };
        minio.start_proxy().await;
        Some(minio)
    }

    async fn start_proxy(&self) {
        let mut first_served = self.first_served.subscribe();
        let requests = Arc::clone(&self.requests);
        let client = Client::builder(TokioExecutor::new()).build_http();
        let forward = move |mut request: Request| async move {
            let signer = request.headers()[header::AUTHORIZATION].to_str().unwrap().to_owned();
            requests.lock().unwrap().push((signer, request.uri().to_string()));
            if let Some(checkpoint) = checkpoint_of(Path::new(request.uri().path())) {
                drop(first_served.wait_for(|first| *first <= checkpoint).await);
            }
            *request.uri_mut() = format!("http://{SERVER}{}", request.uri()).parse().unwrap();
            client.request(request).await.map_err(|_| StatusCode::BAD_GATEWAY)
        };

        let listener = TcpListener::bind(STORE).await.unwrap();
        tokio::spawn(async move { axum::serve(listener, axum::Router::new().fallback(forward)).await });
    }

    /// Requests for files of earlier checkpoints get no response until a later call lowers `checkpoint`.
    pub(crate) fn block_checkpoints_before(&self, checkpoint: u32) {
        self.first_served.send_replace(checkpoint);
    }

    /// Creates an account with the rights that docs/backup.md names, on the objects that match the pattern `objects`.
    pub(crate) async fn account(&self, objects: &str) -> Account {
        let allow = |actions: &[&str], path: &str| json!({ "Effect": "Allow", "Action": actions, "Resource": [format!("arn:aws:s3:::bucket{path}")] });
        let rights = [
            allow(&["s3:ListBucket"], ""),
            allow(&["s3:GetObject", "s3:PutObject"], &format!("/{objects}")),
        ];
        let policy = json!({ "Version": "2012-10-17", "Statement": rights });

        let request = format!(
            "--aws-sigv4 aws:amz:us-east-1:sts --user {} --data Action=AssumeRole&Version=2011-06-15 \
             --data-urlencode Policy={policy} http://{SERVER}/",
            ROOT_CREDENTIALS.join(":")
        );
        let response = wait_for("an account of MinIO", LONG, async || curl(&request).await).await;
        let [key, secret, token] = ["AccessKeyId", "SecretAccessKey", "SessionToken"].map(|tag| {
            response
                .split(['<', '>'])
                .skip_while(|word| *word != tag)
                .nth(1)
                .unwrap()
        });
        Account {
            key: key.to_owned(),
            variables: format!(
                "AWS_ACCESS_KEY_ID={key}\nAWS_SECRET_ACCESS_KEY={secret}\nAWS_SESSION_TOKEN={token}\n\
                 AWS_REGION=us-east-1\nAWS_ENDPOINT_URL=http://{STORE}\n"
            ),
        }
    }

    /// Returns the URIs that an account has requested, including refused requests.
    pub(crate) fn requests_of(&self, account: &Account) -> Vec<String> {
        let requests = self.requests.lock().unwrap();
        let signed = requests.iter().filter(|(signer, _)| signer.contains(&account.key));
        signed.map(|(_, uri)| uri.clone()).collect()
    }
}
