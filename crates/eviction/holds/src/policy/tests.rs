use super::*;
use crate::testing::deployment;
use crate::view::surge::{self, SurgeRecord};
use crate::view::{IntOrPercent, ObjectRef, ScalerKind, Strategy, WorkloadKind};
use belay_testing::START;

type Case<'a> = (
    &'a str,
    Option<&'a str>,
    &'a [&'a PolicyView],
    bool,
    Option<Source>,
);

fn with_mode(mode: Mode) -> Settings {
    Settings {
        mode,
        ..Settings::default()
    }
}

fn policy(name: &str, created: i64, by_name: bool) -> PolicyView {
    PolicyView {
        namespace: "shop".into(),
        name: name.into(),
        created,
        by_name,
        settings: Settings::default(),
    }
}

#[test]
fn most_specific_source_takes_precedence() {
    let (covered, uncovered) = (true, false);
    let one = policy("one", 1, true);
    let table: &[Case<'_>] = &[
        ("no source", None, &[], uncovered, None),
        (
            "a policy",
            None,
            &[&one],
            uncovered,
            Some(Source::Policy("one".into())),
        ),
        (
            "a policy before the default",
            None,
            &[&one],
            covered,
            Some(Source::Policy("one".into())),
        ),
        ("Off beats a policy", Some("Off"), &[&one], covered, None),
        ("Off beats the default", Some("off"), &[], covered, None),
        (
            "the annotation alone opts in",
            Some("Restart"),
            &[],
            uncovered,
            Some(Source::Annotation),
        ),
        (
            "an unknown value opts nothing in",
            Some("yes"),
            &[],
            uncovered,
            None,
        ),
        (
            "an unknown value opts nothing out",
            Some("yes"),
            &[&one],
            uncovered,
            Some(Source::Policy("one".into())),
        ),
        (
            "the default in its namespace",
            None,
            &[],
            covered,
            Some(Source::Default),
        ),
        ("the default elsewhere", None, &[], uncovered, None),
        (
            "an unknown value can be a mistyped opt-out",
            Some("false"),
            &[],
            covered,
            None,
        ),
    ];
    for (name, annotation, policies, is_covered, expected) in table {
        let mut target = deployment("shop", "web");
        target.handover = annotation.map(str::to_owned);
        let source = protection(&target, policies, &Settings::default(), *is_covered, None)
            .map(|protection| protection.source);
        assert_eq!(source, *expected, "{name}");
    }
}

#[test]
fn second_copy_of_a_pod_with_data_needs_its_owner() {
    struct Consent<'a> {
        name: &'a str,
        annotation: Option<&'a str>,
        policies: &'a [&'a PolicyView],
        is_given: bool,
    }
    let default = Settings::default();
    let selector = policy("selector", 1, false);
    let target_ref = policy("target", 1, true);
    let consents = [
        Consent {
            name: "the default policy",
            annotation: None,
            policies: &[],
            is_given: false,
        },
        Consent {
            name: "a selector",
            annotation: None,
            policies: &[&selector],
            is_given: false,
        },
        Consent {
            name: "a selector and a mistyped annotation",
            annotation: Some("yes"),
            policies: &[&selector],
            is_given: false,
        },
        Consent {
            name: "a selector and the annotation",
            annotation: Some("Auto"),
            policies: &[&selector],
            is_given: true,
        },
        Consent {
            name: "a targetRef",
            annotation: None,
            policies: &[&target_ref],
            is_given: true,
        },
    ];

    let mut store = deployment("shop", "db");
    store.template.is_data_store = true;
    let mut writer = deployment("shop", "git");
    writer.template.has_writable_volume = true;

    for (mut target, reason) in [
        (store, Unsupported::DataStore),
        (writer, Unsupported::WritableVolume),
    ] {
        for consent in &consents {
            target.handover = consent.annotation.map(str::to_owned);
            let protection = protection(&target, consent.policies, &default, true, None).unwrap();
            let refusal = supported(&target, &protection.settings, None, None).err();
            let expected = (!consent.is_given).then_some(reason);
            assert_eq!(refusal, expected, "{}", consent.name);
        }
    }
}

