//! The NodePool and node class that configure which nodes Karpenter creates.

use std::fmt;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use k8s_openapi::api::core::v1::{Node, PodSpec};
use kube::api::{
    ApiResource, DynamicObject, GroupVersionKind, ListParams, Patch, PatchParams, PostParams,
};
use kube::{Api, ResourceExt as _};
use serde_json::{Value, json};

use crate::clock;
use crate::node_agent::SIMULATED;
use crate::world::Namespace;

/// `"true"` on a pod or a node keeps Karpenter from disrupting that node.
pub const ANNOTATION_DO_NOT_DISRUPT: &str = "karpenter.sh/do-not-disrupt";

/// The label that contains a node's NodePool.
pub(super) const POOL_LABEL: &str = "karpenter.sh/nodepool";

/// Name of the only node class, which has no settings.
const NODE_CLASS: &str = "default";

/// The only instance type in a pool, so that no cheaper replacement exists. It has 4 CPUs, of which kwok reserves 100m.
const INSTANCE_TYPE: &str = "c-4x-amd64-linux";

pub(super) fn node_class() -> Value {
    json!({
        "apiVersion": "karpenter.kwok.sh/v1alpha1",
        "kind": "KWOKNodeClass",
        "metadata": { "name": NODE_CLASS },
    })
}

fn node_pools() -> ApiResource {
    ApiResource::from_gvk_with_plural(
        &GroupVersionKind::gvk("karpenter.sh", "v1", "NodePool"),
        "nodepools",
    )
}

/// Returns the NodeClaim resource, which is cluster-scoped.
pub fn node_claims() -> ApiResource {
    ApiResource::from_gvk_with_plural(
        &GroupVersionKind::gvk("karpenter.sh", "v1", "NodeClaim"),
        "nodeclaims",
    )
}

/// A NodePool's consolidation policy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Consolidation {
    /// Nodes without pods.
    WhenEmpty,
    /// Nodes without pods, and those whose pods would fit elsewhere.
    WhenEmptyOrUnderutilized,
}

impl fmt::Display for Consolidation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::WhenEmpty => "WhenEmpty",
            Self::WhenEmptyOrUnderutilized => "WhenEmptyOrUnderutilized",
        })
    }
}

/// A NodePool reserved for one test's pods. Its nodes have the test's label and taint.
pub struct Pool<'a> {
    ns: &'a Namespace,
}

impl<'a> Pool<'a> {
    /// Creates a NodePool with the namespace's name, the given `consolidateAfter`, and a disruption budget of 100%.
    ///
    /// # Errors
    /// If the API server rejects it.
    pub async fn create(
        ns: &'a Namespace,
        policy: Consolidation,
        consolidate_after: Duration,
    ) -> anyhow::Result<Self> {
        let mut pinned = PodSpec::default();
        ns.pin(&mut pinned);
        let mut labels = json!({ SIMULATED: "true" });
        for (key, value) in pinned.node_selector.into_iter().flatten() {
            labels[key] = json!(value);
        }
        let taints =
            pinned.tolerations.into_iter().flatten().map(
                |toleration| json!({ "key": toleration.key, "value": toleration.value, "effect": toleration.effect }),
            );
        let requirement =
            |key: &str, value: &str| json!({ "key": key, "operator": "In", "values": [value] });
        let pool: DynamicObject = serde_json::from_value(json!({
            "apiVersion": "karpenter.sh/v1",
            "kind": "NodePool",
            "metadata": { "name": ns.name() },
            "spec": {
                "disruption": disruption(policy, consolidate_after),
                "template": {
                    "metadata": { "labels": labels },
                    "spec": {
                        "nodeClassRef": { "group": "karpenter.kwok.sh", "kind": "KWOKNodeClass", "name": NODE_CLASS },
                        "taints": taints.collect::<Vec<_>>(),
                        "expireAfter": "Never",
                        "requirements": [
                            requirement("node.kubernetes.io/instance-type", INSTANCE_TYPE),
                            requirement("karpenter.sh/capacity-type", "on-demand"),
                        ],
                    },
                },
            },
        }))?;
        let created = Api::all_with(ns.client(), &node_pools())
            .create(&PostParams::default(), &pool)
            .await;
        created.with_context(|| format!("cannot create the NodePool {}", ns.name()))?;
        Ok(Self { ns })
    }

