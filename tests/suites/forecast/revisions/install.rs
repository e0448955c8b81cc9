//! Installs a revision with kubectl or Helm, under an admission policy that modifies pods.

use std::fs;

use anyhow::{Context as _, bail, ensure};
use belay_e2e::node_agent::IDLE_IMAGE;
use belay_e2e::world::{Namespace, Options};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt as _;
use kube::api::PostParams;
use serde_json::{Value, json};

use super::application::ADMITTED;
use crate::forecast::generate::OWNER;
use crate::support::SOON;

const POLICY_VERSION: &str = "admissionregistration.k8s.io/v1beta1";

/// Returns the options that enable MutatingAdmissionPolicies on Kubernetes 1.34.
pub(super) fn cluster_options() -> Options {
    Options {
        feature_gates: vec!["MutatingAdmissionPolicy=true".into()],
        runtime_config: vec![format!("{POLICY_VERSION}=true")],
        ..Options::default()
    }
}

/// Makes admission add to every pod the toleration for its namespace's nodes, and the label that its budget selects.
pub(super) async fn enable_admission(ns: &Namespace) -> anyhow::Result<()> {
    // The plugin DefaultTolerationSeconds has already created the list.
    let patch = format!(
        "[JSONPatch{{op: 'add', path: '/spec/tolerations/-', value: {{'key': '{OWNER}', 'value': string(request.namespace)}}}},
          JSONPatch{{op: 'add', path: '/metadata/labels/' + jsonpatch.escapeKey('{ADMITTED}'), value: 'true'}}]"
    );
    let rule = json!({"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods"]});
    let policy = json!({"apiVersion": POLICY_VERSION, "kind": "MutatingAdmissionPolicy", "metadata": {"name": "pods"},
        "spec": {"matchConstraints": {"resourceRules": [rule]}, "reinvocationPolicy": "Never",
            "mutations": [{"patchType": "JSONPatch", "jsonPatch": {"expression": patch}}]}});
    let binding = json!({"apiVersion": POLICY_VERSION, "kind": "MutatingAdmissionPolicyBinding",
        "metadata": {"name": "pods"}, "spec": {"policyName": "pods"}});
    ns.apply(&format!("{policy}\n{binding}")).await?;
    let probe: Pod = serde_json::from_value(
        json!({"metadata": {"name": "probe", "labels": {"app": "probe"}},
        "spec": {"containers": [{"name": "main", "image": IDLE_IMAGE}]}}),
    )?;
    ns.eventually("the admission policy is active", SOON, async || {
        let pod = ns
            .api::<Pod>()
            .create(
                &PostParams {
                    dry_run: true,
                    ..PostParams::default()
                },
                &probe,
            )
            .await?;
        ensure!(
            pod.labels().contains_key(ADMITTED),
            "the pod was not modified"
        );
        Ok(())
    })
    .await
}

/// A revision on disk. Its templates are plain manifests, so kubectl and Belay read the same files as Helm.
pub(super) struct Chart {
    directory: String,
    objects: Vec<Value>,
}

impl Chart {
    pub(super) fn write(directory: String, objects: Vec<Value>) -> anyhow::Result<Self> {
        let chart = Self { directory, objects };
        fs::create_dir_all(chart.manifests())?;
        fs::write(
            format!("{}/Chart.yaml", chart.directory),
            "apiVersion: v2\nname: shop\nversion: 1.0.0\n",
        )?;
        for object in &chart.objects {
            let file = format!(
                "{}/{}.yaml",
                chart.manifests(),
                reference(object).replace('/', "-")
            );
            fs::write(file, serde_saphyr::to_string(object)?)?;
        }
        Ok(chart)
    }

    pub(super) fn manifests(&self) -> String {
        format!("{}/templates", self.directory)
    }

    /// Returns the objects that `other` does not have, as `KIND/NAME`.
    pub(super) fn missing_from(&self, other: &Self) -> Vec<String> {
        self.objects
            .iter()
            .map(reference)
            .filter(|one| other.objects.iter().all(|kept| reference(kept) != *one))
            .collect()
    }
}