#[test]
fn replicas_that_already_share_a_volume_need_no_consent() {
    let mut target = deployment("shop", "web");
    target.replicas = 2;
    target.template.has_writable_volume = true;
    assert_eq!(check_second_copy(&target), Ok(()));

    target.template.is_data_store = true;
    assert_eq!(check_second_copy(&target), Err(Unsupported::DataStore));
}

#[test]
fn policy_precedence_is_target_ref_then_age_then_name() {
    let (selector, young, old, twin) = (
        policy("a", 1, false),
        policy("b", 9, true),
        policy("z", 5, true),
        policy("y", 5, true),
    );
    assert_eq!(
        effective_policy(&[&selector, &young, &old, &twin]).map(|policy| policy.name.as_str()),
        Some("y")
    );
    assert_eq!(
        effective_policy(&[&selector, &young]).map(|policy| policy.name.as_str()),
        Some("b")
    );
    assert_eq!(effective_policy(&[]), None);
}

#[test]
fn restart_requires_one_replica_and_a_lossless_strategy() {
    let surging = Strategy::RollingUpdate {
        max_surge: IntOrPercent::Int(1),
        max_unavailable: IntOrPercent::Int(0),
    };
    let lossy = Strategy::RollingUpdate {
        max_surge: IntOrPercent::Int(0),
        max_unavailable: IntOrPercent::Int(1),
    };
    let table = [
        ("one replica that surges", 1, false, surging, Ok(())),
        (
            "one replica, Recreate",
            1,
            false,
            Strategy::Recreate,
            Ok(()),
        ),
        ("paused", 1, true, surging, Err(Unsupported::Paused)),
        (
            "zero replicas",
            0,
            false,
            surging,
            Err(Unsupported::ZeroReplicas),
        ),
        (
            "three replicas",
            3,
            false,
            surging,
            Err(Unsupported::MoreThanOneReplica(3)),
        ),
        (
            "a lossy strategy",
            1,
            false,
            lossy,
            Err(Unsupported::LossyStrategy),
        ),
    ];
    for (name, replicas, paused, strategy, expected) in table {
        let target = DeploymentView {
            replicas,
            paused,
            strategy,
            ..deployment("shop", "web")
        };
        assert_eq!(
            supported(&target, &with_mode(Mode::Restart), None, None),
            expected,
            "{name}"
        );
    }
}

#[test]
fn scale_requires_autoscaler_headroom_unless_already_surged() {
    let autoscaler = |surge: Option<SurgeRecord>, paused| AutoscalerView {
        scaler_kind: ScalerKind::HorizontalPodAutoscaler,
        object: ObjectRef {
            namespace: "shop".into(),
            name: "web".into(),
            uid: "h".into(),
            resource_version: "1".into(),
        },
        target: "web".into(),
        minimum: Some(3),
        generated_minimum: None,
        maximum: 4,
        paused,
        surge,
    };
    let target = |replicas| DeploymentView {
        replicas,
        ..deployment("shop", "web")
    };
    let surge_record = |workload: &str, surge: i32| {
        let text = format!(
            r#"{{"workload": "{workload}", "original": 3, "base": 3, "floor": 3, "surge": {surge}, "since": "{START}"}}"#
        );
        surge::parse(Some(&text))
    };
    let workload_uid = target(4).uid;
    let at_maximum = Err(Unsupported::AutoscalerAtMaximum(4));
    let table = [
        ("below the maximum", 3, autoscaler(None, false), Ok(())),
        ("at the maximum", 4, autoscaler(None, false), at_maximum),
        (
            "paused",
            3,
            autoscaler(None, true),
            Err(Unsupported::AutoscalerPaused),
        ),
        (
            "the workload's surge",
            4,
            autoscaler(surge_record(&workload_uid, 1), false),
            Ok(()),
        ),
        (
            "the workload's surge, minimum already restored",
            4,
            autoscaler(surge_record(&workload_uid, 0), false),
            Ok(()),
        ),
        (
            "another workload's surge",
            4,
            autoscaler(surge_record("other", 1), false),
            at_maximum,
        ),
    ];
    for (name, replicas, autoscaler, expected) in table {
        assert_eq!(
            supported(
                &target(replicas),
                &with_mode(Mode::Scale),
                Some(&autoscaler),
                None
            ),
            expected,
            "{name}"
        );
    }
}

