//! Surges of workloads that have an autoscaler.

use super::answers::answer;
use super::*;
use crate::view::{ObjectRef, ScalerKind};

fn autoscaler(minimum: Option<i32>, maximum: i32) -> AutoscalerView {
    AutoscalerView {
        scaler_kind: ScalerKind::HorizontalPodAutoscaler,
        object: ObjectRef {
            namespace: "shop".into(),
            name: "web".into(),
            uid: "scaler-uid".into(),
            resource_version: "5".into(),
        },
        target: "web".into(),
        minimum,
        generated_minimum: None,
        maximum,
        paused: false,
        surge: None,
    }
}

/// Returns a surge that is recorded on the autoscaler, with the Deployment currently at `replicas`.
fn surged(original: Option<i32>, replicas: i32) -> Stage {
    Stage::surged(&["a"], 1).with(|stage| {
        let record = stage
            .deployment
            .surge
            .take()
            .expect("the surge record should exist");
        let surge = Some(SurgeRecord { original, ..record });
        stage.autoscaler = Some(AutoscalerView {
            surge,
            ..autoscaler(Some(4), 9)
        });
        stage.scaled(replicas);
    })
}

fn with_autoscaler(autoscaler: AutoscalerView) -> Stage {
    Stage::requested(&["a"]).with(|stage| stage.autoscaler = Some(autoscaler))
}

#[test]
fn minimum_is_raised_above_current_replicas() {
    let surge_started = |scale_action: &str| -> Vec<Vec<String>> {
        let actions = [
            "a-auid: Active AwaitingSurge",
            "event: EvictionHeld",
            scale_action,
            "event: HandoverStarted",
        ];
        vec![actions.map(str::to_owned).into()]
    };
    let keda = |minimum| AutoscalerView {
        scaler_kind: ScalerKind::ScaledObject,
        ..autoscaler(minimum, 9)
    };
    let table = [
        (
            "the autoscaler is an HPA",
            autoscaler(Some(1), 9),
            "HorizontalPodAutoscaler: 4, record",
        ),
        (
            "the minimum is unset",
            autoscaler(None, 9),
            "HorizontalPodAutoscaler: 4, record",
        ),
        (
            "the minimum exceeds the current replicas",
            autoscaler(Some(5), 9),
            "HorizontalPodAutoscaler: 6, record",
        ),
        (
            "the autoscaler is a ScaledObject",
            keda(None),
            "ScaledObject: 4, record",
        ),
        (
            "the surge reaches the maximum",
            autoscaler(Some(1), 4),
            "HorizontalPodAutoscaler: 4, record",
        ),
    ];
    for (name, autoscaler, scale_action) in table {
        assert_eq!(
            with_autoscaler(autoscaler).words(),
            surge_started(scale_action),
            "{name}"
        );
    }
    let many = with_autoscaler(autoscaler(Some(1), 4)).with(|stage| {
        stage.request_eviction("b", 1);
        stage
            .protection
            .as_mut()
            .expect("protection should be set")
            .settings
            .surge_replicas = 2;
    });
    let actions = many.words().concat();
    assert!(
        actions.contains(&"HorizontalPodAutoscaler: 4, record".to_owned()),
        "no more than the maximum: {actions:?}"
    );
}

#[test]
fn hold_is_blocked_if_autoscaler_is_at_maximum_or_paused() {
    let blocked: Expected<'_> = &[&[
        "a-auid: Active HandoverBlocked",
        "event: EvictionHeld",
        "warning: HandoverBlocked",
    ]];
    check(vec![
        (
            "at the maximum",
            with_autoscaler(autoscaler(Some(1), 3)),
            blocked,
        ),
        (
            "paused",
            with_autoscaler(AutoscalerView {
                paused: true,
                ..autoscaler(Some(1), 9)
            }),
            blocked,
        ),
    ]);
}

