//! Predicts the next node of a Karpenter NodePool.

use std::collections::HashMap;
use std::sync::Arc;

use belay_kube_rules::labels::{KARPENTER_INITIALIZED, KARPENTER_REGISTERED};
use belay_kube_rules::node_pool::KARPENTER;
use belay_messages::Reason;
use belay_objects as objects;

use super::predictor::{EmptyNode, NewNodeSpec, Predictor};
use super::reference_node::ReferenceNode;
use crate::ids::{NodeId, PoolId};
use crate::model::claims::is_class_backed;
use crate::model::expression::{Expression, Labels};
use crate::model::machine::Machine;
use crate::model::offers::{Offer, OfferedType, Offers, Template};
use crate::model::overhead::{DaemonOverhead, Outcome};
use crate::model::provider_labels::well_known::{self, Source};
use crate::model::requirement::{Requirement, Requirements};
use crate::model::shape::Shape;
use crate::model::{Node, Resource, Taint};
use crate::names::{Name, Names};

/// The key in a NodePool's `limits` that limits the number of nodes.
const NODES: &str = "nodes";

/// The key under which a pool's instance types share a DaemonSet overhead.
#[derive(PartialEq, Eq, Hash)]
struct OverheadKey {
    /// Whether each DaemonSet could run.
    daemon_sets: Vec<bool>,
    machine: *const Machine,
    /// For each of `Devices::class_backed`, whether the type provides the resource through its DeviceClass.
    class_backed: Vec<bool>,
    /// Set if the type is too small for all DaemonSets, or if its labels determine access to a shared claim.
    instance_type: Option<Name>,
}

/// The DaemonSet overheads of a pool's instance types.
#[derive(Default)]
struct SharedOverheads {
    all: Vec<DaemonOverhead>,
    ids: HashMap<OverheadKey, u32>,
}

impl SharedOverheads {
    /// Returns the index of an overhead that has this key and fits on the instance type.
    fn find(&self, key: &OverheadKey, instance_type: &OfferedType) -> Option<u32> {
        let id = *self.ids.get(key)?;
        let fits = self.all[id as usize].fits_into(&instance_type.allocatable);
        fits.then_some(id)
    }

    /// Adds the overhead of an instance type, and returns the index of the first overhead with the same key. An
    /// overhead that does not fit on the type is not shared with other types.
    fn insert(
        &mut self,
        mut key: OverheadKey,
        overhead: DaemonOverhead,
        instance_type: &OfferedType,
    ) -> u32 {
        if !overhead.fits_into(&instance_type.allocatable) {
            key.instance_type = Some(instance_type.name);
        }
        let id = self.all.len() as u32;
        self.all.push(overhead);
        *self.ids.entry(key).or_insert(id)
    }
}

