//! Sizes the pages of a list by bytes.
//!
//! A page of [`PART`] objects fits in memory however large they are, but a large cluster then takes a thousand calls.
//! The API server knows no limit in bytes, and kube's watcher has one page size. So the client asks for more objects in
//! place of such a page. If the answer grows too large, it stops reading and asks for the small page.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use axum::body::Body;
use axum::http::header::ACCEPT;
use axum::http::{Request, Response};
use futures::StreamExt as _;
use futures::future::BoxFuture;
use tower::BoxError;

use crate::kubernetes::api::PART;

const FEWEST: usize = PART as usize;
/// The page size of kubectl and client-go.
const MOST: usize = 500;
/// The bytes that a page should have, and the most of an enlarged one.
const AIM: usize = 3 << 20;
const LARGEST: usize = 8 << 20;

type Call = Request<kube::client::Body>;
type Answer = Result<Response<Body>, BoxError>;

/// The next page size of each list that needs fewer than [`MOST`] objects in a page.
#[derive(Clone, Debug, Default)]
pub(super) struct Pages(Arc<Mutex<HashMap<String, usize>>>);

impl Pages {
    /// Makes any call with `send`.
    pub(super) fn call<F>(&self, request: Call, mut send: F) -> BoxFuture<'static, Answer>
    where
        F: FnMut(Call) -> BoxFuture<'static, Answer> + Send + 'static,
    {
        let small = format!("limit={FEWEST}");
        let pairs = request.uri().query().unwrap_or_default().split('&');
        if !pairs.clone().any(|pair| pair == small) {
            return send(request);
        }
        let selection: Vec<&str> = pairs.filter(|pair| !pair.starts_with("continue=")).collect();
        let list = format!(
            "{} {selection:?} {:?}",
            request.uri().path(),
            request.headers().get(ACCEPT)
        );
        // If this call fails or takes too long, the next one asks for little.
        let mut size = self.sizes().insert(list.clone(), FEWEST).unwrap_or(MOST);
        let (pages, (head, _)) = (self.clone(), request.into_parts());
        Box::pin(async move {
            loop {
                let mut request = Request::from_parts(head.clone(), kube::client::Body::empty());
                *request.uri_mut() = head.uri.to_string().replace(&small, &format!("limit={size}")).parse()?;
                let (answer, body) = send(request).await?.into_parts();
                let Some(page) = read(body, if size > FEWEST { LARGEST } else { usize::MAX }).await? else {
                    size = FEWEST;
                    continue;
                };
                if answer.status.is_success() {
                    pages.note(list, size * AIM / page.len().max(1));
                }
                return Ok(Response::from_parts(answer, Body::from(page)));
            }
        })
    }

    fn note(&self, list: String, fitting: usize) {
        if fitting < MOST {
            self.sizes().insert(list, fitting.max(FEWEST));
        } else {
            self.sizes().remove(&list);
        }
    }

    fn sizes(&self) -> MutexGuard<'_, HashMap<String, usize>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The whole body; `None` as soon as it exceeds `most` bytes.
async fn read(body: Body, most: usize) -> Result<Option<Vec<u8>>, axum::Error> {
    let (mut chunks, mut page) = (body.into_data_stream(), Vec::new());
    while let Some(chunk) = chunks.next().await.transpose()? {
        if page.len() + chunk.len() > most {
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
    async fn a_page_has_as_many_objects_as_fit() {
        let pages = Pages::default();
        let steps: [(usize, usize, u16, &[usize]); 8] = [
            (16, 1 << 10, 200, &[500]),
            (16, 12 << 10, 200, &[500]),
            (16, 1 << 20, 200, &[256, 16]),
            (16, 1 << 20, 200, &[16]),
            (16, 1 << 10, 200, &[16]),
            (16, 1, 504, &[500]),
            (16, 1 << 10, 200, &[16]),
            (160, 1 << 10, 200, &[160]),
        ];
        for (step, (limit, bytes, status, expected)) in steps.into_iter().enumerate() {
            let (note, asked) = std::sync::mpsc::channel();
            let server = move |request: Call| {
                let limit: usize = request.uri().to_string().rsplit('=').next().unwrap().parse().unwrap();
                note.send(limit).unwrap();
                let objects = (0..limit).map(move |sent| {
                    assert!(sent * bytes <= 24 << 20, "the client reads too much");
                    Ok::<_, std::io::Error>(vec![0_u8; bytes])
                });
                let answer = Response::builder()
                    .status(status)
                    .body(Body::from_stream(stream::iter(objects)));
                std::future::ready(Answer::Ok(answer.unwrap())).boxed()
            };
            let request = Request::get(format!("/pods?continue={step}&limit={limit}"));
            let answer = pages
                .call(request.body(Vec::new().into()).unwrap(), server)
                .await
                .unwrap();
            let page = read(answer.into_body(), usize::MAX).await.unwrap().unwrap();
            assert_eq!(asked.try_iter().collect::<Vec<_>>(), expected, "step {step}");
            assert_eq!(page.len(), expected.last().unwrap() * bytes);
        }
    }
}
