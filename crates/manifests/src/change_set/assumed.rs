//! The cluster of `--assume-cluster`: three zones in which every selector, class and claim is satisfied.
//!
//! The manifests lose their demands on nodes, so that one type of node runs all of them. They keep the rules between
//! their own pods, such as anti-affinity.

use std::collections::{BTreeMap, BTreeSet};

use belay_core::labels::{HOSTNAME, NAMESPACE_NAME, ZONE};
use belay_objects::{
    Affinity, Condition, Meta, Namespace, Node, Object, PersistentVolumeClaim, PodSpec, Quantity,
    RelatedObject, StorageClass, TemplateBody,
};
use belay_plan_types::{Warning, WarningReason};
use belay_snapshot::{Cause, Cluster};

use super::{ChangeSet, validate};
use crate::account::Omission;
use crate::limits::MAX_MANIFEST_PODS;
use crate::manifest_object::{Content, Manifest};

const ZONES: [&str; 3] = ["zone-a", "zone-b", "zone-c"];

/// The StorageClass of all claims. Its ReadWriteOnce volumes are zonal.
const STORAGE_CLASS: &str = "assumed";

/// A third of the 5,000 nodes that Kubernetes supports.
const MAX_NODES_PER_ZONE: u64 = 1667;

/// The time to simulate a drain grows quadratically with one workload's pods on the node.
const REPLICAS_PER_NODE: u64 = 20;

const ASSUMPTION: &str = "--assume-cluster uses three zones that satisfy every selector, toleration, class and claim. \
    Capacity was not checked. Pass a snapshot to --from to check your cluster.";

/// What the manifests need from the cluster.
#[derive(Default)]
struct Needs {
    topology_keys: BTreeSet<String>,
    /// The largest number of pods of one workload.
    replicas: u64,
    /// The largest number of pods of one workload that each need a node.
    separate_pods: u64,
    /// The number of pods with host ports, which can also exclude the pods of other workloads.
    host_port_pods: u64,
    /// The number of workloads whose pods exclude other pods.
    excluding_workloads: u64,
    /// The namespaces and claims that are used, and whether a manifest defines each.
    namespaces: BTreeMap<String, bool>,
    claims: BTreeMap<(String, String), bool>,
}

impl ChangeSet {
    /// Returns a cluster without pods for these manifests, and the change that installs their base revision.
    ///
    /// # Errors
    /// Fails if the cluster exceeds the size limit.
    pub fn assume_cluster(&mut self) -> Result<(Cluster, Self), Cause> {
        for list in [&mut self.manifests, &mut self.deleted] {
            for manifest in list.extract_if(.., |manifest| is_assumed(manifest)) {
                Omission::Assumed.record(manifest.place(), &mut self.account);
            }
        }
        self.is_cluster_assumed = true;
        self.base.retain(|_, manifest| !is_assumed(manifest));
        self.warnings
            .push(Warning::new(WarningReason::AssumedSetting, ASSUMPTION));

        let mut needs = Needs::relax(self.manifests.iter_mut().collect());
        let earlier = Needs::relax(self.base.values_mut().chain(&mut self.deleted).collect());
        let nodes_per_zone = needs.nodes_per_zone().max(earlier.nodes_per_zone());
        needs.topology_keys.extend(earlier.topology_keys);
        needs.namespaces.extend(earlier.namespaces);
        needs.claims.extend(earlier.claims);
        let mut cluster = Cluster::from_objects(&needs.into_objects(nodes_per_zone))?;
        "an assumed cluster".clone_into(&mut cluster.info.name);

        // The change can be the one that corrects an invalid object.
        let base = self
            .base
            .values()
            .chain(&self.deleted)
            .filter(|manifest| validate::error(manifest).is_none());
        Ok((
            cluster,
            Self {
                manifests: base.cloned().collect(),
                ..Self::default()
            },
        ))
    }
}

/// Returns whether the object describes capacity, classes, volumes or devices.
fn is_assumed(manifest: &Manifest) -> bool {
    let Content::Object(object) = &manifest.content else {
        return false;
    };
    !matches!(
        object,
        Object::Namespace(_)
            | Object::PodDisruptionBudget(_)
            | Object::DaemonSet(_)
            | Object::PersistentVolumeClaim(_)
    )
}

