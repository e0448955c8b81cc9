//! Non-fatal configuration mistakes: the servers can run, but probably do not behave as intended.
//!
//! The servers only report these mistakes, so that an upgrade cannot break a working installation.
//! `belay check-config` rejects them.

#[cfg(test)]
mod tests;

use std::collections::HashSet;
use std::fmt;

use belay_core::names::{is_dns_label, is_dns_subdomain};
use belay_decide::busy::Rule;
use belay_decide::cost::pools;
use belay_decide::view::GroupKind;

use super::busy::{OwnerConfig, RuleConfig};
use super::{ALWAYS_EXCLUDED, Config, Schemas};

const NAMESPACE: &str =
    "a valid namespace name (lowercase letters, digits and '-'; patterns are not supported)";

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
        let hold = &self.eviction_hold;
        let rules = match self.busy_hints.compile() {
            Ok((rules, _)) => rules,
            Err((key, problem)) => return vec![Mistake { key, problem }],
        };
        let rule_problems =
            self.busy_hints
                .rules
                .iter()
                .zip(&rules)
                .flat_map(|(rule_config, rule)| {
                    let problems = [
                        check_selection(
                            rule_config,
                            &hold.excluded_namespaces,
                            &self.scope.namespaces,
                        ),
                        check_expressions(rule, schemas),
                        check_kinds(rule_config, schemas),
                    ]
                    .concat();
                    let problems = problems
                        .into_iter()
                        .chain(rule_config.owner.iter().flat_map(check_job_fields));
                    problems.map(|problem| format!("rule {}: {problem}", rule_config.name))
                });
        let is_user_pattern = |name: &str| {
            Some(name.strip_suffix('*').unwrap_or(name))
                .is_some_and(|name| !name.is_empty() && !name.contains('*'))
        };
        let pool_format =
            "a pool name, a pattern such as gpu-*, or labels such as \"tier=batch,arch=arm64\"";
        let problems_by_key = [
            ("busyHints.rules", rule_problems.collect()),
            (
                "scope.namespaces",
                check_list(&self.scope.namespaces, is_dns_label, NAMESPACE),
            ),
            (
                "deletionCost.nodePools",
                check_list(&self.deletion_cost.node_pools, pools::is_valid, pool_format),
            ),
            (
                "evictionHold.excludedNamespaces",
                check_list(&hold.excluded_namespaces, is_dns_label, NAMESPACE),
            ),
            (
                "evictionHold.ignoreEvictors",
                check_list(
                    &hold.ignore_evictors,
                    is_user_pattern,
                    "a user name, or a prefix followed by '*'",
                ),
            ),
            (
                "evictionHold.defaultPolicy.namespaces",
                check_list(
                    &hold.default_policy.namespaces,
                    |name| name == "*" || is_dns_label(name),
                    NAMESPACE,
                ),
            ),
        ];
        problems_by_key
            .into_iter()
            .flat_map(|(key, problems)| {
                problems
                    .into_iter()
                    .map(move |problem| Mistake { key, problem })
            })
            .collect()
    }

    /// Returns the kinds of the owners and related objects that the enabled busy rules use.
    pub fn rule_kinds(&self) -> impl Iterator<Item = GroupKind> {
        let rules = self
            .busy_hints
            .rules
            .iter()
            .filter(|_| self.busy_hints.enabled);
        rules.flat_map(|rule| {
            let owner = rule
                .owner
                .iter()
                .map(|owner| GroupKind::new(&owner.group, &owner.kind));
            owner.chain(
                rule.related
                    .iter()
                    .map(|related| GroupKind::new(&related.group, &related.kind)),
            )
        })
    }
}

fn check_list(entries: &[String], is_valid: impl Fn(&str) -> bool, expected: &str) -> Vec<String> {
    let mut seen = HashSet::new();
    let problems = entries
        .iter()
        .filter_map(|entry| match (is_valid(entry), seen.insert(entry)) {
            (false, _) => Some(format!("{entry:?} is not {expected}")),
            (true, false) => Some(format!("{entry:?} is listed twice: remove the duplicate")),
            (true, true) => None,
        });
    problems.collect()
}

