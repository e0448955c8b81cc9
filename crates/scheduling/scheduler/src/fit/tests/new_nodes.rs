//! Starting nodes, unpredictable labels, the limits of node groups, incomplete input and feature gates.

use belay_messages::WarningReason;
use belay_objects::{AutoscalerGroup, FitQuery};
use serde_json::{Value, json};

use crate::builder::Builder;
use crate::fit::{FitReport, fit};
use crate::testing::devices::{own, selecting, spec};
use crate::testing::{Scene, now, object_of};

const ZONE: &str = "topology.kubernetes.io/zone";
const GROUP: &str = "eks.amazonaws.com/nodegroup";
const GPU: &str = "nvidia.com/gpu";

/// Returns each pod's node, or otherwise its verdict.
fn outcomes(report: &FitReport) -> Vec<String> {
    let verdict = |pod: &Value| {
        pod["on"]
            .as_str()
            .or_else(|| pod["verdict"].as_str())
            .unwrap()
            .to_owned()
    };
    json!(report)["pods"]
        .as_array()
        .unwrap()
        .iter()
        .map(verdict)
        .collect()
}

fn assert_mentions(report: &FitReport, text: &str) {
    let output = json!(report).to_string();
    assert!(output.contains(text), "{text} is not in {output}");
}

fn has_warning(report: &FitReport, reason: WarningReason) -> bool {
    report
        .warnings
        .iter()
        .any(|warning| warning.reason == reason)
}

fn labels(labels: &Value) -> Value {
    json!({"metadata": {"labels": labels}})
}

fn requesting(requests: &Value) -> Value {
    spec(json!({"containers": [{"name": "main", "resources": {"requests": requests}}]}))
}

fn selector(key: &str, value: &str) -> Value {
    spec(json!({"nodeSelector": {key: value}}))
}

fn created(time: &str) -> Value {
    json!({"metadata": {"creationTimestamp": format!("2026-12-24T{time}:00Z")}})
}

/// Adds a node of the group `web` that has no free CPU.
fn full_node(scene: Scene, name: &str, overrides: &Value) -> Scene {
    scene
        .group_node(name, "web", overrides)
        .pod(&format!("full-{name}"), name, "4", &json!({}))
}

fn full_group() -> Scene {
    full_node(Scene::default(), "a", &json!({}))
}

fn autoscaler_pod(scene: Scene, flag: &str) -> Scene {
    let container = json!({"name": "cluster-autoscaler", "args": [flag]});
    scene.pod(
        "autoscaler",
        "a",
        "0",
        &spec(json!({"containers": [container]})),
    )
}

fn run(scene: &Scene, builder: Builder) -> FitReport {
    fit(builder, now(), scene.options.clone(), FitQuery::default()).unwrap()
}

/// Runs `fit` with a status ConfigMap that lists these groups, each with its current and maximum size.
fn fit_with_status(scene: &Scene, groups: &[(&str, usize, usize)]) -> FitReport {
    let groups = groups.iter().map(|(name, size, max)| AutoscalerGroup {
        name: (*name).to_owned(),
        min_size: 0,
        max_size: Some(*max),
        target_size: Some(*size),
        ..AutoscalerGroup::default()
    });
    let mut builder = scene.builder();
    builder.set_cluster_autoscaler_status(AutoscalerGroup::to_status(&groups.collect::<Vec<_>>()));
    run(scene, builder)
}

