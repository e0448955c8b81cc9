//! Paginated list requests for CLI commands.

use kube::Api;
use kube::api::ListParams;
use serde::de::DeserializeOwned;

/// Page size of list requests, the same as kubectl's. Paging limits the load on the API server in a large cluster.
const PAGE_SIZE: u32 = 500;

/// Lists all objects page by page.
pub(crate) async fn list_paged<K>(api: &Api<K>) -> kube::Result<Vec<K>>
where
    K: Clone + DeserializeOwned + std::fmt::Debug,
{
    list_selected(api, &ListParams::default()).await
}

/// Lists the objects that `selection` selects, page by page.
/// If the continue token expires, falls back to one unpaged list, as client-go does.
pub(crate) async fn list_selected<K>(api: &Api<K>, selection: &ListParams) -> kube::Result<Vec<K>>
where
    K: Clone + DeserializeOwned + std::fmt::Debug,
{
    let (mut params, mut items, mut expired) = (selection.clone().limit(PAGE_SIZE), Vec::new(), false);
    loop {
        match api.list(&params).await {
            Ok(mut list) => {
                items.append(&mut list.items);
                match list.metadata.continue_.filter(|token| !token.is_empty()) {
                    Some(token) => params = params.continue_token(&token),
                    None => return Ok(items),
                }
            }
            Err(kube::Error::Api(status)) if status.code == 410 && !expired => {
                (params, expired) = (selection.clone(), true);
                items.clear();
            }
            Err(error) => return Err(error),
        }
    }
}
