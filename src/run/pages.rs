//! Adapts the page size of list requests to the size of the listed objects.
//!
//! The operator requests pages of only [`PART`] objects, which always fit in memory. Listing a large cluster that way
//! would take a thousand requests. The API server cannot limit a page by bytes, and kube's watcher uses a fixed page
//! size, so this middleware raises the `limit` parameter. If a response turns out too large, it is abandoned and the
//! request is repeated with the original limit.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use axum::body::Body;
use axum::http::header::ACCEPT;
use axum::http::{Request, Response};
use futures::StreamExt as _;
use futures::future::BoxFuture;
use tower::BoxError;

use crate::kubernetes::api::PART;

const MIN_PAGE_SIZE: usize = PART as usize;

/// The page size that kubectl and client-go use.
const MAX_PAGE_SIZE: usize = 500;

/// The response size that the next page aims for.
const TARGET_PAGE_BYTES: usize = 3 << 20;

/// The response size at which an enlarged page is abandoned.
const MAX_PAGE_BYTES: usize = 8 << 20;

type ApiRequest = Request<kube::client::Body>;
type ApiResult = Result<Response<Body>, BoxError>;

/// The next page size for each list, by [`list_key`]. Lists without an entry use [`MAX_PAGE_SIZE`].
#[derive(Clone, Debug, Default)]
pub(super) struct Pages(Arc<Mutex<HashMap<String, usize>>>);

impl Pages {
    /// Sends a request through `send`. Only list requests with a limit of exactly [`PART`] are modified.
    pub(super) fn call<F>(&self, request: ApiRequest, mut send: F) -> BoxFuture<'static, ApiResult>
    where
        F: FnMut(ApiRequest) -> BoxFuture<'static, ApiResult> + Send + 'static,
    {
        let original_limit = format!("limit={MIN_PAGE_SIZE}");
        if !query_pairs(&request).any(|pair| pair == original_limit) {
            return send(request);
        }

        // Take the size chosen for this page, and leave the minimum in its place. If this request fails or times out,
        // the next page is then small.
        let key = list_key(&request);
        let chosen_size = self.sizes().insert(key.clone(), MIN_PAGE_SIZE);
        let mut size = chosen_size.unwrap_or(MAX_PAGE_SIZE);

        let pages = self.clone();
        let (request_head, _) = request.into_parts();
        Box::pin(async move {
            loop {
                let uri = request_head
                    .uri
                    .to_string()
                    .replace(&original_limit, &format!("limit={size}"));
                let mut request = Request::from_parts(request_head.clone(), kube::client::Body::empty());
                *request.uri_mut() = uri.parse()?;
                let (response_head, body) = send(request).await?.into_parts();

                // The smallest page is never abandoned, so this loop runs at most twice.
                let max_bytes = if size > MIN_PAGE_SIZE {
                    MAX_PAGE_BYTES
                } else {
                    usize::MAX
                };
                let Some(page) = read_body(body, max_bytes).await? else {
                    size = MIN_PAGE_SIZE;
                    continue;
                };

                if response_head.status.is_success() {
                    // Scale the page size, so that the next response has about `TARGET_PAGE_BYTES`.
                    pages.set_next_size(key, size * TARGET_PAGE_BYTES / page.len().max(1));
                }
                return Ok(Response::from_parts(response_head, Body::from(page)));
            }
        })
    }

    fn set_next_size(&self, key: String, size: usize) {
        if size < MAX_PAGE_SIZE {
            self.sizes().insert(key, size.max(MIN_PAGE_SIZE));
        } else {
            self.sizes().remove(&key);
        }
    }

    fn sizes(&self) -> MutexGuard<'_, HashMap<String, usize>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn query_pairs(request: &ApiRequest) -> impl Iterator<Item = &str> {
    request.uri().query().unwrap_or_default().split('&')
}

/// Returns a key that is the same for all pages of a list. `Accept` distinguishes metadata-only lists from full lists.
fn list_key(request: &ApiRequest) -> String {
    let query: Vec<&str> = query_pairs(request)
        .filter(|pair| !pair.starts_with("continue="))
        .collect();
    format!("{} {query:?} {:?}", request.uri().path(), request.headers().get(ACCEPT))
}

/// Reads the whole body, or returns `None` as soon as it exceeds `max_bytes`.
async fn read_body(body: Body, max_bytes: usize) -> Result<Option<Vec<u8>>, axum::Error> {
    let mut chunks = body.into_data_stream();
    let mut page = Vec::new();
    while let Some(chunk) = chunks.next().await.transpose()? {
        if page.len() + chunk.len() > max_bytes {
            return Ok(None);
        }
        page.extend_from_slice(&chunk);
    }
    Ok(Some(page))
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt as _, stream};

    use super::*;

    #[tokio::test]
    async fn page_size_adapts_to_the_size_of_the_listed_objects() {
        const KIB: usize = 1 << 10;
        const MIB: usize = 1 << 20;
        let pages = Pages::default();

        // The steps are consecutive pages of one list. `expected_limits` are the limits that reach the server.
        let steps = [
            ("first page is large", 16, KIB, 200_u16, vec![500_usize]),
            ("stays large after small objects", 16, 12 * KIB, 200, vec![500]),
            ("oversized page is retried", 16, MIB, 200, vec![256, 16]),
            ("stays small after large objects", 16, MIB, 200, vec![16]),
            ("objects become small again", 16, KIB, 200, vec![16]),
            ("grows again, and fails", 16, 1, 504, vec![500]),
            ("small after a failure", 16, KIB, 200, vec![16]),
            ("other limits are unchanged", 160, KIB, 200, vec![160]),
        ];
        for (index, (step, limit, object_bytes, status, expected_limits)) in steps.into_iter().enumerate() {
            let (sender, requested) = std::sync::mpsc::channel();
            let server = move |request: ApiRequest| {
                let limit: usize = request.uri().to_string().rsplit('=').next().unwrap().parse().unwrap();
                sender.send(limit).unwrap();
                let objects = (0..limit).map(move |sent| {
                    assert!(sent * object_bytes <= 24 * MIB, "the client reads too much");
                    Ok::<_, std::io::Error>(vec![0_u8; object_bytes])
                });
                let response = Response::builder()
                    .status(status)
                    .body(Body::from_stream(stream::iter(objects)));
                std::future::ready(ApiResult::Ok(response.unwrap())).boxed()
            };

            let request = Request::get(format!("/pods?continue={index}&limit={limit}"));
            let response = pages
                .call(request.body(Vec::new().into()).unwrap(), server)
                .await
                .unwrap();
            let page = read_body(response.into_body(), usize::MAX).await.unwrap().unwrap();

            assert_eq!(requested.try_iter().collect::<Vec<_>>(), expected_limits, "{step}");
            assert_eq!(page.len(), expected_limits.last().unwrap() * object_bytes, "{step}");
        }
    }
}
