//! Tests that only the fields that a rule reads are retained.

use proptest::prelude::*;
use serde_json::{Value as Json, json};

use super::evaluation::texts;
use super::objects;
use crate::expression::{Expression, Inputs};
use crate::testing::{preset_rule, preset_rules, rule_of};
use crate::{Fields, OwnerRule, Rule, RuleSpec, State};
use belay_testing::{START, runner};

const ALL: [&str; 4] = ["pod", "owner", "linked", "now"];

/// Returns a rule with one expression that can read every variable.
fn rule(text: &str) -> Result<Rule, crate::RuleError> {
    let owner = OwnerRule {
        kind: crate::testing::runner_kind(),
        through: None,
        job_fields: Vec::new(),
    };
    let spec = rule_of(&[(State::Busy, text)]);
    Rule::compile(RuleSpec {
        owner: Some(owner),
        linked_label: Some("of".into()),
        ..spec
    })
}

fn pod() -> Json {
    json!({
        "metadata": {
            "name": "w", "labels": {"app": "ci", "tier": "x"}, "annotations": {"secret": "s"},
            "deletionTimestamp": "2026-11-30T14:00:00Z",
        },
        "spec": {"containers": [{"name": "a", "image": "i", "env": [{"name": "TOKEN", "value": "t"}]}, {"name": "b"}]},
        "status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True", "reason": "r"}], "ip": "10.0.0.1"},
    })
}

#[test]
fn retains_only_fields_that_are_read() {
    let full_pod = pod();
    let containers = &full_pod["spec"]["containers"];
    for (text, expected) in [
        ("true", json!({})),
        ("owner.status.phase == 'Running'", json!({})),
        (
            "pod.status.phase == 'Running'",
            json!({"status": {"phase": "Running"}}),
        ),
        (
            "pod['status']['phase'] == 'Running'",
            json!({"status": {"phase": "Running"}}),
        ),
        // `has` retains only the presence of a value.
        ("has(pod.spec)", json!({"spec": {}})),
        (
            "has(pod.metadata.labels)",
            json!({"metadata": {"labels": {}}}),
        ),
        (
            "has(pod.spec.containers)",
            json!({"spec": {"containers": []}}),
        ),
        ("has(pod.metadata.absent)", json!({"metadata": {}})),
        (
            "has(pod.status) && has(pod.status.phase)",
            json!({"status": {"phase": "Running"}}),
        ),
        // A dynamic lookup retains the entire map. A literal key is treated as a field.
        (
            "'app' in pod.metadata.labels",
            json!({"metadata": {"labels": {"app": "ci", "tier": "x"}}}),
        ),
        (
            "pod.metadata.labels['app'] == 'ci'",
            json!({"metadata": {"labels": {"app": "ci"}}}),
        ),
        (
            "pod.metadata.labels[pod.metadata.name] == 'ci'",
            json!({"metadata": {"name": "w", "labels": {"app": "ci", "tier": "x"}}}),
        ),
        // The selected fields are retained in each list element.
        (
            "pod.spec.containers.exists(c, c.name == 'a')",
            json!({"spec": {"containers": [{"name": "a"}, {"name": "b"}]}}),
        ),
        (
            "pod.spec.containers[0].name == 'a'",
            json!({"spec": {"containers": [{"name": "a"}, {"name": "b"}]}}),
        ),
        (
            "pod.spec.containers.exists(c, has(c.env))",
            json!({"spec": {"containers": [{"env": []}, {}]}}),
        ),
        (
            "pod.spec.containers.exists(c, c.env.exists(e, e.name == 'TOKEN'))",
            json!({"spec": {"containers": [{"env": [{"name": "TOKEN"}]}, {}]}}),
        ),
        (
            "pod.spec.containers.map(c, c.name) == ['a', 'b']",
            json!({"spec": {"containers": [{"name": "a"}, {"name": "b"}]}}),
        ),
        // Only the number of elements is retained.
        (
            "pod.spec.containers.size() > 1",
            json!({"spec": {"containers": [{}, {}]}}),
        ),
        (
            "size(pod.spec.containers) > 1",
            json!({"spec": {"containers": [{}, {}]}}),
        ),
        (
            "pod.spec.containers.exists(c, true)",
            json!({"spec": {"containers": [{}, {}]}}),
        ),
        // A value that is used as a whole is retained entirely.
        (
            "pod.spec.containers.filter(c, c.name == 'a').size() == 1",
            json!({"spec": {"containers": containers}}),
        ),
        (
            "pod.spec.containers == []",
            json!({"spec": {"containers": containers}}),
        ),
        (
            "pod.spec.containers.exists(c, c == pod.spec)",
            json!({"spec": full_pod["spec"]}),
        ),
        // Iterating over a map retains its keys.
        (
            "pod.metadata.labels.exists(key, key == 'app')",
            json!({"metadata": {"labels": {"app": "ci", "tier": "x"}}}),
        ),
        (
            "pod.metadata.labels.all(key, true)",
            json!({"metadata": {"labels": {"app": "ci", "tier": "x"}}}),
        ),
        (
            "pod.metadata.labels.size() == 2",
            json!({"metadata": {"labels": {"app": "ci", "tier": "x"}}}),
        ),
        // A comprehension variable shadows any other variable with its name.
        ("owner.list.exists(pod, pod.spec)", json!({})),
        (
            "pod.spec.containers.exists(pod, pod.name == 'a') && pod.status.ip == ''",
            json!({
                "spec": {"containers": [{"name": "a"}, {"name": "b"}]}, "status": {"ip": "10.0.0.1"}
            }),
        ),
        (
            "(pod.status.ip == '' ? pod.metadata : pod.status).phase == 'x'",
            json!({"metadata": full_pod["metadata"], "status": full_pod["status"]}),
        ),
        ("pod == owner", full_pod.clone()),
        ("[pod].exists(p, p.x == 1)", full_pod.clone()),
    ] {
        let kept = rule(text)
            .unwrap_or_else(|error| panic!("{error}"))
            .pod_fields
            .project(&full_pod);
        assert_eq!(kept, expected, "{text}");
    }
}

