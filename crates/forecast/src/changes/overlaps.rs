//! Finds what a workload shares with others, which a change of its budget would also affect.

use std::collections::{BTreeMap, HashMap};

use belay_simulate::drain::BudgetIndex;

use crate::facts::WorkloadKind;
use crate::inventory::Inventory;

/// What the workloads of one budget have in common.
#[derive(Clone, Copy)]
pub(super) struct Selected {
    /// The number of pods once rollouts have finished, and autoscalers are at their minimums.
    pub(super) fewest_pods: u32,
    pub(super) workloads: usize,
    /// Each workload keeps working without one of its pods.
    pub(super) can_lose_one: bool,
    pub(super) is_healthy: bool,
    /// An eviction would lose the work of a pod.
    pub(super) has_task: bool,
}

/// Computed once, because one budget or label can be shared by thousands of workloads.
pub(super) struct Overlaps<'a> {
    inventory: &'a Inventory<'a>,
    /// Indexed by [`BudgetIndex`].
    selected: Vec<Selected>,
    /// The number of budgets and scalable workloads with each namespace and name.
    names: HashMap<[&'a str; 2], u32>,
    /// The workloads whose first pod has a namespace, label key and value, in ascending order.
    by_label: HashMap<[&'a str; 3], Vec<usize>>,
}

impl<'a> Overlaps<'a> {
    pub(super) fn new(inventory: &'a Inventory<'a>) -> Self {
        let budgets = inventory.budgets.all();
        let selected = (0..budgets.len())
            .map(|budget| selected(inventory, BudgetIndex(budget)))
            .collect();
        let mut all = Self {
            inventory,
            selected,
            names: HashMap::new(),
            by_label: HashMap::new(),
        };
        for meta in budgets.iter().map(|budget| &budget.object.metadata) {
            all.names.insert([&meta.namespace, &meta.name], 1);
        }
        for (index, workload) in inventory.workloads.iter().enumerate() {
            *all.names
                .entry([&workload.namespace, &workload.name])
                .or_default() += u32::from(workload.kind.resource().is_some());
            for (key, value) in inventory
                .members(index)
                .iter()
                .take(1)
                .flat_map(|pod| inventory.model.labels(*pod))
            {
                all.by_label
                    .entry([&workload.namespace, key, value])
                    .or_default()
                    .push(index);
            }
        }
        all
    }

    pub(super) fn selected(&self, budget: BudgetIndex) -> Selected {
        self.selected[budget.0]
    }

    /// Returns whether the workload's name is free for a budget, and its selector matches no pod of another workload.
    pub(super) fn can_create_budget(&self, index: usize) -> bool {
        let workload = &self.inventory.workloads[index];
        let namespace = workload.namespace.as_str();
        let lists = workload
            .selector
            .match_labels
            .iter()
            .map(|(key, value)| self.by_label.get(&[namespace, key, value]));
        let lists: Vec<&[usize]> = lists
            .map(|list| list.map_or(&[][..], Vec::as_slice))
            .collect();
        let shortest = lists
            .iter()
            .copied()
            .min_by_key(|list| list.len())
            .unwrap_or_default();
        let is_selected =
            |other: &usize| lists.iter().all(|list| list.binary_search(other).is_ok());
        workload.kind.resource().is_some()
            && self.names.get(&[namespace, &workload.name]) == Some(&1)
            && !shortest
                .iter()
                .any(|other| *other != index && is_selected(other))
    }
}

fn selected(inventory: &Inventory<'_>, budget: BudgetIndex) -> Selected {
    let workloads = inventory
        .budget_pods(budget)
        .map(|pod| inventory.pod(pod).workload);
    let minimum = |index: usize| {
        inventory.desired_pods(index).min(
            inventory.workloads[index]
                .min_replicas()
                .unwrap_or(u32::MAX),
        )
    };
    let minimums: BTreeMap<usize, u32> = workloads.map(|index| (index, minimum(index))).collect();
    Selected {
        fewest_pods: minimums
            .values()
            .copied()
            .fold(0, u32::saturating_add)
            .min(inventory.budget_size(budget)),
        workloads: minimums.len(),
        can_lose_one: minimums
            .iter()
            .all(|(index, pods)| *pods > required_pods(inventory, *index)),
        is_healthy: inventory
            .budget_pods(budget)
            .all(|pod| inventory.becomes_ready(pod)),
        has_task: inventory
            .budget_pods(budget)
            .any(|pod| inventory.runs_to_completion(pod)),
    }
}

/// Returns with how many ready pods a workload keeps working, whatever the application is.
pub(super) fn required_pods(inventory: &Inventory<'_>, workload: usize) -> u32 {
    let may_need_quorum = inventory.majority(workload).is_some()
        || matches!(
            inventory.workloads[workload].kind,
            WorkloadKind::Other { .. }
        )
        || (inventory.workloads[workload].is_stateful_set() && inventory.has_volumes(workload));
    1 + if may_need_quorum {
        inventory.desired_pods(workload) / 2
    } else {
        0
    }
}
