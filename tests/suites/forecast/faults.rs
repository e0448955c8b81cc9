//! One small dump for each step in a pod's life that can fail, for each client's known behavior, and for each fix that
//! could do harm.

use anyhow::{Context as _, ensure};
use belay_e2e::world::belay_binary;
use serde_json::{Value, json};

use super::dump::{Dump, owner};
use super::generate::{HOSTNAME, ZONE};
use super::output::workload_name;

/// The cluster, the arguments, and the result followed by each finding as `SEVERITY:REASON`. `?` marks an uncertain one.
type Case = (Dump, &'static str, &'static str);

fn one_unavailable() -> Value {
    json!({"maxUnavailable": 1})
}

/// Returns two replicas with a budget, which a drain does not harm.
fn web(pod: &Value) -> Dump {
    Dump::new()
        .deployment_with("web", &[1, 2], pod)
        .budget("web", "web", &one_unavailable())
}

fn db(nodes: &[usize]) -> Dump {
    let parallel = json!({"spec": {"podManagementPolicy": "Parallel"}});
    Dump::new()
        .stateful_set("db", nodes, &json!({}))
        .edit("StatefulSet", "db", &parallel)
}

fn with_claim(dump: Dump, source: &Value) -> Dump {
    let volumes = json!([{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]);
    dump.edit("Pod", "", &json!({"spec": {"volumes": volumes}}))
        .volume(source)
}

fn ebs() -> Value {
    json!({"csi": {"driver": "ebs.csi.aws.com"}})
}

fn check(cases: Vec<Case>) -> anyhow::Result<()> {
    let binary = belay_binary()?;
    let mut mismatches = Vec::new();
    for (index, (dump, args, expected)) in cases.into_iter().enumerate() {
        let forecast = dump.forecast(&binary, &format!("{args} --at 2026-01-06T00:00:00Z"))?;
        let findings = forecast.findings.iter().map(|it| {
            format!(
                " {}:{}{}",
                it.severity,
                it.reason,
                if it.certain { "" } else { "?" }
            )
        });
        let actual: String = std::iter::once(forecast.result.clone())
            .chain(findings)
            .collect();
        if actual != expected {
            mismatches.push(format!(
                "case {index}, {args}: expected {expected}, got {actual}"
            ));
        }
    }
    ensure!(mismatches.is_empty(), "{}", mismatches.join("\n"));
    Ok(())
}

#[test]
fn pod_that_may_not_terminate_is_reported() -> anyhow::Result<()> {
    let finalizer = |name: &str| web(&json!({"metadata": {"finalizers": [name]}}));
    let overdue = json!({"metadata": {"deletionTimestamp": "2026-01-05T09:00:00Z"}});
    let stuck = || finalizer("example.com/a").edit("Pod", "web-6d4cf56db6-0", &overdue);
    let unknown = json!({"status": {"conditions": [{"type": "Ready", "status": "Unknown"}]}});
    let unreachable = || web(&json!({})).edit("Node", "node-1", &unknown);
    let slow = || web(&json!({"spec": {"terminationGracePeriodSeconds": 7200}}));
    let sleeping = json!({"spec": {"containers": [{"name": "main", "lifecycle": {"preStop": {"sleep": {"seconds": 600}}}}]}});
    let crowded = Dump::new()
        .deployment("web", &[1; 8])
        .budget("web", "web", &one_unavailable());
    check(vec![
        (
            finalizer("batch.kubernetes.io/job-tracking"),
            "node-1",
            "Completes",
        ),
        (
            finalizer("example.com/a"),
            "node-1",
            "Completes Warning:UnknownFinalizer?",
        ),
        (stuck(), "node-1", "Blocked Blocked:PodNeverTerminates"),
        (
            stuck().edit(
                "Pod",
                "web-6d4cf56db6-0",
                &json!({"status": {"phase": "Failed"}}),
            ),
            "node-1",
            "Blocked Blocked:PodNeverTerminates",
        ),
        (
            stuck(),
            "node-1 --evictor karpenter",
            "Completes Warning:PodNeverTerminates",
        ),
        (
            unreachable(),
            "node-1",
            "Blocked Blocked:PodNeverTerminates",
        ),
        (
            unreachable(),
            "node-1 --evictor cluster-api",
            "Completes Warning:PodNeverTerminates",
        ),
        (
            unreachable().edit(
                "Pod",
                "",
                &json!({"spec": {"terminationGracePeriodSeconds": 0}}),
            ),
            "node-1",
            "Completes",
        ),
        (
            slow().stateful_set("db", &[1, 1, 2], &json!({})).budget(
                "db",
                "db",
                &one_unavailable(),
            ),
            "node-1 --evictor karpenter --timeout 1h",
            "Completes Warning:DrainOutlastsEvictor?",
        ),
        (slow(), "node-1", "Completes"),
        (
            slow(),
            "node-1 --timeout 20m",
            "Completes Warning:DrainOutlastsEvictor?",
        ),
        (
            slow(),
            "node-1 --evictor talos",
            "Completes Warning:DrainOutlastsEvictor?",
        ),
        (
            slow().edit("Pod", "", &sleeping),
            "node-1 --evictor talos",
            "Blocked Blocked:DrainOutlastsEvictor",
        ),
        (slow(), "node-1 --evictor eks --timeout 0", "Completes"),
        (
            slow(),
            "node-1 --evictor gke",
            "Completes Warning:DrainOutlastsEvictor?",
        ),
        (
            crowded,
            "node-1 --timeout 65s",
            "Blocked Blocked:DrainOutlastsEvictor?",
        ),
    ])
}

#[test]
fn pod_that_may_not_be_recreated_is_reported() -> anyhow::Result<()> {
    let enforcing = |level: &str| {
        let labels = json!({"metadata": {"namespace": "", "labels": {"pod-security.kubernetes.io/enforce": level}}});
        web(&json!({})).object("v1", "Namespace", "apps", &labels)
    };
    let gate = || web(&json!({})).deployment("gate", &[1]).webhook("gate");
    let only_web = json!({"webhooks": [{"name": "a", "objectSelector": {"matchLabels": {"app": "web"}},
        "clientConfig": {"service": {"namespace": "apps", "name": "gate"}},
        "rules": [{"apiGroups": ["*"], "operations": ["*"], "resources": ["pods", "pods/eviction"]}]}]});
    let for_all = json!({"webhooks": [{"name": "a", "clientConfig": {"service": {"namespace": "apps", "name": "gate"}},
        "rules": [{"apiGroups": ["*"], "operations": ["*"], "resources": ["*/*"]}]}]});
    let for_evictions = json!({"webhooks": [{"name": "a", "failurePolicy": "Ignore", "clientConfig": {},
        "rules": [{"apiGroups": [""], "operations": ["CREATE"], "resources": ["pods/eviction"]}]}]});
    let updated = |cpu: &str, partition: u32| {
        let template = json!({"spec": {"containers": [{"name": "main", "resources": {"requests": {"cpu": cpu}}}]}});
        let set = json!({"spec": {"template": template, "updateStrategy": {"rollingUpdate": {"partition": partition}}},
            "status": {"currentRevision": "old", "updateRevision": "new"}});
        let old = json!({"metadata": {"labels": {"controller-revision-hash": "old"}}});
        db(&[1, 2, 3])
            .edit("StatefulSet", "db", &set)
            .edit("Pod", "db", &old)
    };
    let task = Dump::new().pods(
        "build",
        &owner("tekton.dev/v1", "TaskRun", "build"),
        &[1],
        &json!({"spec": {"restartPolicy": "Never"}}),
    );
    let failed = json!({"status": {"conditions": [{"type": "DisruptionAllowed", "status": "False", "reason": "SyncFailed"}]}});
    let webhooks = "MutatingWebhookConfiguration";
    check(vec![
        (enforcing("baseline"), "node-1", "Completes"),
        (
            enforcing("restricted"),
            "node-1",
            "Completes Downtime:ReplacementRejected?",
        ),
        (
            gate(),
            "node-1 node-2",
            "Blocked Blocked:BudgetUsedByPendingPods? Downtime:WebhookLosesBackends Downtime:ReplacementRejected? Downtime:ReplacementRejected?",
        ),
        (
            gate().edit(webhooks, "", &only_web),
            "node-1 node-2",
            "Completes Downtime:WebhookLosesBackends",
        ),
        (
            web(&json!({}))
                .webhook("none")
                .edit(webhooks, "", &for_evictions),
            "node-1",
            "Completes Warning:EvictionWebhook?",
        ),
        (
            Dump::new()
                .deployment("gate", &[1])
                .deployment("web", &[2, 3])
                .webhook("gate")
                .edit(webhooks, "", &for_all),
            "node-1 node-2",
            "Blocked Blocked:EvictionWebhook? Downtime:WebhookLosesBackends Downtime:ReplacementRejected? Downtime:ReplacementRejected?",
        ),
        (
            updated("1", 0),
            "node-1",
            "Completes Warning:TemplateChanged?",
        ),
        (
            updated("6", 0),
            "node-1",
            "Completes Downtime:NoNodeForReplacement? Warning:TemplateChanged?",
        ),
        (updated("6", 1), "node-1", "Completes"),
        (task, "node-1", "Completes DataLoss:JobInterrupted"),
        (
            web(&json!({})).edit("PodDisruptionBudget", "web", &failed),
            "node-1",
            "Blocked Blocked:BudgetAllowsNone",
        ),
    ])
}

#[test]
fn each_client_has_its_known_behavior() -> anyhow::Result<()> {
    let tolerating = || web(&json!({"spec": {"tolerations": [{"operator": "Exists"}]}}));
    let pinned = || {
        db(&[1, 2, 3]).edit(
            "Pod",
            "db-0",
            &json!({"spec": {"nodeSelector": {HOSTNAME: "node-1"}}}),
        )
    };
    let local = || with_claim(web(&json!({})), &json!({"local": {"path": "/data"}}));
    let both_pinned = Dump::new().postgres(&[2]).edit(
        "Pod",
        "pg-0",
        &json!({"spec": {"nodeSelector": {HOSTNAME: "node-1"}}}),
    );
    let balanced = json!({"spec": {"type": "LoadBalancer", "externalTrafficPolicy": "Local"}});
    let budgeted = || db(&[1, 2, 3]).budget("db", "db", &json!({"maxUnavailable": 2}));
    check(vec![
        (tolerating(), "node-1", "Completes Warning:ToleratesCordon?"),
        (
            tolerating(),
            "node-1 --evictor eks",
            "Blocked Blocked:ToleratesCordon?",
        ),
        (pinned(), "node-1 --evictor aks", "Completes"),
        (
            pinned(),
            "node-1 --evictor gke",
            "Completes Downtime:NoNodeForReplacement",
        ),
        (local(), "node-1", "Completes"),
        (
            local(),
            "node-1 --evictor gke",
            "Completes DataLoss:NodeDataLost",
        ),
        (
            both_pinned,
            "--all --surge 1",
            "Blocked Blocked:BudgetHeldByOperator? Downtime:NoNodeForReplacement? Warning:BudgetManagedByOperator?",
        ),
        (
            web(&json!({}))
                .service("web")
                .edit("Service", "web", &balanced),
            "node-1",
            "Completes Warning:LocalTrafficPolicy?",
        ),
        (budgeted(), "node-1", "Completes"),
        (
            budgeted(),
            "node-1 node-2 --parallel 2",
            "Completes Downtime:QuorumLost?",
        ),
        (web(&json!({})), "--all --parallel 100%", "Completes"),
    ])
}

#[test]
fn extra_node_of_karpenter_is_counted() -> anyhow::Result<()> {
    let requests = |cpu: &str| json!({"spec": {"containers": [{"name": "main", "resources": {"requests": {"cpu": cpu}}}]}});
    let directory = belay_testing::TempDir::new();
    let marks = directory.write("marks.yaml", "evictionHold: {enabled: true}");
    let no_marks = "evictionHold: {enabled: true, scale: {enabled: false}}";
    let no_marks = directory.write("no-marks.yaml", no_marks);
    let table = [
        ("Detach", &marks, "1.12.0", "3", "karpenter", false),
        ("Scale", &marks, "1.12.0", "3", "karpenter", false),
        ("Restart", &marks, "1.12.0", "3", "karpenter", false),
        ("Restart", &no_marks, "1.12.0", "3", "karpenter", true),
        ("Detach", &marks, "1.11.2", "3", "karpenter", true),
        ("Scale", &marks, "1.11.2", "1", "karpenter", false),
        ("Scale", &marks, "1.11.2", "3", "gke", false),
    ];
    for (method, values, version, cpu, evictor, expected) in table {
        let container = json!({"name": "controller", "image": format!("example.com/controller:{version}"),
            "args": ["--preference-policy=Respect"]});
        let dump = Dump::new()
            .deployment_with("web", &[1], &requests(cpu))
            .edit(
                "Deployment",
                "web",
                &json!({"metadata": {"annotations": {"belay.dev/handover": method}}}),
            )
            .deployment_with("full", &[2, 3], &requests("4"))
            .deployment_with(
                "karpenter",
                &[2],
                &json!({"spec": {"containers": [container]}}),
            );
        let args = format!(
            "node-1 --evictor {evictor} -o json --config {}",
            values.display()
        );
        let output = dump.run(&belay_binary()?, &args)?;
        ensure!(
            output.contains("HandedOver") && output.contains("ExtraNode") == expected,
            "{method} {version}: {output}"
        );
    }
    Ok(())
}

#[test]
fn remaining_pods_are_counted() -> anyhow::Result<()> {
    let selector = json!({"matchLabels": {"app": "web"}});
    let spread = |policy: &str| {
        let rule = json!({"topologyKey": ZONE, "maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule", "labelSelector": selector, "nodeTaintsPolicy": policy});
        Dump::new().deployment_with(
            "web",
            &[1, 2, 3],
            &json!({"spec": {"topologySpreadConstraints": [rule]}}),
        )
    };
    let apart = json!({"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [{"topologyKey": ZONE, "labelSelector": selector}]}});
    let mirror = |node: &str| json!({"metadata": {"annotations": {"kubernetes.io/config.mirror": "a"}}, "spec": {"nodeName": node}, "status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}});
    let unready = json!({"status": {"conditions": [{"type": "Ready", "status": "False"}]}});
    let etcd = || {
        ["node-1", "node-2", "node-3"]
            .into_iter()
            .fold(Dump::new(), |dump, node| {
                dump.object("v1", "Pod", &format!("etcd-{node}"), &mirror(node))
            })
    };
    let legacy = json!({"metadata": {"namespace": "", "labels": {"failure-domain.beta.kubernetes.io/zone": "old"}}});
    check(vec![
        (db(&[1, 1, 2]), "node-1", "Completes Downtime:QuorumLost"),
        (
            db(&[1, 1, 2]),
            "--outage node",
            "Recovers Downtime:QuorumLost",
        ),
        (db(&[1, 2, 3]), "--outage node", "Recovers"),
        (
            Dump::new()
                .deployment("web", &[1, 1, 2])
                .budget("web", "web", &one_unavailable()),
            "--outage node",
            "Recovers Downtime:BelowBudget",
        ),
        (
            Dump::new().deployment_with("web", &[1, 2, 3], &json!({"spec": {"affinity": apart}})),
            "--outage zone",
            "Degraded Warning:NoNodeForReplacement",
        ),
        (
            spread("Ignore"),
            "--outage zone",
            "Recovers Warning:SpreadCountsLostNodes?",
        ),
        (spread("Honor"), "--outage zone", "Recovers"),
        (etcd(), "--outage node", "Recovers"),
        (
            etcd().edit("Pod", "etcd-node-1", &unready),
            "--outage node node-1",
            "Recovers",
        ),
        (
            etcd().edit("Pod", "etcd-node-1", &unready),
            "--outage node node-2",
            "Degraded Downtime:ControlPlaneLost",
        ),
        (
            etcd().edit("Pod", "etcd-", &unready),
            "--outage node node-1 node-2",
            "Degraded Downtime:ControlPlaneLost",
        ),
        (
            etcd().deployment("web", &[1]),
            "--outage node node-1 node-2",
            "Degraded Downtime:ControlPlaneLost Downtime:NoReplicaLeft",
        ),
        (
            Dump::new()
                .deployment("web", &[4])
                .object("v1", "Node", "node-4", &legacy),
            "--outage zone old",
            "Recovers Downtime:NoReplicaLeft",
        ),
    ])
}

#[test]
fn downtime_is_measured_from_the_last_start_and_includes_detaching_a_volume() -> anyhow::Result<()>
{
    let restarted = json!({"status": {"conditions": [{"type": "Ready", "status": "True", "lastTransitionTime": "2026-01-05T08:20:05Z"}],
        "containerStatuses": [{"name": "main", "restartCount": 1, "state": {"running": {"startedAt": "2026-01-05T08:20:00Z"}}}]}});
    let table = [
        (
            Dump::new().deployment_with("web", &[1], &restarted),
            "node-1",
            "about 5 s",
        ),
        (
            with_claim(db(&[1]), &ebs()),
            "--outage node",
            "about 6 min 10 s",
        ),
        (
            with_claim(db(&[1]), &json!({"nfs": {}})),
            "--outage node",
            "about 10 s",
        ),
    ];
    for (dump, args, expected) in table {
        let forecast = dump.forecast(&belay_binary()?, args)?;
        ensure!(
            forecast.findings[0].message.contains(expected),
            "{expected}: {forecast:?}"
        );
    }
    Ok(())
}

#[test]
fn fix_is_a_command_only_if_it_is_safe() -> anyhow::Result<()> {
    let helm = json!({"metadata": {"labels": {"app.kubernetes.io/managed-by": "Helm"}, "annotations": {"meta.helm.sh/release-name": "shop"}}});
    let operator = json!({"metadata": {"ownerReferences": [owner("monitoring.coreos.com/v1", "Prometheus", "main")]}});
    let add_on = json!({"metadata": {"labels": {"addonmanager.kubernetes.io/mode": "Reconcile"}}});
    let single = |fields: &Value| {
        Dump::new()
            .deployment("web", &[1])
            .edit("Deployment", "web", fields)
    };
    let closed = || db(&[1, 2, 3]).budget("db", "db", &json!({"minAvailable": 3}));
    let sealed = json!({"status": {"conditions": [{"type": "Ready", "status": "False"}]}});
    // The cluster, the arguments, a part of the fix, and whether the fix has a command.
    let table = [
        (
            db(&[1, 1]),
            "node-1 --context prod",
            "kubectl --context=prod -n apps create pdb db",
            true,
        ),
        (
            single(&json!({})).service("web"),
            "node-1",
            "kubectl annotate deployment web -n apps belay.dev/handover=Auto",
            true,
        ),
        (db(&[1]), "node-1", "Accept the downtime", false),
        (
            db(&[1, 1]),
            "node-1 --kubeconfig a'$b",
            r"kubectl --kubeconfig='a'\''$b' -n apps",
            true,
        ),
        (
            with_claim(db(&[1]), &ebs()),
            "node-1",
            "Accept the downtime",
            false,
        ),
        (
            with_claim(db(&[1, 1, 1]), &json!({"nfs": {}})).edit(
                "PersistentVolumeClaim",
                "",
                &json!({"spec": {"accessModes": ["ReadWriteMany"]}}),
            ),
            "--outage zone",
            "with a new volume",
            false,
        ),
        (
            db(&[1]).edit("StatefulSet", "db", &operator),
            "node-1",
            "Prometheus main",
            false,
        ),
        (
            single(&json!({"spec": {"strategy": {"type": "Recreate"}}})),
            "node-1",
            "Recreate",
            false,
        ),
        (single(&add_on), "node-1", "platform", false),
        (
            db(&[1, 2, 3])
                .budget("a", "db", &json!({"minAvailable": 1}))
                .budget("b", "db", &one_unavailable()),
            "node-1",
            "delete pdb a ",
            true,
        ),
        (closed(), "node-1", r#"{"spec":{"minAvailable":2}}"#, true),
        (
            closed().edit("PodDisruptionBudget", "db", &helm),
            "node-1",
            "Helm release shop",
            false,
        ),
        (
            db(&[1, 2, 3])
                .budget("db", "db", &one_unavailable())
                .edit("Pod", "db-2", &sealed),
            "node-1",
            "Repair",
            false,
        ),
    ];
    for (dump, args, part, has_command) in table {
        let forecast = dump.forecast(&belay_binary()?, args)?;
        let fix = &forecast.findings.first().context(part)?.fix;
        ensure!(
            fix.contains(part)
                && fix.lines().any(|line| line.starts_with("kubectl")) == has_command,
            "{part}: {fix}"
        );
    }
    Ok(())
}

#[test]
fn most_harmful_finding_is_first_and_the_summary_fits_the_screen() -> anyhow::Result<()> {
    let pinned = json!({"spec": {"nodeSelector": {HOSTNAME: "node-1"}}});
    let exempt = json!({"webhooks": [{"name": "a", "clientConfig": {"service": {"namespace": "apps", "name": "y-hook"}}}]});
    let mut dump = Dump::new()
        .deployment_with("z-pinned", &[1], &pinned)
        .deployment("y-hook", &[1])
        .webhook("y-hook");
    dump = dump
        .edit("MutatingWebhookConfiguration", "", &exempt)
        .stateful_set("x-db", &[1], &json!({}))
        .service("x-db");
    dump = dump.deployment_with(
        "w-dns",
        &[1],
        &json!({"metadata": {"labels": {"k8s-app": "kube-dns"}}}),
    );
    for number in 0..25 {
        let name = format!("api-{number}");
        dump = dump
            .deployment(&name, &[1])
            .service(&name)
            .deployment(&format!("controller-{number}"), &[1]);
    }
    let binary = belay_binary()?;
    let forecast = dump.forecast(&binary, "node-1")?;
    let first: Vec<&str> = forecast
        .findings
        .iter()
        .take(4)
        .map(|finding| workload_name(&finding.workload))
        .collect();
    ensure!(
        first == ["w-dns", "y-hook", "z-pinned", "x-db"],
        "{first:?}"
    );
    let text = dump.run(&binary, "node-1")?;
    let screen = text.lines().take(50).collect::<Vec<_>>().join("\n");
    for part in [
        "54 Downtime",
        "dump.json",
        "w-dns",
        "evictionHold.defaultPolicy.enabled=true",
        "apps/z-pinned (does not recover), apps/x-db",
    ] {
        ensure!(screen.contains(part), "{part}\n{text}");
    }
    ensure!(text.lines().all(|line| line.len() <= 100), "{text}");
    Ok(())
}
