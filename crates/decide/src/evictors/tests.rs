use super::*;

#[test]
fn a_user_is_recognised_by_what_manifests_charts_and_clouds_call_it() {
    for (username, expected) in [
        ("cluster-autoscaler", "Cluster Autoscaler"),
        ("system:serviceaccount:kube-system:cluster-autoscaler", "Cluster Autoscaler"),
        ("system:serviceaccount:scaling:ca-aws-cluster-autoscaler", "Cluster Autoscaler"),
        ("system:serviceaccount:kube-system:karpenter", "Karpenter"),
        ("system:serviceaccount:karpenter:karpenter-sa", "Karpenter"),
        ("system:serviceaccount:kube-system:descheduler-sa", "descheduler"),
        ("system:serviceaccount:kube-system:descheduler", "descheduler"),
        ("system:serviceaccount:kube-system:kured", "kured"),
        ("eks:node-manager", "EKS managed node group"),
        ("system:serviceaccount:kube-system:aws-node-termination-handler", "AWS Node Termination Handler"),
        ("system:serviceaccount:castai-agent:castai-evictor", "CAST AI Evictor"),
        ("system:serviceaccount:kube-system:vpa-updater", "Vertical Pod Autoscaler updater"),
        ("system:serviceaccount:vpa:vpa-vertical-pod-autoscaler-updater", "Vertical Pod Autoscaler updater"),
        ("system:serviceaccount:argo-rollouts:argo-rollouts", "Argo Rollouts"),
        (
            "system:serviceaccount:openshift-machine-config-operator:machine-config-controller",
            "OpenShift Machine Config Operator",
        ),
        ("system:serviceaccount:nmo:node-maintenance-operator-controller-manager", "medik8s Node Maintenance Operator"),
        ("system:serviceaccount:system-upgrade:system-upgrade", "Rancher System Upgrade Controller"),
        ("system:serviceaccount:kube-system:draino", "draino"),
    ] {
        assert_eq!(recognise(username).map(|evictor| evictor.name), Some(expected), "{username}");
    }
}

#[test]
fn nobody_is_recognised_by_a_name_that_only_looks_alike() {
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
        assert_eq!(recognise(username), None, "{username}");
    }
}

#[test]
fn the_limits_are_those_of_the_sources() {
    for (evictor, minutes) in [
        (CLUSTER_AUTOSCALER, Some(2)),
        (AWS_NODE_TERMINATION_HANDLER, Some(2)),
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
fn an_evictor_gives_up_only_before_a_longer_wait_than_its_own() {
    let two_minutes = Duration::from_mins(2);
    assert!(CLUSTER_AUTOSCALER.gives_up_before(two_minutes + Duration::from_secs(1)));
    assert!(!CLUSTER_AUTOSCALER.gives_up_before(two_minutes));
    assert!(DESCHEDULER.gives_up_before(Duration::from_secs(1)));
    assert!(!KUBECTL.gives_up_before(Duration::from_hours(999)), "its --timeout is unknown");
}

#[test]
fn patience_is_told_in_words() {
    assert_eq!(CLUSTER_AUTOSCALER.patience(), "waits up to 2 min (--max-pod-eviction-time)");
    assert_eq!(EKS_NODE_GROUP.patience(), "waits up to 15 min");
    assert_eq!(GKE_UPGRADE.patience(), "waits up to 1 h");
    assert_eq!(DESCHEDULER.patience(), "tries once per cycle and does not wait");
    assert_eq!(KUBECTL.patience(), "waits indefinitely unless a timeout is set (--timeout, none by default)");
    assert_eq!(in_words(Duration::from_secs(510)), "8 min 30 s");
    assert_eq!(in_words(Duration::from_secs(45)), "45 s");
    assert_eq!(in_words(Duration::from_mins(90)), "1 h 30 min");
}

#[test]
fn every_evictor_has_a_name_of_its_own_a_reaction_and_a_source_and_users_do_not_overlap() {
    for (at, evictor) in known().iter().enumerate() {
        assert!(!evictor.when_refused.is_empty() && !evictor.source.is_empty(), "{}", evictor.name);
        for other in &known()[at + 1..] {
            assert_ne!(evictor.name, other.name);
            assert!(evictor.users.iter().all(|user| !other.users.contains(user)), "{}", other.name);
        }
    }
}