#[test]
fn retains_owner_job_fields_and_linked_pod_fields() {
    let rule = Rule::compile(preset_rule("arc-runner")).unwrap();
    let owner = json!({
        "metadata": {"name": "r", "deletionTimestamp": "2026-11-30T14:00:00Z", "labels": {"a": "b"}},
        "spec": {"githubConfigSecret": "s"},
        "status": {"phase": "Running", "ready": true, "jobId": "1", "jobRequestId": 2, "workflowRunId": 3, "jobDisplayName": "d"},
    });
    let expected = json!({
        "metadata": {"deletionTimestamp": "2026-11-30T14:00:00Z"},
        "status": {"phase": "Running", "ready": true, "jobId": "1", "jobRequestId": 2, "workflowRunId": 3},
    });
    assert_eq!(rule.owner_fields.project(&owner), expected);
    assert_eq!(rule.pod_fields.project(&pod()), json!({}));
    // The rule only counts linked pods.
    assert_eq!(rule.linked_fields.project(&pod()), json!({}));

    let project_linked = |text: &str| {
        super::fields::rule(text)
            .unwrap()
            .linked_fields
            .project(&pod())
    };
    assert_eq!(
        project_linked("linked.exists(p, p.status.phase == 'Running')"),
        json!({"status": {"phase": "Running"}})
    );
    assert_eq!(
        project_linked("linked[0].metadata.name == 'w'"),
        json!({"metadata": {"name": "w"}})
    );
    assert_eq!(project_linked("linked.map(p, p) == []"), pod());
    assert_eq!(project_linked("pod in linked"), pod());
    assert_eq!(project_linked("pod.x"), json!({}));
}

#[test]
fn union_retains_fields_of_all_rules() {
    let pod_fields = |text: &str| rule(text).unwrap().pod_fields;
    let parts = [
        pod_fields("pod.status.phase == 'x'"),
        pod_fields("has(pod.status.conditions)"),
        pod_fields("pod.metadata.labels.exists(key, key == 'x')"),
        pod_fields("pod.metadata.labels['a'] == 'x'"),
        pod_fields("pod.spec.containers.exists(c, c.name == 'x')"),
    ];
    let kept = Fields::union(&parts).project(&pod());
    let expected = json!({
        "status": {"phase": "Running", "conditions": []},
        "metadata": {"labels": {"app": "ci", "tier": "x"}},
        "spec": {"containers": [{"name": "a"}, {"name": "b"}]},
    });
    assert_eq!(kept, expected);
    assert_eq!(Fields::union(&[]).project(&pod()), json!({}));
    assert_eq!(
        Fields::union([&parts[0], &Fields::All]).project(&pod()),
        pod()
    );
}

