//! Lists objects, and retains only what the cleanup needs of them.
//!
//! A list is read before the first write. Otherwise its continue token could expire during the rate-limited writes.

use std::fmt::Debug;

use belay_client::call::ApplyError;
use belay_client::paging::read_pages;
use kube::Api;
use kube::api::{ListParams, ObjectList, ObjectMeta, PartialObjectMeta};
use serde::de::DeserializeOwned;

/// Lists only metadata, and returns the results of `select`.
pub(crate) async fn select_metadata<K: Clone + DeserializeOwned + Debug, T>(
    api: &Api<K>,
    plural: &str,
    select: impl Fn(&ObjectMeta) -> Option<T>,
) -> Result<Vec<T>, ApplyError> {
    let request = |params| async move { api.list_metadata(&params).await };
    let add_page = |selected: &mut Vec<T>, page: ObjectList<PartialObjectMeta<K>>| {
        for object in &page.items {
            selected.extend(select(&object.metadata));
        }
        Ok(page.metadata.continue_)
    };

    read_pages(&ListParams::default(), request, add_page)
        .await
        .map_err(|error| list_error(error, plural))
}

/// Lists whole objects, and returns the `view` of each.
pub(crate) async fn list_all<K: Clone + DeserializeOwned + Debug, V>(
    api: &Api<K>,
    plural: &str,
    view: impl Fn(&K) -> kube::Result<V>,
) -> Result<Vec<V>, ApplyError> {
    let request = |params| async move { api.list(&params).await };
    let add_page = |views: &mut Vec<V>, page: ObjectList<K>| {
        for object in &page.items {
            views.push(view(object)?);
        }
        Ok(page.metadata.continue_)
    };

    read_pages(&ListParams::default(), request, add_page)
        .await
        .map_err(|error| list_error(error, plural))
}

fn list_error(error: kube::Error, plural: &str) -> ApplyError {
    ApplyError::from_kube(error, format!("the list of {plural}"))
}
