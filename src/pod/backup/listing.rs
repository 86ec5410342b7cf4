//! Refuses an answer that is no listing of S3.
//!
//! object_store takes any well-formed document for a listing without files: a login page, or the list of all buckets. A new
//! network could begin on that "empty" backup.

use futures::future::BoxFuture;
use http_body_util::{BodyExt as _, Limited};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService, ReqwestConnector,
};

/// Maximum bytes of a listing. It has up to 1,000 keys of up to 1,024 bytes.
const LARGEST: usize = 4 << 20;
/// The root element of `ListObjectsV2`, and a field that identifies the answer under any other root.
const ELEMENTS: [&str; 2] = ["<ListBucketResult", "<IsTruncated>"];

#[derive(Debug, thiserror::Error)]
#[error(
    "the answer is no listing of a bucket: set AWS_ENDPOINT_URL to the store's S3 API, not to its console or website"
)]
struct NoListing;

#[derive(Debug)]
pub(super) struct CheckingConnector;

impl HttpConnector for CheckingConnector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(CheckingClient(
            ReqwestConnector::default().connect(options)?,
        )))
    }
}

#[derive(Debug)]
struct CheckingClient(HttpClient);

impl HttpService for CheckingClient {
    fn call<'client, 'call>(&'client self, request: HttpRequest) -> BoxFuture<'call, Result<HttpResponse, HttpError>>
    where
        'client: 'call,
        Self: 'call,
    {
        let query = request.uri().query().unwrap_or_default();
        let asks_for_listing = query.split('&').any(|pair| pair == "list-type=2");
        Box::pin(async move {
            let response = self.0.execute(request).await?;
            if asks_for_listing && response.status().is_success() {
                return require_listing(response).await;
            }
            Ok(response)
        })
    }
}

async fn require_listing(response: HttpResponse) -> Result<HttpResponse, HttpError> {
    let (head, body) = response.into_parts();
    let body = match Limited::new(body, LARGEST).collect().await {
        Ok(body) => body.to_bytes(),
        Err(error) => return Err(HttpError::new_boxed(HttpErrorKind::Decode, error)),
    };
    let text = String::from_utf8_lossy(&body);
    if !ELEMENTS.iter().any(|element| text.contains(element)) {
        return Err(HttpError::new(HttpErrorKind::Decode, NoListing));
    }
    Ok(HttpResponse::from_parts(head, body.into()))
}
