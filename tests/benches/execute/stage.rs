//! A cluster with Karpenter, Belay and two NodePools. Karpenter alone consolidates the first pool, and Belay the
//! second. Every array of two values has that order.

use std::fmt;
use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow, ensure};
use belay_e2e::karpenter::{Consolidation, Karpenter, Pool, node_claims};
use belay_e2e::node_agent::IDLE_IMAGE;
use belay_e2e::world::{Cluster, Namespace, Options, eventually};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::{Event, Pod, PodSpec};
use kube::api::{DynamicObject, ListParams, Patch, PatchParams};
use kube::{Api, ResourceExt as _};
use serde_json::{Value, json};

use crate::audit_log::AuditLog;
use crate::instance_types::{self, InstanceType};
use crate::workloads::{Workload, pod_count, total_requests};

/// The time between two reads of the cluster's state.
pub(crate) const SAMPLE_INTERVAL: Duration = Duration::from_secs(3);

/// How long a failing request is retried. The API server can stall on a busy machine.
pub(crate) const RETRY_TIMEOUT: Duration = Duration::from_mins(3);

/// Timeout for all pods to run after the Deployments were created or scaled.
const SCALE_TIMEOUT: Duration = Duration::from_mins(10);

/// Karpenter's default disruption budget.
pub(crate) const BUDGET: &str = "10%";

/// The number of Deployments that are created together.
const BATCH_SIZE: usize = 8;

/// The NodeClaims of a pool, including those that are being deleted.
#[derive(Clone, Copy, Default, PartialEq)]
pub(crate) struct PoolSize {
    nodes: usize,
    /// USD per hour.
    pub(crate) cost: f64,
}

impl fmt::Display for PoolSize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.4} per hour on {} nodes", self.cost, self.nodes)
    }
}

/// Totals since the cluster started.
pub(crate) struct Counts {
    pub(crate) evictions: [usize; 2],
    /// The NodeClaims that Karpenter created in Belay's pool.
    pub(crate) claims_by_karpenter: usize,
    /// The commands that Belay started, including those that it withdrew.
    pub(crate) commands: usize,
    pub(crate) withdrawals: usize,
}

pub(crate) struct Stage {
    karpenter: Karpenter,
    /// Each NodePool has the name of the namespace whose pods it runs.
    pub(crate) namespaces: [Namespace; 2],
    pub(crate) types: Vec<InstanceType>,
    audit_log: AuditLog,
}

/// Runs `body` on a new cluster, and then stops the cluster. At first, the disruption budgets of both pools are zero.
pub(crate) fn with_stage<T>(
    consolidate_after: Duration,
    body: impl AsyncFnOnce(&mut Stage) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let cluster = Cluster::start(Options::default())?;
    let run = Box::pin(async {
        let mut stage = Box::pin(Stage::create(&cluster, consolidate_after)).await?;
        let outcome = body(&mut stage).await;
        if outcome.is_err() {
            eprintln!(
                "{}",
                Box::pin(cluster.report(stage.namespaces[1].name())).await
            );
        }
        outcome
    });
    cluster.block_on(async {
        tokio::select! {
            outcome = run => outcome,
            problem = cluster.control_plane().problems().wait_for_any() => Err(anyhow!(problem)),
        }
    })
}

impl Stage {
    async fn create(cluster: &Cluster, consolidate_after: Duration) -> anyhow::Result<Self> {
        let types = instance_types::all()?;
        let types_json =
            Value::Array(types.iter().map(InstanceType::to_json).collect()).to_string();
        let types_file = cluster
            .control_plane()
            .work_dir()
            .join("instance-types.json");
        std::fs::write(&types_file, &types_json)
            .with_context(|| format!("cannot write {}", types_file.display()))?;
        let karpenter =
            Karpenter::start_with_instance_types(cluster, &[], Some(types_file.as_path())).await?;

        let namespaces = [
            cluster.namespace("alone").await?,
            cluster.namespace("belay").await?,
        ];
        for ns in &namespaces {
            Pool::create(
                ns,
                Consolidation::WhenEmptyOrUnderutilized,
                consolidate_after,
            )
            .await?;
            let any_type =
                json!({"template": {"spec": {"requirements": [instance_types::on_demand()]}}});
            patch_pool(ns, &any_type).await?;
        }
        let audit_log = AuditLog::new(cluster.control_plane().audit_log());
        let stage = Self {
            karpenter,
            namespaces,
            types,
            audit_log,
        };
        stage.set_budgets("0").await?;

        let pool = stage.namespaces[1].name();
        let consolidation =
            json!({"mode": "Execute", "executeNodePools": [pool], "instanceTypes": "types"});
        let deletion_cost = json!({"enabled": true, "nodePools": [pool]});
        cluster
            .install_belay(json!({"consolidation": consolidation, "deletionCost": deletion_cost}))
            .await?;
        let literal = format!("--from-literal=types.json={types_json}");
        cluster
            .kubectl([
                "create",
                "configmap",
                "types",
                "--namespace=belay-system",
                literal.as_str(),
            ])
            .ok()
            .await?;
        Ok(stage)
    }

