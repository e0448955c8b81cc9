//! Checks that each non-fatal mistake is reported, and that valid rules report none.

use serde_json::{Value, json};

use super::*;
use crate::testing;

fn mistakes(rule_patch: &Value, schemas: &Schemas) -> Vec<String> {
    let mut rule = json!({
        "name": "one", "podSelector": {"matchLabels": {"app": "press"}}, "states": [{"state": "Busy", "when": "true"}],
        "owner": {"group": "batch", "kind": "Job"}, "linkedPods": {"labelKey": "of"},
    });
    json_patch::merge(&mut rule, rule_patch);
    let config = testing::config(&format!(
        "busyHints: {}",
        json!({"enabled": true, "rules": [rule]})
    ));
    config
        .mistakes(schemas)
        .iter()
        .map(ToString::to_string)
        .collect()
}

fn when(expression: &str) -> Value {
    json!({"states": [{"state": "Busy", "when": expression}]})
}

#[test]
fn faulty_rule_parses_and_reports_one_mistake() {
    let table = [
        (
            when("has(pod.stauts) && pod.stauts.phase == 'Running'"),
            "rule one: states[0] (Busy): pod has no field stauts; did you mean status?",
        ),
        (
            when("pod.status.conditions.exists(c, c.typ == 'Ready')"),
            "c has no field typ; did you mean type?",
        ),
        (
            when("linked.exists(p, has(p.spec.nodename))"),
            "did you mean nodeName?",
        ),
        (
            when("pod.spec.containers[0].picture == ''"),
            "pod.spec.containers[…] has no field picture",
        ),
        (
            when("pod.spec.containers.name == 'a'"),
            "pod.spec.containers is a list",
        ),
        (
            when("has(pod.labels)"),
            "valid fields: apiVersion, kind, metadata, spec, status",
        ),
        (when("owner.status.activ > 0"), "did you mean active?"),
        (
            when("pod.metadata.name"),
            "pod.metadata.name is a string, but must be a boolean",
        ),
        (
            when("has(pod.spec) && pod.metadata.labels['busy']"),
            "is a string, but must be a boolean",
        ),
        (
            when("pod.status.conditions.filter(c, c.type == 'Ready')[0].stauts == 'True'"),
            "did you mean status?",
        ),
        (
            when("has(pod.metadata.labels.busy) ? pod.metadata.labels.busy : false"),
            "is a string, but must be a boolean",
        ),
        (
            when("'runner' in pod.spec.containers"),
            "a string and an object",
        ),
        (
            when("pod.status.phase in 'Running'"),
            "must be a list or map",
        ),
        (
            when("pod.status.conditions['Ready'].status == 'True'"),
            "exists()",
        ),
        (when("duration(600) > duration('1s')"), "requires a string"),
        (
            when("now.getHours('Europe/Berlin') > 8"),
            "does not support a time zone",
        ),
        (
            when("has(owner.status.running) ? owner.status.active > 0 : false"),
            "no field running",
        ),
        (when("has(pod.spec.newer)"), "'newer' in pod.spec"),
        (
            when("has(owner.status) == false || has(owner.status.running)"),
            "no field running",
        ),
        (
            json!({"owner": {"group": "apps", "kind": "Statefulset"}}),
            "group \"apps\", kind StatefulSet",
        ),
        (
            json!({"owner": {"group": "apps"}}),
            "group \"batch\", kind Job",
        ),
        (when("linked.size()"), "is a number, but must be a boolean"),
        (
            when("linked.filter(p, true)"),
            "is a list, but must be a boolean",
        ),
        (
            when("linked.exists(p, p.status.phase)"),
            "p.status.phase is a string",
        ),
        (when("pod.metadata.labels.busy == true"), "check the quotes"),
        (when("pod.metadata.annotations['jobs'] > 0"), "int()"),
        (
            when("now - pod.status.startTime < duration('1h')"),
            "timestamp()",
        ),
        (
            when("now - timestamp(pod.status.startTime) < duration('10 min')"),
            "\"10 min\" is not a valid duration",
        ),
        (
            when("duration('1h 30m') > duration('1h')"),
            "\"1h 30m\" is not a valid duration",
        ),
        (
            when("now < timestamp('2027-01-01')"),
            "is not a valid timestamp",
        ),
        (
            when("pod.metadata.name.matches('*-job')"),
            "is not a valid regular expression",
        ),
        (
            json!({"podSelector": {"matchExpresions": []}}),
            "unknown key matchExpresions",
        ),
        (
            json!({"podSelector": {"matchExpressions": [{"key": "a", "operator": "Exists", "value": "b"}]}}),
            "unknown key value",
        ),
        (
            json!({"podSelector": {"matchLabels": {"app": "press line"}}}),
            "\"press line\" is not a valid label value",
        ),
        (
            json!({"podSelector": {"matchLabels": {"a/b/c": "d"}}}),
            "\"a/b/c\" is not a valid label key",
        ),
        (
            json!({"owner": {"group": "apps/v1"}}),
            "without its version",
        ),
        (
            json!({"owner": {"kind": "statefulset"}}),
            "such as StatefulSet",
        ),
        (
            json!({"namespaces": ["team-*"]}),
            "patterns are not supported",
        ),
        (json!({"namespaces": ["kube-system"]}), "is excluded"),
    ];
    let schemas = Schemas::built_in();
    for (rule_patch, expected) in table {
        let reported = mistakes(&rule_patch, &schemas);
        assert!(
            matches!(&reported[..], [only] if only.contains(expected)),
            "{rule_patch}: {reported:?}"
        );
    }
}