impl Predictor<'_> {
    /// Builds a NodePool's template, with the instance types that it allows and their DaemonSet overheads.
    pub(super) fn node_pool_template(
        &mut self,
        offers: &Offers,
        pool_id: PoolId,
        pool: &objects::NodePool,
    ) -> Template {
        let spec = &pool.spec.template.spec;
        let taints = spec
            .taints
            .iter()
            .map(|taint| Taint::from_object(self.names, taint))
            .collect();
        let mut template = Template::new(pool_id, self.pool_requirements(pool), taints);

        let pool_nodes: Vec<NodeId> = self
            .nodes
            .iter_enumerated()
            .filter(|(_, node)| node.pool == Some(pool_id))
            .map(|(node, _)| node)
            .collect();
        let mut static_pods = Vec::new();
        if let Some(reference) = self.select_reference(&pool_nodes, |_| true) {
            self.add_provider_labels(&mut template.requirements, &reference);
            static_pods = self.static_pods(&reference);
        }

        let mut overheads = SharedOverheads::default();
        for (type_id, instance_type) in (0..).zip(&offers.types) {
            if !self.allows_type(offers, &template, instance_type) {
                continue;
            }

            let (machine, reference) = self.machine_and_reference(&pool_nodes, instance_type.name);
            let wanted =
                self.possible_daemon_sets(offers, &template, instance_type, reference.as_ref());
            let key = self.overhead_key(instance_type, &machine, wanted);

            let overhead_id = match overheads.find(&key, instance_type) {
                Some(id) => id,
                None => {
                    let matches = |names: &Names, term: &[Expression]| {
                        offers.can_match(names, &template, instance_type, term)
                    };
                    let empty = EmptyNode {
                        allocatable: &instance_type.allocatable,
                        machine,
                        matches: &matches,
                    };
                    let placed = self.place_daemons(&empty, &static_pods, &key.daemon_sets);
                    overheads.insert(key, self.include_unfit_daemons(placed), instance_type)
                }
            };
            template.types.push((type_id, overhead_id));
        }
        template.overheads = overheads.all;

        self.set_remaining_limits(&mut template, pool, &pool_nodes);
        template
    }

    /// Selects a reference node among those of `pool_nodes` that are suitable.
    fn select_reference(
        &self,
        pool_nodes: &[NodeId],
        is_suitable: impl Fn(&Node) -> bool,
    ) -> Option<ReferenceNode> {
        let suitable = pool_nodes
            .iter()
            .copied()
            .filter(|node| is_suitable(&self.nodes[*node]));
        ReferenceNode::select(self.names, self.nodes, suitable)
    }

    /// Returns the devices of an instance type, and the node of the pool from which its labels are predicted.
    fn machine_and_reference(
        &mut self,
        pool_nodes: &[NodeId],
        instance_type: Name,
    ) -> (Arc<Machine>, Option<ReferenceNode>) {
        let same_type =
            self.select_reference(pool_nodes, |node| node.instance_type == Some(instance_type));
        let machine = self.machine(same_type.as_ref(), Some(instance_type));

        // Assume that labels which an operator adds for a node's devices also apply to other types with that driver.
        let has_same_driver = |node: &Node| {
            let name = self.names.text(node.name);
            self.published.has_driver_of(name, &machine.slices)
        };
        let reference = same_type.or_else(|| self.select_reference(pool_nodes, has_same_driver));
        (machine, reference)
    }

    fn overhead_key(
        &self,
        instance_type: &OfferedType,
        machine: &Arc<Machine>,
        daemon_sets: Vec<bool>,
    ) -> OverheadKey {
        let class_backed = self
            .devices
            .class_backed
            .iter()
            .map(|resource| is_class_backed(&instance_type.allocatable, *resource))
            .collect();
        let has_shared_claim = self
            .daemons
            .iter()
            .zip(&daemon_sets)
            .filter(|(_, is_wanted)| **is_wanted)
            .filter_map(|(daemon, _)| daemon.claims)
            .map(|claims| &self.devices.pod_claims[claims as usize])
            .any(|claims| claims.shared().next().is_some());

        OverheadKey {
            daemon_sets,
            machine: Arc::as_ptr(machine),
            class_backed,
            instance_type: has_shared_claim.then_some(instance_type.name),
        }
    }

    /// Returns the NodePool's requirements, combined with the labels of its template and those that Karpenter adds.
    fn pool_requirements(&mut self, pool: &objects::NodePool) -> Requirements {
        let spec = &pool.spec.template.spec;
        let mut requirements = self.requirements(&spec.requirements);

        let class = &spec.node_class_ref;
        let class_key = format!("{}/{}", class.group, class.kind.to_lowercase());
        let fixed = [
            (KARPENTER, &*pool.metadata.name),
            (&class_key, &class.name),
            // DaemonSets can select these labels, which a node gets after startup.
            (KARPENTER_REGISTERED, "true"),
            (KARPENTER_INITIALIZED, "true"),
        ];
        let labels = pool
            .spec
            .template
            .metadata
            .labels
            .iter()
            .map(|(key, value)| (&**key, &**value));

        for (key, value) in labels.chain(fixed) {
            let expression = Expression::equals(self.names, key, value);
            let requirement = Requirement::from_expression(&expression);
            requirements.add(self.names, expression.key, &requirement);
        }
        requirements
    }

    /// Adds the labels that the provider sets on the pool's nodes, unless the NodePool specifies them.
    fn add_provider_labels(&self, requirements: &mut Requirements, reference: &ReferenceNode) {
        let names = &*self.names;
        for (key, source) in well_known::labels() {
            let nodes: &[NodeId] = match source {
                Source::NodeClass => std::slice::from_ref(&reference.node),
                Source::Requirement => &reference.peers,
                Source::Karpenter | Source::Label(_) | Source::Instance => continue,
            };
            let Some(key) = names.find(key) else {
                continue;
            };
            if requirements.get(key).is_some() {
                continue;
            }

            let values: Vec<Name> = nodes
                .iter()
                .filter_map(|node| self.nodes[*node].label(key))
                .collect();
            if !values.is_empty() {
                requirements.add(names, key, &Requirement::one_of(values));
            }
        }
    }

    /// Adds the requests of the pods that do not fit, because Karpenter launches no type that is too small for all
    /// DaemonSets. Skips the pods that only lack devices.
    fn include_unfit_daemons(&self, mut overhead: DaemonOverhead) -> DaemonOverhead {
        let mut unfit_shapes = Vec::new();
        for (daemon, outcome) in &overhead.pods {
            if let Outcome::NoRoom(why) = outcome
                && why.reason != Reason::Devices
            {
                unfit_shapes.push(&self.shapes[daemon.shape as usize]);
            }
        }

        for shape in unfit_shapes {
            overhead.add(shape);
        }
        overhead
    }

    /// Sets the template's limits to the NodePool's limits minus the capacity of its nodes that are not being removed.
    fn set_remaining_limits(
        &self,
        template: &mut Template,
        pool: &objects::NodePool,
        pool_nodes: &[NodeId],
    ) {
        let nodes = || {
            pool_nodes
                .iter()
                .filter(|node| !self.nodes[**node].is_deleting)
        };
        let resources = || self.resources.iter().map(|name| self.names.text(*name));

        for (name, limit) in &pool.spec.limits {
            if name == NODES {
                template.nodes_left = Some(limit.units() - nodes().count() as i64);
            } else if let Some(index) = resources().position(|other| other == name) {
                let used = nodes()
                    .map(|node| self.capacities[*node][index])
                    .fold(0, i64::saturating_add);
                let remaining = limit.milli().saturating_sub(used);
                template.limits.push((Resource(index as u16), remaining));
            }
        }
    }

    fn allows_type(
        &self,
        offers: &Offers,
        template: &Template,
        instance_type: &OfferedType,
    ) -> bool {
        let names = &*self.names;
        let required = &template.requirements;
        let is_well_known = |key| offers.well_known.contains(&key);
        let is_allowed =
            |offer: &Offer| required.is_compatible(names, &offer.requirements, is_well_known);
        required.intersects(names, &instance_type.requirements)
            && instance_type.offers.iter().any(is_allowed)
    }

    /// Returns, for each DaemonSet, whether it could run on this instance type (`scheduler.go`, `isDaemonPodCompatible`).
    /// Includes DaemonSets that select a healthy reference node by labels added after startup, which the NodePool
    /// omits.
    fn possible_daemon_sets(
        &self,
        offers: &Offers,
        template: &Template,
        instance_type: &OfferedType,
        reference: Option<&ReferenceNode>,
    ) -> Vec<bool> {
        let names = &*self.names;
        let mut wanted: Vec<bool> = self
            .daemons
            .iter()
            .map(|daemon| &self.shapes[daemon.shape as usize])
            .map(|shape| could_run(names, offers, template, instance_type, shape))
            .collect();

        if let Some(reference) = reference
            && self.nodes[reference.node].is_healthy()
        {
            let name = super::host_name(0);
            let labels = reference.labels(names, self.nodes, name);
            let node_spec = NewNodeSpec {
                name,
                labels: with_type_labels(names, labels, instance_type),
                taints: template.taints.clone(),
            };
            let by_reference = self.daemon_sets(&node_spec, Some(reference));
            for (is_wanted, selects_reference) in wanted.iter_mut().zip(by_reference) {
                *is_wanted = *is_wanted || selects_reference;
            }
        }

        wanted
    }
}

