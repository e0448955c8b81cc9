//! Tests for rule validation and its errors.

use jiff::SignedDuration;

use crate::testing::{preset_rules, rule_of, runner_kind, worker_rule};
use crate::{OnIdle, OwnerRule, Rule, RuleError, RuleSpec, State};
use belay_holds::view::GroupKind;

fn modified_rule(modify: impl FnOnce(&mut RuleSpec)) -> RuleSpec {
    let mut spec = worker_rule();
    modify(&mut spec);
    spec
}

fn compile_result(spec: RuleSpec) -> String {
    Rule::compile(spec).map_or_else(|error| error.to_string(), |_| "accepted".to_owned())
}

#[test]
fn error_includes_rule_key_and_fix() {
    let span = |seconds: i64| SignedDuration::from_secs(seconds);
    let name = |name: &'static str| modified_rule(|spec| spec.name = name.into());
    let label = |key: &'static str| modified_rule(|spec| spec.linked_label = Some(key.into()));
    let job_field = |field: &'static str| {
        modified_rule(|spec| spec.owner.as_mut().unwrap().job_fields = vec![field.into()])
    };
    let bad_name = |name: &str| {
        format!(
            "invalid rule name {name:?}: must consist of lowercase letters, digits and '-', start and end with a \
             letter or digit, and be at most 40 characters"
        )
    };
    let bad_field = |field: &str| {
        format!(
            "rule worker: owner.jobFields entry {field:?} is not a valid field path, such as status.jobId"
        )
    };
    let bad_label =
        |key: &str| format!("rule worker: linkedPods.labelKey {key:?} is not a valid label key");
    let bad_max_busy =
        || "rule worker: maxBusy must be greater than 0s and at most 120h".to_owned();
    let long = "x".repeat(41);
    let table = [
        (modified_rule(|_| ()), "accepted".to_owned()),
        (name("a"), "accepted".to_owned()),
        (name("0-runner-9"), "accepted".to_owned()),
        (modified_rule(|spec| spec.name = long[..40].into()), "accepted".to_owned()),
        (modified_rule(|spec| spec.name.clone_from(&long)), bad_name(&long)),
        (name(""), bad_name("")),
        (name("Runner"), bad_name("Runner")),
        (name("a.b"), bad_name("a.b")),
        (name("-a"), bad_name("-a")),
        (name("a-"), bad_name("a-")),
        (name("\u{e4}"), bad_name("\u{e4}")),
        (
            modified_rule(|spec| spec.states.clear()),
            "rule worker: states must have 1 to 16 entries, but has 0".to_owned(),
        ),
        (modified_rule(|spec| spec.states = vec![(State::Busy, "true".into()); 16]), "accepted".to_owned()),
        (
            modified_rule(|spec| spec.states = vec![(State::Busy, "true".into()); 17]),
            "rule worker: states must have 1 to 16 entries, but has 17".to_owned(),
        ),
        (modified_rule(|spec| spec.max_busy = span(0)), bad_max_busy()),
        (modified_rule(|spec| spec.max_busy = span(-1)), bad_max_busy()),
        (modified_rule(|spec| spec.max_busy = span(120 * 3600)), "accepted".to_owned()),
        (modified_rule(|spec| spec.max_busy = span(120 * 3600 + 1)), bad_max_busy()),
        (label("runner-pod"), "accepted".to_owned()),
        (label("example.com/runner_pod.1"), "accepted".to_owned()),
        (label(""), bad_label("")),
        (label("runner pod"), bad_label("runner pod")),
        (label("/runner"), bad_label("/runner")),
        (label("example.com/"), bad_label("example.com/")),
        (label("a/b/c"), bad_label("a/b/c")),
        (label("-runner"), bad_label("-runner")),
        (label("Example.com/runner"), bad_label("Example.com/runner")),
        (label(&"x".repeat(64).leak()[..]), bad_label(&"x".repeat(64))),
        (job_field("status.jobId"), "accepted".to_owned()),
        (job_field("job"), "accepted".to_owned()),
        (job_field(""), bad_field("")),
        (job_field("status."), bad_field("status.")),
        (job_field(".status"), bad_field(".status")),
        (job_field("status..jobId"), bad_field("status..jobId")),
        (
            modified_rule(|spec| spec.owner.as_mut().unwrap().kind = GroupKind::new("ci.example", "")),
            "rule worker: owner.kind must not be empty".to_owned(),
        ),
        (
            modified_rule(|spec| spec.owner.as_mut().unwrap().through = Some(GroupKind::new("apps", ""))),
            "rule worker: owner.through.kind must not be empty".to_owned(),
        ),
        // The core group has no name.
        (
            modified_rule(|spec| spec.owner.as_mut().unwrap().kind = GroupKind::new("", "ReplicationController")),
            "accepted".to_owned(),
        ),
        (
            modified_rule(|spec| spec.states.push((State::Busy, "owner.x = 1".into()))),
            "rule worker: states[3] (Busy): line 1, column 9: invalid CEL at '= '".to_owned(),
        ),
        (
            modified_rule(|spec| spec.states.push((State::Idle, "pod.x &&\n  onwer.x".into()))),
            "rule worker: states[3] (Idle): line 2, column 3: unknown variable onwer; available variables: pod, \
             owner, linked, now"
                .to_owned(),
        ),
        (
            modified_rule(|spec| spec.linked_label = None),
            "rule worker: states[1] (Busy): line 1, column 1: unknown variable linked; available variables: pod, \
             owner, now"
                .to_owned(),
        ),
        (
            modified_rule(|spec| spec.owner = None),
            "rule worker: states[0] (Done): line 1, column 1: unknown variable owner; available variables: pod, \
             linked, now"
                .to_owned(),
        ),
    ];
    for (spec, expected) in table {
        assert_eq!(compile_result(spec.clone()), expected, "{spec:?}");
    }
}