    /// Sets the disruption budget of both pools. In Belay's pool, Karpenter never removes underutilized nodes.
    pub(crate) async fn set_budgets(&self, nodes: &str) -> anyhow::Result<()> {
        let [alone, belay] = &self.namespaces;
        patch_pool(
            alone,
            &json!({"disruption": {"budgets": [{"nodes": nodes}]}}),
        )
        .await?;
        let budgets = json!([{"nodes": nodes}, {"nodes": "0", "reasons": ["Underutilized"]}]);
        patch_pool(belay, &json!({"disruption": {"budgets": budgets}})).await
    }

    /// Launches the same nodes in both pools. Creates the Deployments, the largest pods first, and waits for their pods.
    pub(crate) async fn grow(&self, workloads: &[Workload], seed: u64) -> anyhow::Result<()> {
        let nodes = instance_types::initial_nodes(&self.types, total_requests(workloads), seed);
        for ns in &self.namespaces {
            let template = ns.get("nodepool", ns.name()).await?["spec"]["template"].take();
            let claims = nodes.iter().enumerate().map(|(number, requirements)| {
let mut claim = json!({"apiVersion": "karpenter.sh/v1", "kind": "NodeClaim", "metadata": template["metadata"], "spec": template["spec"]});
claim["metadata"]["name"] = json!(format!("initial-{}-{number}", ns.name()));
claim["metadata"]["labels"]["karpenter.sh/nodepool"] = json!(ns.name());
claim["spec"]["requirements"] = requirements.clone();
claim
});
            let budgets = workloads.iter().filter(|workload| workload.has_budget).map(|Workload { name, .. }| {
let spec = json!({"maxUnavailable": 1, "selector": {"matchLabels": {"app": name}}});
json!({"apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": {"name": name}, "spec": spec})
});
            let items: Vec<Value> = claims.chain(budgets).collect();
            ns.apply(&json!({"apiVersion": "v1", "kind": "List", "items": items}).to_string())
                .await?;
        }
        let wait = [
            "wait",
            "nodeclaims",
            "--all",
            "--for=condition=Initialized",
            "--timeout=0s",
        ];
        eventually("the nodes to start", RETRY_TIMEOUT, async || {
            self.namespaces[0].kubectl(wait).ok().await
        })
        .await?;
        let (mut workloads, mut pods) = (workloads.to_vec(), 0);
        workloads.sort_by_key(|one| std::cmp::Reverse(one.memory_mib.max(2 * one.millicores)));
        for batch in workloads.chunks(BATCH_SIZE) {
            self.apply(batch).await?;
            pods += pod_count(batch);
            self.wait_for_pods(pods).await?;
        }
        let [alone, belay] = self.sizes().await?;
        ensure!(
            [alone.nodes, belay.nodes] == [nodes.len(); 2],
            "Karpenter added nodes, so the pools differ: {alone} and {belay}"
        );
        Ok(())
    }

    /// Creates or scales Deployments. Alternates between the pools, so that both change at the same time.
    pub(crate) async fn apply(&self, workloads: &[Workload]) -> anyhow::Result<()> {
        let params = PatchParams::apply("benchmark").force();
        for workload in workloads {
            for ns in &self.namespaces {
                let (api, patch) = (
                    ns.api::<Deployment>(),
                    Patch::Apply(deployment(ns, workload)?),
                );
                eventually("the Deployment to be applied", RETRY_TIMEOUT, async || {
                    api.patch(&workload.name, &params, &patch).await?;
                    Ok(())
                })
                .await?;
            }
        }
        Ok(())
    }

    /// Waits until exactly `count` pods run in each pool.
    pub(crate) async fn wait_for_pods(&self, count: usize) -> anyhow::Result<()> {
        let started = Instant::now();
        loop {
            tokio::time::sleep(SAMPLE_INTERVAL).await;
            let running = self.pods_in_phase("Running").await?;
            if running == [count; 2] {
                return Ok(());
            }
            self.karpenter.ensure_running()?;
            ensure!(
                started.elapsed() < SCALE_TIMEOUT,
                "the pools run {running:?} pods instead of {count} each"
            );
        }
    }

