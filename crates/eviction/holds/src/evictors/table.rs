//! The table of known eviction clients. Each limit is a default that a cluster can override.
//!
//! To add a client, add an entry to [`KNOWN`]. No other file lists clients.

use std::time::Duration;

use belay_kube_rules::eviction::{ClientRules, Marker};
use belay_kube_rules::{IntOrPercent, annotations, labels, node_group, node_pool};

use super::evictor::{
    Cordons, DrainStrategy, Evictor, Predictor, RetryLimit, ScaleUpExemption, StuckPods, Upgrade,
    User,
};
use crate::client_order::ClientOrder;

const fn minutes(minutes: u64, setting: Option<&'static str>) -> RetryLimit {
    RetryLimit::Fixed {
        limit: Duration::from_mins(minutes),
        setting,
    }
}

/// The defaults of an entry: a client that drains like kubectl, and that no command lists.
const DEFAULT: Evictor = Evictor {
    name: "",
    users: &[],
    restarts: false,
    limit: RetryLimit::Unknown,
    pause: None,
    node_terminates_after: None,
    scale_up_exemption: None,
    when_denied: "",
    source: "",
    rules: ClientRules::DRAIN,
    order: ClientOrder::WithoutDaemons,
    explain: None,
    forecast: None,
};

/// A client that drains a node and then returns it to service.
const fn in_place(flag: &'static str) -> DrainStrategy {
    DrainStrategy {
        flag,
        node_label: None,
        node_annotations: &[],
        surge: IntOrPercent::Int(0),
        drains_per_surge_node: false,
        retry_seconds: 5,
        forces: false,
        uses_node_pools: false,
        rejects_zero_unavailable: false,
        cordons: Cordons::OneByOne,
        upgrade: Upgrade::Replace,
        stuck_pods: StuckPods::Waits,
        waits_until_empty: false,
        is_drain_command: false,
        scales_down: false,
        max_grace_seconds: None,
    }
}

/// A client that adds one new node before it drains an old one.
const fn replacing(flag: &'static str) -> DrainStrategy {
    DrainStrategy {
        surge: IntOrPercent::Int(1),
        ..in_place(flag)
    }
}

pub(super) const KUBECTL_STRATEGY: DrainStrategy = DrainStrategy {
    cordons: Cordons::NamedFirst,
    ..in_place("kubectl")
};

/// Cluster Autoscaler. On GCE and GKE it runs alongside the API server, without a service account.
pub const CLUSTER_AUTOSCALER: Evictor = Evictor {
    name: "Cluster Autoscaler",
    users: &[
        User::Exact("cluster-autoscaler"),
        User::Exact("system:cluster-autoscaler"),
        User::ServiceAccount("cluster-autoscaler"),
        User::ServiceAccount("cluster-autoscaler-sa"),
    ],
    limit: minutes(2, Some("--max-pod-eviction-time")),
    // After a failed drain, `--scale-down-unneeded-time` starts again.
    pause: Some(Duration::from_mins(10)),
    // pkg/core/podlistprocessor/currently_drained_nodes.go
    scale_up_exemption: Some(ScaleUpExemption::ScaleUpDelay),
    when_denied: "retries every 10 s, then cancels the scale-down, uncordons the node and tries again after 10 min",
    source: "kubernetes-sigs/cluster-autoscaler pkg/config/flags/flags.go, pkg/core/scaledown/actuation/drain.go; \
             users: cloudprovider/*/examples, charts/cluster-autoscaler, kubernetes/kubernetes \
             cluster/addons/rbac/cluster-autoscaler, aws-ia/terraform-aws-eks-blueprints-addons main.tf",
    rules: ClientRules {
        markers: &[Marker::SafeToEvict],
        ..ClientRules::DRAIN
    },
    // `--daemonset-eviction-for-occupied-nodes` is enabled by default.
    order: ClientOrder::WithDaemons,
    explain: Some(Predictor::ClusterAutoscaler),
    forecast: Some(DrainStrategy {
        retry_seconds: 10,
        cordons: Cordons::NamedFirst,
        scales_down: true,
        // `--max-graceful-termination-sec`
        max_grace_seconds: Some(600),
        ..in_place("cluster-autoscaler")
    }),
    ..DEFAULT
};

