//! The instance types and node templates that each pool could launch.

use std::collections::{BTreeMap, HashMap, HashSet};

use super::expression::Expression;
use super::groups::MaxSize;
use super::overhead::DaemonOverhead;
use super::requirement::{Requirement, Requirements};
use super::shape::Toleration;
use super::{Resource, Taint};
use crate::ids::PoolId;
use crate::names::{Name, Names};

/// The nodes that can be launched.
#[derive(Debug, Default)]
pub struct Offers {
    pub types: Vec<OfferedType>,
    /// In Karpenter's order, highest weight first. For `fit` and `template`, node groups follow the NodePools.
    pub templates: Vec<Template>,
    /// NodePools with no known or available instance type.
    pub(crate) without_types: Vec<Template>,
    /// The maximum sizes of node groups. Several templates can share one.
    pub(crate) max_sizes: Vec<MaxSize>,
    /// NodePools were read, but Karpenter cannot launch nodes in any of them.
    pub is_no_pool_ready: bool,
    /// Labels that every new node has, even if their values are not known yet.
    pub well_known: HashSet<Name, foldhash::fast::RandomState>,
    /// The current name of each deprecated label.
    pub normalized: HashMap<Name, Name>,
    /// The zone label of Azure's disk driver, its value on a node without a zone, and Karpenter's value for that.
    pub(crate) azure_no_zone: Option<[Name; 3]>,
    /// Only set for a plan.
    pub(crate) dependent_labels: Vec<DependentLabel>,
    pub capacity_type: Option<Name>,
    /// Some pool has a `PreferNoSchedule` taint.
    pub(crate) has_prefer_no_schedule_taints: bool,
}

/// A provider's label whose value follows from that of another label, such as a zone ID.
#[derive(Debug)]
pub(crate) struct DependentLabel {
    pub(crate) key: Name,
    /// The label that it depends on.
    pub(crate) base: Name,
    /// This label's value for each value of `base` that a Karpenter node has. `None` means that the label is absent.
    pub(crate) values: BTreeMap<Name, Option<Name>>,
}

/// An instance type with interned names.
#[derive(Clone, Debug)]
pub struct OfferedType {
    pub name: Name,
    pub requirements: Requirements,
    /// Indexed by [`Resource`].
    pub capacity: Box<[i64]>,
    pub allocatable: Box<[i64]>,
    /// The offerings that are currently available.
    pub offers: Vec<Offer>,
}

/// An offering with interned names.
#[derive(Clone, Debug)]
pub struct Offer {
    pub requirements: Requirements,
    pub price: Option<f64>,
}

/// The template for a pool's next node.
#[derive(Clone, Debug)]
pub struct Template {
    pub pool: PoolId,
    pub requirements: Requirements,
    pub taints: Box<[Taint]>,
    /// The possible instance types, as an index into `Offers::types` and an index into `overheads`.
    pub types: Vec<(u32, u32)>,
    pub overheads: Vec<DaemonOverhead>,
    /// The template is inferred from existing nodes, and the pool's autoscaler ignores pod preferences.
    pub(crate) is_node_group: bool,
    /// Labels other than the hostname label whose value is the node's name.
    pub(crate) node_name_labels: Vec<Name>,
    /// The resources that remain under the pool's limits.
    pub limits: Vec<(Resource, i64)>,
    pub nodes_left: Option<i64>,
    /// An index into `Offers::max_sizes`, if the node group's maximum size is known.
    pub(crate) max_size: Option<usize>,
    /// `requirements` allows every value that these labels have in the node group.
    pub(crate) varying_labels: Vec<VaryingLabel>,
}

/// A label that differs between the nodes of a pool, so that its value on a new node is unpredictable.
#[derive(Clone, Debug)]
pub(crate) struct VaryingLabel {
    pub(crate) key: Name,
    /// The values on existing nodes.
    pub(crate) values: Vec<Name>,
    /// A node can lack the label.
    pub(crate) is_optional: bool,
}

impl VaryingLabel {
    /// Returns whether `matches` accepts some of the label's values but not all. `None` means that the label is absent.
    pub(crate) fn is_divided_by(&self, matches: impl Fn(Option<Name>) -> bool) -> bool {
        let present = self.values.iter().copied().map(Some);
        let absent = self.is_optional.then_some(None);
        let mut results = present.chain(absent).map(matches);

        let Some(first) = results.next() else {
            return false;
        };
        results.any(|other| other != first)
    }
}

