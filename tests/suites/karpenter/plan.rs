//! Runs `belay plan` on a Karpenter cluster, executes the plan manually, and checks the result.

use std::collections::BTreeSet;
use std::path::PathBuf;

use anyhow::{Context as _, ensure};
use belay_e2e::clock;
use belay_e2e::karpenter::{Karpenter, node_claims};
use belay_e2e::tools::Exit;
use belay_e2e::world::{Cluster, Namespace, test_on};
use jiff::{SignedDuration, Timestamp};
use kube::api::{DynamicObject, ListParams};
use kube::{Api, ResourceExt as _};
use serde_json::{Value, json};

use crate::karpenter::scene::{PATIENCE, PODS_PER_NODE, Scene, cluster};

const NODES: usize = 4;

/// A user who can read only the inputs of a plan.
const READER: &str = "reader";

/// The resources that a plan reads, by API group.
const PLAN_INPUTS: [(&str, &[&str]); 11] = [
    ("", &["pods/proxy", "configmaps"]),
    (
        "",
        &[
            "nodes",
            "pods",
            "namespaces",
            "persistentvolumeclaims",
            "persistentvolumes",
            "events",
        ],
    ),
    ("", &["limitranges", "resourcequotas"]),
    ("apps", &["daemonsets", "statefulsets"]),
    ("policy", &["poddisruptionbudgets"]),
    (
        "storage.k8s.io",
        &[
            "storageclasses",
            "csinodes",
            "csidrivers",
            "volumeattachments",
        ],
    ),
    ("karpenter.sh", &["nodepools", "nodeclaims"]),
    ("autoscaling.x-k8s.io", &["capacitybuffers"]),
    ("node.k8s.io", &["runtimeclasses"]),
    ("scheduling.k8s.io", &["priorityclasses"]),
    (
        "resource.k8s.io",
        &[
            "resourceslices",
            "resourceclaims",
            "resourceclaimtemplates",
            "deviceclasses",
            "devicetaintrules",
        ],
    ),
];

/// The binary, installed as a kubectl plugin.
struct Plugin<'a> {
    cluster: &'a Cluster,
    dir: PathBuf,
}

impl<'a> Plugin<'a> {
    async fn install(cluster: &'a Cluster) -> anyhow::Result<Self> {
        let dir = cluster.control_plane().work_dir().join("plugin");
        std::fs::create_dir_all(&dir)?;
        std::os::unix::fs::symlink(cluster.belay_binary().await?, dir.join("kubectl-belay"))?;
        Ok(Self { cluster, dir })
    }

    async fn run(&self, args: &[&str]) -> anyhow::Result<Exit> {
        let path = std::env::var_os("PATH").unwrap_or_default();
        let path = std::env::join_paths(
            [self.dir.clone()]
                .into_iter()
                .chain(std::env::split_paths(&path)),
        )?;
        let exit = self
            .cluster
            .kubectl([&["belay"], args].concat())
            .env("PATH", path)
            .output()
            .await?;
        ensure!(exit.success(), "{exit}");
        Ok(exit)
    }

    /// Returns the `status` of a plan for the given time.
    async fn plan(&self, at: Timestamp, extra_args: &[&str]) -> anyhow::Result<Value> {
        let at = at.to_string();
        let exit = self
            .run(&[&["plan", "--output", "json", "--at", &at], extra_args].concat())
            .await?;
        let mut plan: Value =
            serde_json::from_str(&exit.stdout()).with_context(|| format!("not JSON: {exit}"))?;
        Ok(plan["status"].take())
    }

    fn file(&self, name: &str) -> String {
        self.dir.join(name).display().to_string()
    }
}

fn string_set(list: &Value) -> BTreeSet<String> {
    list.as_array()
        .into_iter()
        .flatten()
        .filter_map(Value::as_str)
        .map(str::to_owned)
        .collect()
}

