//! Asks `plan`, `forecast` and `explain` about the same generated pods, and compares their answers.

mod cases;

use std::collections::BTreeSet;
use std::sync::Arc;

use belay_client::testing::{ApiServer, Reply};
use belay_config::testing::REQUIRED_KEYS;
use belay_forecast::{
    Drain, EvictionClient, FindingReason, Forecast, NodeSelection, Outage, PodForecast, Query,
    Severity,
};
use belay_input::{Cluster, Progress, Source};
use belay_messages::Reason;
use belay_plan::PlanOptions;
use belay_scheduler::{NotRecreated, Recreation, recreation_of};
use belay_testing::TempDir;
use parking_lot::Mutex;
use serde_json::{Value, json};

use self::cases::{Case, NAMESPACE, NODE, POD};
use belay_explain::Explainer;
use belay_forecast_input::forecast::ForecastInput;
use belay_forecast_input::forecast::installation::Installation;
use belay_scheduler_input::Input;

const CASES: usize = 500;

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

    fn input(&self) -> Input {
        Input::for_evictions(self.read(), &mut |_| {}).unwrap()
    }

    /// Returns the variant of the pod's [`Recreation`]. The match fails to compile if a variant is added.
    fn recreation(&self) -> Option<String> {
        Some(match recreation_of(self.input().builder, NAMESPACE, POD)? {
            Recreation::Rejected(rejection) => format!("Rejected({:?})", rejection.reason),
            other @ (Recreation::Recreated
            | Recreation::Updated { .. }
            | Recreation::AlreadyReplaced
            | Recreation::NotRecreated(
                NotRecreated::BelongsToNode
                | NotRecreated::Unmanaged
                | NotRecreated::Task
                | NotRecreated::Ended,
            )
            | Recreation::Unknown) => format!("{other:?}"),
        })
    }

    /// Returns the field `recreation` of `belay explain pod --from`.
    async fn explained_recreation(&self) -> Value {
        let cluster = self.read();
        let installation = Installation::find(&cluster, None, "belay-system").unwrap();
        let report = Explainer::from_dump(cluster, installation)
            .unwrap()
            .pod(NAMESPACE, POD)
            .await
            .unwrap();
        serde_json::to_value(report).unwrap()["recreation"].take()
    }

    /// Returns the verdict of `belay plan`, and why the node remains.
    fn plan(&self) -> (Verdict, Option<Reason>) {
        let Input {
            builder,
            now,
            options,
            ..
        } = self.input();
        let plan_options = PlanOptions::default();
        let plan = belay_planner::plan(
            &builder.clone().finish(now, options.clone()),
            &plan_options,
            &mut || true,
        );
        if let Some(excluded) = plan.excluded.iter().find(|excluded| excluded.node == NODE) {
            return (Verdict::Blocks, Some(excluded.reason));
        }
        let savings = belay_planner::savings(builder, now, &options, &plan_options, &mut || true);
        let [step] = &savings.target.steps[..] else {
            panic!("the plan does not remove the node: {savings:#?}")
        };
        let pod = format!("{NAMESPACE}/{POD}");
        (
            Verdict::new(false, step.moves.iter().any(|one| one.pod == pod)),
            None,
        )
    }

    fn forecast(&self, query: &Query) -> Forecast {
        let cluster = self.read();
        let installation = Installation::find(&cluster, None, "belay-system").unwrap();
        let client = if let Query::Drain(drain) = query {
            Some(drain.client)
        } else {
            None
        };
        let ForecastInput { input, facts } =
            ForecastInput::from_cluster(cluster, installation, client, None).unwrap();
        belay_forecast::forecast(input.builder, input.now, input.options, facts, query).unwrap()
    }

    /// Returns the verdict of `belay forecast`, and the finding that blocks the drain.
    fn drain(&self, client: EvictionClient) -> (Verdict, Option<FindingReason>) {
        let nodes = NodeSelection::Named(vec![NODE.to_owned()]);
        let forecast = self.forecast(&Query::Drain(Drain {
            nodes,
            client,
            ..Drain::default()
        }));
        // `explain` and `plan` decide whether a pod is evicted, and not whether it finishes terminating.
        let reasons = forecast.findings.iter().map(|finding| finding.reason);
        let mut reasons = reasons.filter(|reason| *reason != FindingReason::PodNeverTerminates);
        let reason = reasons.find(|reason| {
            reason.severity() == Severity::Blocked
                || *reason == FindingReason::BudgetManagedByOperator
        });
        let row = row(&forecast);
        let waits = row.is_some_and(|row| row.evicted_seconds != Some(0));
        (
            Verdict::new(
                reason.is_some() || waits,
                row.is_some_and(|row| row.to.is_some()),
            ),
            reason,
        )
    }

    /// Returns whether the pod is recreated if its node is lost, which nothing can block.
    fn is_recreated_after_outage(&self) -> bool {
        let forecast = self.forecast(&Query::Outage(Outage {
            names: vec![NODE.to_owned()],
            ..Outage::default()
        }));
        row(&forecast).is_some_and(|row| row.to.is_some())
    }
}