    pub(crate) async fn pods_in_phase(&self, phase: &str) -> anyhow::Result<[usize; 2]> {
        let (params, mut counts) = (
            ListParams::default().fields(&format!("status.phase={phase}")),
            [0; 2],
        );
        for (ns, count) in self.namespaces.iter().zip(&mut counts) {
            let api = ns.api::<Pod>();
            let list = async || anyhow::Ok(api.list_metadata(&params).await?.items.len());
            *count = eventually("the list of pods", RETRY_TIMEOUT, list).await?;
        }
        Ok(counts)
    }

    /// Returns the current size of both pools. A NodeClaim costs nothing until it is launched.
    pub(crate) async fn sizes(&self) -> anyhow::Result<[PoolSize; 2]> {
        self.karpenter.ensure_running()?;
        let api: Api<DynamicObject> = Api::all_with(self.namespaces[0].client(), &node_claims());
        let list = async || anyhow::Ok(api.list_metadata(&ListParams::default()).await?.items);
        let claims = eventually("the list of NodeClaims", RETRY_TIMEOUT, list).await?;
        Ok(self.namespaces.each_ref().map(|ns| {
            let mut size = PoolSize::default();
            for claim in &claims {
                let label = |key: &str| claim.labels().get(key).map_or("", String::as_str);
                if label("karpenter.sh/nodepool") == ns.name() {
                    let launched = self
                        .types
                        .iter()
                        .find(|it| it.name == label("node.kubernetes.io/instance-type"));
                    size.nodes += 1;
                    size.cost += launched.map_or(0.0, |it| it.price);
                }
            }
            size
        }))
    }

    /// Returns whether Belay is executing a command.
    pub(crate) async fn is_executing(&self) -> anyhow::Result<bool> {
        let get = async || self.namespaces[1].get("consolidationplan", "cluster").await;
        let plan = eventually("the ConsolidationPlan", RETRY_TIMEOUT, get).await?;
        Ok(!plan["status"]["execution"].is_null())
    }

    pub(crate) async fn counts(&mut self) -> anyhow::Result<Counts> {
        self.audit_log.refresh()?;
        let commands = self.count_events("ConsolidationStarted").await?;
        let withdrawals = self.count_events("ConsolidationWithdrawn").await?;
        Ok(Counts {
            evictions: self
                .namespaces
                .each_ref()
                .map(|ns| self.audit_log.evictions(ns.name())),
            claims_by_karpenter: self
                .audit_log
                .claims_by_karpenter(self.namespaces[1].name()),
            commands,
            withdrawals,
        })
    }

    /// Counts the ConsolidationPlan's Events with this reason, including the repetitions in a series.
    async fn count_events(&self, reason: &str) -> anyhow::Result<usize> {
        let api: Api<Event> = Api::all(self.namespaces[1].client());
        let params = ListParams::default().fields(&format!(
            "involvedObject.kind=ConsolidationPlan,reason={reason}"
        ));
        let list = async || anyhow::Ok(api.list(&params).await?.items);
        let events = eventually("the list of Events", RETRY_TIMEOUT, list).await?;
        Ok(events
            .iter()
            .map(|event| {
                event
                    .series
                    .as_ref()
                    .and_then(|series| series.count)
                    .unwrap_or(1) as usize
            })
            .sum())
    }
}

async fn patch_pool(ns: &Namespace, spec: &Value) -> anyhow::Result<()> {
    let patch = json!({"spec": spec}).to_string();
    ns.kubectl([
        "patch",
        "nodepool",
        ns.name(),
        "--type=merge",
        "-p",
        patch.as_str(),
    ])
    .ok()
    .await
    .map(drop)
}

fn deployment(ns: &Namespace, workload: &Workload) -> anyhow::Result<Value> {
    let requests = json!({"cpu": format!("{}m", workload.millicores), "memory": format!("{}Mi", workload.memory_mib)});
    let mut pod: PodSpec = serde_json::from_value(json!({
        "terminationGracePeriodSeconds": 1,
        "containers": [{"name": "main", "image": IDLE_IMAGE, "resources": {"requests": requests}}],
    }))?;
    ns.pin(&mut pod);
    let labels = json!({"app": workload.name});
    if workload.has_zone_spread {
        pod.topology_spread_constraints = serde_json::from_value(json!([{
            "maxSkew": 1, "topologyKey": "topology.kubernetes.io/zone", "whenUnsatisfiable": "DoNotSchedule",
            "labelSelector": {"matchLabels": labels},
        }]))?;
    }
    Ok(json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": workload.name},
        "spec": {
            "replicas": workload.replicas, "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": pod},
        },
    }))
}
