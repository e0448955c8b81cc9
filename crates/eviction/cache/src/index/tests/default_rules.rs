//! The default policy's rules for jobs and StatefulSets, and the records of what it does not hold.

use std::cell::RefCell;
use std::collections::HashMap;
use std::path::Path;
use std::time::Duration;

use belay_busy_rules::eviction::{ReadSource, decide};
use belay_busy_rules::reconcile::{Input, reconcile};
use belay_client::clock::Clock;
use belay_config::Config;
use belay_holds::action::Action;
use belay_holds::answer::Answer;
use belay_holds::eviction::busy::{ReplicaMemory, Step};
use belay_holds::eviction::{self, BusyRuleResult, EvictionOutcome};
use belay_holds::hold::Request;
use belay_holds::time::COMPONENT_WAIT;
use belay_holds::view::hold::{HoldStatus, Outcome, hold_name};
use belay_kube_rules::Moment;
use jiff::SignedDuration;
use serde_json::Value;

use super::*;
use crate::live::busy_rule::cached_facts;
use crate::settings::Settings;

const KARPENTER: &str = "system:serviceaccount:kube-system:karpenter";

/// A cache with the cordoned node `a` and the schedulable node `b`.
struct Scene {
    index: Index,
    dirty: Dirty,
    /// What one webhook replica remembers, by pod.
    memories: RefCell<HashMap<String, ReplicaMemory>>,
    settings: Settings,
    /// The cache stamps a removal with the real time, so the scene starts at that time.
    now: Timestamp,
}

fn parse<T: serde::de::DeserializeOwned>(mut object: Value, patch: &Value) -> T {
    json_patch::merge(&mut object, patch);
    serde_json::from_value(object).unwrap()
}

fn owned_by(api_version: &str, kind: &str, name: &str) -> Value {
    json!([{"apiVersion": api_version, "kind": kind, "name": name, "uid": name, "controller": true}])
}

fn annotated(key: &str, value: &str) -> Value {
    json!({"metadata": {"annotations": {key: value}}})
}

fn labeled(key: &str, value: &str) -> Value {
    json!({"metadata": {"labels": {key: value}}})
}

impl Scene {
    /// `policy` has further values of the default policy.
    fn new(policy: &str) -> Self {
        let values = format!("evictionHold: {{defaultPolicy: {{enabled: true, {policy}}}}}");
        let config = Config::parse_values(Path::new("values"), &values).unwrap();
        let (index, dirty) = Index::with_dirty_tracking(Vec::new());
        let scene = Self {
            index,
            dirty,
            memories: RefCell::default(),
            settings: Settings::from_config(&config, "belay-system"),
            now: Timestamp::from_second(Clock::wall().as_second()).unwrap(),
        };

        scene.sink().replace(Vec::<ObservedNode>::new());
        scene.node("a", &json!({}));
        scene.node("b", &json!({"spec": {"unschedulable": false}}));
        scene
    }

    fn sink(&self) -> IndexSink {
        IndexSink(self.index.clone())
    }

    fn at(&self, seconds: i64) -> Timestamp {
        self.now + SignedDuration::from_secs(seconds)
    }

    fn node(&self, name: &str, patch: &Value) {
        let node = json!({"metadata": {"name": name}, "spec": {"unschedulable": true}});
        self.sink().apply(ObservedNode {
            view: project::node(&parse(node, patch)),
            at: self.now,
        });
    }

    /// Returns a ready pod on node `a`.
    fn pod_object(&self, name: &str, owners: &Value, restart_policy: &str) -> Value {
        json!({
            "metadata": {"namespace": "shop", "name": name, "uid": name, "ownerReferences": owners, "creationTimestamp": self.at(-60)},
            "spec": {"nodeName": "a", "restartPolicy": restart_policy},
            "status": {"phase": "Running", "startTime": self.at(-60),
                "conditions": [{"type": "Ready", "status": "True", "lastTransitionTime": self.at(-50)}]},
        })
    }

    fn put(&self, pod: Value, patch: &Value) {
        self.sink().apply(project::pod(&parse(pod, patch), false));
    }

    fn job(&self, name: &str, patch: &Value) {
        self.put(
            self.pod_object(name, &owned_by("batch/v1", "Job", name), "Never"),
            patch,
        );
    }

