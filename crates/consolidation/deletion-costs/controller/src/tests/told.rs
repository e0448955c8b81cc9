//! Tests for Events and metrics.

use super::*;

fn own_pod_object() -> String {
    "Pod belay-system/belay-controller-0".to_owned()
}

fn ranking_completed() -> (String, String) {
    ("RankingCompleted".to_owned(), own_pod_object())
}

#[tokio::test]
async fn changed_order_is_reported_at_most_once_a_minute() {
    let stage = fixture().await;
    let start = Clock::wall();
    let after = |seconds| start + SignedDuration::from_secs(seconds);
    stage.controller.rank(start);
    let events = stage.take_events().await;
    assert_eq!(events.len(), 1);
    let event = &events[0];
    assert_eq!(
        (event["type"].as_str(), event["reason"].as_str()),
        (Some("Normal"), Some("RankingCompleted"))
    );
    assert_eq!(
        (event_object(event), &event["regarding"]["uid"]),
        (own_pod_object(), &json!("own"))
    );
    assert_eq!(
        event["note"],
        "Ranked 3 node(s) (3 normal); scale-downs delete pods from these nodes first: n1, n2, n3"
    );
    // The order changes within a minute of the last Event.
    stage.sync_node("n3", &json!({"spec": {"unschedulable": true}}));
    for seconds in [1, 30, 59] {
        stage.controller.rank(after(seconds));
        assert_eq!(stage.events().await, [], "{seconds} s later");
    }
    stage.controller.rank(after(60));
    let events = stage.take_events().await;
    assert_eq!(
        events.len(),
        1,
        "reported after a minute without a further change"
    );
    let note = "Ranked 3 node(s) (1 draining, 2 normal); scale-downs delete pods from these nodes first: n3, n1, n2";
    assert_eq!(
        (&events[0]["note"], &events[0]["series"]),
        (&json!(note), &Value::Null),
        "a new Event, not a series"
    );
    // A new pod does not change the order, but a different set of ranked nodes does.
    stage
        .stored
        .lock()
        .pods
        .insert("web-6".into(), pod("web", "web-6", "n3"));
    stage.sync_pod("web-6");
    stage.controller.rank(after(200));
    assert_eq!(stage.events().await, []);
    stage.sync_node(
        "n1",
        &json!({"metadata": {"annotations": {"karpenter.sh/do-not-disrupt": "true"}}}),
    );
    stage.controller.rank(after(300));
    assert_eq!(stage.events().await, [ranking_completed()]);
    // A new leader reports the next change, not the existing order.
    stage.controller.observe(false);
    stage.controller.rank(after(301));
    stage.controller.observe(true);
    stage.controller.rank(after(302));
    assert_eq!(stage.events().await, []);
    stage.sync_node("n1", &json!({}));
    stage.controller.rank(after(303));
    assert_eq!(stage.events().await, [ranking_completed()]);
}

#[tokio::test]
async fn new_leader_counts_nodes_with_outdated_pod_costs() {
    let stage = fixture().await;
    let changed = || stage.metric("changed_nodes_total");
    stage.controller.observe(false);
    stage.controller.rank_if_synced();
    assert_eq!(
        changed().as_deref(),
        Some("0"),
        "a follower counts no changes"
    );
    for already_written in [false, true] {
        stage.controller.observe(true);
        stage.controller.enqueue_all();
        assert_eq!(stage.rank_and_reconcile().await.is_empty(), already_written);
        assert_eq!(changed().as_deref(), Some("3"), "{already_written}");
        stage.controller.observe(false);
    }
}

#[tokio::test]
async fn order_summary_lists_groups_and_first_nodes() {
    let stage = fixture().await;
    for number in 4..=6 {
        stage.sync_node(
            &format!("n{number}"),
            &json!({"spec": {"unschedulable": number == 4}}),
        );
    }
    stage.controller.rank_if_synced();
    let described = || stage.controller.costs.read(events::describe_order);
    assert_eq!(
        described(),
        "Ranked 6 node(s) (1 draining, 5 normal); scale-downs delete pods from these nodes first: n4, n5, n6, n1, n2, …"
    );
    for number in 1..=6 {
        let do_not_disrupt =
            json!({"metadata": {"annotations": {"karpenter.sh/do-not-disrupt": "true"}}});
        stage.sync_node(&format!("n{number}"), &do_not_disrupt);
    }
    stage.controller.rank_if_synced();
    assert_eq!(
        described(),
        "No nodes ranked for scale-down: no node is currently eligible"
    );
}

