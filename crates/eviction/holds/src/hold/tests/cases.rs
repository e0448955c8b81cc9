//! Test cases, grouped by the expected response.

use super::*;

pub(super) fn released_hold(phase: Phase) -> HoldView {
    let status = HoldStatus {
        phase,
        outcome: Some(Outcome::Failed),
        ..HoldStatus::default()
    };
    HoldView {
        status,
        ..hold(VICTIM, OLD)
    }
}

/// Returns the cases that are allowed without storing in-memory state or a record.
pub(super) fn allowed_cases() -> Vec<(&'static str, Case, &'static str)> {
    let quiet = || Case::new(Scene::quiet());
    let quiet_with = |modify: fn(&mut Scene)| Case::new(Scene::quiet().with(modify));
    let lossy = Strategy::RollingUpdate {
        max_surge: IntOrPercent::Int(0),
        max_unavailable: IntOrPercent::Int(1),
    };
    vec![
        (
            "an excluded namespace",
            quiet().with(|case| case.namespace = "kube-system"),
            "ExcludedNamespace",
        ),
        (
            "the namespace exclusion is checked before the cache sync",
            quiet().with(|case| (case.namespace, case.synced) = ("belay-system", false)),
            "ExcludedNamespace",
        ),
        (
            "a replica whose caches have not synced fails open",
            quiet().with(|case| case.synced = false),
            "NotSynced",
        ),
        (
            "an unknown pod",
            quiet().with(|case| case.is_pod_cached = false),
            "UnknownPod",
        ),
        (
            "the client meant another pod of that name",
            quiet().with(|case| case.uid = Some("another-uid")),
            "UidMismatch",
        ),
        (
            "a pod that is being deleted",
            quiet_with(|scene| scene.victim().terminating = true),
            "Terminating",
        ),
        (
            "a pod that succeeded",
            quiet_with(|scene| scene.victim().phase = PodPhase::Succeeded),
            "Finished",
        ),
        (
            "a pod that failed",
            quiet_with(|scene| scene.victim().phase = PodPhase::Failed),
            "Finished",
        ),
        (
            "a pod that has not started",
            quiet_with(|scene| scene.victim().phase = PodPhase::Pending),
            "Pending",
        ),
        (
            "a pod that is not bound",
            quiet_with(|scene| scene.victim().node = None),
            "Pending",
        ),
        (
            "a pod that is not ready",
            quiet_with(|scene| scene.victim().ready_since = None),
            "NotReady",
        ),
        (
            "an unprotected Deployment",
            quiet_with(|scene| scene.protection = None),
            "NotProtected",
        ),
        (
            "a client that the configuration ignores",
            quiet().with(|case| case.evictor = "vpa"),
            "IgnoredEvictor",
        ),
        (
            "a client that the policy ignores",
            quiet_with(|scene| {
                scene.protection.as_mut().unwrap().settings.ignore_evictors = vec!["drain*".into()];
            }),
            "IgnoredEvictor",
        ),
        (
            "a paused Deployment cannot roll",
            quiet_with(|scene| scene.deployment.paused = true),
            "Paused",
        ),
        (
            "zero replicas leave nothing to hand over",
            quiet_with(|scene| scene.deployment.replicas = 0),
            "ZeroReplicas",
        ),
        (
            "Restart does not support several replicas",
            quiet_with(|scene| scene.deployment.replicas = 3),
            "MoreThanOneReplica",
        ),
        (
            "a strategy that deletes the only pod first",
            Case::new(Scene::quiet().with(|scene| scene.deployment.strategy = lossy)),
            "LossyStrategy",
        ),
    ]
}

/// Returns the cases that release the pod for the rest of its drain.
pub(super) fn released() -> Vec<(&'static str, Case, &'static str)> {
    let reverted_twice =
        || Scene::reverted().with(|scene| scene.deployment.records[0].second_try = true);
    let late = |scene: Scene| Case::new(scene).requested_ago(600);
    vec![
        (
            "this replica released it before",
            Case::new(Scene::starting())
                .requested_ago(5)
                .with(|case| case.memory.as_mut().unwrap().released = true),
            "Released",
        ),
        (
            "the hold is released in the API",
            Case::new(
                Scene::quiet().with(|scene| scene.holds = vec![released_hold(Phase::Released)]),
            ),
            "Released",
        ),
        (
            "a completed hold of a pod that is still there stays released",
            Case::new(
                Scene::quiet().with(|scene| scene.holds = vec![released_hold(Phase::Completed)]),
            ),
            "Released",
        ),
        (
            "the replacement is available on another node",
            Case::new(Scene::ready_for(0)),
            "ReplacementAvailable",
        ),
        (
            "an available replacement counts even when the hold was never recorded",
            Case::new(Scene::ready_for(0).with(|scene| scene.holds.clear())),
            "ReplacementAvailable",
        ),
        (
            "the replacement has been ready for exactly minReadySeconds",
            Case::new(Scene::ready_for(30).with(|scene| scene.deployment.min_ready_seconds = 30)),
            "ReplacementAvailable",
        ),
        (
            "the recorded deadline has come",
            late(Scene::starting().with(|s| s.now = after(600))),
            "DeadlinePassed",
        ),
        (
            "a replica that starts after the recorded deadline does not hold again",
            Case::new(Scene::starting().with(|scene| {
                (scene.now, scene.holds[0].status.last_requested_at) =
                    (after(600), Some(after(540)));
            })),
            "DeadlinePassed",
        ),
        (
            "the deadline on the Deployment applies if the hold was deleted",
            Case::new(Scene::starting().with(|scene| {
                scene.now = after(600);
                scene.holds.clear();
            }))
            .requested_ago(300),
            "DeadlinePassed",
        ),
        (
            "the limit has passed by uptime, though the wall clock was set back an hour",
            Case::new(Scene::starting())
                .requested_ago(600)
                .with(|case| case.scene.now = after(-3600)),
            "DeadlinePassed",
        ),
        (
            "the limit has passed by the wall clock, though the process slept",
            Case::new(Scene::starting())
                .requested_ago(5)
                .with(|case| case.scene.now = after(600)),
            "DeadlinePassed",
        ),
        (
            "raising readinessDeadlineSeconds later does not extend the hold",
            late(Scene::starting().with(|scene| {
                scene
                    .protection
                    .as_mut()
                    .unwrap()
                    .settings
                    .readiness_deadline_seconds = 3600;
                scene.holds[0].spec.deadline = after(3600);
            })),
            "DeadlinePassed",
        ),
        (
            "an unrecorded hold ends after the grace period",
            Case::new(Scene::quiet()).requested_ago(30),
            "NotRecorded",
        ),
        (
            "the template was reverted twice, and the rollback is complete",
            Case::new(reverted_twice()),
            "Reverted",
        ),
        (
            "the template was reverted twice, and the rollback is in progress",
            Case::new(reverted_twice().with(|scene| scene.deployment.status.replicas = 2)),
            "Reverted",
        ),
    ]
}

