//! What could be launched for each pool.

use std::collections::{HashMap, HashSet};

use belay_core::labels::{CAPACITY_TYPE, INSTANCE_TYPE, ZONE};

use super::carried::{DaemonOverhead, Predictor};
use super::{InstanceType, Requirement, Requirements};
use crate::cluster::claims::back_by_class;
use crate::cluster::expression::Expression;
use crate::cluster::shape::Toleration;
use crate::cluster::{Resource, Taint};
use crate::names::{Name, Names};
use crate::objects;

/// Labels that Karpenter knows to come with a node, though no NodePool names them (`pkg/apis/v1/labels.go`).
const WELL_KNOWN: [&str; 8] = [
    "karpenter.sh/nodepool",
    ZONE,
    "topology.kubernetes.io/region",
    INSTANCE_TYPE,
    "kubernetes.io/arch",
    "kubernetes.io/os",
    CAPACITY_TYPE,
    "node.kubernetes.io/windows-build",
];

/// Other names of labels, older ones and those of CSI drivers, and Karpenter's. Its cloud providers add them (for AWS in
/// `pkg/operator/operator.go`).
const NORMALIZED: [(&str, &str); 8] = [
    ("topology.ebs.csi.aws.com/zone", ZONE),
    ("topology.disk.csi.azure.com/zone", ZONE),
    ("topology.gke.io/zone", ZONE),
    ("failure-domain.beta.kubernetes.io/zone", ZONE),
    ("failure-domain.beta.kubernetes.io/region", "topology.kubernetes.io/region"),
    ("beta.kubernetes.io/arch", "kubernetes.io/arch"),
    ("beta.kubernetes.io/os", "kubernetes.io/os"),
    ("beta.kubernetes.io/instance-type", INSTANCE_TYPE),
];

/// Everything that could be launched.
#[derive(Debug, Default)]
pub(crate) struct Offers {
    pub(crate) types: Vec<Type>,
    /// In the order in which Karpenter tries them: the heaviest first. Node groups come after them, for those who ask.
    pub(crate) templates: Vec<Template>,
    /// NodePools for which no type is known, or offered.
    pub(crate) without_types: Vec<Template>,
    /// NodePools were read, and Karpenter could launch nodes for none of them.
    pub(crate) is_no_pool_ready: bool,
    /// Labels that a new node has, whatever they will be.
    pub(crate) well_known: HashSet<Name>,
    /// Today's names of labels.
    pub(crate) normalized: HashMap<Name, Name>,
    pub(crate) capacity_type: Option<Name>,
    /// A pool gives its nodes a taint that is a wish.
    pub(crate) has_prefer_no_schedule_taints: bool,
}

/// An instance type in numbers.
#[derive(Clone, Debug)]
pub(crate) struct Type {
    pub(crate) name: Name,
    pub(crate) requirements: Requirements,
    /// By the resources' numbers.
    pub(crate) capacity: Box<[i64]>,
    pub(crate) allocatable: Box<[i64]>,
    /// Those that can be had now.
    pub(crate) offers: Vec<Offer>,
}

/// An offering in numbers.
#[derive(Clone, Debug)]
pub(crate) struct Offer {
    pub(crate) requirements: Requirements,
    pub(crate) price: Option<f64>,
}

/// The next node of a pool.
#[derive(Clone, Debug)]
pub(crate) struct Template {
    pub(crate) pool: u32,
    pub(crate) requirements: Requirements,
    pub(crate) taints: Box<[Taint]>,
    /// The numbers of the types that it could be, each with the number of what it carries then.
    pub(crate) types: Vec<(u32, u32)>,
    pub(crate) carried: Vec<DaemonOverhead>,
    /// Only its live nodes tell of it, and whoever launches it heeds no wishes of pods.
    pub(crate) is_of_group: bool,
    /// The labels that hold a node's own name, beside the usual one.
    pub(crate) named_by: Vec<Name>,
    /// What is left of the pool's limits, and how many nodes.
    pub(crate) limits: Vec<(Resource, i64)>,
    pub(crate) nodes_left: Option<i64>,
}

impl Template {
    pub(super) fn new(pool: u32, requirements: Requirements, taints: Box<[Taint]>) -> Self {
        let (types, carried, limits) = (Vec::new(), Vec::new(), Vec::new());
        Self {
            pool,
            requirements,
            taints,
            types,
            carried,
            is_of_group: false,
            named_by: Vec::new(),
            limits,
            nodes_left: None,
        }
    }

    pub(crate) fn has_limits(&self) -> bool {
        !self.limits.is_empty() || self.nodes_left.is_some()
    }
}

impl Offers {
    /// Labels and requirements use today's names.
    pub(crate) fn normalize(&self, key: Name) -> Name {
        self.normalized.get(&key).copied().unwrap_or(key)
    }

    /// What a pod's expressions ask of a new node.
    pub(crate) fn requirements(&self, names: &Names, expressions: &[Expression]) -> Requirements {
        let mut all = Requirements::default();
        for expression in expressions {
            all.add(names, self.normalize(expression.key), &Requirement::of(expression));
        }
        all
    }

