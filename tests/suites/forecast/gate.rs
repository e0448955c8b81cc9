//! `belay forecast` as a gate: manifests, baselines, accepted findings and namespaces.

mod account;
mod advice;
mod assumed;
mod dependents;
mod gaps;
mod merging;
mod partial;

use std::process::Command;

use belay_e2e::world::{belay_binary, merge};
use belay_testing::TempDir;
use serde_json::{Value, json};

use super::dump::{Dump, controller, owner};
use super::generate::HOSTNAME;

/// The result of a check.
#[derive(Debug)]
struct Check {
    code: i32,
    json: Value,
    stderr: String,
}

impl Check {
    /// Returns the numbers of added, changed, unchanged and deleted objects.
    fn counts(&self) -> [u64; 4] {
        ["added", "changed", "unchanged", "deleted"]
            .map(|name| self.json["manifests"][name].as_u64().unwrap())
    }

    /// Returns the most severe finding of a workload.
    fn finding(&self, name: &str) -> &Value {
        let mut findings = self.json["findings"].as_array().into_iter().flatten();
        findings
            .find(|one| one["workload"].as_str().unwrap().rsplit('/').next() == Some(name))
            .unwrap_or(&Value::Null)
    }

    fn warns(&self, text: &str) -> bool {
        self.json["warnings"].to_string().contains(text)
    }

    /// Returns the findings that are not accepted, as `REASON NAME`, with `:LINE` if they have a source.
    fn list(&self, field: &str) -> Vec<String> {
        let open = self.json[field]
            .as_array()
            .unwrap_or_else(|| panic!("{self:?}"))
            .iter()
            .filter(|one| one["accepted"] == false);
        open.map(|one| {
            let name = one["workload"]
                .as_str()
                .unwrap()
                .rsplit('/')
                .next()
                .unwrap();
            let line = one["source"]["line"]
                .as_u64()
                .map(|line| format!(":{line}"))
                .unwrap_or_default();
            format!("{} {name}{line}", one["reason"].as_str().unwrap())
        })
        .collect()
    }
}

/// Forecasts a snapshot of the dump. The file `input` has one line for each of `documents`.
fn check(dump: &Dump, documents: &[Value], args: &str) -> Check {
    check_files(
        dump,
        &[("input", &lines(documents))],
        &format!("--from snapshot.json {args}"),
    )
}

fn lines(documents: &[Value]) -> String {
    documents
        .iter()
        .map(Value::to_string)
        .collect::<Vec<_>>()
        .join("\n")
}

/// Runs a forecast in a directory with these files, and with the dump as `snapshot.json`.
fn check_files(dump: &Dump, files: &[(&str, &str)], args: &str) -> Check {
    let directory = TempDir::new();
    let path = directory.write("dump.json", &dump.to_json());
    for (name, text) in files {
        std::fs::create_dir_all(path.with_file_name(name).parent().unwrap()).unwrap();
        directory.write(name, text);
    }
    let run = |line: &str| {
        Command::new(belay_binary().unwrap())
            .current_dir(path.parent().unwrap())
            .env("KUBECONFIG", "missing")
            .args(line.split_whitespace())
            .output()
            .unwrap()
    };
    assert!(
        run("snapshot --from dump.json --file snapshot.json")
            .status
            .success()
    );
    let output = run(&format!("forecast -o json --fail-on warning {args}"));
    Check {
        code: output.status.code().unwrap(),
        json: serde_json::from_slice(&output.stdout).unwrap_or_default(),
        stderr: String::from_utf8(output.stderr).unwrap(),
    }
}

fn apply(dump: &Dump, manifests: &[Value], args: &str) -> Check {
    check(dump, manifests, &format!("-f input -n apps {args}"))
}

fn with(mut object: Value, fields: &Value) -> Value {
    merge(&mut object, fields);
    object
}

fn manifest(api_version: &str, kind: &str, name: &str, spec: &Value) -> Value {
    json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, "spec": spec})
}

fn deployment(name: &str, replicas: impl Into<Value>) -> Value {
    let mut object = manifest("apps/v1", "Deployment", name, &controller(name, 1)["spec"]);
    object["spec"]["replicas"] = replicas.into();
    object
}

fn with_pod(workload: Value, spec: &Value) -> Value {
    with(workload, &json!({"spec": {"template": {"spec": spec}}}))
}

fn cpu(amount: &str) -> Value {
    json!({"containers": [{"name": "main", "resources": {"requests": {"cpu": amount}}}]})
}

