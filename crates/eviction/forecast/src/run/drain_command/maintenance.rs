//! Simulates the `--exec` of `belay drain`, and the return of the node.

use belay_scheduler::drain::{NodeIndex, PodIndex};

use crate::report::FindingReason;
use crate::run::health::{Cause, Removal, Stage};
use crate::run::queue::EventKind;
use crate::run::{Afterward, Run};

/// The interval in which a kubelet renews its Lease. Without a reboot, `belay drain` waits for a second renewal.
const LEASE_RENEWAL_SECONDS: u64 = 10;

/// The phase of a node in progress. `until` is a second of the forecast.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::run) enum Maintenance {
    /// The node is draining, and its exclusion from load balancers is not decided yet.
    Serving,
    /// The node is draining. Its pinned pods and its command wait for the load balancers.
    Deregistering { until: u64 },
    /// The command is running.
    Running { until: u64 },
    /// The node is uncordoned, and its DaemonSet and static pods are starting.
    Recovering { until: u64 },
}

impl Maintenance {
    /// Returns when the phase's wait ends, if it has one.
    fn end(self) -> Option<u64> {
        match self {
            Self::Serving => None,
            Self::Deregistering { until }
            | Self::Running { until }
            | Self::Recovering { until } => Some(until),
        }
    }
}

impl Run<'_> {
    /// Returns the next second in which a node's wait ends.
    pub(super) fn next_maintenance_change(&self) -> Option<u64> {
        self.drain_command
            .maintenances
            .values()
            .filter_map(|phase| phase.end())
            .filter(|end| *end > self.now)
            .min()
    }

    /// Starts the command, which stops the pods that `--pod-selector` has left on the node.
    pub(super) fn start_maintenance(&mut self, node: NodeIndex, seconds: u64) {
        let until = self.now + seconds;
        self.drain_command
            .maintenances
            .insert(node, Maintenance::Running { until });
        self.check_control_plane(node);

        for pod in self.state.pods_on(node) {
            let is_left_here = self.inventory.pod(pod).is_unselected
                && self.replica(pod).stage == Stage::Bound(node);
            if is_left_here {
                self.stop_in_place(pod, node);
            }
        }
    }

    /// Stops a pod for the time of its node's maintenance. The pod remains on the node.
    fn stop_in_place(&mut self, pod: PodIndex, node: NodeIndex) {
        self.report(pod, FindingReason::PodLeftOnNode, node, true);

        let was_ready = self.replica(pod).is_ready;
        self.replica_mut(pod).removal = Some(Removal {
            node,
            second: self.now,
            cause: Cause::Forced,
            is_certain: true,
            row: None,
        });
        self.health.set_ready(self.inventory, pod, false);
        if was_ready {
            self.check_downtime(pod);
        }
    }

    /// Uncordons the nodes whose command has ended. Returns whether there is one.
    pub(super) fn return_nodes(&mut self) -> bool {
        let inventory = self.inventory;
        let nodes: Vec<NodeIndex> = self
            .drain_command
            .maintenances
            .iter()
            .filter(
                |(_, phase)| matches!(phase, Maintenance::Running { until } if *until <= self.now),
            )
            .map(|(node, _)| *node)
            .collect();
        if nodes.is_empty() {
            return false;
        }

        let mut residents = Vec::new();
        for node in &nodes {
            let until = self.now + self.recovery_seconds(*node);
            self.drain_command
                .maintenances
                .insert(*node, Maintenance::Recovering { until });
            residents.extend(self.state.pods_on(*node));
        }

        residents.retain(|pod| inventory.has_facts(*pod));
        for &pod in &residents {
            if inventory.pod(pod).is_unselected && inventory.becomes_ready(pod) {
                let ready = self.now + inventory.startup_seconds(pod);
                self.schedule(ready, pod, EventKind::Ready);
            }
        }

        self.release_nodes(&nodes, Afterward::Returns);
        self.mark_awaiting_node(&residents, &nodes.into_iter().collect());
        true
    }

    /// Returns how long a node remains in progress after its uncordon.
    fn recovery_seconds(&self, node: NodeIndex) -> u64 {
        let inventory = self.inventory;
        self.state
            .pods_on(node)
            .into_iter()
            .filter(|pod| inventory.is_active_daemon(*pod) && inventory.is_healthy(*pod))
            .map(|pod| inventory.startup_seconds(pod))
            .fold(LEASE_RENEWAL_SECONDS, u64::max)
    }

    /// Finishes the nodes that have recovered. Returns whether there is one.
    pub(super) fn finish_nodes(&mut self) -> bool {
        let before = self.drain_command.maintenances.len();
        self.drain_command.maintenances.retain(
            |_, phase| !matches!(phase, Maintenance::Recovering { until } if *until <= self.now),
        );
        self.drain_command.maintenances.len() < before
    }
}