#[test]
fn restart_ignores_surge_replicas() {
    let strategy = Strategy::RollingUpdate {
        max_surge: IntOrPercent::Int(1),
        max_unavailable: IntOrPercent::Int(0),
    };
    let surge = |base, surge| SurgeRecord {
        workload: "web-uid".into(),
        original: Some(base),
        base,
        floor: 1,
        surge,
        awaited: Vec::new(),
        released: Vec::new(),
        since: START,
        renewed: false,
        revision: None,
    };
    let foreign_surge = SurgeRecord {
        workload: "other".into(),
        ..surge(1, 1)
    };
    let table = [
        ("raised from one", 2, Some(surge(1, 1)), Ok(())),
        (
            "raised from two",
            3,
            Some(surge(2, 1)),
            Err(Unsupported::MoreThanOneReplica(2)),
        ),
        (
            "changed by another client",
            3,
            Some(surge(1, 1)),
            Err(Unsupported::MoreThanOneReplica(3)),
        ),
        (
            "already restored",
            2,
            Some(surge(1, 0)),
            Err(Unsupported::MoreThanOneReplica(2)),
        ),
        (
            "another workload's surge",
            2,
            Some(foreign_surge),
            Err(Unsupported::MoreThanOneReplica(2)),
        ),
        ("no surge", 2, None, Err(Unsupported::MoreThanOneReplica(2))),
    ];
    for (name, replicas, surge, expected) in table {
        let target = DeploymentView {
            surge,
            replicas,
            strategy,
            ..deployment("shop", "web")
        };
        assert_eq!(
            supported(&target, &with_mode(Mode::Restart), None, None),
            expected,
            "{name}"
        );
    }
}

#[test]
fn evictors_match_exactly_or_by_prefix() {
    let patterns = [
        "system:serviceaccount:kube-system:vpa-updater".to_owned(),
        "argo-*".to_owned(),
    ];
    assert!(evictor_matches(
        &patterns,
        "system:serviceaccount:kube-system:vpa-updater"
    ));
    assert!(evictor_matches(&patterns, "argo-rollouts"));
    assert!(!evictor_matches(
        &patterns,
        "system:serviceaccount:kube-system:vpa"
    ));
    assert!(!evictor_matches(&[], "anybody"));
}

#[test]
fn auto_selects_the_mode_from_the_replica_count() {
    let auto = Settings {
        is_auto: true,
        ..Settings::default()
    };
    let table = [
        (
            Some("auto"),
            &Settings::default(),
            1,
            WorkloadKind::Deployment,
            Mode::Detach,
        ),
        (
            Some("Auto"),
            &Settings::default(),
            2,
            WorkloadKind::Deployment,
            Mode::Detach,
        ),
        (
            Some("Auto"),
            &Settings::default(),
            1,
            WorkloadKind::Rollout,
            Mode::Scale,
        ),
        (None, &auto, 2, WorkloadKind::Deployment, Mode::Detach),
        (
            Some("Restart"),
            &auto,
            2,
            WorkloadKind::Deployment,
            Mode::Restart,
        ),
    ];
    for (annotation, default, replicas, kind, expected) in table {
        let handover = annotation.map(str::to_owned);
        let workload = DeploymentView {
            kind,
            handover,
            replicas,
            ..deployment("shop", "web")
        };
        let mode = protection(&workload, &[], default, true, None)
            .map(|protection| protection.settings.mode);
        assert_eq!(mode, Some(expected), "{annotation:?} {replicas} {kind:?}");
    }
}

