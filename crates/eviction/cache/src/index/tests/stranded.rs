//! Tests for pods that were evicted from a node, and whose replacements are unschedulable.

use belay_holds::handover::plan::OutlookQuery;

use super::*;

fn at(second: i64) -> Timestamp {
    Timestamp::from_second(second).unwrap()
}

#[test]
fn only_the_replacement_of_a_pod_from_a_drained_node_is_stranded() {
    // The evicted pod and its node, the unschedulable pod and its creation, the start of the cache, and the result.
    let table = [
        (("db-0", "a"), ("db-0", 105), 0, true),
        (("api-7d9f-x", "a"), ("api-7d9f-y", 105), 0, true),
        (("api-7d9f-x", "a"), ("api-7d9f-y", 50), 0, false),
        (("api-7d9f-x", "b"), ("api-7d9f-y", 105), 0, true),
        (("api-7d9f-x", "d"), ("api-7d9f-y", 105), 0, false),
        (("api-7d9f-x", "a"), ("batch-y", 105), 0, false),
        (("api-7d9f-x", "a"), ("batch-y", 105), 110, true),
        (("web-7d9f-x", "a"), ("web-7d9f-y", 105), 0, false),
    ];
    for row @ ((evicted, from), (pending, created), cache_started, expected) in table {
        let index = Index::new(Vec::new());
        for name in ["a", "b"] {
            put(
                &index,
                Object::Node(ObservedNode {
                    at: at(100),
                    ..node(name, true)
                }),
            );
        }
        put(
            &index,
            Object::Pod(PodView {
                node: Some(from.into()),
                terminating: true,
                ..pod(evicted, 0, None)
            }),
        );
        put(
            &index,
            Object::Pod(PodView {
                unschedulable: true,
                created_at: at(created),
                ..pod(pending, 1, None)
            }),
        );
        let query = OutlookQuery {
            held_pod: "web-7d9f-z".into(),
            is_ready: true,
            node: "a".into(),
            requested_at: at(101),
            unschedulable: [uid("pod", "web-7d9f-y", 1)].into(),
            replacement: None,
            own_nodes: BTreeSet::new(),
            needs_node_since: at(101),
            creating: BTreeSet::new(),
            surge_replicas: 0,
        };
        assert_eq!(
            index.stranded_since(&query, at(cache_started)),
            expected.then(|| at(created)),
            "{row:?}"
        );
        put(
            &index,
            Object::Pod(PodView {
                node: Some("c".into()),
                ..pod(pending, 1, None)
            }),
        );
        assert_eq!(
            index.stranded_since(&query, at(cache_started)),
            None,
            "{row:?}"
        );
    }
}
