//! What Karpenter could launch for each NodePool.

use std::collections::{HashMap, HashSet};

use belay_core::labels::{CAPACITY_TYPE, INSTANCE_TYPE, ZONE};

use super::{InstanceType, Requirement, Requirements};
use crate::cluster::expression::Expression;
use crate::cluster::shape::{HostPort, Shape, Toleration};
use crate::cluster::{Node, Pool, Resource, Taint};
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

/// Counts nodes among a pool's limits.
const NODES: &str = "nodes";

/// Everything that could be launched.
#[derive(Debug, Default)]
pub(crate) struct Offers {
    pub(crate) types: Vec<Type>,
    /// In the order in which Karpenter tries them: the heaviest first.
    pub(crate) templates: Vec<Template>,
    /// NodePools were read, and Karpenter could launch nodes for none of them.
    pub(crate) is_no_pool_ready: bool,
    /// Labels that a new node has, whatever they will be.
    pub(crate) well_known: HashSet<Name>,
    /// Today's names of labels.
    pub(crate) normalized: HashMap<Name, Name>,
    pub(crate) capacity_type: Option<Name>,
    /// A pool gives its nodes a taint that is a wish.
    pub(crate) has_taints_that_are_wishes: bool,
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
    /// The numbers of the types that it could be, each with the number of what its DaemonSets take.
    pub(crate) types: Vec<(u32, u32)>,
    pub(crate) daemons: Vec<Daemons>,
    /// What is left of the pool's limits, and how many nodes.
    pub(crate) limits: Vec<(Resource, i64)>,
    pub(crate) nodes_left: Option<i64>,
}

impl Template {
    pub(crate) fn has_limits(&self) -> bool {
        !self.limits.is_empty() || self.nodes_left.is_some()
    }
}

/// What the DaemonSets take of a new node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Daemons {
    pub(crate) requests: Box<[i64]>,
    pub(crate) ports: Vec<HostPort>,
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

/// Makes [`Offers`].
pub(crate) struct Maker<'a> {
    pub(crate) names: &'a mut Names,
    pub(crate) resources: &'a [Name],
    /// The DaemonSets' next pods.
    pub(crate) daemons: &'a [Shape],
    pub(crate) nodes: &'a [Node],
    /// What each node has, by its number.
    pub(crate) capacities: &'a [Box<[i64]>],
}

impl Maker<'_> {
    pub(crate) fn make(mut self, pools: &[Pool], types: &[InstanceType]) -> Offers {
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
            let template = self.template(&offers, number, pool);
            offers.has_taints_that_are_wishes |= template.taints.iter().any(|taint| taint.is_wish(self.names));
            if !template.types.is_empty() {
                offers.templates.push(template);
            }
        }
        offers
    }

    fn amounts(&self, resources: &objects::Resources) -> Box<[i64]> {
        let amount = |name: &Name| resources.get(self.names.text(*name)).map_or(0, |amount| amount.milli());
        self.resources.iter().map(amount).collect()
    }

    fn requirements(&mut self, requirements: &[objects::Requirement]) -> Requirements {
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
        Type {
            name: self.names.intern(&one.name),
            requirements: self.requirements(&one.requirements),
            capacity: self.amounts(&one.capacity),
            allocatable: self.amounts(one.allocatable.as_ref().unwrap_or(&one.capacity)),
            offers: offerings
                .map(|offering| Offer {
                    requirements: self.requirements(&offering.requirements),
                    price: offering.price,
                })
                .collect(),
        }
    }

    fn template(&mut self, offers: &Offers, number: u32, pool: &objects::NodePool) -> Template {
        let spec = &pool.spec.template.spec;
        let mut requirements = self.requirements(&spec.requirements);
        let class = &spec.node_class_ref;
        let class_key = format!("{}/{}", class.group, class.kind.to_lowercase());
        let fixed = [
            ("karpenter.sh/nodepool", &*pool.metadata.name),
            (&class_key, &class.name),
            // DaemonSets may ask for these, which a node gets when it has started.
            ("karpenter.sh/registered", "true"),
            ("karpenter.sh/initialized", "true"),
        ];
        let labels = pool.spec.template.metadata.labels.iter().map(|(key, value)| (&**key, &**value));
        for (key, value) in labels.chain(fixed) {
            let expression = Expression::is(self.names, key, value);
            requirements.add(self.names, expression.key, &Requirement::of(&expression));
        }
        let taints: Box<[Taint]> = spec.taints.iter().map(|taint| Taint::of(self.names, taint)).collect();
        let mut template = Template {
            pool: number,
            requirements,
            taints,
            types: Vec::new(),
            daemons: Vec::new(),
            limits: Vec::new(),
            nodes_left: None,
        };
        for (number, one) in (0..).zip(&offers.types) {
            if self.can_be(offers, &template, one) {
                let daemons = self.daemons_on(offers, &template, one);
                let place = template.daemons.iter().position(|other| *other == daemons).unwrap_or_else(|| {
                    template.daemons.push(daemons);
                    template.daemons.len() - 1
                });
                template.types.push((number, place as u32));
            }
        }
        self.limit(&mut template, pool);
        template
    }

    /// The pool's limits less what its nodes have.
    fn limit(&mut self, template: &mut Template, pool: &objects::NodePool) {
        let its = |node: &&(u32, &Node)| node.1.pool == Some(template.pool) && !node.1.is_deleting;
        let nodes: Vec<(u32, &Node)> = (0..).zip(self.nodes).collect();
        let nodes: Vec<&(u32, &Node)> = nodes.iter().filter(its).collect();
        for (name, limit) in &pool.spec.limits {
            if name == NODES {
                template.nodes_left = Some(limit.units() - nodes.len() as i64);
            } else if let Some(place) = self.resources.iter().position(|other| self.names.text(*other) == name) {
                let used: i64 = nodes.iter().map(|(number, _)| self.capacities[*number as usize][place]).sum();
                template.limits.push((Resource(place as u16), limit.milli().saturating_sub(used)));
            }
        }
    }

    fn can_be(&self, offers: &Offers, template: &Template, one: &Type) -> bool {
        let is_allowed = |offer: &Offer| {
            template.requirements.allow(self.names, &offer.requirements, |key| offers.well_known.contains(&key))
        };
        template.requirements.meet(self.names, &one.requirements) && one.offers.iter().any(is_allowed)
    }

    /// What the DaemonSets whose pods a node of this type would get take of it (`scheduler.go`, `isDaemonPodCompatible`).
    fn daemons_on(&self, offers: &Offers, template: &Template, one: &Type) -> Daemons {
        let mut all = Daemons { requests: vec![0; self.resources.len()].into(), ports: Vec::new() };
        for daemon in self.daemons {
            let tolerates =
                |taint: &Taint| taint.is_wish(self.names) || taint.is_tolerated(self.names, &daemon.tolerations);
            let fits = |term: &[Expression]| {
                let asked = offers.requirements(self.names, &[&daemon.node_selector, term].concat());
                template.requirements.allow(self.names, &asked, |key| offers.well_known.contains(&key))
                    && one.requirements.meet(self.names, &asked)
            };
            let terms = daemon.required_terms.as_deref().filter(|terms| !terms.is_empty());
            let is_placed = terms.map_or_else(|| fits(&[]), |terms| terms.iter().any(|term| fits(&term.expressions)));
            if template.taints.iter().all(tolerates) && is_placed {
                daemon.requests.iter().for_each(|(resource, amount)| all.requests[resource.0 as usize] += amount);
                all.ports.extend(daemon.ports.iter().cloned());
            }
        }
        all
    }
}
