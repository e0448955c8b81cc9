//! Reads objects by the resource names that kubectl accepts, without starting kubectl.
//!
//! Tests poll objects twenty times per second. With one kubectl process per read, each waiting test would use a whole core.

use std::collections::HashMap;

use anyhow::{Context as _, bail};
use kube::Api;
use kube::api::{ApiResource, DynamicObject, GroupVersionKind};
use tokio::sync::Mutex;

use super::Cluster;

/// The resources of a cluster by each of their names, and whether they are namespaced.
#[derive(Default)]
pub(super) struct Resources(Mutex<HashMap<String, (ApiResource, bool)>>);

impl Resources {
    /// Returns the API of a resource, such as `deployment` or `evictionholds.belay.dev`.
    pub(super) async fn api(
        &self,
        cluster: &Cluster,
        namespace: &str,
        name: &str,
    ) -> anyhow::Result<(Api<DynamicObject>, ApiResource)> {
        let name = name.to_lowercase();
        let mut known = self.0.lock().await;
        if !known.contains_key(&name) {
            // kubectl exits with code 1 if one API group is unavailable, and still lists the others.
            let exit = cluster
                .kubectl(["api-resources", "--no-headers"])
                .output()
                .await?;
            *known = parse(&exit.stdout());
            if !known.contains_key(&name) {
                bail!("the API server has no resource {name:?}: {exit}");
            }
        }
        let (resource, is_namespaced) = known.get(&name).context("the resource was just found")?;
        let api = if *is_namespaced {
            Api::namespaced_with(cluster.client(), namespace, resource)
        } else {
            Api::all_with(cluster.client(), resource)
        };
        Ok((api, resource.clone()))
    }
}

/// Parses the rows `NAME [SHORTNAMES] APIVERSION NAMESPACED KIND`. If two groups have the same name, the first one wins.
fn parse(table: &str) -> HashMap<String, (ApiResource, bool)> {
    let mut known = HashMap::new();
    for row in table.lines() {
        let columns: Vec<&str> = row.split_whitespace().collect();
        let [
            plural,
            ref short @ ..,
            api_version,
            namespaced @ ("true" | "false"),
            kind,
        ] = columns[..]
        else {
            continue;
        };
        let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
        let resource =
            ApiResource::from_gvk_with_plural(&GroupVersionKind::gvk(group, version, kind), plural);
        let singular = kind.to_lowercase();
        for name in short
            .iter()
            .flat_map(|names| names.split(','))
            .chain([plural, &singular])
        {
            for name in [name.to_owned(), format!("{name}.{group}")] {
                known
                    .entry(name)
                    .or_insert_with(|| (resource.clone(), namespaced == "true"));
            }
        }
    }
    known
}
