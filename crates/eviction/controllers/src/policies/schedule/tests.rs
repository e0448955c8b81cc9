use belay_holds::policy::Settings;

use super::*;

fn subject() -> Subject {
    let protection = Protection {
        source: Source::Policy("web".into()),
        settings: Settings::default(),
    };
    Subject {
        uid: "1".into(),
        generation: 1,
        autoscaler_uid: None,
        protection,
        methods: vec![Mode::Restart],
    }
}

/// Performs the check that is due, and returns the workload's name.
fn check(schedule: &mut Schedule, attempt: Attempt, now: Instant) -> Option<String> {
    let (key, subject) = schedule.next(now)?;
    schedule.record(&key, &subject, attempt, true, now);
    Some(key.name.into())
}

fn accepted(now: Instant) -> Schedule {
    let mut schedule = Schedule::default();
    schedule.update("shop", vec![("web".into(), subject())], now);
    check(&mut schedule, Attempt::Finished(Writes::Accepted), now).unwrap();
    schedule
}

#[test]
fn change_makes_a_check_due_and_only_another_method_or_object_discards_the_result() {
    type Change = fn(&mut Subject);
    let table: [(&str, Change, bool, bool); 6] = [
        ("unchanged", |_| {}, false, true),
        ("new spec", |it| it.generation += 1, true, true),
        (
            "new field manager",
            |it| it.protection.settings.field_manager = Some("flux".into()),
            true,
            true,
        ),
        ("unsupported", |it| it.methods.clear(), false, true),
        (
            "another method",
            |it| it.protection.settings.mode = Mode::Scale,
            true,
            false,
        ),
        ("recreated", |it| it.uid = "2".into(), true, false),
    ];
    let start = Instant::now();
    for (name, change, is_due, has_result) in table {
        let (mut schedule, mut next) = (accepted(start), subject());
        change(&mut next);
        schedule.update("shop", vec![("web".into(), next)], start);
        assert_eq!(schedule.next(start).is_some(), is_due, "{name}");
        assert_eq!(
            schedule.results("shop").contains_key("web"),
            has_result,
            "{name}"
        );
    }
}

#[test]
fn repeated_checks_are_limited_and_do_not_delay_a_new_policy() {
    let (mut schedule, start) = (Schedule::default(), Instant::now());
    let run = |schedule: &mut Schedule, now| {
        std::iter::from_fn(|| check(schedule, Attempt::Finished(Writes::Accepted), now))
            .collect::<Vec<_>>()
    };
    schedule.update(
        "shop",
        ["a", "b", "c"].map(|name| (name.into(), subject())).into(),
        start,
    );
    assert_eq!(run(&mut schedule, start), ["a", "b", "c"]);
    assert_eq!(run(&mut schedule, start + RECHECK_REJECTED), [""; 0]);
    let later = start + RECHECK_ACCEPTED + REPEAT_INTERVAL;
    schedule.update("other", vec![("new".into(), subject())], later);
    assert_eq!(run(&mut schedule, later), ["new", "a"]);
    assert_eq!(run(&mut schedule, later + REPEAT_INTERVAL), ["b"]);
}

#[test]
fn result_outlasts_a_handover_and_brief_failures() {
    let start = Instant::now();
    let (mut schedule, due) = (accepted(start), start + RECHECK_ACCEPTED);
    let failed = || Attempt::Failed("timeout".into());
    let steps = [
        (due, Attempt::Postponed, Writes::Accepted),
        (due + RETRY_POSTPONED, failed(), Writes::Accepted),
        (
            due + RETRY_POSTPONED + RETRY_FAILED,
            failed(),
            Writes::Accepted,
        ),
        (
            due + RETRY_POSTPONED + MAX_FAILING,
            failed(),
            Writes::Failing("timeout".into()),
        ),
        (
            due + RECHECK_ACCEPTED,
            Attempt::Finished(Writes::Accepted),
            Writes::Accepted,
        ),
    ];
    for (now, attempt, expected) in steps {
        check(&mut schedule, attempt, now).unwrap();
        assert_eq!(schedule.results("shop")["web"], expected);
    }
}

#[test]
fn result_for_a_replaced_method_is_discarded() {
    let (mut schedule, now) = (Schedule::default(), Instant::now());
    let mut scale = subject();
    scale.protection.settings.mode = Mode::Scale;
    schedule.update("shop", vec![("web".into(), scale)], now);
    schedule.record(
        &WorkloadKey::new("shop", "web"),
        &subject(),
        Attempt::Finished(Writes::Accepted),
        true,
        now,
    );
    assert!(schedule.results("shop").is_empty() && schedule.next(now).is_some());
}
