//! Removes the annotations and the label that an unfinished `belay drain` left on a node. The node can be in
//! maintenance, so it remains cordoned. The nodes and pods of a run that is still active are skipped.

use belay_cache::held_pod;
use belay_cache::project::object_ref;
use belay_client::call::{ApplyError, belay_patch_params, with_timeout};
use belay_client::connection::nodes;
use belay_drain::{AbandonedClaims, LiveRuns, leftovers};
use belay_forecast_input::pre_pull_pod::PRE_PULL_LABEL;
use belay_holds::view::ObjectRef;
use belay_writes::describe_pod;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{ObjectMeta, Patch};
use kube::{Api, Client};

use super::lists::select_metadata;
use super::report::Cleaned;
use super::{Keep, Pass, pre_pulls, read_error};

/// Returns the nodes on which `belay drain` has left a key.
async fn marked_nodes(client: &Client) -> anyhow::Result<Vec<ObjectMeta>> {
    let select = |node: &ObjectMeta| {
        let (keys, _) = leftovers(node);
        (!keys.is_empty()).then(|| node.clone())
    };
    match select_metadata(&nodes(client), "nodes", select).await {
        Ok(marked) => Ok(marked),
        // A user who cannot list nodes has not drained any.
        Err(ApplyError::Forbidden { .. } | ApplyError::Gone { .. }) => Ok(Vec::new()),
        Err(error) => Err(read_error(error)),
    }
}

/// Finds the claims of crashed runs. Reads nothing if `keep.drains` is set.
pub(super) async fn find_abandoned(
    client: &Client,
    keep: Keep<'_>,
) -> anyhow::Result<AbandonedClaims> {
    if keep.drains {
        return Ok(AbandonedClaims::default());
    }
    AbandonedClaims::find(client, &marked_nodes(client).await?).await
}

/// Returns the runs that are active now.
pub(super) async fn live_runs(
    client: &Client,
    abandoned: &AbandonedClaims,
) -> anyhow::Result<LiveRuns> {
    Ok(abandoned.live_runs(&marked_nodes(client).await?))
}

/// What `belay drain` uses a pod for.
pub(super) enum DrainedPod {
    /// A pre-pull pod or a test pod.
    Created {
        run: String,
    },
    Detached,
}

impl DrainedPod {
    pub(super) fn read(pod: &ObjectMeta) -> Option<Self> {
        let labels = pod.labels.as_ref()?;
        if pre_pulls::is_leftover(pod) {
            let run = labels.get(PRE_PULL_LABEL)?.clone();
            return Some(Self::Created { run });
        }
        held_pod::is_held_by_drain(labels).then_some(Self::Detached)
    }

    /// Returns whether one of the runs still uses the pod.
    pub(super) async fn is_in_use(
        &self,
        client: &Client,
        pod: &ObjectRef,
        live: &LiveRuns,
    ) -> anyhow::Result<bool> {
        match self {
            Self::Created { run } => Ok(live.runs.contains(run)),
            Self::Detached if live.nodes.is_empty() => Ok(false),
            Self::Detached => {
                let node = read_node_name(client, pod).await?;
                Ok(node.is_some_and(|node| live.nodes.contains(&node)))
            }
        }
    }
}

/// A list of metadata does not show a pod's node.
async fn read_node_name(client: &Client, pod: &ObjectRef) -> anyhow::Result<Option<String>> {
    let api = Api::<Pod>::namespaced(client.clone(), &pod.namespace);
    let current = with_timeout(describe_pod(pod), api.get_opt(&pod.name))
        .await
        .map_err(read_error)?;
    Ok(current.and_then(|pod| pod.spec?.node_name))
}

/// Returns the marked nodes, and removes the marks unless this is a `dry_run`. Does nothing if `keep.drains` is set.
pub(super) async fn pass(
    client: &Client,
    keep: Keep<'_>,
    abandoned: &AbandonedClaims,
    dry_run: bool,
) -> anyhow::Result<Pass> {
    let mut pass = Pass::default();
    if keep.drains {
        return Ok(pass);
    }

    let api = nodes(client);
    let marked = marked_nodes(client).await?;
    let live = abandoned.live_runs(&marked);

    for node in &marked {
        let object = object_ref(node);
        let (keys, patch) = leftovers(node);
        let cleaned = Cleaned::new("Node", &object, keys);
        if live.nodes.contains(&object.name) {
            pass.skipped.push(cleaned);
            continue;
        }

        if !dry_run {
            let patch = Patch::Merge(patch);
            let params = belay_patch_params();
            let request = api.patch_metadata(&object.name, &params, &patch);
            match with_timeout(cleaned.to_string(), request).await {
                Ok(_) => {}
                // The node was deleted after the list, and its marks with it.
                Err(ApplyError::Gone { .. }) => continue,
                Err(error) => anyhow::bail!(error.for_user()),
            }
        }
        pass.found += 1;
        pass.objects.push(cleaned);
    }
    Ok(pass)
}
