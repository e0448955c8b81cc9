use super::*;
use serde_json::json;

fn routes() -> Routes {
    let service = json!({
        "metadata": { "namespace": "ns", "name": "hook" },
        "spec": { "clusterIP": "10.251.0.9", "ports": [{ "name": "https", "port": 443 }, { "name": "x", "port": 80 }] },
    });
    let slice = |namespace: &str, address: &str| {
        json!({
            "metadata": { "namespace": namespace, "name": address, "labels": { SERVICE_NAME: "hook" } },
            "addressType": "IPv4", "ports": [{ "name": "https", "port": 8443 }],
            "endpoints": [{ "addresses": [address], "conditions": { "ready": true } }],
        })
    };
    let routes = Routes::new(Arc::new(Network::new(7)));
    {
        let mut tables = routes.tables.lock();
        apply_change(
            &mut tables.services,
            Change::Applied(serde_json::from_value(service).unwrap()),
        );
        for (namespace, address) in [
            ("ns", "10.7.1.1"),
            ("ns", "10.7.1.2"),
            ("other", "10.7.1.3"),
        ] {
            let slice = serde_json::from_value(slice(namespace, address)).unwrap();
            apply_change(&mut tables.slices, Change::Applied(slice));
        }
    }
    routes
}

#[test]
fn service_routes_round_robin_to_its_own_endpoints() {
    let routes = routes();
    let mut destinations: Vec<String> = (0..4)
        .map(|_| routes.route("10.251.0.9:443").unwrap().to_string())
        .collect();
    destinations.sort();
    destinations.dedup();
    assert_eq!(destinations, ["127.7.1.1:8443", "127.7.1.2:8443"]);
    assert_eq!(
        routes
            .opened
            .lock()
            .get(&("ns".to_owned(), "hook".to_owned())),
        Some(&4)
    );
}

#[test]
fn other_addresses_route_directly_and_empty_services_fail() {
    let routes = routes();
    for (target, expected) in [
        ("10.7.3.4:80", Ok("127.7.3.4:80")),
        ("127.0.0.1:9", Ok("127.0.0.1:9")),
        (
            "10.251.0.9:80",
            Err("no ready endpoints of Service ns/hook"),
        ),
        (
            "10.251.0.10:443",
            Err("no pod or synced Service has the address 10.251.0.10:443"),
        ),
        (
            "hook.ns.svc:443",
            Err("hook.ns.svc:443 is not an IPv4 address with a port"),
        ),
    ] {
        let destination = routes.route(target).map(|address| address.to_string());
        let destination = destination.map_err(|unroutable| unroutable.to_string());
        assert_eq!(
            destination.as_deref().map_err(String::as_str),
            expected,
            "{target}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn changes_apply_immediately_but_at_most_once_per_second() {
    // A change is identified by its time. All times are in milliseconds.
    for (changes, expected) in [
        (vec![300], vec![(300, vec![300])]),
        (vec![0, 50, 900], vec![(0, vec![0]), (1000, vec![50, 900])]),
        (
            vec![0, 1200, 5000],
            vec![(0, vec![0]), (1200, vec![1200]), (5000, vec![5000])],
        ),
        (
            vec![0, 900, 1100],
            vec![(0, vec![0]), (1000, vec![900]), (2000, vec![1100])],
        ),
    ] {
        let started = tokio::time::Instant::now();
        let timed_changes = futures::stream::iter(changes.clone()).then(|millis| async move {
            tokio::time::sleep_until(started + Duration::from_millis(millis)).await;
            millis
        });
        let applied: Vec<_> = syncs(timed_changes)
            .map(|sync| (started.elapsed().as_millis(), sync))
            .collect()
            .await;
        assert_eq!(applied, expected, "{changes:?}");
    }
}