/// Grants [`READER`] permission to get and list exactly these resources, replacing any earlier grant.
async fn grant_read(cluster: &Cluster, groups: &[(&str, &[&str])]) -> anyhow::Result<()> {
    let rules = groups
        .iter()
        .map(|(group, resources)| json!({ "apiGroups": [group], "resources": resources, "verbs": ["get", "list"] }));
    let role = json!({
        "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole", "metadata": { "name": READER },
        "rules": rules.collect::<Vec<_>>(),
    });
    let binding = json!({
        "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRoleBinding", "metadata": { "name": READER },
        "roleRef": { "apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": READER },
        "subjects": [{ "apiGroup": "rbac.authorization.k8s.io", "kind": "User", "name": READER }],
    });
    let objects = format!("{role}\n---\n{binding}");
    cluster
        .kubectl(["apply", "-f", "-"])
        .stdin(&objects)
        .ok()
        .await
        .map(drop)
}

async fn node_claim_names(ns: &Namespace) -> anyhow::Result<BTreeSet<String>> {
    let claims: Api<DynamicObject> = Api::all_with(ns.client(), &node_claims());
    Ok(claims
        .list(&ListParams::default())
        .await?
        .items
        .iter()
        .map(kube::ResourceExt::name_any)
        .collect())
}

