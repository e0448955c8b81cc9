//! The table of known eviction clients. Each limit is a default that a cluster can override.

use std::time::Duration;

use super::{Evictor, RetryLimit, User};

const fn minutes(minutes: u64, setting: Option<&'static str>) -> RetryLimit {
    RetryLimit::Fixed { limit: Duration::from_mins(minutes), setting }
}

/// Cluster Autoscaler. On GCE it runs alongside the API server as the user `cluster-autoscaler`.
pub const CLUSTER_AUTOSCALER: Evictor = Evictor {
    name: "Cluster Autoscaler",
    users: &[User::Exact("cluster-autoscaler"), User::ServiceAccount("cluster-autoscaler")],
    restarts: false,
    limit: minutes(2, Some("--max-pod-eviction-time")),
    when_denied: "retries every 10 s, then cancels the scale-down, uncordons the node and tries again minutes later",
    source: "kubernetes-sigs/cluster-autoscaler pkg/config/flags/flags.go, pkg/core/scaledown/actuation/drain.go; \
             users: cloudprovider/*/examples, charts/cluster-autoscaler, kubernetes/kubernetes \
             cluster/addons/rbac/cluster-autoscaler",
};

/// Self-hosted Karpenter. The user of managed Karpenter (EKS Auto Mode, AKS node auto-provisioning) is not documented.
pub const KARPENTER: Evictor = Evictor {
    name: "Karpenter",
    users: &[User::ServiceAccount("karpenter"), User::ServiceAccount("karpenter-sa")],
    restarts: false,
    limit: RetryLimit::Configurable("terminationGracePeriod of the NodeClaim, none by default"),
    when_denied: "retries at most every 10 s; shortly before the NodeClaim's terminationGracePeriod expires, it \
                   deletes the pod, which bypasses eviction webhooks",
    source: "kubernetes-sigs/karpenter pkg/controllers/node/termination/terminator/eviction.go; users: \
             aws/karpenter-provider-aws charts/karpenter, Azure/karpenter-provider-azure README.md",
};

/// `kubectl drain` and tools that wrap it. It authenticates as the user who runs it.
pub const KUBECTL: Evictor = Evictor {
    name: "kubectl drain",
    users: &[],
    restarts: false,
    limit: RetryLimit::Configurable("--timeout, none by default"),
    when_denied: "prints the denial and retries every 5 s",
    source: "kubernetes/kubectl pkg/cmd/drain/drain.go, pkg/drain/drain.go",
};

/// An update of an EKS managed node group.
pub const EKS_NODE_GROUP: Evictor = Evictor {
    name: "EKS managed node group",
    users: &[User::Exact("eks:node-manager")],
    restarts: false,
    limit: minutes(15, None),
    when_denied: "retries, then fails the update with PodEvictionFailure; a forced update deletes the pods, and \
                   deleting a node group proceeds after 5 min",
    source: "Amazon EKS user guide, managed-node-update-behavior and delete-managed-node-group; user: AWS Knowledge \
             Center, eks-managed-node-group-update",
};

/// An upgrade of an AKS node pool. Its user is not documented.
pub const AKS_UPGRADE: Evictor = Evictor {
    name: "AKS node pool upgrade",
    users: &[],
    restarts: false,
    limit: minutes(30, Some("drainTimeoutInMinutes of the node pool")),
    when_denied: "retries, then fails the upgrade and handles the node according to undrainableNodeBehavior",
    source: "Azure REST API, AgentPoolUpgradeSettings.drainTimeoutInMinutes; Azure/AKS#4306",
};

/// An upgrade of a GKE node pool. Its user is not documented.
pub const GKE_UPGRADE: Evictor = Evictor {
    name: "GKE node upgrade",
    users: &[],
    restarts: false,
    limit: minutes(60, None),
    when_denied: "retries, then forcibly removes the pod",
    source: "googleforgames/agones site, controlling-disruption; strimzi/drain-cleaner#58",
};

pub const AWS_NODE_TERMINATION_HANDLER: Evictor = Evictor {
    name: "AWS Node Termination Handler",
    users: &[User::ServiceAccount("aws-node-termination-handler")],
    restarts: false,
    limit: minutes(2, Some("--node-termination-grace-period")),
    when_denied: "retries every 5 s, then gives up; a Spot instance always terminates 2 min after its interruption \
                   notice",
    source: "aws/aws-node-termination-handler pkg/config/config.go, pkg/node/node.go; user: \
             config/helm/aws-node-termination-handler",
};

pub const DESCHEDULER: Evictor = Evictor {
    name: "descheduler",
    users: &[User::ServiceAccount("descheduler"), User::ServiceAccount("descheduler-sa")],
    restarts: false,
    limit: RetryLimit::Once,
    when_denied: "counts the eviction as failed and checks the pod again in its next cycle",
    source: "kubernetes-sigs/descheduler pkg/descheduler/evictions/evictions.go; users: kubernetes/base/rbac.yaml, \
             charts/descheduler",
};