#[tokio::test]
async fn leader_reports_each_watch_failure_once() {
    let health = Health::new("poddisruptionbudgets", Gauge::default());
    let stage = fixture_with(vec![health.clone()], 1000).await;
    stage.leadership.lose();
    health.report_error(
        "missing permission: poddisruptionbudgets is forbidden",
        true,
    );
    stage.controller.observe(false);
    for _ in 0..3 {
        assert_eq!(stage.controller.rank_if_synced(), keys(&[]));
    }
    assert_eq!(stage.events().await, [], "a follower publishes no Events");
    stage.leadership.win();
    stage.controller.observe(true);
    for _ in 0..3 {
        assert_eq!(stage.controller.rank_if_synced(), keys(&[]));
    }
    let events = stage.take_events().await;
    assert_eq!(events.len(), 1, "{events:?}");
    let event = &events[0];
    assert_eq!(
        (event["type"].as_str(), event["reason"].as_str()),
        (Some("Warning"), Some("RankingFailed"))
    );
    assert_eq!(event_object(event), own_pod_object());
    let note = text(&event["note"]);
    assert!(
        note.contains("Stopped ranking nodes and updating pod deletion costs"),
        "{note}"
    );
    assert!(
        note.contains("cannot watch poddisruptionbudgets: missing permission"),
        "{note}"
    );
    health.report_error(
        "missing permission: poddisruptionbudgets is still forbidden",
        true,
    );
    stage.controller.rank_if_synced();
    let events = stage.take_events().await;
    let notes: Vec<_> = events.iter().map(|event| text(&event["note"])).collect();
    assert!(
        notes.len() == 1 && notes[0].contains("is still forbidden"),
        "{notes:?}"
    );
    health.mark_absent();
    stage.controller.rank_if_synced();
    assert_eq!(stage.events().await, [ranking_completed()]);
}

#[tokio::test]
async fn changed_cost_is_yielded_reported_and_counted() {
    let stage = fixture().await;
    stage.rank_and_reconcile().await;
    stage.events().await;
    stage.patches();
    stage.annotate("web-1", &json!({COST: "5"}));
    assert_eq!(stage.rank_and_reconcile().await, keys(&["web-1"]));
    assert_eq!(
        stage.patches()[0].body["metadata"]["annotations"],
        json!({MANAGED: null}),
        "only the record is removed"
    );
    assert_eq!(stage.annotations("web-1"), json!({COST: "5"}));
    let events = stage.take_events().await;
    assert_eq!(events.len(), 1, "{events:?}");
    let event = &events[0];
    assert_eq!(
        (event["type"].as_str(), event["reason"].as_str()),
        (Some("Warning"), Some("DeletionCostConflict"))
    );
    assert_eq!(
        (event_object(event), &event["regarding"]["uid"]),
        ("Pod shop/web-1".to_owned(), &json!("web-1-uid"))
    );
    let note = text(&event["note"]);
    assert!(
        note.contains("set controller.kubernetes.io/pod-deletion-cost to \"5\""),
        "{note}"
    );
    assert_eq!(stage.metric("conflicts_total").as_deref(), Some("1"));
    for value in ["6", "7"] {
        stage.annotate("web-1", &json!({COST: value}));
        stage.sync_node("n1", &json!({"spec": {"unschedulable": value == "6"}}));
        assert!(!stage.rank_and_reconcile().await.contains(&key("web-1")));
    }
    assert_eq!(
        (
            stage.annotations("web-1"),
            stage.metric("conflicts_total").as_deref()
        ),
        (json!({COST: "7"}), Some("1"))
    );
}

