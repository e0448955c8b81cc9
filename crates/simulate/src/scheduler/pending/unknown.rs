//! Determines whether the input is sufficient to conclude that no new node accepts a pod.

use belay_core::labels::{CAPACITY_TYPE, HOSTNAME, INSTANCE_TYPE, ZONE};
use belay_core::wording::abbreviated_list;
use belay_core::{node_group, node_pool};
use belay_objects::Kind;
use belay_plan_types::{Because, Reason};

use super::Scheduler;
use super::labels::{is_provider_label, label_mismatches};
use super::refusals::{Refusal, shortage, untolerated};
use crate::ids::{PodId, PoolId};
use crate::model::autoscaler::EMPTY_GROUP_ADVICE;
use crate::model::expression::{Expression, Operator};
use crate::model::offers::Template;
use crate::model::requirement::{Requirement, Requirements};
use crate::model::{Cluster, PoolKind, Resource};
use crate::names::Name;
use crate::new_node::{LimitUsage, NewNode, host_name};
use crate::scheduler::level::Level;

impl Scheduler<'_> {
    /// Returns what the input lacks, if a new node could accept a pod that was not placed.
    pub(crate) fn undecidable(&mut self, pod: PodId) -> Option<Because> {
        if let Some(because) = self.state.undecidable_volumes(pod) {
            return Some(because);
        }
        let info = &self.state.cluster.pods[pod];
        if info.is_daemon() || self.blocker(pod).is_some() {
            return None;
        }
        let key = (info.placement_key(), self.is_expendable(pod));
        if let Some(known) = self.undecided.get(&key) {
            return known.clone();
        }
        let because = self.find_missing_input(pod);
        self.undecided.insert(key, because.clone());
        because
    }

    fn find_missing_input(&mut self, pod: PodId) -> Option<Because> {
        let cluster = self.state.cluster;
        let levels = self.state.levels();
        let selects_hosts = |level: &Level| {
            cluster
                .host
                .and_then(|key| level.requirements.get(key))
                .is_some_and(Requirement::is_listed)
        };
        let allows_new_nodes = |level: &&Level| level.allows_new_nodes && !selects_hosts(level);
        let levels: Vec<&Level> = levels
            .by_terms(pod)
            .iter()
            .filter(allows_new_nodes)
            .collect();
        if levels.is_empty() || has_node_local_volume(cluster, &self.state.volume_terms(pod)) {
            return None;
        }
        let has_invalid_claim = self.state.claiming(pod).is_some_and(|claiming| {
            claiming
                .claims
                .all
                .iter()
                .any(|claim| cluster.devices.catalog.fault(claim.spec).is_some())
        });
        let refusals = self.refusals_by_pool(pod);
        for (pool, refusal) in &refusals {
            let name = cluster.pool_name(*pool);
            let (reason, message) = match refusal {
                Refusal::Label(key, why) => {
                    (why.reason, label_advice(&why.message, cluster.text(*key)))
                }
                Refusal::Devices(uncertainty) if uncertainty.why.reason != Reason::PinnedDevice => {
                    (
                        Reason::Devices,
                        format!("cannot be predicted: {}", uncertainty.why.message),
                    )
                }
                Refusal::Certain(why)
                    if !has_invalid_claim && self.lacks_types(*pool, pod, &levels, why.reason) =>
                {
                    (why.reason, types_advice(cluster, *pool, &why.message))
                }
                _ => continue,
            };
            return Some(Because {
                reason,
                nodes: None,
                example: None,
                node_pool: Some(name.to_owned()),
                message,
            });
        }
        if has_invalid_claim {
            return None;
        }
        let mut unseen = unread_node_pools(cluster, &levels);
        if self.is_expendable(pod) {
            self.unplaced.has_expendable_pod |= cluster
                .pools
                .iter()
                .any(|pool| pool.kind == PoolKind::NodeGroup)
                && !cluster.has_inferred_groups;
        } else {
            unseen = unseen.or_else(|| levels.iter().find_map(|level| empty_group(cluster, level)));
            let is_unsuitable = |(_, refusal): &(PoolId, Refusal)| match refusal {
                Refusal::Certain(why) => why.reason != Reason::PoolLimits,
                Refusal::Label(..) | Refusal::Devices(_) => false,
            };
            self.unplaced.has_any_pod = true;
            self.unplaced.has_pod_without_pool |=
                unseen.is_none() && refusals.iter().all(is_unsuitable);
        }
        unseen.map(|(reason, message)| Because {
            reason,
            nodes: None,
            example: None,
            node_pool: None,
            message,
        })
    }

    /// Returns whether the NodePool could launch an instance type or offering that is not in the input for the pod.
    fn lacks_types(&self, pool: PoolId, pod: PodId, levels: &[&Level], reason: Reason) -> bool {
        let cluster = self.state.cluster;
        let offers = &cluster.offers;
        let is_node_pool = |template: &Template| template.pool == pool && !template.is_node_group;
        let Some(index) = offers.templates.iter().position(is_node_pool) else {
            return offers
                .without_types
                .iter()
                .filter(|template| is_node_pool(template))
                .any(|template| {
                    untolerated(cluster, template, pod).is_none()
                        && !self.exceeds_limits(template, &LimitUsage::default(), pod)
                        && levels
                            .iter()
                            .any(|level| self.allowed_labels(template, pod, level).is_some())
                });
        };
        let template = &offers.templates[index];
        let node = NewNode::unlimited(
            cluster,
            index as u32,
            host_name(self.new_nodes.len() as u32),
        );
        if cluster.price_info.has_file
            || self.exceeds_limits(template, &self.launched[index], pod)
            || self
                .state
                .new_node_allocation_conflict(&node, pod)
                .is_some()
        {
            return false;
        }
        // The known types are offered only in the zones and capacity types of their nodes.
        let is_offering_key = |key: Name| [ZONE, CAPACITY_TYPE].contains(&cluster.text(key));
        levels.iter().any(|level| {
            let Some(allowed) = self.allowed_labels(template, pod, level) else {
                return false;
            };
            let allows_other_types = !allows_only_known_types(cluster, &allowed);
            match reason {
                Reason::Devices | Reason::PoolLimits => allows_other_types,
                Reason::NoInstanceType => {
                    allows_other_types || shortage(cluster, &node, pod, level).is_none()
                }
                Reason::NodeAffinity => {
                    let mismatches = label_mismatches(cluster, &node, &level.requirements);
                    allows_other_types || mismatches.iter().all(|(key, _)| is_offering_key(*key))
                }
                Reason::PodAntiAffinity | Reason::TopologySpread => {
                    let violated = self.cycle(pod, level).violated_rule(&node);
                    violated.is_some_and(|(_, key)| {
                        is_offering_key(key) && !allowed.get_or_exists(key).is_listed()
                    })
                }
                _ => false,
            }
        })
    }

    /// Returns the labels that both the NodePool and the pod allow, or `None` if they exclude every instance type.
    fn allowed_labels(
        &self,
        template: &Template,
        pod: PodId,
        level: &Level,
    ) -> Option<Requirements> {
        let cluster = self.state.cluster;
        let names = &cluster.names;
        let is_known =
            |key| cluster.offers.well_known.contains(&key) || is_provider_label(names.text(key));
        let mut allowed = template.requirements.clone();
        allowed.add_all(names, &level.requirements);
        let cpu_labels = allowed.iter().filter(|(key, _)| {
            ["/instance-cpu", "/sku-cpu"]
                .iter()
                .any(|suffix| names.text(*key).ends_with(suffix))
        });
        let bounds = cpu_labels.flat_map(|(_, requirement)| requirement.to_operators(names));
        let max_cpus = bounds
            .filter(|(operator, _)| matches!(*operator, "In" | "Lt"))
            .filter_map(|(_, values)| {
                values
                    .iter()
                    .filter_map(|value| value.parse::<i64>().ok())
                    .max()
            })
            .min();
        let has_enough_cpus =
            max_cpus.is_none_or(|max| self.request(pod, Resource(0)) < max.saturating_mul(1000));
        (has_enough_cpus
            && template
                .requirements
                .is_compatible(names, &level.requirements, is_known))
        .then_some(allowed)
    }
}