    fn member(&self, ordinal: usize, patch: &Value) {
        let owners = owned_by("apps/v1", "StatefulSet", "db");
        self.put(
            self.pod_object(&format!("db-{ordinal}"), &owners, "Always"),
            patch,
        );
    }

    /// Adds the StatefulSet `db`, with a member on each of these nodes.
    fn stateful_set(&self, nodes: &[&str], patch: &Value) {
        let set = json!({"metadata": {"namespace": "shop", "name": "db", "uid": "db"},
            "spec": {"replicas": nodes.len(), "template": {"metadata": {"labels": {"app": "db"}}}}});
        self.sink().apply(project::stateful_set(&parse(set, patch)));
        for (ordinal, node) in nodes.iter().enumerate() {
            self.member(ordinal, &json!({"spec": {"nodeName": node}}));
        }
    }

    /// Decides a request in this second, and caches the hold that it creates.
    fn evict(&self, name: &str, evictor: &str, second: i64) -> EvictionOutcome {
        let request = Request {
            namespace: "shop",
            name,
            uid: None,
            dry_run: false,
            evictor,
            grace_period_seconds: None,
        };
        let now = Moment {
            wall: self.at(second),
            uptime: Duration::from_secs(second.unsigned_abs()),
        };
        let mut memories = self.memories.borrow_mut();
        let scope = self.settings.default_scope("shop", false, now.wall);
        let step = self
            .index
            .busy(&PodKey::new("shop", name), scope, |cached| {
                let facts = cached_facts(cached, ReadSource::Cached)?;
                Some(decide(
                    &request,
                    &self.settings.rules,
                    &facts,
                    memories.get(name),
                    now,
                ))
            });
        if let Some(Step::Decided(decision)) = &step {
            memories.extend(decision.memory.map(|memory| (name.to_owned(), memory)));
        }

        let outcome = eviction::decide(
            step.map_or(BusyRuleResult::NoRule, BusyRuleResult::Evaluated),
            || None,
        );
        if let Some(spec) = outcome.record.clone() {
            self.sink().apply(HoldView {
                namespace: "shop".to_owned(),
                name: hold_name(spec.reason, name, &spec.victim_uid),
                uid: name.to_owned(),
                resource_version: String::new(),
                created_at: now.wall,
                spec,
                status: HoldStatus::default(),
            });
        }
        outcome
    }

    /// Returns the response's reason and, for a denial, the second of its deadline.
    fn response(&self, name: &str, evictor: &str, second: i64) -> String {
        match self.evict(name, evictor, second).answer {
            Answer::Allow(allowed) => allowed.reason().to_owned(),
            Answer::Hold(held) => format!(
                "{} {}",
                held.reason,
                held.deadline.duration_since(self.now).as_secs()
            ),
        }
    }

    /// Returns the controller's writes for a pod, and caches the statuses among them.
    fn reconcile(&self, name: &str, second: i64) -> Vec<Action> {
        let now = self.at(second);
        let scope = self.settings.default_scope("shop", false, now);
        let (plan, hold) = self.index.busy(&PodKey::new("shop", name), scope, |facts| {
            let hold = facts.holds[0].clone();
            let input = Input {
                governed: facts.governed.map(|it| (it.rule, it.inputs)),
                existing_uid: facts.active_uid,
                siblings: 0,
                holds: facts.holds,
                node: facts.node,
                history_ttl: SignedDuration::from_hours(1),
                now,
            };
            (reconcile(&input, None), hold)
        });

        let actions = plan.sequences.concat();
        for action in &actions {
            if let Action::UpdateHold { status, .. } = action {
                self.sink().apply(HoldView {
                    status: status.clone(),
                    ..hold.clone()
                });
            }
        }
        actions
    }

    fn delete_hold(&self, name: &str) {
        let key = PodKey::new("shop", name);
        let hold = self.index.busy(&key, None, |facts| facts.holds[0].clone());
        self.sink().delete(hold);
    }

    fn evicted(&self) -> Value {
        let condition = json!({"type": "DisruptionTarget", "status": "True", "reason": "EvictionByEvictionAPI"});
        json!({"metadata": {"deletionTimestamp": self.at(30)}, "status": {"conditions": [condition]}})
    }

