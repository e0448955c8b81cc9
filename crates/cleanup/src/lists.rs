//! Lists objects, and retains only what the cleanup needs of them.
//!
//! A list is read before the first write. Otherwise its continue token could expire during the rate-limited writes.

use std::fmt::Debug;

use belay_cluster::apply::ApplyError;
use belay_cluster::paging::read_pages;
use kube::Api;
use kube::api::{DynamicObject, ListParams, ObjectMeta};
use serde::de::DeserializeOwned;

/// Lists only metadata, and returns the results of `select`.
pub(crate) async fn select_metadata<K: Clone + DeserializeOwned + Debug, T>(
    api: &Api<K>,
    plural: &str,
    select: impl Fn(&ObjectMeta) -> Option<T>,
) -> Result<Vec<T>, ApplyError> {
    let request = |params| async move { api.list_metadata(&params).await };
    read_pages(
        &ListParams::default(),
        request,
        |selected: &mut Vec<T>, page| {
            selected.extend(
                page.items
                    .iter()
                    .filter_map(|object| select(&object.metadata)),
            );
            Ok(page.metadata.continue_)
        },
    )
    .await
    .map_err(|error| list_error(error, plural))
}

pub(crate) async fn list_all<V>(
    api: &Api<DynamicObject>,
    plural: &str,
    view: impl Fn(&DynamicObject) -> kube::Result<V>,
) -> Result<Vec<V>, ApplyError> {
    let request = |params| async move { api.list(&params).await };
    read_pages(
        &ListParams::default(),
        request,
        |views: &mut Vec<V>, page| {
            for object in &page.items {
                views.push(view(object)?);
            }
            Ok(page.metadata.continue_)
        },
    )
    .await
    .map_err(|error| list_error(error, plural))
}

fn list_error(error: kube::Error, plural: &str) -> ApplyError {
    ApplyError::from_kube(error, format!("the list of {plural}"))
}
