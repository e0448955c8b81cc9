//! Live reads that show whether a pod can run only on its node. The cache has neither volumes nor node affinities.

use belay_holds::pinned::is_recreated_after_drain;
use belay_holds::policy::{HANDOVER_ANNOTATION, is_opted_out};
use belay_holds::view::PodView;
use futures::future::BoxFuture;
use kube::{Api, Client};

use super::placement::{PodPlacement, needs_node};
use super::pods::LiveReader;
use crate::project;

/// Where a pod's replacement can run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Placement {
    /// On another node. Also applies to a pod that has opted out, no longer exists, or has no replacement that would
    /// wait for the node.
    Free,
    /// Only on the pod's node.
    Pinned,
}

/// Why a placement could not be read, with a message for users.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReadError {
    /// A permission is missing, so another attempt would fail too.
    Denied(String),
    /// The API server is slow or failing.
    Unavailable(String),
}

impl LiveReader {
    /// Reads a pod, and its claims and volumes unless its placement is `known`.
    pub fn read_placement<'a>(
        &'a self,
        pod: &'a PodView,
        known: Option<Placement>,
    ) -> BoxFuture<'a, Result<Placement, ReadError>> {
        Box::pin(async move {
            // A denial is wrapped in `Ok`, because `read_in_time` reduces every error to a message.
            let read = self.read_in_time(|reader| async move {
                match current_placement(&reader.client, pod, known).await {
                    Err(kube::Error::Api(status)) if matches!(status.code, 401 | 403) => {
                        Ok(Err(ReadError::Denied(status.message.clone())))
                    }
                    result => result.map(Ok),
                }
            });
            read.await.map_err(ReadError::Unavailable)?
        })
    }
}

async fn current_placement(
    client: &Client,
    pod: &PodView,
    known: Option<Placement>,
) -> kube::Result<Placement> {
    let pods = Api::<PodPlacement>::namespaced(client.clone(), &pod.namespace);
    let Some(live) = pods.get_opt(&pod.name).await? else {
        return Ok(Placement::Free);
    };

    let is_same_pod = live.metadata.uid.as_deref() == Some(&*pod.uid);
    if !is_same_pod || is_opted_out(project::annotation(&live.metadata, HANDOVER_ANNOTATION)) {
        return Ok(Placement::Free);
    }

    if let Some(known) = known {
        return Ok(known);
    }
    placement(client, &pod.namespace, live).await
}

async fn placement(client: &Client, namespace: &str, pod: PodPlacement) -> kube::Result<Placement> {
    let PodPlacement { metadata, spec } = pod;
    let controller = project::controlling_owner(&metadata);
    if !is_recreated_after_drain(controller.map(|owner| &*owner.kind)) {
        return Ok(Placement::Free);
    }

    // `nodeName` does not pin a pod, because every scheduled pod has one. If its template has one too, the replacement
    // starts despite the cordon.
    let is_pinned =
        spec.can_be_pinned() && needs_node(client, namespace, &spec, &spec.node_name).await?;
    Ok(if is_pinned {
        Placement::Pinned
    } else {
        Placement::Free
    })
}
