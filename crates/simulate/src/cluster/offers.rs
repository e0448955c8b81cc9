//! The instance types and node templates that each pool could launch.

use std::collections::{HashMap, HashSet};

use super::expression::Expression;
use super::overhead::DaemonOverhead;
use super::requirement::{Requirement, Requirements};
use super::shape::Toleration;
use super::{Resource, Taint};
use crate::ids::PoolId;
use crate::names::{Name, Names};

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
    pub(crate) pool: PoolId,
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
    pub(crate) fn new(pool: PoolId, requirements: Requirements, taints: Box<[Taint]>) -> Self {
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
