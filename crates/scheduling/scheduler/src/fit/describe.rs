//! Converts scheduling results into a [`FitReport`].

use std::collections::{BTreeMap, BTreeSet, HashMap};

use belay_kube_rules::labels::ZONE;
use belay_messages::{Because, Reason};

use super::{
    FitReport, FreshNode, FreshNodes, PodFit, PodResult, ScheduledQueue, stalls, warnings,
};
use crate::assessment::{Answer, assess};
use crate::builder::{Stalls, Target, Targets};
use crate::ids::{PodId, PoolId};
use crate::model::Cluster;
use crate::model::claims::{AllocatedDevices, MAX_RESERVATIONS};
use crate::model::offers::OfferedType;
use crate::model::requirement::Requirement;
use crate::names::Name;
use crate::new_node::output::{self, AllocatedDevice, Unpredictable, allocated};
use crate::new_node::{NewNode, price};
use crate::scheduler::{Assignment, Grant, PoolRefusal, Scheduler};
use crate::unread::{self, QueryKind};

/// A new node and its entry in the report.
struct NamedNode<'a> {
    node: &'a NewNode,
    pool: &'a str,
    /// The cheapest instance type, as an entry of `NewNode::types`. The report lists the devices of this type.
    cheapest_type: Option<(u32, u32)>,
    entry: FreshNode,
}

pub(super) fn describe(
    scheduled: &ScheduledQueue<'_>,
    mut targets: Targets,
    known_stalls: &Stalls,
) -> FitReport {
    let ScheduledQueue {
        cluster,
        queue,
        scheduler,
        results,
    } = scheduled;

    let mut all_warnings = scheduler.warnings();
    let pod_warnings = warnings::warnings(cluster, queue, results, &targets);
    all_warnings.extend(targets.warnings);
    all_warnings.extend(pod_warnings);
    all_warnings.extend(assess(cluster, Answer::Fit).warnings());
    all_warnings.sort_by_key(|warning| warning.reason);

    let new_nodes = name_new_nodes(cluster, &scheduler.new_nodes);
    let mut unpredictable = unpredictable_daemons(scheduled, &new_nodes);

    let describer = PodDescriber::new(scheduled, &new_nodes, known_stalls);
    let mut pods = Vec::new();
    for &pod in *queue {
        let Some(index) = cluster.pods[pod].target else {
            continue;
        };
        let target = &targets.details[index as usize];
        if let Some(workload) = target.workload {
            targets.workloads[workload].pods += 1;
        }
        if let Some(result) = results.get(&pod) {
            unpredictable.extend(unpredictable_pools(cluster, pod, result));
            pods.push(describer.describe(pod, target, result));
        }
    }

    FitReport {
        pods,
        warnings: all_warnings,
        workloads: targets.workloads,
        fresh_nodes: group_by_pool(new_nodes),
        unpredictable: unpredictable.into_iter().collect(),
        unread: unread::unread(cluster, QueryKind::Fit),
    }
}

/// Creates the report's entry for each pod.
struct PodDescriber<'a> {
    cluster: &'a Cluster,
    scheduler: &'a Scheduler<'a>,
    results: &'a HashMap<PodId, PodResult>,
    new_nodes: &'a [NamedNode<'a>],
    grants: HashMap<PodId, &'a Grant>,
    stalls: &'a Stalls,
}

