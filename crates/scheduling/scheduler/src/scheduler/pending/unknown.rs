//! Determines whether the input is sufficient to conclude that no new node accepts a pod.

use belay_kube_rules::labels::{CAPACITY_TYPE, HOSTNAME, INSTANCE_TYPE, ZONE};
use belay_kube_rules::{node_group, node_pool};
use belay_messages::wording::abbreviated_list;
use belay_messages::{Because, Reason, ReasonDetail};
use belay_objects::Kind;

use super::Scheduler;
use super::labels::{is_provider_label, label_mismatches};
use super::refusals::{NewNodeRefusal, shortage, untolerated};
use super::warnings::has_node_groups;
use crate::ids::{PodId, PoolId};
use crate::model::autoscaler::EMPTY_GROUP_ADVICE;
use crate::model::expression::{Expression, Operator};
use crate::model::offers::Template;
use crate::model::requirement::{Requirement, Requirements};
use crate::model::{Cluster, PoolKind, Resource};
use crate::names::{Name, Names};
use crate::new_node::{LimitUsage, NewNode};
use crate::scheduler::level::Level;

impl Scheduler<'_> {
    /// Returns what the input lacks, if a new node could accept a pod that was not placed. Also records which
    /// [warnings](Self::warnings) apply to the pod.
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
        let level_cache = self.state.levels();
        let levels: Vec<&Level> = level_cache
            .by_terms(pod)
            .iter()
            .filter(|level| level.allows_new_nodes && !selects_hosts(cluster, level))
            .collect();
        if levels.is_empty() || has_node_local_volume(cluster, &self.state.volume_terms(pod)) {
            return None;
        }

        let has_invalid_claim = self.has_invalid_claim(pod);
        let refusals = self.refusals_by_pool(pod);
        for (pool, refusal) in &refusals {
            let (reason, message) = match refusal {
                NewNodeRefusal::Label(key, why) => {
                    (why.reason, label_advice(&why.message, cluster.text(*key)))
                }
                NewNodeRefusal::Devices(uncertainty)
                    if uncertainty.why.reason != Reason::PinnedDevice =>
                {
                    (
                        Reason::Devices,
                        format!("cannot be predicted: {}", uncertainty.why.message),
                    )
                }
                NewNodeRefusal::Certain(why)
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
                node_pool: Some(cluster.pool_name(*pool).to_owned()),
                message,
            });
        }
        if has_invalid_claim {
            return None;
        }

        let unknown_pool = self.unknown_pool(pod, &levels);
        self.record_unplaced(pod, &refusals, unknown_pool.is_some());
        unknown_pool.map(|why| Because {
            reason: why.reason,
            nodes: None,
            example: None,
            node_pool: None,
            message: why.message,
        })
    }

    fn has_invalid_claim(&self, pod: PodId) -> bool {
        let Some(claims) = self.state.claims_of(pod) else {
            return false;
        };
        let catalog = &self.state.cluster.devices.catalog;
        claims
            .all
            .iter()
            .any(|claim| catalog.fault(claim.spec).is_some())
    }

    /// Reports NodePools or node groups that the input does not describe, and that could launch a node for the pod.
    fn unknown_pool(&self, pod: PodId, levels: &[&Level]) -> Option<ReasonDetail> {
        let cluster = self.state.cluster;
        if let Some(why) = unread_node_pools(cluster, levels) {
            return Some(why);
        }
        if self.is_expendable(pod) {
            return None;
        }
        levels.iter().find_map(|level| empty_group(cluster, level))
    }

    /// Records what [`Self::warnings`] needs to know about a pod that no known pool accepts.
    fn record_unplaced(
        &mut self,
        pod: PodId,
        refusals: &[(PoolId, NewNodeRefusal)],
        has_unknown_pool: bool,
    ) {
        if self.is_expendable(pod) {
            if has_node_groups(self.state.cluster) {
                self.unplaced.has_expendable_pod = true;
            }
            return;
        }

        self.unplaced.has_any_pod = true;
        let is_every_pool_unsuitable = refusals.iter().all(|(_, refusal)| match refusal {
            NewNodeRefusal::Certain(why) => why.reason != Reason::PoolLimits,
            NewNodeRefusal::Label(..) | NewNodeRefusal::Devices(_) => false,
        });
        if is_every_pool_unsuitable && !has_unknown_pool {
            self.unplaced.has_pod_without_pool = true;
        }
    }

    /// Returns whether the pod could fit on an instance type or offering that the NodePool allows but the input lacks.
    fn lacks_types(&self, pool: PoolId, pod: PodId, levels: &[&Level], reason: Reason) -> bool {
        let cluster = self.state.cluster;
        let offers = &cluster.offers;
        let is_node_pool = |template: &Template| template.pool == pool && !template.is_node_group;
        let Some(index) = offers.templates.iter().position(is_node_pool) else {
            return offers.without_types.iter().any(|template| {
                is_node_pool(template) && self.suits_without_types(template, pod, levels)
            });
        };

        let template = &offers.templates[index];
        if cluster.price_info.has_file
            || self.exceeds_limits(template, &self.usage.by_template[index], pod)
        {
            return false;
        }
        let node = NewNode::unlimited(cluster, index as u32, self.next_node_name());
        if self
            .state
            .new_node_allocation_conflict(&node, pod)
            .is_some()
        {
            return false;
        }

        levels
            .iter()
            .any(|level| self.could_other_types_help(&node, pod, level, reason))
    }

    /// Returns whether the taints, limits and labels of a NodePool without known instance types allow the pod.
    fn suits_without_types(&self, template: &Template, pod: PodId, levels: &[&Level]) -> bool {
        untolerated(self.state.cluster, template, pod).is_none()
            && !self.exceeds_limits(template, &LimitUsage::default(), pod)
            && levels
                .iter()
                .any(|level| self.allowed_labels(template, pod, level).is_some())
    }

    /// Returns whether an unknown instance type or offering could resolve the `reason` why a new node rejects the pod.
    fn could_other_types_help(
        &self,
        node: &NewNode,
        pod: PodId,
        level: &Level,
        reason: Reason,
    ) -> bool {
        let cluster = self.state.cluster;
        let template = &cluster.offers.templates[node.template as usize];
        let Some(allowed) = self.allowed_labels(template, pod, level) else {
            return false;
        };
        let allows_other_types = !allows_only_known_types(cluster, &allowed);
        // Even a known type can be offered in more zones and capacity types than the input shows.
        let is_offering_key = |key: Name| [ZONE, CAPACITY_TYPE].contains(&cluster.text(key));

        match reason {
            Reason::Devices | Reason::PoolLimits => allows_other_types,
            Reason::NoInstanceType => {
                allows_other_types || shortage(cluster, node, pod, level).is_none()
            }
            Reason::NodeAffinity => {
                let mismatches = label_mismatches(cluster, node, &level.requirements);
                allows_other_types || mismatches.iter().all(|(key, _)| is_offering_key(*key))
            }
            Reason::PodAntiAffinity | Reason::TopologySpread => {
                let violated = self.cycle(pod, level).violated_rule(node);
                violated.is_some_and(|(_, key)| {
                    is_offering_key(key) && !allowed.get_or_exists(key).is_listed()
                })
            }
            _ => false,
        }
    }

    /// Returns the labels that both the NodePool and the pod allow, or `None` if they conflict or allow too few CPUs.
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
        if !template
            .requirements
            .is_compatible(names, &level.requirements, is_known)
        {
            return None;
        }

        let mut allowed = template.requirements.clone();
        allowed.add_all(names, &level.requirements);

        let [cpu, _] = Resource::CPU_AND_MEMORY;
        let has_enough_cpus = max_cpus(names, &allowed)
            .is_none_or(|max| self.state.request(pod, cpu) < max.saturating_mul(1000));
        has_enough_cpus.then_some(allowed)
    }
}

