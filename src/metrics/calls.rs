//! Tower middleware that counts the operator's requests to the API server by verb, resource and outcome.
//!
//! To bound the number of series, all label values come from fixed sets. An unexpected resource is counted as `other`.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::http::{Method, Request, Response, Uri};
use prometheus_client::encoding::EncodeLabelSet;
use tower_layer::Layer;
use tower_service::Service;

use super::Metrics;

/// The resources that get their own label value.
const RESOURCES: [&str; 18] = [
    "configmaps",
    "controllerrevisions",
    "customresourcedefinitions",
    "deployments",
    "events",
    "leases",
    "mutatingwebhookconfigurations",
    "namespaces",
    "persistentvolumeclaims",
    "poddisruptionbudgets",
    "pods",
    "secrets",
    "services",
    "statefulsets",
    "statefulsets/status",
    "stellarnodes",
    "stellarnodes/status",
    "validatingwebhookconfigurations",
];

/// The labels of one call.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub(super) struct Call {
    verb: &'static str,
    resource: &'static str,
    outcome: &'static str,
}

#[cfg(test)]
impl Call {
    pub(super) fn for_test() -> Self {
        Self {
            verb: "get",
            resource: "pods",
            outcome: "ok",
        }
    }
}

/// A layer that counts every request of a Kubernetes client.
#[derive(Clone, Debug)]
pub struct CountCalls(pub Arc<Metrics>);

/// A client whose calls are counted.
#[derive(Clone, Debug)]
pub struct Counted<S> {
    inner: S,
    metrics: Arc<Metrics>,
}

impl<S> Layer<S> for CountCalls {
    type Service = Counted<S>;

    fn layer(&self, inner: S) -> Counted<S> {
        let metrics = Arc::clone(&self.0);
        Counted { inner, metrics }
    }
}

impl<S, A, B> Service<Request<A>> for Counted<S>
where
    S: Service<Request<A>, Response = Response<B>>,
    S::Future: Send + 'static,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = Pin<Box<dyn Future<Output = Result<S::Response, S::Error>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: Request<A>) -> Self::Future {
        let (verb, resource) = verb_and_resource(request.method(), request.uri());
        let metrics = Arc::clone(&self.metrics);
        let response = self.inner.call(request);

        Box::pin(async move {
            let mut in_flight = InFlight {
                metrics,
                call: Call {
                    verb,
                    resource,
                    outcome: "no_answer",
                },
            };

            let result = response.await;
            if let Ok(response) = &result {
                in_flight.call.outcome = outcome(response.status().as_u16());
            }
            result
        })
    }
}

/// Counts a request when it is dropped, so that requests cancelled by a timeout are counted too.
struct InFlight {
    metrics: Arc<Metrics>,
    call: Call,
}

impl Drop for InFlight {
    fn drop(&mut self) {
        self.metrics.count_call(&self.call);
    }
}

fn outcome(code: u16) -> &'static str {
    match code {
        409 => "conflict",
        429 => "throttled",
        400..500 => "client_error",
        500.. => "server_error",
        _ => "ok",
    }
}

/// Names a request as Kubernetes does (Kubernetes docs, "Authorization", "Determine the request verb").
fn verb_and_resource(method: &Method, uri: &Uri) -> (&'static str, &'static str) {
    let parts: Vec<&str> = uri.path().trim_matches('/').split('/').collect();

    // Strip /api/v1 or /apis/{group}/{version}, then namespaces/{namespace} unless the namespace is the object.
    let rest = match parts.as_slice() {
        ["api", _, rest @ ..] | ["apis", _, _, rest @ ..] => rest,
        _ => &[],
    };
    let rest = match rest {
        ["namespaces", _, rest @ ..] if !rest.is_empty() => rest,
        rest => rest,
    };
    let (resource, names_object) = match rest {
        [resource, _, "status", ..] => (format!("{resource}/status"), true),
        [resource, _, ..] => ((*resource).to_owned(), true),
        [resource] => ((*resource).to_owned(), false),
        [] => (String::new(), false),
    };

    let is_watch = uri
        .query()
        .is_some_and(|query| query.split('&').any(|pair| pair == "watch=true"));
    let verb = match *method {
        Method::GET if is_watch => "watch",
        Method::GET if names_object => "get",
        Method::GET => "list",
        Method::POST => "create",
        Method::PATCH => "patch",
        Method::PUT => "update",
        Method::DELETE => "delete",
        _ => "other",
    };

    let known = RESOURCES.iter().find(|known| **known == resource);
    (verb, known.copied().unwrap_or("other"))
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::time::Duration;

    use super::*;

    #[test]
    fn request_maps_to_its_kubernetes_verb_and_resource() {
        let set = "/apis/apps/v1/namespaces/a/statefulsets/b";
        let node = "/apis/stellar.org/v1alpha1/namespaces/a/stellarnodes/b";

        for (request, verb, resource) in [
            ("GET /api/v1/namespaces/a/pods?watch=true&limit=1", "watch", "pods"),
            ("GET /api/v1/pods", "list", "pods"),
            (&format!("PATCH {set}/status"), "patch", "statefulsets/status"),
            ("GET /api/v1/namespaces/a", "get", "namespaces"),
            ("GET /api/v1/namespaces/a/configmaps/watch=true", "get", "configmaps"),
            (&format!("PATCH {set}?force=true"), "patch", "statefulsets"),
            (&format!("PATCH {node}/status"), "patch", "stellarnodes/status"),
            ("POST /apis/events.k8s.io/v1/namespaces/a/events", "create", "events"),
            ("DELETE /api/v1/namespaces/a/pods/b", "delete", "pods"),
            ("GET /apis/example.org/v1/anything", "list", "other"),
            ("GET /version", "list", "other"),
            ("GET /", "list", "other"),
        ] {
            let (method, uri) = request.split_once(' ').unwrap();
            let actual = verb_and_resource(&method.parse().unwrap(), &uri.parse().unwrap());
            assert_eq!(actual, (verb, resource), "{request}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn cancelled_call_is_counted_as_no_answer() {
        let metrics = Arc::new(Metrics::default());
        let hanging = tower::service_fn(|_: Request<()>| std::future::pending::<Result<Response<()>, Infallible>>());
        let mut counted = CountCalls(Arc::clone(&metrics)).layer(hanging);
        let request = Request::get("/api/v1/namespaces/a/pods/b").body(()).unwrap();

        let timed_out = tokio::time::timeout(Duration::from_secs(10), counted.call(request)).await;

        assert!(timed_out.is_err());
        let text = metrics.text(crate::metrics::Format::Prometheus, true);
        let line = r#"stellar_operator_api_calls_total{verb="get",resource="pods",outcome="no_answer"} 1"#;
        assert!(text.contains(line), "{text}");
    }

    #[test]
    fn status_code_maps_to_an_outcome_label() {
        for (code, label) in [
            (200, "ok"),
            (201, "ok"),
            (404, "client_error"),
            (409, "conflict"),
            (429, "throttled"),
            (500, "server_error"),
            (503, "server_error"),
        ] {
            assert_eq!(outcome(code), label, "{code}");
        }
    }
}