/// Returns the cases that hold the pod, each with its reason and message.
pub(super) fn holds() -> Vec<(&'static str, Case, &'static str, &'static str)> {
    let recreate =
        |scene: Scene| scene.with(|scene| scene.deployment.strategy = Strategy::Recreate);
    vec![
        (
            "nothing was done yet",
            Case::new(Scene::quiet()),
            "AwaitingRestart",
            "waiting for Belay to restart Deployment web to replace this pod",
        ),
        (
            "nothing was done yet, Recreate",
            Case::new(recreate(Scene::requested()))
                .with(|case| case.node = Some(crate::testing::cordoned_long_ago())),
            "AwaitingRestart",
            "waiting for Belay to restart Deployment web; strategy Recreate stops this pod first",
        ),
        (
            "Recreate, on a node without a removal signal",
            Case::new(recreate(Scene::requested())),
            "AwaitingNodeRemoval",
            "waiting for the node to be cordoned, because a restart of Deployment web stops this pod first \
             (strategy Recreate)",
        ),
        (
            "the restart was written",
            Case::new(Scene::restarted()),
            "RolloutNotObserved",
            "waiting for Deployment web to start rolling out its latest spec",
        ),
        (
            "a rollout to the held pod's revision is in progress",
            Case::new(Scene::requested().with(|scene| scene.deployment.status.available = 0)),
            "ReleaseUnderWay",
            "waiting for the current rollout of Deployment web to complete",
        ),
        (
            "there is no new pod",
            Case::new(Scene::rolling()),
            "ReplacementNotCreated",
            "the replacement pod has not been created yet",
        ),
        (
            "there is no new pod, Recreate",
            Case::new(recreate(Scene::rolling())),
            "VictimTerminatesFirst",
            "the pod must terminate before it is replaced (strategy Recreate)",
        ),
        (
            "the new pod fits nowhere",
            Case::new(Scene::starting().with(|scene| {
                let replacement = scene.replacement();
                (replacement.node, replacement.unschedulable) = (None, true);
            })),
            "ReplacementUnschedulable",
            "replacement pod web-58c6-y is unschedulable",
        ),
        (
            "the new pod starts",
            Case::new(Scene::starting()),
            "ReplacementStarting",
            "replacement pod web-58c6-y on node node-2 is starting",
        ),
        (
            "the new pod runs",
            Case::new(
                Scene::starting().with(|scene| scene.replacement().phase = PodPhase::Running),
            ),
            "ReplacementNotReady",
            "replacement pod web-58c6-y on node node-2 is not available yet",
        ),
        (
            "the new pod runs, and must be ready for a while",
            Case::new(Scene::starting().with(|scene| {
                scene.replacement().phase = PodPhase::Running;
                scene.deployment.min_ready_seconds = 30;
            })),
            "ReplacementNotReady",
            "replacement pod web-58c6-y on node node-2 is not available yet (minReadySeconds: 30)",
        ),
        (
            "the new pod is ready, a second before minReadySeconds are over",
            Case::new(Scene::ready_for(29).with(|scene| scene.deployment.min_ready_seconds = 30)),
            "ReplacementNotAvailable",
            "replacement pod web-58c6-y on node node-2 is not available yet (minReadySeconds: 30)",
        ),
        (
            "the new pod is available on a node that is also being removed",
            Case::new(Scene::ready_for(10).with(|scene| scene.leaving.push("node-2"))),
            "ReplacementOnDoomedNode",
            "replacement pod web-58c6-y is on node node-2, which is also being removed; uncordon a node, or wait for that pod to move",
        ),
        (
            "the new pod is available on the held pod's node, which was not cordoned",
            Case::new(Scene::ready_for(10).with(|scene| {
                scene.leaving.clear();
                scene.replacement().node = Some("node-1".into());
            })),
            "ReplacementOnDoomedNode",
            "replacement pod web-58c6-y is on node node-1, which is also being removed; uncordon a node, or wait for that pod to move",
        ),
    ]
}
