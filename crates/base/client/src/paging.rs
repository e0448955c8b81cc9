//! Paginated list requests for CLI commands.

use kube::Api;
use kube::api::ListParams;
use serde::de::DeserializeOwned;

/// Page size of list requests, the same as kubectl's. Paging limits the load on the API server in a large cluster.
const PAGE_SIZE: u32 = 500;

/// Reads all pages of a list. `add_page` returns the page's continue token. If that token expires, the list is read
/// again without pages, as in client-go.
pub async fn read_pages<Page, Items: Default, Response: Future<Output = kube::Result<Page>>>(
    selection: &ListParams,
    request: impl Fn(ListParams) -> Response,
    add_page: impl Fn(&mut Items, Page) -> kube::Result<Option<String>>,
) -> kube::Result<Items> {
    let mut params = selection.clone().limit(PAGE_SIZE);
    let mut items = Items::default();

    loop {
        let page = match request(params.clone()).await {
            Ok(page) => page,
            Err(kube::Error::Api(status)) if status.code == 410 && params.limit.is_some() => {
                params = ListParams {
                    limit: None,
                    ..selection.clone()
                };
                items = Items::default();
                continue;
            }
            Err(error) => return Err(error),
        };

        match add_page(&mut items, page)? {
            Some(token) if !token.is_empty() => params = params.continue_token(&token),
            _ => return Ok(items),
        }
    }
}

/// Lists all objects.
pub async fn list_paged<K: Clone + DeserializeOwned + std::fmt::Debug>(
    api: &Api<K>,
) -> kube::Result<Vec<K>> {
    list_selected(api, &ListParams::default()).await
}

/// Lists the objects that `selection` selects.
pub async fn list_selected<K>(api: &Api<K>, selection: &ListParams) -> kube::Result<Vec<K>>
where
    K: Clone + DeserializeOwned + std::fmt::Debug,
{
    let request = |params| async move { api.list(&params).await };
    read_pages(selection, request, |items: &mut Vec<K>, page| {
        items.extend(page.items);
        Ok(page.metadata.continue_)
    })
    .await
}
