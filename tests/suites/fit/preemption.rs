//! Compares the nodes and victims that `belay fit` predicts with the preemptions of the real kube-scheduler.
//!
//! Each situation has dedicated nodes and one *preemptor*. Victims keep terminating until the test deletes them, so the
//! preemptor remains nominated in the meantime. A *follower* then competes for the capacity of the nominated node.

use std::collections::BTreeMap;

use anyhow::{Context as _, ensure};
use belay_e2e::clock;
use belay_e2e::node_agent::IDLE_IMAGE;
use belay_e2e::world::{Namespace, PodInfo, merge, test_alone};
use belay_testing::chance::SeededRng;
use serde_json::{Value, json};

use crate::fit::scene::{CPUS, SOON, belay_json, documents, items, text};

/// The PriorityClasses `p1` to `p12` have these values.
const PRIORITIES: std::ops::RangeInclusive<usize> = 1..=12;

/// The priority of preemptors. The PriorityClass `never` also has it, with `preemptionPolicy: Never`.
const PREEMPTOR: usize = 10;

const SEED: u64 = 1;
const RANDOM_SITUATIONS: usize = 6;
const HOST: &str = "kubernetes.io/hostname";

/// A running pod: the index of its node, its CPUs, its priority, and fields that are merged into the pod.
type Running = (usize, i64, usize, Value);

/// For each pod, the node that it gets and the pods that it preempts.
type Outcomes = BTreeMap<String, (String, Vec<String>)>;

/// No two choices in a situation can be equally good, because kube-scheduler breaks ties at random.
struct Situation {
    name: String,
    running: Vec<Running>,
    /// The preemptor's CPUs, and fields that are merged into the pod.
    preemptor: (i64, Value),
    /// How many disruptions the PodDisruptionBudget of the pods with the label `guarded` allows.
    disruptions_allowed: usize,
    /// The follower has a higher priority than the preemptor. Otherwise it has the same priority and cannot preempt.
    has_urgent_follower: bool,
}

impl Situation {
    fn new(name: &str, preemptor: (i64, Value), running: Vec<Running>) -> Self {
        Self {
            name: name.to_owned(),
            running,
            preemptor,
            disruptions_allowed: 0,
            has_urgent_follower: false,
        }
    }

    fn pod(&self, role: &str, cpus: i64, class: &str, overrides: &Value) -> Value {
        let mut pod = json!({"apiVersion": "v1", "kind": "Pod",
        "metadata": {"name": format!("{}-{role}", self.name), "labels": {"situation": self.name, "role": role}},
        "spec": {
            "nodeSelector": {"situation": self.name}, "priorityClassName": class,
            "tolerations": [{"key": "test.belay.dev/namespace", "operator": "Exists"}],
            "containers": [{"name": "main", "image": IDLE_IMAGE, "resources": {"requests": {"cpu": cpus.to_string()}}}],
        }});
        merge(&mut pod, overrides);
        // A merge would replace the whole list of containers, so the port is given as a label.
        if pod["metadata"]["labels"].get("port").is_some() {
            pod["spec"]["containers"][0]["ports"] = json!([{"containerPort": 80, "hostPort": 80}]);
        }
        pod
    }

    fn guarded_count(&self) -> usize {
        self.running
            .iter()
            .filter(|(.., overrides)| *overrides == label("guarded"))
            .count()
    }
}

fn label(key: &str) -> Value {
    json!({"metadata": {"labels": {key: "true"}}})
}