/// Self-hosted Karpenter. The user of managed Karpenter (EKS Auto Mode, AKS node auto-provisioning) is not documented.
pub const KARPENTER: Evictor = Evictor {
    name: "Karpenter",
    users: &[
        User::ServiceAccount("karpenter"),
        User::ServiceAccount("karpenter-sa"),
    ],
    limit: RetryLimit::Configurable("terminationGracePeriod of the NodeClaim, none by default"),
    // pkg/utils/pdb/pdb.go, `IsCurrentlyReschedulable`
    scale_up_exemption: Some(ScaleUpExemption::DoNotDisrupt),
    when_denied: "retries at most every 10 s; shortly before the NodeClaim's terminationGracePeriod expires, it \
                   deletes the pod, which bypasses eviction webhooks",
    source: "kubernetes-sigs/karpenter pkg/controllers/node/termination/terminator/eviction.go; users: \
             aws/karpenter-provider-aws charts/karpenter, Azure/karpenter-provider-azure README.md",
    rules: ClientRules::KARPENTER,
    order: ClientOrder::ByGroup,
    explain: Some(Predictor::Karpenter),
    forecast: Some(DrainStrategy {
        forces: true,
        uses_node_pools: true,
        retry_seconds: 10,
        stuck_pods: StuckPods::Skips,
        node_label: Some(node_pool::KARPENTER),
        ..replacing("karpenter")
    }),
    ..DEFAULT
};

/// `kubectl drain` and tools that wrap it. It authenticates as the user who runs it.
pub(super) const KUBECTL: Evictor = Evictor {
    name: "kubectl drain",
    limit: RetryLimit::Configurable("--timeout, none by default"),
    when_denied: "prints the denial and retries every 5 s",
    source: "kubernetes/kubectl pkg/cmd/drain/drain.go, pkg/drain/drain.go",
    explain: Some(Predictor::Kubectl),
    forecast: Some(KUBECTL_STRATEGY),
    ..DEFAULT
};

/// `belay drain`. It is not in [`KNOWN`], because the webhook cannot recognize it.
pub(super) const BELAY_DRAIN: Evictor = Evictor {
    name: "belay drain",
    limit: minutes(30, Some("--timeout")),
    ..DEFAULT
};
pub(super) const BELAY_STRATEGY: DrainStrategy = DrainStrategy {
    is_drain_command: true,
    cordons: Cordons::NamedFirst,
    ..in_place("belay")
};

/// An update of an EKS managed node group. EKS also drains interrupted Spot nodes, but nothing distinguishes that drain
/// from an update, so it has no `node_terminates_after`.
pub(super) const EKS_NODE_GROUP: Evictor = Evictor {
    name: "EKS managed node group",
    users: &[User::Exact("eks:node-manager")],
    limit: minutes(15, None),
    when_denied: "retries, then fails the update with PodEvictionFailure; a forced update deletes the pods, and \
                   deleting a node group proceeds after 5 min",
    source: "Amazon EKS user guide, managed-node-update-behavior and delete-managed-node-group; user: AWS Knowledge \
             Center, eks-managed-node-group-update",
    explain: Some(Predictor::Drain),
    forecast: Some(DrainStrategy {
        cordons: Cordons::AfterSurge,
        waits_until_empty: true,
        node_label: Some(labels::EKS_NODE_GROUP),
        ..replacing("eks")
    }),
    ..DEFAULT
};

/// An upgrade of an AKS node pool. Its user is not documented.
pub(super) const AKS_UPGRADE: Evictor = Evictor {
    name: "AKS node pool upgrade",
    limit: minutes(30, Some("drainTimeoutInMinutes of the node pool")),
    when_denied: "retries, then fails the upgrade and handles the node according to undrainableNodeBehavior",
    source: "Azure REST API, AgentPoolUpgradeSettings.drainTimeoutInMinutes; Azure/AKS#4306",
    explain: Some(Predictor::Drain),
    forecast: Some(DrainStrategy {
        surge: IntOrPercent::Percent(10),
        // MicrosoftDocs/azure-aks-docs, `articles/aks/upgrade-aks-node-pools-rolling.md`
        drains_per_surge_node: true,
        upgrade: Upgrade::Reimage,
        // MicrosoftDocs/SupportArticles-docs, `azure-kubernetes/error-codes/unsatisfiablepdb-error.md`
        rejects_zero_unavailable: true,
        node_label: Some(labels::AKS_AGENT_POOL),
        ..replacing("aks")
    }),
    ..DEFAULT
};

/// An upgrade of a GKE node pool. Its user is not documented.
pub(super) const GKE_UPGRADE: Evictor = Evictor {
    name: "GKE node upgrade",
    limit: minutes(60, None),
    when_denied: "retries, then forcibly removes the pod",
    source: "googleforgames/agones site, controlling-disruption; strimzi/drain-cleaner#58",
    explain: Some(Predictor::Drain),
    forecast: Some(DrainStrategy {
        forces: true,
        // GKE's API reference, `UpgradeSettings`
        drains_per_surge_node: true,
        node_label: Some(labels::GKE_NODE_POOL),
        ..replacing("gke")
    }),
    ..DEFAULT
};

