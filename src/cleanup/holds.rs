//! Deletes the holds of handovers that nobody is left to carry on, so that they count for nothing when Belay is back.

use belay_decide::view::hold::{HoldReason, Phase};
use kube::api::ListParams;
use kube::{Api, Client};

use super::report::Cleaned;
use super::{Pass, unreadable};
use belay_cluster::apply::{ApplyError, holds, with_timeout};
use belay_cluster::fill;
use belay_cluster::rate::TokenBucket;

/// Looks at every hold once; without a rate it only notes what it finds.
pub(super) async fn pass(client: &Client, rate: Option<&TokenBucket>) -> anyhow::Result<Pass> {
    let all = Api::all(client.clone());
    let mut pass = Pass { is_whole: true, ..Pass::default() };
    let listed = match with_timeout("the list of EvictionHolds".to_owned(), all.list(&ListParams::default())).await {
        Ok(listed) => listed.items,
        // Without the CRD there are none.
        Err(ApplyError::Gone { .. }) => Vec::new(),
        // What is left of them binds nobody beyond `abandonAfter`: no reason for an uninstallation to fail.
        Err(ApplyError::Forbidden { message, .. }) => {
            tracing::warn!(%message, "EvictionHolds are passed over");
            Vec::new()
        }
        Err(error) => return Err(unreadable(error)),
    };
    let of_handovers = listed.iter().filter_map(fill::hold).filter(|hold| hold.spec.reason == HoldReason::Handover);
    for hold in of_handovers.filter(|hold| hold.status.phase != Phase::Completed).map(|hold| hold.object()) {
        let cleaned = Cleaned::of("EvictionHold", &hold, []);
        pass.found += 1;
        if let Some(rate) = rate {
            rate.take().await;
            if let Err(error) = with_timeout(cleaned.to_string(), holds::delete(client, &hold)).await {
                tracing::warn!(%error, "an EvictionHold stays");
                continue;
            }
        }
        pass.objects.push(cleaned);
    }
    Ok(pass)
}