/// Returns whether a volume of the pod can only be used on existing nodes.
fn has_node_local_volume(cluster: &Cluster, volumes: &[Vec<Box<[Expression]>>]) -> bool {
    let is_host =
        |one: &Expression| one.operator == Operator::In && cluster.text(one.key) == HOSTNAME;
    volumes
        .iter()
        .any(|terms| terms.iter().all(|term| term.iter().any(is_host)))
}

fn allows_only_known_types(cluster: &Cluster, allowed: &Requirements) -> bool {
    let listed = cluster
        .names
        .find(INSTANCE_TYPE)
        .and_then(|key| allowed.get(key))
        .filter(|one| one.is_listed());
    listed.is_some_and(|one| {
        one.values()
            .iter()
            .all(|name| cluster.offers.types.iter().any(|one| one.name == *name))
    })
}

fn label_advice(refusal: &str, key: &str) -> String {
    format!(
        "{refusal}, so its value on a new node cannot be predicted; if each value is a separate node group, pass \
         --group-label {key}"
    )
}

fn types_advice(cluster: &Cluster, pool: PoolId, refusal: &str) -> String {
    let templates = cluster
        .offers
        .templates
        .iter()
        .filter(|template| template.pool == pool);
    let types = templates.flat_map(|template| &template.types);
    let mut known: Vec<&str> = types
        .map(|(index, _)| cluster.text(cluster.offers.types[*index as usize].name))
        .collect();
    known.sort_unstable();
    if known.is_empty() {
        return refusal.to_owned();
    }
    format!(
        "the input has only {} of the instance types that the NodePool allows, and with those {refusal}; pass \
         --instance-types FILE",
        abbreviated_list(&known)
    )
}

