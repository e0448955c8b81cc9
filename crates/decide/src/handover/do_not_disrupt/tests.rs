use super::*;
use crate::drain::{DEFAULT_ABANDON_AFTER, ends_at};
use crate::policy::{Mode, OnBlocked};
use crate::testing::{START, Scene, after, describe_plan};
use crate::view::hold::HoldTrigger;

const KARPENTER: &str = "system:serviceaccount:karpenter:karpenter";

/// The age of the pods when their eviction is requested.
const AGE: i64 = 1000;

fn evicted_by(evictor: &str, mode: Mode, replicas: i32) -> Scene {
    let mut scene = Scene::crowded(mode, replicas);
    scene.settings().on_blocked = OnBlocked::Wait;
    for (pod, hold) in scene.pods.iter_mut().zip(&mut scene.holds) {
        let start_second = saturating_seconds(START.as_second() - AGE);
        pod.do_not_disrupt = Some(DoNotDisruptMark {
            start_second,
            seconds: None,
        });
        evictor.clone_into(&mut hold.spec.evictor);
    }
    scene
}

/// Reconciles at this second. Returns the second at which each pod's annotation expires.
fn expiries(scene: &mut Scene, second: i64) -> Vec<Option<i64>> {
    scene.now = after(second);
    scene.settle();
    let expiry = |pod: &PodView| Some(i64::from(pod.do_not_disrupt?.seconds?.get()) - AGE);
    scene
        .pods
        .iter()
        .take(scene.holds.len())
        .map(expiry)
        .collect()
}

#[test]
fn only_a_pod_that_is_detached_for_karpenter_is_annotated() {
    let karpenter = |mode, replicas| evicted_by(KARPENTER, mode, replicas);
    let by_taint =
        |scene: &mut Scene| scene.holds[0].spec.tainted_by = Some(&crate::evictors::KARPENTER);
    let unrequested = |scene: &mut Scene| scene.holds[0].spec.trigger = HoldTrigger::NodeRemoval;
    let table = [
        ("Karpenter", karpenter(Mode::Detach, 1), vec![Some(60)]),
        (
            "managed Karpenter",
            evicted_by("unknown", Mode::Detach, 1).with(by_taint),
            vec![Some(60)],
        ),
        (
            "queued",
            karpenter(Mode::Detach, 2).with(|it| it.settings().max_detached_pods = 1),
            vec![Some(60), None],
        ),
        (
            "not ready",
            karpenter(Mode::Detach, 1).with(|it| it.victim().ready_since = None),
            vec![None],
        ),
        (
            "another client",
            evicted_by("drainer", Mode::Detach, 1),
            vec![None],
        ),
        ("another method", karpenter(Mode::Restart, 1), vec![None]),
        (
            "no request",
            karpenter(Mode::Detach, 1).with(unrequested),
            vec![None],
        ),
        (
            "a user's annotation",
            karpenter(Mode::Detach, 1).with(|it| it.victim().do_not_disrupt = None),
            vec![None],
        ),
    ];
    for (name, mut scene, expected) in table {
        assert_eq!(expiries(&mut scene, 0), expected, "{name}");
    }
}

#[test]
fn annotation_precedes_the_detachment() {
    let plan = describe_plan(&evicted_by(KARPENTER, Mode::Detach, 1).plan());
    assert_eq!(
        (&*plan[0][0], &*plan[1][2]),
        ("a: do-not-disrupt Some(1060)", "a: detach")
    );
}

#[test]
fn lease_is_renewed_until_the_deadline_and_silence_does_not_end_the_drain() {
    let mut scene = evicted_by(KARPENTER, Mode::Detach, 1);
    expiries(&mut scene, 0);
    let replacement = scene.add_pod("x");
    (replacement.node, replacement.unschedulable) = (None, true);
    assert_eq!(scene.plan().wake_at, Some(after(30)));
    for (second, expected) in [
        (29, Some(60)),
        (30, Some(90)),
        (500, Some(560)),
        (550, Some(600)),
        (600, None),
    ] {
        assert_eq!(expiries(&mut scene, second), [expected], "second {second}");
    }
    assert_eq!(scene.summary(), ["Expired detached"]);
    assert!(
        ends_at(&scene.holds[0], DEFAULT_ABANDON_AFTER) > after(600 + 360),
        "the next request would be held again"
    );
}

#[test]
fn notice_period_shortens_the_lease() {
    let mut scene = evicted_by(KARPENTER, Mode::Detach, 1);
    expiries(&mut scene, 0);
    scene.holds[0].spec.deadline = after(20);
    assert_eq!(expiries(&mut scene, 5), [Some(20)]);
}

#[test]
fn pod_that_is_handed_over_keeps_the_annotation_until_belay_evicts_it() {
    let mut scene = evicted_by(KARPENTER, Mode::Detach, 1);
    expiries(&mut scene, 0);
    scene.add_pod("x").ready_since = Some(START);
    assert_eq!(
        (expiries(&mut scene, 40), scene.summary()),
        (vec![Some(60)], vec!["HandedOver evicted".to_owned()])
    );
    // A budget or a busy rule has denied that eviction.
    (scene.victim().terminating, scene.now) = (false, after(60));
    assert!(
        describe_plan(&scene.plan())
            .concat()
            .contains(&"a: do-not-disrupt None".to_owned())
    );
}