fn budget(app: &str, field: &str, count: u32) -> Value {
    manifest(
        "policy/v1",
        "PodDisruptionBudget",
        app,
        &json!({field: count, "selector": {"matchLabels": {"app": app}}}),
    )
}

fn autoscaler(minimum: u32) -> Value {
    let target = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"});
    manifest(
        "autoscaling/v2",
        "HorizontalPodAutoscaler",
        "web",
        &json!({"minReplicas": minimum, "maxReplicas": 9, "scaleTargetRef": target}),
    )
}

fn annotation(key: &str, value: &str) -> Value {
    json!({"metadata": {"annotations": {key: value}}})
}

/// Returns a cluster in which another team's single replica already has a finding.
fn cluster() -> Dump {
    Dump::new().deployment("known", &[3])
}

fn guarded(name: &str, nodes: &[usize], pod: &Value) -> Dump {
    cluster()
        .deployment_with(name, nodes, &json!({"spec": pod}))
        .budget(name, name, &json!({"maxUnavailable": 1}))
}

/// Checks that the manifests fail with `finding`, whose fix contains `advice`, and pass once that advice is followed.
#[track_caller]
fn assert_gate(
    dump: &Dump,
    args: &str,
    faulty: &[Value],
    (finding, advice): (&str, &str),
    fixed: &[Value],
) {
    let failed = apply(dump, faulty, args);
    assert_eq!(
        (
            failed.code,
            failed.list("findings").first().map(String::as_str)
        ),
        (4, Some(finding)),
        "{failed:?}"
    );
    let first = failed.json["findings"]
        .as_array()
        .unwrap()
        .iter()
        .find(|one| one["accepted"] == false)
        .unwrap();
    assert!(first["fix"].as_str().unwrap().contains(advice), "{first:#}");
    let passed = apply(dump, fixed, args);
    assert_eq!(
        (passed.code, passed.list("findings")),
        (0, vec![]),
        "{passed:?}"
    );
}

#[test]
fn budget_overlaps_that_of_another_team() {
    let everything = manifest(
        "policy/v1",
        "PodDisruptionBudget",
        "web",
        &json!({"maxUnavailable": 1, "selector": {}}),
    );
    assert_gate(
        &guarded("other", &[1, 2], &json!({})),
        "--all",
        &[deployment("web", 2), everything],
        ("MultipleBudgets other:2", "Narrow the selectors"),
        &[deployment("web", 2), budget("web", "maxUnavailable", 1)],
    );
}

#[test]
fn budget_equals_the_minimum_of_the_clusters_autoscaler() {
    let dump = cluster().object(
        "autoscaling/v2",
        "HorizontalPodAutoscaler",
        "web",
        &autoscaler(3),
    );
    let chart = |count| [deployment("web", ()), budget("web", "minAvailable", count)];
    assert_gate(
        &dump,
        "--all",
        &chart(3),
        ("BudgetAllowsNone web:2", "minAvailable: 2"),
        &chart(2),
    );
}

#[test]
fn scale_down_closes_the_clusters_budget() {
    let dump =
        cluster()
            .deployment("web", &[1, 2, 3])
            .budget("web", "web", &json!({"minAvailable": 2}));
    assert_gate(
        &dump,
        "--all",
        &[deployment("web", 2)],
        ("BudgetAllowsNone web:1", "minAvailable: 1"),
        &[deployment("web", 2), budget("web", "minAvailable", 1)],
    );
}

#[test]
fn request_leaves_no_capacity_to_drain_another_workload() {
    let dump = guarded("other", &[1, 1], &cpu("2"));
    let chart = |amount| {
        [
            budget("web", "maxUnavailable", 1),
            with_pod(deployment("web", 2), &cpu(amount)),
        ]
    };
    assert_gate(
        &dump,
        "--all",
        &chart("3"),
        ("BudgetUsedByPendingPods other:2", "lower the requests"),
        &chart("1"),
    );
}

#[test]
fn replicas_exceed_the_clusters_quota() {
    let quota = |pods: &str| {
        manifest(
            "v1",
            "ResourceQuota",
            "team",
            &json!({"hard": {"pods": pods}}),
        )
    };
    let used = with(quota("3"), &json!({"status": {"used": {"pods": "3"}}}));
    let dump = guarded("web", &[1, 2], &json!({})).object("v1", "ResourceQuota", "team", &used);
    let open = budget("web", "maxUnavailable", 2);
    let chart = [deployment("web", 3), open, quota("5")];
    assert_gate(
        &dump,
        "--all",
        &chart[..2],
        ("ReplacementRejected web:1", "Change the ResourceQuota"),
        &chart,
    );
    // The old pods free their quota.
    assert_eq!(
        apply(&dump, &[with_pod(deployment("web", 2), &cpu("1"))], "--all").list("findings"),
        [""; 0]
    );
}

