use super::*;

#[test]
fn operator_is_recognized_from_its_budget() {
    let cases = [
        (
            "pg-primary",
            "cnpg.io/cluster",
            Some(Operator::CloudNativePg),
        ),
        // The budget of the standbys is an ordinary budget.
        ("pg", "cnpg.io/cluster", None),
        ("redis-primary", "app", None),
        (
            "instance-manager-4f1c",
            "longhorn.io/component",
            Some(Operator::Longhorn),
        ),
        ("csi-attacher", "longhorn.io/component", None),
        ("rook-ceph-osd", "app", Some(Operator::Rook)),
        ("rook-ceph-osd-zone-a", "app", Some(Operator::Rook)),
        ("rook-ceph-mon-pdb", "app", None),
        (
            "events-kafka",
            "strimzi.io/cluster",
            Some(Operator::Strimzi),
        ),
        ("events-connect", "strimzi.io/cluster", None),
        (
            "postgres-orders-pdb",
            "spilo-role",
            Some(Operator::ZalandoPostgres),
        ),
        (
            "postgres-orders-critical-op-pdb",
            "critical-operation",
            None,
        ),
        ("orders-replicas", "spilo-role", None),
        // KubeVirt's budget also has an owner.
        ("erp", "kubevirt.io/created-by", None),
    ];
    for (name, label, expected) in cases {
        let budget = BudgetIdentity {
            name,
            label_keys: vec![label],
            owner_api_versions: Vec::new(),
            owned_by: None,
        };
        assert_eq!(Operator::from_budget(&budget), expected, "{name}");
    }
}