fn row(forecast: &Forecast) -> Option<&PodForecast> {
    forecast.nodes[0]
        .pods
        .iter()
        .find(|row| row.pod == format!("{NAMESPACE}/{POD}"))
}

/// Returns the verdict of `belay explain pod` for a client.
fn explained(report: &Value, client: EvictionClient) -> Option<Verdict> {
    let prediction = report["removers"]
        .as_array()?
        .iter()
        .find(|one| one["remover"] == client.evictor.name)?;
    Some(Verdict::new(
        prediction["verdict"] == "Stays",
        report["recreation"]["elsewhere"] == true,
    ))
}

/// Serves the objects of the current case, except its nodes.
fn serve(case: &Case, request_line: &str) -> Reply {
    let path = request_line.split('?').next().unwrap();
    if case.hides_classes() && path.contains("/priorityclasses") {
        return Reply::Status(403, "forbidden");
    }
    let kinds = [
        ("Pod", "pods"),
        ("PodDisruptionBudget", "poddisruptionbudgets"),
        ("Namespace", "namespaces"),
        ("PriorityClass", "priorityclasses"),
        ("ResourceQuota", "resourcequotas"),
        ("LimitRange", "limitranges"),
        ("StatefulSet", "statefulsets"),
    ];
    for (kind, plural) in kinds {
        let mut items = case
            .objects()
            .into_iter()
            .filter(|object| object["kind"] == kind);
        if path.ends_with(&format!("/{plural}")) {
            let items: Vec<Value> = items.collect();
            return Reply::Json(
                json!({"kind": "List", "apiVersion": "v1", "metadata": {}, "items": items}),
            );
        }
        let is_requested = |object: &Value| {
            path.ends_with(&format!(
                "/{plural}/{}",
                object["metadata"]["name"].as_str().unwrap()
            ))
        };
        if let Some(object) = items.find(is_requested) {
            return Reply::Json(object);
        }
    }
    // Cluster Autoscaler looks up the pod's controller. A forecast assumes that a built-in one exists.
    let owners = case
        .objects()
        .into_iter()
        .map(|object| object["metadata"]["ownerReferences"][0].clone());
    for owner in owners.filter(Value::is_object) {
        let [version, kind, name] =
            ["apiVersion", "kind", "name"].map(|field| owner[field].as_str().unwrap());
        if path.ends_with(&format!(
            "/{version}/namespaces/{NAMESPACE}/{}s/{name}",
            kind.to_lowercase()
        )) {
            return Reply::Json(
                json!({"apiVersion": version, "kind": kind, "metadata": {"name": name}}),
            );
        }
    }
    Reply::Status(404, "not found")
}

