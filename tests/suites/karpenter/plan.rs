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
const READ: [(&str, &[&str]); 9] = [
    ("", &["pods/proxy", "configmaps"]),
    ("", &["nodes", "pods", "namespaces", "persistentvolumeclaims", "persistentvolumes", "events", "limitranges"]),
    ("apps", &["daemonsets"]),
    ("policy", &["poddisruptionbudgets"]),
    ("storage.k8s.io", &["storageclasses", "csinodes", "csidrivers", "volumeattachments"]),
    ("karpenter.sh", &["nodepools", "nodeclaims"]),
    ("node.k8s.io", &["runtimeclasses"]),
    ("scheduling.k8s.io", &["priorityclasses"]),
    (
        "resource.k8s.io",
        &["resourceslices", "resourceclaims", "resourceclaimtemplates", "deviceclasses", "devicetaintrules"],
    ),
];

/// The binary, installed as a kubectl plugin.
struct Plugin<'a> {
    cluster: &'a Cluster,
    folder: PathBuf,
}

impl<'a> Plugin<'a> {
    async fn install(cluster: &'a Cluster) -> anyhow::Result<Self> {
        let folder = cluster.control_plane().work_dir().join("plugin");
        std::fs::create_dir_all(&folder)?;
        std::os::unix::fs::symlink(cluster.belay_binary().await?, folder.join("kubectl-belay"))?;
        Ok(Self { cluster, folder })
    }

    async fn run(&self, args: &[&str]) -> anyhow::Result<Exit> {
        let path = std::env::var_os("PATH").unwrap_or_default();
        let path = std::env::join_paths([self.folder.clone()].into_iter().chain(std::env::split_paths(&path)))?;
        let exit = self.cluster.kubectl([&["belay"], args].concat()).env("PATH", path).output().await?;
        ensure!(exit.success(), "{exit}");
        Ok(exit)
    }

    /// Returns the `status` of a plan for the given time.
    async fn plan(&self, at: Timestamp, more: &[&str]) -> anyhow::Result<Value> {
        let at = at.to_string();
        let exit = self.run(&[&["plan", "--output", "json", "--at", &at], more].concat()).await?;
        let mut plan: Value = serde_json::from_str(&exit.stdout()).with_context(|| format!("not JSON: {exit}"))?;
        Ok(plan["status"].take())
    }

    fn file(&self, name: &str) -> String {
        self.folder.join(name).display().to_string()
    }
}

fn string_set(list: &Value) -> BTreeSet<String> {
    list.as_array().into_iter().flatten().filter_map(Value::as_str).map(str::to_owned).collect()
}

/// Grants [`READER`] permission to get and list exactly these resources, replacing any earlier grant.
async fn allow(cluster: &Cluster, groups: &[(&str, &[&str])]) -> anyhow::Result<()> {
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
    cluster.kubectl(["apply", "-f", "-"]).stdin(&objects).ok().await.map(drop)
}

async fn claims(ns: &Namespace) -> anyhow::Result<BTreeSet<String>> {
    let claims: Api<DynamicObject> = Api::all_with(ns.client(), &node_claims());
    Ok(claims.list(&ListParams::default()).await?.items.iter().map(kube::ResourceExt::name_any).collect())
}

fn unread(plan: &Value) -> Vec<&str> {
    plan["unread"].as_array().into_iter().flatten().filter_map(|one| one["kind"].as_str()).collect()
}