#[test]
fn minimum_is_restored_before_replicas_are_scaled_down() {
    let served = |original| surged(original, 4).with_surge_pod("d", 3);
    let released = &["a-auid: Released HandedOver"];
    let scaled_down_and_released: Expected<'_> =
        &[&["web: scale to 3", "a-auid: Released HandedOver"]];
    let record_release = |stage: &mut Stage| {
        let scaler = stage
            .autoscaler
            .as_mut()
            .expect("the autoscaler should exist");
        scaler.minimum = Some(1);
        let record = scaler
            .surge
            .as_mut()
            .expect("the surge record should exist");
        (record.surge, record.awaited, record.released) = (0, Vec::new(), vec!["a-uid".into()]);
    };
    let make_other_pod_cheapest = |stage: &mut Stage| stage.values.extend([("b", i32::MIN)]);
    let lagging = |stage: &mut Stage| {
        record_release(stage);
        stage.holds[0].status.phase = Phase::Released;
        stage.holds[0].status.reason = "HandedOver".into();
        stage.holds[0].status.released_at = Some(stage.now);
    };
    let scaled_down = served(Some(1)).with(lagging).with(|stage| stage.scaled(3));
    let terminating = served(Some(1)).with(lagging).with(|stage| {
        stage.scaled(3);
        stage.pods[0].terminating = true;
    });
    let keda = |generated_minimum| {
        served(Some(1)).with(record_release).with(move |stage| {
            let scaler = stage
                .autoscaler
                .as_mut()
                .expect("the autoscaler should exist");
            scaler.scaler_kind = ScalerKind::ScaledObject;
            scaler.generated_minimum = Some(generated_minimum);
        })
    };
    check(vec![
        (
            "KEDA's autoscaler still has the raised minimum",
            keda(4),
            &[],
        ),
        (
            "KEDA's autoscaler has followed",
            keda(1),
            scaled_down_and_released,
        ),
        (
            "the minimum was one",
            served(Some(1)),
            &[&["HorizontalPodAutoscaler: 1, record"]],
        ),
        (
            "the minimum was unset",
            served(None),
            &[&["HorizontalPodAutoscaler: default, record"]],
        ),
        (
            "Belay scales down before it releases the hold",
            served(Some(1)).with(record_release),
            scaled_down_and_released,
        ),
        (
            "a scale-down would remove another pod",
            served(Some(1))
                .with(record_release)
                .with(make_other_pod_cheapest),
            &[released],
        ),
        (
            "already scaled down",
            served(Some(1))
                .with(record_release)
                .with(|stage| stage.scaled(3)),
            &[released],
        ),
        (
            "the autoscaler is lagging",
            served(Some(1)).with(lagging),
            &[&["web: scale to 3"]],
        ),
        ("the ReplicaSet is scaling down", scaled_down, &[]),
        (
            "the pod is terminating",
            terminating,
            &[&["HorizontalPodAutoscaler: no record"]],
        ),
    ]);
    let reason = |stage: &Stage| answer(stage).reason();
    assert_eq!(
        reason(&served(Some(1)).with(record_release)),
        "AwaitingTurn",
        "the webhook waits as well"
    );
    assert_eq!(
        reason(
            &served(Some(1))
                .with(record_release)
                .with(|stage| stage.scaled(3))
        ),
        "Released"
    );
    let under_load = served(Some(1))
        .with(record_release)
        .with(|stage| stage.scaled(5));
    assert_eq!(
        under_load.words(),
        [released.map(str::to_owned)],
        "the load needs more replicas: the client evicts the pod"
    );
}

#[test]
fn replicas_added_for_load_are_not_scaled_down() {
    let under_load = surged(Some(1), 6).with(|stage| drop(stage.pods.remove(0)));
    let under_load = under_load.with_surge_pod("d", 3);
    let actions = under_load.words().concat();
    assert!(
        actions.contains(&"HorizontalPodAutoscaler: 1, no record".to_owned()),
        "{actions:?}"
    );
    assert!(
        !actions.iter().any(|actions| actions.contains("scale to")),
        "{actions:?}"
    );
    let without_load = surged(Some(1), 4)
        .with(|stage| drop(stage.pods.remove(0)))
        .with_surge_pod("d", 3);
    assert!(
        without_load
            .words()
            .concat()
            .contains(&"web: scale to 3".to_owned()),
        "scaled down from the raised minimum"
    );
}

