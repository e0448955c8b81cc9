use serde_json::Value;

use super::*;
use crate::testing::Scene;
use crate::view::{IntOrPercent, Startup};
use belay_testing::after;

fn server() -> Value {
    json!({
        "metadata": {},
        "spec": {"terminationGracePeriodSeconds": 30, "containers": [{"ports": [{"containerPort": 80}]}]},
    })
}

fn patched(pod: &Value) -> Value {
    let sleep = Sleep {
        seconds: 5,
        template_grace_seconds: 30,
    };
    let operations = patch(&serde_json::from_value(pod.clone()).unwrap(), sleep);
    let mut pod = pod.clone();
    json_patch::patch(&mut pod, &operations).unwrap();
    pod
}

fn add_container(pod: &mut Value, container: Value) {
    pod["spec"]["containers"]
        .as_array_mut()
        .unwrap()
        .push(container);
}

#[test]
fn all_containers_get_the_sleep_and_the_grace_period_is_raised_once() {
    let sleep = json!({"sleep": {"seconds": 5}});
    let own_hook = json!({"exec": {"command": ["flush"]}});
    let mut pod = server();
    add_container(&mut pod, json!({"lifecycle": {"postStart": own_hook}}));

    let mut pod = patched(&pod);
    assert_eq!(patched(&pod), pod);

    // Another webhook adds a sidecar, and the API server reinvokes Belay.
    add_container(&mut pod, json!({}));
    let pod = patched(&pod);

    let containers = pod["spec"]["containers"].as_array().unwrap();
    let hooks: Vec<_> = containers
        .iter()
        .map(|it| &it["lifecycle"]["preStop"])
        .collect();
    assert_eq!(hooks, [&sleep; 3]);
    assert_eq!(containers[1]["lifecycle"]["postStart"], own_hook);
    assert_eq!(pod["spec"]["terminationGracePeriodSeconds"], 35);
}

#[test]
fn removal_keeps_what_a_later_webhook_has_set() {
    let own_hook = json!({"exec": {"command": ["flush"]}});
    let merged_hook = json!({"exec": {"command": ["flush"]}, "sleep": {"seconds": 5}});
    for hook in [&own_hook, &merged_hook] {
        let mut pod = patched(&server());
        pod["spec"]["containers"][0]["lifecycle"]["preStop"] = hook.clone();
        pod["spec"]["terminationGracePeriodSeconds"] = json!(120);

        let pod = patched(&pod);
        assert_eq!(
            pod["spec"]["containers"][0]["lifecycle"]["preStop"],
            own_hook
        );
        assert_eq!(pod["spec"]["terminationGracePeriodSeconds"], 120);
        assert_eq!(pod["metadata"]["annotations"], json!({}));
    }
}

#[test]
fn annotation_that_was_copied_into_a_template_does_not_skip_the_raise() {
    let mut pod = server();
    pod["metadata"]["annotations"] = json!({PRE_STOP_SECONDS: "60"});
    let pod = patched(&pod);

    assert_eq!(pod["metadata"]["annotations"][PRE_STOP_SECONDS], "5");
    assert_eq!(pod["spec"]["terminationGracePeriodSeconds"], 35);
}

#[test]
fn pod_that_has_a_hook_or_must_exit_promptly_is_unchanged() {
    let specs = [
        json!({"terminationGracePeriodSeconds": 9}),
        json!({"hostNetwork": true}),
        json!({"containers": [{"image": "auto"}]}),
        json!({"resourceClaims": [{"name": "gpu"}]}),
        json!({"containers": [{"ports": [{"containerPort": 80, "hostPort": 80}]}]}),
        json!({"containers": [{"resources": {"limits": {"nvidia.com/gpu": "1"}}}]}),
        json!({"containers": [{"ports": [{}], "lifecycle": {"preStop": {"httpGet": {}}}}, {}]}),
    ];
    for spec in specs {
        let mut pod = server();
        json_patch::merge(&mut pod["spec"], &spec);
        assert_eq!(patched(&pod), pod, "{spec}");
    }
}

#[test]
fn workload_whose_slower_exit_could_do_harm_gets_no_sleep() {
    type Change = fn(&mut Scene);
    let table: [(&str, Change, Option<u32>); 10] = [
        ("an ordinary server", |_| {}, Some(5)),
        (
            "disabled",
            |scene| scene.settings().pre_stop_seconds = Some(0),
            None,
        ),
        (
            "the default policy",
            |scene| scene.settings().consent = Consent::Default,
            None,
        ),
        (
            "a hook in the template",
            |scene| scene.deployment.template.has_pre_stop_hook = true,
            None,
        ),
        (
            "Recreate",
            |scene| scene.deployment.strategy = Strategy::Recreate,
            None,
        ),
        (
            "a data store",
            |scene| scene.deployment.template.is_data_store = true,
            None,
        ),
        (
            "a writable volume",
            |scene| scene.deployment.template.has_writable_volume = true,
            None,
        ),
        (
            "no surge under the default policy",
            |scene| {
                scene.settings().consent = Consent::Default;
                scene.settings().pre_stop_seconds = Some(5);
                scene.deployment.strategy = Strategy::RollingUpdate {
                    max_surge: IntOrPercent::Int(0),
                    max_unavailable: IntOrPercent::Int(1),
                };
            },
            None,
        ),
        (
            "a starting pod",
            |scene| scene.add_pod("new").unready_since = Some(after(-5)),
            Some(5),
        ),
        (
            "a standby",
            |scene| scene.add_pod("standby").unready_since = Some(after(-60)),
            None,
        ),
    ];
    for (name, change, expected) in table {
        let mut scene = Scene::quiet();
        scene.victim().startup = Startup::Took(3);
        change(&mut scene);

        let settings = scene.settings().clone();
        assert_eq!(
            sleep(&scene.workload(), &settings, scene.now).map(|sleep| sleep.seconds),
            expected,
            "{name}"
        );
    }
}

#[test]
fn pod_that_was_running_and_unready_at_a_failure_prevents_the_sleep() {
    struct Case {
        name: &'static str,
        scheduled_at: u32,
        failed_at: Option<i64>,
        expected: Option<u32>,
    }
    let table = [
        Case {
            name: "no handover has failed",
            scheduled_at: 0,
            failed_at: None,
            expected: Some(5),
        },
        Case {
            name: "it waited for a lock",
            scheduled_at: 0,
            failed_at: Some(60),
            expected: None,
        },
        Case {
            name: "it waited for a node",
            scheduled_at: 65,
            failed_at: Some(60),
            expected: Some(5),
        },
    ];
    for case in table {
        let mut scene = Scene::quiet();
        scene.victim().created_at = after(0);
        scene.victim().ready_since = Some(after(70));
        scene.victim().startup = Startup::Took(70 - case.scheduled_at);
        let settings = scene.settings().clone();

        let mut workload = scene.workload();
        workload.last_failure_at = case.failed_at.map(after);
        let found = sleep(&workload, &settings, after(100)).map(|sleep| sleep.seconds);
        assert_eq!(found, case.expected, "{}", case.name);
    }
}
