//! Tests for hints that other clients set, change or remove, and for the removal of Belay's hints.

use super::*;

#[test]
fn removed_hint_is_restored() {
    for name in [
        SAFE_TO_EVICT,
        DO_NOT_DISRUPT,
        PREFER_NO_EVICTION,
        BUSY_SINCE,
    ] {
        let mut scene = Scene::busy_for(60).with(|scene| scene.external_write(&key(name), None));
        assert_eq!(
            format_plan(&scene.plan()),
            [["w: patch"]],
            "{name}, without an Event"
        );
        scene.settle();
        assert_eq!(scene.marks(), busy("2026-11-30T13:59:00Z"), "{name}");
    }
    let mut scene =
        Scene::busy_for(60).with(|scene| scene.external_write(&Key::label(BUSY_LABEL), None));
    scene.settle();
    assert_eq!(scene.marks(), busy("2026-11-30T13:59:00Z"));
    // If all hints are removed together, one patch restores them.
    let mut scene = Scene::busy_for(60).with(|scene| {
        scene.pod.marks.clear();
        bump(&mut scene.pod);
    });
    assert_eq!(format_plan(&scene.reconcile_once()), [["w: patch"]]);
    assert_eq!(scene.marks(), busy("2026-11-30T13:59:00Z"));
}

#[test]
fn third_removal_within_an_hour_yields_key_with_event() {
    let mut scene = Scene::busy_for(60);
    for (second, expected) in [
        (0, vec!["w: patch"]),
        (10, vec!["w: patch"]),
        (20, vec!["w: patch", "warning: HintConflict"]),
    ] {
        scene = scene.at(second);
        scene.external_write(&key(DO_NOT_DISRUPT), None);
        let plan = scene.reconcile_once();
        assert_eq!(format_plan(&plan), [expected]);
        assert_eq!(plan.yielded, usize::from(second == 20));
        assert_quiet(&scene);
    }
    assert!(scene.record().is_given_up(&key(DO_NOT_DISRUPT)));
    // The key is given up permanently.
    for phase in ["Idle", "Busy", "Idle"] {
        scene.set_owner_phase(phase);
        scene.settle();
        scene.now += SignedDuration::from_secs(86_400);
        scene.memory = None;
        scene.settle();
        assert_eq!(scene.mark(&key(DO_NOT_DISRUPT)), None, "{phase}");
    }
}

/// Another client updates the pod constantly, so Belay's patches conflict.
#[test]
fn removal_counts_once_if_restore_fails() {
    let mut scene =
        Scene::busy_for(60).with(|scene| scene.external_write(&key(DO_NOT_DISRUPT), None));
    for _ in 0..10 {
        let plan = scene.plan();
        assert_eq!(
            format_plan(&plan),
            [["w: patch"]],
            "the key is restored, not given up"
        );
        let before = scene.memory.take();
        scene.memory = plan
            .memory
            .and_then(|memory| memory.after_failed_patch(before.as_ref()));
        assert_eq!(scene.memory, before);
        bump(&mut scene.pod);
    }
    // Other observations are retained, and the memory of a previous pod is discarded.
    scene.set_owner_phase("Idle");
    let memory = scene.plan().memory.expect("a debounce");
    assert_eq!(
        memory
            .clone()
            .after_failed_patch(None)
            .and_then(|memory| memory.idle_since),
        Some(scene.now)
    );
    let other = Scene::busy_for(60).with(|scene| {
        scene.pod.uid = "pod-0".into();
        scene.external_write(&key(DO_NOT_DISRUPT), None);
        scene.reconcile_once();
    });
    assert_eq!(
        memory.clone().after_failed_patch(other.memory.as_ref()),
        memory.after_failed_patch(None)
    );
}

#[test]
fn infrequent_removals_are_always_restored() {
    let mut scene =
        Scene::new("Busy").with(|scene| scene.rule.max_busy = SignedDuration::from_hours(100));
    scene.settle();
    for round in 0..50 {
        scene = scene.at(1801 * round);
        scene.external_write(&key(DO_NOT_DISRUPT), None);
        scene.settle();
        assert_eq!(scene.mark(&key(DO_NOT_DISRUPT)), Some("true"), "{round}");
    }
}

#[test]
fn changed_hint_is_yielded_with_one_event() {
    let mut scene =
        Scene::busy_for(60).with(|scene| scene.external_write(&key(SAFE_TO_EVICT), Some("true")));
    let plan = scene.reconcile_once();
    assert_eq!(format_plan(&plan), [["w: patch", "warning: HintConflict"]]);
    assert_eq!(plan.yielded, 1);
    let Some(Action::Event(event)) = plan.sequences[0].last() else {
        panic!("{plan:?}")
    };
    assert_eq!(
        event.note,
        "Stopped managing cluster-autoscaler.kubernetes.io/safe-to-evict on this pod because another client changed \
         it or keeps removing it. If this is not intended, check for a controller or GitOps tool that modifies it."
    );
    assert_eq!(scene.mark(&key(SAFE_TO_EVICT)), Some("true"));
    assert_quiet(&scene);
    // The key stays yielded when the pod's state changes.
    scene.set_owner_phase("Idle");
    scene.reconcile_once();
    let mut scene = scene.at(60);
    scene.settle();
    scene.external_write(&key(SAFE_TO_EVICT), Some("false"));
    assert_quiet(&scene);
    // Once the other client removes the key, Belay manages it again.
    scene.external_write(&key(SAFE_TO_EVICT), None);
    scene.settle();
    assert_eq!(scene.marks(), FREE);
}