impl Needs {
    /// Removes the demands on nodes from the manifests of one revision, and returns what they still need.
    fn relax(manifests: Vec<&mut Manifest>) -> Self {
        let minimums = manifests
            .iter()
            .filter_map(|manifest| match &manifest.content {
                Content::Autoscaler(spec) => Some((
                    spec.scale_target_ref.name.clone(),
                    u64::from(*spec.range().start()),
                )),
                _ => None,
            });
        let minimums: BTreeMap<String, u64> = minimums.collect();
        let mut needs = Self::default();
        for Manifest {
            id,
            content,
            related,
            ..
        } in manifests
        {
            if let Some(Ok(RelatedObject::Workload(workload))) = related {
                match &mut workload.spec.template.spec {
                    TemplateBody::Pod(spec) => relax_pod(spec),
                    TemplateBody::Handover(spec) => {
                        (spec.node_name, spec.node_selector, spec.affinity) = <_>::default();
                    }
                    TemplateBody::Omitted => {}
                }
            }
            needs
                .namespaces
                .entry(id.namespace.clone())
                .or_insert(id.namespace.is_empty());
            match content {
                Content::Workload(sets) => {
                    for set in sets {
                        let count = set
                            .copies
                            .unwrap_or(1)
                            .saturating_mul(set.replicas.unwrap_or(1));
                        let count = count
                            .max(minimums.get(&id.name).copied().unwrap_or(0))
                            .min(MAX_MANIFEST_PODS);
                        let template = &mut set.template;
                        needs.add_pods(&id.namespace, &mut template.spec, count);
                        let claims = [
                            &mut template.ephemeral,
                            &mut template.claim_templates,
                            &mut template.shared_claims,
                        ];
                        claims.into_iter().flatten().for_each(relax_claim);
                    }
                }
                Content::Object(Object::DaemonSet(set)) => {
                    // Without their selectors, the DaemonSets for different nodes would conflict.
                    let spec = &mut set.spec.template.spec;
                    (spec.affinity, spec.host_network) = <_>::default();
                    spec.volumes.retain(|volume| {
                        volume.persistent_volume_claim.is_none() && volume.ephemeral.is_none()
                    });
                    spec.containers
                        .iter_mut()
                        .flat_map(|one| &mut one.ports)
                        .for_each(|port| port.host_port = 0);
                    needs.add_pods(&id.namespace, spec, 0);
                }
                Content::Object(Object::PersistentVolumeClaim(claim)) => {
                    relax_claim(claim);
                    needs
                        .claims
                        .insert((id.namespace.clone(), id.name.clone()), true);
                }
                Content::Object(Object::Namespace(_)) => {
                    needs.namespaces.insert(id.name.clone(), true);
                }
                _ => {}
            }
        }
        needs
    }

    fn add_pods(&mut self, namespace: &str, spec: &mut PodSpec, count: u64) {
        relax_pod(spec);
        self.replicas = self.replicas.max(count);
        let apart = spec
            .affinity
            .pod_anti_affinity
            .required
            .iter()
            .map(|term| &term.topology_key);
        let keys: Vec<&String> = apart
            .chain(
                spec.topology_spread_constraints
                    .iter()
                    .map(|one| &one.topology_key),
            )
            .collect();
        if keys.iter().any(|key| !is_zone_key(key)) {
            self.separate_pods = self.separate_pods.max(count);
        }
        self.excluding_workloads += u64::from(!spec.affinity.pod_anti_affinity.required.is_empty());
        self.topology_keys.extend(keys.into_iter().cloned());
        if spec
            .containers
            .iter()
            .flat_map(|one| &one.ports)
            .any(|port| spec.host_network || port.host_port != 0)
        {
            self.host_port_pods += count;
        }
        for source in spec
            .volumes
            .iter()
            .filter_map(|volume| volume.persistent_volume_claim.as_ref())
        {
            self.claims
                .entry((namespace.to_owned(), source.claim_name.clone()))
                .or_default();
        }
    }

    /// Returns enough nodes for pods that exclude each other, and a spare one for a pod whose volume is in the zone.
    fn nodes_per_zone(&self) -> u64 {
        let separate = self.separate_pods.div_ceil(3) * self.excluding_workloads.clamp(1, 8);
        let for_replicas = (self.replicas / (3 * REPLICAS_PER_NODE)).max(1);
        ((separate + self.host_port_pods.div_ceil(3)).max(for_replicas) + 1).min(MAX_NODES_PER_ZONE)
    }