    /// Returns the reason and the message of each record of the evictions since the last call.
    fn records(&self) -> Vec<String> {
        let Settings {
            default_policy,
            rules,
            ..
        } = &self.settings;
        let mut records = Vec::new();
        for removal in self.dirty.take_removals() {
            if let Some(Action::RecordEviction { status, .. }) = self
                .index
                .check_removal(&removal, default_policy, rules, removal.at + COMPONENT_WAIT)
                .record
            {
                assert_eq!(status.outcome, Some(Outcome::Unprotected));
                records.push(format!("{}: {}", status.reason, status.message));
            }
        }
        records
    }

    fn assert_recorded(&self, expected: Option<&str>) {
        match (&self.records()[..], expected) {
            ([], None) => {}
            ([record], Some(start)) if record.starts_with(start) => {}
            (records, _) => panic!("expected {expected:?}, but got {records:?}"),
        }
    }
}

#[test]
fn running_job_is_held_unless_it_is_skipped() {
    let started = |seconds: i64| json!({"status": {"startTime": Clock::wall() - SignedDuration::from_secs(seconds)}});
    let crashing = json!({"status": {"conditions": [],
        "containerStatuses": [{"name": "main", "state": {"waiting": {"reason": "CrashLoopBackOff"}}}]}});
    let machine = owned_by("kubevirt.io/v1", "VirtualMachineInstance", "vm");
    let table = [
        ("", json!({}), "PodBusy 240"),
        (
            "",
            json!({"metadata": {"ownerReferences": null}}),
            "PodBusy 240",
        ),
        (
            "",
            json!({"spec": {"restartPolicy": "OnFailure"}}),
            "PodBusy 240",
        ),
        (
            "",
            json!({"spec": {"restartPolicy": "Always"}}),
            "NotProtected",
        ),
        ("", json!({"spec": {"nodeName": "b"}}), "NoRemovalSignal"),
        ("", started(3500), "PodBusy 240"),
        ("", started(3700), "LongRunning"),
        ("", crashing, "NotRunning"),
        (
            "",
            json!({"metadata": {"ownerReferences": machine}}),
            "Server",
        ),
        ("", labeled("actions-ephemeral-runner", "True"), "Worker"),
        ("", annotated("belay.dev/handover", "Off"), "OptedOut"),
        (
            "",
            annotated("cluster-autoscaler.kubernetes.io/safe-to-evict", "true"),
            "SafeToEvict",
        ),
        ("jobWait: 10m", started(3700), "PodBusy 600"),
        ("jobWait: 0s", json!({}), "JobWaitDisabled"),
        (
            "exclude: [{matchLabels: {a: b}}]",
            labeled("a", "b"),
            "Excluded",
        ),
        ("namespaces: [other]", json!({}), "NotProtected"),
    ];
    for (policy, patch, expected) in table {
        let scene = Scene::new(policy);
        scene.job("job", &patch);
        assert_eq!(
            scene.response("job", "admin", 0),
            expected,
            "{policy} {patch}"
        );
    }
}

#[test]
fn warning_for_a_worker_names_its_preset() {
    let scene = Scene::new("");
    scene.job("runner", &labeled("actions-ephemeral-runner", "True"));

    let Answer::Allow(allowed) = scene.evict("runner", "admin", 0).answer else {
        panic!("the worker is held");
    };
    assert!(
        allowed
            .warning()
            .unwrap()
            .contains("add arc to busyHints.presets")
    );
}

