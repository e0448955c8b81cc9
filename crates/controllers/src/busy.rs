//! The busy loop: keeps the hints of each governed pod true, and looks after the holds of busy pods, by what
//! `decide::busy::reconcile` says.

mod foreign;
#[cfg(test)]
mod tests;

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use belay_decide::action::Action;
use belay_decide::busy::reconcile::{self, Input, Memory, NodeDrain, Plan};
use belay_decide::busy::{State, StateInputs};
use belay_decide::view::hold::HoldStatus;
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use super::queue::{self, RETRY, Reconciler, Written};
use super::{OwnPod, Shared};
use belay_api::config::Selects;
use belay_cluster::apply::{ApplyError, with_timeout};
use belay_cluster::cache::index::{BusyFacts, PodKey};
use belay_cluster::clock::Clock;
use belay_cluster::project;
use belay_cluster::project::object_ref;
use belay_cluster::watch::{RuleHealth, settled, synced};

/// How soon a pod is looked at again whose rule cannot see what it asks: the watch tries every few seconds, and touches
/// the pod when it sees.
const BLIND: SignedDuration = SignedDuration::from_secs(30);

/// What the loop works with.
pub struct Controller {
    /// What it has in common with others.
    pub shared: Shared,
    /// What each rule selects.
    pub selects: Arc<Vec<Selects>>,
    /// The watches that busy rules need.
    pub rule_health: RuleHealth,
    /// Where what concerns a whole rule is told.
    pub own_pod: OwnPod,
    /// What was written and not yet seen again.
    pub written: Written<PodKey>,
    /// What is remembered of pods.
    pub remembered: ControllerState,
}

/// What is remembered of pods between looks. Lost with the lead.
#[derive(Default)]
pub struct ControllerState {
    memories: Mutex<HashMap<PodKey, Memory>>,
    /// Rule and state of each governed pod, as counted.
    states: Mutex<HashMap<PodKey, (usize, State)>>,
    foreign: Mutex<foreign::Tally>,
}

/// What is to be done about a pod.
enum NextStep {
    /// This; what was remembered before; the rule and state that the pod is counted under.
    Plan(Box<Plan>, Option<Memory>, Option<(usize, State)>),
    /// It is to be looked at later.
    Later(SignedDuration),
    /// Nothing by any rule: it is neither governed nor held.
    Free,
}

impl Controller {
    /// Runs until `stop`, then ends what it is at.
    pub async fn run(self, stop: CancellationToken) {
        let leadership = Arc::clone(&self.shared.leadership);
        let health: Vec<_> = self.shared.health.iter().chain(&self.rule_health.pods).cloned().collect();
        // What is only late must not be taken for missing; what cannot be seen is passed over, rule by rule.
        if synced(&health, &stop).await && settled(self.rule_health.inputs.iter().flatten(), &stop).await {
            queue::run(self, &leadership, &health, stop).await;
        }
    }

    fn decide(&self, key: &PodKey, now: Timestamp) -> NextStep {
        let settings = self.shared.settings.load();
        self.shared.index.busy(key, |BusyFacts { governed, living, holds }| {
            let of_pod = |seen: &StateInputs<'_>| (seen.pod.uid.to_string(), seen.pod.resource_version.to_string());
            let pod = governed.as_ref().map(|governed| of_pod(&governed.seen));
            let versions = holds.iter().map(|hold| (hold.uid.clone(), hold.resource_version.clone())).chain(pod);
            if self.written.is_cache_stale(key, versions) {
                return NextStep::Later(RETRY);
            }
            if governed.as_ref().is_some_and(|governed| self.rule_health.inputs_ready(governed.number).is_err()) {
                return NextStep::Later(BLIND);
            }
            if governed.is_none() && holds.is_empty() {
                return NextStep::Free;
            }
            let number = governed.as_ref().map(|governed| governed.number);
            let siblings = governed.as_ref().map_or(0, |governed| governed.siblings);
            let node = governed.as_ref().map_or(NodeDrain::None, |governed| governed.node);
            let governed = governed.map(|governed| (governed.rule, governed.seen));
            let history_ttl = settings.handovers.history_ttl;
            let input = Input { governed, living, siblings, holds, node, history_ttl, now };
            let before = self.remembered.memories.lock().get(key).cloned();
            let plan = reconcile::reconcile(&input, before.as_ref());
            let counted = number.zip(plan.state);
            NextStep::Plan(Box::new(plan), before, counted)
        })
    }

    async fn reconcile_pod(&self, key: &PodKey) -> Option<Timestamp> {
        let now = Clock::wall();
        let (plan, before, counted) = match self.decide(key, now) {
            NextStep::Plan(plan, before, counted) => (plan, before, counted),
            NextStep::Later(pause) => return now.saturating_add(pause).ok(),
            NextStep::Free => {
                self.count(key, None);
                self.written.forget(key);
                self.remembered.memories.lock().remove(key);
                self.count_foreign(key, None, &[]);
                return self.forget(key, now).await;
            }
        };
        self.count(key, counted);
        self.count_foreign(key, counted.map(|(number, _)| number), &plan.foreign);
        let mut wake = plan.wake_at;
        if plan.state.is_none() {
            wake = wake.into_iter().chain(self.forget(key, now).await).min();
        }
        let mut memory = plan.memory;
        for sequence in &plan.sequences {
            let is_patch = matches!(sequence.first(), Some(Action::PatchPod { .. }));
            let (superseded, result) = self.shared.applier.perform(sequence).await;
            self.written.add(key, superseded);
            match result {
                Ok(()) => {
                    self.log_decision(key, sequence);
                    if is_patch && plan.yielded > 0 {
                        self.shared.metrics.hint_conflicts(plan.yielded);
                    }
                }
                Err(error) => {
                    if is_patch {
                        memory = memory.and_then(|memory| memory.unwritten(before.as_ref()));
                    }
                    wake = wake.into_iter().chain([failed(key, &error, now)]).min();
                }
            }
        }
        let mut memories = self.remembered.memories.lock();
        match memory {
            Some(memory) => drop(memories.insert(key.clone(), memory)),
            None => drop(memories.remove(key)),
        }
        wake
    }

