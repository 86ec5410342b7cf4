//! The webhook server under test. It has generated certificates, and a fake reviewer that obeys the request body.

use std::collections::BTreeSet;
use std::net::{SocketAddr, TcpListener};
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use jiff::SignedDuration;
use stellar_k8s::metrics::probes::Readiness;
use stellar_k8s::tls::certificate::Pair;
use stellar_k8s::tls::issue;
use stellar_k8s::tls::serving::Serving;
use stellar_k8s::util::clock;
use stellar_k8s::webhook::limits::Limits;
use stellar_k8s::webhook::reviewer::{Answer, Reviewer};
use stellar_k8s::webhook::server::{HttpsServer, ServerError};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use crate::client::{Client, Trust};

pub(crate) struct Server {
    pub(crate) address: SocketAddr,
    pub(crate) authority: Pair,
    pub(crate) serving: Serving,
    pub(crate) readiness: Readiness,
    pub(crate) blocker: Blocker,
    shutdown: Option<oneshot::Sender<()>>,
    task: JoinHandle<Result<(), ServerError>>,
}

impl Server {
    /// Starts a server with a certificate.
    pub(crate) fn start(limits: Limits) -> Self {
        let server = Self::start_without_certificate(limits, Duration::from_secs(2));
        server.serve_new_leaf();
        server
    }

    pub(crate) fn start_without_certificate(limits: Limits, drain: Duration) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let serving = Serving::default();
        let readiness = Readiness::default();
        let blocker = Blocker::default();

        let (sender, receiver) = oneshot::channel();
        let server = HttpsServer {
            listener,
            serving: serving.clone(),
            limits,
            drain,
            metrics: Arc::default(),
        };
        let shutdown = async move { receiver.await.unwrap_or_default() };
        let task = tokio::spawn(server.serve(Arc::new(ScriptedReviewer(blocker.clone())), readiness.clone(), shutdown));

        let authority = issue::authority(clock::now(), SignedDuration::from_hours(1)).unwrap();
        Self {
            address,
            authority,
            serving,
            readiness,
            blocker,
            shutdown: Some(sender),
            task,
        }
    }

    pub(crate) fn trust(&self) -> Trust {
        Trust::new(&self.authority.certificate.pem)
    }

    pub(crate) async fn connect(&self) -> Client {
        Client::connect(self.address, &self.trust()).await.unwrap()
    }

    pub(crate) fn new_leaf(&self) -> Pair {
        let names = BTreeSet::from(["webhook.ns.svc".to_owned()]);
        issue::leaf(&self.authority, &names, clock::now(), SignedDuration::from_mins(10)).unwrap()
    }

    /// Issues a new certificate, and makes the server present it.
    pub(crate) fn serve_new_leaf(&self) {
        let leaf = self.new_leaf();
        assert!(self.serving.offer(&leaf.certificate.pem, &leaf.key).unwrap());
    }

    pub(crate) fn shut_down(&mut self) {
        self.shutdown.take().unwrap().send(()).unwrap();
    }

    pub(crate) async fn wait_for_exit(self) -> Result<(), ServerError> {
        tokio::time::timeout(Duration::from_secs(30), self.task)
            .await
            .expect("the server does not exit")
            .unwrap()
    }

    /// Asserts that the server answers a valid request on a new connection.
    pub(crate) async fn assert_serves(&self) {
        let response = self.connect().await.post("/validate", b"{}").await.unwrap();
        assert_eq!((response.status, response.body.as_str()), (200, "validate 2"));
    }
}

/// Blocks reviews until the test releases them.
#[derive(Clone, Default)]
pub(crate) struct Blocker {
    state: Arc<Mutex<State>>,
    released: Arc<Condvar>,
}

#[derive(Default)]
struct State {
    waiting: usize,
    is_released: bool,
}

impl Blocker {
    pub(crate) fn release(&self) {
        self.state.lock().unwrap().is_released = true;
        self.released.notify_all();
    }

    /// Waits until `reviews` reviews are blocked.
    pub(crate) async fn wait_for_blocked(&self, reviews: usize) {
        let all_blocked = async {
            while self.state.lock().unwrap().waiting < reviews {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(Duration::from_secs(20), all_blocked)
            .await
            .expect("too few reviews arrive");
    }

    fn wait(&self) {
        let mut state = self.state.lock().unwrap();
        state.waiting += 1;
        drop(self.released.wait_while(state, |state| !state.is_released).unwrap());
    }
}

/// Panics on the body `panic`, blocks on `wait`, and returns 400 on `refuse`. Any other body gets 200 with the path and
/// the body's length, such as `mutate 2`. A body that ends in `at once` is reviewed inline, not on a blocking thread.
struct ScriptedReviewer(Blocker);

impl ScriptedReviewer {
    fn answer(&self, path: &str, body: &[u8]) -> Answer {
        match body.trim_ascii_end() {
            b"panic" | b"panic at once" => panic!("the body said so"),
            b"wait" => self.0.wait(),
            b"refuse" => {
                return Answer {
                    status: 400,
                    body: b"not a review".to_vec(),
                    ..Answer::default()
                };
            }
            _ => {}
        }
        Answer {
            status: 200,
            body: format!("{path} {}", body.len()).into_bytes(),
            ..Answer::default()
        }
    }
}

impl Reviewer for ScriptedReviewer {
    fn mutate(&self, body: &[u8]) -> Answer {
        self.answer("mutate", body)
    }

    fn validate(&self, body: &[u8]) -> Answer {
        self.answer("validate", body)
    }

    fn is_quick(&self, body: &[u8]) -> bool {
        body.ends_with(b"at once")
    }
}