#[test]
fn starting_node_gets_extended_resources_and_labels_of_siblings() {
    let product = json!({"nvidia.com/gpu.product": "t4"});
    let scene = Scene::default()
        .group_node(
            "old",
            "gpu",
            &json!({"metadata": {"labels": product}, "status": {"allocatable": {GPU: "1"}}}),
        )
        .pod("running-1", "old", "0", &requesting(&json!({GPU: "1"})))
        .group_node("new", "gpu", &created("11:58"))
        .pending("train", 1, "0", &requesting(&json!({GPU: "1"})))
        .change("train-1", &spec(json!({"nodeSelector": product})));
    let tainted = |key: &str| spec(json!({"taints": [{"key": key, "effect": "NoSchedule"}]}));
    let table = [
        (json!({}), true),
        (json!({"status": {"allocatable": {GPU: "0"}}}), true),
        (
            json!({"status": {"conditions": [{"type": "Ready", "status": "False"}]}}),
            true,
        ),
        (tainted("node.kubernetes.io/not-ready"), true),
        (tainted("node.cilium.io/agent-not-ready"), true),
        (
            tainted("startup-taint.cluster-autoscaler.kubernetes.io/driver"),
            true,
        ),
        (tainted("team"), false),
        (spec(json!({"unschedulable": true})), false),
        (created("11:44"), false),
        (
            labels(&json!({"node.kubernetes.io/instance-type": "c4"})),
            false,
        ),
    ];
    for (overrides, is_used) in table {
        let report = scene.clone().change("new", &overrides).fit();
        assert_eq!(outcomes(&report) == ["new"], is_used, "{overrides}");
        assert!(
            !is_used || has_warning(&report, WarningReason::NodeNotReady),
            "{overrides}"
        );
        assert!(
            !has_warning(&report, WarningReason::SchedulerDisagrees),
            "{overrides}"
        );
    }
    let all_young = scene
        .change("old", &created("11:50"))
        .change("train-1", &spec(json!({"nodeSelector": null})));
    assert_eq!(outcomes(&all_young.fit()), ["new"]);
}

#[test]
fn starting_node_gets_slices_of_siblings_but_not_their_uuids() {
    let scene = Scene::with_classes()
        .gpu_node("old", 1)
        .taken("old", 1)
        .group_node("new", "gpu", &created("11:58"));
    assert_eq!(
        outcomes(
            &scene
                .clone()
                .pending("train", 2, "1", &spec(own("one")))
                .fit()
        ),
        ["new", "gpu (new 1)"]
    );
    let pinned = [selecting(
        "device.attributes['gpu.example.com'].uuid == 'GPU-old-0'",
    )];
    assert!(
        !scene
            .claim_template("pinned", &pinned)
            .pending("train", 1, "1", &spec(own("pinned")))
            .fit()
            .pods[0]
            .fits
    );
}

#[test]
fn pod_that_depends_on_varying_label_is_unknown() {
    let scene = full_node(
        Scene::default(),
        "a",
        &labels(&json!({"rack": "r1", "disk": "ssd"})),
    );
    let scene = full_node(scene, "b", &labels(&json!({"rack": "r2"})));
    let term = |app: &str, key: &str| json!({"topologyKey": key, "labelSelector": {"matchLabels": {"app": app}}});
    let affinity = |kind: &str, app: &str, key: &str| {
        spec(
            json!({"affinity": {kind: {"requiredDuringSchedulingIgnoredDuringExecution": [term(app, key)]}}}),
        )
    };
    let expression = |key: &str, operator: &str| {
        let terms = json!({"nodeSelectorTerms": [{"matchExpressions": [{"key": key, "operator": operator}]}]});
        spec(
            json!({"affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": terms}}}),
        )
    };
    let spread = json!({"maxSkew": 1, "topologyKey": "rack", "whenUnsatisfiable": "DoNotSchedule",
        "labelSelector": {"matchLabels": {"app": "job"}}});
    let table = [
        ("1", selector("rack", "r1"), "Unknown", "(r1, r2)"),
        ("1", selector("disk", "ssd"), "Unknown", "(ssd, or unset)"),
        (
            "1",
            expression("disk", "DoesNotExist"),
            "Unknown",
            "label disk",
        ),
        (
            "1",
            affinity("podAffinity", "full", "rack"),
            "Unknown",
            "--group-label rack",
        ),
        (
            "1",
            affinity("podAntiAffinity", "full", "rack"),
            "Unknown",
            "label rack",
        ),
        (
            "1",
            spec(json!({"topologySpreadConstraints": [spread]})),
            "Unknown",
            "label rack",
        ),
        ("1", expression("rack", "Exists"), "web (new 1)", ""),
        (
            "1",
            selector("rack", "r3"),
            "DoesNotFit",
            "rack=r3, but a new node would have rack In (r1, r2)",
        ),
        ("5", selector("rack", "r1"), "DoesNotFit", "at most 4 cpu"),
    ];
    for (cpu, overrides, outcome, text) in table {
        let report = scene.clone().pending("job", 1, cpu, &overrides).fit();
        assert_eq!(outcomes(&report), [outcome], "{overrides}");
        assert_mentions(&report, text);
    }
    // Other pools do not get a label from the nodes that have it.
    let others = scene
        .pool("general", &json!({}))
        .offer("m8", 8, 0.2, &["a"]);
    assert!(
        !others
            .pending("job", 1, "1", &affinity("podAffinity", "full", "rack"))
            .fit()
            .pods[0]
            .fits
    );
}