#[test]
fn plausible_expressions_report_no_mistakes() {
    let schemas = Schemas::built_in();
    for expression in [
        "has(pod.metadata.labels.anything) && int(pod.metadata.labels.anything) > 0.5",
        "pod.metadata.annotations.exists(key, key.startsWith('job/'))",
        "pod.status.containerStatuses.exists_one(pod, pod.ready && has(pod.state.running))",
        "pod.spec.containers.map(c, c.name).all(name, name.matches('^job-[0-9]+$'))",
        "pod.spec.containers[0].livenessProbe.httpGet.port == 80",
        "has(owner.status.newer) || !has(owner.status.completionTime)",
        "has(owner.status.newer) ? owner.status.newer > 0 : owner.status.active > 0",
        "has(owner.status.active) ? owner.status.active > 0 : has(owner.status.newer)",
        "'runner' in pod.spec.containers.map(c, c.name) && 'a' in pod.metadata.finalizers",
        "'newer' in pod.spec && pod.spec['newer'].on",
        "timestamp(pod.status.startTime) + duration('1h30m') > now && now.getHours() < 18",
        "has(owner.spec.suspend) ? !owner.spec.suspend : owner.status.active != null",
        "pod.status.phase in ['Running'] && type(pod.spec.priority) == int",
    ] {
        assert_eq!(
            mistakes(&when(expression), &schemas),
            [""; 0],
            "{expression}"
        );
    }
}

#[test]
fn custom_owner_fields_are_checked_if_schema_is_known() {
    let mut with_worker = Schemas::built_in();
    let status = json!({"type": "object", "properties": {"task": {"type": "string"},
        "free": {"type": "object", "properties": {}, "x-kubernetes-preserve-unknown-fields": true}}});
    let worker = json!({"type": "object", "x-kubernetes-group-version-kind": [{"group": "ci.example", "kind": "Worker"}],
        "properties": {"status": {"allOf": [{"$ref": "#/components/schemas/status"}]}}});
    with_worker.add(
        &GroupKind::new("ci.example", "Worker"),
        json!({"components": {"schemas": {"w": worker, "status": status}}}),
    );
    // The number of mistakes without the owner's schema, and with it.
    let table = [
        (
            "has(owner.status.task) && has(owner.status.free.form)",
            0,
            0,
        ),
        ("has(owner.status.jobId)", 0, 1),
        (
            "has(owner.status.jobId) || has(owner.status.runId) || has(owner.status.task)",
            0,
            0,
        ),
        ("has(owner.status.tsak) || has(owner.status.task)", 0, 1),
        ("!has(owner.status) || !has(owner.status.jobId)", 0, 1),
        ("has(owner.metadata.lables)", 1, 1),
    ];
    for (expression, without_schema, with_schema) in table {
        let mut rule = when(expression);
        rule["owner"] = json!({"group": "ci.example", "kind": "Worker"});
        let counts =
            [&Schemas::built_in(), &with_worker].map(|schemas| mistakes(&rule, schemas).len());
        assert_eq!(counts, [without_schema, with_schema], "{expression}");
    }
}