fn fixed_situations() -> Vec<Situation> {
    let plain = |node, cpus, priority| (node, cpus, priority, json!({}));
    let with = |node, cpus, priority, key| (node, cpus, priority, label(key));
    let needs = |cpus| (cpus, json!({}));
    let db = json!({"matchLabels": {"db": "true"}});
    let affinity = |kind: &str| {
        let terms = json!({"requiredDuringSchedulingIgnoredDuringExecution": [{"topologyKey": HOST, "labelSelector": db}]});
        json!({"spec": {"affinity": {kind: terms}}})
    };
    let mut spread = label("db");
    spread["spec"] = json!({"topologySpreadConstraints":
        [{"topologyKey": HOST, "maxSkew": 2, "whenUnsatisfiable": "DoNotSchedule", "labelSelector": db}]});
    let budget = vec![
        with(0, 2, 1, "guarded"),
        with(0, 2, 2, "guarded"),
        plain(1, 4, 9),
    ];
    vec![
        Situation::new("equal", needs(1), vec![plain(0, 4, PREEMPTOR)]),
        Situation::new(
            "never",
            (1, json!({"spec": {"priorityClassName": "never"}})),
            vec![plain(0, 4, 1)],
        ),
        Situation::new("spared", needs(2), vec![plain(0, 1, 1), plain(0, 3, 2)]),
        Situation::new(
            "sum",
            needs(4),
            vec![
                plain(0, 2, 5),
                plain(0, 2, 4),
                plain(1, 2, 5),
                plain(1, 2, 3),
            ],
        ),
        Situation::new(
            "fewest",
            needs(4),
            vec![plain(0, 2, 5), plain(0, 2, 1), plain(1, 4, 5)],
        ),
        Situation::new(
            "youngest",
            needs(4),
            vec![plain(0, 4, 5), with(1, 4, 5, "late")],
        ),
        Situation {
            disruptions_allowed: 1,
            ..Situation::new("budget", needs(4), budget)
        },
        Situation::new(
            "port",
            (1, label("port")),
            vec![with(0, 1, 2, "port"), plain(0, 1, 1)],
        ),
        Situation::new(
            "apart",
            (1, affinity("podAntiAffinity")),
            vec![with(0, 1, 2, "db"), plain(0, 1, 1)],
        ),
        Situation::new(
            "together",
            (1, affinity("podAffinity")),
            vec![with(0, 1, 2, "db"), plain(0, 3, 1)],
        ),
        Situation::new(
            "spread",
            (1, spread),
            vec![with(0, 1, 2, "db"), with(0, 1, 1, "db"), plain(1, 4, 12)],
        ),
        Situation {
            has_urgent_follower: true,
            ..Situation::new("urgent", needs(4), vec![plain(0, 4, 1)])
        },
    ]
}

/// Returns full nodes whose pods all have different priorities.
fn random_situation(name: &str, rng: &mut SeededRng) -> Situation {
    let mut priorities: Vec<usize> = PRIORITIES.collect();
    let mut running = Vec::new();
    for node in 0..2 + rng.below(2) {
        let mut free = CPUS;
        while free > 0 {
            let cpus = free.min(rng.choose(&[1, 2, 2, 3]));
            let priority = priorities.swap_remove(rng.below(priorities.len()));
            running.push((
                node,
                cpus,
                priority,
                if rng.one_in(2) {
                    label("guarded")
                } else {
                    json!({})
                },
            ));
            free -= cpus;
        }
    }
    let preemptor = (rng.choose(&[1, 2, 3]), json!({}));
    Situation {
        disruptions_allowed: rng.below(2),
        ..Situation::new(name, preemptor, running)
    }
}

