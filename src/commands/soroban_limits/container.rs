//! Runs programs in the core container of a validator's pod, where stellar-core's HTTP port can be reached.

use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use kube::api::AttachParams;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::LimitsError;
use crate::kubernetes::api::deadline;
use crate::labels;

/// Most bytes of a program's output.
const LARGEST: u64 = 1 << 20;

#[derive(Debug)]
pub(super) struct Container {
    pub(super) pods: Api<Pod>,
    pub(super) pod: String,
}

impl Container {
    /// The output of a program. A secret goes into `input`: the API server logs the arguments.
    pub(super) async fn run(&self, command: &[&str], input: Option<&str>) -> Result<String, LimitsError> {
        let params = AttachParams::default()
            .container(labels::CORE_CONTAINER)
            .stdin(input.is_some())
            .stderr(false);
        let mut process = Box::pin(deadline(self.pods.exec(&self.pod, command.iter().copied(), &params))).await?;
        // It stays open until the output has ended: older API servers end the whole stream with it.
        let mut stdin = process.stdin();
        if let Some((stdin, input)) = stdin.as_mut().zip(input) {
            stdin.write_all(format!("{input}\n").as_bytes()).await?;
        }
        let mut output = String::new();
        if let Some(stdout) = process.stdout() {
            stdout.take(LARGEST).read_to_string(&mut output).await?;
        }
        Ok(output)
    }

    pub(super) async fn curl(&self, arguments: &[&str]) -> Result<String, LimitsError> {
        self.run(&[&["curl", "-s", "-m", "10"], arguments].concat(), None).await
    }

    /// The answer of an HTTP command of stellar-core.
    pub(super) async fn core(&self, command: &str) -> Result<String, LimitsError> {
        self.curl(&[&format!("http://127.0.0.1:{}/{command}", labels::HTTP_PORT)])
            .await
    }
}