fn reference(object: &Value) -> String {
    [&object["kind"], &object["metadata"]["name"]]
        .map(|part| part.as_str().unwrap_or_default())
        .join("/")
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Installer {
    Kubectl { server_side: bool },
    Helm { server_side: bool },
}

impl Installer {
    /// Rotates the installers. Helm alternates between the defaults of Helm 4 and Helm 3.
    pub(super) fn for_seed(seed: u64) -> Self {
        match seed % 3 {
            0 => Self::Helm {
                server_side: seed % 2 == 1,
            },
            rest => Self::Kubectl {
                server_side: rest == 2,
            },
        }
    }

    /// Installs a chart, deletes the `removed` objects, and waits for the controllers.
    pub(super) async fn install(
        self,
        ns: &Namespace,
        chart: &Chart,
        removed: &[String],
    ) -> anyhow::Result<()> {
        match self {
            Self::Kubectl { server_side } => {
                ns.kubectl([
                    "apply",
                    &format!("--server-side={server_side}"),
                    "-f",
                    &chart.manifests(),
                ])
                .ok()
                .await?;
                if !removed.is_empty() {
                    ns.kubectl(
                        ["delete"]
                            .into_iter()
                            .chain(removed.iter().map(String::as_str)),
                    )
                    .ok()
                    .await?;
                }
            }
            Self::Helm { server_side } => {
                // The chart has the Namespace, which the harness has already created.
                let flags = [
                    "--install",
                    "--take-ownership",
                    &format!("--server-side={server_side}"),
                    "-n",
                    ns.name(),
                ];
                ns.cluster()
                    .helm(
                        ["upgrade", "shop", &chart.directory]
                            .into_iter()
                            .chain(flags),
                    )
                    .ok()
                    .await?;
            }
        }
        wait_until_settled(ns, chart).await
    }
}

/// Waits until all autoscalers and rollouts have finished, no other pod remains, and each budget's status is current.
async fn wait_until_settled(ns: &Namespace, chart: &Chart) -> anyhow::Result<()> {
    let count = |value: &Value| value.as_u64().unwrap_or_default();
    let of_kind = |kind: &'static str| {
        chart
            .objects
            .iter()
            .filter(move |object| object["kind"] == kind)
    };
    let current = async |object: &Value| {
        let reference = reference(object);
        let (kind, name) = reference.split_once('/').context("no name")?;
        let live = ns.get(kind, name).await?;
        ensure!(
            live["status"]["observedGeneration"] == live["metadata"]["generation"],
            "{reference} is not reconciled"
        );
        Ok(live)
    };
    let mut total = 0;
    for workload in of_kind("Deployment").chain(of_kind("StatefulSet")) {
        let autoscaler = of_kind("HorizontalPodAutoscaler")
            .find(|one| one["metadata"]["name"] == workload["metadata"]["name"]);
        let range = autoscaler
            .map(|one| count(&one["spec"]["minReplicas"])..=count(&one["spec"]["maxReplicas"]));
        let has_rolled_out = async || {
            let live = current(workload).await?;
            let (replicas, status) = (count(&live["spec"]["replicas"]), &live["status"]);
            ensure!(
                range.as_ref().is_none_or(|range| range.contains(&replicas)),
                "{replicas} is not in {range:?}"
            );
            ensure!(
                status["replicas"] == replicas && status["readyReplicas"] == replicas,
                "{status}"
            );
            ensure!(
                live["spec"]["paused"] == true || status["updatedReplicas"] == replicas,
                "{status}"
            );
            Ok(replicas)
        };
        total += ns
            .eventually(
                &format!("{} has rolled out", reference(workload)),
                SOON,
                has_rolled_out,
            )
            .await?;
    }
    ns.eventually(
        "the old pods are deleted and the budgets are current",
        SOON,
        async || {
            let pods = ns.list("pods").await?;
            ensure!(
                pods.len() as u64 == total,
                "{} pods instead of {total}",
                pods.len()
            );
            for budget in of_kind("PodDisruptionBudget") {
                let app = &budget["spec"]["selector"]["matchLabels"]["app"];
                let selected = pods
                    .iter()
                    .filter(|pod| pod["metadata"]["labels"]["app"] == *app)
                    .count();
                let live = current(budget).await?;
                if live["status"]["currentHealthy"] != selected
                    || live["status"]["expectedPods"] != selected
                {
                    // A pod's event triggers the reconcile of only one budget, so a renamed budget can miss it.
                    let annotation = format!(
                        "test.belay.dev/reconcile={}",
                        live["metadata"]["resourceVersion"]
                    );
                    ns.kubectl(["annotate", "--overwrite", &reference(budget), &annotation])
                        .ok()
                        .await?;
                    bail!(
                        "{app} has {selected} pods, but its budget has {}",
                        live["status"]
                    );
                }
            }
            Ok(())
        },
    )
    .await
}
