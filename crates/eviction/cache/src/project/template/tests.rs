use belay_holds::policy::annotation_error;
use belay_holds::view::DeploymentView;
use serde_json::{Value, json};

fn project(metadata: &Value, template: &Value) -> DeploymentView {
    let deployment = json!({"metadata": metadata, "spec": {"template": template}});
    crate::project::deployment(&serde_json::from_value(deployment).unwrap())
}

#[test]
fn detects_a_missing_hook_or_probe() {
    let table = [
        (json!({}), (false, false)),
        (
            json!({"containers": [{"lifecycle": {"postStart": {}}, "livenessProbe": {}}]}),
            (true, true),
        ),
        (
            json!({"containers": [{"lifecycle": {"preStop": {"sleep": {"seconds": 5}}}}]}),
            (false, true),
        ),
        (
            json!({"containers": [{"readinessProbe": {"tcpSocket": {"port": 80}}}]}),
            (true, false),
        ),
        (json!({"containers": [{"startupProbe": {}}]}), (true, false)),
        (
            json!({"containers": [{}], "readinessGates": [{"conditionType": "example.com/ready"}]}),
            (true, false),
        ),
    ];
    for (spec, expected) in table {
        let template = project(&json!({}), &json!({"spec": spec})).template;
        assert_eq!(
            (template.lacks_pre_stop_hook, template.lacks_readiness_probe),
            expected,
            "{spec}"
        );
    }
}

#[test]
fn probes_declare_the_startup_of_the_slowest_container() {
    let table = [
        (json!([{}]), 0),
        (json!([{"readinessProbe": {}}]), 30),
        (
            json!([{"readinessProbe": {}}, {"livenessProbe": {"initialDelaySeconds": 120}}]),
            150,
        ),
        (
            json!([{"startupProbe": {"periodSeconds": 5, "failureThreshold": 60}, "readinessProbe": {}}]),
            330,
        ),
        (
            json!([{"startupProbe": {"failureThreshold": i32::MAX}}]),
            i32::MAX.unsigned_abs(),
        ),
    ];
    for (containers, expected) in table {
        let template = project(&json!({}), &json!({"spec": {"containers": containers}})).template;
        assert_eq!(template.declared_startup_seconds, expected, "{containers}");
    }
}

#[test]
fn only_a_sleep_in_every_serving_container_delays_the_stop() {
    let server =
        |hook: &Value| json!({"ports": [{"containerPort": 80}], "lifecycle": {"preStop": hook}});
    let exec = |command: &[&str]| server(&json!({"exec": {"command": command}}));
    let sleep = json!({"sleep": {"seconds": 5}});
    let table = [
        (json!([server(&sleep), {}]), true),
        (json!([exec(&["sleep", "5"])]), true),
        (
            json!([exec(&["/bin/sh", "-c", "/bin/sleep 5; nginx -s quit"])]),
            true,
        ),
        (
            json!([exec(&["/bin/sh", "-c", "nginx -s quit; sleep 5"])]),
            false,
        ),
        (json!([server(&json!({"httpGet": {"port": 80}}))]), false),
        (json!([server(&json!({"sleep": {"seconds": 0}}))]), false),
        (json!([server(&sleep), {"readinessProbe": {}}]), false),
        (json!([{}, {"lifecycle": {"preStop": sleep}}]), false),
    ];
    for (containers, is_delayed) in table {
        let template = project(&json!({}), &json!({"spec": {"containers": containers}})).template;
        assert_eq!(!template.lacks_pre_stop_hook, is_delayed, "{containers}");
    }
}

