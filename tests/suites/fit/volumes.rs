//! Compares `belay fit` with the bindings that the PersistentVolume controller creates for a manifest.

use std::collections::BTreeSet;

use anyhow::ensure;
use belay_e2e::node_agent::IDLE_IMAGE;
use belay_e2e::world::{Namespace, merge, test_alone};
use serde_json::{Value, json};

use crate::fit::scene::{SOON, belay_json, documents, items, text};

/// A name, overrides for a volume's spec and a claim's spec, and whether the claim is bound. By default, both have
/// 10Gi and a class with that name, which does not exist.
type Situation = (&'static str, Value, Value, bool);

/// The last claim is bound, which shows that the controller has processed the earlier ones.
fn situations(namespace: &str) -> Vec<Situation> {
    let same = || json!({});
    let class = |name: &str| json!({"storageClassName": name});
    let tier = |tier: &str| json!({"selector": {"matchLabels": {"tier": tier}}});
    let reserved = |claim: &str, uid: &str| json!({"claimRef": {"namespace": namespace, "name": claim, "uid": uid}});
    let small = || json!({"capacity": {"storage": "5Gi"}});
    vec![
        ("missing-class", same(), same(), true),
        ("second-claim", same(), class("missing-class"), false),
        ("too-small", small(), same(), false),
        ("block", same(), json!({"volumeMode": "Block"}), false),
        (
            "many-writers",
            same(),
            json!({"accessModes": ["ReadWriteMany"]}),
            false,
        ),
        ("selected", same(), tier("gold"), true),
        ("not-selected", same(), tier("iron"), false),
        ("no-class", class(""), class(""), true),
        (
            "default-class",
            class("standard"),
            json!({"storageClassName": null}),
            true,
        ),
        ("named", same(), json!({"volumeName": "named"}), true),
        (
            "named-too-small",
            small(),
            json!({"volumeName": "named-too-small"}),
            false,
        ),
        (
            "named-without-class",
            json!({"storageClassName": "", "capacity": {"storage": "20Gi"}}),
            json!({"storageClassName": null, "volumeName": "named-without-class"}),
            false,
        ),
        ("reserved", reserved("reserved", ""), class("another"), true),
        (
            "reserved-for-another",
            reserved("another", ""),
            same(),
            false,
        ),
        (
            "released",
            reserved("released", "0c0ffee0-0000-4000-8000-000000000000"),
            same(),
            false,
        ),
        ("immediate", same(), same(), true),
    ]
}

fn class(name: &str, is_default: bool) -> Value {
    json!({"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "provisioner": "kubernetes.io/no-provisioner",
        "metadata": {"name": name,
            "annotations": {"storageclass.kubernetes.io/is-default-class": is_default.to_string()}}})
}

fn volume((name, overrides, ..): &Situation) -> Value {
    let mut spec = json!({"storageClassName": name, "accessModes": ["ReadWriteOnce"], "capacity": {"storage": "10Gi"},
        "hostPath": {"path": "/data"}});
    merge(&mut spec, overrides);
    json!({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name, "labels": {"tier": "gold"}},
        "spec": spec})
}

fn claim_and_pod((name, _, overrides, _): &Situation) -> [Value; 2] {
    let mut spec = json!({"storageClassName": name, "accessModes": ["ReadWriteOnce"],
        "resources": {"requests": {"storage": "10Gi"}}});
    merge(&mut spec, overrides);
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": {
        "containers": [{"name": "main", "image": IDLE_IMAGE}],
        "tolerations": [{"key": "test.belay.dev/namespace", "operator": "Exists"}],
        "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": name}}]}});
    [
        json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name}, "spec": spec}),
        pod,
    ]
}

/// Returns the names of the objects for which `is_included` returns true.
async fn names_where(
    ns: &Namespace,
    resource: &str,
    is_included: fn(&Value) -> bool,
) -> anyhow::Result<BTreeSet<String>> {
    let objects = ns.list(resource).await?;
    Ok(objects
        .iter()
        .filter(|object| is_included(object))
        .map(|object| text(&object["metadata"]["name"]).to_owned())
        .collect())
}

#[test]
fn pods_fit_if_the_controller_binds_their_claims() {
    test_alone("volumes", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let situations = situations(ns.name());
        let mut storage = vec![class("standard", true), class("immediate", false)];
        storage.extend(situations.iter().map(volume));
        let workloads: Vec<Value> = situations.iter().flat_map(claim_and_pod).collect();
        let expected: BTreeSet<String> = situations
            .iter()
            .filter(|(.., is_bound)| *is_bound)
            .map(|(name, ..)| (*name).to_owned())
            .collect();

        let manifest = documents(&[storage.as_slice(), workloads.as_slice()].concat());
        let fit = belay_json(ns, &["fit", "-n", ns.name(), "-f", "-"], &manifest).await?;
        let fitting = items(&fit["pods"]).filter(|pod| pod["fits"] == true);
        let predicted: BTreeSet<String> = fitting
            .filter_map(|pod| Some(text(&pod["pod"]).split_once('/')?.1.to_owned()))
            .collect();
        ensure!(
            predicted == expected,
            "expected {expected:?} to fit: {fit:#}"
        );

        ns.apply(&documents(&storage)).await?;
        ns.eventually("the controller has seen all volumes", SOON, async || {
            let pending = names_where(ns, "persistentvolumes", |volume| {
                volume["status"]["phase"] == "Pending"
            })
            .await?;
            ensure!(pending.is_empty(), "{pending:?} are pending");
            Ok(())
        })
        .await?;
        ns.apply(&documents(&workloads)).await?;
        ns.eventually(
            "the predicted claims are bound and their pods are scheduled",
            SOON,
            async || {
                let bound = names_where(ns, "persistentvolumeclaims", |claim| {
                    claim["status"]["phase"] == "Bound"
                })
                .await?;
                let scheduled =
                    names_where(ns, "pods", |pod| pod["spec"]["nodeName"].is_string()).await?;
                ensure!(
                    bound == expected && scheduled == expected,
                    "bound: {bound:?}, scheduled: {scheduled:?}"
                );
                Ok(())
            },
        )
        .await
    });
}
