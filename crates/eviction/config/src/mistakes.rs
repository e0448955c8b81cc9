//! Non-fatal configuration mistakes: the servers can run, but probably do not behave as intended.
//!
//! The servers only report these mistakes, so that an upgrade cannot break a working installation.
//! `belay check-config` rejects them, except in an upgrade (`--installed`).

#[cfg(test)]
mod tests;

use std::collections::HashSet;
use std::fmt;

use belay_busy_rules::Rule;
use belay_holds::view::GroupKind;
use belay_kube_rules::names::{is_dns_label, is_dns_subdomain};

use super::busy::{OwnerConfig, RelatedConfig, RuleConfig};
use super::{ALWAYS_EXCLUDED, Config, Schemas};

const NAMESPACE: &str =
    "a valid namespace name (lowercase letters, digits and '-'; patterns are not supported)";

const POOL: &str =
    "a pool name, a pattern such as gpu-*, or labels such as \"tier=batch,arch=arm64\"";

const USER: &str = "a user name, or a prefix followed by '*'";

/// A non-fatal configuration mistake.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mistake {
    pub key: &'static str,
    /// The problem and how to fix it.
    pub problem: String,
}

impl fmt::Display for Mistake {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.key, self.problem)
    }
}

impl Config {
    /// Returns the non-fatal mistakes. Field names in expressions are checked against `schemas`.
    pub fn mistakes(&self, schemas: &Schemas) -> Vec<Mistake> {
        let rules = match self.busy_hints.compile() {
            Ok((rules, _)) => rules,
            Err((key, problem)) => return vec![Mistake { key, problem }],
        };

        let hold = &self.eviction_hold;
        let problems_by_key = [
            ("busyHints.rules", self.check_rules(&rules, schemas)),
            (
                "scope.namespaces",
                check_list(&self.scope.namespaces, is_dns_label, NAMESPACE),
            ),
            (
                "deletionCost.nodePools",
                check_list(
                    &self.deletion_cost.node_pools,
                    belay_kube_rules::node_pool::is_pool_selector,
                    POOL,
                ),
            ),
            (
                "evictionHold.excludedNamespaces",
                check_list(&hold.excluded_namespaces, is_dns_label, NAMESPACE),
            ),
            (
                "evictionHold.ignoreEvictors",
                check_list(&hold.ignore_evictors, is_user_pattern, USER),
            ),
            (
                "evictionHold.defaultPolicy.namespaces",
                check_list(
                    &hold.default_policy.namespaces,
                    is_namespace_or_all,
                    NAMESPACE,
                ),
            ),
        ];

        let mut mistakes = Vec::new();
        for (key, problems) in problems_by_key {
            mistakes.extend(problems.into_iter().map(|problem| Mistake { key, problem }));
        }
        mistakes
    }

    /// Returns the problems of the busy rules. `compiled` has the same rules in the same order, or none if they are
    /// disabled.
    fn check_rules(&self, compiled: &[Rule], schemas: &Schemas) -> Vec<String> {
        let excluded = &self.eviction_hold.excluded_namespaces;

        let mut all = Vec::new();
        for (config, rule) in self.busy_hints.rules.iter().zip(compiled) {
            let mut problems = check_selection(config, excluded, &self.scope.namespaces);
            problems.extend(check_expressions(rule, schemas));
            problems.extend(check_kinds(config, schemas));
            if let Some(owner) = &config.owner {
                problems.extend(check_job_fields(owner));
            }
            all.extend(with_prefix(&format!("rule {}", config.name), problems));
        }
        all
    }

    /// Returns the kinds of the owners and related objects that the enabled busy rules use.
    pub fn rule_kinds(&self) -> impl Iterator<Item = GroupKind> {
        let rules: &[RuleConfig] = if self.busy_hints.enabled {
            &self.busy_hints.rules
        } else {
            &[]
        };
        rules.iter().flat_map(|rule| {
            let owner = rule.owner.iter().map(OwnerConfig::group_kind);
            let related = rule.related.iter().map(RelatedConfig::group_kind);
            owner.chain(related)
        })
    }
}

fn is_user_pattern(pattern: &str) -> bool {
    let name = pattern.strip_suffix('*').unwrap_or(pattern);
    !name.is_empty() && !name.contains('*')
}

fn is_namespace_or_all(name: &str) -> bool {
    name == "*" || is_dns_label(name)
}

fn with_prefix(prefix: &str, problems: Vec<String>) -> Vec<String> {
    problems
        .into_iter()
        .map(|problem| format!("{prefix}: {problem}"))
        .collect()
}