#[test]
fn wait_for_a_job_depends_on_the_client_and_the_node() {
    let tainted = |key: &str| json!({"spec": {"taints": [{"key": key, "effect": "NoSchedule"}]}});
    let cordoned_by = |manager: &str| json!({"metadata": {"managedFields": [{"manager": manager, "fieldsV1": {"f:spec": {"f:unschedulable": {}}}}]}});
    let bare = json!({"metadata": {"ownerReferences": null}});
    let table = [
        (
            KARPENTER,
            tainted("karpenter.sh/disrupted"),
            json!({}),
            "PodBusy 3600",
        ),
        (
            KARPENTER,
            tainted("karpenter.sh/disrupted"),
            bare,
            "PodBusy 240",
        ),
        (
            "cluster-autoscaler",
            tainted("ToBeDeletedByClusterAutoscaler"),
            json!({}),
            "PodBusy 90",
        ),
        (
            "admin",
            tainted("aws-node-termination-handler/spot-itn"),
            json!({}),
            "PodBusy 80",
        ),
        // The pod can need its whole grace period, which this client's two minutes include.
        (
            "system:serviceaccount:kube-system:aws-node-termination-handler",
            json!({}),
            json!({}),
            "PodBusy 80",
        ),
        (
            "admin",
            cordoned_by("OpenAPI-Generator"),
            json!({}),
            "IgnoredEvictor",
        ),
        ("admin", cordoned_by("belay"), json!({}), "Accepted"),
        (
            "system:serviceaccount:kube-system:descheduler",
            json!({}),
            json!({}),
            "IgnoredEvictor",
        ),
    ];
    for (evictor, node, pod, expected) in table {
        let scene = Scene::new("");
        scene.node("a", &node);
        scene.job("job", &pod);
        assert_eq!(
            scene.response("job", evictor, 0),
            expected,
            "{evictor} {node}"
        );
    }
}

#[test]
fn jobs_of_a_node_share_one_wait() {
    let scene = Scene::new("");
    for name in ["first", "second", "third"] {
        scene.job(name, &json!({}));
    }

    assert_eq!(scene.response("first", "admin", 0), "PodBusy 240");
    assert_eq!(scene.response("second", "admin", 200), "PodBusy 240");
    assert_eq!(scene.response("third", "admin", 240), "DeadlinePassed");
}

#[test]
fn job_is_released_five_seconds_after_its_end() {
    let scene = Scene::new("");
    scene.job("job", &json!({}));
    scene.evict("job", "admin", 0);

    let container = json!({"name": "main", "state": {"terminated": {"finishedAt": scene.at(10)}}});
    scene.job(
        "job",
        &json!({"status": {"phase": "Succeeded", "containerStatuses": [container]}}),
    );
    assert_eq!(scene.response("job", "admin", 14), "PodBusy 15");
    assert_eq!(scene.response("job", "admin", 15), "Finished");

    let writes = scene.reconcile("job", 15);
    assert!(
        matches!(&writes[0], Action::UpdateHold { status, .. } if status.outcome == Some(Outcome::JobEnded)),
        "{writes:?}"
    );
}

#[test]
fn only_karpenter_gets_a_mark_on_a_held_job() {
    for (evictor, is_marked) in [(KARPENTER, true), ("admin", false)] {
        let scene = Scene::new("");
        scene.job("job", &json!({}));
        scene.evict("job", evictor, 0);

        let pod_writes: Vec<Action> = scene
            .reconcile("job", 0)
            .into_iter()
            .filter(|action| !matches!(action, Action::UpdateHold { .. } | Action::Event(_)))
            .collect();
        let has_timer = matches!(
            pod_writes[..],
            [Action::SetDoNotDisrupt {
                seconds: Some(120),
                ..
            }]
        );
        assert!(
            if is_marked {
                has_timer
            } else {
                pod_writes.is_empty()
            },
            "{pod_writes:?}"
        );
    }
}

#[test]
fn uncordon_deletes_the_hold() {
    let scene = Scene::new("");
    scene.job("job", &json!({}));
    scene.evict("job", "admin", 0);
    scene.node("a", &json!({"spec": {"unschedulable": false}}));

    assert!(matches!(
        scene.reconcile("job", 60)[..],
        [Action::DeleteHold { .. }]
    ));
}

#[test]
fn drain_after_an_uncordon_gets_a_new_wait() {
    let mut scene = Scene::new("");
    scene.job("job", &json!({}));
    scene.evict("job", "admin", 0);
    scene.node("a", &json!({"spec": {"unschedulable": false}}));
    scene.delete_hold("job");

    let start = scene.now;
    scene.now = scene.at(35);
    scene.node("a", &json!({}));
    scene.now = start;
    assert_eq!(scene.response("job", "admin", 35), "PodBusy 275");
}

#[test]
fn deleted_hold_is_recorded_again_with_its_deadline() {
    let scene = Scene::new("");
    scene.job("job", &json!({}));
    for second in [0, 5] {
        scene.evict("job", "admin", second);
    }
    scene.delete_hold("job");

    let record = scene.evict("job", "admin", 45).record.unwrap();
    assert_eq!(record.deadline, scene.at(240));
}