/// kured, which drains before it reboots a node.
pub const KURED: Evictor = Evictor {
    name: "kured",
    users: &[User::ServiceAccount("kured")],
    restarts: false,
    limit: RetryLimit::Configurable("--drain-timeout, none by default"),
    when_denied: "retries immediately (since 1.22), so Belay tells it to wait 5 s; after its timeout, it reboots \
                   the node only if --force-reboot is set",
    source: "kubereboot/kured cmd/kured/main.go; user: kured-rbac.yaml",
};

/// Cluster API. It authenticates as `kubernetes-admin`, which administrators also use.
pub const CLUSTER_API: Evictor = Evictor {
    name: "Cluster API",
    users: &[],
    restarts: false,
    limit: RetryLimit::Configurable("nodeDrainTimeoutSeconds of the Machine, none by default"),
    when_denied: "reports the denial in the Machine's conditions and retries; after its timeout, it deletes the \
                   machine with the pod still on it",
    source: "kubernetes-sigs/cluster-api core/reconcilers/machine/drain; util/kubeconfig/kubeconfig.go",
};

pub const CAST_AI: Evictor = Evictor {
    name: "CAST AI Evictor",
    users: &[User::ServiceAccount("castai-evictor")],
    restarts: false,
    limit: RetryLimit::Unknown,
    when_denied: "tries the node again in a later cycle",
    source: "docs.cast.ai/docs/evictor; user: castai/helm-charts charts/castai-evictor",
};

/// All known clients, in display order.
pub(super) const KNOWN: &[Evictor] = &[
    CLUSTER_AUTOSCALER,
    KARPENTER,
    KUBECTL,
    EKS_NODE_GROUP,
    AKS_UPGRADE,
    GKE_UPGRADE,
    AWS_NODE_TERMINATION_HANDLER,
    DESCHEDULER,
    KURED,
    CLUSTER_API,
    CAST_AI,
    Evictor {
        name: "OpenShift Machine Config Operator",
        users: &[User::ServiceAccountIn {
            namespace: "openshift-machine-config-operator",
            name: "machine-config-controller",
        }],
        restarts: false,
        limit: RetryLimit::Unlimited,
        when_denied: "retries in attempts of 90 s each, reports a failed drain after 1 h and keeps retrying",
        source: "openshift/machine-config-operator pkg/controller/drain/drain_controller.go; user: \
                 manifests/machineconfigcontroller/sa.yaml",
    },
    Evictor {
        name: "medik8s Node Maintenance Operator",
        users: &[User::ServiceAccount("node-maintenance-operator-controller-manager")],
        restarts: false,
        limit: RetryLimit::Unlimited,
        when_denied: "retries in attempts of 30 s each",
        source: "medik8s/node-maintenance-operator internal/controller/nodemaintenance_controller.go; user: \
                 config/default, config/rbac/service_account.yaml",
    },
    Evictor {
        name: "Rancher System Upgrade Controller",
        users: &[User::ServiceAccountIn { namespace: "system-upgrade", name: "system-upgrade" }],
        restarts: false,
        limit: RetryLimit::Configurable("drain.timeout of the Plan, and the deadline of its Jobs"),
        when_denied: "runs kubectl drain in a Job, which retries every 5 s",
        source: "rancher/system-upgrade-controller pkg/upgrade/job/job.go; user: \
                 manifests/system-upgrade-controller.yaml",
    },
    Evictor {
        name: "Vertical Pod Autoscaler updater",
        users: &[User::ServiceAccount("vpa-updater"), User::ServiceAccount("vertical-pod-autoscaler-updater")],
        restarts: true,
        limit: RetryLimit::Once,
        when_denied: "logs the denial and checks the pod again in its next loop",
        source: "kubernetes/autoscaler vertical-pod-autoscaler/pkg/updater; users: deploy/vpa-rbac.yaml, \
                 charts/vertical-pod-autoscaler",
    },
    Evictor {
        name: "Argo Rollouts",
        users: &[User::ServiceAccount("argo-rollouts")],
        restarts: true,
        limit: RetryLimit::Unlimited,
        when_denied: "retries when it next reconciles the Rollout",
        source: "argoproj/argo-rollouts rollout/restart.go; user: manifests/base/argo-rollouts-sa.yaml",
    },
    Evictor {
        name: "draino",
        users: &[User::ServiceAccount("draino")],
        restarts: false,
        limit: RetryLimit::Fixed {
            limit: Duration::from_secs(8 * 60 + 30),
            setting: Some("--max-grace-period and --eviction-headroom"),
        },
        when_denied: "retries every 5 s, then marks the drain as failed",
        source: "planetlabs/draino internal/kubernetes/drainer.go; user: manifest.yml",
    },
];
