//! Scale-downs preserve a workload's zone spread.

use std::collections::BTreeMap;

use anyhow::{Context as _, ensure};
use belay_e2e::world::{Belay, Namespace, PodInfo, Web, Workload};
use k8s_openapi::api::core::v1::TopologySpreadConstraint;

use crate::cost::stage::{PATIENCE, cost_test, nodes, wait_until_settled};
use crate::cost::values::{belay_cost, describe_costs, rank, ready_pods, resize, shrink};
use crate::support::SOON;

const ZONE: &str = "topology.kubernetes.io/zone";

/// Adds a zone spread constraint with `maxSkew: 1`.
pub(crate) fn over_zones(web: Web<'_>) -> Web<'_> {
    web.edit(|deployment| {
        let spec = &mut deployment.spec;
        let selector = spec.selector.clone();
        let constraint = TopologySpreadConstraint {
            label_selector: Some(selector),
            max_skew: 1,
            topology_key: ZONE.into(),
            when_unsatisfiable: "DoNotSchedule".into(),
            ..TopologySpreadConstraint::default()
        };
        spec.template
            .spec
            .get_or_insert_default()
            .topology_spread_constraints = Some(vec![constraint]);
    })
}

#[test]
fn zone_skew_holds_at_every_step_down_to_one_pod() {
    cost_test("zones", async |ns: &Namespace, belay: &Belay| {
        let nodes = nodes(ns, 6, 20).await?;
        let zones = Zones::new(&nodes);
        let web = over_zones(ns.web("web").replicas(9).grace(1))
            .create()
            .await?;
        let api = over_zones(ns.web("api").replicas(8).grace(1))
            .create()
            .await?;
        for workload in [&web, &api] {
            workload.available(SOON).await?;
        }
        wait_until_settled(ns, belay).await?;
        for workload in [&web, &api] {
            zones.wait_for_costs(ns, workload).await?;
            zones.ensure_balanced(&ready_pods(workload).await?)?;
        }
        for replicas in (1..9).rev() {
            for workload in [&web, &api] {
                if replicas == 8 && workload.name() == "api" {
                    continue;
                }
                let before = describe_costs(&ready_pods(workload).await?);
                shrink(ns, workload, replicas).await?;
                let pods = ready_pods(workload).await?;
                zones
                    .ensure_balanced(&pods)
                    .with_context(|| format!("scaling down to {replicas} from {before:#?}"))?;
            }
        }
        Ok(())
    });
}

#[test]
fn zone_skew_holds_across_large_scale_downs_and_ups() {
    cost_test("leaps", async |ns: &Namespace, belay: &Belay| {
        let nodes = nodes(ns, 6, 20).await?;
        let zones = Zones::new(&nodes);
        let web = over_zones(ns.web("web").replicas(12).grace(1))
            .create()
            .await?;
        web.available(SOON).await?;
        for (down, up) in [(7, 11), (4, 9), (2, 12), (1, 5)] {
            wait_until_settled(ns, belay).await?;
            zones.wait_for_costs(ns, &web).await?;
            let before = describe_costs(&ready_pods(&web).await?);
            shrink(ns, &web, down).await?;
            zones
                .ensure_balanced(&ready_pods(&web).await?)
                .with_context(|| format!("scaling down to {down} from {before:#?}"))?;
            resize(ns, &web, up).await?;
        }
        Ok(())
    });
}

/// The zone of each node. The harness assigns zones round-robin.
struct Zones(BTreeMap<String, usize>);

impl Zones {
    fn new(nodes: &[String]) -> Self {
        Self(
            nodes
                .iter()
                .enumerate()
                .map(|(index, node)| (node.clone(), index % 3))
                .collect(),
        )
    }

    fn zone(&self, pod: &PodInfo) -> anyhow::Result<usize> {
        self.0
            .get(&pod.node)
            .copied()
            .with_context(|| format!("{} is on {:?}", pod.name, pod.node))
    }

    /// Checks that the zones' pod counts differ by at most one.
    fn ensure_balanced(&self, pods: &[PodInfo]) -> anyhow::Result<()> {
        let mut pod_counts = [0; 3];
        for pod in pods {
            pod_counts[self.zone(pod)?] += 1;
        }
        let skew = pod_counts.iter().max().unwrap_or(&0) - pod_counts.iter().min().unwrap_or(&0);
        ensure!(skew <= 1, "the zones have {pod_counts:?} pods");
        Ok(())
    }

    /// Waits until every pod has a cost, and the costs in each zone follow the node ranks.
    async fn wait_for_costs(&self, ns: &Namespace, workload: &Workload) -> anyhow::Result<()> {
        ns.eventually(
            &format!(
                "the costs of {} follow the ranks in each zone",
                workload.name()
            ),
            PATIENCE,
            async || {
                let pods = ready_pods(workload).await?;
                let mut costs_by_zone: BTreeMap<usize, Vec<(i32, i32)>> = BTreeMap::new();
                for pod in &pods {
                    let value =
                        belay_cost(pod)?.with_context(|| format!("{} has no cost", pod.name))?;
                    costs_by_zone
                        .entry(self.zone(pod)?)
                        .or_default()
                        .push((value, rank(value)));
                }
                for (zone, values) in &mut costs_by_zone {
                    values.sort_unstable();
                    ensure!(
                        values.is_sorted_by_key(|(_, rank)| *rank),
                        "zone {zone} is not in rank order: {values:?}"
                    );
                }
                Ok(())
            },
        )
        .await
    }
}
