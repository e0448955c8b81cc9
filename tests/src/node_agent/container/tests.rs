use super::*;

#[test]
fn image_name_ignores_registry_and_version() {
    for (image, unversioned, short) in [
        ("belay", "belay", "belay"),
        ("belay:0.1.0", "belay", "belay"),
        (
            "registry.example/belay:0.1.0",
            "registry.example/belay",
            "belay",
        ),
        ("localhost:5000/belay", "localhost:5000/belay", "belay"),
        (
            "localhost:5000/belay:1@sha256:00",
            "localhost:5000/belay",
            "belay",
        ),
        ("belay.dev/web", "belay.dev/web", "web"),
    ] {
        assert_eq!(without_version(image), unversioned, "{image}");
        assert_eq!(short_name(image), short, "{image}");
    }
}

#[test]
fn durations_of_annotations_are_read() {
    for (text, expected) in [
        ("250ms", Some(250)),
        ("3s", Some(3000)),
        ("1.5s", Some(1500)),
        ("2m", Some(120_000)),
        ("never", None),
        ("-1s", None),
        ("3", None),
    ] {
        let expected = expected.map(Duration::from_millis);
        assert_eq!(parse_duration(text), expected, "{text}");
    }
}

#[test]
fn pre_stop_sleep_lasts_until_loads_have_synced_or_the_grace_period_ends() {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .unwrap();
    let (sleep, grace) = (Duration::from_secs(2), Duration::from_secs(30));
    for (synced_after, expected) in [
        (vec![], 2),
        (vec![1], 2),
        (vec![7], 7),
        (vec![9, 1], 9),
        (vec![60], 30),
    ] {
        runtime.block_on(async {
            let network = Network::new(1);
            let (address, other_address) =
                (network.allocate().unwrap(), network.allocate().unwrap());
            let _unrelated_load = network.register_routes(vec![other_address]);
            for &seconds in &synced_after {
                let routes = network.register_routes(vec![address]);
                tokio::spawn(async move {
                    tokio::time::sleep(Duration::from_secs(seconds)).await;
                    drop(routes);
                });
            }
            let started = Instant::now();
            let (_stop_tx, stop) = watch::channel(Some(started + grace));
            pre_stop_sleep(
                sleep,
                &network,
                address,
                &mut Deadline {
                    stop,
                    not_before: None,
                },
            )
            .await;
            assert_eq!(
                started.elapsed().as_secs(),
                expected,
                "the loads synced after {synced_after:?} s"
            );
        });
    }
}
