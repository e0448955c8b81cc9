//! Belay never modifies a user's deletion costs, and removes its own when it is disabled or uninstalled.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, bail, ensure};
use belay_e2e::world::{Belay, Namespace, PodInfo, Workload};

use crate::busy_support::{COST, RECORD, mark, record, written_pods};
use crate::cost::stage::{
    PATIENCE, after_passes, counted, nodes, off, on, wait_until_running, with_values,
};
use crate::cost::values::{belay_cost, by_node, events_by_reason, ready_pods, resize};
use crate::cost::zones::over_zones;
use crate::support::SOON;

/// The reason of the Event that reports that Belay stopped managing a value.
const CONFLICT: &str = "DeletionCostConflict";

/// A deletion cost that is set in a workload's pod template.
const TEMPLATE_COST: &str = "100";

/// Labels and annotations. Label keys have the prefix `label:`.
type Metadata = BTreeMap<String, String>;

#[test]
fn only_user_costs_survive_disabling_and_uninstalling() {
    with_values("owners", off(), async |ns: &Namespace, belay: &Belay| {
        let mut scene = Scene::create(ns).await?;
        belay.upgrade(on()).await?;
        wait_until_running(ns, belay).await?;
        scene.wait_for_costs(ns).await?;
        scene.users_change_values(ns, belay).await?;
        scene.change_ranks(ns).await?;

        let expected_metadata = scene.expected_after_cleanup(ns).await?;
        belay.upgrade(off()).await?;
        ensure_metadata(ns, &expected_metadata).await?;
        let writes_before = written_pods(ns)?.len();
        let pod_uids = resize(ns, &scene.plain, 7).await?;
        for pod in ready_pods(&scene.plain)
            .await?
            .iter()
            .filter(|pod| pod_uids.contains(&pod.uid))
        {
            ensure!(
                record(pod)?.is_empty(),
                "{} has a record while costs are disabled",
                pod.name
            );
        }
        ensure!(
            written_pods(ns)?.len() == writes_before,
            "patched while disabled: {:?}",
            written_pods(ns)?.split_off(writes_before)
        );

        belay.upgrade(on()).await?;
        wait_until_running(ns, belay).await?;
        scene.wait_for_costs(ns).await?;
        // Cleanup erased the record, so Belay manages the removed value again. Changed values still belong to the user.
        scene.wait_for_conflict_events(ns).await?;
        after_passes(ns, belay, 2).await?;
        let expected_metadata = scene.expected_after_cleanup(ns).await?;
        belay.uninstall().await?;
        ensure_metadata(ns, &expected_metadata).await?;
        Ok(())
    });
}

/// Workloads that cover every way for a user to set a deletion cost.
struct Scene {
    nodes: Vec<String>,
    /// Six pods. A user set a cost on one of them before deletion costs were enabled.
    plain: Workload,
    /// Three pods, spread over zones.
    spread: Workload,
    /// Two pods. The test repeatedly removes the cost from one of them.
    stripped: Workload,
    /// The costs that users set, by pod name.
    user_costs: BTreeMap<String, String>,
    /// The pods that users took over from Belay.
    conflicts: Vec<String>,
}

impl Scene {
    async fn create(ns: &Namespace) -> anyhow::Result<Self> {
        let nodes = nodes(ns, 3, 20).await?;
        let plain = ns.web("plain").replicas(6).grace(1).create().await?;
        let spread = over_zones(ns.web("spread").replicas(3).grace(1))
            .create()
            .await?;
        let stripped = ns.web("stripped").replicas(2).grace(1).create().await?;
        let template_cost = ns
            .web("given")
            .replicas(3)
            .grace(1)
            .pod_annotation(COST, TEMPLATE_COST)
            .create()
            .await?;
        // A negative cost marks the pod for deletion first. A Belay cost on its sibling could reverse that order.
        let negative_cost = ns.web("steered").replicas(2).grace(1).create().await?;
        for workload in [&plain, &spread, &stripped, &template_cost, &negative_cost] {
            workload.available(SOON).await?;
        }
        let mut user_costs = BTreeMap::new();
        for pod in ready_pods(&template_cost).await? {
            user_costs.insert(pod.name, TEMPLATE_COST.to_owned());
        }
        for (workload, value) in [(&plain, "7"), (&negative_cost, "-5")] {
            let pod = ready_pods(workload).await?.swap_remove(0).name;
            annotate(ns, &pod, Some(value)).await?;
            user_costs.insert(pod, value.to_owned());
        }
        Ok(Self {
            nodes,
            plain,
            spread,
            stripped,
            user_costs,
            conflicts: Vec::new(),
        })
    }

