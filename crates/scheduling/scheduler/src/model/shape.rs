//! A pod's *shape* is its scheduling-relevant fields. The pods of a workload share one shape, which is evaluated once.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use belay_kube_rules::labels::HOSTNAME;
use belay_objects as objects;
use belay_objects::PodSpec;

use super::expression::{Expression, LabelSelector, Labels, Operator, labels};
use super::{Resource, declared_features};
use crate::names::{Name, Names};

/// The scheduling-relevant fields of a pod, except its volumes and ResourceClaims.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Shape {
    pub namespace: Name,
    pub labels: Labels,
    pub requests: Requests,
    /// `nodeSelector`. All expressions must match.
    pub(crate) node_selector: Box<[Expression]>,
    /// Required node affinity terms, of which one must match. `None` if the pod has no required node affinity.
    pub(crate) required_terms: Option<Box<[NodeTerm]>>,
    /// Preferred node affinity terms, highest weight first.
    pub(crate) preferred_terms: Box<[NodeTerm]>,
    pub tolerations: Box<[Toleration]>,
    pub(crate) spread: Box<[Spread]>,
    pub(crate) affinity: Box<[PodTerm]>,
    /// Highest weight first.
    pub(crate) preferred_affinity: Box<[PodTerm]>,
    pub(crate) anti_affinity: Box<[PodTerm]>,
    /// Highest weight first.
    pub(crate) preferred_anti_affinity: Box<[PodTerm]>,
    pub ports: Box<[HostPort]>,
    /// The features that the node must declare.
    pub(crate) required_features: Box<[&'static str]>,
}

/// Nonzero resource requests in milli-units, sorted by resource.
pub(crate) type Requests = Box<[(Resource, i64)]>;

/// A node selector term. All expressions must match, and an empty term matches nothing.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct NodeTerm {
    pub(crate) expressions: Box<[Expression]>,
    /// `matchFields`, which apply to the node's name.
    pub(crate) fields: Box<[Expression]>,
}

impl NodeTerm {
    pub(crate) fn from_object(names: &mut Names, term: &objects::NodeTerm) -> Self {
        let mut convert = |expressions: &[objects::Expression]| {
            expressions
                .iter()
                .map(|expression| Expression::from_object(names, expression))
                .collect()
        };
        Self {
            expressions: convert(&term.match_expressions),
            fields: convert(&term.match_fields),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.expressions.is_empty() && self.fields.is_empty()
    }

    /// Returns whether a new node could match, which is not the case if the term selects nodes by name.
    pub(crate) fn allows_new_nodes(&self, names: &Names) -> bool {
        let mut name_expressions = self
            .expressions
            .iter()
            .filter(|expression| names.text(expression.key) == HOSTNAME)
            .chain(&self.fields);
        let lists_names = name_expressions.any(|expression| expression.operator == Operator::In);
        !self.is_empty() && !lists_names
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Toleration {
    /// [`Name::NONE`] matches all keys.
    pub(crate) key: Name,
    pub(crate) operator: TolerationOperator,
    pub(crate) value: Name,
    /// [`Name::NONE`] matches all effects.
    pub(crate) effect: Name,
}

/// How a toleration compares values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum TolerationOperator {
    Equal,
    Exists,
    /// The taint's value is less than the toleration's.
    Lt,
    /// The taint's value is greater than the toleration's.
    Gt,
    Unknown,
}

impl Toleration {
    fn from_object(names: &mut Names, toleration: &objects::Toleration) -> Self {
        let key = names.intern_nonempty(&toleration.key);
        let effect = names.intern_nonempty(&toleration.effect);
        let operator = match &*toleration.operator {
            "" | "Equal" => TolerationOperator::Equal,
            "Exists" => TolerationOperator::Exists,
            "Lt" => TolerationOperator::Lt,
            "Gt" => TolerationOperator::Gt,
            _ => TolerationOperator::Unknown,
        };

        Self {
            key,
            operator,
            value: names.intern(&toleration.value),
            effect,
        }
    }
}

/// A topology spread constraint.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Spread {
    pub(crate) key: Name,
    pub(crate) max_skew: i32,
    pub(crate) min_domains: Option<i32>,
    /// `whenUnsatisfiable` is `DoNotSchedule`.
    pub(crate) is_required: bool,
    /// `None` selects no pods.
    pub(crate) selector: Option<LabelSelector>,
    /// `nodeAffinityPolicy` is `Honor`.
    pub(crate) honors_affinity: bool,
    /// `nodeTaintsPolicy` is `Honor`.
    pub(crate) honors_taints: bool,
}

/// A term of a pod affinity or anti-affinity.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct PodTerm {
    pub(crate) key: Name,
    pub(crate) selector: PodSelector,
}

