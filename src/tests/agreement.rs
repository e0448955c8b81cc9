//! Asks `plan`, `forecast` and `explain` about the same generated pods, and compares their answers.

mod cases;

use std::collections::BTreeSet;
use std::sync::Arc;

use belay_api::testing::REQUIRED_KEYS;
use belay_cluster::testing::{ApiServer, Reply};
use belay_forecast::{
    Drain, EvictionClient, FindingReason, Forecast, NodeSelection, Outage, PodForecast, Query, Severity,
};
use belay_plan_types::{PlanOptions, Reason, WarningReason};
use belay_snapshot::{Cluster, Progress, Source};
use belay_testing::TempDir;
use parking_lot::Mutex;
use serde_json::{Value, json};

use self::cases::{Case, NAMESPACE, NODE, POD};
use crate::explain::Explainer;
use crate::forecast::ForecastInput;
use crate::forecast::installation::Installation;
use crate::input::Input;

const CASES: usize = 400;

/// What a command reports about the pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Verdict {
    /// The pod stops the removal of its node at this time.
    Blocks,
    /// The node can be removed, and a replacement pod runs on another node.
    Recreated,
    /// The node can be removed, and nothing replaces the pod on another node.
    NotRecreated,
}

impl Verdict {
    fn new(blocks: bool, is_recreated: bool) -> Self {
        match (blocks, is_recreated) {
            (true, _) => Self::Blocks,
            (false, true) => Self::Recreated,
            (false, false) => Self::NotRecreated,
        }
    }
}

/// The objects of a case, as a dump.
struct Dump(Source);

impl Dump {
    fn read(&self) -> Cluster {
        Cluster::read_with_related(std::slice::from_ref(&self.0), &Progress::default()).unwrap()
    }

    /// Returns the verdict of `belay plan`, and why the node remains.
    fn plan(&self) -> (Verdict, Option<Reason>) {
        let Input { builder, now, options, .. } = Input::from_cluster(self.read(), &mut |_| {}).unwrap();
        let plan_options = PlanOptions::default();
        let plan = belay_planner::plan(&builder.clone().finish(now, options.clone()), &plan_options, &mut || true);
        if let Some(excluded) = plan.excluded.iter().find(|excluded| excluded.node == NODE) {
            return (Verdict::Blocks, Some(excluded.reason));
        }
        let savings = belay_planner::savings(builder, now, &options, &plan_options, &mut || true);
        let [step] = &savings.target.steps[..] else { panic!("the plan does not remove the node: {savings:#?}") };
        let pod = format!("{NAMESPACE}/{POD}");
        let is_unmanaged =
            savings.warnings.iter().any(|one| one.reason == WarningReason::UnmanagedPods && one.objects.contains(&pod));
        (Verdict::new(false, step.moves.iter().any(|one| one.pod == pod) && !is_unmanaged), None)
    }

    fn forecast(&self, query: &Query) -> Forecast {
        let cluster = self.read();
        let installation = Installation::find(&cluster, None, "belay-system").unwrap();
        let client = if let Query::Drain(drain) = query { Some(drain.client) } else { None };
        let ForecastInput { input, facts } = ForecastInput::from_cluster(cluster, installation, client, None).unwrap();
        belay_forecast::forecast(input.builder, input.now, input.options, facts, query).unwrap()
    }

    /// Returns the verdict of `belay forecast`, and the finding that blocks the drain.
    fn drain(&self, client: EvictionClient) -> (Verdict, Option<FindingReason>) {
        let nodes = NodeSelection::Named(vec![NODE.to_owned()]);
        let forecast = self.forecast(&Query::Drain(Drain { nodes, client, ..Drain::default() }));
        // `explain` and `plan` decide whether a pod is evicted, and not whether it finishes terminating.
        let reasons = forecast.findings.iter().map(|finding| finding.reason);
        let mut reasons = reasons.filter(|reason| *reason != FindingReason::PodNeverTerminates);
        let reason = reasons
            .find(|reason| reason.severity() == Severity::Blocked || *reason == FindingReason::BudgetManagedByOperator);
        let row = row(&forecast);
        let waits = row.is_some_and(|row| row.evicted_seconds != Some(0));
        (Verdict::new(reason.is_some() || waits, row.is_some_and(|row| row.to.is_some())), reason)
    }

