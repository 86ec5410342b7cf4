//! Paginated list requests with bounded memory use.

use std::fmt::Debug;

use kube::Api;
use kube::api::ListParams;
use serde::de::DeserializeOwned;

use super::api::{ApiError, PART, deadline};

/// Lists the selected objects in pages of up to `PART` objects, and passes each page to `on_page`.
///
/// Tenants control the number and size of the objects, so the whole list may not fit in memory.
pub async fn list_in_parts<K>(api: &Api<K>, params: ListParams, mut on_page: impl FnMut(Vec<K>)) -> Result<(), ApiError>
where
    K: Clone + Debug + DeserializeOwned,
{
    let mut next = params.limit(PART);
    loop {
        let page = deadline(api.list(&next)).await?;
        on_page(page.items);

        match page.metadata.continue_.filter(|token| !token.is_empty()) {
            Some(token) => next = next.continue_token(&token),
            None => return Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::ConfigMap;
    use kube::ResourceExt as _;
    use serde_json::json;

    use super::*;
    use crate::kubernetes::mock::{Call, api_server};

    #[tokio::test]
    async fn list_in_parts_reads_all_pages_with_a_limit_of_16() {
        let (client, calls) = api_server(|call| {
            let (name, next) = match call.parameter("continue") {
                None => ("first", "2"),
                Some("2") => ("second", "3"),
                Some(_) => ("third", ""),
            };
            json!({
                "apiVersion": "v1", "kind": "ConfigMapList", "metadata": { "continue": next },
                "items": [{ "metadata": { "name": name } }],
            })
        });
        let mut pages = Vec::new();
        let api: Api<ConfigMap> = Api::namespaced(client, "a");
        let on_page = |page: Vec<ConfigMap>| pages.push(page.iter().map(ConfigMap::name_any).collect::<Vec<_>>());

        list_in_parts(&api, ListParams::default().labels("of"), on_page)
            .await
            .unwrap();

        assert_eq!(pages, [["first"], ["second"], ["third"]]);
        let calls = calls.all();
        let tokens: Vec<_> = calls.iter().map(|call| call.parameter("continue")).collect();
        assert_eq!(tokens, [None, Some("2"), Some("3")]);
        let has_parameters =
            |call: &Call| call.parameter("limit") == Some("16") && call.parameter("labelSelector") == Some("of");
        assert!(calls.iter().all(has_parameters), "{calls:?}");
    }
}
