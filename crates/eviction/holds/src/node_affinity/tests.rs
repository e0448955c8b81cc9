use super::*;
use crate::testing::hold;

fn avoided(phase: Phase, being_removed: &[&str]) -> Vec<String> {
    let mut hold = hold("web-old-1", "old");
    hold.status.phase = phase;
    nodes_to_avoid(
        &HandoverState {
            holds: &[&hold],
            leaving_nodes: &being_removed.iter().copied().collect(),
        },
        |_| false,
    )
}

fn patch(nodes: &[String], affinity: Option<&Value>) -> Vec<PatchOperation> {
    super::patch(nodes, affinity.unwrap_or(&Value::Null))
}

#[test]
fn new_pod_gets_only_a_preferred_node_affinity() {
    let expected = json!({"nodeAffinity": {PREFERRED: [{
        "weight": 1,
        "preference": {"matchExpressions": [{"key": HOSTNAME, "operator": "NotIn", "values": ["node-1", "node-7"]}]},
    }]}});
    for phase in [Phase::Pending, Phase::Active, Phase::Released] {
        let nodes = avoided(phase, &["node-7"]);
        assert_eq!(
            patch(&nodes, None),
            [add(&["spec", "affinity"], expected.clone())]
        );
        assert_eq!(
            patch(&nodes, Some(&expected)),
            [],
            "reinvocation adds nothing"
        );
    }
    assert_eq!(
        patch(&avoided(Phase::Completed, &["node-7"]), None),
        [],
        "a completed handover adds no affinity"
    );
}

#[test]
fn own_preferences_keep_their_rank_but_do_not_favor_the_held_pods_node() {
    let nodes = avoided(Phase::Active, &[]);
    let away = json!({"key": HOSTNAME, "operator": "NotIn", "values": ["node-1"]});
    let own =
        json!({"key": "karpenter.sh/capacity-type", "operator": "In", "values": ["on-demand"]});
    let table = [
        (
            json!({"matchExpressions": [own]}),
            json!({"matchExpressions": [own, away]}),
        ),
        (
            json!({"matchFields": [own]}),
            json!({"matchFields": [own], "matchExpressions": [away]}),
        ),
        (
            json!({"matchExpressions": []}),
            json!({"matchExpressions": []}),
        ),
        (json!("malformed"), json!("malformed")),
    ];
    for (preference, expected) in table {
        let terms = json!([{"weight": 50, "preference": preference}]);
        let mut pod = json!({"spec": {"affinity": {"nodeAffinity": {PREFERRED: terms}}}});
        let operations = patch(&nodes, Some(&pod["spec"]["affinity"]));
        json_patch::patch(&mut pod, &operations).unwrap();
        assert_eq!(
            pod["spec"]["affinity"]["nodeAffinity"][PREFERRED],
            json!([{"weight": 50, "preference": expected}, {"weight": 1, "preference": {"matchExpressions": [away]}}])
        );
        assert_eq!(
            patch(&nodes, Some(&pod["spec"]["affinity"])),
            [],
            "reinvocation adds nothing"
        );
    }
}

#[test]
fn truncated_node_list_includes_the_held_pods_node() {
    let names: Vec<_> = (0..500).map(|index| format!("m-{index:03}")).collect();
    let nodes = avoided(
        Phase::Active,
        &names.iter().map(String::as_str).collect::<Vec<_>>(),
    );
    assert_eq!(
        (nodes.len(), nodes.contains(&"node-1".to_owned())),
        (MAX_NODES, true)
    );
}

#[test]
fn missing_parent_fields_produce_the_same_affinity() {
    let nodes = avoided(Phase::Active, &[]);
    let expected = json!(patch(&nodes, None))[0]["value"].take();
    for affinity in [
        json!({}),
        json!({"nodeAffinity": {}}),
        json!({"nodeAffinity": {PREFERRED: []}}),
    ] {
        let operations = patch(&nodes, Some(&affinity));
        let mut pod = json!({"spec": {"affinity": affinity}});
        json_patch::patch(&mut pod, &operations).unwrap();
        assert_eq!(pod["spec"]["affinity"], expected);
    }
}

#[test]
fn the_patch_adds_only_what_is_absent() {
    let list = format!("/spec/affinity/nodeAffinity/{PREFERRED}");
    let end = format!("{list}/-");
    let table = [
        ("null affinity", Value::Null, Some("/spec/affinity")),
        (
            "only podAntiAffinity",
            json!({"podAntiAffinity": {}}),
            Some("/spec/affinity/nodeAffinity"),
        ),
        (
            "an empty nodeAffinity",
            json!({"nodeAffinity": {}}),
            Some(&*list),
        ),
        (
            "existing terms",
            json!({"nodeAffinity": {PREFERRED: [{"weight": 1}]}}),
            Some(&*end),
        ),
        ("malformed nodeAffinity", json!({"nodeAffinity": "x"}), None),
        (
            "malformed term list",
            json!({"nodeAffinity": {PREFERRED: {}}}),
            None,
        ),
    ];
    for (name, affinity, expected) in table {
        let path = patch(&avoided(Phase::Active, &[]), Some(&affinity))
            .pop()
            .map(|add| add.path().to_string());
        assert_eq!(path.as_deref(), expected, "{name}");
    }
}

#[test]
fn node_names_that_are_not_valid_label_values_are_omitted() {
    let (longest, too_long) = ("x".repeat(63), "y".repeat(64));
    assert_eq!(
        avoided(Phase::Active, &[&longest, &too_long]),
        ["node-1", &longest]
    );
    let mut hold = hold("web-old-1", "old");
    hold.spec.victim_node = too_long;
    assert_eq!(
        nodes_to_avoid(
            &HandoverState {
                holds: &[&hold],
                leaving_nodes: &BTreeSet::from(["node-7"])
            },
            |_| false
        ),
        ["node-7"]
    );
}

#[test]
fn node_that_already_excludes_the_pod_is_omitted() {
    let hold = hold("web-old-1", "old");
    let state = HandoverState {
        holds: &[&hold],
        leaving_nodes: &BTreeSet::from(["node-1", "node-2", "node-3"]),
    };
    assert_eq!(
        nodes_to_avoid(&state, |node| node == "node-2"),
        ["node-1", "node-3"]
    );
    assert!(nodes_to_avoid(&state, |node| node == "node-1").is_empty());
}
