//! Tests for when deletion costs are written.

use super::*;

#[tokio::test]
async fn each_outdated_pod_is_patched_once() {
    let stage = fixture().await;
    stage.annotate("web-2", &json!({COST: "77"}));
    let enqueued = stage.controller.rank_if_synced();
    assert_eq!(
        enqueued,
        keys(&[
            "api-1", "api-2", "api-3", "web-1", "web-3", "web-4", "web-5"
        ]),
        "a pod with a user's cost is not enqueued"
    );
    assert!(
        stage.rank("n1") < stage.rank("n2") && stage.rank("n2") < stage.rank("n3"),
        "ranks must follow pod counts"
    );
    assert_eq!(stage.reconcile("api-2").await, (1, None));
    let expected = RecordedRequest {
        method_and_path: format!("PATCH {PODS}api-2"),
        query: BTreeMap::from([("fieldManager".to_owned(), "belay".to_owned())]),
        content_type: "application/merge-patch+json".to_owned(),
        body: json!({"metadata": {"uid": "api-2-uid", "resourceVersion": "1", "annotations": managed_cost(stage.rank("n2"))}}),
    };
    assert_eq!(stage.patches(), [expected]);
    stage.sync_pod("api-2");
    stage.reconcile_all(&enqueued).await;
    assert_eq!(
        stage.patches().len(),
        enqueued.len() - 1,
        "expected one patch for each remaining pod"
    );
    for (name, node) in [
        ("web-1", "n1"),
        ("web-3", "n2"),
        ("web-4", "n3"),
        ("api-3", "n3"),
    ] {
        assert_eq!(
            stage.annotations(name),
            managed_cost(stage.rank(node)),
            "{name}"
        );
    }
    assert_eq!(stage.annotations("web-2"), json!({COST: "77"}));
    assert_eq!(
        stage.annotations("single-1"),
        Value::Null,
        "the only pod of a ReplicaSet needs no cost"
    );
    assert_eq!(
        stage.metric("writes_total{result=\"Ok\"}").as_deref(),
        Some("7")
    );

    assert_eq!(stage.rank_and_reconcile().await, keys(&[]));
    stage.controller.enqueue_all();
    assert_eq!(
        stage.rank_and_reconcile().await,
        keys(&[]),
        "a full resync writes nothing"
    );
    assert_eq!(stage.reconcile("api-2").await, (0, None));
}

#[tokio::test]
async fn node_change_patches_only_its_pods() {
    let stage = fixture().await;
    assert_eq!(stage.rank_and_reconcile().await, keys(&RANKED));
    let changed = stage.metric("changed_nodes_total").unwrap();
    stage.patches();
    stage.sync_node(
        "n2",
        &json!({"metadata": {"annotations": {"karpenter.sh/do-not-disrupt": "true"}}}),
    );
    assert_eq!(
        stage.rank_and_reconcile().await,
        keys(&["api-2", "web-2", "web-3"])
    );
    let removal = json!({COST: null, MANAGED: null});
    assert!(
        stage
            .patches()
            .iter()
            .all(|patch| patch.body["metadata"]["annotations"] == removal)
    );
    assert_eq!(
        stage.annotations("web-2"),
        json!({}),
        "pods on a protected node have no cost"
    );
    assert_eq!(
        (
            changed.as_str(),
            stage.metric("changed_nodes_total").as_deref()
        ),
        ("3", Some("4"))
    );
    stage.sync_node("n2", &json!({}));
    assert_eq!(
        stage.rank_and_reconcile().await,
        keys(&["api-2", "web-2", "web-3"]),
        "the costs must be restored"
    );
}

#[tokio::test]
async fn pod_is_skipped_until_cache_reflects_write() {
    let stage = fixture().await;
    stage.controller.rank_if_synced();
    assert_eq!(stage.reconcile("web-1").await, (1, None));
    for _ in 0..3 {
        assert_eq!(
            stage.reconcile("web-1").await,
            (0, Some(2)),
            "a patch from the stale cache would conflict"
        );
    }
    stage.sync_pod("web-1");
    assert_eq!(stage.reconcile("web-1").await, (0, None));
}

