use super::*;

#[test]
fn longest_gap_is_between_successes_or_after_the_last() {
    let started = Instant::now();
    let at = |millis: u64| started + Duration::from_millis(millis);
    let mut recorder = Recorder {
        stats: LoadStats::default(),
        started,
        last_ok: None,
    };
    assert_eq!(
        recorder.stats_at(at(900)).longest_gap,
        Duration::ZERO,
        "nothing was served yet"
    );
    for millis in [1000, 1100, 1900, 2000] {
        recorder.record_success(at(millis));
    }
    assert_eq!(
        recorder.stats_at(at(2100)).longest_gap,
        Duration::from_millis(800)
    );
    assert_eq!(
        recorder.stats_at(at(5000)).longest_gap,
        Duration::from_secs(3)
    );
    recorder.record_success(at(1950));
    assert_eq!(
        recorder.stats_at(at(2100)).longest_gap,
        Duration::from_millis(800),
        "responses may arrive out of order"
    );
}

#[test]
fn every_failure_is_counted_under_its_reason() {
    let mut stats = LoadStats::default();
    let kinds = [
        Failure::NoEndpoint,
        Failure::Refused,
        Failure::Refused,
        Failure::Reset,
        Failure::TimedOut,
        Failure::BadStatus,
    ];
    for (second, reason) in kinds.into_iter().enumerate() {
        stats.record_failure(FailedRequest {
            at: Duration::from_secs(second as u64),
            what: reason,
            pod: "p".into(),
        });
    }
    assert_eq!(stats.failed(), 6);
    assert_eq!(stats.refused, 2);
    assert_eq!(
        stats.to_string(),
        "0 requests answered, 6 failed (1 without an endpoint, 2 refused, 1 cut off, 1 timed out, 1 with a bad \
         status), between 0.0 s and 5.0 s; longest time without an answer 0.00 s"
    );
}

#[test]
fn request_timeout_excludes_time_in_which_the_process_did_not_run() {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .unwrap();
    runtime.block_on(async {
        let started = Instant::now();
        request_timeout().await;
        assert_eq!(started.elapsed(), REQUEST_WITHIN);

        let mut timeout = std::pin::pin!(request_timeout());
        assert!(futures::FutureExt::now_or_never(&mut timeout).is_none());
        tokio::time::advance(2 * REQUEST_WITHIN).await;
        assert!(futures::FutureExt::now_or_never(&mut timeout).is_none());
    });
}

#[test]
fn pod_is_routed_until_its_termination_is_synced_and_earlier_requests_complete() {
    let network = Network::new(1);
    let address = network.allocate().unwrap();
    let table = |terminating: bool| {
        let pod = Endpoint {
            address,
            port: 80,
            ready: !terminating,
            serving: true,
            terminating,
            pod: "p".into(),
        };
        RoutingTable::new(&network, vec![pod])
    };
    let is_routed =
        || futures::FutureExt::now_or_never(network.wait_until_unrouted(address)).is_none();
    let (tables_tx, tables) = watch::channel(table(false));
    assert!(is_routed());

    let request_in_flight = tables.borrow().clone();
    tables_tx.send_replace(table(true));
    assert!(is_routed());

    drop(request_in_flight);
    assert!(!is_routed());
    assert!(
        tables.borrow().choose(0).is_some(),
        "requests still reach the pod, so an early eviction fails them"
    );
}