#[tokio::test]
async fn commands_agree_on_whether_a_pod_is_evicted_and_recreated() {
    let cases = Case::generate(CASES);
    let current = Arc::new(Mutex::new(cases[0].clone()));
    let served = Arc::clone(&current);
    let api =
        ApiServer::start(move |request| serve(&served.lock(), &request.method_and_path)).await;
    let directory = TempDir::new();
    let config = directory.write(
        "config.yaml",
        &format!("{REQUIRED_KEYS}evictionHold: {{enabled: false}}"),
    );
    let explainer = Explainer::new(api.client.clone(), Some(&config), "belay-system".to_owned())
        .await
        .unwrap();
    let karpenter = EvictionClient::from_flag("karpenter").unwrap();

    let mut differences = Vec::new();
    let mut reached = BTreeSet::new();
    for case in cases {
        let dump = Dump(Source::from(
            directory.write("cluster.json", &json!(case.objects()).to_string()),
        ));
        *current.lock() = case.clone();
        let report = serde_json::to_value(explainer.pod(NAMESPACE, POD).await.unwrap()).unwrap();

        // A plan follows Karpenter's rules.
        let (planned, reason) = dump.plan();
        // It also keeps nodes that Karpenter would remove.
        let followed = match reason {
            Some(Reason::Dedicated | Reason::NotRecreated | Reason::ReplacementRejected) => {
                Verdict::NotRecreated
            }
            Some(Reason::TemplateChanged) => Verdict::Recreated,
            _ => planned,
        };
        if Some(followed) != explained(&report, karpenter) {
            differences.push(format!(
                "plan: {planned:?}, explain: {:?}, {case:?}",
                explained(&report, karpenter)
            ));
        }
        reached.insert(format!("plan {planned:?} {reason:?}"));
        for client in [karpenter, case.client()] {
            let (forecast, reason) = dump.drain(client);
            if let Some(explained) =
                explained(&report, client).filter(|explained| *explained != forecast)
            {
                differences.push(format!(
                    "{}: forecast: {forecast:?}, explain: {explained:?}, {case:?}",
                    client.flag()
                ));
            }
            reached.insert(format!("forecast {forecast:?} {reason:?}"));
        }
        reached.extend(dump.recreation().map(|variant| format!("pod {variant}")));
        let from_dump = dump.explained_recreation().await;
        if report["recreation"] != from_dump {
            differences.push(format!(
                "live: {}, dump: {from_dump}, {case:?}",
                report["recreation"]
            ));
        }
        if report["recreation"]["elsewhere"] != dump.is_recreated_after_outage() {
            differences.push(format!(
                "the outage forecast contradicts {}, {case:?}",
                report["recreation"]
            ));
        }
    }
    assert!(
        differences.is_empty(),
        "{} differences:\n{}",
        differences.len(),
        differences.join("\n")
    );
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
        "plan Blocks Some(NotRecreated)",
        "plan Blocks Some(PodDisruptionBudget)",
        "plan Blocks Some(ReplacementRejected)",
        "plan Blocks Some(TemplateChanged)",
        "plan NotRecreated None",
        "plan Recreated None",
        "pod AlreadyReplaced",
        "pod NotRecreated(BelongsToNode)",
        "pod NotRecreated(Ended)",
        "pod NotRecreated(Task)",
        "pod NotRecreated(Unmanaged)",
        "pod Recreated",
        "pod Rejected(Plugin(PriorityClass))",
        "pod Rejected(Plugin(ResourceQuota))",
        "pod Rejected(PodSecurity)",
        "pod Unknown",
        "pod Updated { needs_more: false, has_failed: false }",
        "pod Updated { needs_more: false, has_failed: true }",
        "pod Updated { needs_more: true, has_failed: false }",
    ];
    assert_eq!(
        Vec::from_iter(reached),
        expected,
        "the cases must reach every verdict, and no other"
    );
}