/// Creates the nodes, running pods and PodDisruptionBudgets of all situations.
async fn create(ns: &Namespace, situations: &[Situation]) -> anyhow::Result<()> {
    let class = |name: &str, value: usize, policy: &str| {
        json!({"apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass", "metadata": {"name": name},
            "value": value, "preemptionPolicy": policy})
    };
    let mut classes: Vec<Value> = PRIORITIES
        .map(|value| class(&format!("p{value}"), value, "PreemptLowerPriority"))
        .collect();
    classes.push(class("never", PREEMPTOR, "Never"));
    ns.apply(&documents(&classes)).await?;
    let (mut pods, mut budgets) = (Vec::new(), Vec::new());
    for situation in situations {
        let node_count = situation
            .running
            .iter()
            .map(|(node, ..)| node + 1)
            .max()
            .unwrap_or_default();
        let machine = json!({"metadata": {"labels": {"situation": situation.name}},
            "status": {"capacity": {"cpu": CPUS.to_string(), "memory": "16Gi", "pods": "20"}}});
        let nodes = ns.nodes_with(node_count, &machine).await?;
        for (index, (node, cpus, priority, overrides)) in situation.running.iter().enumerate() {
            let mut pod = situation.pod(
                &index.to_string(),
                *cpus,
                &format!("p{priority}"),
                overrides,
            );
            merge(
                &mut pod,
                &json!({"spec": {"nodeName": nodes[*node], "terminationGracePeriodSeconds": 3600}}),
            );
            pod["spec"]["containers"][0]["lifecycle"] =
                json!({"preStop": {"sleep": {"seconds": 3600}}});
            pods.push(pod);
        }
        if situation.guarded_count() > 0 {
            budgets.push(json!({"apiVersion": "policy/v1", "kind": "PodDisruptionBudget",
                "metadata": {"name": situation.name},
                "spec": {"minAvailable": situation.guarded_count().saturating_sub(situation.disruptions_allowed),
                    "selector": {"matchLabels": {"situation": situation.name, "guarded": "true"}}}}));
        }
    }
    let (late, early): (Vec<Value>, Vec<Value>) = pods
        .into_iter()
        .partition(|pod| pod["metadata"]["labels"].get("late").is_some());
    start(ns, &early).await?;
    // A start time has a resolution of one second.
    let early_start = clock::time().0;
    ns.eventually("the next second begins", SOON, async || {
        ensure!(clock::time().0 > early_start, "it is still {early_start}");
        Ok(())
    })
    .await?;
    start(ns, &late).await?;
    ns.apply(&documents(&budgets)).await?;
    ns.eventually(
        "all PodDisruptionBudgets count their pods",
        SOON,
        async || {
            for situation in situations
                .iter()
                .filter(|situation| situation.guarded_count() > 0)
            {
                let budget = ns.get("poddisruptionbudgets", &situation.name).await?;
                ensure!(
                    budget["status"]["currentHealthy"] == situation.guarded_count(),
                    "{budget}"
                );
            }
            Ok(())
        },
    )
    .await
}

async fn start(ns: &Namespace, pods: &[Value]) -> anyhow::Result<()> {
    ns.apply(&documents(pods)).await?;
    ns.eventually("all pods are Ready", SOON, async || {
        let unready: Vec<String> = ns
            .pods("")
            .await?
            .into_iter()
            .filter(|pod| !pod.ready)
            .map(|pod| pod.name)
            .collect();
        ensure!(unready.is_empty(), "not Ready: {unready:?}");
        Ok(())
    })
    .await
}

/// Runs `belay fit` for these pods, or for all pending pods if there are none.
async fn predict(ns: &Namespace, pods: &[Value]) -> anyhow::Result<Outcomes> {
    let args: &[&str] = if pods.is_empty() {
        &["fit"]
    } else {
        &["fit", "-n", ns.name(), "-f", "-"]
    };
    let fit = belay_json(ns, args, &documents(pods)).await?;
    let short_name = |name: &Value| text(name).rsplit('/').next().unwrap_or_default().to_owned();
    let outcome = |pod: &Value| {
        // The name of a pod from a manifest can have a suffix, so pods are identified by their situation.
        let situation = short_name(&pod["pod"])
            .split('-')
            .next()
            .unwrap_or_default()
            .to_owned();
        (
            situation,
            (
                text(&pod["on"]).to_owned(),
                items(&pod["preempts"]).map(short_name).collect::<Vec<_>>(),
            ),
        )
    };
    Ok(items(&fit["pods"]).map(outcome).collect())
}

fn situation_of(pod: &PodInfo) -> String {
    pod.name.split('-').next().unwrap_or_default().to_owned()
}

/// Returns an error if kube-scheduler has not tried to schedule the pod yet.
fn ensure_tried(pod: &PodInfo) -> anyhow::Result<()> {
    let mut conditions = pod
        .pod
        .status
        .iter()
        .flat_map(|status| status.conditions.iter().flatten());
    ensure!(
        conditions.any(|condition| condition.type_ == "PodScheduled"),
        "{} has not been tried",
        pod.name
    );
    Ok(())
}

