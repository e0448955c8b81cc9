//! The kubelets, which report late and out of order.

use super::app::App;
use super::node::Readiness;
use super::pod::Stage;
use super::{Model, ModelNode, ModelPod};
use crate::tests::scenario::Seconds;

const LEASE_INTERVAL: Seconds = 10;

/// The time from the exit of a pod's containers to its terminal phase.
const PHASE_DELAY: Seconds = 4;

/// The true state of a node.
#[derive(Default)]
pub(crate) struct Kubelet {
    /// When it starts, and renews its Lease.
    pub(crate) starts_at: Seconds,
    reports_node_at: Seconds,
    pub(crate) reports_pods_at: Seconds,
    pub(crate) boot: u32,
    pub(crate) fails_until: Seconds,
    pub(crate) agents_fail_until: Seconds,
}

impl Model {
    /// Stops a kubelet. It then reports its Lease, its Node and its pods, in that order and before its second renewal.
    pub(crate) fn restart_kubelet(&mut self, name: &str, down_for: Seconds) {
        let starts_at = self.now + down_for;
        let reports_node_at = starts_at + 1 + self.up_to(3);
        let reports_pods_at = reports_node_at + 1 + self.up_to(2);

        self.update_node(name, |node| {
            node.kubelet = Kubelet {
                starts_at,
                reports_node_at,
                reports_pods_at,
                ..node.kubelet
            };
        });
        self.log(format!("kubelet of {name} stops"));
    }

    pub(crate) fn reboot(&mut self, name: &str, down_for: Seconds) {
        self.restart_kubelet(name, down_for);
        self.update_node(name, |node| node.kubelet.boot += 1);
    }

    pub(super) fn run_kubelets(&mut self) {
        let now = self.now;
        let mut started = Vec::new();
        for node in &mut self.nodes {
            report_node(node, now);
            if now == node.kubelet.starts_at {
                started.push(node.name.clone());
            }
        }
        for name in started {
            self.log(format!("kubelet of {name} starts"));
        }

        let mut stopped = Vec::new();
        for pod in &mut self.pods {
            let Some(node) = self.nodes.iter().find(|node| pod.is_on(&node.name)) else {
                continue;
            };
            if now < node.kubelet.reports_pods_at {
                continue;
            }
            match pod.deleted_at {
                Some(time) if now >= time + pod.workload.shutdown => stopped.push(pod.uid.clone()),
                Some(_) => {}
                None if pod.stage == Stage::Scheduled
                    && !self.images.pull(&node.name, pod.workload.name, now) => {}
                None => {
                    let app = self
                        .apps
                        .iter()
                        .find(|app| app.workload.name == pod.workload.name);
                    report_pod(pod, app.unwrap(), &node.kubelet, now);
                }
            }
        }
        self.remove_pods(|pod| stopped.contains(&pod.uid));
    }
}

fn report_node(node: &mut ModelNode, now: Seconds) {
    let starts_at = node.kubelet.starts_at;
    let is_renewal_due = now > starts_at && now >= node.renewed_at + LEASE_INTERVAL;
    if now == starts_at || is_renewal_due {
        node.renewed_at = now;
    }
    if now < node.kubelet.reports_node_at {
        return;
    }

    if node.boot != node.kubelet.boot {
        node.boot = node.kubelet.boot;
        node.rendered = None;
    }
    let readiness = if now < node.kubelet.fails_until {
        Readiness::False
    } else {
        Readiness::True
    };
    node.set_readiness(readiness, now);
}

fn report_pod(pod: &mut ModelPod, app: &App, kubelet: &Kubelet, now: Seconds) {
    if now >= pod.exits_at {
        let is_phase_due = now >= pod.exits_at + PHASE_DELAY;
        pod.set_stage(if is_phase_due {
            Stage::Succeeded
        } else {
            Stage::Exited
        });
        pod.set_ready(false, now);
        return;
    }
    if pod.stage == Stage::Scheduled || pod.boot != kubelet.boot {
        pod.start(now, kubelet.boot);
    }

    let ready_at = (pod.started_at + pod.workload.startup).max(app.starts_blocked_until);
    let has_started = pod.is_ready || now >= ready_at;
    let is_broken_agent = pod.workload.is_agent() && now < kubelet.agents_fail_until;
    pod.set_ready(
        has_started && !is_broken_agent && now >= app.probes_fail_until,
        now,
    );
}
