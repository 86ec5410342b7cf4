//! In-process mock API servers for unit tests.

use std::sync::{Arc, Mutex};

use axum::http::{Request, Response};
use kube::Client;
use kube::client::Body;
use serde_json::Value;

/// One recorded call.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    pub path: String,
    pub query: String,
}

impl Call {
    /// Returns a query parameter, still percent-encoded.
    pub(crate) fn parameter(&self, name: &str) -> Option<&str> {
        let mut pairs = self.query.split('&').filter_map(|pair| pair.split_once('='));
        pairs.find(|(key, _)| *key == name).map(|(_, value)| value)
    }
}

/// The calls that an API server received.
#[derive(Clone, Debug, Default)]
pub(crate) struct Calls(Arc<Mutex<Vec<Call>>>);

impl Calls {
    /// All calls, in order.
    pub(crate) fn all(&self) -> Vec<Call> {
        self.0.lock().unwrap().clone()
    }
}

/// Returns a client whose requests are handled by `respond`, and the log of those requests.
pub(crate) fn api_server(respond: impl Fn(&Call) -> Value + Clone + Send + 'static) -> (Client, Calls) {
    let calls = Calls::default();
    let log = calls.clone();
    let service = tower::service_fn(move |request: Request<Body>| {
        let respond = respond.clone();
        let log = log.clone();
        async move {
            let (head, _) = request.into_parts();
            let call = Call {
                path: head.uri.path().to_owned(),
                query: head.uri.query().unwrap_or_default().to_owned(),
            };
            let body = Body::from(respond(&call).to_string().into_bytes());
            log.0.lock().unwrap().push(call);
            Ok::<_, tower::BoxError>(Response::new(body))
        }
    });

    (Client::new(service, "stellar"), calls)
}

/// Returns a client whose requests all fail with the given HTTP status.
pub(crate) fn failing_api_server(code: u16) -> Client {
    let service = tower::service_fn(move |_: Request<Body>| async move {
        let status = serde_json::json!({
            "apiVersion": "v1", "kind": "Status", "status": "Failure", "reason": "Refused", "message": "no", "code": code,
        });
        let body = Body::from(status.to_string().into_bytes());
        Ok::<_, tower::BoxError>(Response::builder().status(code).body(body).unwrap())
    });
    Client::new(service, "stellar")
}
