use std::path::Path;

use belay_busy_rules::{AutoscalerHint, HintSwitches};
use jiff::SignedDuration;

use super::super::{Config, ConfigError};
use super::*;

const MINIMAL: &str = "certs: {secretName: belay-ca, dnsNames: [belay-webhook.belay-system.svc]}
webhookConfigurations: {validating: belay, mutating: belay}
";

/// Sets every key of a rule to a non-default value.
const FULL: &str = "
busyHints:
  enabled: true
  rules:
    - name: runner
      namespaces: [ci, ci-large]
      podSelector:
        matchLabels: {app: runner}
        matchExpressions: [{key: tier, operator: NotIn, values: [test]}]
      owner:
        group: ci.example
        kind: Pool
        resource: pools
        through: {group: apps, kind: ReplicaSet, resource: replicasets}
        jobFields: [status.job, status.run.id]
      linkedPods: {labelKey: ci.example/runner-pod}
      states:
        - {state: Done, when: \"owner.status.phase == 'Done'\"}
        - {state: Busy, when: linked.size() > 0}
        - {state: Starting, when: \"!has(pod.status)\"}
        - {state: Idle, when: \"now > timestamp('2026-11-30T12:00:00Z')\"}
      onUnknown: Idle
      startupGrace: 1m30s
      idleDebounce: 5s
      maxBusy: 12h
      hints:
        clusterAutoscaler: OnCompletion
        karpenter: false
        busyLabel: false
        descheduler: false
        castAi: true
        spotOcean: true
        deletionCost: true
      eviction: {busy: Allow, idle: Allow}
    - name: job
      podSelector: {matchExpressions: [{key: runner-pod, operator: Exists}]}
      states: [{state: Busy, when: 'true'}]
";

const PRESETS: [(&str, &str); 9] = [
    (
        "agones",
        include_str!("../../../../../charts/belay/files/presets/agones.yaml"),
    ),
    (
        "airflow",
        include_str!("../../../../../charts/belay/files/presets/airflow.yaml"),
    ),
    (
        "arc",
        include_str!("../../../../../charts/belay/files/presets/arc.yaml"),
    ),
    (
        "argo-workflows",
        include_str!("../../../../../charts/belay/files/presets/argo-workflows.yaml"),
    ),
    (
        "buildkite",
        include_str!("../../../../../charts/belay/files/presets/buildkite.yaml"),
    ),
    (
        "gitlab-runner",
        include_str!("../../../../../charts/belay/files/presets/gitlab-runner.yaml"),
    ),
    (
        "jobs",
        include_str!("../../../../../charts/belay/files/presets/jobs.yaml"),
    ),
    (
        "spark",
        include_str!("../../../../../charts/belay/files/presets/spark.yaml"),
    ),
    (
        "tekton",
        include_str!("../../../../../charts/belay/files/presets/tekton.yaml"),
    ),
];

fn parse(extra: &str) -> Result<Config, ConfigError> {
    Config::parse(Path::new("config.yaml"), &format!("{MINIMAL}{extra}\n"))
}

fn compiled(extra: &str) -> CompiledRules {
    parse(extra)
        .expect("valid configuration")
        .busy_hints
        .compile()
        .expect("parsed rules compile")
}

/// Builds a configuration from rules, each written as a YAML flow mapping without braces.
fn rules(rules: &[&str]) -> String {
    let lines: Vec<_> = rules
        .iter()
        .map(|rule| format!("    - {{{rule}}}"))
        .collect();
    format!(
        "busyHints:\n  enabled: true\n  rules:\n{}",
        lines.join("\n")
    )
}

/// Builds a rule with a valid name and selector, followed by `rest`.
fn rule(rest: &str) -> String {
    rules(&[&format!(
        "name: one, podSelector: {{matchLabels: {{a: b}}}}, {rest}"
    )])
}

/// Builds a rule whose only state is Busy, with this expression.
fn busy_when(expression: &str, rest: &str) -> String {
    rule(&format!(
        "states: [{{state: Busy, when: \"{expression}\"}}]{rest}"
    ))
}

/// A test case: its name, the invalid configuration, and the substrings expected in the error.
type ErrorCase<'a> = (&'a str, String, &'a [&'a str]);

fn assert_errors(table: &[ErrorCase<'_>]) {
    for (name, text, expected) in table {
        let error = parse(text).map(|_| ()).expect_err(name).to_string();
        for word in *expected {
            assert!(error.contains(word), "{name}: {error:?} lacks {word:?}");
        }
    }
}

#[test]
fn busy_hints_are_disabled_by_default() {
    let (rules, selectors) = compiled("");
    assert!(rules.is_empty() && selectors.is_empty());
    // A disabled section can be incomplete, because the chart always renders `rules`.
    let (rules, selectors) = compiled("busyHints: {enabled: false, rules: []}");
    assert!(rules.is_empty() && selectors.is_empty());
}

#[test]
fn omitted_rule_keys_use_documented_defaults() {
    let (rules, selectors) = compiled(&busy_when("true", ""));
    let expected = RuleSpec {
        name: "one".into(),
        owner: None,
        linked_label: None,
        related: None,
        wait_for: WaitFor::Job,
        messages: BTreeMap::new(),
        states: vec![(State::Busy, "true".into())],
        on_unknown: OnUnknown::Busy,
        startup_grace: SignedDuration::ZERO,
        idle_debounce: SignedDuration::from_secs(15),
        max_busy: SignedDuration::from_hours(6),
        hints: HintSwitches {
            cluster_autoscaler: AutoscalerHint::SafeToEvict,
            karpenter: true,
            busy_label: true,
            descheduler: true,
            cast_ai: false,
            spot_ocean: false,
            deletion_cost: false,
            costs_are_ranked: false,
        },
        on_busy: OnBusy::Hold,
        on_idle: OnIdle::Allow,
    };
    assert_eq!(rules[0].spec, expected);
    assert!(selectors[0].covers("any namespace"));
}

#[test]
fn every_rule_key_is_copied_to_rule_spec() {
    let (rules, selectors) = compiled(FULL);
    let expected = RuleSpec {
        name: "runner".into(),
        owner: Some(OwnerRule {
            kind: GroupKind::new("ci.example", "Pool"),
            through: Some(GroupKind::new("apps", "ReplicaSet")),
            job_fields: vec!["status.job".into(), "status.run.id".into()],
        }),
        linked_label: Some("ci.example/runner-pod".into()),
        related: None,
        wait_for: WaitFor::Job,
        messages: BTreeMap::new(),
        states: vec![
            (State::Done, "owner.status.phase == 'Done'".into()),
            (State::Busy, "linked.size() > 0".into()),
            (State::Starting, "!has(pod.status)".into()),
            (
                State::Idle,
                "now > timestamp('2026-11-30T12:00:00Z')".into(),
            ),
        ],
        on_unknown: OnUnknown::Idle,
        startup_grace: SignedDuration::from_secs(90),
        idle_debounce: SignedDuration::from_secs(5),
        max_busy: SignedDuration::from_hours(12),
        hints: HintSwitches {
            cluster_autoscaler: AutoscalerHint::OnCompletion,
            karpenter: false,
            busy_label: false,
            descheduler: false,
            cast_ai: true,
            spot_ocean: true,
            deletion_cost: true,
            costs_are_ranked: false,
        },
        on_busy: OnBusy::Allow,
        on_idle: OnIdle::Allow,
    };
    assert_eq!(rules[0].spec, expected);
    assert_eq!(rules[1].spec.name, "job");
    let labels = |pairs: &[(&str, &str)]| {
        pairs
            .iter()
            .map(|(key, value)| ((*key).into(), (*value).into()))
            .collect()
    };
    let table = [
        (
            "a pod that the rule selects",
            "ci",
            labels(&[("app", "runner")]),
            true,
        ),
        (
            "a pod in the rule's second namespace",
            "ci-large",
            labels(&[("app", "runner"), ("tier", "prod")]),
            true,
        ),
        (
            "a pod in an unlisted namespace",
            "default",
            labels(&[("app", "runner")]),
            false,
        ),
        (
            "a pod with another label value",
            "ci",
            labels(&[("app", "web")]),
            false,
        ),
        (
            "a pod excluded by matchExpressions",
            "ci",
            labels(&[("app", "runner"), ("tier", "test")]),
            false,
        ),
    ];
    for (name, namespace, labels, expected) in table {
        assert_eq!(selectors[0].matches(namespace, &labels), expected, "{name}");
    }
    assert!(selectors[1].matches("anywhere", &labels(&[("runner-pod", "x")])));
}

#[test]
fn every_chart_preset_parses_and_compiles() {
    for (name, preset) in PRESETS {
        let indented = preset.replace('\n', "\n    ");
        let config = parse(&format!(
            "busyHints:\n  enabled: true\n  rules:\n    {indented}"
        ))
        .unwrap_or_else(|error| panic!("preset {name}: {error}"));
        let (rules, _) = config.busy_hints.compile().unwrap();
        assert!(
            rules
                .iter()
                .all(|rule| rule.spec.name.starts_with(name.split('-').next().unwrap())),
            "preset {name}"
        );
    }
}

#[test]
#[expect(clippy::too_many_lines, reason = "one table of cases")]
fn invalid_rule_error_includes_key_and_fix() {
    let valid_states = "states: [{state: Busy, when: 'true'}]";
    let with = |rest: &str| busy_when("true", &format!(", {rest}"));
    let named = |name: &str| {
        rules(&[&format!(
            "name: {name}, podSelector: {{matchLabels: {{a: b}}}}, {valid_states}"
        )])
    };
    let selecting = |selector: &str| {
        rules(&[&format!(
            "name: one, podSelector: {selector}, {valid_states}"
        )])
    };
    let table: &[ErrorCase<'_>] = &[
        (
            "an unknown key",
            "busyHints: {enable: true}".into(),
            &["enable", "enabled"],
        ),
        (
            "an unknown key of a rule",
            with("debounce: 5s"),
            &["debounce", "idleDebounce"],
        ),
        (
            "an unknown hint",
            with("hints: {kured: true}"),
            &["kured", "busyLabel"],
        ),
        (
            "no name",
            rules(&[&format!(
                "podSelector: {{matchLabels: {{a: b}}}}, {valid_states}"
            )]),
            &["name"],
        ),
        (
            "no selector",
            rules(&[&format!("name: one, {valid_states}")]),
            &["podSelector"],
        ),
        ("no states", rule("maxBusy: 1h"), &["states"]),
        (
            "a state that does not exist",
            rule("states: [{state: Working, when: 'true'}]"),
            &[".state:", "Busy", "Idle"],
        ),
        (
            "a state without a condition",
            rule("states: [{state: Busy}]"),
            &["when"],
        ),
        (
            "an unknown eviction action",
            with("eviction: {busy: Wait}"),
            &["eviction.busy", "Hold", "Allow"],
        ),
        (
            "an invalid onUnknown",
            with("onUnknown: Starting"),
            &["onUnknown", "Busy", "Idle"],
        ),
        (
            "a bad duration",
            with("maxBusy: 6 hours"),
            &["maxBusy", "10m"],
        ),
        (
            "a negative duration",
            with("startupGrace: -5s"),
            &["startupGrace", "10m"],
        ),
        (
            "no rules while enabled",
            "busyHints: {enabled: true}".into(),
            &[
                "busyHints.rules",
                "empty",
                "add a rule or disable busyHints",
            ],
        ),
        (
            "an empty list of states",
            rule("states: []"),
            &["busyHints.rules", "rule one", "but has 0", "1 to 16"],
        ),
        (
            "an invalid name",
            named("Runner_1"),
            &["busyHints.rules", "Runner_1", "lowercase letters", "40"],
        ),
        (
            "a name that is too long",
            named(&"x".repeat(41)),
            &["busyHints.rules", "40 characters"],
        ),
        (
            "two rules with the same name",
            rules(&[
                &format!("name: one, podSelector: {{matchLabels: {{a: b}}}}, {valid_states}"),
                &format!("name: one, podSelector: {{matchLabels: {{a: c}}}}, {valid_states}"),
            ]),
            &["busyHints.rules", "duplicate rule name \"one\""],
        ),
        (
            "an empty selector",
            selecting("{}"),
            &[
                "busyHints.rules",
                "rule one",
                "podSelector is empty",
                "every pod",
            ],
        ),
        (
            "a selector with only empty lists",
            selecting("{matchLabels: {}, matchExpressions: []}"),
            &["rule one", "podSelector is empty"],
        ),
        (
            "a zero maxBusy",
            with("maxBusy: 0s"),
            &["rule one", "maxBusy", "greater than 0s", "120h"],
        ),
        (
            "too long a maxBusy",
            with("maxBusy: 121h"),
            &["rule one", "maxBusy", "at most 120h"],
        ),
        (
            "DeleteOwner without an owner",
            with("eviction: {idle: DeleteOwner}"),
            &[
                "rule one",
                "eviction.idle",
                "DeleteOwner",
                "requires owner to be set",
            ],
        ),
        (
            "DeleteOwner with an indirect owner, which can have other pods",
            with(
                "owner: {group: g, kind: K, through: {group: g, kind: T}}, eviction: {idle: DeleteOwner}",
            ),
            &["rule one", "eviction.idle", "DeleteOwner", "through"],
        ),
    ];
    assert_errors(table);
}

#[test]
fn invalid_selector_or_owner_error_includes_key_and_fix() {
    let with = |rest: &str| busy_when("true", &format!(", {rest}"));
    let selecting = |expression: &str| {
        let selector = format!("podSelector: {{matchExpressions: [{{{expression}}}]}}");
        rules(&[&format!(
            "name: one, {selector}, states: [{{state: Busy, when: 'true'}}]"
        )])
    };
    let table: &[ErrorCase<'_>] = &[
        (
            "an operator that does not exist",
            selecting("key: a, operator: Is, values: [b]"),
            &[
                "busyHints.rules",
                "rule one",
                "podSelector",
                "\"Is\"",
                "NotIn",
            ],
        ),
        (
            "Exists with values",
            selecting("key: tier, operator: Exists, values: [b]"),
            &["rule one", "podSelector", "tier", "Exists", "values"],
        ),
        (
            "In with an empty list of values",
            selecting("key: tier, operator: In, values: []"),
            &["rule one", "podSelector", "tier", "In", "no values"],
        ),
        (
            "NotIn without values",
            selecting("key: tier, operator: NotIn"),
            &["rule one", "podSelector", "tier", "NotIn", "values"],
        ),
        (
            "an owner without a kind",
            with("owner: {group: g}"),
            &["kind"],
        ),
        (
            "an owner of an empty kind",
            with("owner: {group: g, kind: ''}"),
            &["rule one", "owner.kind", "empty"],
        ),
        (
            "an empty owner.through.kind",
            with("owner: {group: g, kind: K, through: {group: g, kind: ''}}"),
            &["rule one", "owner.through.kind", "empty"],
        ),
        (
            "a field path with an empty segment",
            with("owner: {group: g, kind: K, jobFields: [status..job]}"),
            &["rule one", "owner.jobFields", "status..job", "status.jobId"],
        ),
        (
            "an empty label",
            with("linkedPods: {labelKey: ''}"),
            &["rule one", "linkedPods.labelKey"],
        ),
        (
            "an invalid label key",
            with("linkedPods: {labelKey: runner pod}"),
            &["rule one", "linkedPods.labelKey", "runner pod", "label"],
        ),
    ];
    assert_errors(table);
}

#[test]
fn expression_error_includes_rule_state_and_position() {
    let table: &[(&str, &str, &str, &str)] = &[
        (
            "invalid CEL syntax",
            "pod.status.phase ==",
            "",
            "rule one: states[0] (Busy): line 1, column",
        ),
        (
            "owner is read, but the rule has no owner",
            "true && owner.status.busy",
            "",
            "rule one: states[0] (Busy): line 1, column 9: unknown variable owner; available variables: pod, now",
        ),
        (
            "linked is read, but the rule has no linkedPods",
            "linked.size() > 0",
            ", owner: {group: g, kind: K}",
            "rule one: states[0] (Busy): line 1, column 1: unknown variable linked; available variables: pod, owner, now",
        ),
        (
            "a function that does not exist",
            "pod.a.endswith('x')",
            "",
            "rule one: states[0] (Busy): line 1, column 7: unknown function endswith",
        ),
        (
            "a string constant",
            "'busy'",
            "",
            "rule one: states[0] (Busy): expression is a constant that is not a boolean",
        ),
    ];
    for (name, expression, rest, expected) in table {
        let error = parse(&busy_when(expression, rest))
            .map(|_| ())
            .expect_err(name)
            .to_string();
        assert!(
            error.contains("invalid configuration config.yaml: busyHints.rules: "),
            "{name}: {error}"
        );
        assert!(error.contains(expected), "{name}: {error}");
    }
    let invalid_second_rule = rules(&[
        "name: one, podSelector: {matchLabels: {a: b}}, states: [{state: Busy, when: 'true'}]",
        "name: two, podSelector: {matchLabels: {a: c}}, states: [{state: Done, when: 'true'}, {state: Idle, when: '1 +'}]",
    ]);
    let error = parse(&invalid_second_rule).unwrap_err().to_string();
    assert!(
        error.contains("rule two: states[1] (Idle): line 1, column"),
        "{error}"
    );
}

#[test]
fn invalid_recovery_keys_are_rejected() {
    let table = [
        (
            "related: {group: '', kind: Secret}",
            "related.kind cannot be Secret",
        ),
        (
            "related: {group: a.io, kind: ''}",
            "related.kind must not be empty",
        ),
        (
            "related: {group: a.io, kind: A, namespace: '*'}",
            "related.namespace is not a valid",
        ),
        ("waitFor: StatefulSet", "requires owner"),
        (
            "waitFor: Recovery, owner: {group: a.io, kind: A}, eviction: {idle: DeleteOwner}",
            "requires waitFor: Job",
        ),
        (
            "states: [{state: Busy, when: 'true', message: ''}]",
            "must be one line",
        ),
        (
            "states: [{state: Busy, when: 'related.size() > 0'}]",
            "unknown variable related",
        ),
    ];
    for (keys, expected) in table {
        let states = if keys.starts_with("states") {
            ""
        } else {
            ", states: [{state: Busy, when: 'true'}]"
        };
        let text = format!(
            "{{enabled: true, rules: [{{name: a, podSelector: {{matchLabels: {{a: b}}}}, {keys}{states}}}]}}"
        );
        let (_, error) = serde_saphyr::from_str::<BusyHints>(&text)
            .unwrap()
            .compile()
            .unwrap_err();
        assert!(error.contains(expected), "{keys}: {error}");
    }
}

#[test]
fn earlier_rule_hides_member_rule_and_its_related_fields_are_checked() {
    let config = crate::testing::config_with_rules(concat!(
        "- {name: a, podSelector: {matchLabels: {a: b}}, related: {group: batch, kind: Job},",
        " states: [{state: Busy, when: 'related.exists(j, has(j.status.activ))'}]}\n",
        include_str!("../../../../../charts/belay/files/presets/statefulsets.yaml")
    ));
    let rules = config.busy_hints.member_rules();
    assert_eq!(
        rules.find("db", &BTreeMap::new()).map(|rule| rule.max_busy),
        Some(Duration::from_mins(30))
    );
    assert_eq!(rules.find("db", &[("a".into(), "b".into())].into()), None);
    let mistakes = config.mistakes(&crate::Schemas::built_in());
    assert!(
        matches!(&mistakes[..], [only] if only.problem.contains("did you mean active?")),
        "{mistakes:?}"
    );
}
