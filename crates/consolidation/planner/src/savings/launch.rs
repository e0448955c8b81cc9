//! Converts a round's removals into steps. Each new node gets a name, a zone and a capacity type.
//!
//! A new node lists one zone and one capacity type, because the later steps are simulated with them. It lists only one
//! instance type if the optimizer chose the node, or if a later step moves pods to it.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use belay_kube_rules::labels::{CAPACITY_TYPE, INSTANCE_TYPE, ZONE};
use belay_plan::{HourlyPrice, NewNodeReport, Step};
use belay_scheduler::builder::{Changes, Launch};
use belay_scheduler::ids::{NodeId, PodId};
use belay_scheduler::model::offers::Offer;
use belay_scheduler::model::requirement::Requirement;
use belay_scheduler::model::{Cluster, Node};
use belay_scheduler::new_node::output::new_node_name;
use belay_scheduler::new_node::price::Replacement;

use crate::removal::{NewNode, Removal, To, named_moves};

/// The maximum number of instance types that a new node lists.
pub(super) const MAX_TYPES: usize = 20;

/// The steps so far.
#[derive(Default)]
pub(super) struct Steps {
    list: Vec<Step>,
    /// The number of new nodes of each pool.
    launched: HashMap<String, usize>,
    /// The nodes that received pods after they were launched.
    filled_later: HashSet<String>,
}

impl Steps {
    /// Adds the steps of a round, and returns their changes to the cluster.
    pub(super) fn add(&mut self, cluster: &Cluster, round: &[Vec<Removal>]) -> Changes {
        let mut changes = Changes::default();
        let mut new_node_names = Vec::new();
        for removals in round {
            let step = self.step(cluster, removals, &mut new_node_names, &mut changes);
            self.list.push(step);
        }
        changes
    }

    /// Converts the removals of one step. Appends to the round's `new_node_names` and `changes`.
    fn step(
        &mut self,
        cluster: &Cluster,
        removals: &[Removal],
        new_node_names: &mut Vec<String>,
        changes: &mut Changes,
    ) -> Step {
        let mut new_nodes = Vec::new();
        for removal in removals {
            let first_new = new_node_names.len();
            for new_node in &removal.new_nodes {
                match self.launch(cluster, new_node) {
                    Some((launch, report)) => {
                        new_node_names.push(launch.name.clone());
                        changes.launched.push(launch);
                        new_nodes.push(report);
                    }
                    // Moves refer to new nodes by index, so this node still needs an entry.
                    None => new_node_names.push(String::new()),
                }
            }

            for (pod, to) in &removal.moves {
                let name = to.name(cluster, new_node_names);
                let is_launched_for_removal =
                    matches!(*to, To::NewNode(number) if number >= first_new);
                if !is_launched_for_removal {
                    self.filled_later.insert(name.to_owned());
                }
                changes.moved.push((*pod, name.to_owned()));
            }
            changes.removed.extend(&removal.nodes);
        }

        let mut nodes: Vec<String> = removals
            .iter()
            .flat_map(|removal| removal.node_names(cluster))
            .collect();
        nodes.sort_unstable();
        let savings = removals
            .iter()
            .filter_map(|removal| removal.savings(cluster))
            .sum();

        Step {
            nodes,
            new_nodes,
            moves: named_moves(cluster, removals, new_node_names),
            savings_per_hour: HourlyPrice::new(savings),
        }
    }

    /// Returns the changes that launch these nodes after the steps so far, or `None` if one of them has no offer.
    pub(super) fn preview(&self, cluster: &Cluster, nodes: &[NewNode]) -> Option<Changes> {
        let mut steps = Self {
            launched: self.launched.clone(),
            ..Self::default()
        };

        let mut changes = Changes::default();
        for node in nodes {
            let (launch, _) = steps.launch(cluster, node)?;
            changes.launched.push(launch);
        }
        Some(changes)
    }

    /// Returns the last step that moves each pod, and the step that launches each node, by name.
    pub(super) fn positions(&self) -> HashMap<&str, usize> {
        let mut positions = HashMap::new();
        for (index, step) in self.list.iter().enumerate() {
            let pods = step.moves.iter().map(|moved| &*moved.pod);
            let nodes = step.new_nodes.iter().map(|node| &*node.name);
            positions.extend(pods.chain(nodes).map(|name| (name, index)));
        }
        positions
    }

    /// Changes the destination of each pod's last move, and returns the changes to the cluster.
    pub(super) fn redirect(
        &mut self,
        cluster: &Cluster,
        destinations: &[(PodId, NodeId)],
    ) -> Changes {
        let moved: Vec<_> = destinations
            .iter()
            .map(|(pod, node)| (*pod, cluster.node_name(*node).to_owned()))
            .collect();

        let mut by_name: HashMap<String, &String> = moved
            .iter()
            .map(|(pod, to)| (cluster.pod_name(*pod), to))
            .collect();
        for planned in self.list.iter_mut().rev().flat_map(|step| &mut step.moves) {
            if let Some(to) = by_name.remove(&planned.pod) {
                planned.to.clone_from(to);
                self.filled_later.insert(to.clone());
            }
        }

        Changes {
            moved,
            ..Changes::default()
        }
    }