/// Reports missing NodePools if the cluster has Karpenter nodes, or if the pod selects a NodePool.
fn unread_node_pools(cluster: &Cluster, levels: &[&Level]) -> Option<(Reason, String)> {
    let selects_pool = |key| {
        levels.iter().any(|level| {
            level
                .requirements
                .get(key)
                .is_some_and(|one| !one.allows_missing())
        })
    };
    let has_karpenter = cluster
        .pools
        .iter()
        .any(|pool| pool.kind == PoolKind::NodePool)
        || cluster
            .names
            .find(node_pool::KARPENTER)
            .is_some_and(selects_pool);
    let message = "the input has no NodePools, so the nodes that Karpenter can launch are unknown; add the NodePools \
                   to the input, and pass --instance-types FILE";
    (has_karpenter && !cluster.read_kinds.contains(&Kind::NodePool))
        .then(|| (Reason::NoInstanceType, message.to_owned()))
}

/// Returns whether an existing node or a node group's template has this label.
fn is_group_known(cluster: &Cluster, key: Name, value: Name) -> bool {
    let nodes = cluster
        .selection
        .matching(&cluster.names, &Expression::equals_interned(key, value));
    let templates = cluster
        .offers
        .templates
        .iter()
        .filter(|template| template.is_node_group);
    let mut labels = templates.filter_map(|template| template.requirements.get(key));
    nodes.iter().next().is_some() || labels.any(|label| label.values().contains(&value))
}

/// Reports a node group without nodes that the pod selects, or that Cluster Autoscaler lists and the pod could use.
fn empty_group(cluster: &Cluster, level: &Level) -> Option<(Reason, String)> {
    let names = &cluster.names;
    let autoscaler = &cluster.autoscaler;
    let is_group_key = |key: &str| {
        node_pool::GROUPS.contains(&key)
            || node_group::KEYS.contains(&key)
            || cluster.options.group_label.as_deref() == Some(key)
    };
    let listed = || {
        level
            .requirements
            .iter()
            .filter(|(_, requirement)| requirement.is_listed())
    };
    let selectors = listed().filter(|(key, _)| is_group_key(names.text(*key)));
    let selected: Vec<(Name, Name)> = selectors
        .flat_map(|(key, one)| one.values().iter().map(move |value| (key, *value)))
        .collect();
    let without_nodes = selected
        .iter()
        .filter(|(key, value)| !is_group_known(cluster, *key, *value));
    if let Some((key, value)) = without_nodes
        .map(|(key, value)| (names.text(*key), names.text(*value)))
        .min()
    {
        let cause = if autoscaler.empty_groups.is_empty() {
            "the input does not describe a node group that is scaled to zero".to_owned()
        } else {
            format!(
                "Cluster Autoscaler has empty node groups ({})",
                abbreviated_list(&autoscaler.empty_groups)
            )
        };
        let message = format!("no node has {key}={value}, and {cause}; {EMPTY_GROUP_ADVICE}");
        let may_exist = !autoscaler.lists_all_groups || !autoscaler.empty_groups.is_empty();
        return may_exist.then_some((Reason::NodeAffinity, message));
    }
    let selects_node_pool = listed().any(|(key, _)| names.text(key) == node_pool::KARPENTER);
    (selected.is_empty() && !selects_node_pool && !autoscaler.empty_groups.is_empty()).then(|| {
        let message = format!(
            "Cluster Autoscaler can also add nodes to a group that is scaled to zero ({}), and the input does not \
             describe them; {EMPTY_GROUP_ADVICE}",
            abbreviated_list(&autoscaler.empty_groups)
        );
        (Reason::NoInstanceType, message)
    })
}
