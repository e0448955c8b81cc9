//! Live reads of a node's removal signals. kubectl evicts right after it cordons, so the cache can be behind.

use std::time::Duration;

use belay_holds::handover::default_policy;
use belay_holds::hold::{self, stale_cache};
use belay_holds::node_removal::{NodeRemoval, Signals, evaluate_signals};
use belay_holds::view::PodView;
use futures::future::BoxFuture;
use kube::Api;
use tokio::time::Instant;

use super::pods::LiveReader;
use crate::index::{Index, PodKey};
use crate::project;
use crate::settings::Settings;
use crate::subset::NodeSubset;
use belay_client::clock::Clock;

/// How long a request waits for the cache. It leaves time for the other live reads of the request.
const CACHE_WAIT: Duration = Duration::from_millis(200);

const POLL_INTERVAL: Duration = Duration::from_millis(10);

impl LiveReader {
    /// Reads whether a pod's node has a hard removal signal. The error is a message for users.
    pub fn read_removal<'a>(
        &'a self,
        pod: &'a PodView,
        signals: &'a Signals,
    ) -> BoxFuture<'a, Result<Option<NodeRemoval>, String>> {
        Box::pin(async move {
            let name = pod.node.as_deref().unwrap_or_default();
            let read = |reader: Self| async move {
                Api::<NodeSubset>::all(reader.client.clone())
                    .get_opt(name)
                    .await
            };
            let Some(node) = self.read_in_time(read).await? else {
                return Ok(None);
            };

            let removal = evaluate_signals(&project::node(&node), signals)
                .filter(|signal| !signal.soft)
                .map(|signal| NodeRemoval::observe(None, signal, Clock::wall()));
            Ok(removal)
        })
    }
}

/// A pod whose node may have a removal signal that the cache lacks.
pub struct UnseenSignal {
    pub pod: PodView,
    /// Why the node could not be read, as a message for users. If this is `None`, the node has the signal.
    pub problem: Option<String>,
}

/// Waits until the cache shows the removal signal on which the default policy's decision depends, if the node has one.
/// Returns `None` if the cache is current, or the client would give up at a denial.
///
/// The result of the read cannot replace the cache, which may also lack the signals of the other pods' nodes.
pub async fn await_signal(
    index: &Index,
    settings: &Settings,
    request: &hold::Request<'_>,
    reader: &LiveReader,
) -> Option<UnseenSignal> {
    let key = PodKey::new(request.namespace, request.name);
    let pod_without_signal = || {
        let now = Clock::wall();
        let of_deployment = index.with_eviction_facts(
            request.namespace,
            request.name,
            &settings.default_policy,
            true,
            |facts| stale_cache::pod_without_signal(request, facts, now).cloned(),
        );
        of_deployment
            .or_else(|| index.governed_pod_without_signal(&key, &settings.default_policy, now))
    };

    if !settings.hold_enabled || request.dry_run || settings.rules.excludes(request.namespace) {
        return None;
    }
    let pod = pod_without_signal()?;
    let removal = match reader.read_removal(&pod, &settings.signals).await {
        Ok(removal) => removal?,
        Err(problem) => {
            let problem = Some(problem);
            return Some(UnseenSignal { pod, problem });
        }
    };
    let policy = &settings.default_policy.settings;
    if default_policy::client_without_retries(policy, request.evictor, Some(&removal)).is_some() {
        return None;
    }

    let deadline = Instant::now() + CACHE_WAIT;
    while pod_without_signal().is_some() {
        if Instant::now() >= deadline {
            return Some(UnseenSignal { pod, problem: None });
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    None
}
