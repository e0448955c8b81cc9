//! Belay keeps a workload's last pod while Karpenter removes its node, and the replacement is late or fails.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use belay_e2e::availability::Availability;
use belay_e2e::evictions;
use belay_e2e::karpenter::{ANNOTATION_DO_NOT_DISRUPT, Consolidation, Karpenter, Pool, USER};
use belay_e2e::node_agent::CRASHES_ON;
use belay_e2e::world::{Namespace, Web, Workload, test_on};
use kube::ResourceExt;
use serde_json::{Value, json};

use crate::karpenter::deadlines::interrupt;
use crate::karpenter::scene::{NEVER, PATIENCE, cluster, launches, patch_pool};
use crate::support::{events, holds, policy, protected};

/// The label of a node with a bad image.
const BROKEN: &str = "test.belay.dev/broken";

const AUTO: &str = "handover: Auto";

/// Longer than Karpenter needs to launch a node for a held pod.
const STARTUP: Duration = Duration::from_secs(30);

/// Leaves time for a stall, or for the replacement of several nodes.
const SETTLES_WITHIN: Duration = Duration::from_mins(5);

/// A NodePool, and the protected workloads on its nodes.
struct Night<'a> {
    ns: &'a Namespace,
    pool: Pool<'a>,
    workloads: Vec<(Workload, Availability)>,
    old_nodes: Vec<String>,
}