    /// A node of this pool and type can have labels that match all of these.
    pub(crate) fn can_match(&self, names: &Names, template: &Template, one: &Type, term: &[Expression]) -> bool {
        let asked = self.requirements(names, term);
        template.requirements.allow(names, &asked, |key| self.well_known.contains(&key))
            && one.requirements.meet(names, &asked)
    }

    /// The values that a label can have on new nodes, of those pools whose taints are tolerated.
    pub(crate) fn values_of(&self, names: &Names, key: Name, tolerations: Option<&[Toleration]>) -> Vec<Name> {
        let is_open = |template: &&Template| {
            tolerations
                .is_none_or(|tolerations| template.taints.iter().all(|taint| taint.is_tolerated(names, tolerations)))
        };
        let mut values = Vec::new();
        for template in self.templates.iter().filter(is_open) {
            let of_pool = template.requirements.of(key);
            if of_pool.is_listed() {
                values.extend_from_slice(of_pool.values());
            }
            for (number, _) in &template.types {
                if let Some(of_type) = self.types[*number as usize].requirements.get(key) {
                    let both = of_type.and(names, &of_pool);
                    values.extend_from_slice(if both.is_listed() { both.values() } else { &[] });
                }
            }
        }
        values.sort_unstable();
        values.dedup();
        values
    }
}

impl Predictor<'_> {
    /// What could be launched for the NodePools, and for the pools of these numbers by their nodes.
    pub(crate) fn offers(mut self, groups: &[u32]) -> Offers {
        let (pools, types) = (self.pools, self.types);
        let mut offers = Offers {
            well_known: WELL_KNOWN.iter().map(|key| self.names.intern(key)).collect(),
            normalized: NORMALIZED.iter().map(|(old, new)| (self.names.intern(old), self.names.intern(new))).collect(),
            capacity_type: Some(self.names.intern(CAPACITY_TYPE)),
            ..Offers::default()
        };
        offers.types = types.iter().map(|one| self.instance_type(one)).collect();
        let of_types = offers.types.iter().flat_map(|one| {
            let of_offers = one.offers.iter().flat_map(|offer| offer.requirements.iter());
            one.requirements.iter().chain(of_offers).map(|(key, _)| key)
        });
        offers.well_known.extend(of_types);
        let mut open: Vec<(u32, &objects::NodePool)> = (0..)
            .zip(pools)
            .filter(|(_, pool)| pool.can_grow())
            .filter_map(|(number, pool)| Some((number, pool.object.as_deref()?)))
            .collect();
        // Of two that weigh the same the later name comes first (`pkg/utils/nodepool`, `OrderByWeight`).
        open.sort_by(|(_, one), (_, other)| {
            (other.spec.weight, &other.metadata.name).cmp(&(one.spec.weight, &one.metadata.name))
        });
        offers.is_no_pool_ready = open.is_empty() && pools.iter().any(|pool| pool.object.is_some());
        for (number, pool) in open {
            let template = self.of_node_pool(&offers, number, pool);
            offers.has_prefer_no_schedule_taints |= template.taints.iter().any(|taint| taint.is_preference(self.names));
            if template.types.is_empty() { &mut offers.without_types } else { &mut offers.templates }.push(template);
        }
        let mut groups: Vec<Template> =
            groups.iter().filter_map(|pool| self.of_node_group(&mut offers, *pool)).collect();
        // Of the groups that would do the one wastes least that has no devices, then the cheapest, then the smallest.
        let waste = |template: &Template| {
            let one = template.types.first().map(|(number, _)| &offers.types[*number as usize]);
            let price = one.and_then(|one| one.offers.first()?.price).unwrap_or(f64::MAX);
            let has_devices = template.carried.iter().any(|carried| !carried.machine.slices.is_empty());
            (has_devices, price.to_bits(), one.map(|one| one.capacity.clone()))
        };
        groups.sort_by_cached_key(waste);
        offers.templates.append(&mut groups);
        offers
    }

    fn amounts(&self, resources: &objects::Resources) -> Box<[i64]> {
        let amount = |name: &Name| resources.get(self.names.text(*name)).map_or(0, |amount| amount.milli());
        self.resources.iter().map(amount).collect()
    }

    pub(super) fn requirements(&mut self, requirements: &[objects::Requirement]) -> Requirements {
        let mut all = Requirements::default();
        for one in requirements {
            let expression = Expression::new(self.names, &one.key, &one.operator, &one.values);
            let mut requirement = Requirement::of(&expression);
            requirement.min_values = one.min_values;
            all.add(self.names, expression.key, &requirement);
        }
        all
    }

    fn instance_type(&mut self, one: &InstanceType) -> Type {
        let offerings = one.offerings.iter().filter(|offering| offering.is_available);
        let mut allocatable = self.amounts(one.allocatable.as_ref().unwrap_or(&one.capacity));
        back_by_class(&mut allocatable, self.devices);
        Type {
            name: self.names.intern(&one.name),
            requirements: self.requirements(&one.requirements),
            capacity: self.amounts(&one.capacity),
            allocatable,
            offers: offerings
                .map(|offering| Offer {
                    requirements: self.requirements(&offering.requirements),
                    price: offering.price,
                })
                .collect(),
        }
    }
}