    /// Returns whether the pod is recreated if its node is lost, which nothing can block.
    fn is_recreated_after_outage(&self) -> bool {
        let forecast = self.forecast(&Query::Outage(Outage { names: vec![NODE.to_owned()], ..Outage::default() }));
        row(&forecast).is_some_and(|row| row.to.is_some())
    }
}

fn row(forecast: &Forecast) -> Option<&PodForecast> {
    forecast.nodes[0].pods.iter().find(|row| row.pod == format!("{NAMESPACE}/{POD}"))
}

/// Returns the verdict of `belay explain pod` for a client.
fn explained(report: &Value, client: EvictionClient) -> Option<Verdict> {
    let prediction = report["removers"].as_array()?.iter().find(|one| one["remover"] == client.evictor.name)?;
    Some(Verdict::new(prediction["verdict"] == "Stays", report["recreation"]["elsewhere"] == true))
}

/// Serves the pod and the budgets of the current case.
fn serve(objects: &[Value], request_line: &str) -> Reply {
    if request_line.ends_with(&format!("/pods/{POD}")) {
        Reply::Json(objects.iter().find(|object| object["metadata"]["name"] == POD).unwrap().clone())
    } else if request_line.ends_with("/poddisruptionbudgets") {
        let items: Vec<_> = objects.iter().filter(|object| object["kind"] == "PodDisruptionBudget").collect();
        Reply::Json(json!({"kind": "List", "apiVersion": "v1", "metadata": {}, "items": items}))
    } else {
        Reply::Status(404, "not found")
    }
}

#[tokio::test]
async fn commands_agree_on_whether_a_pod_is_evicted_and_recreated() {
    let current = Arc::new(Mutex::new(Vec::new()));
    let served = Arc::clone(&current);
    let api = ApiServer::start(move |request| serve(&served.lock(), &request.method_and_path)).await;
    let directory = TempDir::new();
    let config = directory.write("config.yaml", &format!("{REQUIRED_KEYS}evictionHold: {{enabled: false}}"));
    let explainer = Explainer::new(api.client.clone(), Some(&config), "belay-system".to_owned()).await.unwrap();
    let karpenter = EvictionClient::from_flag("karpenter").unwrap();

    let mut differences = Vec::new();
    let mut reached = BTreeSet::new();
    for case in Case::generate(CASES) {
        let objects = case.objects();
        let dump = Dump(Source::from(directory.write("cluster.json", &json!(objects).to_string())));
        *current.lock() = objects;
        let report = serde_json::to_value(explainer.pod(NAMESPACE, POD).await.unwrap()).unwrap();

        // A plan follows Karpenter's rules.
        let (planned, reason) = dump.plan();
        // It also keeps a storage node, which Karpenter would remove together with the pod.
        let followed = if reason == Some(Reason::Dedicated) { Verdict::NotRecreated } else { planned };
        if Some(followed) != explained(&report, karpenter) {
            differences.push(format!("plan: {planned:?}, explain: {:?}, {case:?}", explained(&report, karpenter)));
        }
        reached.insert(format!("plan {planned:?} {reason:?}"));
        for client in [karpenter, case.client()] {
            let (forecast, reason) = dump.drain(client);
            if let Some(explained) = explained(&report, client).filter(|explained| *explained != forecast) {
                differences
                    .push(format!("{}: forecast: {forecast:?}, explain: {explained:?}, {case:?}", client.flag()));
            }
            reached.insert(format!("forecast {forecast:?} {reason:?}"));
        }
        if report["recreation"]["elsewhere"] != dump.is_recreated_after_outage() {
            differences.push(format!("the outage forecast contradicts {}, {case:?}", report["recreation"]));
        }
    }
    assert!(differences.is_empty(), "{} differences:\n{}", differences.len(), differences.join("\n"));
    let expected = [
        "forecast Blocks None",
        "forecast Blocks Some(BudgetAllowsNone)",
        "forecast Blocks Some(BudgetManagedByOperator)",
        "forecast Blocks Some(BudgetUsedByUnhealthyPods)",
        "forecast Blocks Some(DoNotDisrupt)",
        "forecast Blocks Some(MultipleBudgets)",
        "forecast NotRecreated None",
        "forecast Recreated None",
        "plan Blocks Some(Dedicated)",
        "plan Blocks Some(DoNotDisrupt)",
        "plan Blocks Some(PodDisruptionBudget)",
        "plan NotRecreated None",
        "plan Recreated None",
    ];
    assert_eq!(Vec::from_iter(reached), expected, "the cases must reach every verdict, and no other");
}