/// A selector of pods by namespace and labels.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct PodSelector {
    /// Namespaces selected by name.
    pub(crate) namespaces: Box<[Name]>,
    /// Additional namespaces selected by label.
    pub(crate) namespace_selector: Option<LabelSelector>,
    /// `None` selects no pods.
    pub(crate) labels: Option<LabelSelector>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct HostPort {
    pub port: i32,
    pub protocol: Name,
    /// [`Name::NONE`] means all addresses.
    pub(crate) address: Name,
}

impl HostPort {
    /// Returns whether the two ports cannot be used on the same node.
    pub fn conflicts_with(&self, other: &Self) -> bool {
        let is_wildcard = !self.address.is_some() || !other.address.is_some();
        let shares_address = is_wildcard || self.address == other.address;
        self.port == other.port && self.protocol == other.protocol && shares_address
    }
}

impl Shape {
    /// Returns whether the pod must be compared with each other such pod on a node, as for host ports. Only these pods
    /// are tracked individually. The others only add to the totals of their node and to the counts of inter-pod rules.
    #[inline]
    pub(crate) fn can_conflict(&self) -> bool {
        // Every field is listed, so that a new field does not compile until this function has considered it.
        let Self {
            ports,
            namespace: _,
            labels: _,
            requests: _,
            node_selector: _,
            required_terms: _,
            preferred_terms: _,
            tolerations: _,
            spread: _,
            affinity: _,
            preferred_affinity: _,
            anti_affinity: _,
            preferred_anti_affinity: _,
            required_features: _,
        } = self;
        !ports.is_empty()
    }

    /// Returns a copy with an additional topology spread constraint.
    pub(crate) fn with_spread(
        &self,
        names: &mut Names,
        constraint: &objects::SpreadConstraint,
    ) -> Self {
        let text = |name: &Name| names.text(*name).to_owned();
        let labels: PodLabels = self
            .labels
            .iter()
            .map(|(key, value)| (text(key), text(value)))
            .collect();

        let added = Spread::from_object(names, constraint, &labels);
        Self {
            spread: self.spread.iter().cloned().chain([added]).collect(),
            ..self.clone()
        }
    }

    pub(crate) fn new(
        names: &mut Names,
        namespace: &str,
        pod_labels: &PodLabels,
        spec: &PodSpec,
        requests: Requests,
    ) -> Self {
        let namespace = names.intern(namespace);
        let labels = labels(names, pod_labels);

        let node_affinity = &spec.affinity.node_affinity;
        let node_selector = spec
            .node_selector
            .iter()
            .map(|(key, value)| Expression::equals(names, key, value))
            .collect();
        let required_terms = node_affinity
            .required
            .as_ref()
            .map(|required| node_terms(names, &required.node_selector_terms));
        let mut preferred: Vec<_> = node_affinity.preferred.iter().collect();
        preferred.sort_by_key(|term| Reverse(term.weight));
        let preferred_terms = node_terms(names, preferred.iter().map(|term| &term.preference));

        let tolerations = spec
            .tolerations
            .iter()
            .map(|toleration| Toleration::from_object(names, toleration))
            .collect();
        let spread = spec
            .topology_spread_constraints
            .iter()
            .map(|constraint| Spread::from_object(names, constraint, pod_labels))
            .collect();

        let affinity = &spec.affinity.pod_affinity;
        let anti_affinity = &spec.affinity.pod_anti_affinity;
        Self {
            namespace,
            labels,
            requests,
            node_selector,
            required_terms,
            preferred_terms,
            tolerations,
            spread,
            affinity: pod_terms(names, &affinity.required, namespace, pod_labels),
            preferred_affinity: preferred_pod_terms(
                names,
                &affinity.preferred,
                namespace,
                pod_labels,
            ),
            anti_affinity: pod_terms(names, &anti_affinity.required, namespace, pod_labels),
            preferred_anti_affinity: preferred_pod_terms(
                names,
                &anti_affinity.preferred,
                namespace,
                pod_labels,
            ),
            ports: ports(names, spec),
            required_features: declared_features::required_by(spec),
        }
    }
}