/// Returns whether a level lists the hostnames that the pod can run on.
fn selects_hosts(cluster: &Cluster, level: &Level) -> bool {
    cluster
        .host
        .and_then(|key| level.requirements.get(key))
        .is_some_and(Requirement::is_listed)
}

/// Returns the lowest upper bound that the labels put on an instance type's number of CPUs.
fn max_cpus(names: &Names, labels: &Requirements) -> Option<i64> {
    let is_cpu_label = |key: &str| key.ends_with("/instance-cpu") || key.ends_with("/sku-cpu");
    let highest_number = |values: &[String]| {
        values
            .iter()
            .filter_map(|value| value.parse::<i64>().ok())
            .max()
    };

    labels
        .iter()
        .filter(|(key, _)| is_cpu_label(names.text(*key)))
        .flat_map(|(_, requirement)| requirement.to_operators(names))
        .filter(|(operator, _)| matches!(*operator, "In" | "Lt"))
        .filter_map(|(_, values)| highest_number(&values))
        .min()
}

/// Returns whether a volume of the pod can only be used on existing nodes.
fn has_node_local_volume(cluster: &Cluster, volumes: &[Vec<Box<[Expression]>>]) -> bool {
    let is_host =
        |one: &Expression| one.operator == Operator::In && cluster.text(one.key) == HOSTNAME;
    volumes
        .iter()
        .any(|terms| terms.iter().all(|term| term.iter().any(is_host)))
}

/// Returns whether the labels list instance types, and the input has all of them.
fn allows_only_known_types(cluster: &Cluster, allowed: &Requirements) -> bool {
    let Some(key) = cluster.names.find(INSTANCE_TYPE) else {
        return false;
    };
    let Some(requirement) = allowed.get(key) else {
        return false;
    };

    let is_known = |name: &Name| cluster.offers.types.iter().any(|known| known.name == *name);
    requirement.is_listed() && requirement.values().iter().all(is_known)
}

fn label_advice(refusal: &str, key: &str) -> String {
    format!(
        "{refusal}, so its value on a new node cannot be predicted; if each value is a separate node group, pass \
         --group-label {key}"
    )
}