#[test]
fn reverted_minimum_is_raised_excluding_surge_pods() {
    let with_minimum = |minimum, replicas| {
        surged(Some(1), replicas).with(move |stage| {
            stage
                .autoscaler
                .as_mut()
                .expect("the autoscaler should exist")
                .minimum = Some(minimum);
        })
    };
    let autoscaler_action = |stage: Stage| {
        stage
            .words()
            .concat()
            .into_iter()
            .find(|word| word.starts_with("Horizontal"))
    };
    assert_eq!(
        autoscaler_action(with_minimum(1, 4)).as_deref(),
        Some("HorizontalPodAutoscaler: 4, record")
    );
    assert_eq!(
        autoscaler_action(with_minimum(2, 3)).as_deref(),
        Some("HorizontalPodAutoscaler: 4, record")
    );
    assert_eq!(
        autoscaler_action(with_minimum(6, 4)).as_deref(),
        Some("HorizontalPodAutoscaler: 7, record")
    );
}

#[test]
fn surge_on_former_scale_target_is_ended_first() {
    let autoscaler_added = Stage::surged(&["a"], 1)
        .apply_status_updates()
        .with(|stage| stage.autoscaler = Some(autoscaler(Some(1), 9)));
    let old_surge_ended: Expected<'_> = &[&[
        "a-auid: Active ReplacementNotCreated",
        "Deployment: 3, no record",
        "event: SurgeEnded",
    ]];
    let after_old_surge = autoscaler_added.clone().with(|stage| {
        let plan = stage.plan_with_live_read().sequences.concat();
        let Some(crate::action::Action::UpdateHold { status, .. }) = plan.first() else {
            panic!("{plan:?}")
        };
        stage.holds[0].status = status.clone();
        stage.deployment.surge = None;
        stage.scaled(3);
        stage.values.clear();
        stage.find("a").expect("pod a should exist").scale_down_mark = ScaleDownMark::Free;
    });
    let surge_started: Expected<'_> = &[&[
        "a-auid: Active AwaitingSurge",
        "HorizontalPodAutoscaler: 4, record",
        "event: HandoverStarted",
    ]];
    check(vec![
        (
            "autoscaler added during a surge",
            autoscaler_added.clone(),
            old_surge_ended,
        ),
        ("raised for the same pod", after_old_surge, surge_started),
    ]);
    let retargeted = surged(Some(1), 4).with(|stage| {
        let scaler = stage
            .autoscaler
            .as_mut()
            .expect("the autoscaler should exist");
        scaler
            .surge
            .as_mut()
            .expect("the surge record should exist")
            .workload = "another".into();
    });
    let record_action = |stage: Stage| {
        stage
            .words()
            .concat()
            .into_iter()
            .find(|word| word.contains("record"))
    };
    assert_eq!(
        record_action(autoscaler_added).as_deref(),
        Some("Deployment: 3, no record"),
        "an autoscaler was added"
    );
    assert_eq!(
        record_action(retargeted).as_deref(),
        Some("HorizontalPodAutoscaler: 1, no record"),
        "the HPA was retargeted"
    );
}

#[test]
fn spare_pod_at_maximum_releases_only_one_hold() {
    let stage = Stage::surged(&["a", "b"], 1)
        .with_surge_pod("d", 3)
        .with(|stage| {
            (stage.deployment.surge, stage.autoscaler) = (None, Some(autoscaler(Some(4), 4)));
            stage
                .holds
                .iter_mut()
                .for_each(|hold| hold.status.restarted_at = None);
        });
    let actions = crate::testing::describe_plan(&stage.plan()).concat();
    assert_eq!(
        actions
            .iter()
            .filter(|word| word.ends_with("HandedOver"))
            .count(),
        1,
        "{actions:?}"
    );
}
