//! Reports the loss of etcd's quorum, or of all API servers.
//!
//! The members are the static pods `etcd` and `kube-apiserver`, and the nodes whose labels show these roles.

use belay_core::wording::list_at_most;
use belay_simulate::drain::NodeIndex;

use super::Run;
use crate::fixes;
use crate::report::{Finding, FindingReason, Fold, Impact, Role, WorkloadId};

impl Run<'_> {
    /// Reports the loss that a node's reboot or deletion causes. All nodes in progress can be unavailable together.
    pub(super) fn check_control_plane(&mut self, node: NodeIndex) {
        if !self
            .inventory
            .control_plane
            .nodes
            .contains(&self.node_name(node))
        {
            return;
        }
        let in_progress: Vec<NodeIndex> = self
            .drains
            .keys()
            .chain(self.maintenances.keys())
            .copied()
            .chain([node])
            .collect();
        self.report_control_plane(&in_progress, false);
    }

    /// Reports the loss that the absence of these nodes causes, and returns whether there is one. A control plane that
    /// can never lose a member must still be maintained, so only an outage reports it.
    pub(super) fn report_control_plane(&mut self, nodes: &[NodeIndex], is_outage: bool) -> bool {
        let plane = &self.inventory.control_plane;
        let lost: Vec<String> = nodes.iter().map(|node| self.node_name(*node)).collect();
        let components = [
            (
                "etcd",
                &plane.etcd_members,
                &plane.unready_etcd_members,
                plane.etcd_members.len() / 2 + 1,
            ),
            (
                "kube-apiserver",
                &plane.api_servers,
                &plane.unready_api_servers,
                1,
            ),
        ];
        let failed = components
            .into_iter()
            .find_map(|(name, members, unready, required)| {
                let (gone, others): (Vec<String>, Vec<String>) = members
                    .iter()
                    .cloned()
                    .partition(|member| lost.contains(member));
                let remaining = others
                    .iter()
                    .filter(|member| !unready.contains(member))
                    .count();
                let is_lost = !gone.is_empty()
                    && remaining < required
                    && (is_outage || members.len() > required);
                is_lost.then_some((name, members.len(), unready, remaining, gone))
            });
        let Some((name, total, unready, remaining, gone)) = failed else {
            return false;
        };
        let subject = WorkloadId::cluster_scoped("ControlPlane", name);
        if let Some(earlier) = self
            .findings
            .others
            .iter_mut()
            .find(|finding| finding.workload == subject)
        {
            earlier.nodes.extend(gone);
            earlier.nodes.sort_unstable();
            earlier.nodes.dedup();
            return true;
        }
        let mut message = format!(
            "Only {remaining} of {total} members of {name} remain, so the control plane stops. No replacement pod is \
             created until it is restored."
        );
        if !unready.is_empty() {
            message = format!(
                "{name} is not ready on {}. {message}",
                list_at_most(unready, 3)
            );
        }
        message.extend(
            plane
                .is_inferred
                .then_some(" This assumes that each control plane node runs etcd."),
        );
        // The client's order and timing decide whether the nodes really overlap.
        let is_overlap = !is_outage && gone.len() > 1;
        let fix = if !unready.is_empty() {
            fixes::CONTROL_PLANE_MEMBER
        } else if is_overlap {
            fixes::CONTROL_PLANE_OVERLAP
        } else {
            fixes::CONTROL_PLANE
        };
        let finding = Finding::new(
            FindingReason::ControlPlaneLost,
            subject,
            gone,
            message,
            fix.to_owned(),
        );
        let impact = Impact {
            role: Role::ControlPlane,
            fold: Fold::Never,
            ..Impact::default()
        };
        self.findings.others.push(Finding {
            certain: !plane.is_inferred && !is_overlap,
            impact,
            ..finding
        });
        true
    }
}
