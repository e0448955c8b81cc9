//! Requests the evictions of one node, and remembers their results.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use belay_core::PodPhase;
use belay_core::eviction::Controller;
use jiff::{SignedDuration, Timestamp};

use super::context::Context;
use super::pause::{Flow, Pause};
use super::requests::{Failure, Subject};
use crate::event::{EventKind, Wait};
use crate::pod::Pod;
use crate::protocol::{ErrorKind, Request};
use crate::summary::InterruptedJob;

const RETRY_INTERVAL: SignedDuration = SignedDuration::from_secs(2);
const CONCURRENT_REQUESTS: usize = 16;

struct Denial {
    at: Timestamp,
    pod: String,
    failure: Failure,
}

impl Denial {
    fn wait(&self) -> Wait {
        Wait {
            pod: Some(self.pod.clone()),
            message: self.failure.message.clone(),
        }
    }
}

#[derive(Default)]
pub(super) struct Evictions {
    in_flight: Vec<Rc<Pod>>,
    /// The UIDs of the evicted pods.
    allowed: BTreeSet<String>,
    /// The last denial, by the pod's UID.
    denials: BTreeMap<String, Denial>,
}

impl Evictions {
    pub(super) fn is_allowed(&self, pod: &Pod) -> bool {
        self.allowed.contains(pod.uid())
    }

    pub(super) fn denied_at(&self, pod: &Pod) -> Option<Timestamp> {
        Some(self.denials.get(pod.uid())?.at)
    }

    /// Returns the message of an admission webhook that denied the last request.
    pub(super) fn hold(&self, pod: &Pod) -> Option<&str> {
        let failure = &self.denials.get(pod.uid())?.failure;
        (failure.kind == ErrorKind::Held).then_some(&failure.message)
    }

    /// Requests the evictions that were not just denied. Returns the denials.
    pub(super) fn request(&mut self, cx: &mut Context<'_>, pods: &[Rc<Pod>]) -> Vec<Wait> {
        let mut waits = Vec::new();
        for pod in pods {
            let denial = self.denials.get(pod.uid());
            waits.extend(denial.map(Denial::wait));

            let is_due = denial.is_none_or(|denial| cx.elapsed(denial.at) >= RETRY_INTERVAL);
            if is_due && self.in_flight.len() < CONCURRENT_REQUESTS {
                cx.evicted.insert(pod.uid().to_owned());
                cx.requests.send(Request::Evict(pod.view.object()), cx.now);
                self.in_flight.push(Rc::clone(pod));
            }
        }
        waits
    }

    /// Records the responses. Returns whether a request is still in flight.
    pub(super) fn collect(&mut self, cx: &mut Context<'_>, node: &str) -> bool {
        for pod in std::mem::take(&mut self.in_flight) {
            let uid = pod.uid().to_owned();
            let Some(response) = cx.requests.outcome(&Subject::Eviction(uid.clone())) else {
                self.in_flight.push(pod);
                continue;
            };

            match response.result.clone() {
                Ok(_) => report(cx, node, &pod),
                Err(failure) if failure.kind == ErrorKind::Gone => {}
                Err(failure) => {
                    if failure.kind != ErrorKind::Unavailable {
                        cx.evicted.remove(&uid);
                    }
                    self.denials.insert(
                        uid,
                        Denial {
                            at: cx.now,
                            pod: pod.name(),
                            failure,
                        },
                    );
                    continue;
                }
            }
            self.denials.remove(&uid);
            self.allowed.insert(uid);
        }
        !self.in_flight.is_empty()
    }

    /// Fails after a rejection. A request without a response can have evicted its pod, so the watch gets time to show that.
    pub(super) fn check_denials(&self, cx: &Context<'_>) -> Flow {
        for denial in self.denials.values() {
            if !denial.failure.is_transient {
                return Err(denial.failure.clone().into());
            }
            if denial.failure.kind == ErrorKind::Unavailable
                && cx.elapsed(denial.at) < RETRY_INTERVAL
            {
                let all = self
                    .denials
                    .values()
                    .filter(|denial| cx.cache.pod(&denial.pod).is_some());
                return Err(Pause::Waiting(all.map(Denial::wait).collect()));
            }
        }
        Ok(())
    }
}

fn report(cx: &mut Context<'_>, node: &str, pod: &Pod) {
    cx.emit_for_pod(EventKind::Evicted, node, pod.name());

    let interrupts_job = pod.controller == Controller::Job && pod.view.phase == PodPhase::Running;
    if interrupts_job
        && cx
            .summary
            .jobs
            .iter()
            .all(|job| job.workload != pod.workload)
    {
        cx.summary.jobs.push(InterruptedJob {
            workload: pod.workload.clone(),
            failed: false,
        });
    }
}
