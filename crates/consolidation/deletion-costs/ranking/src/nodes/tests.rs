use super::*;
use crate::testing::node;

#[test]
fn nodes_iterate_in_name_order_after_updates() {
    let mut nodes: Nodes = ["c", "a", "b"]
        .into_iter()
        .map(|name| (name.into(), node(name, "z")))
        .collect();
    assert!(nodes.remove("a").is_some() && nodes.remove("a").is_none());
    assert!(nodes.insert("0".into(), node("0", "z")).is_none());
    let drifted = NodeFacts {
        drifted: true,
        ..node("b", "z")
    };
    assert_eq!(
        nodes.insert("b".into(), drifted.clone()),
        Some(node("b", "z")),
        "returns the previous state"
    );
    assert_eq!(
        nodes.iter().map(|(name, _)| &**name).collect::<Vec<_>>(),
        ["0", "b", "c"]
    );
    assert_eq!(
        (nodes.get("b"), nodes.get("a"), nodes.len()),
        (Some(&drifted), None, 3)
    );
}