/// AWS Node Termination Handler. It sets no taint by default, so each of its drains can be a Spot interruption.
pub const AWS_NODE_TERMINATION_HANDLER: Evictor = Evictor {
    name: "AWS Node Termination Handler",
    users: &[
        User::ServiceAccount("aws-node-termination-handler"),
        User::ServiceAccount("aws-node-termination-handler-sa"),
    ],
    limit: minutes(2, Some("--node-termination-grace-period")),
    node_terminates_after: Some(Duration::from_mins(2)),
    when_denied: "retries every 5 s, then gives up; a Spot instance always terminates 2 min after its interruption \
                   notice",
    source: "aws/aws-node-termination-handler pkg/config/config.go, pkg/node/node.go; users: \
             config/helm/aws-node-termination-handler, aws-ia/terraform-aws-eks-blueprints-addons main.tf",
    explain: Some(Predictor::Drain),
    ..DEFAULT
};

/// Like its model on AWS, it sets no taint by default. An Azure Spot VM has 30 s of notice.
pub(crate) const AKS_NODE_TERMINATION_HANDLER: Evictor = Evictor {
    name: "aks-node-termination-handler",
    users: &[User::ServiceAccount("aks-node-termination-handler")],
    limit: minutes(2, Some("-nodeGracePeriodSeconds")),
    node_terminates_after: Some(Duration::from_secs(30)),
    when_denied: "retries every 5 s, then gives up; a Spot VM can terminate 30 s after its notice",
    source: "maksim-paskal/aks-node-termination-handler pkg/api/api.go, pkg/config/config.go; user: \
             charts/aks-node-termination-handler",
    ..DEFAULT
};

pub(super) const DESCHEDULER: Evictor = Evictor {
    name: "descheduler",
    users: &[
        User::ServiceAccount("descheduler"),
        User::ServiceAccount("descheduler-sa"),
    ],
    limit: RetryLimit::Once,
    when_denied: "counts the eviction as failed and checks the pod again in its next cycle",
    source: "kubernetes-sigs/descheduler pkg/descheduler/evictions/evictions.go; users: kubernetes/base/rbac.yaml, \
             charts/descheduler",
    explain: Some(Predictor::Descheduler),
    ..DEFAULT
};

/// kured, which drains before it reboots a node.
pub(super) const KURED: Evictor = Evictor {
    name: "kured",
    users: &[User::ServiceAccount("kured")],
    limit: RetryLimit::Configurable("--drain-timeout, none by default"),
    when_denied: "retries immediately (since 1.22), so Belay tells it to wait 5 s; after its timeout, it reboots \
                   the node only if --force-reboot is set",
    source: "kubereboot/kured cmd/kured/main.go; user: kured-rbac.yaml",
    explain: Some(Predictor::Kured),
    forecast: Some(in_place("kured")),
    ..DEFAULT
};

/// Cluster API. It authenticates as `kubernetes-admin`, which administrators also use.
pub(super) const CLUSTER_API: Evictor = Evictor {
    name: "Cluster API",
    limit: RetryLimit::Configurable("nodeDrainTimeoutSeconds of the Machine, none by default"),
    when_denied: "reports the denial in the Machine's conditions and retries; after its timeout, it deletes the \
                   machine with the pod still on it",
    source: "kubernetes-sigs/cluster-api core/reconcilers/machine/drain; util/kubeconfig/kubeconfig.go",
    rules: ClientRules {
        markers: &[Marker::DrainLabel],
        ..ClientRules::DRAIN
    },
    explain: Some(Predictor::Drain),
    forecast: Some(DrainStrategy {
        forces: true,
        stuck_pods: StuckPods::SkipsOnUnreachableNodes,
        // The Cluster API book, "Machine deletion process".
        retry_seconds: 20,
        waits_until_empty: true,
        node_annotations: &[
            annotations::CLUSTER_API_MACHINE,
            node_group::CLUSTER_API_OWNER,
        ],
        ..replacing("cluster-api")
    }),
    ..DEFAULT
};

pub(super) const CAST_AI: Evictor = Evictor {
    name: "CAST AI Evictor",
    users: &[User::ServiceAccount("castai-evictor")],
    limit: RetryLimit::Unknown,
    when_denied: "tries the node again in a later cycle",
    source: "docs.cast.ai/docs/evictor; user: castai/helm-charts charts/castai-evictor",
    explain: Some(Predictor::CastAi),
    ..DEFAULT
};

