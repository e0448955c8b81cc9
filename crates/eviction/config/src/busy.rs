//! The `busyHints` section: busy rules as configured, and their validation and compilation.
//!
//! This section only takes effect at startup, because it determines the watches and RBAC permissions. The chart
//! restarts the pods when it changes.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use belay_busy_rules::{
    HintSwitches, OnBusy, OnIdle, OnUnknown, OwnerRule, RelatedRule, Rule, RuleSpec, State, WaitFor,
};
use belay_holds::view::GroupKind;
use belay_kube_rules::labels::MEMBER_LABEL;
use kube::core::{Selector, SelectorExt as _};
use serde::Deserialize;

use super::selector::StrictSelector;
use super::{duration, to_signed};

/// The `busyHints` section.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct BusyHints {
    /// If false, no busy rules are evaluated.
    pub enabled: bool,
    /// The first rule that selects a pod applies to it.
    pub rules: Vec<RuleConfig>,
}

/// A busy rule as written in the configuration.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RuleConfig {
    /// A unique DNS label.
    pub name: String,
    /// Namespaces that the rule applies to. Empty means all namespaces that are not excluded.
    #[serde(default)]
    pub namespaces: Vec<String>,
    pub pod_selector: StrictSelector,
    /// The owner object that expressions read as `owner`.
    #[serde(default)]
    pub owner: Option<OwnerConfig>,
    /// The pods that expressions read as `linked`.
    #[serde(default)]
    pub linked_pods: Option<LinkedPodsConfig>,
    /// The objects that expressions read as `related`.
    #[serde(default)]
    pub related: Option<RelatedConfig>,
    /// What the hold of a busy pod waits for.
    #[serde(default)]
    pub wait_for: WaitFor,
    /// The first entry whose expression is true determines the pod's state.
    #[serde(default)]
    pub states: Vec<StateConfig>,
    /// How to treat a pod whose state is unknown.
    #[serde(default)]
    pub on_unknown: OnUnknown,
    /// An idle pod is treated as starting until it has been ready for this long.
    #[serde(default, deserialize_with = "duration")]
    pub startup_grace: Duration,
    /// Delay before hints change from busy to idle.
    #[serde(default = "default_idle_debounce", deserialize_with = "duration")]
    pub idle_debounce: Duration,
    /// Maximum duration of a job, and therefore of a hold.
    #[serde(default = "default_max_busy", deserialize_with = "duration")]
    pub max_busy: Duration,
    /// The hints to set on pods.
    #[serde(default)]
    pub hints: HintSwitches,
    #[serde(default)]
    pub eviction: EvictionConfig,
}

/// Returns a delay that covers the status change between two jobs, but is short compared with Cluster Autoscaler's
/// 10 minutes.
fn default_idle_debounce() -> Duration {
    Duration::from_secs(15)
}

/// Returns GitHub's default job timeout, which is longer than most jobs.
fn default_max_busy() -> Duration {
    Duration::from_hours(6)
}

/// An API group and kind.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct KindConfig {
    /// API group. Empty for the core group.
    pub group: String,
    pub kind: String,
    /// Plural resource name, which the chart uses to grant read permission.
    #[serde(default)]
    pub resource: Option<String>,
}

/// The owner object that reports a pod's state.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct OwnerConfig {
    /// API group. Empty for the core group.
    pub group: String,
    pub kind: String,
    /// Plural resource name, which the chart uses to grant read permission.
    #[serde(default)]
    pub resource: Option<String>,
    /// The kind of the pod's direct controller, if the owner controls the pod indirectly.
    #[serde(default)]
    pub through: Option<KindConfig>,
    /// Owner fields that describe the job of a single pod.
    #[serde(default)]
    pub job_fields: Vec<String>,
}

impl OwnerConfig {
    pub(super) fn group_kind(&self) -> GroupKind {
        GroupKind::new(&self.group, &self.kind)
    }

    fn rule(&self) -> OwnerRule {
        let through = self.through.as_ref();
        OwnerRule {
            kind: self.group_kind(),
            through: through.map(|through| GroupKind::new(&through.group, &through.kind)),
            job_fields: self.job_fields.clone(),
        }
    }
}

/// Pods that refer to the selected pod through a label.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct LinkedPodsConfig {
    /// The label whose value is the selected pod's name.
    pub label_key: String,
}

/// All objects of one kind in one namespace.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RelatedConfig {
    /// API group. Empty for the core group.
    pub group: String,
    pub kind: String,
    /// Plural resource name, which the chart uses to grant read permission.
    #[serde(default)]
    pub resource: Option<String>,
    /// The default is the pod's namespace.
    #[serde(default)]
    pub namespace: Option<String>,
}

impl RelatedConfig {
    pub(super) fn group_kind(&self) -> GroupKind {
        GroupKind::new(&self.group, &self.kind)
    }

    fn rule(&self) -> RelatedRule {
        RelatedRule {
            kind: self.group_kind(),
            namespace: self.namespace.clone(),
        }
    }
}

/// A state and the condition under which a pod is in it.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct StateConfig {
    pub state: State,
    /// A CEL expression over `pod`, `owner`, `linked`, `related` and `now`.
    pub when: String,
    /// The text that the eviction client sees while this entry holds the pod.
    #[serde(default)]
    pub message: Option<String>,
}