#[test]
fn selected_nodes_are_in_one_zone() {
    let dump = guarded("web", &[1, 2], &json!({})).edit(
        "Node",
        "node-1",
        &json!({"metadata": {"labels": {"disk": "ssd"}}}),
    );
    let pinned = with_pod(
        deployment("web", 2),
        &json!({"nodeSelector": {"disk": "ssd"}}),
    );
    assert_gate(
        &dump,
        "--outage zone",
        &[pinned],
        ("NoReplicaLeft web:1", "relax them"),
        &[deployment("web", 2)],
    );
}

#[test]
fn anti_affinity_needs_more_nodes_than_the_cluster_has() {
    let term = json!({"topologyKey": HOSTNAME, "labelSelector": {"matchLabels": {"app": "web"}}});
    let apart = json!({"affinity": {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}});
    let chart = |replicas: u32| {
        [
            with_pod(deployment("web", replicas), &apart),
            budget("web", "minAvailable", 1),
        ]
    };
    assert_gate(
        &cluster(),
        "--all",
        &chart(4),
        ("NoNodeForReplacement web:1", "replica count"),
        &chart(3),
    );
}

#[test]
fn manifests_add_and_remove_findings() {
    let blocked = || {
        cluster()
            .deployment("web", &[1])
            .budget("web", "web", &json!({"minAvailable": 1}))
    };
    let pod = || manifest("v1", "Pod", "test", &cpu("1"));
    let job = manifest(
        "batch/v1",
        "Job",
        "migrate",
        &json!({"template": {"spec": cpu("1")}}),
    );
    let accepting = with(
        deployment("web", 1),
        &annotation("belay.dev/accept-findings", "NoPreStop, NoReplicaLeft"),
    );
    let service = manifest(
        "v1",
        "Service",
        "known",
        &json!({"selector": {"app": "known"}}),
    );
    let webhook = json!({"apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration",
        "metadata": {"name": "a"},
        "webhooks": [{"name": "a.example.com", "clientConfig": {"service": {"namespace": "apps", "name": "known"}}}]});
    let daemons = with_pod(
        with(deployment("agent", ()), &json!({"kind": "DaemonSet"})),
        &cpu("4"),
    );
    let class = json!({"apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass", "metadata": {"name": "high"}, "value": 9});
    let urgent = with_pod(
        deployment("web", 3),
        &with(cpu("4"), &json!({"priorityClassName": "high"})),
    );
    let table: [(_, _, &[&str], &[&str]); _] = [
        (
            blocked(),
            vec![deployment("web", 1), budget("web", "minAvailable", 1)],
            &[],
            &[],
        ),
        (
            blocked(),
            vec![deployment("web", 2)],
            &[],
            &["BudgetAllowsNone web"],
        ),
        (
            blocked(),
            vec![deployment("web", 0)],
            &[],
            &["BudgetAllowsNone web"],
        ),
        (
            blocked(),
            vec![autoscaler(2)],
            &[],
            &["BudgetAllowsNone web"],
        ),
        (
            blocked(),
            vec![budget("web", "maxUnavailable", 1)],
            &["NoReplicaLeft web:1"],
            &["BudgetAllowsNone web"],
        ),
        (
            guarded("web", &[1, 2], &json!({})),
            vec![with_pod(deployment("web", ()), &cpu("3"))],
            &[],
            &[],
        ),
        (
            cluster(),
            vec![budget("known", "minAvailable", 1)],
            &["BudgetAllowsNone known:1"],
            &[],
        ),
        (
            cluster(),
            vec![job, with(pod(), &annotation("helm.sh/hook", "test"))],
            &[],
            &[],
        ),
        (cluster(), vec![pod()], &["UnmanagedPod test:1"], &[]),
        (cluster(), vec![accepting], &[], &[]),
        (
            cluster().deployment("web", &[1, 2]),
            vec![deployment("web", 1)],
            &["NoReplicaLeft web:1"],
            &[],
        ),
        (
            blocked(),
            vec![with_pod(deployment("web", 1), &cpu("9"))],
            &["NoNodeForReplacement web:1"],
            &[],
        ),
        (
            guarded("web", &[1, 2, 3], &json!({})),
            vec![budget("web", "minAvailable", 2), autoscaler(2)],
            &["BudgetAllowsNone web:1"],
            &[],
        ),
        (
            cluster(),
            vec![service, webhook],
            &["WebhookLosesBackends known:2"],
            &[],
        ),
        (
            cluster(),
            vec![daemons],
            &["NoNodeForReplacement agent:1"],
            &[],
        ),
        (
            cluster(),
            vec![class, urgent, budget("web", "minAvailable", 1)],
            &["NoNodeForReplacement known:2", "Preempted known:2"],
            &[],
        ),
    ];
    for (dump, manifests, added, removed) in table {
        let check = apply(&dump, &manifests, "--all");
        assert_eq!(
            [check.list("findings"), check.list("removed")],
            [added, removed],
            "{}",
            json!(manifests)
        );
    }
}

