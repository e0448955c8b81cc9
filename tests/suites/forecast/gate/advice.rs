//! The fixes and hints that a forecast prints.

use super::super::output::patches;
use super::*;

fn from_helm(object: Value) -> Value {
    with(object, &annotation("meta.helm.sh/release-name", "shop"))
}

#[test]
fn merging_the_printed_yaml_removes_the_finding() {
    let limit = |spec: Value| with(budget("web", "minAvailable", 1), &json!({"spec": spec}));
    let at_most_one = with(autoscaler(1), &json!({"spec": {"maxReplicas": 1}}));
    let keda = manifest(
        "keda.sh/v1alpha1",
        "ScaledObject",
        "web",
        &json!({"scaleTargetRef": {"name": "web"}}),
    );
    let labels = json!({"version": "1.0", "enabled": "on"});
    let selector =
        json!({"matchLabels": labels, "matchExpressions": [{"key": "app", "operator": "Exists"}]});
    let quoted =
        json!({"spec": {"selector": selector, "template": {"metadata": {"labels": labels}}}});
    let recreated = with(
        deployment("web", 1),
        &json!({"spec": {"strategy": {"type": "Recreate"}}}),
    );
    let served = cluster().service("web");
    // The manifests, the kinds that the fix changes, and the findings that remain.
    let table: [(_, _, &[&str]); _] = [
        (
            vec![deployment("web", ()), autoscaler(1)],
            "HorizontalPodAutoscaler PodDisruptionBudget",
            &[],
        ),
        (
            vec![with(deployment("web", 3), &quoted)],
            "PodDisruptionBudget",
            &[],
        ),
        (
            vec![deployment("web", ()), autoscaler(1), limit(json!({}))],
            "HorizontalPodAutoscaler",
            &[],
        ),
        (
            vec![deployment("web", ()), keda, limit(json!({}))],
            "ScaledObject",
            &[],
        ),
        (
            vec![
                deployment("web", ()),
                at_most_one,
                limit(json!({"minAvailable": "80%"})),
            ],
            "PodDisruptionBudget",
            &["NoReplicaLeft web:1"],
        ),
        (
            vec![deployment("web", 1), budget("web", "maxUnavailable", 0)],
            "PodDisruptionBudget",
            &["NoReplicaLeft web:1"],
        ),
        (
            vec![recreated, limit(json!({}))],
            "PodDisruptionBudget",
            &["NoReplicaLeft web:1"],
        ),
    ];
    for (manifests, kinds, remaining) in table {
        let mut manifests: Vec<Value> = manifests.into_iter().map(from_helm).collect();
        let before = apply(&served, &manifests, "");
        let fix = before.finding("web")["fix"].as_str().unwrap();
        assert!(
            before.finding("web")["fixVerified"] == true && fix.contains("Helm release shop"),
            "{fix}"
        );
        let patches = patches(fix).unwrap();
        assert!(
            patches
                .iter()
                .map(|patch| patch["kind"].as_str().unwrap())
                .eq(kinds.split(' ')),
            "{fix}"
        );
        for patch in patches {
            match manifests
                .iter_mut()
                .find(|manifest| manifest["kind"] == patch["kind"])
            {
                Some(manifest) => merge(manifest, &patch),
                None => manifests.push(patch),
            }
        }
        let mut findings = apply(&served, &manifests, "").list("findings");
        findings.retain(|finding| !finding.starts_with("NoPreStop"));
        assert_eq!(findings, remaining, "{fix}");
    }
}

#[test]
fn budget_of_only_the_primary_gets_no_advice_to_add_replicas() {
    let role = json!({"role": "primary"});
    let dump = Dump::new()
        .stateful_set("db", &[1, 2, 3], &json!({}))
        .edit("Pod", "db-0", &json!({"metadata": {"labels": role}}))
        .budget(
            "db",
            "db",
            &json!({"minAvailable": 1, "selector": {"matchLabels": role}}),
        );
    let findings = check(&dump, &[], "").json["findings"].take();
    assert_eq!(findings[0]["reason"], "BudgetAllowsNone");
    assert!(
        findings
            .as_array()
            .unwrap()
            .iter()
            .all(|one| one["fix"].to_string().contains("only some pods")),
        "{findings:#}"
    );
}