#[tokio::test]
async fn write_conflict_leads_to_new_decision() {
    let stage = fixture().await;
    stage.controller.rank_if_synced();
    for (name, user_annotations, expected_patches) in [
        ("web-1", json!({COST: "5"}), 0),
        ("web-2", json!({"note": "x"}), 1),
    ] {
        stage.stored.lock().write(
            name,
            &json!({"metadata": {"annotations": user_annotations}}),
        );
        assert_eq!(
            stage.reconcile(name).await,
            (1, Some(2)),
            "{name}: a conflict must requeue the pod"
        );
        assert_eq!(
            stage.annotations(name),
            user_annotations,
            "{name}: the conflicting patch must change nothing"
        );
        stage.sync_pod(name);
        assert_eq!(
            stage.reconcile(name).await,
            (expected_patches, None),
            "{name}"
        );
    }
    assert_eq!(
        stage.annotations("web-1"),
        json!({COST: "5"}),
        "the user set it first, so it is not a conflict"
    );
    assert_eq!(
        stage.annotations("web-2")[COST],
        stage.rank("n2").to_string()
    );
    assert_eq!(
        stage.metric("writes_total{result=\"Conflict\"}").as_deref(),
        Some("2")
    );
    assert_eq!(stage.metric("conflicts_total").as_deref(), Some("0"));
    stage.controller.rank_if_synced();
    assert_eq!(
        stage
            .events()
            .await
            .iter()
            .filter(|(reason, _)| reason == "DeletionCostConflict")
            .count(),
        0
    );
}

#[tokio::test]
async fn recreated_pod_is_not_patched_from_stale_cache() {
    let stage = fixture().await;
    stage.controller.rank_if_synced();
    stage.stored.lock().pods.get_mut("web-1").unwrap()["metadata"]["uid"] = json!("next");
    assert_eq!(stage.reconcile("web-1").await, (1, Some(2)));
    assert_eq!(stage.annotations("web-1"), Value::Null);
    stage.sync_pod("web-1");
    assert_eq!(
        stage.reconcile("web-1").await,
        (0, None),
        "its cost is not computed yet"
    );
    assert!(stage.controller.rank_if_synced().contains(&key("web-1")));
    assert_eq!(stage.reconcile("web-1").await, (1, None));
    assert_eq!(stage.patches()[1].body["metadata"]["uid"], "next");
}

#[tokio::test]
async fn retry_delay_depends_on_patch_error() {
    let uid_mismatch = "Pod \"web-1\" is invalid: metadata.uid: Invalid value";
    let table = [
        ("Gone", Reply::Status(404, "pods \"web-1\" not found"), 2),
        ("Gone", Reply::Status(422, uid_mismatch), 2),
        (
            "Forbidden",
            Reply::Status(403, "pods \"web-1\" is forbidden"),
            15,
        ),
        (
            "Unreachable",
            Reply::Status(500, "etcdserver: request timed out"),
            2,
        ),
        (
            "Refused",
            Reply::Status(422, "metadata.annotations: Too long"),
            300,
        ),
    ];
    for (label, error_reply, seconds) in table {
        let stage = fixture().await;
        stage.controller.rank_if_synced();
        stage.stored.lock().patch_error = Some(error_reply);
        assert_eq!(
            stage.reconcile("web-1").await,
            (1, Some(seconds)),
            "{label}"
        );
        assert_eq!(
            stage
                .metric(&format!("writes_total{{result=\"{label}\"}}"))
                .as_deref(),
            Some("1")
        );
        stage.stored.lock().patch_error = None;
        assert_eq!(
            stage.reconcile("web-1").await,
            (1, None),
            "{label}: a failed write is not pending"
        );
    }
}

#[tokio::test]
async fn repeated_patch_failures_back_off_per_pod() {
    let table: [(Reply, &[i64]); 2] = [
        (
            Reply::Status(500, "etcdserver: request timed out"),
            &[2, 4, 8, 16, 30, 30],
        ),
        (
            Reply::Status(403, "admission webhook \"w\" denied the request"),
            &[15, 30, 60, 120, 240, 300, 300],
        ),
    ];
    let stage = fixture().await;
    stage.controller.rank_if_synced();
    for (error_reply, delays) in table {
        stage.stored.lock().patch_error = Some(error_reply.clone());
        for delay in delays {
            assert_eq!(
                stage.reconcile("web-1").await,
                (1, Some(*delay)),
                "{error_reply:?}"
            );
        }
        assert_eq!(
            stage.reconcile("web-2").await,
            (1, Some(delays[0])),
            "the backoff is per pod"
        );
        stage.stored.lock().patch_error = None;
        for name in ["web-1", "web-2"] {
            assert_eq!(stage.reconcile(name).await, (1, None), "{error_reply:?}");
            stage.annotate(name, &json!({COST: null}));
        }
        stage.controller.rank_if_synced();
    }
}