/// Returns whether a DaemonSet pod tolerates the NodePool's taints, and can select a node of this instance type.
/// Ignores `PreferNoSchedule` taints.
fn could_run(
    names: &Names,
    offers: &Offers,
    template: &Template,
    instance_type: &OfferedType,
    daemon: &Shape,
) -> bool {
    let tolerates = |taint: &Taint| {
        taint.is_preference(names) || taint.is_tolerated(names, &daemon.tolerations)
    };
    if !template.taints.iter().all(tolerates) {
        return false;
    }

    let can_match = |term: &[Expression]| {
        let expressions = [&daemon.node_selector, term].concat();
        offers.can_match(names, template, instance_type, &expressions)
    };
    match daemon.required_terms.as_deref() {
        None | Some([]) => can_match(&[]),
        Some(terms) => terms
            .iter()
            .any(|term| term.allows_new_nodes(names) && can_match(&term.expressions)),
    }
}

/// Replaces each label value that the instance type does not allow with the type's own.
fn with_type_labels(names: &Names, mut labels: Labels, instance_type: &OfferedType) -> Labels {
    for (key, value) in &mut labels {
        if let Some(requirement) = instance_type.requirements.get(*key)
            && !requirement.allows(names, *value)
            && let Some(own) = requirement.values().first()
        {
            *value = *own;
        }
    }
    labels
}