#[tokio::test]
async fn competing_controller_pauses_replica_set_with_event() {
    let stage = fixture().await;
    let start = Clock::wall();
    let enqueued = stage.controller.rank(start);
    stage.reconcile_all(&enqueued).await;
    stage.events().await;
    for (name, seconds) in [("web-1", 0), ("web-2", 0), ("web-4", 60)] {
        stage.annotate_at(
            name,
            &json!({COST: "100"}),
            start + SignedDuration::from_secs(seconds),
        );
    }
    let enqueued = stage.controller.rank(start + SignedDuration::from_secs(61));
    stage.reconcile_all(&enqueued).await;
    let events = stage.take_events().await;
    let pause_events: Vec<_> = events
        .iter()
        .filter(|event| event["reason"] == "DeletionCostStoodDown")
        .collect();
    assert_eq!(
        pause_events
            .iter()
            .map(|event| event_object(event))
            .collect::<Vec<_>>(),
        ["ReplicaSet shop/web"]
    );
    assert_eq!(
        (
            &pause_events[0]["type"],
            &pause_events[0]["regarding"]["uid"]
        ),
        (&json!("Warning"), &json!("web"))
    );
    let until = start + SignedDuration::from_mins(11);
    let note = text(&pause_events[0]["note"]);
    let reported_until: Timestamp = note
        .rsplit_once(' ')
        .unwrap()
        .1
        .parse()
        .expect("the note must end with a timestamp");
    assert!(
        (until.duration_since(reported_until)).as_secs().abs() < 60,
        "{note}"
    );
    let conflicts = events
        .iter()
        .filter(|event| event["reason"] == "DeletionCostConflict")
        .count();
    assert_eq!(
        (conflicts, stage.metric("conflicts_total").as_deref()),
        (3, Some("3"))
    );
    assert_eq!(
        stage.metric("stood_down{kind=\"ReplicaSet\"}").as_deref(),
        Some("1")
    );
    assert_eq!(
        stage.metric("stood_down{kind=\"Node\"}").as_deref(),
        Some("0")
    );
    for name in ["web-3", "web-5"] {
        assert_eq!(
            stage.annotations(name),
            json!({}),
            "{name}: Belay's other costs in the ReplicaSet are removed"
        );
    }
    assert_eq!(
        stage.annotations("api-1"),
        managed_cost(stage.rank("n1")),
        "other ReplicaSets keep their costs"
    );

    let enqueued = stage.controller.rank(start + SignedDuration::from_mins(12));
    assert_eq!(
        enqueued,
        keys(&["web-3", "web-5"]),
        "the other controller's costs are not overwritten"
    );
    let events = stage.take_events().await;
    let resumed: Vec<_> = events
        .iter()
        .filter(|event| event["reason"] == "DeletionCostResumed")
        .collect();
    assert_eq!(
        resumed
            .iter()
            .map(|event| event_object(event))
            .collect::<Vec<_>>(),
        ["ReplicaSet shop/web"]
    );
    assert_eq!(resumed[0]["type"], "Normal");
    assert_eq!(
        stage.metric("stood_down{kind=\"ReplicaSet\"}").as_deref(),
        Some("0")
    );
}

#[tokio::test]
async fn competing_controller_pauses_node_with_event() {
    let stage = fixture().await;
    stage.rank_and_reconcile().await;
    stage.events().await;
    let start = Clock::wall();
    for (name, seconds) in [("web-2", 0), ("web-3", 0), ("api-2", 60)] {
        stage.annotate_at(
            name,
            &json!({COST: null}),
            start + SignedDuration::from_secs(seconds),
        );
    }
    stage.rank_and_reconcile().await;
    let events = stage.take_events().await;
    let pause_events: Vec<_> = events
        .iter()
        .filter(|event| event["reason"] == "DeletionCostStoodDown")
        .collect();
    assert_eq!(
        pause_events
            .iter()
            .map(|event| event_object(event))
            .collect::<Vec<_>>(),
        ["Node default/n2"]
    );
    assert_eq!(
        pause_events[0]["regarding"]["uid"], "n2",
        "the UID is the node name, as in kubelet Events"
    );
    assert_eq!(
        stage.metric("stood_down{kind=\"Node\"}").as_deref(),
        Some("1")
    );
    assert_eq!(
        stage.metric("nodes{group=\"Protected\"}").as_deref(),
        Some("1")
    );
    for name in ["web-2", "web-3", "api-2"] {
        assert_eq!(
            stage.annotations(name),
            json!({}),
            "{name}: neither the cost nor the record is restored"
        );
    }
}

#[tokio::test]
async fn only_leader_exports_node_counts_by_group() {
    let stage = fixture().await;
    stage.sync_node("n2", &json!({"spec": {"unschedulable": true}}));
    stage.sync_node(
        "n4",
        &json!({"metadata": {"annotations": {"karpenter.sh/do-not-disrupt": "true"}}}),
    );
    stage.controller.rank_if_synced();
    let counts = || {
        let groups = ["Draining", "Drifted", "Normal", "Waiting", "Protected"];
        groups.map(|group| stage.metric(&format!("nodes{{group=\"{group}\"}}")))
    };
    let expected = ["1", "0", "2", "0", "1"].map(|count| Some(count.to_owned()));
    assert_eq!(counts(), expected);
    let passes = |result: &str| stage.metric(&format!("passes_total{{result=\"{result}\"}}"));
    assert_eq!(
        (passes("Ranked").as_deref(), passes("Unchanged")),
        (Some("1"), None)
    );
    stage.controller.rank_if_synced();
    assert_eq!(
        (passes("Ranked").as_deref(), passes("Unchanged").as_deref()),
        (Some("1"), Some("1"))
    );
    stage.controller.observe(false);
    assert_eq!(counts(), [const { None }; 5]);
    stage.controller.rank_if_synced();
    assert_eq!(counts(), [const { None }; 5]);
    stage.controller.observe(true);
    stage.controller.enqueue_all();
    stage.controller.rank_if_synced();
    assert_eq!(
        counts(),
        expected,
        "a new leader must export the counts even if the ranking is unchanged"
    );
}
