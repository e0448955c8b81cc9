//! Describes the simulated node to [`Traffic::exclusion`].

use std::collections::BTreeSet;

use belay_holds::order::load_balancers::{Exclusion, LocalEndpoints, Traffic};
use belay_scheduler::drain::NodeIndex;

use super::Maintenance;
use crate::run::Run;
use crate::run::health::Stage;

impl Run<'_> {
    /// Returns whether the node's pinned pods and its command must still wait.
    pub(super) fn awaits_load_balancers(&self, node: NodeIndex) -> bool {
        match self.drain_command.maintenances.get(&node) {
            Some(Maintenance::Serving) => true,
            Some(Maintenance::Deregistering { until }) => self.now < *until,
            Some(Maintenance::Running { .. } | Maintenance::Recovering { .. }) | None => false,
        }
    }

    /// Starts the node's wait for its load balancers, if that is due.
    pub(super) fn decide_exclusion(&mut self, node: NodeIndex) {
        if self.drain_command.maintenances.get(&node) != Some(&Maintenance::Serving) {
            return;
        }

        let excluded = &self.inventory.load_balancers.excluded_nodes;
        let exclusion = if excluded.contains(&self.node_name(node)) {
            Exclusion::Skip
        } else {
            self.traffic(node).exclusion()
        };
        let until = match exclusion {
            Exclusion::Postpone => return,
            Exclusion::Skip => self.now,
            Exclusion::Label(wait) => self.now + wait.unsigned_abs().as_secs(),
        };
        self.drain_command
            .maintenances
            .insert(node, Maintenance::Deregistering { until });
    }

    fn traffic(&self, node: NodeIndex) -> Traffic {
        let facts = &self.inventory.load_balancers;
        let targets_in_progress = self
            .drain_command
            .maintenances
            .keys()
            .filter(|other| self.is_load_balancer_target(**other))
            .count();
        let local_endpoints = facts
            .local_services
            .values()
            .map(|workloads| self.local_endpoints(node, workloads))
            .max()
            .unwrap_or_default();
        let has_movable_pods = self.drains.active.get(&node).is_some_and(|drain| {
            self.departures(node).any(|(pod, departure)| {
                !departure.rules.is_pinned && drain.remaining.contains(&pod)
            })
        });

        Traffic {
            has_node_ports: facts.has_node_ports,
            has_other_node: facts.target_nodes.len() > targets_in_progress,
            local_endpoints,
            has_movable_pods,
        }
    }

    /// Classifies the node's endpoints of the Service that selects these workloads.
    fn local_endpoints(&self, node: NodeIndex, workloads: &BTreeSet<usize>) -> LocalEndpoints {
        let mut hosts = Vec::new();
        for workload in workloads {
            for pod in self.inventory.members(*workload) {
                let replica = self.replica(*pod);
                if replica.is_ready
                    && let Stage::Bound(host) = replica.stage
                {
                    hosts.push(host);
                }
            }
        }

        let takes_traffic = |host: &NodeIndex| {
            !self.drain_command.maintenances.contains_key(host)
                && self.is_load_balancer_target(*host)
        };
        if !hosts.contains(&node) {
            LocalEndpoints::None
        } else if hosts.iter().any(takes_traffic) {
            LocalEndpoints::Redundant
        } else {
            LocalEndpoints::Only
        }
    }

    fn is_load_balancer_target(&self, node: NodeIndex) -> bool {
        let targets = &self.inventory.load_balancers.target_nodes;
        targets.contains(&self.node_name(node))
    }
}