fn check_selection(rule: &RuleConfig, excluded: &[String], scope: &[String]) -> Vec<String> {
    let excluded = rule
        .namespaces
        .iter()
        .filter(|name| *name == ALWAYS_EXCLUDED || excluded.contains(name));
    let excluded = excluded.map(|name| {
        format!("{name} is excluded: rules never apply to kube-system or to evictionHold.excludedNamespaces")
    });
    let outside = rule
        .namespaces
        .iter()
        .filter(|name| !belay_decide::hold::is_in_scope(scope, name));
    let outside = outside.map(|name| {
        format!("{name} is not in scope.namespaces: add it there, or remove it from the rule")
    });
    let namespaces = check_list(&rule.namespaces, is_dns_label, NAMESPACE)
        .into_iter()
        .chain(excluded)
        .chain(outside);
    namespaces
        .map(|problem| format!("namespaces: {problem}"))
        .chain(rule.pod_selector.mistakes())
        .collect()
}

fn is_word(text: &str, first: fn(char) -> bool, rest: fn(char) -> bool) -> bool {
    text.starts_with(first) && text.chars().all(rest)
}

fn check_kinds(rule: &RuleConfig, schemas: &Schemas) -> Vec<String> {
    let owner = rule
        .owner
        .iter()
        .map(|one| ("owner", &one.group, &one.kind, &one.resource));
    let through = rule.owner.iter().filter_map(|owner| owner.through.as_ref());
    let through = through.map(|one| ("owner.through", &one.group, &one.kind, &one.resource));
    let related = rule
        .related
        .iter()
        .map(|one| ("related", &one.group, &one.kind, &one.resource));
    let mut problems = Vec::new();
    for (key, group, kind, resource) in owner.chain(through).chain(related) {
        if !group.is_empty() && !is_dns_subdomain(group) {
            problems.push(format!(
                "{key}.group: {group:?} is not a valid API group: use the group without its version, such as apps"
            ));
        }
        if !is_word(
            kind,
            |first| first.is_ascii_uppercase(),
            |letter| letter.is_ascii_alphanumeric(),
        ) {
            problems.push(format!(
                "{key}.kind: {kind:?} is not a valid kind: use PascalCase, such as StatefulSet"
            ));
        }
        if let Some(GroupKind { group, kind }) = schemas
            .suggest_kind(&GroupKind::new(group, kind))
            .filter(|_| problems.is_empty())
        {
            problems.push(format!(
                "{key}: Kubernetes has no such kind; did you mean group {group:?}, kind {kind}?"
            ));
        }
        let is_plural = |text: &str| {
            is_word(
                text,
                |first| first.is_ascii_lowercase(),
                |letter| matches!(letter, 'a'..='z' | '0'..='9'),
            )
        };
        if let Some(resource) = resource.as_ref().filter(|resource| !is_plural(resource)) {
            problems.push(format!(
                "{key}.resource: {resource:?} is not a lowercase plural, such as statefulsets"
            ));
        }
    }
    problems
}

fn check_job_fields(owner: &OwnerConfig) -> Vec<String> {
    let is_field = |name: &str| {
        is_word(
            name,
            |first| first.is_ascii_alphabetic() || first == '_',
            |letter| letter.is_ascii_alphanumeric() || "-_".contains(letter),
        )
    };
    let fields = check_list(
        &owner.job_fields,
        |path| path.split('.').all(is_field),
        "a field path such as status.jobId",
    );
    fields
        .into_iter()
        .map(|problem| format!("owner.jobFields: {problem}"))
        .collect()
}

fn check_expressions(rule: &Rule, schemas: &Schemas) -> Vec<String> {
    let pod = schemas.schema_for(&GroupKind::new("", "Pod"));
    let owner = rule
        .spec
        .owner
        .as_ref()
        .map_or(pod, |owner| schemas.schema_for(&owner.kind));
    let related = rule
        .spec
        .related
        .as_ref()
        .map_or(pod, |related| schemas.schema_for(&related.kind));
    let states = rule
        .states
        .iter()
        .enumerate()
        .flat_map(|(index, (state, expression))| {
            let problems = expression.mistakes(pod, owner, related).into_iter();
            problems.map(move |problem| format!("states[{index}] ({}): {problem}", state.as_str()))
        });
    states.collect()
}
