//! Removes pods from the current node: first those that are handed over, and then the others.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::Duration;

use belay_cluster::apply::{ApplyError, describe_pod, request_eviction, with_custom_timeout};
use belay_cluster::held_pod::is_held_by_drain;
use belay_cluster::live::commands::pod_view;
use belay_forecast::PodOutcome;
use belay_inspect::drain_plan::{DrainPlan, PlannedHandover};
use belay_objects::Pod;
use futures::{StreamExt as _, TryFutureExt as _};
use tokio::time::Instant;

use crate::availability::workload_of;
use crate::event::{EventKind, Wait};
use crate::handovers::{Handovers, advice};
use crate::last_pod::{LastPods, siblings};
use crate::node;
use crate::session::{Session, Stop};

const RETRY_INTERVAL: Duration = Duration::from_secs(2);
const CONCURRENT_REQUESTS: usize = 16;

/// Longer than the 30 seconds for which the API server can wait for an admission webhook.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(35);

/// Returns `NAMESPACE/NAME`.
pub(crate) fn name_of(pod: &Pod) -> String {
    format!("{}/{}", pod.metadata.namespace, pod.metadata.name)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Method {
    Detach,
    /// The installed Belay hands the pod over when its eviction is requested.
    Webhook,
    /// The pod is evicted after the others, which may need it, have terminated.
    Plain,
    /// The replacement cannot start while the node is cordoned, so the pod keeps running until all others are evicted.
    Last,
}

/// Evicts the pods, and waits until they are gone.
pub(crate) async fn remove(session: &mut Session<'_>, pods: &[Pod], plan: &DrainPlan) -> Result<(), Stop> {
    let planned: HashMap<&str, &PlannedHandover> =
        plan.handovers.iter().filter(|one| one.node == session.node).map(|one| (&*one.pod, one)).collect();
    let rows = plan.forecast.nodes.iter().take(1).flat_map(|node| &node.pods);
    let stranded = rows.filter(|row| row.outcome == PodOutcome::Pending || row.to.as_ref() == Some(&session.node));
    let stranded: HashSet<&str> = stranded.map(|row| &*row.pod).collect();
    let method = |pod: &Pod| match planned.get(&*name_of(pod)) {
        _ if is_held_by_drain(&pod.metadata.labels) => Method::Detach,
        Some(one) if one.by_webhook => Method::Webhook,
        Some(_) => Method::Detach,
        None if stranded.contains(&*name_of(pod)) && is_serving(pod) => Method::Last,
        None => Method::Plain,
    };
    let workload =
        |pod: &Pod| planned.get(&*name_of(pod)).map_or_else(|| workload_of(&pod.metadata), |one| one.workload.clone());
    let detached = pods.iter().filter(|pod| method(pod) == Method::Detach);
    let mut handovers = Handovers::new(detached.map(|pod| (pod, workload(pod))));
    let mut remaining: BTreeMap<&str, (&Pod, Method)> =
        pods.iter().map(|pod| (&*pod.metadata.uid, (pod, method(pod)))).collect();
    let (mut denials, mut last_pods) = (Denials::default(), LastPods::default());
    let mut steps = async || loop {
        session.await_cache().await?;
        let mut live = session.retry(node::pods).await?;
        live.retain(|pod| remaining.contains_key(&*pod.metadata.uid));
        for (_, (pod, _)) in remaining.extract_if(.., |uid, _| live.iter().all(|pod| pod.metadata.uid != *uid)) {
            session.emit(EventKind::Deleted, Some(name_of(pod)));
        }
        if live.is_empty() {
            return Ok(());
        }
        let replaced = handovers.step(session, &live).await?;
        let has_handover = remaining.values().any(|(_, method)| matches!(method, Method::Detach | Method::Webhook));
        let method_of = |pod: &Pod| remaining.get(&*pod.metadata.uid).map(|(_, method)| *method);
        let has_plain =
            live.iter().any(|pod| pod.metadata.deletion_timestamp.is_none() && method_of(pod) == Some(Method::Plain));
        let (mut due, mut waits, mut queued) = (Vec::new(), Vec::new(), Vec::new());
        for pod in &live {
            let wait = |message: &str| Wait { pod: Some(name_of(pod)), message: message.to_owned() };
            let method = method_of(pod);
            if method != Some(Method::Detach) && is_serving(pod) {
                let hold =
                    denials.0.get(&pod.metadata.uid).filter(|one| one.is_hold && method == Some(Method::Webhook));
                if let Some(why) =
                    last_pods.check(&workload(pod), &siblings(session, pod), hold.is_some(), session.now())?
                {
                    waits.push(wait(hold.map_or(&why, |hold| &hold.message)));
                    continue;
                }
            }
            match method {
                _ if pod.metadata.deletion_timestamp.is_some() => waits.push(wait(&terminating(pod))),
                Some(Method::Detach) if !replaced.contains(&pod.metadata.uid) && pod.eviction_state().is_active() => {
                    waits.extend(handovers.describe(pod).map(wait));
                }
                Some(Method::Plain | Method::Last) if has_handover => {
                    queued.push(wait("it is evicted after the handovers"));
                }
                Some(Method::Last) if has_plain && is_serving(pod) => {
                    queued.push(wait("it has no other node, so it is evicted last"));
                }
                _ => due.push(pod),
            }
        }
        waits.extend(denials.evict(session, &due).await?);
        waits.append(&mut queued);
        session.pause(waits).await?;
    };
    match (steps().await, handovers.unfinished()) {
        (Err(Stop::TimedOut(cause)), Some(workload)) => Err(Stop::TimedOut(format!("{cause}. {}", advice(workload)))),
        (result, _) => result,
    }
}

/// A task ends by itself, so it needs no replacement.
pub(crate) fn is_serving(pod: &Pod) -> bool {
    pod.status.is_ready() && pod.eviction_state().is_active() && !pod.spec.runs_to_completion()
}

fn terminating(pod: &Pod) -> String {
    match &pod.metadata.finalizers[..] {
        [] => "terminating".to_owned(),
        finalizers => format!("terminating, with the finalizers {}", finalizers.join(", ")),
    }
}

struct Denial {
    at: Instant,
    message: String,
    /// An admission webhook denied the request.
    is_hold: bool,
}

/// The last denial, by the pod's UID.
#[derive(Default)]
struct Denials(HashMap<String, Denial>);

impl Denials {
    /// Requests the evictions that were not just denied. Returns the denials.
    async fn evict(&mut self, session: &mut Session<'_>, pods: &[&Pod]) -> Result<Vec<Wait>, Stop> {
        session.check().await?;
        let client = session.client;
        let due = pods
            .iter()
            .filter(|pod| self.0.get(&pod.metadata.uid).is_none_or(|last| last.at.elapsed() >= RETRY_INTERVAL));
        let requests = futures::stream::iter(due).map(async |pod| {
            let object = pod_view(pod).object;
            let mut is_hold = false;
            // An overloaded API server also responds with 429, but without naming a webhook.
            let request = request_eviction(client, &object, None).inspect_err(|error| {
                is_hold = matches!(error, kube::Error::Api(status) if status.code == 429 && status.message.contains("webhook"));
            });
            let result = with_custom_timeout(REQUEST_TIMEOUT, describe_pod(&object), request).await;
            (pod, result, is_hold)
        });
        let mut rejection = None;
        for (pod, result, is_hold) in requests.buffered(CONCURRENT_REQUESTS).collect::<Vec<_>>().await {
            self.0.remove(&pod.metadata.uid);
            match result {
                Ok(()) => session.emit(EventKind::Evicted, Some(name_of(pod))),
                // The pod is gone, or its namespace's deletion removes it.
                Err(error) if error.is_benign() || error.is_namespace_terminating() => {}
                // A budget or a hold responds with 429.
                Err(ApplyError::Unreachable { message, .. }) => {
                    self.0.insert(pod.metadata.uid.clone(), Denial { at: Instant::now(), message, is_hold });
                }
                Err(error) => rejection = Some(error),
            }
        }
        let denial = |pod: &&Pod| {
            Some(Wait { pod: Some(name_of(pod)), message: self.0.get(&pod.metadata.uid)?.message.clone() })
        };
        rejection.map_or_else(|| Ok(pods.iter().filter_map(denial).collect()), |error| Err(error.into()))
    }
}