#[tokio::test]
async fn missing_permission_backs_off_all_pods_with_one_event() {
    let stage = fixture().await;
    let forbidden_message = "pods \"web\" is forbidden: User \"belay\" cannot patch resource \"pods\" in API group \"\"";
    let enqueued = stage.controller.rank_if_synced();
    stage.events().await;
    stage.stored.lock().patch_error = Some(Reply::Status(403, forbidden_message));
    for (seconds, expected_backoff) in [(0, 5), (5, 10), (10, 20), (20, 40)] {
        tokio::time::pause();
        tokio::time::advance(Duration::from_secs(seconds)).await;
        tokio::time::resume();
        let mut patches = 0;
        for key in &enqueued {
            let (count, requeue_seconds) = stage.reconcile(&key.name).await;
            assert_eq!(requeue_seconds, Some(expected_backoff), "{key}");
            patches += count;
        }
        assert_eq!(
            patches,
            1,
            "expected one attempt for all {} pods after {seconds} s",
            enqueued.len()
        );
        stage.controller.rank_if_synced();
    }
    assert_eq!(
        stage
            .metric("writes_total{result=\"Forbidden\"}")
            .as_deref(),
        Some("4")
    );
    let events = stage.take_events().await;
    let notes: Vec<_> = events
        .iter()
        .map(|event| (text(&event["reason"]), text(&event["note"])))
        .collect();
    let [(reason, note)] = notes.as_slice() else {
        panic!("{notes:?}")
    };
    assert_eq!(reason, "RankingFailed");
    assert!(
        note.contains("cannot patch resource \"pods\"") && note.contains("grant it"),
        "{note}"
    );
    // The permission is granted.
    stage.stored.lock().patch_error = None;
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(40)).await;
    tokio::time::resume();
    assert_eq!(stage.reconcile_all(&enqueued).await, enqueued);
    assert_eq!(stage.events().await, []);
}

#[tokio::test(start_paused = true)]
async fn ranking_is_debounced_for_every_wakeup() {
    let stage = fixture().await;
    let passes = |result: &str| stage.metric(&format!("passes_total{{result=\"{result}\"}}"));
    let start = Instant::now();
    stage.controller.changed().await;
    assert_eq!(start.elapsed(), DEBOUNCE, "changes are batched");
    assert_eq!(stage.controller.take(), keys(&RANKED));
    for _ in 0..50 {
        assert_eq!(
            stage.controller.take(),
            keys(&[]),
            "a wakeup after a write must not rank again"
        );
    }
    assert_eq!(
        (passes("Ranked").as_deref(), passes("Unchanged")),
        (Some("1"), None)
    );
    // Completed writes cancel `changed()`. That must neither lose nor delay the pending change.
    tokio::time::advance(DEBOUNCE * 2).await;
    assert_eq!(stage.controller.take(), keys(&[]));
    assert_eq!(passes("Unchanged").as_deref(), Some("1"));
    let start = Instant::now();
    stage.sync_node(
        "n2",
        &json!({"metadata": {"annotations": {"karpenter.sh/do-not-disrupt": "true"}}}),
    );
    for _ in 0..4 {
        tokio::select! {
            () = stage.controller.changed() => panic!("woke before the debounce ended, after {:?}", start.elapsed()),
            () = tokio::time::sleep(DEBOUNCE / 5) => {}
        }
        assert_eq!(stage.controller.take(), keys(&[]));
    }
    stage.controller.changed().await;
    assert_eq!(start.elapsed(), DEBOUNCE);
    assert_eq!(passes("Ranked").as_deref(), Some("1"));
    stage.controller.take();
    assert_eq!(passes("Ranked").as_deref(), Some("2"));
    stage.controller.enqueue_all();
    assert!(
        !stage.controller.take().is_empty(),
        "a full resync is not debounced"
    );
}

#[tokio::test]
async fn raising_a_cost_has_priority_over_lowering() {
    let stage = fixture().await;
    let urgent = || {
        RANKED
            .into_iter()
            .filter(|name| stage.controller.is_urgent(&key(name)))
            .collect::<Vec<_>>()
    };
    let enqueued = stage.controller.rank_if_synced();
    assert_eq!(urgent(), [""; 0], "an unset cost is treated as the highest");
    stage.reconcile_all(&enqueued).await;
    stage.sync_node(
        "n1",
        &json!({"metadata": {"annotations": {"karpenter.sh/do-not-disrupt": "true"}}}),
    );
    let enqueued = stage.controller.rank_if_synced();
    assert_eq!(urgent(), ["api-1", "web-1"], "their node is now protected");
    stage.reconcile_all(&enqueued).await;
    stage.sync_node("n1", &json!({}));
    assert!(
        stage
            .controller
            .rank_if_synced()
            .is_superset(&keys(&["api-1", "web-1"]))
    );
    assert_eq!(
        urgent()
            .iter()
            .filter(|name| ["api-1", "web-1"].contains(name))
            .count(),
        0,
        "lowering is not urgent"
    );
}

