//! Tests for the effect of binds on the cache, and for the cached node ranks.

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_burst_of_binds_needs_no_write_afterwards() {
    for is_cached in [true, false] {
        let stage = Arc::new(fixture().await);
        let names: Vec<_> = (0..30).map(|number| format!("level-{number}")).collect();
        for name in &names {
            stage.store(pod("level", name));
            if is_cached {
                stage.cache_pod(&pod("level", name));
            }
        }
        // Bind concurrently, as the scheduler does.
        let nodes = ["n1", "n2", "kept"];
        let binds = names
            .iter()
            .zip(nodes.into_iter().cycle())
            .map(|(name, node)| {
                let (stage, name) = (Arc::clone(&stage), name.clone());
                tokio::spawn(async move {
                    let value = stage
                        .bind(&bind(&name, node))
                        .await
                        .expect("a pod with a spread constraint needs a cost");
                    (name, node, value)
                })
            });
        let bound = futures::future::try_join_all(binds).await.unwrap();
        let values: BTreeSet<_> = bound.iter().map(|(_, _, value)| *value).collect();
        assert_eq!(
            values.len(),
            30,
            "each position in each zone has a distinct cost: {bound:?}"
        );
        assert_eq!(
            (stage.api_requests().len(), stage.costs_set_at_bind()),
            (30, "30".to_owned()),
            "expected one read per bind"
        );

        // The controller must agree with the costs.
        let mut controller = Cluster::new(
            belay_cost_ranking::Options::default(),
            SignedDuration::from_mins(10),
        );
        let now = Clock::wall();
        let ranked = cluster(belay_cost_ranking::Options::default());
        for name in ["n1", "n2", "kept"] {
            controller.put_node(ranked.node(name).unwrap().clone());
        }
        controller.put_set(belay_cost_ranking::cluster::KnownSet {
            set: ranked.set("level").unwrap().clone(),
            deployment: None,
        });
        for (name, node, value) in &bound {
            let record = json!({COST: value.to_string()}).to_string();
            let merge = json!({"spec": {"nodeName": node},
                "metadata": {"annotations": {COST: value.to_string(), MANAGED: record}}});
            let raw = merged(pod("level", name), &merge);
            let known = project::pod(
                &serde_json::from_value(raw).unwrap(),
                &CostExclusions::default(),
                now,
            );
            controller.put_pod(known, now);
        }
        controller.reconcile(now);
        assert_eq!(
            controller.pending_writes(),
            BTreeSet::new(),
            "pods cached before the bind: {is_cached}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn ranks_are_updated_from_sync_until_shutdown() {
    let costs = DeletionCostCache::new(Cluster::new(
        belay_cost_ranking::Options::default(),
        SignedDuration::from_mins(10),
    ));
    let (health, stop) = (
        Health::new("nodes", Gauge::default()),
        CancellationToken::new(),
    );
    let ranking_task = tokio::spawn(
        costs
            .clone()
            .keep_ranked(vec![health.clone()], stop.clone()),
    );
    let mut sink = CostSink(costs.clone());
    let node = |name: &str| {
        let raw = json!({"metadata": {"name": name, "creationTimestamp": "2026-01-01T00:00:00Z"}});
        project::node(&serde_json::from_value(raw).unwrap(), Clock::wall())
    };
    let wait_for_order = async |names: &[&str]| {
        let poll = async {
            while !costs.read(|cluster| cluster.ranking().order().eq(names.iter().copied())) {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(20), poll)
            .await
            .expect("unexpected ranks");
    };
    sink.apply(node("n2"));
    tokio::time::sleep(Duration::from_millis(300)).await;
    wait_for_order(&[]).await;
    health.mark_absent();
    wait_for_order(&["n2"]).await;
    sink.replace(vec![node("n1"), node("n2"), node("n3")]);
    wait_for_order(&["n1", "n2", "n3"]).await;
    sink.delete(node("n2"));
    wait_for_order(&["n1", "n3"]).await;
    stop.cancel();
    tokio::time::timeout(Duration::from_secs(20), ranking_task)
        .await
        .expect("the task did not stop")
        .unwrap();
}

#[test]
fn bind_waiting_for_cache_does_not_block_other_requests() {
    let runtime = belay_webhook::runtime().unwrap();
    let stage = Arc::new(runtime.block_on(fixture()));
    stage.store(pod("web", "web-1"));
    let binding = Arc::clone(&stage);
    let bound = async move { binding.bind(&bind("web-1", "n1")).await };
    let bound = stage
        .costs
        .write(|_| assert_other_tasks_run(&runtime, bound));
    assert_eq!(runtime.block_on(bound).unwrap(), Some(stage.rank("n1")));
}