#[test]
fn new_pods_keep_injected_sidecars_and_added_labels() {
    let sidecar = json!({"initContainers": [{"name": "proxy", "restartPolicy": "Always", "resources": {"requests": {"cpu": "2"}}}]});
    let primary = json!({"minAvailable": 1, "selector": {"matchLabels": {"role": "primary"}}});
    let dump = cluster()
        .deployment_with(
            "web",
            &[1],
            &json!({"metadata": {"labels": {"role": "primary"}}, "spec": sidecar}),
        )
        .budget("web", "web", &primary);
    for (amount, added) in [("1", &[][..]), ("3", &["NoNodeForReplacement web:1"])] {
        let check = apply(
            &dump,
            &[with_pod(deployment("web", 1), &cpu(amount))],
            "--all",
        );
        assert_eq!(
            [check.list("findings"), check.list("removed")],
            [added, &[]],
            "{amount}"
        );
    }
}

#[test]
fn new_volume_remains_in_its_zone() {
    let class = json!({"metadata": {"namespace": ""}, "provisioner": "disk.example.com", "volumeBindingMode": "WaitForFirstConsumer"});
    let dump = cluster().object("storage.k8s.io/v1", "StorageClass", "disk", &class);
    let claim = json!({"metadata": {"name": "data"}, "spec": {"accessModes": ["ReadWriteOnce"], "storageClassName": "disk"}});
    let set = with(
        deployment("db", 3),
        &json!({"kind": "StatefulSet", "spec": {"volumeClaimTemplates": [claim]}}),
    );
    assert_eq!(
        apply(&dump, &[set], "--outage zone").list("findings"),
        ["NoNodeForReplacement db:1"]
    );
}

#[test]
fn opt_in_is_removed_only_if_a_manifest_set_it() {
    let installed = || {
        let webhook = json!({"metadata": {"namespace": ""}, "webhooks": [{"name": "eviction.hold.belay.dev", "failurePolicy": "Ignore"}]});
        cluster().object(
            "admissionregistration.k8s.io/v1",
            "ValidatingWebhookConfiguration",
            "belay",
            &webhook,
        )
    };
    let opt_in = annotation("belay.dev/handover", "Auto");
    let policy = manifest(
        "belay.dev/v1alpha1",
        "HandoverPolicy",
        "known",
        &json!({"targetRef": {"kind": "Deployment", "name": "known"}}),
    );
    let fixed = apply(
        &installed(),
        &[with(deployment("web", 1), &opt_in), policy],
        "--all",
    );
    assert_eq!(
        [fixed.list("findings"), fixed.list("removed")],
        [&[][..], &["NoReplicaLeft known"]]
    );
    for (manager, expected) in [
        ("helm", &["NoReplicaLeft known:1"][..]),
        ("kubectl-annotate", &[]),
    ] {
        let fields = json!({"f:metadata": {"f:annotations": {"f:belay.dev/handover": {}}}});
        let metadata = with(
            opt_in.clone(),
            &json!({"metadata": {"managedFields": [{"manager": manager, "fieldsV1": fields}]}}),
        );
        let dump = installed().edit("Deployment", "known", &metadata);
        assert_eq!(
            apply(&dump, &[deployment("known", 1)], "--all").list("findings"),
            expected,
            "{manager}"
        );
    }
}