/// Returns a problem for each entry that is invalid or repeated. `expected` describes a valid entry.
fn check_list(entries: &[String], is_valid: impl Fn(&str) -> bool, expected: &str) -> Vec<String> {
    let mut seen = HashSet::new();
    let mut problems = Vec::new();
    for entry in entries {
        if !is_valid(entry) {
            problems.push(format!("{entry:?} is not {expected}"));
        } else if !seen.insert(entry) {
            problems.push(format!("{entry:?} is listed twice: remove the duplicate"));
        }
    }
    problems
}

fn check_selection(rule: &RuleConfig, excluded: &[String], scope: &[String]) -> Vec<String> {
    let mut namespace_problems = check_list(&rule.namespaces, is_dns_label, NAMESPACE);
    for name in &rule.namespaces {
        if name == ALWAYS_EXCLUDED || excluded.contains(name) {
            namespace_problems.push(format!(
                "{name} is excluded: rules never apply to kube-system or to evictionHold.excludedNamespaces"
            ));
        }
    }
    for name in &rule.namespaces {
        if !belay_holds::hold::is_in_scope(scope, name) {
            namespace_problems.push(format!(
                "{name} is not in scope.namespaces: add it there, or remove it from the rule"
            ));
        }
    }

    let mut problems = with_prefix("namespaces", namespace_problems);
    problems.extend(rule.pod_selector.mistakes("podSelector"));
    problems
}

/// A kind that a rule refers to.
struct KindReference<'a> {
    /// The key within the rule.
    key: &'static str,
    group: &'a str,
    kind: &'a str,
    resource: Option<&'a str>,
}

fn kind_references(rule: &RuleConfig) -> Vec<KindReference<'_>> {
    let mut references = Vec::new();
    if let Some(owner) = &rule.owner {
        references.push(KindReference {
            key: "owner",
            group: &owner.group,
            kind: &owner.kind,
            resource: owner.resource.as_deref(),
        });
        if let Some(through) = &owner.through {
            references.push(KindReference {
                key: "owner.through",
                group: &through.group,
                kind: &through.kind,
                resource: through.resource.as_deref(),
            });
        }
    }
    if let Some(related) = &rule.related {
        references.push(KindReference {
            key: "related",
            group: &related.group,
            kind: &related.kind,
            resource: related.resource.as_deref(),
        });
    }
    references
}

fn check_kinds(rule: &RuleConfig, schemas: &Schemas) -> Vec<String> {
    let mut problems = Vec::new();
    for KindReference {
        key,
        group,
        kind,
        resource,
    } in kind_references(rule)
    {
        if !group.is_empty() && !is_dns_subdomain(group) {
            problems.push(format!(
                "{key}.group: {group:?} is not a valid API group: use the group without its version, such as apps"
            ));
        }
        if !is_pascal_case(kind) {
            problems.push(format!(
                "{key}.kind: {kind:?} is not a valid kind: use PascalCase, such as StatefulSet"
            ));
        }

        if problems.is_empty()
            && let Some(GroupKind { group, kind }) =
                schemas.suggest_kind(&GroupKind::new(group, kind))
        {
            problems.push(format!(
                "{key}: Kubernetes has no such kind; did you mean group {group:?}, kind {kind}?"
            ));
        }

        if let Some(resource) = resource
            && !is_lowercase_word(resource)
        {
            problems.push(format!(
                "{key}.resource: {resource:?} is not a lowercase plural, such as statefulsets"
            ));
        }
    }
    problems
}

fn is_pascal_case(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_uppercase())
        && text.chars().all(|letter| letter.is_ascii_alphanumeric())
}

fn is_lowercase_word(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_lowercase())
        && text
            .chars()
            .all(|letter| matches!(letter, 'a'..='z' | '0'..='9'))
}

fn check_job_fields(owner: &OwnerConfig) -> Vec<String> {
    let problems = check_list(
        &owner.job_fields,
        |path| path.split('.').all(is_field_name),
        "a field path such as status.jobId",
    );
    with_prefix("owner.jobFields", problems)
}

fn is_field_name(name: &str) -> bool {
    name.starts_with(|first: char| first.is_ascii_alphabetic() || first == '_')
        && name
            .chars()
            .all(|letter| letter.is_ascii_alphanumeric() || "-_".contains(letter))
}

fn check_expressions(rule: &Rule, schemas: &Schemas) -> Vec<String> {
    let pod = schemas.schema_for(&GroupKind::new("", "Pod"));
    let owner = match &rule.spec.owner {
        Some(owner) => schemas.schema_for(&owner.kind),
        None => pod,
    };
    let related = match &rule.spec.related {
        Some(related) => schemas.schema_for(&related.kind),
        None => pod,
    };

    let mut problems = Vec::new();
    for (index, (state, expression)) in rule.states.iter().enumerate() {
        for problem in expression.mistakes(pod, owner, related) {
            problems.push(format!("states[{index}] ({}): {problem}", state.as_str()));
        }
    }
    problems
}