#[test]
fn job_that_ends_after_its_hold_is_not_reported_as_lost() {
    let scene = Scene::new("");
    scene.job("job", &json!({}));
    scene.evict("job", "admin", 0);
    scene.reconcile("job", 240);
    scene.job("job", &json!({"status": {"phase": "Succeeded"}}));

    let [Action::UpdateHold { status, .. }] = &scene.reconcile("job", 250)[..] else {
        panic!("the hold is not updated");
    };
    assert_eq!(
        (status.outcome, status.released_at),
        (Some(Outcome::JobEnded), Some(scene.at(240)))
    );
}

#[test]
fn member_is_held_only_if_its_set_needs_it() {
    let table: [(&[&str], Value, &str); 7] = [
        (&["a", "b", "b"], json!({}), "OtherPodAvailable"),
        (&["a", "b"], json!({}), "OtherPodAvailable"),
        (&["a", "a", "b", "b", "b"], json!({}), "OtherPodAvailable"),
        (&["a", "a", "b"], json!({}), "AwaitingTurn 600"),
        (&["a", "a"], json!({}), "AwaitingTurn 600"),
        (&["a"], json!({}), "SingleMember"),
        (
            &["a", "a"],
            annotated("belay.dev/handover", "Off"),
            "OptedOut",
        ),
    ];
    for (nodes, patch, expected) in table {
        let scene = Scene::new("");
        scene.stateful_set(nodes, &patch);
        assert_eq!(scene.response("db-0", "admin", 0), expected, "{nodes:?}");
    }
}

#[test]
fn set_with_a_budget_is_left_to_it() {
    let scene = Scene::new("");
    scene.stateful_set(&["a", "a", "b"], &json!({}));
    let budget = json!({"metadata": {"namespace": "shop", "name": "db"},
        "spec": {"maxUnavailable": 2, "selector": {"matchLabels": {"app": "db"}}}});
    scene
        .sink()
        .apply(project::selectors::budget(&parse(budget, &json!({}))));

    assert_eq!(scene.response("db-0", "admin", 0), "LeftToBudget");
}

#[test]
fn concurrent_members_are_released_in_the_order_of_their_holds() {
    let scene = Scene::new("");
    scene.stateful_set(&["a", "a", "b"], &json!({}));
    for name in ["db-1", "db-0"] {
        scene.evict(name, "admin", 0);
    }
    for name in ["db-0", "db-1"] {
        scene.reconcile(name, 0);
    }

    assert_eq!(scene.response("db-0", "admin", 1), "AwaitingTurn 600");
    assert_eq!(scene.response("db-1", "admin", 1), "Idle");

    let ready = json!({"type": "Ready", "status": "True", "lastTransitionTime": scene.at(-100)});
    let disrupted = &scene.evicted()["status"]["conditions"][0];
    scene.member(1, &json!({"status": {"conditions": [ready, disrupted]}}));
    assert_eq!(scene.reconcile("db-1", 2), []);
    assert_eq!(scene.reconcile("db-0", 2), []);

    scene.member(1, &scene.evicted());
    assert_eq!(scene.response("db-0", "admin", 2), "PodBusy 600");
}

#[test]
fn eviction_of_a_job_is_recorded_in_a_drain_unless_it_was_held() {
    let table = [
        (
            "jobWait: 0s",
            "a",
            Some("JobWaitDisabled: Job job was evicted before its end"),
        ),
        ("", "a", Some("NotHeld: ")),
        ("jobWait: 0s", "b", None),
        ("namespaces: [other]", "a", None),
    ];
    for (policy, node, expected) in table {
        let scene = Scene::new(policy);
        let mut evicted = scene.evicted();
        evicted["spec"] = json!({"nodeName": node});
        scene.job("job", &json!({"spec": {"nodeName": node}}));
        scene.job("job", &evicted);
        scene.assert_recorded(expected);
    }

    let scene = Scene::new("");
    scene.job("job", &json!({}));
    scene.evict("job", "admin", 0);
    scene.job("job", &scene.evicted());
    let removals = scene.dirty.take_removals();
    let Settings {
        default_policy,
        rules,
        ..
    } = &scene.settings;
    let check = scene.index.check_removal(
        &removals[0],
        default_policy,
        rules,
        removals[0].at + COMPONENT_WAIT,
    );
    assert_eq!(check.record, None);
    assert!(check.is_lost);
}

