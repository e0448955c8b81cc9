use super::*;

#[test]
fn a_nodepool_counts_before_a_group_and_the_groups_in_their_order() {
    let labels = |labels: &'static [(&str, &str)]| {
        move |key: &str| labels.iter().find(|(other, _)| *other == key).map(|(_, value)| *value)
    };
    let table: [(&[(&str, &str)], _); 4] = [
        (&[("eks.amazonaws.com/nodegroup", "system"), (KARPENTER, "general")], Some("general")),
        (&[("alpha.eksctl.io/nodegroup-name", "a"), ("eks.amazonaws.com/nodegroup", "b")], Some("b")),
        (&[(KARPENTER, ""), ("kops.k8s.io/instancegroup", "nodes")], Some("nodes")),
        (&[("node-pool", "x")], None),
    ];
    for (given, expected) in table {
        assert_eq!(of_labels(labels(given)), expected, "{given:?}");
    }
}