#[test]
fn group_grows_only_to_its_maximum_size() {
    let scene = full_group().pending("job", 2, "3", &json!({}));
    let annotation = json!({"cluster.x-k8s.io/cluster-api-autoscaler-node-group-max-size": "2"});
    let table = [
        (
            fit_with_status(&scene, &[("web", 1, 1)]),
            0,
            "node group web is at its maximum size of 1",
        ),
        (
            fit_with_status(&scene, &[("web", 1, 2)]),
            1,
            "would exceed its maximum size of 2",
        ),
        (
            fit_with_status(&scene, &[("web", 2, 2)]),
            1,
            "would exceed its maximum size of 2",
        ),
        (fit_with_status(&scene, &[("web", 1, 3)]), 2, ""),
        (
            fit_with_status(&scene, &[("other", 0, 0)]),
            0,
            "node group web is not autoscaled",
        ),
        (
            autoscaler_pod(scene.clone(), "--nodes=1:2:web").fit(),
            1,
            "maximum size of 2",
        ),
        (
            scene
                .clone()
                .change("a", &json!({"metadata": {"annotations": annotation}}))
                .fit(),
            1,
            "maximum size of 2",
        ),
    ];
    for (report, count, text) in table {
        let expected = ["web (new 1)", "web (new 2)"]
            .into_iter()
            .take(count)
            .chain(["DoesNotFit"; 2])
            .take(2);
        assert_eq!(outcomes(&report), expected.collect::<Vec<_>>(), "{text}");
        assert!(
            !has_warning(&report, WarningReason::GroupLimitUnknown),
            "{text}"
        );
        assert_mentions(&report, text);
    }
    assert!(has_warning(&scene.fit(), WarningReason::GroupLimitUnknown));
}

#[test]
fn each_zone_of_a_pool_has_its_own_maximum() {
    let scene = full_node(Scene::default(), "gke-web-1-x", &json!({}));
    let scene = full_node(scene, "gke-web-2-x", &labels(&json!({ZONE: "b"})));
    let url = |zone: &str, number: u8| {
        format!("https://example.com/zones/{zone}/instanceGroups/gke-web-{number}-grp")
    };
    let (full, growing) = (url("a", 1), url("b", 2));
    for (zone, outcome, text) in [
        ("a", "DoesNotFit", "maximum size of 1 in a"),
        ("b", "web (new 1)", ""),
    ] {
        let scene = scene.clone().pending("job", 1, "1", &selector(ZONE, zone));
        let report = fit_with_status(&scene, &[(full.as_str(), 1, 1), (growing.as_str(), 1, 5)]);
        assert_eq!(outcomes(&report), [outcome]);
        assert_mentions(&report, text);
    }
}