fn night(body: impl AsyncFnOnce(&mut Night<'_>) -> anyhow::Result<()>) {
    let cluster = cluster();
    test_on(&cluster, "last-pod", async |ns: &Namespace| {
        let _karpenter = Karpenter::start(&cluster, &[]).await?;
        cluster.install_belay(json!({})).await?;
        let mut night = Night {
            ns,
            pool: Pool::create(ns, Consolidation::WhenEmptyOrUnderutilized, NEVER).await?,
            workloads: Vec::new(),
            old_nodes: Vec::new(),
        };

        body(&mut night).await?;
        night.ensure_nodes_are_replaced_without_outage().await
    });
}

fn with_cpu<'a>(web: Web<'a>, cpu: &'static str) -> Web<'a> {
    web.edit(move |deployment| {
        let spec = deployment.spec.template.spec.get_or_insert_default();
        spec.containers[0].resources =
            serde_json::from_value(json!({"requests": {"cpu": cpu}})).ok();
    })
}

impl<'a> Night<'a> {
    /// Returns a Deployment whose pods crash on a broken node.
    fn web(&self, name: &str) -> Web<'a> {
        let web = self.ns.web(name).grace(1).idle();
        web.pod_annotation(CRASHES_ON, BROKEN)
    }

    async fn protect(&mut self, web: Web<'_>, spec: &str) -> anyhow::Result<()> {
        let web = web.create().await?;
        web.available(PATIENCE).await?;
        self.ns.apply(&policy(web.name(), spec)).await?;
        protected(self.ns, web.name()).await?;

        let availability = Availability::watch(self.ns, web.name()).await?;
        self.workloads.push((web, availability));
        Ok(())
    }

    /// Adds an unprotected pod to each node, which is unschedulable if its node cannot be replaced.
    async fn add_neighbors(&mut self, nodes: usize) -> anyhow::Result<()> {
        self.old_nodes = self.pool.wait_until_initialized(nodes, PATIENCE).await?;

        for (index, node) in self.old_nodes.iter().enumerate() {
            // A host name can be too long for a label's value.
            let key = format!("test.belay.dev/node-{index}");
            let label = ["label", "node", node, &format!("{key}=true")];
            self.ns.kubectl(label).ok().await?;

            let on_node = json!({"key": key, "operator": "Exists"});
            let affinity = json!({"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution":
                [{"weight": 100, "preference": {"matchExpressions": [on_node]}}]}});
            let neighbor = self.web(&format!("neighbor-{index}")).edit(move |it| {
                let spec = it.spec.template.spec.get_or_insert_default();
                spec.affinity = serde_json::from_value(affinity).ok();
            });
            neighbor.create().await?.available(PATIENCE).await?;
        }
        Ok(())
    }

    /// Changes the label of new nodes, so that the other nodes drift one at a time.
    async fn set_node_label(&self, key: &str, value: Value) -> anyhow::Result<()> {
        let spec = json!({"disruption": {"budgets": [{"nodes": "1"}]},
            "template": {"metadata": {"labels": {key: value}}}});
        patch_pool(self.ns, spec).await
    }

    /// Waits until this many workloads have a failing replacement, and returns the Events that report it.
    async fn wait_for_failures(&self, count: usize) -> anyhow::Result<Vec<String>> {
        let failures = async || {
            let mut failures = Vec::new();
            for (web, _) in &self.workloads {
                let mut events = events(self.ns, web.name()).await?.into_iter();
                failures.extend(events.find(|event| event.starts_with("ReplacementFailing")));
            }
            ensure!(failures.len() >= count, "{failures:#?}");
            Ok(failures)
        };
        self.ns
            .eventually("the replacements fail", SETTLES_WITHIN, failures)
            .await
    }

    async fn wait_for_handovers(&self) -> anyhow::Result<()> {
        let are_handed_over = async || {
            let holds = holds(self.ns).await?;
            let handed_over = holds
                .iter()
                .filter(|hold| hold["status"]["outcome"] == "HandedOver");
            ensure!(handed_over.count() == self.workloads.len(), "{holds:#?}");
            Ok(())
        };
        self.ns
            .eventually("all pods are handed over", SETTLES_WITHIN, are_handed_over)
            .await
    }

    fn ensure_no_outage(&self) -> anyhow::Result<()> {
        for (web, availability) in &self.workloads {
            let result = availability.ensure_never_fewer_than(1);
            result.with_context(|| format!("{} was down", web.name()))?;
        }
        Ok(())
    }

    fn ensure_launches(&self, expected: usize) -> anyhow::Result<()> {
        let launched = launches(self.ns)? - self.old_nodes.len();
        ensure!(launched == expected, "Karpenter launched {launched} nodes");
        Ok(())
    }

    async fn ensure_nodes_are_replaced_without_outage(&self) -> anyhow::Result<()> {
        let are_replaced = async || {
            let nodes = self.pool.nodes().await?;
            let names: Vec<String> = nodes.iter().map(ResourceExt::name_any).collect();
            let has_old_node = names.iter().any(|name| self.old_nodes.contains(name));
            ensure!(!has_old_node, "the nodes are {names:?}");
            Ok(())
        };
        self.ns
            .eventually("the old nodes are gone", SETTLES_WITHIN, are_replaced)
            .await?;

        for (web, _) in &self.workloads {
            web.available(PATIENCE).await?;
        }
        self.ensure_no_outage()
    }
}

#[test]
fn long_timeout_stops_a_bad_image_and_the_runbook_recovers() {
    night(async |night| {
        let for_a_day = "handover: Auto\nreadinessDeadlineSeconds: 86400";
        for name in ["shop", "search", "mail"] {
            night
                .protect(with_cpu(night.web(name), "3"), for_a_day)
                .await?;
        }
        night.add_neighbors(3).await?;
        night.set_node_label(BROKEN, json!("true")).await?;

        let failure = night.wait_for_failures(1).await?.remove(0);
        ensure!(
            failure.contains(" on node ") && !failure.contains("lock"),
            "{failure}"
        );
        let is_stopped = async || {
            night.ensure_no_outage()?;
            night.ensure_launches(1)
        };
        night
            .ns
            .throughout("the drift is stopped", STARTUP, is_stopped)
            .await?;

        // The held node uses the whole disruption budget, so Karpenter does not replace the bad node.
        night.set_node_label(BROKEN, Value::Null).await?;
        night.set_node_label("revision", json!("2")).await?;
        let delete = ["delete", "nodeclaims", "--selector", BROKEN, "--wait=false"];
        night.ns.kubectl(delete).ok().await.map(drop)
    });
}