type PodLabels = BTreeMap<String, String>;

fn node_terms<'a>(
    names: &mut Names,
    terms: impl IntoIterator<Item = &'a objects::NodeTerm>,
) -> Box<[NodeTerm]> {
    terms
        .into_iter()
        .map(|term| NodeTerm::from_object(names, term))
        .collect()
}

fn pod_terms(
    names: &mut Names,
    terms: &[objects::PodTerm],
    namespace: Name,
    labels: &PodLabels,
) -> Box<[PodTerm]> {
    terms
        .iter()
        .map(|term| PodTerm::from_object(names, term, namespace, labels))
        .collect()
}

fn preferred_pod_terms(
    names: &mut Names,
    terms: &[objects::PreferredPodTerm],
    namespace: Name,
    labels: &PodLabels,
) -> Box<[PodTerm]> {
    let mut by_weight: Vec<_> = terms.iter().collect();
    by_weight.sort_by_key(|term| Reverse(term.weight));
    by_weight
        .iter()
        .map(|term| PodTerm::from_object(names, &term.pod_affinity_term, namespace, labels))
        .collect()
}

fn ports(names: &mut Names, spec: &PodSpec) -> Box<[HostPort]> {
    let sidecars = spec
        .init_containers
        .iter()
        .filter(|container| container.restart_policy == "Always");

    let mut ports = Vec::new();
    for container in spec.containers.iter().chain(sidecars) {
        for port in container.ports.iter().filter(|port| port.host_port > 0) {
            let protocol = match &*port.protocol {
                "" => names.intern("TCP"),
                protocol => names.intern(protocol),
            };
            let address = match &*port.host_ip {
                "" | "0.0.0.0" | "::" => Name::NONE,
                address => names.intern(address),
            };
            ports.push(HostPort {
                port: port.host_port,
                protocol,
                address,
            });
        }
    }
    ports.into()
}

/// Merges `matchLabelKeys` and `mismatchLabelKeys` into a selector, using the pod's label values.
fn selector(
    names: &mut Names,
    selector: Option<&objects::LabelSelector>,
    labels: &PodLabels,
    match_keys: &[String],
    mismatch_keys: &[String],
) -> Option<LabelSelector> {
    let base = LabelSelector::from_object(names, selector?);
    let mut expressions = base.0.into_vec();

    for (keys, operator) in [(match_keys, "In"), (mismatch_keys, "NotIn")] {
        for (key, value) in keys.iter().filter_map(|key| labels.get_key_value(key)) {
            let values = std::slice::from_ref(value);
            expressions.push(Expression::new(names, key, operator, values));
        }
    }

    Some(LabelSelector::all_of(expressions))
}

impl Spread {
    fn from_object(
        names: &mut Names,
        constraint: &objects::SpreadConstraint,
        labels: &PodLabels,
    ) -> Self {
        Self {
            key: names.intern(&constraint.topology_key),
            max_skew: constraint.max_skew,
            min_domains: constraint.min_domains,
            is_required: constraint.when_unsatisfiable != "ScheduleAnyway",
            selector: selector(
                names,
                constraint.label_selector.as_ref(),
                labels,
                &constraint.match_label_keys,
                &[],
            ),
            honors_affinity: constraint.node_affinity_policy != "Ignore",
            honors_taints: constraint.node_taints_policy == "Honor",
        }
    }
}

impl PodTerm {
    fn from_object(
        names: &mut Names,
        term: &objects::PodTerm,
        namespace: Name,
        labels: &PodLabels,
    ) -> Self {
        let mut namespaces: Vec<Name> = term
            .namespaces
            .iter()
            .map(|name| names.intern(name))
            .collect();
        if namespaces.is_empty() && term.namespace_selector.is_none() {
            namespaces.push(namespace);
        }
        namespaces.sort_unstable();

        let key = names.intern(&term.topology_key);
        let namespace_selector = term
            .namespace_selector
            .as_ref()
            .map(|selector| LabelSelector::from_object(names, selector));
        let label_selector = selector(
            names,
            term.label_selector.as_ref(),
            labels,
            &term.match_label_keys,
            &term.mismatch_label_keys,
        );

        Self {
            key,
            selector: PodSelector {
                namespaces: namespaces.into(),
                namespace_selector,
                labels: label_selector,
            },
        }
    }
}
