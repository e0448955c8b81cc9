//! Removes pods from a node. It performs the steps that [`belay_decide::order`] decides.

use belay_decide::order::{self, Harm, Step};
use belay_forecast::WorkloadId;
use belay_objects::Pod;

use crate::denials::Denials;
use crate::departures::Departures;
use crate::event::{EventKind, Wait, name_of};
use crate::handovers::{Handovers, advice};
use crate::node;
use crate::session::{Session, Stop};

/// Evicts the pods, and waits until they are gone.
pub(crate) async fn remove(session: &mut Session<'_>, departures: Departures) -> Result<(), Stop> {
    let mut removal = Removal {
        departures,
        handovers: Handovers::default(),
        denials: Denials::default(),
    };
    match (removal.run(session).await, removal.handovers.unfinished()) {
        (Err(Stop::TimedOut(cause)), Some(workload)) => {
            Err(Stop::TimedOut(format!("{cause}. {}", advice(workload))))
        }
        (result, _) => result,
    }
}

/// Returns whether `--skip-wait-for-delete-timeout` applies (kubernetes/kubectl `pkg/drain/filters.go`, `shouldSkipPod`).
pub(crate) fn is_abandoned(session: &Session<'_>, pod: &Pod) -> bool {
    let limit = session
        .options
        .query
        .skip_wait_seconds
        .zip(pod.metadata.deletion_timestamp);
    limit.is_some_and(|(seconds, deleted_at)| {
        session.now().duration_since(deleted_at).as_secs() > seconds.into()
    })
}

struct Removal {
    departures: Departures,
    handovers: Handovers,
    denials: Denials,
}

impl Removal {
    async fn run(&mut self, session: &mut Session<'_>) -> Result<(), Stop> {
        loop {
            session.await_cache().await?;
            let mut live = session.retry(node::pods).await?;
            for name in self.departures.retain_present(&mut live) {
                session.emit(EventKind::Deleted, Some(name));
            }
            for pod in live.extract_if(.., |pod| is_abandoned(session, pod)) {
                self.departures.forget(&pod);
                session.warn(format!(
                    "pod {} is still terminating, and is no longer awaited",
                    name_of(&pod)
                ));
            }
            if live.is_empty() {
                return Ok(());
            }
            // A denied member must not keep the next member from its turn.
            live.sort_by_key(|pod| self.denials.denied_at(pod));
            self.step(session, &live).await?;
        }
    }

    async fn step(&mut self, session: &mut Session<'_>, live: &[Pod]) -> Result<(), Stop> {
        self.handovers.step(session, live).await?;
        let decisions = self
            .departures
            .decide(session, live, &self.handovers, &self.denials);
        let mut due = Vec::new();
        let mut waits = Vec::new();
        let mut queued = Vec::new();
        let mut has_new_handover = false;
        for decision in decisions {
            let pod = decision.pod;
            if decision.omits_handover && self.denials.denied_at(pod).is_none() {
                session.warn(format!(
                    "pod {} is not ready, so it is evicted without its handover",
                    name_of(pod)
                ));
            }
            let wait = |message: &str| Wait {
                pod: Some(name_of(pod)),
                message: message.to_owned(),
            };
            let describe = |harm| describe_harm(session, &decision.workload, harm);
            match decision.step {
                Step::HandOver if !decision.by_webhook => {
                    if self.handovers.add(pod, decision.workload) {
                        has_new_handover = true;
                    } else {
                        waits.extend(self.handovers.describe(pod).map(wait));
                    }
                }
                Step::HandOver | Step::Evict => due.push(pod),
                Step::Wait(order::Wait::Termination | order::Wait::Completion) => waits.push(wait(&terminating(pod))),
                Step::Wait(order::Wait::Readiness) => {
                    waits.push(wait("it was ready a moment ago, and may be ready again"));
                }
                Step::Wait(order::Wait::Recovery(harm)) => {
                    waits.push(wait(self.denials.hold(pod).unwrap_or(&describe(harm))));
                }
                Step::Wait(order::Wait::Scheduling) => {
                    queued.push(wait(
                        "it is evicted when the replacements of the handovers have nodes",
                    ));
                }
                Step::Wait(order::Wait::Handovers) => {
                    queued.push(wait("it is evicted after the handovers"));
                }
                Step::Wait(order::Wait::Neighbor(other)) => {
                    queued.push(wait(&format!(
                        "it has no other node, so it is evicted last, after {}",
                        name_of(&live[other])
                    )));
                }
                Step::Stop(harm) => {
                    return Err(Stop::Failed(format!(
                        "{}, so pod {} was not evicted. Fix the cause, and run the command again",
                        describe(harm),
                        name_of(pod)
                    )));
                }
            }
        }
        waits.extend(self.denials.evict(session, &due).await?);
        waits.append(&mut queued);
        if has_new_handover {
            Ok(())
        } else {
            session.pause(waits).await
        }
    }
}

fn describe_harm(session: &Session<'_>, workload: &WorkloadId, harm: Harm) -> String {
    let state = match harm {
        Harm::NoReadyPod => "has no ready pod on another node",
        Harm::NoMajority => "needs this pod for a majority of its members",
        Harm::SecondMember => "has another member that is not available",
    };
    let pods = session.cache.availability.active_pods(workload);
    let problem = pods
        .iter()
        .find_map(|pod| Some(format!(" ({}: {})", pod.name, pod.problem.as_ref()?)));
    format!("{workload} {state}{}", problem.unwrap_or_default())
}

fn terminating(pod: &Pod) -> String {
    match &pod.metadata.finalizers[..] {
        [] => "terminating".to_owned(),
        finalizers => format!("terminating, with the finalizers {}", finalizers.join(", ")),
    }
}