/// Checks that kubectl's dump formats produce the same command as `plan`, and that missing NodePools are reported.
async fn same_from_dumps(plugin: &Plugin<'_>, at: Timestamp, plan: &Value) -> anyhow::Result<()> {
    let table: [(&[&str], bool); 4] = [
        (&["cluster-info", "dump", "-A"], true),
        (&["get", "nodes,pods,nodepools,nodeclaims", "-A", "-o", "json"], false),
        (&["get", "nodes,pods", "-A", "-o", "yaml"], true),
        (&["get", "nodes,pods", "-A", "-o", "kyaml"], true),
    ];
    let file = plugin.file("dump");
    for (args, lacks_pools) in table {
        std::fs::write(&file, plugin.cluster.kubectl(args.to_vec()).output().await?.stdout())?;
        let same = plugin.plan(at, &["--from", &file]).await?;
        ensure!(same["command"] == plan["command"], "from {args:?}: {same:#}\nfrom the cluster: {plan:#}");
        ensure!(unread(&same).contains(&"NodePool") == lacks_pools, "from {args:?}: {same:#}");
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
        let half = NODES * PODS_PER_NODE / 4;
        scene.scale_down([half, half]).await?;
        let plugin = Plugin::install(&cluster).await?;
        allow(&cluster, &READ).await?;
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
        ensure!(today["command"].is_null() && today["lanes"][0]["result"] == "NoBudget", "{today:#}");
        let price: f64 = scene.pool.nodes().await?[0].labels()["eks-node-viewer/instance-price"].parse()?;
        let savings = format!("{:.4}", price * 2.0);
        ensure!(plan["command"]["savingsPerHour"] == json!(savings), "each node costs {price}: {plan:#}");

        // A snapshot gives the same plan, even if it is anonymized.
        let (file, other) = (plugin.file("cluster.json.gz"), plugin.file("anonymous.json"));
        plugin.run(&["snapshot", "--file", &file, "--as", READER]).await?;
        let same = plugin.plan(later, &["--from", &file]).await?;
        ensure!(same == plan, "from the snapshot: {same:#}\nfrom the cluster: {plan:#}");
        plugin.run(&["snapshot", "--anonymise", "--file", &other, "--as", READER]).await?;
        let text = std::fs::read_to_string(&other)?;
        let node = plan["command"]["nodes"][0].as_str().unwrap_or_default();
        ensure!(!text.contains(node) && !text.contains(ns.name()), "node or namespace names remain in {other}");
        ensure!(
            text.contains(r#""karpenterMetrics":{"failures":{"timeouts":0"#),
            "Karpenter's metrics are not in {other}"
        );
        let anonymous = plugin.plan(later, &["--from", &other]).await?;
        for key in ["decision", "savingsPerHour"] {
            ensure!(anonymous["command"][key] == plan["command"][key], "{anonymous:#}");
        }
        ensure!(string_set(&anonymous["command"]["nodes"]).len() == NODES / 2, "{anonymous:#}");

        same_from_dumps(&plugin, later, &plan).await?;

        allow(&cluster, &READ[1..]).await?;
        ns.eventually("the plan reports the unreadable kinds", PATIENCE, async || {
            let less = plugin.plan(later, &as_reader).await?;
            ensure!(
                unread(&less) == ["KarpenterMetrics", "ConfigMap"] && less["command"] == plan["command"],
                "{less:#}"
            );
            Ok(())
        })
        .await?;

        let planned = string_set(&plan["command"]["nodes"]);
        let before = claims(ns).await?;
        let names: Vec<&str> = planned.iter().map(String::as_str).collect();
        cluster.kubectl([&["delete", "node", "--wait=false"], &*names].concat()).ok().await?;
        let left: BTreeSet<String> = scene.filled(NODES / 2).await?.into_iter().collect();
        ensure!(left.is_disjoint(&planned), "{left:?} remain, but the plan removes {planned:?}");
        let new: Vec<String> = claims(ns).await?.difference(&before).cloned().collect();
        ensure!(new.is_empty(), "unexpected NodeClaims: {new:?}");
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
        allow(&cluster, &[("", &["nodes", "pods"])]).await?;
        let plugin = Plugin::install(&cluster).await?;
        let plan = plugin.plan(clock::now(), &["--as", READER]).await?;
        ensure!(unread(&plan).contains(&"PodDisruptionBudget") && !unread(&plan).contains(&"Pod"), "{plan:#}");
        // These must fail, so that a script cannot mistake them for a cluster with no removable nodes.
        for (flag, words) in [("--as=nobody", "nodes is forbidden"), ("--node-pool=typo", "pool typo not found")] {
            let refusal = plugin.run(&["plan", flag]).await.err().with_context(|| format!("{flag} gave a plan"))?;
            ensure!(refusal.to_string().contains(words), "{refusal}");
        }
        Ok(())
    });
}