#[test]
fn only_cluster_autoscaler_ignores_expendable_pods() {
    let karpenter = Scene::default()
        .pool("general", &json!({}))
        .offer("m4", 4, 0.1, &["a"]);
    let table = [
        (full_group(), -10, "web (new 1)", false),
        (full_group(), -11, "DoesNotFit", true),
        (
            autoscaler_pod(full_group(), "--expendable-pods-priority-cutoff=0"),
            -1,
            "DoesNotFit",
            false,
        ),
        (
            autoscaler_pod(full_group(), "--expendable-pods-priority-cutoff=-99"),
            -11,
            "web (new 1)",
            false,
        ),
        (karpenter, -11, "general (new 1)", false),
    ];
    for (scene, priority, outcome, is_assumed) in table {
        let report = scene
            .pending("job", 1, "1", &spec(json!({"priority": priority})))
            .fit();
        assert_eq!(outcomes(&report), [outcome], "{priority}");
        assert_eq!(
            has_warning(&report, WarningReason::AssumedSetting),
            is_assumed,
            "{priority}"
        );
    }
}

#[test]
fn pod_is_unknown_if_a_group_at_zero_could_accept_it() {
    let pending = |overrides: &Value| full_group().pending("job", 1, "8", overrides);
    let (only_web, with_empty) = ([("web", 1, 5)], [("web", 1, 5), ("large", 0, 5)]);
    let table = [
        (
            pending(&selector(GROUP, "large")).fit(),
            "Unknown",
            "no node has eks.amazonaws.com/nodegroup=large",
        ),
        (
            fit_with_status(&pending(&selector(GROUP, "large")), &only_web),
            "DoesNotFit",
            "nodegroup=web",
        ),
        (
            fit_with_status(&pending(&json!({})), &with_empty),
            "Unknown",
            "scaled to zero (large)",
        ),
        (
            fit_with_status(&pending(&selector(GROUP, "web")), &with_empty),
            "DoesNotFit",
            "8 cpu",
        ),
        (
            fit_with_status(
                &pending(&selector("kubernetes.io/hostname", "a")),
                &with_empty,
            ),
            "DoesNotFit",
            "own name",
        ),
        (pending(&json!({})).fit(), "DoesNotFit", "scaled to zero"),
        (
            pending(&json!({}))
                .change("a", &labels(&json!({GROUP: ""})))
                .fit(),
            "DoesNotFit",
            "--group-label",
        ),
    ];
    for (report, outcome, text) in table {
        assert_eq!(outcomes(&report), [outcome], "{text}");
        assert_mentions(&report, text);
    }
}

#[test]
fn pod_is_unknown_if_node_pool_allows_unknown_instance_types() {
    let pool = |overrides: &Value| {
        Scene::default()
            .pool("general", overrides)
            .node("a", "general", &json!({}))
    };
    let requirement = |key: &str, operator: &str, value: &str| {
        let requirements = json!([{"key": key, "operator": operator, "values": [value]}]);
        spec(json!({"template": {"spec": {"requirements": requirements}}}))
    };
    let tainted =
        spec(json!({"template": {"spec": {"taints": [{"key": "gpu", "effect": "NoSchedule"}]}}}));
    let (none, instance_type) = (json!({}), "node.kubernetes.io/instance-type");
    let table = [
        (
            pool(&none),
            none.clone(),
            "Unknown",
            "only m4 of the instance types",
        ),
        (
            pool(&none),
            selector(ZONE, "b"),
            "Unknown",
            "--instance-types",
        ),
        (
            Scene::default().pool("general", &none),
            none.clone(),
            "Unknown",
            "--instance-types",
        ),
        (
            pool(&none).without(&["NodePool"]),
            none.clone(),
            "Unknown",
            "add the NodePools",
        ),
        (
            pool(&none).offer("m4", 4, 0.1, &["a"]),
            none.clone(),
            "DoesNotFit",
            "12 cpu",
        ),
        (
            pool(&requirement(instance_type, "In", "m4")),
            none.clone(),
            "DoesNotFit",
            "12 cpu",
        ),
        (
            pool(&requirement("karpenter.k8s.aws/instance-cpu", "Lt", "9")),
            none.clone(),
            "DoesNotFit",
            "12 cpu",
        ),
        (
            pool(&spec(json!({"limits": {"cpu": "10"}}))),
            none.clone(),
            "DoesNotFit",
            "is 10, with 4 in use and at least 12",
        ),
        (pool(&tainted), none.clone(), "DoesNotFit", "taint gpu"),
        (
            pool(&none),
            selector("team", "x"),
            "DoesNotFit",
            "team=x, but a new node would have no label team",
        ),
    ];
    for (scene, overrides, outcome, text) in table {
        let report = scene.pending("job", 1, "12", &overrides).fit();
        assert_eq!(outcomes(&report), [outcome], "{text}");
        assert_mentions(&report, text);
    }
}

