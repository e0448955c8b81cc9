//! Checks whether a held pod that the cache lacks is really gone.
//!
//! Watches recover from an outage one at a time, so an EvictionHold can reach the cache seconds before its pod does.
//! Ending that hold would allow the eviction of a protected pod.

use belay_holds::view::hold::HoldView;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use kube::{Api, Client};

use belay_client::call::with_timeout;

/// Returns whether the webhook still denies evictions because of this hold.
pub fn is_in_effect(hold: &HoldView, now: Timestamp) -> bool {
    !hold.status.phase.is_released() && now < hold.spec.deadline
}

/// Returns whether the API server confirms that the hold's pod is terminating, finished or gone.
async fn is_gone(client: &Client, hold: &HoldView) -> bool {
    let namespace = &hold.namespace;
    let name = &hold.spec.victim_name;

    let api: Api<Pod> = Api::namespaced(client.clone(), namespace);
    match with_timeout(format!("Pod {namespace}/{name}"), api.get_opt(name)).await {
        Ok(Some(pod)) => {
            let is_same_pod = pod.metadata.uid.as_ref() == Some(&hold.spec.victim_uid);
            !is_same_pod || !is_active(&pod)
        }
        Ok(None) => true,
        Err(error) => {
            tracing::warn!(
                %namespace,
                pod = %name,
                %error,
                "failed to check whether a held pod still exists; retrying (if this repeats, check that the \
                 controller can get pods)"
            );
            false
        }
    }
}

/// Returns whether the API server confirms that the pods of all these holds are terminating, finished or gone.
pub async fn are_gone(client: &Client, holds: &[HoldView]) -> bool {
    for hold in holds {
        if !is_gone(client, hold).await {
            return false;
        }
    }
    true
}

fn is_active(pod: &Pod) -> bool {
    let phase = pod
        .status
        .as_ref()
        .and_then(|status| status.phase.as_deref());
    pod.metadata.deletion_timestamp.is_none()
        && !belay_kube_rules::PodPhase::parse(phase).is_finished()
}