/// Expressions whose field accesses are hard to analyze.
const TRICKY: &[&str] = &[
    "has(pod.a) && has(pod.a.b)",
    "has(pod.a) || has(owner.a)",
    "has(pod.a) ? pod.b == owner.b : pod.a == owner.a",
    "pod.a == owner.a",
    "pod == owner",
    "pod.a in owner.b",
    "'a' in pod.b",
    "pod.a.exists(x, x.a == 'a')",
    "pod.a.exists(x, has(x.b))",
    "pod.a.all(x, x in owner.a)",
    "pod.a.exists(x, true)",
    "pod.a.all(x, false)",
    "pod.a.exists_one(x, x.b)",
    "pod.a.map(x, x.b).size() == 1",
    "pod.a.map(x, x.b) == owner.a.map(x, x.b)",
    "pod.a.map(x, has(x.b), x.a) == []",
    "pod.a.filter(x, x.a == 'a').exists(y, y.b == 'b')",
    "pod.a.filter(x, has(x.a)).size() == 1",
    "pod.a.filter(x, has(x.a))[0].b == 'b'",
    "pod.a.exists(x, x.exists(y, y == 'a'))",
    "pod.a.exists(x, x.exists(y, y.b == 'a'))",
    "pod.a.exists(x, pod.a[x] == 'a')",
    "pod.a.exists(x, owner.a.exists(y, x.b == y.b))",
    "pod.a.exists(pod, pod.b == 'a') || pod.b == 'a'",
    "pod.a.exists(owner, owner.b == 'a')",
    "owner.a.exists(pod, pod.b == 'a')",
    "pod.a.exists(x, owner.b.exists(x, x.a == 'a') && x.b == 'b')",
    "pod.a[0] == 'a'",
    "pod.a[0].b == 'b'",
    "pod.a['b'] == 'b'",
    "pod['a']['b'].a == 'b'",
    "pod.a[pod.b] == owner.a",
    "pod.a[0][0] == 1",
    "pod.a.size() == 2",
    "size(pod.a) == size(owner.a)",
    "pod.a.b.size() == 1",
    "pod.a != null",
    "{'x': pod.a}.x.b == 'a'",
    "[pod.a, owner.a].exists(x, x.b == 'b')",
    "[pod, owner].exists(x, has(x.a) && x.a == 'a')",
    "(has(pod.a) ? pod : owner).b == 'b'",
    "type(pod.a) == list",
    "type(pod.a) == map && pod.a.exists(x, x == 'b')",
    "string(pod.a) == 'a'",
    "pod.a + owner.a == ''",
    "(pod.a + owner.a).exists(x, x.b == 'a')",
    "pod.status.conditions.exists(c, c.type == 'a' && c.status == 'True')",
    "linked.exists(p, p.a == pod.a)",
    "linked.exists(p, p == pod)",
    "linked.size() > 1 && linked[1].a == 'a'",
    "linked.filter(p, has(p.a)).size() == 1",
    "linked.map(p, p.a) == [pod.a]",
    "pod in linked",
    "linked == [pod]",
    "linked.exists(linked, linked.a == 'a')",
];

fn expressions() -> impl Strategy<Value = String> {
    let presets = preset_rules()
        .into_iter()
        .flat_map(|rule| rule.states)
        .map(|(_, text)| text);
    let known: Vec<String> = presets
        .chain(TRICKY.iter().map(|text| (*text).to_owned()))
        .collect();
    prop_oneof![2 => prop::sample::select(known), 1 => texts()]
}

proptest! {
    #![proptest_config(runner(2500))]

    /// Dropping the unselected fields changes neither the result nor the error.
    #[test]
    fn projection_does_not_change_result(
        text in expressions(), pod in objects(), owner in objects(), linked in prop::collection::vec(objects(), 0..3),
    ) {
        let Ok(rule) = rule(&text) else { return Ok(()) };
        let expression = Expression::compile(&text, &ALL).expect("the rule compiled");
        let whole: Vec<&Json> = linked.iter().collect();
        let on_whole = expression.evaluate(&Inputs { pod: &pod, owner: Some(&owner), linked: &whole, now: START });

        let (pod, owner) = (rule.pod_fields.project(&pod), rule.owner_fields.project(&owner));
        let linked: Vec<Json> = linked.iter().map(|one| rule.linked_fields.project(one)).collect();
        let kept: Vec<&Json> = linked.iter().collect();
        let on_kept = expression.evaluate(&Inputs { pod: &pod, owner: Some(&owner), linked: &kept, now: START });
        prop_assert_eq!(on_kept, on_whole, "{} on {} {} {:?}", text, pod, owner, linked);
    }
}
