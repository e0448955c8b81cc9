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
