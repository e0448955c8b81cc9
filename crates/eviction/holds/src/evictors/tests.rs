use std::time::Duration;

use super::table::{
    AKS_NODE_TERMINATION_HANDLER, AKS_UPGRADE, AWS_NODE_TERMINATION_HANDLER, CAST_AI, CLUSTER_API,
    CLUSTER_AUTOSCALER, DESCHEDULER, EKS_NODE_GROUP, GKE_UPGRADE, KARPENTER, KUBECTL, KURED,
};
use super::*;

#[test]
fn known_user_names_are_recognized() {
    for (username, expected) in [
        ("cluster-autoscaler", "Cluster Autoscaler"),
        (
            "system:serviceaccount:kube-system:cluster-autoscaler",
            "Cluster Autoscaler",
        ),
        ("system:cluster-autoscaler", "Cluster Autoscaler"),
        (
            "system:serviceaccount:kube-system:cluster-autoscaler-sa",
            "Cluster Autoscaler",
        ),
        (
            "system:serviceaccount:nth:aws-node-termination-handler-sa",
            "AWS Node Termination Handler",
        ),
        (
            "system:serviceaccount:scaling:ca-aws-cluster-autoscaler",
            "Cluster Autoscaler",
        ),
        ("system:serviceaccount:kube-system:karpenter", "Karpenter"),
        ("system:serviceaccount:karpenter:karpenter-sa", "Karpenter"),
        (
            "system:serviceaccount:kube-system:descheduler-sa",
            "descheduler",
        ),
        (
            "system:serviceaccount:kube-system:descheduler",
            "descheduler",
        ),
        ("system:serviceaccount:kube-system:kured", "kured"),
        ("eks:node-manager", "EKS managed node group"),
        (
            "system:serviceaccount:kube-system:aws-node-termination-handler",
            "AWS Node Termination Handler",
        ),
        (
            "system:serviceaccount:castai-agent:castai-evictor",
            "CAST AI Evictor",
        ),
        (
            "system:serviceaccount:kube-system:vpa-updater",
            "Vertical Pod Autoscaler updater",
        ),
        (
            "system:serviceaccount:vpa:vpa-vertical-pod-autoscaler-updater",
            "Vertical Pod Autoscaler updater",
        ),
        (
            "system:serviceaccount:argo-rollouts:argo-rollouts",
            "Argo Rollouts",
        ),
        (
            "system:serviceaccount:openshift-machine-config-operator:machine-config-controller",
            "OpenShift Machine Config Operator",
        ),
        (
            "system:serviceaccount:nmo:node-maintenance-operator-controller-manager",
            "medik8s Node Maintenance Operator",
        ),
        (
            "system:serviceaccount:system-upgrade:system-upgrade",
            "Rancher System Upgrade Controller",
        ),
        ("system:serviceaccount:kube-system:draino", "draino"),
    ] {
        assert_eq!(
            recognize(username).map(|evictor| evictor.name),
            Some(expected),
            "{username}"
        );
    }
}

#[test]
fn similar_user_names_are_not_recognized() {
    for username in [
        "",
        "karpenter",
        "kubernetes-admin",
        "aksService",
        "alice@example.com",
        "system:serviceaccount:karpenter",
        "system:serviceaccount:karpenter:default",
        "system:serviceaccount:kube-system:mykarpenter",
        "system:serviceaccount:kube-system:-karpenter",
        "system:serviceaccount:kube-system:karpenter-webhook",
        "system:serviceaccount:kube-system:cluster-autoscaler:x",
        "system:serviceaccount:elsewhere:system-upgrade",
        "system:serviceaccount:elsewhere:machine-config-controller",
        "system:serviceaccount:elsewhere:controller-manager",
    ] {
        assert_eq!(recognize(username), None, "{username}");
    }
}

#[test]
fn limits_match_upstream_defaults() {
    for (evictor, minutes) in [
        (CLUSTER_AUTOSCALER, Some(2)),
        (AWS_NODE_TERMINATION_HANDLER, Some(2)),
        (AKS_NODE_TERMINATION_HANDLER, Some(2)),
        (EKS_NODE_GROUP, Some(15)),
        (AKS_UPGRADE, Some(30)),
        (GKE_UPGRADE, Some(60)),
        (DESCHEDULER, Some(0)),
        (KARPENTER, None),
        (KUBECTL, None),
        (CLUSTER_API, None),
        (KURED, None),
        (CAST_AI, None),
    ] {
        let limit = minutes.map(Duration::from_mins);
        assert_eq!(evictor.limit.at_most(), limit, "{}", evictor.name);
    }
}

#[test]
fn client_gives_up_only_if_wait_exceeds_its_limit() {
    let two_minutes = Duration::from_mins(2);
    assert!(CLUSTER_AUTOSCALER.gives_up_before(two_minutes + Duration::from_secs(1)));
    assert!(!CLUSTER_AUTOSCALER.gives_up_before(two_minutes));
    assert!(DESCHEDULER.gives_up_before(Duration::from_secs(1)));
    assert!(
        !KUBECTL.gives_up_before(Duration::from_hours(999)),
        "kubectl's --timeout is unknown"
    );
}

#[test]
fn timeouts_are_described_in_words() {
    assert_eq!(
        CLUSTER_AUTOSCALER.describe_timeout(),
        "waits up to 2 min (--max-pod-eviction-time)"
    );
    assert_eq!(EKS_NODE_GROUP.describe_timeout(), "waits up to 15 min");
    assert_eq!(GKE_UPGRADE.describe_timeout(), "waits up to 1 h");
    assert_eq!(
        DESCHEDULER.describe_timeout(),
        "tries once per cycle and does not wait"
    );
    assert_eq!(
        KUBECTL.describe_timeout(),
        "waits indefinitely unless a timeout is set (--timeout, none by default)"
    );
    assert_eq!(format_duration(510), "8 min 30 s");
    assert_eq!(format_duration(45), "45 s");
    assert_eq!(format_duration(90 * 60), "1 h 30 min");
}

#[test]
fn table_entries_are_complete_and_unique() {
    for (index, evictor) in known().iter().enumerate() {
        assert!(
            !evictor.when_denied.is_empty() && !evictor.source.is_empty(),
            "{}",
            evictor.name
        );
        for other in &known()[index + 1..] {
            assert_ne!(evictor.name, other.name);
            let flag = |evictor: &Evictor| evictor.forecast.map(|strategy| strategy.flag);
            assert!(
                flag(evictor).is_none() || flag(evictor) != flag(other),
                "{}",
                other.name
            );
            assert!(
                evictor.users.iter().all(|user| !other.users.contains(user)),
                "{}",
                other.name
            );
        }
    }
}