fn types_advice(cluster: &Cluster, pool: PoolId, refusal: &str) -> String {
    let mut known: Vec<&str> = cluster
        .offers
        .templates
        .iter()
        .filter(|template| template.pool == pool)
        .flat_map(|template| &template.types)
        .map(|(index, _)| cluster.text(cluster.offers.types[*index as usize].name))
        .collect();
    if known.is_empty() {
        return refusal.to_owned();
    }

    known.sort_unstable();
    format!(
        "the input has only {} of the instance types that the NodePool allows, and with those {refusal}; pass \
         --instance-types FILE",
        abbreviated_list(&known)
    )
}

/// Reports that NodePools were not read, if that matters because the cluster has Karpenter nodes or the pod selects a
/// NodePool.
fn unread_node_pools(cluster: &Cluster, levels: &[&Level]) -> Option<ReasonDetail> {
    if cluster.read_kinds.contains(&Kind::NodePool) {
        return None;
    }

    let requires_label = |key| {
        levels
            .iter()
            .filter_map(|level| level.requirements.get(key))
            .any(|requirement| !requirement.allows_missing())
    };
    let has_node_pools = cluster
        .pools
        .iter()
        .any(|pool| pool.kind == PoolKind::NodePool);
    let selects_node_pool = cluster
        .names
        .find(node_pool::KARPENTER)
        .is_some_and(requires_label);
    if !has_node_pools && !selects_node_pool {
        return None;
    }

    let message = "the input has no NodePools, so the nodes that Karpenter can launch are unknown; add the NodePools \
                   to the input, and pass --instance-types FILE";
    Some(ReasonDetail {
        reason: Reason::NoInstanceType,
        message: message.to_owned(),
    })
}

/// Returns whether an existing node or a node group's template has this label.
fn is_group_known(cluster: &Cluster, key: Name, value: Name) -> bool {
    let nodes = cluster
        .selection
        .matching(&cluster.names, &Expression::equals_interned(key, value));
    if nodes.iter().next().is_some() {
        return true;
    }

    cluster
        .offers
        .templates
        .iter()
        .filter(|template| template.is_node_group)
        .filter_map(|template| template.requirements.get(key))
        .any(|label| label.values().contains(&value))
}

/// Reports a node group that the pod selects and that may exist without a node or a template. If the pod selects no
/// group or NodePool, reports the empty groups that Cluster Autoscaler lists.
fn empty_group(cluster: &Cluster, level: &Level) -> Option<ReasonDetail> {
    let names = &cluster.names;
    let selected = selected_groups(cluster, level);
    let first_without_nodes = selected
        .iter()
        .filter(|(key, value)| !is_group_known(cluster, *key, *value))
        .map(|(key, value)| (names.text(*key), names.text(*value)))
        .min();
    if let Some((key, value)) = first_without_nodes {
        return selected_empty_group(cluster, key, value);
    }

    let empty_groups = &cluster.autoscaler.empty_groups;
    let selects_node_pool = level.requirements.iter().any(|(key, requirement)| {
        requirement.is_listed() && names.text(key) == node_pool::KARPENTER
    });
    if !selected.is_empty() || selects_node_pool || empty_groups.is_empty() {
        return None;
    }

    let message = format!(
        "Cluster Autoscaler can also add nodes to a group that is scaled to zero ({}), and the input does not describe \
         them; {EMPTY_GROUP_ADVICE}",
        abbreviated_list(empty_groups)
    );
    Some(ReasonDetail {
        reason: Reason::NoInstanceType,
        message,
    })
}

/// Returns the label key and value of each node group that a level lists.
fn selected_groups(cluster: &Cluster, level: &Level) -> Vec<(Name, Name)> {
    let is_group_key = |key: &str| {
        node_pool::GROUPS.contains(&key)
            || node_group::KEYS.contains(&key)
            || cluster.options.group_label.as_deref() == Some(key)
    };

    let mut selected = Vec::new();
    for (key, requirement) in level.requirements.iter() {
        if requirement.is_listed() && is_group_key(cluster.text(key)) {
            selected.extend(requirement.values().iter().map(|value| (key, *value)));
        }
    }
    selected
}

/// Reports a node group that the pod selects and that has no node. `None` if the group is known not to exist.
fn selected_empty_group(cluster: &Cluster, key: &str, value: &str) -> Option<ReasonDetail> {
    let autoscaler = &cluster.autoscaler;
    if autoscaler.lists_all_groups && autoscaler.empty_groups.is_empty() {
        return None;
    }

    let cause = if autoscaler.empty_groups.is_empty() {
        "the input does not describe a node group that is scaled to zero".to_owned()
    } else {
        format!(
            "Cluster Autoscaler has empty node groups ({})",
            abbreviated_list(&autoscaler.empty_groups)
        )
    };
    Some(ReasonDetail {
        reason: Reason::NodeAffinity,
        message: format!("no node has {key}={value}, and {cause}; {EMPTY_GROUP_ADVICE}"),
    })
}