#[tokio::test]
async fn removed_cost_is_restored_twice_then_yielded() {
    let stage = fixture().await;
    stage.rank_and_reconcile().await;
    let value = managed_cost(stage.rank("n1"));
    for removal in 1..=2 {
        stage.annotate("web-1", &json!({COST: null}));
        assert_eq!(
            stage.rank_and_reconcile().await,
            keys(&["web-1"]),
            "removal {removal}"
        );
        assert_eq!(stage.annotations("web-1"), value, "removal {removal}");
    }
    // Failed writes do not count the same removal again.
    stage.stored.lock().patch_error = Some(Reply::Status(500, "etcdserver: leader changed"));
    stage.annotate("web-1", &json!({COST: null}));
    stage.controller.rank_if_synced();
    for _ in 0..3 {
        stage.reconcile("web-1").await;
    }
    assert_eq!(
        stage.metric("conflicts_total").as_deref(),
        Some("0"),
        "a failed patch must not be counted"
    );
    stage.stored.lock().patch_error = None;
    assert_eq!(stage.reconcile("web-1").await, (1, None));
    assert_eq!(
        stage.annotations("web-1"),
        json!({MANAGED: json!({COST: null}).to_string()})
    );
    assert_eq!(stage.metric("conflicts_total").as_deref(), Some("1"));
    let events = stage.take_events().await;
    let conflict = events
        .iter()
        .find(|event| event["reason"] == "DeletionCostConflict")
        .expect("no conflict Event");
    assert!(
        text(&conflict["note"]).contains("keeps removing"),
        "{conflict}"
    );
    stage.sync_pod("web-1");
    stage.sync_node("n1", &json!({"spec": {"unschedulable": true}}));
    assert!(
        !stage.rank_and_reconcile().await.contains(&key("web-1")),
        "not patched even if its node changes"
    );
}

#[tokio::test]
async fn removal_count_is_dropped_with_its_pod() {
    let stage = fixture().await;
    stage.rank_and_reconcile().await;
    for _ in 0..2 {
        stage.annotate("web-1", &json!({COST: null}));
        stage.rank_and_reconcile().await;
    }
    assert_eq!(stage.controller.state.removals.lock().len(), 1);
    // A new pod with the same name starts from zero.
    stage.stored.lock().pods.get_mut("web-1").unwrap()["metadata"]["uid"] = json!("next");
    stage.annotate("web-1", &json!({COST: null}));
    stage.rank_and_reconcile().await;
    assert_eq!(stage.annotations("web-1"), managed_cost(stage.rank("n1")));
    let pod = serde_json::from_value(stage.stored.lock().pods["web-1"].clone()).unwrap();
    CostSink(stage.controller.costs.clone()).delete(project::pod(
        &pod,
        &CostExclusions::default(),
        Clock::wall(),
    ));
    stage.controller.rank_if_synced();
    assert!(stage.controller.state.removals.lock().is_empty());
    assert_eq!(stage.reconcile("web-1").await, (0, None));
}

#[tokio::test]
async fn watch_failure_stops_writes_and_recovery_resyncs() {
    let health = Health::new("poddisruptionbudgets", Gauge::default());
    let stage = fixture_with(vec![health.clone()], 1000).await;
    assert_eq!(
        stage.controller.rank_if_synced(),
        keys(&RANKED),
        "enqueued before the watch failed"
    );
    health.report_error("poddisruptionbudgets is forbidden", true);
    assert_eq!(stage.reconcile("web-1").await, (0, None));
    assert_eq!(stage.rank_and_reconcile().await, keys(&[]));
    health.mark_absent();
    assert_eq!(
        stage.rank_and_reconcile().await,
        keys(&RANKED),
        "all pods must be patched when the watch recovers"
    );
}