#[test]
fn self_affinity_selects_the_templates_labels_on_the_same_node() {
    let (own, other) = (
        json!({"matchLabels": {"group": "a"}}),
        json!({"matchLabels": {"group": "b"}}),
    );
    let host = "kubernetes.io/hostname";
    let table = [
        (json!({"topologyKey": host, "labelSelector": own}), true),
        (json!({"topologyKey": host, "labelSelector": other}), false),
        (json!({"topologyKey": host}), false),
        (
            json!({"topologyKey": "topology.kubernetes.io/zone", "labelSelector": own}),
            false,
        ),
        (
            json!({"topologyKey": host, "labelSelector": own, "namespaces": ["other"]}),
            false,
        ),
        (
            json!({"topologyKey": host, "labelSelector": own, "matchLabelKeys": ["pod-template-hash"]}),
            false,
        ),
    ];
    for (term, expected) in table {
        let affinity =
            json!({"podAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}});
        let template =
            json!({"metadata": {"labels": {"group": "a"}}, "spec": {"affinity": affinity}});
        assert_eq!(
            project(&json!({}), &template).template.has_self_affinity,
            expected,
            "{term}"
        );
    }
}

#[test]
fn pod_is_pinned_only_if_no_other_node_can_match() {
    let affinity = |terms: &[Value]| {
        json!({"affinity": {"nodeAffinity": {
            "requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": terms}
        }}})
    };
    let hostname = |operator: &str, nodes: &[&str]| json!({"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": operator, "values": nodes}]});
    let by_name =
        json!({"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["a"]}]});
    let by_pool = json!({"matchExpressions": [{"key": "pool", "operator": "In", "values": ["a"]}]});
    let table = [
        (json!({}), false),
        (json!({"nodeName": "a"}), true),
        (
            json!({"nodeSelector": {"kubernetes.io/hostname": "a"}}),
            true,
        ),
        (json!({"nodeSelector": {"pool": "a"}}), false),
        (affinity(&[hostname("In", &["a"]), by_name]), true),
        (affinity(&[hostname("In", &["a", "b"])]), false),
        (
            affinity(&[hostname("In", &["a"]), hostname("In", &["b"])]),
            false,
        ),
        (affinity(&[hostname("In", &["a"]), by_pool]), false),
        (affinity(&[hostname("NotIn", &["a"])]), false),
    ];
    for (spec, expected) in table {
        assert_eq!(
            project(&json!({}), &json!({"spec": spec}))
                .template
                .is_pinned_to_node,
            expected,
            "{spec}"
        );
    }
}

#[test]
fn reports_a_misplaced_or_misspelled_opt_in() {
    let (opt_in, none) = (json!({"belay.dev/handover": "Auto"}), json!({}));
    let annotated = |key: &str, value: &str| json!({"annotations": {key: value}});
    let table = [
        (
            json!({"labels": opt_in}),
            none.clone(),
            Some("the label belay.dev/handover"),
        ),
        (
            none.clone(),
            json!({"annotations": opt_in}),
            Some("the pod template annotation belay.dev/handover"),
        ),
        (
            none.clone(),
            json!({"labels": opt_in}),
            Some("the pod template label belay.dev/handover"),
        ),
        (
            annotated("belay.io/handover", "Restart"),
            none.clone(),
            Some("the annotation belay.io/handover"),
        ),
        (
            annotated("belay.dev/handovers", "scale"),
            none.clone(),
            Some("the annotation belay.dev/handovers"),
        ),
        (annotated("belay.dev/handovers", "[]"), none.clone(), None),
        (annotated("example.com/mode", "Auto"), none, None),
        (
            json!({"annotations": opt_in}),
            json!({"annotations": opt_in}),
            None,
        ),
    ];
    for (metadata, template, expected) in table {
        let error = annotation_error(&project(&metadata, &json!({"metadata": template})));
        assert_eq!(
            error
                .as_deref()
                .and_then(|error| error.split(" of ").next()),
            expected,
            "{metadata} {template}"
        );
    }
}

#[test]
fn pod_template_can_only_opt_out() {
    for (value, expected) in [
        ("Off", Some("Off")),
        ("false", Some("false")),
        ("Auto", None),
    ] {
        let template = serde_json::json!({"annotations": {"belay.dev/handover": value}});
        let template = serde_json::from_value(template).unwrap();
        assert_eq!(super::handover(&<_>::default(), &template), expected);
    }
}