impl Template {
    pub(crate) fn new(pool: PoolId, requirements: Requirements, taints: Box<[Taint]>) -> Self {
        Self {
            pool,
            requirements,
            taints,
            types: Vec::new(),
            overheads: Vec::new(),
            is_node_group: false,
            node_name_labels: Vec::new(),
            limits: Vec::new(),
            nodes_left: None,
            max_size: None,
            varying_labels: Vec::new(),
        }
    }

    pub fn has_limits(&self) -> bool {
        !self.limits.is_empty() || self.nodes_left.is_some()
    }
}

impl Offers {
    /// Returns the first instance type of a template. The types of a node group differ only in their zone.
    pub(crate) fn first_type(&self, template: u32) -> Option<&OfferedType> {
        self.templates[template as usize]
            .types
            .first()
            .map(|(index, _)| &self.types[*index as usize])
    }

    /// Returns the index of a template's group in `Autoscaler::groups`, if it is known.
    pub(crate) fn group_of(&self, template: u32) -> Option<usize> {
        let max_size = self.templates[template as usize].max_size?;
        self.max_sizes[max_size].group
    }

    /// Maps a deprecated label to its current name.
    pub(crate) fn normalize(&self, key: Name) -> Name {
        self.normalized.get(&key).copied().unwrap_or(key)
    }

    /// Returns the equivalent expression about the label's current name.
    pub(crate) fn normalize_expression(&self, expression: &Expression) -> Expression {
        let mut normalized = Expression {
            key: self.normalize(expression.key),
            ..expression.clone()
        };

        if let Some([key, empty, no_zone]) = self.azure_no_zone
            && key == expression.key
        {
            normalized.values = expression
                .values
                .iter()
                .map(|value| if *value == empty { no_zone } else { *value })
                .collect();
            normalized.values.sort_unstable();
        }

        normalized
    }

    /// Converts a pod's expressions into requirements for a new node. An expression about a dependent label restricts
    /// the label that it depends on.
    pub fn requirements(&self, names: &Names, expressions: &[Expression]) -> Requirements {
        let mut combined = Requirements::default();
        for expression in expressions {
            let (key, requirement) = self.requirement(names, expression);
            combined.add(names, key, &requirement);
        }
        combined
    }

    /// Returns the label that an expression restricts on a new node, and the values that it allows.
    fn requirement(&self, names: &Names, expression: &Expression) -> (Name, Requirement) {
        let dependent = self
            .dependent_labels
            .iter()
            .find(|label| label.key == expression.key);
        if let Some(label) = dependent {
            let base_values = label
                .values
                .iter()
                .filter(|(_, value)| expression.matches(names, **value))
                .map(|(base, _)| *base)
                .collect();
            return (label.base, Requirement::one_of(base_values));
        }

        let normalized = self.normalize_expression(expression);
        (normalized.key, Requirement::from_expression(&normalized))
    }

    /// Returns whether a node of this template and type can match all of the expressions.
    pub(crate) fn can_match(
        &self,
        names: &Names,
        template: &Template,
        instance_type: &OfferedType,
        term: &[Expression],
    ) -> bool {
        let required = self.requirements(names, term);
        template
            .requirements
            .is_compatible(names, &required, |key| self.well_known.contains(&key))
            && instance_type.requirements.intersects(names, &required)
    }

    /// Returns the values that pools and instance types list for a label on new nodes. With `tolerations`, omits the
    /// pools whose taints they do not tolerate.
    pub(crate) fn values_of(
        &self,
        names: &Names,
        key: Name,
        tolerations: Option<&[Toleration]>,
    ) -> Vec<Name> {
        let mut values = Vec::new();
        for template in &self.templates {
            if let Some(tolerations) = tolerations
                && !template
                    .taints
                    .iter()
                    .all(|taint| taint.is_tolerated(names, tolerations))
            {
                continue;
            }

            let pool_requirement = template.requirements.get_or_exists(key);
            if pool_requirement.is_listed() {
                values.extend_from_slice(pool_requirement.values());
            }

            for (type_index, _) in &template.types {
                let instance_type = &self.types[*type_index as usize];
                let Some(type_requirement) = instance_type.requirements.get(key) else {
                    continue;
                };
                let both = type_requirement.intersection(names, &pool_requirement);
                if both.is_listed() {
                    values.extend_from_slice(both.values());
                }
            }
        }

        values.sort_unstable();
        values.dedup();
        values
    }
}