fn unread_kinds(plan: &Value) -> Vec<&str> {
    plan["unread"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(|one| one["kind"].as_str())
        .collect()
}

/// Checks that kubectl's dump formats produce the same command as `plan`, and that missing NodePools are reported.
async fn ensure_dumps_match(
    plugin: &Plugin<'_>,
    at: Timestamp,
    plan: &Value,
) -> anyhow::Result<()> {
    let table: [(&[&str], bool); 4] = [
        (&["cluster-info", "dump", "-A"], true),
        (
            &["get", "nodes,pods,nodepools,nodeclaims", "-A", "-o", "json"],
            false,
        ),
        (&["get", "nodes,pods", "-A", "-o", "yaml"], true),
        (&["get", "nodes,pods", "-A", "-o", "kyaml"], true),
    ];
    let file = plugin.file("dump");
    for (args, lacks_pools) in table {
        // kubectl 1.34 has `-o kyaml` only with this variable.
        let dump = plugin
            .cluster
            .kubectl(args.to_vec())
            .env("KUBECTL_KYAML", "true")
            .output()
            .await?;
        ensure!(!dump.stdout().trim().is_empty(), "{dump}");
        std::fs::write(&file, dump.stdout())?;
        let dump_plan = plugin.plan(at, &["--from", &file]).await?;
        ensure!(
            dump_plan["command"] == plan["command"],
            "from {args:?}: {dump_plan:#}\nfrom the cluster: {plan:#}"
        );
        ensure!(
            unread_kinds(&dump_plan).contains(&"NodePool") == lacks_pools,
            "from {args:?}: {dump_plan:#}"
        );
    }
    Ok(())
}

#[test]
fn deleting_planned_nodes_reschedules_pods_without_new_nodes() {
    let cluster = cluster();
    test_on(&cluster, "plan", async |ns: &Namespace| {
        let karpenter = Karpenter::start(&cluster, &[]).await?;
        karpenter.create_metrics_pod(&cluster).await?;
        let scene = Scene::create(ns, NODES).await?;
        // Keep Karpenter from consolidating: the NodePool disruption budget allows disruptions only on future days. The
        // test requests a plan for one of those days.
        scene.pool.block_disruption_temporarily().await?;
        let pods_to_remove = NODES * PODS_PER_NODE / 4;
        scene.scale_down([pods_to_remove, pods_to_remove]).await?;
        let plugin = Plugin::install(&cluster).await?;
        grant_read(&cluster, &PLAN_INPUTS).await?;
        let as_reader = ["--as", READER];

        let now = clock::now();
        let later = now + SignedDuration::from_hours(24 * 7);
        let plan = ns
            .eventually("the plan removes half of the nodes", PATIENCE, async || {
                let plan = plugin.plan(later, &as_reader).await?;
                let nodes = string_set(&plan["command"]["nodes"]);
                ensure!(nodes.len() == NODES / 2, "{plan:#}");
                ensure!(plan["unread"] == json!([]), "{plan:#}");
                Ok(plan)
            })
            .await?;
        let today = plugin.plan(now, &as_reader).await?;
        ensure!(
            today["command"].is_null() && today["lanes"][0]["result"] == "NoBudget",
            "{today:#}"
        );
        let price: f64 =
            scene.pool.nodes().await?[0].labels()["eks-node-viewer/instance-price"].parse()?;
        let savings = format!("{:.4}", price * 2.0);
        ensure!(
            plan["command"]["savingsPerHour"] == json!(savings),
            "each node costs {price}: {plan:#}"
        );

        // A snapshot gives the same plan, even if it is anonymized.
        let (snapshot_file, anonymous_file) = (
            plugin.file("cluster.json.gz"),
            plugin.file("anonymous.json"),
        );
        plugin
            .run(&["snapshot", "--file", &snapshot_file, "--as", READER])
            .await?;
        let snapshot_plan = plugin.plan(later, &["--from", &snapshot_file]).await?;
        ensure!(
            snapshot_plan == plan,
            "from the snapshot: {snapshot_plan:#}\nfrom the cluster: {plan:#}"
        );
        plugin
            .run(&[
                "snapshot",
                "--anonymize",
                "--file",
                &anonymous_file,
                "--as",
                READER,
            ])
            .await?;
        let text = std::fs::read_to_string(&anonymous_file)?;
        let node = plan["command"]["nodes"][0].as_str().unwrap_or_default();
        ensure!(
            !text.contains(node) && !text.contains(ns.name()),
            "node or namespace names remain in {anonymous_file}"
        );
        ensure!(
            text.contains(r#""karpenterMetrics":{"failures":{"timeouts":0"#),
            "Karpenter's metrics are not in {anonymous_file}"
        );
        let anonymous = plugin.plan(later, &["--from", &anonymous_file]).await?;
        for key in ["decision", "savingsPerHour"] {
            ensure!(
                anonymous["command"][key] == plan["command"][key],
                "{anonymous:#}"
            );
        }
        ensure!(
            string_set(&anonymous["command"]["nodes"]).len() == NODES / 2,
            "{anonymous:#}"
        );

        ensure_dumps_match(&plugin, later, &plan).await?;

        grant_read(&cluster, &PLAN_INPUTS[1..]).await?;
        ns.eventually(
            "the plan reports the unreadable kinds",
            PATIENCE,
            async || {
                let partial_plan = plugin.plan(later, &as_reader).await?;
                ensure!(
                    unread_kinds(&partial_plan) == ["KarpenterMetrics", "ConfigMap"]
                        && partial_plan["command"] == plan["command"],
                    "{partial_plan:#}"
                );
                Ok(())
            },
        )
        .await?;

        let planned = string_set(&plan["command"]["nodes"]);
        let claims_before = node_claim_names(ns).await?;
        let names: Vec<&str> = planned.iter().map(String::as_str).collect();
        cluster
            .kubectl([&["delete", "node", "--wait=false"], &*names].concat())
            .ok()
            .await?;
        let remaining: BTreeSet<String> = scene.filled(NODES / 2).await?.into_iter().collect();
        ensure!(
            remaining.is_disjoint(&planned),
            "{remaining:?} remain, but the plan removes {planned:?}"
        );
        let new_claims: Vec<String> = node_claim_names(ns)
            .await?
            .difference(&claims_before)
            .cloned()
            .collect();
        ensure!(
            new_claims.is_empty(),
            "unexpected NodeClaims: {new_claims:?}"
        );
        let decisions = karpenter.decisions()?;
        ensure!(decisions.is_empty(), "Karpenter decided on {decisions:?}");
        Ok(())
    });
}

#[test]
fn plan_reports_unreadable_kinds_and_uses_the_rest() {
    let cluster = cluster();
    test_on(&cluster, "rights", async |ns: &Namespace| {
        ns.nodes(1).await?;
        grant_read(&cluster, &[("", &["nodes", "pods"])]).await?;
        let plugin = Plugin::install(&cluster).await?;
        let plan = plugin.plan(clock::now(), &["--as", READER]).await?;
        ensure!(
            unread_kinds(&plan).contains(&"PodDisruptionBudget")
                && !unread_kinds(&plan).contains(&"Pod"),
            "{plan:#}"
        );
        // These must fail, so that a script cannot mistake them for a cluster with no removable nodes.
        for (flag, expected) in [
            ("--as=nobody", "nodes is forbidden"),
            ("--node-pool=typo", "pool typo not found"),
        ] {
            let error = plugin
                .run(&["plan", flag])
                .await
                .err()
                .with_context(|| format!("{flag} gave a plan"))?;
            ensure!(error.to_string().contains(expected), "{error}");
        }
        Ok(())
    });
}