#[test]
fn node_labels_identify_the_eviction_client() {
    let label = |dump: Dump, node, key: &str| {
        dump.edit(
            "Node",
            node,
            &json!({"metadata": {"labels": {key: "general"}}}),
        )
    };
    let aks = || label(cluster(), "node-", "kubernetes.azure.com/agentpool");
    let mixed = || label(aks(), "node-1", "karpenter.sh/nodepool");
    // The flags, the assumed client, and whether a warning names another one.
    let table = [
        (cluster(), "", "kubectl", false),
        (cluster(), "--evictor auto", "kubectl", false),
        (aks(), "", "aks", false),
        (aks(), "node-1", "kubectl", true),
        (aks(), "--evictor kubectl", "kubectl", false),
        (aks(), "--evictor auto", "aks", false),
        (mixed(), "node-1 node-2", "kubectl", true),
        (mixed(), "", "karpenter", false),
        (mixed(), "--evictor auto node-1", "karpenter", false),
        (
            mixed(),
            "--evictor auto -l kubernetes.azure.com/agentpool,!karpenter.sh/nodepool",
            "aks",
            false,
        ),
    ];
    for (dump, flags, client, warns) in table {
        let check = check(&dump, &[], flags);
        assert!(
            check.json["evictor"]["name"] == client && check.warns("--evictor aks") == warns,
            "{flags}: {check:?}"
        );
    }
    let Check { code, stderr, .. } = check(&mixed(), &[], "--evictor auto node-1 node-2");
    let commands = [
        "karpenter -l 'karpenter.sh/nodepool'",
        "aks -l 'kubernetes.azure.com/agentpool,!karpenter.sh/nodepool'",
    ];
    assert!(
        code == 1 && commands.iter().all(|command| stderr.contains(command)),
        "{stderr}"
    );
}

#[test]
fn summary_names_a_quorum_and_lists_an_injector_and_a_load_balancer_first() {
    let rule = json!({"apiGroups": [""], "operations": ["CREATE"], "resources": ["pods"]});
    let injector = json!({"name": "inject.example.com", "failurePolicy": "Ignore", "rules": [rule],
        "clientConfig": {"service": {"namespace": "apps", "name": "injector"}}});
    let dump = ["a", "b", "ingress", "injector"]
        .iter()
        .fold(Dump::new(), |dump, name| dump.deployment(name, &[1, 2]))
        .stateful_set("etcd", &[1, 2, 3], &json!({}))
        .service("ingress")
        .edit(
            "Service",
            "ingress",
            &json!({"spec": {"type": "LoadBalancer"}}),
        )
        .webhook("injector")
        .edit(
            "MutatingWebhookConfiguration",
            "",
            &json!({"webhooks": [injector]}),
        );
    let text = dump.run(&belay_binary().unwrap(), "--all").unwrap();
    for part in [
        "uncertain): apps/injector, apps/ingress, apps/a",
        "QuorumLost: StatefulSet/apps/etcd",
    ] {
        assert!(text.contains(part), "{text}");
    }
    let wide = dump.run(&belay_binary().unwrap(), "--all -o wide").unwrap();
    assert!(wide.contains("inject.example.com"), "{wide}");
}

#[test]
fn replacement_of_a_resized_pod_has_the_requests_of_its_template() {
    for (generation, expected) in [(1, false), (2, true)] {
        let dump = Dump::new()
            .deployment_with(
                "web",
                &[1, 2, 3],
                &json!({"metadata": {"generation": generation}, "spec": cpu("2")}),
            )
            .edit("ReplicaSet", "web", &with_pod(json!({}), &cpu("3")));
        assert_eq!(
            check(&dump, &[], "node-1").list("findings"),
            Vec::from_iter(expected.then_some("NoNodeForReplacement web"))
        );
    }
}

#[test]
fn system_directory_of_a_node_is_not_lost_data() {
    for (path, expected) in [
        ("/etc/ssl/certs", false),
        ("/var/run/docker.sock", false),
        ("/etcd", true),
    ] {
        let dump = guarded(
            "web",
            &[1, 2],
            &json!({"volumes": [{"name": "host", "hostPath": {"path": path}}]}),
        );
        assert_eq!(
            check(&dump, &[], "--evictor gke").finding("web")["reason"] == "NodeDataLost",
            expected,
            "{path}"
        );
    }
}

#[test]
fn paused_autoscaler_gets_no_higher_minimum() {
    let keda = manifest(
        "keda.sh/v1alpha1",
        "ScaledObject",
        "web",
        &json!({"scaleTargetRef": {"name": "web"}}),
    );
    let paused = with(
        keda,
        &annotation("autoscaling.keda.sh/paused-replicas", "1"),
    );
    assert_eq!(
        apply(&cluster(), &[deployment("web", ()), paused], "").finding("web")["fixVerified"],
        false
    );
}
