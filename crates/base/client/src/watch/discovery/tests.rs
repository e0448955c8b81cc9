use super::*;
use crate::testing::{ApiServer, Reply};

#[tokio::test]
async fn lookup_finds_served_kind_and_returns_none_otherwise() {
    let api = ApiServer::start(|_| {
        Reply::Status(404, "the server could not find the requested resource")
    })
    .await;
    let table = [
        (
            "in its group's preferred version",
            "ci.example",
            "Runner",
            Some(("ci.example/v2", "runners", true)),
        ),
        (
            "cluster-scoped, in an older version",
            "ci.example",
            "Pool",
            Some(("ci.example/v1", "pools", false)),
        ),
        ("in the core group", "", "Pod", Some(("v1", "pods", true))),
        ("an unknown kind", "ci.example", "Job", None),
        ("an unknown group", "gone.example", "Runner", None),
        ("an unknown kind in the core group", "", "Runner", None),
    ];
    for (name, group, kind, expected) in table {
        let served = look_up(&api.client, &GroupKind::new(group, kind))
            .await
            .expect(name);
        let found = served.as_ref().map(|served| {
            (
                served.resource.api_version.as_str(),
                served.resource.plural.as_str(),
                served.namespaced,
            )
        });
        assert_eq!(found, expected, "{name}");
    }
}

/// Returns an API server that serves `Runner` in `ci.example` v1 and v2, and a watch context for it.
async fn watches() -> (ApiServer, Watches) {
    let api = ApiServer::start(|_| {
        Reply::Status(404, "the server could not find the requested resource")
    })
    .await;
    let stop = CancellationToken::new();
    let metrics = crate::watch::WatchMetrics::default();
    let watches = Watches {
        client: api.client.clone(),
        tasks: crate::tasks::Tasks::new(stop.clone()),
        metrics,
        stop,
    };
    (api, watches)
}

#[tokio::test]
async fn pinned_lookup_finds_only_that_version() {
    let (api, _watches) = watches().await;
    let kind = GroupKind::new("ci.example", "Runner");
    for (version, expected) in [
        ("v1", Some("ci.example/v1")),
        ("v2", Some("ci.example/v2")),
        ("v3", None),
    ] {
        let served = look_up_with(&Documents::new(&api.client), &kind, Some(version))
            .await
            .unwrap();
        assert_eq!(
            served
                .as_ref()
                .map(|served| served.resource.api_version.as_str()),
            expected,
            "{version}"
        );
    }
}

#[tokio::test]
async fn track_served_uses_only_discovery() {
    let (api, watches) = watches().await;
    let resources = Resources::default();
    let start_tracking = |kind: &str, version: &'static str| {
        let kind = GroupKind::new("ci.example", kind);
        let health = track_served(
            &watches,
            resources.clone(),
            WatchedKind::only_in(kind.clone(), version),
        );
        (kind, health)
    };
    for (kind, version, expected) in [
        ("Runner", "v1", true),
        ("Pool", "v1", true),
        ("Pool", "v2", false),
    ] {
        let (kind, health) = start_tracking(kind, version);
        assert!(watch::settled([&health].into_iter(), &watches.stop).await);
        assert!(
            health.is_synced(),
            "{version}: synced whether or not the kind is served"
        );
        assert_eq!(
            resources.get(&kind).is_some(),
            expected,
            "{kind} in {version}"
        );
    }
    assert_eq!(api.take_requests(), [], "only discovery requests are sent");
    watches.stop.cancel();
}
