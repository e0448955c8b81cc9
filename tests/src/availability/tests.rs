use serde_json::json;

use super::*;

fn pod(name: &str, ready: bool, terminating: bool) -> Pod {
    let status = if ready { "True" } else { "False" };
    let deleted = terminating.then_some("2026-01-01T00:00:00Z");
    serde_json::from_value(json!({
        "metadata": { "name": name, "uid": name, "deletionTimestamp": deleted },
        "status": { "conditions": [{ "type": "Ready", "status": status }] },
    }))
    .unwrap()
}

fn history_from(events: Vec<Event<Pod>>) -> History {
    let mut history = History::new();
    for event in events {
        history.apply(event);
    }
    history
}

#[test]
fn minimum_follows_watch_events_and_ignores_partial_lists() {
    let listed = || {
        let pods = ["a", "b"].map(|name| Event::InitApply(pod(name, true, false)));
        std::iter::once(Event::Init)
            .chain(pods)
            .chain([Event::InitDone])
            .collect::<Vec<_>>()
    };
    let pod_added = Event::Apply(pod("c", true, false));
    for (name, events, expected_min, expected_max) in [
        ("no change", vec![], 2, 2),
        (
            "a pod is terminating",
            vec![Event::Apply(pod("a", true, true))],
            1,
            2,
        ),
        (
            "a pod is not ready",
            vec![Event::Apply(pod("a", false, false))],
            1,
            2,
        ),
        (
            "a pod is added before another is deleted",
            vec![pod_added, Event::Delete(pod("a", true, true))],
            2,
            3,
        ),
        ("the pods are re-listed", listed(), 2, 2),
        (
            "an unfinished list",
            vec![Event::Init, Event::InitApply(pod("a", true, false))],
            2,
            2,
        ),
    ] {
        let history = history_from(listed().into_iter().chain(events).collect());
        assert_eq!(
            (history.min_available, history.max_non_terminating),
            (Some(expected_min), expected_max),
            "{name}: {}",
            history.timeline
        );
    }
    assert_eq!(
        history_from(vec![Event::Init, Event::InitApply(pod("a", true, false))]).min_available,
        None
    );
}

#[test]
fn outage_sums_the_periods_without_an_available_pod() {
    let mut history = History::new();
    let started = history.started;
    let at = |second| started + Duration::from_secs(second);
    for (second, is_ready) in [(0, true), (10, false), (12, false), (15, true), (30, false)] {
        history
            .pods
            .insert("a".to_owned(), pod("a", is_ready, false).into());
        history.count("", at(second));
    }
    assert_eq!(history.outage(at(32)), Duration::from_secs(7));
}