    /// Takes our hints off a pod that no rule governs any more.
    async fn forget(&self, key: &PodKey, now: Timestamp) -> Option<Timestamp> {
        // Without rules there is no right to write to pods; the cleanup Job has been there.
        if self.shared.index.rules().is_empty() || !self.shared.index.has_busy_hints(key) {
            return None;
        }
        let pods: Api<Pod> = Api::namespaced(self.shared.client.clone(), &key.namespace);
        let object = format!("Pod {key}");
        let pod = match with_timeout(object, pods.get_metadata_opt(&key.name)).await {
            Ok(pod) => pod?,
            Err(error) => return Some(failed(key, &error, now)),
        };
        let meta = &pod.metadata;
        // Two watches bring a pod, that of all pods and that of its rule's, and one may be ahead.
        let labels = meta.labels.clone().unwrap_or_default();
        let excluded = self.shared.excludes(&key.namespace);
        if !excluded && self.selects.iter().any(|selects| selects.matches(&key.namespace, &labels)) {
            return now.saturating_add(RETRY).ok();
        }
        let managed = project::busy::managed(meta);
        let costs_are_ranked = self.shared.settings.load().costs_are_ranked;
        let marks = project::busy::marks(meta);
        let action = reconcile::forget(&object_ref(meta), managed.as_deref(), &marks, costs_are_ranked)?;
        let sequence = [action];
        match self.shared.applier.perform(&sequence).await.1 {
            Ok(()) => self.log_decision(key, &sequence),
            Err(error) => return Some(failed(key, &error, now)),
        }
        None
    }

    /// One log line for each decision that changed something.
    fn log_decision(&self, key: &PodKey, sequence: &[Action]) {
        for action in sequence {
            match action {
                Action::PatchPod { changes, .. } => {
                    let hints: Vec<_> = changes
                        .iter()
                        .map(|(key, value)| format!("{key}={}", value.as_deref().unwrap_or("(removed)")))
                        .filter(|hint| !hint.starts_with("belay.dev/managed"))
                        .collect();
                    tracing::info!(pod = %key, hints = %hints.join(" "), "hints brought up to date");
                }
                Action::DeleteOwner { kind, owner } => {
                    tracing::info!(pod = %key, %kind, owner = %owner.name, "owner deleted to retire an idle pod");
                }
                Action::UpdateHold { hold, status } if is_ending(status) => {
                    let outcome = status.outcome.map_or("Released", belay_decide::view::hold::Outcome::as_str);
                    self.shared.metrics.busy_hold_ended(outcome);
                    tracing::info!(pod = %key, hold = %hold.name, outcome, why = %status.message, "hold ended");
                }
                _ => {}
            }
        }
    }

    /// Keeps the count of pods by rule and state.
    fn count(&self, key: &PodKey, now: Option<(usize, State)>) {
        let mut states = self.remembered.states.lock();
        let before = match now {
            Some(state) => states.insert(key.clone(), state),
            None => states.remove(key),
        };
        if before == now {
            return;
        }
        for (counted, change) in [(before, -1), (now, 1)] {
            if let Some((number, state)) = counted
                && let Some(rule) = self.shared.index.rules().get(number)
            {
                self.shared.metrics.busy_pod(&rule.spec.name, state.as_str(), change);
            }
        }
    }
}

/// The hold ends with this status: one that was released before has been told of.
fn is_ending(status: &HoldStatus) -> bool {
    status.released_at.is_some_and(|at| status.completed_at.is_none_or(|completed| completed == at))
}

fn failed(key: &PodKey, error: &ApplyError, now: Timestamp) -> Timestamp {
    queue::pod_failed(key, "hints or hold", error, 0, now)
}

impl Reconciler for Controller {
    type Key = PodKey;

    async fn changed(&self) {
        self.shared.dirty.pods_changed().await;
    }

    fn take(&self) -> BTreeSet<PodKey> {
        self.shared.dirty.take_pods()
    }

    fn enqueue_all(&self) {
        self.shared.index.enqueue_busy_pods();
    }

    async fn reconcile(&self, key: &PodKey) -> Option<Timestamp> {
        self.reconcile_pod(key).await
    }

    fn is_urgent(&self, key: &PodKey) -> bool {
        self.shared.index.has_busy_holds(key)
    }

    fn observe(&self, leading: bool) {
        if !leading {
            self.remembered.memories.lock().clear();
            self.remembered.states.lock().clear();
            *self.remembered.foreign.lock() = foreign::Tally::default();
            self.shared.metrics.no_busy_pods();
        }
    }
}