#[test]
fn delete_owner_requires_direct_owner() {
    let deletes = |owner: Option<OwnerRule>| RuleSpec {
        owner,
        on_idle: OnIdle::DeleteOwner,
        ..rule_of(&[(State::Busy, "has(pod.x)")])
    };
    let owner = OwnerRule {
        kind: runner_kind(),
        through: None,
        job_fields: Vec::new(),
    };
    let indirect = OwnerRule {
        through: Some(GroupKind::new("apps", "StatefulSet")),
        ..owner.clone()
    };
    for (owner, expected) in [
        (
            None,
            "rule worker: eviction.idle is DeleteOwner, which requires owner to be set",
        ),
        (
            Some(indirect),
            "rule worker: eviction.idle cannot be DeleteOwner if owner.through is set, because an indirect owner may \
             have other pods",
        ),
        (Some(owner), "accepted"),
    ] {
        assert_eq!(compile_result(deletes(owner)), expected);
    }
}

#[test]
fn duplicate_rule_names_are_rejected() {
    let rules = |names: &[&str]| {
        let specs = names
            .iter()
            .map(|name| modified_rule(|spec| spec.name = (*name).into()))
            .collect();
        Rule::compile_all(specs).map(|rules| {
            rules
                .into_iter()
                .map(|rule| rule.spec.name)
                .collect::<Vec<_>>()
        })
    };
    assert_eq!(rules(&[]), Ok(Vec::new()));
    assert_eq!(
        rules(&["b", "a", "c"]),
        Ok(vec!["b".into(), "a".into(), "c".into()]),
        "the order is preserved"
    );
    assert_eq!(
        rules(&["a", "b", "a"]),
        Err(RuleError::Duplicate("a".into()))
    );
    assert_eq!(
        RuleError::Duplicate("a".into()).to_string(),
        "duplicate rule name \"a\""
    );
    // The first invalid rule is reported.
    assert!(matches!(rules(&["a", "B", "a"]), Err(RuleError::Name(name)) if name == "B"));
}

#[test]
fn the_presets_can_be_used_together() {
    let rules = Rule::compile_all(preset_rules()).unwrap();
    let names: Vec<_> = rules.iter().map(|rule| &*rule.spec.name).collect();
    let expected = [
        "agones-gameserver",
        "airflow-executor-task",
        "airflow-operator-task",
        "arc-runner",
        "arc-job",
        "argo-workflows-pod",
        "buildkite-job",
        "gitlab-runner-job",
        "jobs-pod",
        "spark-driver",
        "spark-executor",
        "tekton-taskrun",
    ];
    assert_eq!(names, expected);
}

#[test]
fn rule_reports_owner_kinds_and_use_of_time() {
    let rule = |spec| Rule::compile(spec).unwrap();
    let kind = runner_kind();
    assert_eq!(rule(worker_rule()).owner_kinds().next(), Some(&kind));
    let through = GroupKind::new("apps", "StatefulSet");
    let indirect =
        modified_rule(|spec| spec.owner.as_mut().unwrap().through = Some(through.clone()));
    assert_eq!(rule(indirect).owner_kinds().next(), Some(&through));
    let without_owner = rule(rule_of(&[(State::Busy, "true")]));
    assert_eq!(
        (
            without_owner.owner_kinds().next(),
            without_owner.reads_time()
        ),
        (None, false)
    );
    assert!(
        rule(rule_of(&[
            (State::Done, "has(pod.x)"),
            (State::Busy, "now > timestamp(pod.x)")
        ]))
        .reads_time()
    );
    assert!(
        !rule(rule_of(&[(
            State::Busy,
            "pod.now || pod.x.exists(now, now == 1)"
        )]))
        .reads_time()
    );
    assert_eq!(kind.to_string(), "Runner.ci.example");
    assert_eq!(GroupKind::new("", "Pod").to_string(), "Pod");
}
