use super::*;
use crate::testing::node;
use belay_kube_rules::node_pool::is_pool_selector;

#[test]
fn entries_match_by_pool_pattern_or_labels() {
    let table = [
        ("gpu-a10", Some("gpu-a10"), true),
        ("gpu", Some("gpu-a10"), false),
        ("gpu-*", Some("gpu-a10"), true),
        ("*-a*0", Some("gpu-a10"), true),
        ("*a*u*", Some("gpu-a10"), false),
        ("ab*ba", Some("aba"), false),
        ("gpu-*", None, false),
        ("*", None, true),
        ("topology.kubernetes.io/zone=west-*", None, true),
        (
            "topology.kubernetes.io/zone=west-1,kubernetes.io/hostname=n1",
            None,
            true,
        ),
        (
            "topology.kubernetes.io/zone=west-1,kubernetes.io/hostname=n2",
            None,
            false,
        ),
        ("tier=*", None, false),
    ];
    for (entry, pool, expected) in table {
        let node = NodeFacts {
            pool: pool.map(Into::into),
            ..node("n1", "west-1")
        };
        assert!(is_pool_selector(entry), "{entry}");
        assert_eq!(selects(entry, &node), expected, "{entry} and {pool:?}");
    }
}

#[test]
fn unmatchable_entries_are_invalid() {
    for entry in [
        "",
        "a b",
        "a,b",
        "gpu-?",
        "=a",
        "tier!=batch",
        "tier==batch",
        "tier=a, b=c",
        "tier in (a)",
    ] {
        assert!(!is_pool_selector(entry), "{entry}");
    }
}