/// How a rule handles evictions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct EvictionConfig {
    /// The action for busy and starting pods.
    pub busy: OnBusy,
    /// The action for idle pods.
    pub idle: OnIdle,
}

/// The labels and namespaces by which a rule selects pods.
#[derive(Clone, Debug)]
pub struct RuleSelector {
    pub selector: Selector,
    /// Empty means all namespaces.
    pub namespaces: Vec<String>,
}

impl RuleSelector {
    /// Returns whether a pod in this namespace with these labels is selected.
    pub fn matches(&self, namespace: &str, labels: &BTreeMap<String, String>) -> bool {
        self.covers(namespace) && self.selector.matches(labels)
    }

    /// Returns whether the rule applies to this namespace.
    pub fn covers(&self, namespace: &str) -> bool {
        self.namespaces.is_empty() || self.namespaces.iter().any(|one| one == namespace)
    }
}

/// A rule that holds a StatefulSet's pod while another member is not available.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberRule {
    pub name: String,
    pub max_busy: Duration,
}

/// The selectors of all rules in their order, each with its rule if that is a [`MemberRule`].
#[derive(Clone, Debug, Default)]
pub struct MemberRules(Vec<(RuleSelector, Option<MemberRule>)>);

impl MemberRules {
    /// Returns whether any rule selects this pod.
    pub fn selects(&self, namespace: &str, labels: &BTreeMap<String, String>) -> bool {
        self.0
            .iter()
            .any(|(selector, _)| selector.matches(namespace, labels))
    }

    /// Returns the first rule that selects this pod of a StatefulSet, if it is a [`MemberRule`].
    pub fn find(&self, namespace: &str, labels: &BTreeMap<String, String>) -> Option<&MemberRule> {
        // A pod that is derived from a manifest lacks the labels that its controller adds.
        let mut labels = labels.clone();
        labels.entry(MEMBER_LABEL.to_owned()).or_default();

        let (_, rule) = self
            .0
            .iter()
            .find(|(selector, _)| selector.matches(namespace, &labels))?;
        rule.as_ref()
    }
}

/// Compiled rules and their selectors, in the same order.
pub(super) type CompiledRules = (Vec<Rule>, Vec<RuleSelector>);

impl BusyHints {
    /// Returns a lookup for the rules that wait for StatefulSet members, without compiling expressions. It is empty if
    /// busy hints are disabled, and omits rules with an invalid selector.
    pub fn member_rules(&self) -> MemberRules {
        if !self.enabled {
            return MemberRules::default();
        }

        let mut rules = Vec::new();
        for rule in &self.rules {
            if let Ok(selector) = rule.compile_selector() {
                rules.push((selector, rule.member_rule()));
            }
        }
        MemberRules(rules)
    }

    /// Compiles the rules and their selectors. Returns no rules if busy hints are disabled.
    ///
    /// # Errors
    /// Returns the invalid key and the problem.
    pub fn compile(&self) -> Result<CompiledRules, (&'static str, String)> {
        const KEY: &str = "busyHints.rules";
        if !self.enabled {
            return Ok((Vec::new(), Vec::new()));
        }
        if self.rules.is_empty() {
            let problem =
                "is empty, but busyHints is enabled: add a rule or disable busyHints".to_owned();
            return Err((KEY, problem));
        }

        let specs = self.rules.iter().map(RuleConfig::spec).collect();
        let rules = Rule::compile_all(specs).map_err(|error| (KEY, error.to_string()))?;
        let selectors = self
            .rules
            .iter()
            .map(RuleConfig::compile_selector)
            .collect::<Result<_, _>>()
            .map_err(|problem| (KEY, problem))?;
        Ok((rules, selectors))
    }
}

impl RuleConfig {
    fn compile_selector(&self) -> Result<RuleSelector, String> {
        let selector = self
            .pod_selector
            .compile("podSelector", "pod")
            .map_err(|problem| format!("rule {}: {problem}", self.name))?;
        Ok(RuleSelector {
            selector,
            namespaces: self.namespaces.clone(),
        })
    }

    fn member_rule(&self) -> Option<MemberRule> {
        let waits_for_members =
            self.wait_for == WaitFor::StatefulSet && self.eviction.busy == OnBusy::Hold;
        waits_for_members.then(|| MemberRule {
            name: self.name.clone(),
            max_busy: self.max_busy,
        })
    }

    fn spec(&self) -> RuleSpec {
        let states = self
            .states
            .iter()
            .map(|entry| (entry.state, entry.when.clone()))
            .collect();
        let messages = (0..)
            .zip(&self.states)
            .filter_map(|(index, entry)| Some((index, entry.message.clone()?)))
            .collect();

        RuleSpec {
            name: self.name.clone(),
            owner: self.owner.as_ref().map(OwnerConfig::rule),
            linked_label: self
                .linked_pods
                .as_ref()
                .map(|linked| linked.label_key.clone()),
            states,
            messages,
            related: self.related.as_ref().map(RelatedConfig::rule),
            wait_for: self.wait_for,
            on_unknown: self.on_unknown,
            startup_grace: to_signed(self.startup_grace),
            idle_debounce: to_signed(self.idle_debounce),
            max_busy: to_signed(self.max_busy),
            hints: self.hints,
            on_busy: self.eviction.busy,
            on_idle: self.eviction.idle,
        }
    }
}