#[test]
fn workload_with_an_affinity_to_itself_is_unsupported_unless_the_policy_waits() {
    let mut workload = deployment("shop", "web");
    workload.template.has_self_affinity = true;
    for mode in [Mode::Restart, Mode::Scale, Mode::Detach] {
        for (on_blocked, expected) in [
            (OnBlocked::Release, Err(Unsupported::SelfAffinity)),
            (OnBlocked::Wait, Ok(())),
        ] {
            assert_eq!(
                supported(
                    &workload,
                    &Settings {
                        on_blocked,
                        ..with_mode(mode)
                    },
                    None,
                    None
                ),
                expected,
                "{mode:?}"
            );
        }
    }
    workload.strategy = Strategy::Recreate;
    assert_eq!(
        supported(&workload, &with_mode(Mode::Restart), None, None),
        Ok(())
    );
}

#[test]
fn workload_whose_replacement_cannot_start_is_unsupported_unless_it_uses_recreate() {
    for mode in [Mode::Restart, Mode::Scale] {
        let mut workload = deployment("shop", "web");
        assert_eq!(
            supported(&workload, &with_mode(mode), None, Some("data")),
            Err(Unsupported::ReadWriteOnceVolume)
        );
        workload.template.is_pinned_to_node = true;
        assert_eq!(
            supported(&workload, &with_mode(mode), None, None),
            Err(Unsupported::PinnedToNode)
        );
        workload.strategy = Strategy::Recreate;
        assert_eq!(
            supported(&workload, &with_mode(Mode::Restart), None, Some("data")),
            Ok(())
        );
    }
}

#[test]
fn auto_detaches_unless_that_is_disabled_or_cannot_work() {
    use Mode::{Detach, Restart, Scale};
    type Change = fn(&mut DeploymentView);
    let lossy: Change = |workload| {
        workload.strategy = Strategy::RollingUpdate {
            max_surge: IntOrPercent::Int(0),
            max_unavailable: IntOrPercent::Int(1),
        };
    };
    let table: [(Change, &[Mode], Mode, &str); 11] = [
        (|_| {}, &[], Detach, "Preferred"),
        (|_| {}, &[Detach], Restart, "ReplicaCount"),
        (|workload| workload.paused = true, &[], Detach, "Paused"),
        (
            |workload| workload.has_failed_rollout = true,
            &[],
            Detach,
            "RolloutFailed",
        ),
        (lossy, &[], Detach, "LossyStrategy"),
        (lossy, &[Detach], Scale, "LossyStrategy"),
        (lossy, &[Detach, Scale], Restart, "ReplicaCount"),
        (|_| {}, &[Restart], Detach, "RestartDisabled"),
        (
            |workload| workload.replicas = 3,
            &[Scale],
            Detach,
            "ScaleDisabled",
        ),
        (
            |workload| workload.strategy = Strategy::Recreate,
            &[],
            Restart,
            "ReplicaCount",
        ),
        (
            |workload| workload.kind = WorkloadKind::Rollout,
            &[],
            Scale,
            "ReplicaCount",
        ),
    ];
    for (row, (change, disabled, mode, reason)) in table.into_iter().enumerate() {
        let mut workload = DeploymentView {
            handover: Some("Auto".into()),
            ..deployment("shop", "web")
        };
        change(&mut workload);
        let default = Settings {
            disabled: disabled.to_vec(),
            ..Settings::default()
        };
        let settings = protection(&workload, &[], &default, false, None)
            .unwrap()
            .settings;
        assert_eq!(
            (settings.mode, settings.method_reason()),
            (mode, reason),
            "row {row}"
        );
    }
}
