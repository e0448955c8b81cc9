//! Predicts the next node of a Karpenter NodePool.

use std::collections::HashMap;
use std::sync::Arc;

use super::predictor::{EmptyNode, NewNodeSpec, Predictor};
use super::reference_node::ReferenceNode;
use crate::cluster::claims::is_class_backed;
use crate::cluster::expression::Expression;
use crate::cluster::machine::Machine;
use crate::cluster::offers::{Offer, OfferedType, Offers, Template};
use crate::cluster::overhead::{DaemonOverhead, Outcome};
use crate::cluster::requirement::{Requirement, Requirements};
use crate::cluster::shape::Shape;
use crate::cluster::{Resource, Taint};
use crate::ids::{NodeId, PoolId};
use crate::names::{Name, Names};
use crate::objects;
use crate::reason::Reason;

/// The key in a NodePool's `limits` that limits the number of nodes.
const NODES: &str = "nodes";

/// The key under which a pool's instance types share a DaemonSet overhead: the DaemonSets, the machine, and the resources
/// backed by DeviceClasses. It includes the type if that is too small for all DaemonSets, or if the type's labels
/// determine access to a shared claim.
type OverheadKey = (Vec<bool>, *const Machine, Vec<bool>, Option<Name>);

impl Predictor<'_> {
    pub(super) fn node_pool_template(&mut self, offers: &Offers, number: PoolId, pool: &objects::NodePool) -> Template {
        let spec = &pool.spec.template.spec;
        let taints = spec.taints.iter().map(|taint| Taint::from_object(self.names, taint)).collect();
        let mut template = Template::new(number, self.pool_requirements(pool), taints);
        let (names, nodes) = (&*self.names, self.nodes);
        let its: Vec<NodeId> =
            nodes.iter_enumerated().filter(|(_, node)| node.pool == Some(number)).map(|(node, _)| node).collect();
        let model = ReferenceNode::select(names, nodes, its.iter().copied());
        let static_pods = model.map(|model| self.static_pods(&model)).unwrap_or_default();
        let mut all: Vec<DaemonOverhead> = Vec::new();
        let mut known: HashMap<OverheadKey, u32> = HashMap::new();
        for (number, one) in (0..).zip(&offers.types) {
            if !self.allows_type(offers, &template, one) {
                continue;
            }
            let of_type = its.iter().copied().filter(|node| nodes[*node].instance_type == Some(one.name));
            let model = ReferenceNode::select(self.names, nodes, of_type);
            let machine = self.machine(model.as_ref(), Some(one.name));
            // Assume that labels which an operator adds for a node's devices also apply to other types with that driver.
            let is_akin =
                |node: &NodeId| self.published.has_driver_of(self.names.text(nodes[*node].name), &machine.slices);
            let model = model.or_else(|| ReferenceNode::select(self.names, nodes, its.iter().copied().filter(is_akin)));
            let wanted = self.possible_daemon_sets(offers, &template, one, model.as_ref());
            let matches = |names: &Names, term: &[Expression]| offers.can_match(names, &template, one, term);
            let empty = EmptyNode { allocatable: &one.allocatable, machine, matches: &matches };
            let by_class =
                self.devices.class_backed.iter().map(|resource| is_class_backed(&one.allocatable, *resource));
            let mut claims =
                self.daemons.iter().zip(&wanted).filter_map(|(daemon, is_wanted)| daemon.claims.filter(|_| *is_wanted));
            let shares = claims.any(|claims| self.devices.pod_claims[claims as usize].shared().next().is_some());
            let mut key = (wanted, Arc::as_ptr(&empty.machine), by_class.collect(), shares.then_some(one.name));
            let holds = |carried: &DaemonOverhead| carried.fits_into(&one.allocatable);
            let place = known.get(&key).copied().filter(|place| holds(&all[*place as usize]));
            let place = place.unwrap_or_else(|| {
                let carried = self.include_unfit_daemons(self.place_daemons(&empty, &static_pods, &key.0));
                key.3 = key.3.or((!holds(&carried)).then_some(one.name));
                all.push(carried);
                *known.entry(key).or_insert(all.len() as u32 - 1)
            });
            template.types.push((number, place));
        }
        template.overheads = all;
        self.set_remaining_limits(&mut template, pool, &its);
        template
    }

    fn pool_requirements(&mut self, pool: &objects::NodePool) -> Requirements {
        let spec = &pool.spec.template.spec;
        let mut requirements = self.requirements(&spec.requirements);
        let class = &spec.node_class_ref;
        let class_key = format!("{}/{}", class.group, class.kind.to_lowercase());
        let fixed = [
            ("karpenter.sh/nodepool", &*pool.metadata.name),
            (&class_key, &class.name),
            // DaemonSets can select these labels, which a node gets after startup.
            ("karpenter.sh/registered", "true"),
            ("karpenter.sh/initialized", "true"),
        ];
        let labels = pool.spec.template.metadata.labels.iter().map(|(key, value)| (&**key, &**value));
        for (key, value) in labels.chain(fixed) {
            let expression = Expression::equals(self.names, key, value);
            requirements.add(self.names, expression.key, &Requirement::from_expression(&expression));
        }
        requirements
    }

    /// Adds the DaemonSet pods that do not fit, because Karpenter launches no type that is too small for all DaemonSets.
    fn include_unfit_daemons(&self, mut carried: DaemonOverhead) -> DaemonOverhead {
        let lacks_room = |outcome: &Outcome| matches!(outcome, Outcome::NoRoom(why) if why.reason != Reason::Devices);
        let shapes = carried.pods.iter().filter(|(_, outcome)| lacks_room(outcome)).map(|(daemon, _)| daemon.shape);
        for shape in shapes.collect::<Vec<_>>() {
            carried.add(&self.shapes[shape as usize]);
        }
        carried
    }

    /// Sets the template's limits to the NodePool's limits minus the capacity of its existing nodes.
    fn set_remaining_limits(&self, template: &mut Template, pool: &objects::NodePool, its: &[NodeId]) {
        let nodes = || its.iter().filter(|node| !self.nodes[**node].is_deleting);
        let resources = || self.resources.iter().map(|name| self.names.text(*name));
        for (name, limit) in &pool.spec.limits {
            if name == NODES {
                template.nodes_left = Some(limit.units() - nodes().count() as i64);
            } else if let Some(place) = resources().position(|other| other == name) {
                let used = nodes().map(|node| self.capacities[*node][place]).fold(0, i64::saturating_add);
                template.limits.push((Resource(place as u16), limit.milli().saturating_sub(used)));
            }
        }
    }

    fn allows_type(&self, offers: &Offers, template: &Template, one: &OfferedType) -> bool {
        let names = &*self.names;
        let is_allowed = |offer: &Offer| {
            template.requirements.is_compatible(names, &offer.requirements, |key| offers.well_known.contains(&key))
        };
        template.requirements.intersects(names, &one.requirements) && one.offers.iter().any(is_allowed)
    }

    /// Returns, for each DaemonSet, whether it could run on this instance type (`scheduler.go`, `isDaemonPodCompatible`).
    /// Includes DaemonSets that select the reference node by labels added after startup, which the NodePool omits.
    fn possible_daemon_sets(
        &self,
        offers: &Offers,
        template: &Template,
        one: &OfferedType,
        model: Option<&ReferenceNode>,
    ) -> Vec<bool> {
        let (names, nodes) = (&*self.names, self.nodes);
        let could_get = |daemon: &Shape| {
            let tolerates =
                |taint: &Taint| taint.is_preference(names) || taint.is_tolerated(names, &daemon.tolerations);
            let fits =
                |term: &[Expression]| offers.can_match(names, template, one, &[&daemon.node_selector, term].concat());
            let is_placed = match daemon.required_terms.as_deref() {
                None | Some([]) => fits(&[]),
                Some(terms) => terms.iter().any(|term| term.allows_new_nodes(names) && fits(&term.expressions)),
            };
            template.taints.iter().all(tolerates) && is_placed
        };
        let mut wanted: Vec<bool> =
            self.daemons.iter().map(|daemon| could_get(&self.shapes[daemon.shape as usize])).collect();
        if let Some(model) = model.filter(|model| nodes[model.node].is_healthy()) {
            let name = super::host_name(0);
            let mut labels = model.labels(names, nodes, name);
            for (key, value) in &mut labels {
                let of_type = one.requirements.get(*key).filter(|of_type| !of_type.allows(names, *value));
                *value = of_type.and_then(|of_type| of_type.values().first().copied()).unwrap_or(*value);
            }
            let likeness = NewNodeSpec { name, labels, taints: template.taints.clone() };
            wanted.iter_mut().zip(self.daemon_sets(&likeness, Some(model))).for_each(|(one, other)| *one |= other);
        }
        wanted
    }
}