/// Returns the nominated node and the terminating pods of each situation.
async fn nominations(ns: &Namespace) -> anyhow::Result<Outcomes> {
    let mut outcomes = Outcomes::new();
    for pod in ns.pods("role=preemptor").await? {
        ensure_tried(&pod)?;
        let node = pod
            .pod
            .status
            .as_ref()
            .and_then(|status| status.nominated_node_name.clone());
        outcomes.insert(situation_of(&pod), (node.unwrap_or_default(), Vec::new()));
    }
    for pod in ns.pods("").await?.into_iter().filter(|pod| pod.terminating) {
        outcomes
            .get_mut(&situation_of(&pod))
            .context("a victim has no preemptor")?
            .1
            .push(pod.name);
    }
    Ok(outcomes)
}

#[test]
fn nodes_and_victims_match_kube_scheduler() {
    test_alone("preemption", async |ns: &Namespace| {
        let mut rng = SeededRng::from_seed(SEED);
        let mut situations = fixed_situations();
        situations.extend(
            (0..RANDOM_SITUATIONS)
                .map(|number| random_situation(&format!("random{number}"), &mut rng)),
        );
        create(ns, &situations).await?;

        let preemptor = |one: &Situation| {
            one.pod(
                "preemptor",
                one.preemptor.0,
                &format!("p{PREEMPTOR}"),
                &one.preemptor.1,
            )
        };
        let preemptors: Vec<Value> = situations.iter().map(preemptor).collect();
        let predicted = predict(ns, &preemptors).await?;
        ensure!(
            predicted
                .values()
                .filter(|(_, victims)| !victims.is_empty())
                .count()
                >= 9,
            "{predicted:#?}"
        );
        ns.apply(&documents(&preemptors)).await?;
        ns.eventually("kube-scheduler preempts as predicted", SOON, async || {
            let actual = nominations(ns).await?;
            ensure!(
                actual == predicted,
                "predicted {predicted:#?}, actual {actual:#?}"
            );
            Ok(())
        })
        .await?;
        let (while_nominated, mut expected) = (predict(ns, &[]).await?, predicted.clone());
        // Spread constraints do not count terminating pods, so this preemptor no longer waits for its victim.
        expected
            .get_mut("spread")
            .context("no situation named spread")?
            .1
            .clear();
        ensure!(
            while_nominated == expected,
            "expected {expected:#?}, while nominated {while_nominated:#?}"
        );

        let follower = |one: &Situation| {
            one.pod(
                "follower",
                1,
                if one.has_urgent_follower {
                    "p12"
                } else {
                    "never"
                },
                &json!({}),
            )
        };
        let followers: Vec<Value> = situations.iter().map(follower).collect();
        let predicted_followers = predict(ns, &followers).await?;
        ns.apply(&documents(&followers)).await?;
        ns.eventually("all followers are tried", SOON, async || {
            ns.pods("role=follower")
                .await?
                .iter()
                .try_for_each(ensure_tried)
        })
        .await?;
        let victims = predicted
            .values()
            .flat_map(|(_, victims)| victims)
            .map(String::as_str);
        ns.kubectl(
            ["delete", "pod", "--force", "--grace-period=0"]
                .into_iter()
                .chain(victims),
        )
        .ok()
        .await?;
        ns.eventually(
            "preemptors and followers are bound as predicted",
            SOON,
            async || {
                for Situation {
                    name,
                    has_urgent_follower,
                    ..
                } in &situations
                {
                    let expected = if *has_urgent_follower {
                        ""
                    } else {
                        predicted[name].0.as_str()
                    };
                    let node = ns.pod_info(&format!("{name}-preemptor")).await?.node;
                    ensure!(
                        node == expected,
                        "the preemptor of {name} is on {node:?}, not on {expected:?}"
                    );
                    let expected = &predicted_followers[name].0;
                    let node = ns.pod_info(&format!("{name}-follower")).await?.node;
                    ensure!(
                        node == *expected,
                        "the follower of {name} is on {node:?}, not on {expected:?}"
                    );
                }
                Ok(())
            },
        )
        .await
    });
}