#[test]
fn invalid_input_is_an_error_with_its_cause() {
    let table = [
        (
            "-f",
            with(
                budget("web", "minAvailable", 1),
                &json!({"spec": {"maxUnavailable": 1}}),
            ),
            "input, line 1: PodDisruptionBudget",
        ),
        (
            "-f",
            manifest("apps/v1", "Deployment", "known", &json!({"replicas": 2})),
            "no containers",
        ),
        (
            "-f",
            with(
                manifest("v1", "Node", "node-1", &json!({})),
                &json!({"status": {"allocatable": {"cpu": "4"}}}),
            ),
            "pass the dump to --from",
        ),
        ("-f", deployment("web", 30_000), "at most 20000"),
        (
            "-f",
            manifest("policy/v1", "PodDisruptionBudjet", "web", &json!({})),
            "use kind PodDisruptionBudget",
        ),
        (
            "-f",
            manifest("policy/v1", "PDB", "web", &json!({})),
            "use kind PodDisruptionBudget",
        ),
        (
            "-f",
            with(
                deployment("web", 1),
                &json!({"metadata": {"namespace": "SHOP"}}),
            ),
            "metadata.namespace",
        ),
        (
            "-f",
            with(
                deployment("web", 1),
                &json!({"metadata": {"namespace": "shop."}}),
            ),
            "metadata.namespace",
        ),
        ("-f", budget("web", "minAvailble", 1), "unknown field"),
        (
            "--baseline",
            deployment("web", 1),
            "missing field `findings`",
        ),
    ];
    for (flag, document, message) in table {
        let check = check(&cluster(), &[document], &format!("--all {flag} input"));
        assert!(
            check.code == 1 && check.stderr.contains(message),
            "{check:?}"
        );
    }
}

#[test]
fn baseline_accepts_findings_unless_they_became_worse() {
    let dump = || cluster().stateful_set("db", &[1, 1, 2], &json!({}));
    let saved = check(&dump(), &[], "--outage node").json;
    assert_eq!(saved["findings"][0]["reason"], "QuorumLost");
    let table = [
        (json!({}), 0),
        (json!({"ready": {"fewest": 0}}), 0),
        (json!({"ready": null}), 0),
        (json!({"reason": "NoReplicaLeft"}), 0),
        (json!({"ready": {"fewest": 2}}), 4),
        (json!({"severity": "Warning"}), 4),
        (json!({"reason": "FromALaterVersion"}), 4),
        (json!({"workload": "StatefulSet/other/db"}), 4),
    ];
    for (edit, code) in table {
        let mut baseline = saved.clone();
        merge(&mut baseline["findings"][0], &edit);
        let check = check(&dump(), &[baseline], "--outage node --baseline input");
        assert_eq!(
            (check.code, &check.json["result"]),
            (code, &saved["result"]),
            "{edit}"
        );
    }
}

#[test]
fn baseline_does_not_depend_on_placement_or_on_the_run_of_a_cron_job() {
    let placements = [
        [1, 2, 3],
        [1, 1, 2],
        [1, 3, 3],
        [2, 2, 3],
        [2, 3, 3],
        [3, 3, 3],
    ];
    let dump = |index: usize| {
        let job = owner("batch/v1", "Job", &format!("report-2999000{index}"));
        cluster()
            .deployment_with("web", &placements[index], &json!({"spec": cpu("100m")}))
            .service("web")
            .pods("report", &job, &[1], &json!({}))
    };
    for before in 0..placements.len() {
        let baseline = [check(&dump(before), &[], "--all").json];
        for after in 0..placements.len() {
            assert_eq!(
                check(&dump(after), &baseline, "--all --baseline input").list("findings"),
                [""; 0],
                "{before} to {after}"
            );
        }
    }
}

#[test]
fn annotation_and_namespaces_change_the_exit_code_but_not_the_result() {
    let table = [
        ("BudgetAllowsNone", "", 0, 1),
        ("NoPreStop", "", 4, 1),
        ("", " -n other", 0, 0),
        ("", " -n other -n apps", 4, 1),
    ];
    for (accepted, flags, code, findings) in table {
        let dump = cluster()
            .namespace("other")
            .budget("known", "known", &json!({"minAvailable": 1}))
            .edit(
                "Deployment",
                "known",
                &annotation("belay.dev/accept-findings", accepted),
            );
        let check = check(&dump, &[], &format!("--all{flags}"));
        assert_eq!(
            (check.code, check.json["findings"].as_array().unwrap().len()),
            (code, findings),
            "{accepted}{flags}"
        );
        assert_eq!(check.json["result"], "Blocked");
    }
}