    /// Waits until exactly the pods that Belay may manage have a cost from Belay.
    async fn wait_for_costs(&self, ns: &Namespace) -> anyhow::Result<()> {
        ns.eventually("all pods have the expected cost", PATIENCE, async || {
            for pod in ns.pods("").await? {
                if self.user_costs.contains_key(&pod.name) {
                    self.ensure_user_cost(&pod)?;
                } else if pod.name.starts_with("steered-") {
                    ensure!(
                        belay_cost(&pod)?.is_none(),
                        "{} has a cost from Belay",
                        pod.name
                    );
                } else {
                    ensure!(belay_cost(&pod)?.is_some(), "{} has no cost", pod.name);
                }
            }
            Ok(())
        })
        .await
    }

    /// Checks that a user's cost is unchanged and is not recorded as Belay's.
    fn ensure_user_cost(&self, pod: &PodInfo) -> anyhow::Result<()> {
        let Some(expected) = self.user_costs.get(&pod.name) else {
            return Ok(());
        };
        let (value, record) = (mark(pod, COST), record(pod)?);
        ensure!(
            value.as_ref() == Some(expected),
            "{} has cost {value:?}, not {expected}",
            pod.name
        );
        ensure!(record.is_empty(), "{} has the record {record:?}", pod.name);
        Ok(())
    }

    async fn ensure_user_costs(&self, ns: &Namespace) -> anyhow::Result<()> {
        ns.pods("")
            .await?
            .iter()
            .try_for_each(|pod| self.ensure_user_cost(pod))
    }

    /// Changes Belay's cost on one pod of each kind, and repeatedly removes it from another pod.
    async fn users_change_values(&mut self, ns: &Namespace, belay: &Belay) -> anyhow::Result<()> {
        let conflicts = async || counted(belay, "belay_deletion_cost_conflicts_total", "").await;
        let conflicts_before = conflicts().await?;
        // Use different nodes. Belay attributes changes to several workloads on one node to another controller.
        let stripped = ready_pods(&self.stripped).await?.swap_remove(0);
        let mut edited_nodes = BTreeSet::from([stripped.node]);
        for (workload, value) in [(&self.spread, "50"), (&self.plain, "9")] {
            let pods = ready_pods(workload).await?.into_iter();
            let mut candidates = pods.filter(|pod| {
                !self.user_costs.contains_key(&pod.name) && !edited_nodes.contains(&pod.node)
            });
            let pod = candidates
                .next()
                .context("no pod without a user cost is on an unused node")?;
            edited_nodes.insert(pod.node);
            annotate(ns, &pod.name, Some(value)).await?;
            self.user_costs.insert(pod.name.clone(), value.to_owned());
            self.conflicts.push(pod.name);
        }
        self.wait_for_costs(ns).await?;

        let pod = stripped.name;
        for removal in 1..=2 {
            annotate(ns, &pod, None).await?;
            ns.eventually("a removed cost is restored", SOON, async || {
                ensure!(
                    belay_cost(&ns.pod_info(&pod).await?)?.is_some(),
                    "not restored after removal {removal}"
                );
                Ok(())
            })
            .await?;
        }
        annotate(ns, &pod, None).await?;
        ns.eventually("Belay gives up after the third removal", SOON, async || {
            let record = record(&ns.pod_info(&pod).await?)?;
            ensure!(record.get(COST) == Some(&None), "the record is {record:?}");
            Ok(())
        })
        .await?;
        self.conflicts.push(pod);
        self.wait_for_conflict_events(ns).await?;
        let conflict_count = conflicts().await?.saturating_sub(conflicts_before);
        ensure!(
            conflict_count == 3,
            "the metric reports {conflict_count} new conflicts, expected 3"
        );
        Ok(())
    }

    /// Waits for exactly one Event on each pod that a user took over, and none on other pods.
    async fn wait_for_conflict_events(&self, ns: &Namespace) -> anyhow::Result<()> {
        ns.eventually("each conflict is reported once", SOON, async || {
            for pod in ns.pods("").await? {
                let events = events_by_reason(ns, CONFLICT, &pod.name).await?;
                let expected = usize::from(self.conflicts.contains(&pod.name));
                ensure!(
                    events.len() == expected,
                    "{} has the Events {events:#?}",
                    pod.name
                );
                let repeated = events.iter().any(|event| !event["series"].is_null());
                ensure!(!repeated, "{} has repeated Events: {events:#?}", pod.name);
            }
            Ok(())
        })
        .await
    }