    pub(super) fn finish(mut self) -> Vec<Step> {
        // Later steps were simulated with the first instance type only.
        for node in self.list.iter_mut().flat_map(|step| &mut step.new_nodes) {
            if self.filled_later.contains(&node.name) {
                node.instance_types.truncate(1);
            }
        }
        self.list
    }

    /// Chooses the cheapest offer of the cheapest type, preferably in the zone of a removed node. Later steps are
    /// simulated with that zone, so the report lists no other.
    fn launch(&mut self, cluster: &Cluster, node: &NewNode) -> Option<(Launch, NewNodeReport)> {
        let replacement = &node.replacement;
        let type_id = *replacement.types.first()?;
        let template = &cluster.offers.templates[replacement.template as usize];
        let replaces = *node.replaces.first()?;

        let offer = cheapest_offer(cluster, node, type_id)?;
        let mut labels = launch_labels(cluster, replacement, type_id, offer);
        add_label_aliases(cluster, &cluster.nodes[replaces], &mut labels);

        let pool = cluster.pool_name(template.pool);
        let number = self.launched.entry(pool.to_owned()).or_default();
        *number += 1;
        let report = NewNodeReport {
            name: new_node_name(pool, *number),
            node_pool: pool.to_owned(),
            instance_types: available_types(cluster, replacement, &labels),
            zones: labels.get(ZONE).into_iter().cloned().collect(),
            capacity_types: labels.get(CAPACITY_TYPE).into_iter().cloned().collect(),
        };

        let (_, overhead) = node.overheads.iter().find(|(id, _)| *id == type_id)?;
        let daemons = template.overheads[*overhead as usize]
            .pods
            .iter()
            .filter(|(_, outcome)| outcome.uses_resources())
            .map(|(daemon, _)| Arc::clone(daemon))
            .collect();
        let launch = Launch {
            name: report.name.clone(),
            pool: template.pool,
            labels,
            instance_type: type_id,
            daemons,
            price: replacement.price,
            replaces,
        };
        Some((launch, report))
    }
}

/// Returns an offer of the type at the replacement's price, preferably in the zone of a node that it replaces.
fn cheapest_offer<'a>(cluster: &'a Cluster, node: &'a NewNode, type_id: u32) -> Option<&'a Offer> {
    let names = &cluster.names;
    let zone_key = names.find(ZONE);
    let is_in_removed_zone = |offer: &Offer| {
        let zones = zone_key.and_then(|key| offer.requirements.get(key));
        let mut removed_zones = node
            .replaces
            .iter()
            .filter_map(|node| cluster.nodes[*node].zone);
        zones.is_some_and(|zones| removed_zones.any(|zone| zones.allows(names, zone)))
    };

    let replacement = &node.replacement;
    cluster.offers.types[type_id as usize]
        .offers_for(cluster, &replacement.requirements)
        .filter(|offer| offer.price.is_some_and(|price| price <= replacement.price))
        .min_by_key(|offer| !is_in_removed_zone(offer))
}

/// Chooses a value for each label that the replacement, its instance type or the offer lists, except the hostname.
fn launch_labels(
    cluster: &Cluster,
    replacement: &Replacement,
    type_id: u32,
    offer: &Offer,
) -> BTreeMap<String, String> {
    let names = &cluster.names;
    let instance_type = &cluster.offers.types[type_id as usize];
    let mut requirements = replacement.requirements.clone();
    requirements.add_all(names, &instance_type.requirements);
    requirements.add_all(names, &offer.requirements);

    let mut labels = BTreeMap::new();
    for (key, values) in requirements.iter() {
        if values.is_listed()
            && Some(key) != cluster.host
            && let Some(value) = values.any_value(names)
        {
            labels.insert(cluster.text(key).to_owned(), value);
        }
    }
    labels.insert(
        INSTANCE_TYPE.to_owned(),
        cluster.text(instance_type.name).to_owned(),
    );
    labels
}

/// Adds the aliases that a `similar` node has. The kubelet and CSI drivers add such other keys for the same values, and
/// volumes select them.
fn add_label_aliases(cluster: &Cluster, similar: &Node, labels: &mut BTreeMap<String, String>) {
    for (alias, key) in &cluster.offers.normalized {
        if similar.label(*alias).is_some()
            && let Some(value) = labels.get(cluster.text(*key)).cloned()
        {
            labels.insert(cluster.text(*alias).to_owned(), value);
        }
    }
}

/// Returns up to [`MAX_TYPES`] of the replacement's instance types that are offered in the zone and capacity type of
/// these labels.
fn available_types(
    cluster: &Cluster,
    replacement: &Replacement,
    labels: &BTreeMap<String, String>,
) -> Vec<String> {
    let names = &cluster.names;
    let mut placement = replacement.requirements.clone();
    for label in [ZONE, CAPACITY_TYPE] {
        if let Some(key) = names.find(label)
            && let Some(value) = labels.get(label).and_then(|value| names.find(value))
        {
            placement.add(names, key, &Requirement::one_of(vec![value]));
        }
    }

    replacement
        .types
        .iter()
        .map(|id| &cluster.offers.types[*id as usize])
        .filter(|instance_type| {
            instance_type
                .offers_for(cluster, &placement)
                .next()
                .is_some()
        })
        .take(MAX_TYPES)
        .map(|instance_type| cluster.text(instance_type.name).to_owned())
        .collect()
}
