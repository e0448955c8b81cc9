//! Compares `fit` results for existing nodes with kube-scheduler's filters, on generated clusters.

use std::collections::{BTreeMap, BTreeSet};

use belay_messages::Reason;
use belay_objects::{FitQuery, Options};
use belay_oracles::planned;
use belay_oracles::snapshots::{Recipe, Snapshot, name};
use belay_scheduler::fit::{PodFit, fit};
use serde_json::{Value, json};

use crate::chance::chance;
use crate::scheduler::{Scheduler, Step, Verdict};

/// Limited to keep the test short. `BELAY_ORACLE_SNAPSHOTS` overrides it.
const SNAPSHOTS: usize = 150;

/// Features for which Belay predicts a future state that the filters do not see.
const PREDICTED_FEATURES: [&str; 3] = ["uninitialized node", "deleting node", "daemon sets"];

/// Returns the kube-scheduler plugin that corresponds to a reason.
fn plugin(reason: Reason) -> &'static str {
    match reason {
        Reason::Unschedulable => "NodeUnschedulable",
        Reason::Taints => "TaintToleration",
        Reason::NodeAffinity => "NodeAffinity",
        Reason::HostPorts => "NodePorts",
        Reason::Resources => "NodeResourcesFit",
        Reason::VolumeLimits => "NodeVolumeLimits",
        Reason::VolumeAffinity => "VolumeBinding",
        Reason::TopologySpread => "PodTopologySpread",
        Reason::PodAffinity | Reason::PodAntiAffinity => "InterPodAffinity",
        other => other.as_str(),
    }
}

/// Removes a node and makes its pods pending. If `cpu` is set, it replaces their CPU request.
fn without_node(snapshot: &Snapshot, node: &str, cpu: Option<&str>) -> (Snapshot, Vec<String>) {
    let (mut snapshot, mut pending) = (snapshot.clone(), Vec::new());
    snapshot.objects.retain(|object| {
        object["kind"] != "NodeClaim" && !(object["kind"] == "Node" && name(object) == node)
    });
    let is_recreated = |pod: &Value| {
        let owner = &pod["metadata"]["ownerReferences"][0]["kind"];
        pod["status"]["phase"] == "Running"
            && pod["metadata"]["deletionTimestamp"].is_null()
            && owner != "Node"
    };
    for pod in snapshot
        .of_kind_mut("Pod")
        .filter(|pod| pod["spec"]["nodeName"] == node && is_recreated(pod))
    {
        (pod["spec"]["nodeName"], pod["status"]) = ("".into(), json!({"phase": "Pending"}));
        if let Some(cpu) = cpu {
            pod["spec"]["containers"][0]["resources"] = json!({"requests": {"cpu": cpu}});
        }
        pending.push(format!(
            "{}/{}",
            pod["metadata"]["namespace"].as_str().expect("a namespace"),
            name(pod)
        ));
    }
    (snapshot, pending)
}

fn fit_pod(snapshot: &Snapshot, pod: &str) -> PodFit {
    let (namespace, name) = pod.split_once('/').expect("a pod");
    let query = FitQuery {
        named: vec![(namespace.to_owned(), name.to_owned())],
        ..FitQuery::default()
    };
    let report = fit(
        planned::populated_builder(snapshot),
        snapshot.now.parse().expect("a time"),
        Options::default(),
        query,
    );
    report.expect("the pod exists").pods.remove(0)
}

/// Describes how Belay's result differs from kube-scheduler's, if it does.
fn difference(pod_fit: &PodFit, verdict: &Verdict, nodes: &[String]) -> Option<String> {
    let on = pod_fit.on.as_ref().filter(|node| nodes.contains(node));
    let agree = match (on, &verdict.unschedulable) {
        (on, Some(_)) => on.is_none(),
        (Some(node), None) => !verdict.refused.contains_key(node),
        (None, None) => {
            let (mut ours, mut theirs) = (BTreeMap::new(), BTreeMap::new());
            for because in pod_fit.because.iter().chain(&pod_fit.pending_because) {
                because
                    .nodes
                    .into_iter()
                    .for_each(|count| *ours.entry(plugin(because.reason)).or_default() += count);
            }
            for plugin in verdict.refused.values() {
                *theirs
                    .entry(if plugin == "VolumeZone" {
                        "VolumeBinding"
                    } else {
                        plugin
                    })
                    .or_insert(0) += 1;
            }
            // If the pod cannot be scheduled on any node yet, Belay reports no node counts.
            verdict.refused.len() == nodes.len() && (ours.is_empty() || ours == theirs)
        }
    };
    (!agree).then(|| format!("{pod_fit:?}\n{verdict:?}"))
}

#[test]
fn placements_and_rejection_counts_match_scheduler() {
    let snapshots = std::env::var("BELAY_ORACLE_SNAPSHOTS")
        .map_or(SNAPSHOTS, |count| count.parse().expect("a number"));
    let (mut chance, mut scheduler, mut seen_reasons) =
        (chance(), Scheduler::start(), BTreeSet::new());
    for _ in 0..snapshots {
        let mut recipe = Recipe::draw(&mut chance);
        recipe
            .features
            .retain(|feature| !PREDICTED_FEATURES.contains(&feature.name));
        let snapshot = recipe.snapshot();
        let nodes = snapshot.names("Node");
        let (snapshot, pending) = without_node(
            &snapshot,
            &nodes[chance.below(nodes.len())],
            chance.choose(&[None, Some("3"), Some("7")]),
        );
        let steps: Vec<Step> = pending
            .into_iter()
            .take(4)
            .map(|pod| Step { pod, to: None })
            .collect();
        if steps.is_empty() {
            continue;
        }
        for (step, verdict) in steps
            .iter()
            .zip(scheduler.place(&snapshot.objects, &[], &steps))
        {
            let pod_fit = fit_pod(&snapshot, &step.pod);
            let difference = difference(&pod_fit, &verdict, &snapshot.names("Node"));
            assert!(
                difference.is_none(),
                "{recipe:?}\n{}",
                difference.unwrap_or_default()
            );
            seen_reasons.extend(
                pod_fit
                    .because
                    .iter()
                    .chain(&pod_fit.pending_because)
                    .filter(|cause| cause.nodes.is_some())
                    .map(|cause| cause.reason),
            );
        }
    }
    assert!(
        seen_reasons.len() >= 5,
        "too few rejection reasons occurred: {seen_reasons:?}"
    );
}