/// All known clients, in display order.
pub(super) const KNOWN: &[Evictor] = &[
    CLUSTER_AUTOSCALER,
    KARPENTER,
    DESCHEDULER,
    KUBECTL,
    EKS_NODE_GROUP,
    AKS_UPGRADE,
    GKE_UPGRADE,
    AWS_NODE_TERMINATION_HANDLER,
    AKS_NODE_TERMINATION_HANDLER,
    CLUSTER_API,
    KURED,
    Evictor {
        name: "Talos upgrade",
        limit: minutes(5, None),
        when_denied: "retries every 5 s, then fails the upgrade; before Talos 1.13, the upgrade continues",
        source: "siderolabs/talos cmd/talosctl/cmd/talos/upgrade.go, pkg/kubernetes/kubernetes.go",
        explain: Some(Predictor::Drain),
        forecast: Some(in_place("talos")),
        ..DEFAULT
    },
    CAST_AI,
    Evictor {
        name: "Spot Ocean",
        when_denied: "how long it retries is not known",
        source: "Spot Ocean documentation, labels and FAQ",
        explain: Some(Predictor::SpotOcean),
        ..DEFAULT
    },
    Evictor {
        name: "OpenShift Machine Config Operator",
        users: &[User::ServiceAccountIn {
            namespace: "openshift-machine-config-operator",
            name: "machine-config-controller",
        }],
        limit: RetryLimit::Unlimited,
        when_denied: "retries in attempts of 90 s each, reports a failed drain after 1 h and keeps retrying",
        source: "openshift/machine-config-operator pkg/controller/drain/drain_controller.go; user: \
                 manifests/machineconfigcontroller/sa.yaml",
        ..DEFAULT
    },
    Evictor {
        name: "medik8s Node Maintenance Operator",
        users: &[User::ServiceAccount(
            "node-maintenance-operator-controller-manager",
        )],
        limit: RetryLimit::Unlimited,
        when_denied: "retries in attempts of 30 s each",
        source: "medik8s/node-maintenance-operator internal/controller/nodemaintenance_controller.go; user: \
                 config/default, config/rbac/service_account.yaml",
        ..DEFAULT
    },
    Evictor {
        name: "Rancher System Upgrade Controller",
        users: &[User::ServiceAccountIn {
            namespace: "system-upgrade",
            name: "system-upgrade",
        }],
        limit: RetryLimit::Configurable("drain.timeout of the Plan, and the deadline of its Jobs"),
        when_denied: "runs kubectl drain in a Job, which retries every 5 s",
        source: "rancher/system-upgrade-controller pkg/upgrade/job/job.go; user: \
                 manifests/system-upgrade-controller.yaml",
        ..DEFAULT
    },
    Evictor {
        name: "fleetlock",
        users: &[User::ServiceAccount("fleetlock")],
        limit: RetryLimit::Once,
        when_denied: "skips the node's remaining pods, and lets the node reboot",
        source: "poseidon/fleetlock internal/drainer/drain.go, internal/server.go; user: examples/k8s/service-account.yaml",
        ..DEFAULT
    },
    Evictor {
        name: "Vertical Pod Autoscaler updater",
        users: &[
            User::ServiceAccount("vpa-updater"),
            User::ServiceAccount("vertical-pod-autoscaler-updater"),
        ],
        restarts: true,
        limit: RetryLimit::Once,
        when_denied: "logs the denial and checks the pod again in its next loop",
        source: "kubernetes/autoscaler vertical-pod-autoscaler/pkg/updater; users: deploy/vpa-rbac.yaml, \
                 charts/vertical-pod-autoscaler",
        ..DEFAULT
    },
    Evictor {
        name: "Argo Rollouts",
        users: &[User::ServiceAccount("argo-rollouts")],
        restarts: true,
        limit: RetryLimit::Unlimited,
        when_denied: "retries when it next reconciles the Rollout",
        source: "argoproj/argo-rollouts rollout/restart.go; user: manifests/base/argo-rollouts-sa.yaml",
        ..DEFAULT
    },
    Evictor {
        name: "draino",
        users: &[User::ServiceAccount("draino")],
        limit: RetryLimit::Fixed {
            limit: Duration::from_secs(8 * 60 + 30),
            setting: Some("--max-grace-period and --eviction-headroom"),
        },
        when_denied: "retries every 5 s, then marks the drain as failed",
        source: "planetlabs/draino internal/kubernetes/drainer.go; user: manifest.yml",
        ..DEFAULT
    },
];