impl<'a> PodDescriber<'a> {
    fn new(
        scheduled: &'a ScheduledQueue<'a>,
        new_nodes: &'a [NamedNode<'a>],
        stalls: &'a Stalls,
    ) -> Self {
        let grants = scheduled.scheduler.grants().iter();
        Self {
            cluster: scheduled.cluster,
            scheduler: &scheduled.scheduler,
            results: &scheduled.results,
            new_nodes,
            grants: grants.map(|(pod, grant)| (*pod, grant)).collect(),
            stalls,
        }
    }

    fn describe(&self, pod: PodId, target: &Target, result: &PodResult) -> PodFit {
        let cluster = self.cluster;
        let fits = result.placement.is_some();
        let bound = cluster.pods[pod].node.is_some();

        let mut because = refusals(cluster, result);
        let mut pending_because = stalls::of_pod(cluster, self.scheduler, self.stalls, pod, result);
        // If the pod fits, the refusals only explain why it has to wait for a new node.
        if fits {
            pending_because.append(&mut because);
        }

        let mut preempts: Vec<String> = result
            .victims
            .iter()
            .map(|victim| cluster.pod_name(*victim))
            .collect();
        preempts.sort_unstable();

        let devices = match self.grants.get(&pod) {
            Some(grant) => self.granted_devices(pod, grant),
            None if bound => bound_pod_devices(cluster, pod),
            None => Vec::new(),
        };

        PodFit {
            pod: cluster.pod_name(pod),
            name: target.name.clone(),
            verdict: result.verdict,
            fits,
            on: result.placement.map(|placement| self.node_name(placement)),
            bound,
            preempts,
            devices,
            because,
            pending_because,
        }
    }

    fn node_name(&self, placement: Assignment) -> String {
        match placement {
            Assignment::Node(node) => self.cluster.node_name(node).to_owned(),
            Assignment::NewNode(index) => self.new_nodes[index].entry.name.clone(),
        }
    }

    /// Returns the devices that the simulation allocated to a pod.
    fn granted_devices(&self, pod: PodId, grant: &Grant) -> Vec<AllocatedDevice> {
        let cluster = self.cluster;
        let Some(index) = cluster.pods[pod].devices else {
            return Vec::new();
        };
        let claims = &cluster.devices.pod_claims[index as usize].all;

        let mut devices = Vec::new();
        for (claim, held) in claims.iter().zip(grant) {
            let Some(held) = held else {
                continue;
            };
            devices.extend(match &held.devices {
                AllocatedDevices::Live(allocation) => {
                    allocated(cluster, claim.name, allocation, None)
                }
                AllocatedDevices::OnNewNode { pod: owner, place } => self
                    .new_node_devices(claim.name, *owner, *place)
                    .unwrap_or_default(),
            });
        }
        devices
    }

    /// Returns the devices of a claim that was allocated on the new node of `owner`, as its claim at index `place`.
    fn new_node_devices(
        &self,
        claim: Name,
        owner: PodId,
        place: usize,
    ) -> Option<Vec<AllocatedDevice>> {
        let result = self.results.get(&owner)?;
        let Some(Assignment::NewNode(index)) = result.placement else {
            return None;
        };
        let named = &self.new_nodes[index];
        let cheapest_type = named.cheapest_type?;

        let machine = &*named
            .node
            .daemon_overhead(self.cluster, cheapest_type)
            .machine;
        let allocation = named.node.allocation(cheapest_type, owner, place)?;
        let new_node = (machine, named.entry.name.as_str());
        Some(allocated(self.cluster, claim, allocation, Some(new_node)))
    }
}

/// Returns the devices that are allocated to a bound pod.
fn bound_pod_devices(cluster: &Cluster, pod: PodId) -> Vec<AllocatedDevice> {
    let pod = &cluster.pods[pod];
    let mut devices = Vec::new();
    for &index in &pod.reserved_claims {
        let Some(held) = &cluster.devices.claims[index as usize].held else {
            continue;
        };
        let AllocatedDevices::Live(allocation) = &held.devices else {
            continue;
        };

        let object_name = cluster.devices.claim_names[index as usize];
        let name = pod
            .claim_names
            .iter()
            .find(|reference| reference.claim == object_name && reference.name.is_some())
            .map_or(object_name, |reference| reference.name);
        devices.extend(allocated(cluster, name, allocation, None));
    }
    devices
}

/// Returns [`PodResult::node_refusals`], followed by one reason for each pool that refused to launch a node for the
/// pod. If the input lacks what is needed to decide, also adds what is missing.
fn refusals(cluster: &Cluster, result: &PodResult) -> Vec<Because> {
    let mut because = result.node_refusals.to_vec();

    for (pool, refusal) in &*result.pool_refusals {
        let (reason, message) = match refusal {
            PoolRefusal::Certain(why) => (why.reason, why.message.clone()),
            PoolRefusal::Unpredictable(uncertainty) => (
                Reason::Devices,
                format!("cannot be predicted: {}", uncertainty.why.message),
            ),
        };
        because.push(Because {
            reason,
            nodes: None,
            example: None,
            node_pool: Some(cluster.pool_name(*pool).to_owned()),
            message,
        });
    }

    if let Some(undecidable) = &result.undecidable {
        add_advice(&mut because, undecidable);
    }
    because
}

