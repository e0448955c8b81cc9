//! Shares the documents that rarely change, such as those of discovery, between reads.

use std::collections::HashMap;
use std::sync::Arc;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{APIGroupList, APIResourceList};
use kube::Client;
use parking_lot::Mutex;
use tokio::sync::OnceCell;

/// The first response, or `None` if that request failed.
type Shared<T> = OnceCell<Option<T>>;

/// A client, and the documents that it has read.
pub struct Documents<'a> {
    pub client: &'a Client,
    groups: Shared<APIGroupList>,
    resources: Mutex<HashMap<String, Arc<Shared<APIResourceList>>>>,
    /// Other responses, by the URI of their request.
    texts: Mutex<HashMap<http::Uri, String>>,
}

impl<'a> Documents<'a> {
    pub fn new(client: &'a Client) -> Self {
        Self {
            client,
            groups: Shared::new(),
            resources: Mutex::default(),
            texts: Mutex::default(),
        }
    }

    /// Sends a GET request, unless the same one has succeeded before.
    pub async fn text(&self, request: http::Request<Vec<u8>>) -> kube::Result<String> {
        let uri = request.uri().clone();
        if let Some(text) = self.texts.lock().get(&uri) {
            return Ok(text.clone());
        }

        let text = self.client.request_text(request).await?;
        self.texts.lock().insert(uri, text.clone());
        Ok(text)
    }

    pub(super) async fn groups(&self) -> kube::Result<APIGroupList> {
        share(&self.groups, || self.client.list_api_groups()).await
    }

    pub(super) async fn resources(&self, api_version: &str) -> kube::Result<APIResourceList> {
        let shared = Arc::clone(
            self.resources
                .lock()
                .entry(api_version.to_owned())
                .or_default(),
        );
        share(&shared, || {
            self.client.list_api_group_resources(api_version)
        })
        .await
    }
}

/// Returns the shared response, and sends the request if this is the first caller.
///
/// After a failure, the other callers send their own requests concurrently, so that their timeouts do not add up.
async fn share<T: Clone, Response: Future<Output = kube::Result<T>>>(
    shared: &Shared<T>,
    request: impl Fn() -> Response,
) -> kube::Result<T> {
    let mut own_error = None;
    let first = shared
        .get_or_init(|| async {
            match Box::pin(request()).await {
                Ok(document) => Some(document),
                Err(error) => {
                    own_error = Some(error);
                    None
                }
            }
        })
        .await;

    match (first, own_error) {
        (Some(document), _) => Ok(document.clone()),
        (None, Some(error)) => Err(error),
        (None, None) => Box::pin(request()).await,
    }
}

#[cfg(test)]
mod tests;