#[test]
fn existing_values_are_never_modified() {
    let mut scene = Scene::new("Busy");
    scene.rule.hints = all_hints();
    for (key, value) in [
        (key(SAFE_TO_EVICT), "true"),
        (key(DO_NOT_DISRUPT), "1h"),
        (key(DELETION_COST), "-5"),
        (Key::label(BUSY_LABEL), "maybe"),
    ] {
        scene.external_write(&key, Some(value));
    }
    let foreign_values = scene.pod.marks.clone();
    for phase in ["Busy", "Idle", "Done", "Busy"] {
        scene.set_owner_phase(phase);
        scene.settle();
        scene.now += SignedDuration::from_secs(100);
        scene.settle();
        for (key, value) in &foreign_values {
            assert_eq!(scene.mark(key), Some(&**value), "{phase} {key}");
        }
        assert!(
            scene
                .record()
                .keys()
                .all(|key| !foreign_values.contains_key(key)),
            "{phase}"
        );
    }
}

/// If the record is removed, the current values belong to another client.
#[test]
fn values_without_record_are_foreign() {
    for junk in [None, Some("junk"), Some("[]")] {
        let mut scene = Scene::busy_for(60).with(|scene| {
            scene.pod.managed = junk.map(Into::into);
            scene.set_owner_phase("Idle");
        });
        let before = scene.marks();
        scene.settle();
        let mut scene = scene.at(100);
        scene.settle();
        assert_eq!(scene.marks(), before, "{junk:?}");
        assert_eq!(scene.pod.managed.as_deref(), junk);
    }
}

#[test]
fn unselected_pod_loses_only_belays_hints() {
    let mut scene = Scene::busy_for(60);
    scene.external_write(&key("example.com/theirs"), Some("x"));
    scene.external_write(&key(SAFE_TO_EVICT), Some("changed"));
    scene.external_write(&key(PREFER_NO_EVICTION), None);
    // Other parts of Belay share the record.
    let mut record = scene.record();
    record.insert(key("example.com/of-another-part"), "y".into());
    scene.pod.managed = record.render().map(Into::into);
    let object = ObjectRef {
        namespace: "ci".into(),
        name: "w".into(),
        uid: "pod-1".into(),
        resource_version: scene.pod.resource_version.to_string(),
    };
    let Some(Action::PatchPod { pod, changes }) = remove_hints(
        &object,
        scene.pod.managed.as_deref(),
        &scene.pod.marks,
        false,
    ) else {
        panic!("expected a patch");
    };
    assert_eq!(pod, object);
    let removed_keys = [key(BUSY_SINCE), key(DO_NOT_DISRUPT), Key::label(BUSY_LABEL)];
    let mut expected: BTreeMap<_, _> = removed_keys.into_iter().map(|key| (key, None)).collect();
    expected.insert(
        key(MANAGED_ANNOTATION),
        Some(r#"{"example.com/of-another-part":"y"}"#.to_owned()),
    );
    assert_eq!(changes, expected);
    patch(&mut scene.pod, &changes);
    assert_eq!(
        remove_hints(
            &object,
            scene.pod.managed.as_deref(),
            &scene.pod.marks,
            false
        ),
        None,
        "no second patch"
    );
}

#[test]
fn empty_record_is_removed() {
    let object = |scene: &Scene| ObjectRef {
        namespace: "ci".into(),
        name: "w".into(),
        uid: "pod-1".into(),
        resource_version: scene.pod.resource_version.to_string(),
    };
    // Keys that were given up are also dropped from the record.
    let mut scene = Scene::busy_for(60);
    for second in 0..3 {
        scene = scene.at(second);
        scene.external_write(&key(DO_NOT_DISRUPT), None);
        scene.reconcile_once();
    }
    let removal_patch = |scene: &Scene| {
        remove_hints(
            &object(scene),
            scene.pod.managed.as_deref(),
            &scene.pod.marks,
            false,
        )
    };
    let Some(Action::PatchPod { changes, .. }) = removal_patch(&scene) else {
        panic!("expected a patch")
    };
    patch(&mut scene.pod, &changes);
    assert_eq!(
        (scene.marks(), scene.pod.managed.clone()),
        (Vec::new(), None)
    );
    assert_eq!(removal_patch(&scene), None);
    // Unrecorded values and an invalid record are not modified.
    let foreign = Scene::new("Idle").with(|scene| {
        scene.external_write(&key(SAFE_TO_EVICT), Some("true"));
        scene.pod.managed = Some("junk".into());
    });
    assert_eq!(removal_patch(&foreign), None);
}
