//! Starts the nodes of `belay drain` as [`nodes::next_node`] decides, and simulates their maintenance.

use std::collections::BTreeMap;

use belay_decide::order::nodes::{self, Delay, Misplaced, Window};
use belay_simulate::drain::NodeIndex;

use super::upgrade::{Group, View};
use crate::query::Progress;
use crate::report::{ClientSettings, FindingReason, LongestWait};
use crate::run::health::{Cause, Removal, Stage};
use crate::run::queue::EventKind;
use crate::run::{Afterward, Run};

/// The order in which the selected nodes are considered.
#[derive(Clone, Debug)]
pub(crate) struct NodeOrder {
    pub(crate) queue: Vec<NodeIndex>,
    /// A node can overtake one that must wait.
    pub(crate) can_reorder: bool,
}

impl Run<'_> {
    /// Drains the nodes. `maintenance` is the time of `--exec`. Returns the second in which the last node is finished,
    /// and the pod with the longest wait.
    pub(crate) fn drain_standalone(
        &mut self,
        client: &ClientSettings,
        order: &NodeOrder,
        maintenance: Option<u64>,
    ) -> (u64, Option<LongestWait>) {
        self.prepare_standalone(client, maintenance);
        self.drain_in_order(client, order, maintenance);
        self.finish_drains()
    }

    /// Drains only the node that can start now. Returns why there is none.
    pub(crate) fn drain_next(
        &mut self,
        client: &ClientSettings,
        progress: &Progress,
        maintenance: Option<u64>,
    ) -> Result<(u64, Option<LongestWait>), String> {
        self.prepare_standalone(client, maintenance);
        let inventory = self.inventory;
        let (in_progress, queue): (Vec<NodeIndex>, Vec<NodeIndex>) = inventory
            .model
            .targets()
            .iter()
            .partition(|node| progress.nodes.contains(&self.node_name(**node)));
        for node in &in_progress {
            self.state.cordon(*node);
        }
        let missing = inventory.workloads.iter().enumerate();
        let missing = missing.filter_map(|(index, workload)| {
            Some((index, *progress.missing_pods.get(&workload.id())?))
        });
        // The command has checked its window already.
        let window = Window {
            limit: usize::MAX,
            in_progress: progress.nodes.len(),
            is_unproven: false,
        };
        let mut view = View::new(
            self,
            &queue,
            &in_progress,
            maintenance.is_some(),
            missing.collect(),
        );
        match nodes::next_node(&mut view, window, queue.len(), progress.can_reorder) {
            Ok(position) => {
                let order = NodeOrder {
                    queue: vec![queue[position]],
                    can_reorder: false,
                };
                self.drain_in_order(client, &order, maintenance);
                Ok(self.finish_drains())
            }
            Err(delay) => Err(self.describe_delay(delay)),
        }
    }

    fn describe_delay(&self, delay: Delay<Group>) -> String {
        let name = |group| match group {
            Group::Workload(index) => self.inventory.workloads[index].id().to_string(),
            Group::Budget(budget) => {
                let metadata = &self.inventory.budget(budget).object.metadata;
                format!(
                    "PodDisruptionBudget/{}/{}",
                    metadata.namespace, metadata.name
                )
            }
        };
        match delay {
            Delay::Window => "no node is queued".to_owned(),
            Delay::ControlPlane => "a control plane node must be in progress alone".to_owned(),
            Delay::Dependency(group) => format!(
                "other pods need {}, so no nodes overlap while it moves",
                name(group)
            ),
            Delay::Unavailable(group) => {
                format!(
                    "{} cannot lose more pods until its replacements are available",
                    name(group)
                )
            }
            Delay::Placement(Misplaced::QueuedNode(group)) => {
                format!("{} would restart on a node that drains later", name(group))
            }
            Delay::Placement(Misplaced::NoNode(group)) => {
                format!(
                    "a pod of {} would find no node while other nodes are in progress",
                    name(group)
                )
            }
        }
    }

    /// The command forecasts again after its own cordons, so the pods that those strand are not reported.
    fn prepare_standalone(&mut self, client: &ClientSettings, maintenance: Option<u64>) {
        self.is_racing = client.parallel > 1;
        self.continue_input();
        if maintenance.is_none() {
            self.inventory
                .model
                .targets()
                .iter()
                .for_each(|node| self.state.cordon(*node));
        }
    }

    fn drain_in_order(
        &mut self,
        client: &ClientSettings,
        order: &NodeOrder,
        maintenance: Option<u64>,
    ) {
        let mut queue = order.queue.clone();
        let mut returns: BTreeMap<NodeIndex, u64> = BTreeMap::new();
        let mut is_unproven = maintenance.is_some();
        let mut is_idle = false;
        while !(queue.is_empty() && self.drains.is_empty() && returns.is_empty()) {
            let mut ended = self.ended_drains();
            if is_idle {
                ended = self.drains.keys().copied().collect();
            }
            for node in &ended {
                self.finish_drain(*node);
                returns.insert(*node, self.now + maintenance.unwrap_or(0));
                if maintenance.is_some() {
                    self.start_maintenance(*node);
                }
            }
            let due: Vec<NodeIndex> = returns
                .extract_if(.., |_, at| *at <= self.now)
                .map(|(node, _)| node)
                .collect();
            if !due.is_empty() {
                is_unproven = false;
                self.finish_nodes(&due, maintenance);
            }
            let in_progress: Vec<NodeIndex> =
                self.drains.keys().chain(returns.keys()).copied().collect();
            let window = Window {
                limit: client.parallel as usize,
                in_progress: in_progress.len(),
                is_unproven,
            };
            let mut view = View::new(
                self,
                &queue,
                &in_progress,
                maintenance.is_some(),
                BTreeMap::new(),
            );
            let next = nodes::next_node(&mut view, window, queue.len(), order.can_reorder).ok();
            // A replacement that never becomes available stops the real run, but the forecast shows the later nodes too.
            if let Some(position) = next.or((is_idle && ended.is_empty()).then_some(0)) {
                // The command observes readiness, so fast terminations cannot make this drain overlap earlier startups.
                self.fast_clock.advance_to(self.now);
                self.start_drains(&[queue.remove(position)], client);
                is_idle = false;
            } else {
                is_idle = ended.is_empty()
                    && due.is_empty()
                    && !self.advance(returns.values().min().copied());
            }
        }
    }

    /// Stops the pods that `--pod-selector` has left on the node.
    fn start_maintenance(&mut self, node: NodeIndex) {
        let inventory = self.inventory;
        self.report_control_plane(&[node], false);
        for pod in self.state.pods_on(node) {
            let replica = self.replica(pod);
            if !inventory.pod(pod).is_unselected || replica.stage != Stage::Bound(node) {
                continue;
            }
            self.report(pod, FindingReason::PodLeftOnNode, node, true);
            let removal = Removal {
                node,
                second: self.now,
                cause: Cause::Forced,
                is_certain: true,
                row: None,
            };
            self.replica_mut(pod).removal = Some(removal);
            self.health.set_ready(inventory, pod, false);
            if replica.is_ready {
                self.check_downtime(pod);
            }
        }
    }

    fn finish_nodes(&mut self, nodes: &[NodeIndex], maintenance: Option<u64>) {
        let Some(seconds) = maintenance else {
            return self.release_nodes(nodes, Afterward::Cordoned, false);
        };
        let inventory = self.inventory;
        for pod in nodes
            .iter()
            .flat_map(|node| self.state.pods_on(*node))
            .collect::<Vec<_>>()
        {
            if inventory.pod(pod).is_unselected && inventory.becomes_ready(pod) {
                self.schedule(
                    self.now + inventory.startup_seconds(pod),
                    pod,
                    EventKind::Ready,
                );
            }
        }
        self.release_nodes(nodes, Afterward::Returns, seconds > 0);
    }
}