#[test]
fn late_node_agent_and_slow_start_cause_no_outage() {
    night(async |night| {
        night.protect(night.web("crashing"), AUTO).await?;
        night.protect(night.web("three").replicas(3), AUTO).await?;
        let slow = |name: &str| night.ns.web(name).grace(1);
        let (detached, restarted) = (slow("slow"), slow("restarted"));
        night.protect(detached, AUTO).await?;
        night.protect(restarted, "handover: Restart").await?;
        night.add_neighbors(1).await?;

        let slow_workloads = night.workloads[2..].iter();
        let gates: Vec<_> = slow_workloads
            .map(|(web, _)| web.block_readiness())
            .collect();
        night.set_node_label(BROKEN, json!("true")).await?;

        let failures = night.wait_for_failures(4).await?;
        let mention_lock: Vec<bool> = failures.iter().map(|it| it.contains("lock")).collect();
        ensure!(mention_lock == [false, false, true, true], "{failures:#?}");

        drop(gates);
        let repair = ["label", "nodes", "--all", &format!("{BROKEN}-")];
        night.ns.kubectl(repair).ok().await.map(drop)
    });
}

#[test]
fn missing_capacity_after_an_expiry_causes_no_outage() {
    night(async |night| {
        night.protect(night.web("web"), AUTO).await?;
        night.add_neighbors(1).await?;

        patch_pool(night.ns, json!({"limits": {"cpu": "0"}})).await?;
        let expire = ["delete", "nodeclaims", "--all", "--wait=false"];
        night.ns.kubectl(expire).ok().await?;

        // The neighbor is unschedulable for over a minute too.
        night.wait_for_failures(1).await?;
        let is_kept = async || night.ensure_no_outage();
        night
            .ns
            .throughout("the pod is kept", STARTUP, is_kept)
            .await?;
        patch_pool(night.ns, json!({"limits": null})).await
    });
}

#[test]
fn termination_grace_period_starts_the_handover_of_a_pod_with_do_not_disrupt() {
    night(async |night| {
        let period = json!({"template": {"spec": {"terminationGracePeriod": "150s"}}});
        patch_pool(night.ns, period).await?;
        for (name, spec) in [("web", AUTO), ("early", "handover: Auto\ntrigger: OnDoom")] {
            let web = with_cpu(night.web(name), "1500m").ready_after(STARTUP);
            let web = web.pod_annotation(ANNOTATION_DO_NOT_DISRUPT, "true");
            night.protect(web, spec).await?;
        }
        night.add_neighbors(1).await?;

        night.set_node_label("revision", json!("2")).await?;
        night.wait_for_handovers().await?;
        night.ensure_nodes_are_replaced_without_outage().await?;

        let attempts = evictions::attempts(night.ns)?;
        let only_neighbor = attempts
            .iter()
            .all(|it| it.user == USER && it.pod.starts_with("neighbor"));
        ensure!(only_neighbor, "{attempts:#?}");
        night.ensure_launches(1)
    });
}

#[test]
fn spot_interruption_starts_all_handovers() {
    night(async |night| {
        let web = |name: &str| with_cpu(night.web(name), "900m").ready_after(STARTUP);
        let critical = web("critical").edit(|it| {
            let spec = it.spec.template.spec.get_or_insert_default();
            spec.priority_class_name = Some("system-cluster-critical".into());
        });
        let workloads = [
            web("annotated").pod_annotation(ANNOTATION_DO_NOT_DISRUPT, "true"),
            web("ordinary"),
            web("ingress").grace(300),
            critical,
        ];
        for web in workloads {
            night.protect(web, AUTO).await?;
        }
        night.add_neighbors(1).await?;

        interrupt(night.ns, &night.old_nodes[0]).await?;
        night.wait_for_handovers().await?;

        // The instance terminates.
        let on_node = format!("--field-selector=spec.nodeName={}", night.old_nodes[0]);
        let terminate = [
            "delete",
            "pods",
            &on_node,
            "--grace-period=1",
            "--wait=false",
        ];
        night.ns.kubectl(terminate).ok().await?;
        night.ensure_nodes_are_replaced_without_outage().await?;
        night.ensure_launches(1)
    });
}