#[test]
fn job_is_evicted_only_for_a_pod_that_its_drain_has_stranded() {
    // The node of the evicted pod, when it was cordoned, and whether the pod was a job that its owner deleted.
    let table = [
        ("a", 0, false, "NodeNeeded"),
        ("c", 0, false, "NodeNeeded"),
        ("c", -1200, false, "PodBusy 260"),
        ("a", 0, true, "PodBusy 260"),
    ];
    for (node, cordoned_at, is_deleted_job, expected) in table {
        let scene = Scene::new("");
        let cordoned = json!({"metadata": {"name": "c"}, "spec": {"unschedulable": true}});
        scene.sink().apply(ObservedNode {
            view: project::node(&parse(cordoned, &json!({}))),
            at: scene.at(cordoned_at),
        });
        scene.job("job", &json!({}));

        let policy = if is_deleted_job { "Never" } else { "Always" };
        let leaving = json!({"metadata": {"deletionTimestamp": scene.at(30)}, "spec": {"nodeName": node, "restartPolicy": policy}});
        scene.job("other-1", &leaving);
        let unschedulable =
            json!({"type": "PodScheduled", "status": "False", "reason": "Unschedulable"});
        let replacement = json!({"metadata": {"creationTimestamp": scene.at(cordoned_at)}, "spec": {"nodeName": null},
            "status": {"phase": "Pending", "conditions": [unschedulable]}});
        scene.job("other-2", &replacement);

        assert_eq!(
            scene.response("job", "admin", 20),
            expected,
            "{node} {cordoned_at}"
        );
    }
}

#[test]
fn record_of_an_unready_job_has_the_reason_of_its_rule() {
    let scene = Scene::new("jobWait: 0s");
    scene.job("job", &json!({"status": {"conditions": []}}));
    scene.job("job", &scene.evicted());
    scene.assert_recorded(Some("JobWaitDisabled: "));
}

#[test]
fn eviction_is_recorded_only_once_the_pod_terminates() {
    let scene = Scene::new("jobWait: 0s");
    scene.job("job", &json!({}));
    scene.job("job", &json!({"status": scene.evicted()["status"]}));

    scene.assert_recorded(None);
}

#[test]
fn eviction_of_a_member_is_recorded_if_too_few_remain() {
    let scene = Scene::new("");
    scene.stateful_set(&["a", "a", "b"], &annotated("belay.dev/handover", "Off"));

    scene.member(0, &scene.evicted());
    scene.assert_recorded(None);
    scene.member(1, &scene.evicted());
    scene.assert_recorded(Some("OptedOut: StatefulSet db was left without a majority"));
}

#[test]
fn eviction_of_a_last_pod_is_recorded_with_the_reason_for_its_kind() {
    let replica_set = owned_by("apps/v1", "ReplicaSet", "web-1");
    let recreate = json!({"spec": {"strategy": {"type": "Recreate"}}});
    let table = [
        (
            replica_set.clone(),
            recreate,
            Some("NoSurge: Deployment web was left without a ready pod"),
        ),
        (
            replica_set,
            annotated("belay.dev/handover", "Off"),
            Some("OptedOut: Deployment web"),
        ),
        (
            owned_by("acme.example/v1", "Broker", "mq"),
            json!({}),
            Some("UnsupportedOwner: Broker mq"),
        ),
        (Value::Null, json!({}), Some("NoOwner: Pod pod")),
        (owned_by("apps/v1", "DaemonSet", "agent"), json!({}), None),
    ];
    for (owners, patch, expected) in table {
        let scene = Scene::new("");
        let deployment = json!({"metadata": {"namespace": "shop", "name": "web", "uid": "web"}});
        let set = json!({"metadata": {"namespace": "shop", "name": "web-1", "uid": "web-1",
            "ownerReferences": owned_by("apps/v1", "Deployment", "web")}});
        scene
            .sink()
            .apply(project::deployment(&parse(deployment, &patch)));
        scene
            .sink()
            .apply(project::replica_set(&parse(set, &json!({}))));

        let pod = scene.pod_object("pod", &owners, "Always");
        scene.put(pod.clone(), &json!({}));
        scene.put(pod, &scene.evicted());
        scene.assert_recorded(expected);
    }
}
