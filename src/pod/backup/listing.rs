//! Wraps the S3 client's HTTP connector to reject responses that are not real bucket listings.
//!
//! object_store accepts any well-formed document, such as a login page or the list of all buckets, as an empty listing.
//! With a wrong endpoint, an existing backup would then look empty, and a new network could start from genesis.

use futures::future::BoxFuture;
use http_body_util::{BodyExt as _, Limited};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService, ReqwestConnector,
};

/// The size limit of a listing, which has up to 1,000 keys of up to 1,024 bytes each.
const MAX_LISTING_BYTES: usize = 4 << 20;
/// A listing contains the root element of `ListObjectsV2` or, if the store uses another root, this typical field.
const LISTING_ELEMENTS: [&str; 2] = ["<ListBucketResult", "<IsTruncated>"];

#[derive(Debug, thiserror::Error)]
#[error(
    "the response is not a bucket listing: set AWS_ENDPOINT_URL to the store's S3 API, not to its console or website"
)]
struct NotAListing;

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
        let is_list_request = query.split('&').any(|pair| pair == "list-type=2");

        Box::pin(async move {
            let response = self.0.execute(request).await?;
            if is_list_request && response.status().is_success() {
                return require_listing(response).await;
            }
            Ok(response)
        })
    }
}

/// Buffers the response, and returns it unchanged if it is a listing.
async fn require_listing(response: HttpResponse) -> Result<HttpResponse, HttpError> {
    let (head, body) = response.into_parts();
    let body = match Limited::new(body, MAX_LISTING_BYTES).collect().await {
        Ok(body) => body.to_bytes(),
        Err(error) => return Err(HttpError::new_boxed(HttpErrorKind::Decode, error)),
    };

    let text = String::from_utf8_lossy(&body);
    if !LISTING_ELEMENTS.iter().any(|element| text.contains(element)) {
        return Err(HttpError::new(HttpErrorKind::Decode, NotAListing));
    }
    Ok(HttpResponse::from_parts(head, body.into()))
}