#[tokio::test]
async fn follower_writes_nothing() {
    let stage = fixture().await;
    let enqueued = stage.controller.rank_if_synced();
    stage.leadership.lose();
    for key in &enqueued {
        assert_eq!(stage.reconcile(&key.name).await, (0, Some(2)), "{key}");
    }
    assert_eq!(
        stage
            .metric("writes_total{result=\"NotLeading\"}")
            .as_deref(),
        Some("8")
    );
    stage.leadership.win();
    assert_eq!(stage.reconcile_all(&enqueued).await, keys(&RANKED));
}

#[tokio::test]
async fn new_leader_resyncs_and_former_leader_stops() {
    let Fixture {
        stored,
        leadership,
        controller,
        _api,
    } = fixture().await;
    leadership.lose();
    let (costs, metrics, stop) = (
        controller.costs.clone(),
        Arc::clone(&controller.shared.metrics),
        CancellationToken::new(),
    );
    let running = tokio::spawn(controller.run(stop.clone()));
    let wait_until = async |what: &str, condition: &dyn Fn() -> bool| {
        let poll = async {
            while !condition() {
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
        };
        tokio::time::timeout(TIMEOUT, poll)
            .await
            .unwrap_or_else(|_| panic!("timed out waiting until {what}"));
    };
    let sink = || CostSink(costs.clone());
    let sync_node = |name: &str, overrides: &Value| {
        sink().apply(project::node(
            &serde_json::from_value(node(name, overrides)).unwrap(),
            Clock::wall(),
        ));
    };
    let ranked_nodes = || costs.read(|cluster| cluster.ranking().order().count());
    wait_until("the follower ranks nodes", &|| ranked_nodes() == 3).await;
    sync_node("n4", &json!({}));
    wait_until("the follower ranks the new node", &|| ranked_nodes() == 4).await;
    let write_counts = {
        let stored = stored.lock();
        (stored.patches.len(), stored.events.len())
    };
    assert_eq!(
        write_counts,
        (0, 0),
        "a follower writes no patches or Events"
    );
    assert!(!metrics.encode().unwrap().contains("deletion_cost_nodes{"));

    leadership.win();
    wait_until("all pods have a deletion cost", &|| {
        stored.lock().patches.len() == 8
    })
    .await;
    leadership.lose();
    wait_until("the node counts are cleared", &|| {
        !metrics.encode().unwrap().contains("deletion_cost_nodes{")
    })
    .await;
    // The cache has not seen the patches yet. Sync it so that later patches use the current pods.
    let pods: Vec<_> = stored.lock().pods.values().cloned().collect();
    for pod in pods {
        let pod = serde_json::from_value(pod).unwrap();
        sink().apply(project::pod(
            &pod,
            &CostExclusions::default(),
            Clock::wall(),
        ));
    }
    sync_node(
        "n2",
        &json!({"metadata": {"annotations": {"karpenter.sh/do-not-disrupt": "true"}}}),
    );
    wait_until("n2 has no rank", &|| ranked_nodes() == 3).await;
    assert_eq!(stored.lock().patches.len(), 8);
    leadership.win();
    wait_until("the costs of n2's pods are removed", &|| {
        stored.lock().patches.len() == 11
    })
    .await;
    wait_until("the node counts are exported", &|| {
        metrics.encode().unwrap().contains("deletion_cost_nodes{")
    })
    .await;
    stop.cancel();
    tokio::time::timeout(TIMEOUT, running)
        .await
        .expect("the controller did not stop")
        .unwrap();
    assert_eq!(stored.lock().patches.len(), 11);
    assert_eq!(
        stored.lock().events.len(),
        0,
        "the order did not change during a leadership term"
    );
}

#[tokio::test]
async fn writes_are_rate_limited_and_decided_after_waiting() {
    use futures::FutureExt as _;

    let stage = fixture_with(Vec::new(), 1).await;
    stage.controller.rank_if_synced();
    // The burst is twice the rate per second.
    for name in ["web-1", "web-2"] {
        assert_eq!(stage.reconcile(name).await, (1, None));
    }
    stage.sync_pod("web-1");
    assert_eq!(
        stage.controller.reconcile(&key("web-1")).now_or_never(),
        Some(None),
        "a pod that needs no patch does not wait"
    );
    let started = Instant::now();
    let (outcome, ()) = tokio::join!(stage.reconcile("web-3"), async {
        stage.annotate("web-3", &json!({COST: "5"}));
    });
    assert_eq!(outcome, (0, None), "a user set the cost during the wait");
    assert_eq!(stage.reconcile("web-4").await, (1, None));
    assert!(
        started.elapsed() >= Duration::from_millis(1900),
        "two rate-limit waits took only {:?}",
        started.elapsed()
    );
}