    /// Cordons and protects a node, reverts each change, and checks that user costs are unchanged.
    async fn change_ranks(&self, ns: &Namespace) -> anyhow::Result<()> {
        let values = self.ranks().await?;
        let last = self
            .nodes
            .iter()
            .max_by_key(|node| values.get(*node))
            .context("no nodes")?;
        ns.cordon(last).await?;
        ns.eventually("the cordoned node is ranked first", SOON, async || {
            let values = self.ranks().await?;
            ensure!(
                values.values().min() == values.get(last),
                "{last} does not have the lowest rank in {values:?}"
            );
            Ok(())
        })
        .await?;
        self.ensure_user_costs(ns).await?;
        ns.uncordon(last).await?;
        let key = "karpenter.sh/do-not-disrupt";
        ns.kubectl(["annotate", "node", last, &format!("{key}=true")])
            .ok()
            .await?;
        ns.eventually("a protected node has no rank", SOON, async || {
            for pod in ready_pods(&self.plain)
                .await?
                .iter()
                .filter(|pod| pod.node == *last)
            {
                ensure!(
                    self.user_costs.contains_key(&pod.name) || belay_cost(pod)?.is_none(),
                    "{} has a cost",
                    pod.name
                );
            }
            Ok(())
        })
        .await?;
        self.ensure_user_costs(ns).await?;
        ns.kubectl(["annotate", "node", last, &format!("{key}-")])
            .ok()
            .await?;
        ns.eventually("the unprotected node has a rank again", SOON, async || {
            let values = self.ranks().await?;
            ensure!(values.contains_key(last), "{values:?}");
            Ok(())
        })
        .await?;
        self.ensure_user_costs(ns).await
    }

    /// Returns the node ranks, read from the pods of `plain` that Belay manages.
    async fn ranks(&self) -> anyhow::Result<BTreeMap<String, i32>> {
        let mut pods = ready_pods(&self.plain).await?;
        pods.retain(|pod| !self.user_costs.contains_key(&pod.name));
        by_node(&pods)
    }

    /// Returns each pod's metadata without the values that Belay recorded as its own.
    async fn expected_after_cleanup(
        &self,
        ns: &Namespace,
    ) -> anyhow::Result<BTreeMap<String, Metadata>> {
        let mut expected_metadata = BTreeMap::new();
        let mut removed = 0;
        for pod in ns.pods("").await? {
            let mut pod_metadata = metadata(&pod);
            for (key, value) in record(&pod)? {
                ensure!(
                    value.is_none() || pod_metadata.get(&key) == value.as_ref(),
                    "{}: stale record of {key}",
                    pod.name
                );
                removed += usize::from(pod_metadata.remove(&key).is_some());
            }
            pod_metadata.remove(RECORD);
            expected_metadata.insert(pod.name, pod_metadata);
        }
        ensure!(
            removed >= 6,
            "only {removed} costs were set by Belay, too few to test"
        );
        self.ensure_user_costs(ns).await?;
        Ok(expected_metadata)
    }
}

async fn ensure_metadata(
    ns: &Namespace,
    expected: &BTreeMap<String, Metadata>,
) -> anyhow::Result<()> {
    for pod in ns.pods("").await? {
        let actual = metadata(&pod);
        let Some(expected) = expected.get(&pod.name) else {
            bail!("unexpected pod {}", pod.name)
        };
        ensure!(
            actual == *expected,
            "{} is left with {actual:#?}, not {expected:#?}",
            pod.name
        );
    }
    Ok(())
}

fn metadata(pod: &PodInfo) -> Metadata {
    let annotations = pod.pod.metadata.annotations.clone().unwrap_or_default();
    let labels = pod.pod.metadata.labels.clone().unwrap_or_default();
    annotations
        .into_iter()
        .chain(
            labels
                .into_iter()
                .map(|(key, value)| (format!("label:{key}"), value)),
        )
        .collect()
}

/// Sets or removes a pod's deletion cost with kubectl.
async fn annotate(ns: &Namespace, pod: &str, value: Option<&str>) -> anyhow::Result<()> {
    let change = value.map_or_else(|| format!("{COST}-"), |value| format!("{COST}={value}"));
    ns.kubectl(["annotate", "--overwrite", "pod", pod, &change])
        .ok()
        .await
        .map(drop)
}