#[test]
fn karpenter_counts_only_reported_resources() {
    for resource in ["hugepages-2Mi", "example.com/fpga"] {
        let status = json!({"status": {"allocatable": {resource: "1"}}});
        let scene = Scene::default()
            .pool("general", &json!({}))
            .offer("m4", 4, 0.1, &["a"])
            .node("a", "general", &status)
            .pending("job", 2, "0", &requesting(&json!({resource: "1"})));
        assert_eq!(outcomes(&scene.fit()), ["a", "DoesNotFit"], "{resource}");
        assert_eq!(
            outcomes(&scene.change("claim-a", &status).fit()),
            ["a", "general (new 1)"],
            "{resource}"
        );
    }
}

#[test]
fn reason_names_every_resource_that_a_new_node_lacks() {
    let report = full_group()
        .pending(
            "job",
            1,
            "0",
            &requesting(&json!({"cpu": "5", "memory": "17Gi"})),
        )
        .fit();
    assert_mentions(
        &report,
        "5 cpu and 17408Mi memory, but a new node would have at most 4 cpu and 16384Mi memory",
    );
}

#[test]
fn gated_field_in_cluster_enables_its_gate_unless_a_flag_disables_it() {
    let shared = spec(json!({"devices": [{"name": "gpu-0", "allowMultipleAllocations": true}]}));
    let mut scene = Scene::with_classes()
        .group_node("a", "", &json!({}))
        .gpus("a", 1)
        .change("a-gpus", &shared);
    scene = scene.pending("train", 2, "1", &spec(own("one")));
    scene.options.kubernetes_version = "1.34".parse().ok();
    let report = scene.fit();
    assert_eq!(outcomes(&report), ["a", "a"]);
    assert_mentions(
        &report,
        "DRAConsumableCapacity is assumed to be on, because ResourceSlice a-gpus has",
    );
    scene
        .options
        .feature_gates
        .push(("DRAConsumableCapacity".to_owned(), false));
    let report = scene.fit();
    assert_eq!(outcomes(&report), ["a", "DoesNotFit"]);
    assert!(!has_warning(&report, WarningReason::AssumedSetting));
}

#[test]
fn gated_field_in_manifest_does_not_enable_its_gate() {
    let share = json!({"name": "gpu", "exactly": {"deviceClassName": "gpu", "capacity": {"requests": {"memory": "1"}}}});
    let mut scene =
        Scene::with_classes()
            .gpu_node("a", 1)
            .pending("train", 1, "1", &spec(own("share")));
    scene.options.kubernetes_version = "1.34".parse().ok();
    let mut builder = scene.builder();
    builder.add_new_object(object_of(
        &Scene::default().claim_template("share", &[share]).objects[0],
    ));
    let report = run(&scene, builder);
    assert!(!report.pods[0].fits && has_warning(&report, WarningReason::AssumedSetting));
    let advice = "assumed off for 1.34; pass --feature-gates DRAConsumableCapacity=true";
    assert!(
        report.pods[0]
            .because
            .iter()
            .any(|because| because.message.contains(advice)),
        "{:?}",
        report.pods
    );
}

#[test]
fn advice_does_not_repeat_its_reason() {
    let scene = full_node(Scene::default(), "a", &labels(&json!({"rack": "r1"})));
    let scene = full_node(scene, "b", &labels(&json!({"rack": "r2"})));
    let report = scene.pending("job", 1, "1", &selector("rack", "r1")).fit();
    let reasons = json!(report.pods[0].because).to_string();
    assert_eq!(
        ["differs between", "--group-label"].map(|part| reasons.matches(part).count()),
        [1, 1],
        "{reasons}"
    );
}
