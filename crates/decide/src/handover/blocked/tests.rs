use super::*;
use crate::action::Action;
use crate::handover::plan::Outlook;
use crate::policy::Mode;
use crate::testing::{NEW, Scene, after, pod, replica_set};
use crate::view::hold::HoldTrigger;

const NO_HELP: Outlook = Outlook { is_node_being_added: false, budgets_allow_eviction: true };

fn outcomes(scene: &Scene) -> Vec<Option<Outcome>> {
    scene.holds.iter().map(|hold| hold.status.outcome).collect()
}

/// Every pod is detached, and no node fits its replacement.
fn unschedulable(replicas: i32) -> Scene {
    let mut scene = Scene::crowded(Mode::Detach, replicas);
    scene.settle();
    for index in 0..replicas {
        let pod = scene.add_pod(&format!("new-{index}"));
        (pod.node, pod.unschedulable) = (None, true);
    }
    scene.settle();
    scene
}

#[test]
fn rejected_write_releases_the_pod_unless_the_policy_waits() {
    let table =
        [(OnBlocked::Release, 24, None), (OnBlocked::Release, 25, Some(Outcome::Failed)), (OnBlocked::Wait, 300, None)];
    for mode in [Mode::Restart, Mode::Scale, Mode::Detach] {
        for (on_blocked, second, expected) in table {
            let mut scene = Scene::crowded(mode, 1).with(|scene| scene.settings().on_blocked = on_blocked);
            for now in [after(0), after(second)] {
                scene.now = now;
                scene.apply(scene.plan_with(Some("frozen"), None));
                // The write failed.
                scene.named("a").hold_mark = None;
            }
            assert_eq!(outcomes(&scene), [expected], "{mode:?} {on_blocked:?} {second}");
            assert!(scene.holds[0].status.message.contains("frozen"), "{mode:?}");
        }
    }
}

#[test]
fn rejected_replacement_releases_the_pod_unless_a_terminating_pod_frees_the_quota() {
    for (has_terminating_pod, expected) in [(false, Some(Outcome::Failed)), (true, None)] {
        let mut scene = Scene::crowded(Mode::Detach, 1);
        scene.sets[0].failure = Some("exceeded quota".into());
        if has_terminating_pod {
            scene.add_pod("earlier").terminating = true;
        }
        scene.settle();
        assert_eq!(scene.plan().wake_at == Some(after(25)), expected.is_some());
        scene.now = after(25);
        scene.settle();
        assert_eq!(outcomes(&scene), [expected]);
        assert_eq!(scene.named("a").is_detached(), expected.is_none(), "a released pod is returned immediately");
    }
}

#[test]
fn unschedulable_replacement_releases_all_but_the_last_pod_if_nothing_can_help() {
    let (failed, waiting) = (Some(Outcome::Failed), None);
    let table = [
        (59, NO_HELP, [waiting; 3]),
        (60, NO_HELP, [failed, failed, waiting]),
        (60, Outlook { is_node_being_added: true, ..NO_HELP }, [waiting; 3]),
        (60, Outlook { budgets_allow_eviction: false, ..NO_HELP }, [waiting; 3]),
    ];
    for (second, outlook, expected) in table {
        let mut scene = unschedulable(3).with(|scene| scene.now = after(second));
        assert_eq!(scene.plan().needs_outlook.is_some(), second >= 60);
        scene.settle_with(None, Some(outlook));
        assert_eq!(outcomes(&scene), expected, "{second} {outlook:?}");
    }
}

#[test]
fn last_pod_is_released_once_another_pod_is_available() {
    let mut scene = unschedulable(3).with(|scene| scene.now = after(60));
    scene.settle_with(None, Some(NO_HELP));
    let replacement = scene.named("new-1");
    (replacement.node, replacement.ready_since) = (Some("node-2".into()), Some(after(60)));
    scene.settle_with(None, Some(NO_HELP));
    assert_eq!(outcomes(&scene)[2], Some(Outcome::Failed));
}

#[test]
fn surge_ends_with_its_failed_hold_so_that_the_budget_allows_the_eviction() {
    ensure_surge_ends(60, NO_HELP, Outcome::Failed);
    ensure_surge_ends(600, Outlook { is_node_being_added: true, ..NO_HELP }, Outcome::Expired);
}

fn ensure_surge_ends(second: i64, outlook: Outlook, outcome: Outcome) {
    let written = |actions: Vec<Action>| {
        actions
            .into_iter()
            .find_map(|it| if let Action::Surge { number, record, .. } = it { Some((number, record)) } else { None })
    };
    let mut scene = Scene::crowded(Mode::Scale, 2).with(|scene| scene.holds.truncate(1));
    scene.deployment.surge = written(scene.apply(scene.plan())).unwrap().1;
    scene.scale_to(3);
    let surge_pod = scene.add_pod("surge");
    (surge_pod.node, surge_pod.unschedulable) = (None, true);
    scene.now = after(60);
    assert_eq!(scene.plan().needs_outlook.map(|query| query.surge_replicas), Some(1));
    scene.now = after(second);
    assert_eq!(written(scene.settle_with(None, Some(outlook))), Some((Some(2), None)));
    assert_eq!(outcomes(&scene), [Some(outcome)]);
}

#[test]
fn hold_without_an_eviction_request_keeps_waiting() {
    let mut scene = unschedulable(2).with(|scene| scene.now = after(60));
    scene.holds.iter_mut().for_each(|hold| hold.spec.trigger = HoldTrigger::NodeRemoval);
    scene.settle_with(None, Some(NO_HELP));
    assert_eq!(outcomes(&scene), [None, None]);
}

#[test]
fn failed_rollout_releases_the_pod_that_waits_for_it() {
    for mode in [Mode::Restart, Mode::Scale] {
        let mut scene = Scene::crowded(mode, 1);
        scene.sets.push(replica_set(NEW, 2, None));
        scene.pods.push(PodView { ready_since: None, ..pod("new", NEW, "node-2") });
        (scene.deployment.revision, scene.deployment.status.replicas) = (Some(2), 2);
        scene.settle();
        assert_eq!(outcomes(&scene), [None], "{mode:?}");
        scene.deployment.has_failed_rollout = true;
        scene.settle();
        assert_eq!(outcomes(&scene), [Some(Outcome::Failed)], "{mode:?}");
    }
}