/// Adds what the input lacks to the reason that it makes uncertain, or otherwise as a reason of its own.
fn add_advice(reasons: &mut Vec<Because>, advice: &Because) {
    let is_affected = |other: &Because| match &advice.node_pool {
        Some(_) => other.node_pool == advice.node_pool,
        None => {
            other.node_pool.is_none()
                && other.reason == advice.reason
                && other.nodes == advice.nodes
        }
    };
    let Some(affected) = reasons.iter_mut().find(|other| is_affected(other)) else {
        reasons.push(advice.clone());
        return;
    };

    if affected.message.contains(&advice.message) {
        return;
    }
    if advice.message.contains(&affected.message) {
        affected.message.clone_from(&advice.message);
    } else {
        affected.message = format!("{}; {}", affected.message, advice.message);
    }
}

/// Numbers the new nodes of each pool in launch order.
fn name_new_nodes<'a>(cluster: &'a Cluster, nodes: &'a [NewNode]) -> Vec<NamedNode<'a>> {
    let mut counts: HashMap<PoolId, usize> = HashMap::new();
    let mut named = Vec::new();
    for node in nodes {
        let pool = cluster.offers.templates[node.template as usize].pool;
        let count = counts.entry(pool).or_default();
        *count += 1;
        named.push(name_new_node(
            cluster,
            node,
            cluster.pool_name(pool),
            *count,
        ));
    }
    named
}

fn name_new_node<'a>(
    cluster: &Cluster,
    node: &'a NewNode,
    pool: &'a str,
    number: usize,
) -> NamedNode<'a> {
    let mut by_price: Vec<u32> = node.types.iter().map(|(type_id, _)| *type_id).collect();
    price::sort_by_price(cluster, &node.requirements, &mut by_price);
    let cheapest_type = node
        .types
        .iter()
        .copied()
        .find(|(type_id, _)| Some(type_id) == by_price.first());

    let mut zones = BTreeSet::new();
    let mut instance_types = Vec::new();
    for type_id in by_price {
        let instance_type = &cluster.offers.types[type_id as usize];
        instance_types.push(cluster.text(instance_type.name).to_owned());
        zones.extend(possible_zones(cluster, node, instance_type));
    }
    // A node group has one type per zone. The type has no name if the nodes have no instance type label.
    instance_types.dedup();
    instance_types.retain(|name| !name.is_empty());

    let entry = FreshNode {
        name: output::new_node_name(pool, number),
        zones: zones.into_iter().map(str::to_owned).collect(),
        instance_types,
    };
    NamedNode {
        node,
        pool,
        cheapest_type,
        entry,
    }
}

/// Returns the zones in which a new node can be launched with this instance type.
fn possible_zones<'a>(
    cluster: &'a Cluster,
    node: &NewNode,
    instance_type: &OfferedType,
) -> Vec<&'a str> {
    let Some(key) = cluster.names.find(ZONE) else {
        return Vec::new();
    };
    let allowed = node.requirements.get_or_exists(key);
    let type_zones = instance_type.requirements.get(key);

    instance_type
        .offers_for(cluster, &node.requirements)
        .filter_map(|offer| offer.requirements.get(key).or(type_zones))
        .flat_map(Requirement::values)
        .filter(|zone| allowed.allows(&cluster.names, **zone))
        .map(|zone| cluster.text(*zone))
        .collect()
}

fn group_by_pool(new_nodes: Vec<NamedNode<'_>>) -> Vec<FreshNodes> {
    let mut pools: BTreeMap<&str, Vec<FreshNode>> = BTreeMap::new();
    for named in new_nodes {
        pools.entry(named.pool).or_default().push(named.entry);
    }
    pools
        .into_iter()
        .map(|(pool, nodes)| summarize_pool(pool, nodes))
        .collect()
}

fn summarize_pool(pool: &str, nodes: Vec<FreshNode>) -> FreshNodes {
    let zones: BTreeSet<&String> = nodes.iter().flat_map(|node| &node.zones).collect();
    FreshNodes {
        node_pool: pool.to_owned(),
        count: nodes.len(),
        zones: zones.into_iter().cloned().collect(),
        instance_types: common_instance_types(&nodes),
        nodes,
    }
}

