use super::*;
use crate::testing::{deployment, pod};
use belay_testing::{START, after};

fn applied(
    before: Option<bool>,
    writes: Option<&Writes>,
    standby: Standby,
    stored: Option<&Condition>,
) -> Condition {
    let condition = Condition {
        kind: "Protected",
        status: before,
        reason: "Before",
        message: "summary".into(),
    };
    let mut conditions = [condition.clone(), condition.clone(), condition];
    let stored = stored.map(|it| Stored {
        is_true: it.status == Some(true),
        reason: it.reason,
        message: &it.message,
    });
    apply(
        &mut conditions,
        &[Evidence {
            name: "web",
            writes,
            standby,
        }],
        stored,
        "no result",
    );
    let [_, _, protected] = conditions;
    protected
}

#[test]
fn protected_needs_an_accepted_dry_run() {
    let denied = |mode| (mode, "denied".to_owned());
    let table = [
        (
            Some(Writes::from_attempts(&[], Some(Mode::Detach))),
            Some(true),
            "Before",
            "summary",
        ),
        (
            Some(Writes::from_attempts(
                &[denied(Mode::Detach)],
                Some(Mode::Scale),
            )),
            Some(true),
            "Before",
            "summary; Auto will switch to Scale for web, because a dry run of Detach was rejected: denied",
        ),
        (
            Some(Writes::from_attempts(
                &[denied(Mode::Detach), denied(Mode::Scale)],
                None,
            )),
            Some(false),
            REJECTED,
            "web: a dry run of Detach was rejected: denied; a dry run of Scale was rejected: denied",
        ),
        (
            Some(Writes::Failing("timeout".into())),
            None,
            NOT_CHECKED,
            "web: the dry run of a handover's write fails: timeout; summary",
        ),
        (None, None, NOT_CHECKED, "web: no result; summary"),
    ];
    for (writes, status, reason, message) in table {
        let protected = applied(Some(true), writes.as_ref(), Standby::Absent, None);
        assert_eq!(
            (protected.status, protected.reason, &*protected.message),
            (status, reason, message)
        );
        let unsupported = applied(Some(false), writes.as_ref(), Standby::Seen, None);
        assert_eq!(
            (unsupported.reason, &*unsupported.message),
            ("Before", "summary")
        );
    }
}

#[test]
fn stored_condition_remains_until_there_is_new_evidence() {
    let (accepted, rejected) = (Writes::Accepted, Writes::Rejected("denied".into()));
    let after =
        |writes, standby, stored: Option<&Condition>| applied(Some(true), writes, standby, stored);
    for (before, next) in [(&accepted, &rejected), (&rejected, &accepted)] {
        let stored = after(Some(before), Standby::Absent, None);
        assert_eq!(after(None, Standby::Absent, Some(&stored)), stored);
        assert_eq!(
            after(Some(next), Standby::Absent, Some(&stored)),
            after(Some(next), Standby::Absent, None)
        );
    }
    let stored = after(Some(&accepted), Standby::Seen, None);
    assert_eq!(stored.reason, STANDBY);
    assert_eq!(after(None, Standby::Possible, Some(&stored)), stored);
    assert_eq!(
        after(Some(&accepted), Standby::Absent, Some(&stored)).status,
        Some(true)
    );
    let of_other = Condition {
        message: stored.message.replacen("web", "web-2", 1),
        ..stored
    };
    assert_eq!(
        after(Some(&accepted), Standby::Possible, Some(&of_other)).status,
        Some(true)
    );
}

#[test]
fn standby_is_reported_only_after_any_startup_has_ended() {
    type Change = fn(&mut DeploymentView, &mut [PodView; 2], &mut Settings);
    let table: [(&str, Change, Standby); 11] = [
        ("unready for 601 s", |_, _, _| {}, Standby::Seen),
        (
            "unready for 600 s",
            |_, pods, _| pods[1].unready_since = Some(after(-600)),
            Standby::Possible,
        ),
        (
            "a longer handover",
            |_, _, settings| settings.readiness_deadline_seconds = 900,
            Standby::Possible,
        ),
        (
            "a longer rollout",
            |web, _, _| web.progress_deadline_seconds = Some(900),
            Standby::Possible,
        ),
        (
            "slow probes",
            |web, _, _| web.template.declared_startup_seconds = 900,
            Standby::Possible,
        ),
        (
            "crashing",
            |_, pods, _| pods[1].problem = Some("CrashLoopBackOff".into()),
            Standby::Possible,
        ),
        (
            "another revision",
            |_, pods, _| pods[1].replica_set = Some("new".into()),
            Standby::Possible,
        ),
        (
            "terminating",
            |_, pods, _| pods[1].terminating = true,
            Standby::Possible,
        ),
        (
            "no leader",
            |_, pods, _| pods[0].ready_since = None,
            Standby::Possible,
        ),
        (
            "both ready",
            |_, pods, _| pods[1].ready_since = Some(START),
            Standby::Absent,
        ),
        ("one replica", |web, _, _| web.replicas = 1, Standby::Absent),
    ];
    for (name, change, expected) in table {
        let mut web = DeploymentView {
            replicas: 2,
            ..deployment("shop", "web")
        };
        let standby = PodView {
            ready_since: None,
            unready_since: Some(after(-601)),
            ..pod("b", "old", "node-2")
        };
        let (mut pods, mut settings) = ([pod("a", "old", "node-1"), standby], Settings::default());
        change(&mut web, &mut pods, &mut settings);
        assert_eq!(
            Standby::observe(&web, &pods.each_ref(), &settings, START),
            expected,
            "{name}"
        );
    }
}