    fn into_objects(self, nodes_per_zone: u64) -> Vec<Object> {
        let class = StorageClass {
            metadata: named(String::new(), STORAGE_CLASS.to_owned()),
            provisioner: STORAGE_CLASS.to_owned(),
            volume_binding_mode: "WaitForFirstConsumer".to_owned(),
            ..StorageClass::default()
        };
        let mut objects = vec![class.into()];
        for number in 1..=nodes_per_zone {
            objects.extend(ZONES.map(|zone| Object::from(node(zone, number, &self.topology_keys))));
        }
        for (name, _) in self
            .namespaces
            .into_iter()
            .filter(|(_, is_defined)| !is_defined)
        {
            let labels = [(NAMESPACE_NAME.to_owned(), name.clone())].into();
            objects.push(
                Namespace {
                    metadata: Meta {
                        labels,
                        name,
                        ..Meta::default()
                    },
                    ..Namespace::default()
                }
                .into(),
            );
        }
        for ((namespace, name), _) in self
            .claims
            .into_iter()
            .filter(|((_, name), is_defined)| !is_defined && !name.is_empty())
        {
            let mut claim = PersistentVolumeClaim {
                metadata: named(namespace, name),
                ..PersistentVolumeClaim::default()
            };
            claim.spec.access_modes.push("ReadWriteMany".to_owned());
            relax_claim(&mut claim);
            objects.push(claim.into());
        }
        objects
    }
}

fn relax_pod(spec: &mut PodSpec) {
    let PodSpec {
        node_name,
        scheduler_name,
        priority_class_name,
        runtime_class_name,
        preemption_policy,
        ..
    } = spec;
    for name in [
        node_name,
        scheduler_name,
        priority_class_name,
        runtime_class_name,
        preemption_policy,
    ] {
        name.clear();
    }
    (
        spec.node_selector,
        spec.scheduling_gates,
        spec.resource_claims,
    ) = <_>::default();
    (spec.resources, spec.overhead, spec.priority) = <_>::default();
    let pod_anti_affinity = std::mem::take(&mut spec.affinity.pod_anti_affinity);
    spec.affinity = Affinity {
        pod_anti_affinity,
        ..Affinity::default()
    };
    for container in spec.containers.iter_mut().chain(&mut spec.init_containers) {
        container.resources = <_>::default();
    }
    // The scheduler prefers the least requested node, so pods without any request would pile up on a few.
    if let Some(first) = spec.containers.first_mut() {
        first.resources.requests = crate::workload::resources(1, 4);
    }
}

fn relax_claim(claim: &mut PersistentVolumeClaim) {
    (
        claim.spec.volume_name,
        claim.spec.selector,
        claim.status,
        claim.metadata.annotations,
    ) = <_>::default();
    claim.spec.storage_class_name = Some(STORAGE_CLASS.to_owned());
}

/// Every other topology key has a different value on each node.
fn is_zone_key(key: &str) -> bool {
    key.contains("zone")
}

fn named(namespace: String, name: String) -> Meta {
    Meta {
        name,
        namespace,
        ..Meta::default()
    }
}

fn node(zone: &str, number: u64, topology_keys: &BTreeSet<String>) -> Node {
    let name = format!("{zone}-node-{number}");
    let keys = topology_keys
        .iter()
        .map(String::as_str)
        .chain([HOSTNAME, ZONE]);
    let labels = keys
        .map(|key| {
            (
                key.to_owned(),
                if is_zone_key(key) { zone } else { &name }.to_owned(),
            )
        })
        .collect();
    let mut node = Node {
        metadata: Meta {
            name,
            labels,
            ..Meta::default()
        },
        ..Node::default()
    };
    let amounts = [("cpu", 64), ("memory", 256 << 30), ("pods", 100_000)];
    node.status.allocatable = amounts
        .map(|(name, units)| (name.to_owned(), Quantity::from_units(units)))
        .into();
    node.status.capacity.clone_from(&node.status.allocatable);
    node.status.conditions.push(Condition {
        type_: "Ready".to_owned(),
        status: "True".to_owned(),
        ..Condition::default()
    });
    node
}