/// Returns the instance types that suit all of the nodes. If there are none, returns those that suit any of them.
fn common_instance_types(nodes: &[FreshNode]) -> Vec<String> {
    let mut types: Vec<&String> = Vec::new();
    let mut counts: HashMap<&String, usize> = HashMap::new();
    for name in nodes.iter().flat_map(|node| &node.instance_types) {
        let count = counts.entry(name).or_default();
        if *count == 0 {
            types.push(name);
        }
        *count += 1;
    }

    let suits_all = |name: &&String| counts[name] == nodes.len();
    if types.iter().any(suits_all) {
        types.retain(suits_all);
    }
    types.into_iter().cloned().collect()
}

/// Returns an entry for each pool on whose new nodes the pod's devices cannot be predicted.
fn unpredictable_pools(cluster: &Cluster, pod: PodId, result: &PodResult) -> Vec<Unpredictable> {
    let mut entries = Vec::new();
    for (pool, refusal) in &*result.pool_refusals {
        if let PoolRefusal::Unpredictable(uncertainty) = refusal {
            let pod = cluster.pod_name(pod);
            let pool = Some(cluster.pool_name(*pool));
            entries.push(output::unpredictable(
                &cluster.names,
                pod,
                pool,
                uncertainty,
            ));
        }
    }
    entries
}

/// Collects what cannot be predicted about the DaemonSet pods and devices of new nodes. It covers the nodes that are
/// launched, and the instance types with devices in the pools that refuse a pod because of its devices.
fn unpredictable_daemons(
    scheduled: &ScheduledQueue<'_>,
    new_nodes: &[NamedNode<'_>],
) -> BTreeSet<Unpredictable> {
    let cluster = scheduled.cluster;
    let mut unpredictable = BTreeSet::new();

    for (template_id, overhead_id) in relevant_overheads(scheduled, new_nodes) {
        let template = &cluster.offers.templates[template_id as usize];
        let pool = Some(cluster.pool_name(template.pool));
        let overhead = &template.overheads[overhead_id as usize];
        unpredictable.extend(output::all_unpredictable(&cluster.names, pool, overhead));
    }

    for (template_id, daemon, claim) in &scheduled.scheduler.unreserved {
        let template = &cluster.offers.templates[*template_id as usize];
        let claim = cluster.text(*claim);
        let message = format!(
            "claim {claim}: the limit of {MAX_RESERVATIONS} reservations is too low for one pod on each new node"
        );
        unpredictable.insert(Unpredictable {
            pod: Some(daemon.full_name(&cluster.names)),
            claim: Some(claim.to_owned()),
            node_pool: Some(cluster.pool_name(template.pool).to_owned()),
            reason: Reason::SharedClaim,
            message,
        });
    }

    unpredictable
}

/// Returns the overheads that [`unpredictable_daemons`] covers, as the index of a template and of one of its overheads.
fn relevant_overheads(
    scheduled: &ScheduledQueue<'_>,
    new_nodes: &[NamedNode<'_>],
) -> BTreeSet<(u32, u32)> {
    let mut overheads = BTreeSet::new();
    for named in new_nodes {
        if let Some((_, overhead_id)) = named.cheapest_type {
            overheads.insert((named.node.template, overhead_id));
        }
    }

    let pools_lacking_devices: BTreeSet<PoolId> = scheduled
        .results
        .values()
        .flat_map(|result| &*result.pool_refusals)
        .filter(|(_, refusal)| is_about_devices(refusal))
        .map(|(pool, _)| *pool)
        .collect();
    for (template_id, template) in (0..).zip(&scheduled.cluster.offers.templates) {
        if !pools_lacking_devices.contains(&template.pool) {
            continue;
        }
        for &(_, overhead_id) in &template.types {
            let machine = &template.overheads[overhead_id as usize].machine;
            if !machine.slices.is_empty() {
                overheads.insert((template_id, overhead_id));
            }
        }
    }

    overheads
}

fn is_about_devices(refusal: &PoolRefusal) -> bool {
    match refusal {
        PoolRefusal::Certain(why) => why.reason == Reason::Devices,
        PoolRefusal::Unpredictable(_) => true,
    }
}