    /// Changes the consolidation policy and `consolidateAfter`.
    ///
    /// # Errors
    /// If the API server rejects the patch.
    pub async fn consolidate(
        &self,
        policy: Consolidation,
        consolidate_after: Duration,
    ) -> anyhow::Result<()> {
        self.patch_disruption(&disruption(policy, consolidate_after))
            .await
    }

    async fn patch_disruption(&self, disruption: &Value) -> anyhow::Result<()> {
        let patch = Patch::Merge(json!({ "spec": { "disruption": disruption } }));
        let pools: Api<DynamicObject> = Api::all_with(self.ns.client(), &node_pools());
        let patched = pools
            .patch(self.ns.name(), &PatchParams::default(), &patch)
            .await;
        patched
            .with_context(|| format!("cannot change the NodePool {}", self.ns.name()))
            .map(drop)
    }

    /// Adds a disruption budget of zero nodes that lasts until the day after tomorrow, and sets `consolidateAfter` to
    /// zero.
    ///
    /// # Errors
    /// If the API server rejects the patch.
    pub async fn block_disruption_temporarily(&self) -> anyhow::Result<()> {
        let mut disruption = disruption(Consolidation::WhenEmptyOrUnderutilized, Duration::ZERO);
        let today = clock::now().strftime("0 0 %-d %-m *").to_string();
        // Two days, in case the test runs past midnight.
        let blocking_budget = json!({ "nodes": "0", "schedule": today, "duration": "48h" });
        disruption["budgets"]
            .as_array_mut()
            .into_iter()
            .for_each(|budgets| budgets.push(blocking_budget.clone()));
        self.patch_disruption(&disruption).await
    }

    /// Returns the pool's nodes, sorted by name.
    ///
    /// # Errors
    /// If the request fails.
    pub async fn nodes(&self) -> anyhow::Result<Vec<Node>> {
        let pool_selector =
            ListParams::default().labels(&format!("{POOL_LABEL}={}", self.ns.name()));
        let mut nodes = Api::<Node>::all(self.ns.client())
            .list(&pool_selector)
            .await?
            .items;
        nodes.sort_by_key(kube::ResourceExt::name_any);
        Ok(nodes)
    }

    /// Waits until the pool has exactly `count` nodes and all are initialized. Returns their names.
    ///
    /// # Errors
    /// If that does not happen `within` the timeout.
    pub async fn wait_until_initialized(
        &self,
        count: usize,
        within: Duration,
    ) -> anyhow::Result<Vec<String>> {
        let claims: Api<DynamicObject> = Api::all_with(self.ns.client(), &node_claims());
        let pool_selector =
            ListParams::default().labels(&format!("{POOL_LABEL}={}", self.ns.name()));
        self.ns
            .eventually(
                &format!("{count} initialized nodes of Karpenter"),
                within,
                async || {
                    let claims = claims.list(&pool_selector).await?.items;
                    let missing: Vec<String> = claims.iter().filter_map(not_initialized).collect();
                    ensure!(missing.is_empty(), "{}", missing.join("; "));
                    let names: Vec<String> = self
                        .nodes()
                        .await?
                        .iter()
                        .map(kube::ResourceExt::name_any)
                        .collect();
                    ensure!(
                        names.len() == count && claims.len() == count,
                        "{} nodes, {} NodeClaims",
                        names.len(),
                        claims.len()
                    );
                    Ok(names)
                },
            )
            .await
    }
}

fn disruption(policy: Consolidation, consolidate_after: Duration) -> Value {
    json!({
        "consolidationPolicy": policy.to_string(),
        "consolidateAfter": format!("{}s", consolidate_after.as_secs()),
        "budgets": [{ "nodes": "100%" }],
    })
}

/// Returns Karpenter's reason why a NodeClaim is not initialized.
fn not_initialized(claim: &DynamicObject) -> Option<String> {
    let conditions = claim.data["status"]["conditions"].as_array();
    let initialized = conditions
        .into_iter()
        .flatten()
        .find(|condition| condition["type"] == "Initialized");
    match initialized {
        Some(condition) if condition["status"] == "True" => None,
        Some(condition) => Some(format!(
            "{}: {} {}",
            claim.name_any(),
            condition["reason"],
            condition["message"]
        )),
        None => Some(format!("{} is new", claim.name_any())),
    }
}
