use super::*;

#[test]
fn pool_labels_are_checked_in_order_of_precedence() {
    let labels = |labels: &'static [(&str, &str)]| {
        move |key: &str| {
            labels
                .iter()
                .find(|(other, _)| *other == key)
                .map(|(_, value)| *value)
        }
    };
    let table: [(&[(&str, &str)], _); 4] = [
        (
            &[
                ("eks.amazonaws.com/nodegroup", "system"),
                (KARPENTER, "general"),
            ],
            Some("general"),
        ),
        (
            &[
                ("alpha.eksctl.io/nodegroup-name", "a"),
                ("eks.amazonaws.com/nodegroup", "b"),
            ],
            Some("b"),
        ),
        (
            &[(KARPENTER, ""), ("kops.k8s.io/instancegroup", "nodes")],
            Some("nodes"),
        ),
        (&[("node-pool", "x")], None),
    ];
    for (given, expected) in table {
        assert_eq!(from_labels(labels(given)), expected, "{given:?}");
    }
}
