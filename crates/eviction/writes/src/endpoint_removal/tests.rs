use super::*;

const NOW: Timestamp = Timestamp::constant(100, 0);
const STARTED: &str = "1970-01-01T00:00:10Z";

fn pod(spec: &Value, conditions: &Value) -> Pod {
    let pod = json!({
        "metadata": {},
        "spec": spec,
        "status": {"conditions": conditions},
    });
    serde_json::from_value(pod).unwrap()
}

#[test]
fn any_hook_or_readiness_gate_leaves_the_removal_to_the_pod() {
    let plain = json!({"name": "web", "lifecycle": {"postStart": {"sleep": {"seconds": 1}}}});
    let hooked =
        json!({"name": "proxy", "lifecycle": {"preStop": {"exec": {"command": ["quit"]}}}});
    let gate = json!({"conditionType": "target-health"});
    for (spec, expected) in [
        (json!({"containers": [plain], "readinessGates": []}), false),
        (json!({"containers": [plain, hooked]}), true),
        (
            json!({"containers": [plain], "initContainers": [hooked]}),
            true,
        ),
        (
            json!({"containers": [plain], "readinessGates": [gate]}),
            true,
        ),
    ] {
        assert_eq!(
            controls_own_removal(&pod(&spec, &json!([]))),
            expected,
            "{spec}"
        );
    }
}

#[test]
fn pod_leaves_only_services_that_reach_its_replacement() {
    let template: BTreeMap<String, String> =
        serde_json::from_value(json!({"app": "web", "tier": "front"})).unwrap();
    let mut labels = template.clone();
    labels.insert("role".into(), "leader".into());

    let leader = json!({"selector": {"role": "leader"}});
    let web = json!({"selector": {"app": "web"}, "internalTrafficPolicy": "Cluster"});
    let internal = json!({"selector": {"tier": "front"}, "internalTrafficPolicy": "Local"});
    let external = json!({"selector": {"app": "web"}, "externalTrafficPolicy": "Local"});
    let other =
        json!({"selector": {"app": "web", "tier": "back"}, "internalTrafficPolicy": "Local"});
    for (services, expected) in [
        (json!([]), false),
        (json!([{}, other]), false),
        (json!([web, other]), true),
        (json!([web, internal]), false),
        (json!([external]), false),
        (json!([web, leader]), false),
    ] {
        let specs: Vec<ServiceSpec> = serde_json::from_value(services.clone()).unwrap();
        assert_eq!(
            can_leave_services(&labels, &template, &specs),
            expected,
            "{services}"
        );
    }
}

#[test]
fn only_a_ready_pod_is_made_unready_and_only_that_is_reverted() {
    struct Case {
        ready: (&'static str, Option<&'static str>),
        containers_ready: &'static str,
        /// The value of `is_ready` that causes a write.
        written: Option<bool>,
    }
    let own = ("False", Some(UNREADY_REASON));
    let table = [
        Case {
            ready: ("True", None),
            containers_ready: "True",
            written: Some(false),
        },
        Case {
            ready: own,
            containers_ready: "True",
            written: Some(true),
        },
        Case {
            ready: own,
            containers_ready: "False",
            written: None,
        },
        // The node lifecycle controller changes only the condition `Ready`.
        Case {
            ready: ("False", None),
            containers_ready: "True",
            written: None,
        },
    ];

    for case in table {
        let (status, reason) = case.ready;
        let conditions = json!([
            {"type": "Ready", "status": status, "reason": reason},
            {"type": "ContainersReady", "status": case.containers_ready, "lastTransitionTime": STARTED},
        ]);
        let pod = pod(&json!({"containers": []}), &conditions);
        for (is_ready, status, time) in [
            (false, "False", "1970-01-01T00:01:40Z"),
            (true, "True", STARTED),
        ] {
            let patch = ready_patch(&pod, is_ready, NOW);
            assert_eq!(
                patch.is_some(),
                case.written == Some(is_ready),
                "{conditions}"
            );
            if let Some(patch) = patch {
                let written = &patch["status"]["conditions"][0];
                assert_eq!(written["status"], status);
                assert_eq!(written["lastTransitionTime"], time);
            }
        }
    }
}
