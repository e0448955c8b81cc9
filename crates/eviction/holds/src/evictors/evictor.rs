//! The description of one eviction client.
//!
//! The default surges come from the EKS user guide (`managed-node-update-behavior`), GKE's
//! `node-pool-upgrade-strategies`, Azure/AKS `CHANGELOG.md` (10% since Kubernetes 1.32),
//! Karpenter's `concepts/disruption.md` and Cluster API's `api/v1beta1/machinedeployment_types.go`.

use std::time::Duration;

use belay_kube_rules::IntOrPercent;
use belay_kube_rules::eviction::ClientRules;

use crate::client_order::ClientOrder;

/// An eviction client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Evictor {
    /// Display name.
    pub name: &'static str,
    /// The users that the client authenticates as. Empty if a user name does not identify it.
    pub users: &'static [User],
    /// The client evicts pods to restart or resize them, not to drain nodes.
    pub restarts: bool,
    /// How long the client retries for one pod.
    pub limit: RetryLimit,
    /// How long the client waits before it drains the node again, after it has given up.
    pub pause: Option<Duration>,
    /// The client drains a node that terminates this long after the drain starts, even if the node still has pods.
    pub node_terminates_after: Option<Duration>,
    /// Set if the client adds nodes for the pods that it could not evict yet, as if they were pending.
    pub scale_up_exemption: Option<ScaleUpExemption>,
    /// What the client does after a 429 response, as a clause without a subject or period.
    pub when_denied: &'static str,
    /// Source of this information: a repository and file, or a document.
    pub source: &'static str,
    /// The annotations that the client respects, and how it checks PodDisruptionBudgets.
    pub rules: ClientRules,
    pub order: ClientOrder,
    /// How `belay explain` predicts the client's decision. `None` omits the client.
    pub explain: Option<Predictor>,
    /// How `belay forecast` simulates the client. `None` if `--evictor` does not accept it.
    pub forecast: Option<DrainStrategy>,
}

/// The rules that `belay explain` applies for a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Predictor {
    /// Only [`Evictor::rules`]. The other variants add what is specific to one tool.
    Drain,
    Kubectl,
    Kured,
    ClusterAutoscaler,
    Karpenter,
    Descheduler,
    CastAi,
    SpotOcean,
}

/// How a client drains a set of nodes by default.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub struct DrainStrategy {
    /// The value of `--evictor`.
    pub flag: &'static str,
    /// The label of the nodes that the client upgrades.
    pub node_label: Option<&'static str>,
    /// The annotations of the nodes that the client upgrades, if they have no such label.
    pub node_annotations: &'static [&'static str],
    /// The number of new nodes that join before the nodes that they replace are drained.
    pub surge: IntOrPercent,
    /// The client drains as many nodes together as it surges.
    pub drains_per_surge_node: bool,
    /// The longest interval between retries of a denied eviction. If it is not documented, kubectl's is assumed.
    pub retry_seconds: u32,
    /// The client removes the remaining pods after its timeout.
    pub forces: bool,
    /// The client follows the settings of Karpenter's NodePools and NodeClaims.
    pub uses_node_pools: bool,
    /// The client does not start if a budget has `maxUnavailable: 0`.
    pub rejects_zero_unavailable: bool,
    pub cordons: Cordons,
    /// What happens to a drained node if there are surge nodes.
    pub upgrade: Upgrade,
    pub stuck_pods: StuckPods,
    /// The client lists the node's pods again after the evictions, so a pod that returns to the node blocks it.
    pub waits_until_empty: bool,
    /// The client is `belay drain`, which hands pods over, and waits for the replacements between nodes.
    pub is_drain_command: bool,
    /// The client is Cluster Autoscaler, which checks each pod first, and deletes the nodes without adding any.
    pub scales_down: bool,
    /// The client shortens longer grace periods to this many seconds. Its timeout then covers only the evictions.
    pub max_grace_seconds: Option<u32>,
}

impl DrainStrategy {
    /// Returns whether the client can be combined with surge nodes.
    pub fn can_surge(&self) -> bool {
        !self.is_drain_command && !self.scales_down
    }

    /// Returns whether the client returns each node to service, even one that the user has named.
    pub fn uncordons_each_node(&self) -> bool {
        self.surge.is_zero() && self.cordons == Cordons::OneByOne
    }
}

/// When a client cordons the nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cordons {
    /// Each node before its own drain.
    OneByOne,
    /// All nodes that one command names, before the first drain (kubernetes/kubectl `pkg/cmd/drain/drain.go`).
    NamedFirst,
    /// All old nodes, once a new node has joined in each zone.
    AfterSurge,
}

/// How a client with surge nodes upgrades a drained node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Upgrade {
    /// It deletes the node.
    Replace,
    /// It reinstalls the node, which then returns.
    Reimage,
}

/// What a client does about a pod that does not finish terminating.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StuckPods {
    Waits,
    /// Cluster API, `SkipWaitForDeleteTimeoutSeconds` in `core/reconcilers/machine`.
    SkipsOnUnreachableNodes,
    /// Karpenter, `IsStuckTerminating` in `pkg/utils/pod/scheduling.go`.
    Skips,
}

/// A pattern that matches an eviction client's user name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum User {
    /// The complete user name.
    Exact(&'static str),
    /// A service account with this name in any namespace, optionally prefixed with a Helm release name and a hyphen.
    ServiceAccount(&'static str),
    /// A service account in one specific namespace, for names that are ambiguous on their own.
    ServiceAccountIn {
        namespace: &'static str,
        name: &'static str,
    },
}

/// How long an eviction client retries for one pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetryLimit {
    /// A fixed timeout.
    Fixed {
        /// The default timeout.
        limit: Duration,
        /// The setting that overrides the default, if any.
        setting: Option<&'static str>,
    },
    /// The client does not retry, but can try again in a later cycle.
    Once,
    /// The client retries indefinitely.
    Unlimited,
    /// The client retries indefinitely unless this setting is used. The request does not show the setting's value.
    Configurable(&'static str),
    /// The timeout is not documented.
    Unknown,
}

impl RetryLimit {
    /// Returns the maximum retry duration, or `None` if it is unlimited or unknown.
    pub fn at_most(&self) -> Option<Duration> {
        match self {
            Self::Fixed { limit, .. } => Some(*limit),
            Self::Once => Some(Duration::ZERO),
            Self::Unlimited | Self::Configurable(_) | Self::Unknown => None,
        }
    }
}

impl Evictor {
    /// Returns whether the client is known to give up before `wait` has elapsed.
    pub fn gives_up_before(&self, wait: Duration) -> bool {
        self.limit.at_most().is_some_and(|limit| limit < wait)
    }

    /// Describes how long the client waits, for example `waits up to 2 min (--max-pod-eviction-time)`.
    pub fn describe_timeout(&self) -> String {
        match self.limit {
            RetryLimit::Fixed { limit, setting } => {
                let limit = format_duration(limit.as_secs());
                match setting {
                    Some(setting) => format!("waits up to {limit} ({setting})"),
                    None => format!("waits up to {limit}"),
                }
            }
            RetryLimit::Once => "tries once per cycle and does not wait".to_owned(),
            RetryLimit::Unlimited => "waits indefinitely".to_owned(),
            RetryLimit::Configurable(setting) => {
                format!("waits indefinitely unless a timeout is set ({setting})")
            }
            RetryLimit::Unknown => "has no documented timeout".to_owned(),
        }
    }
}

/// Formats seconds with at most two units, such as `2 min 30 s` or `1 h 5 min`.
pub fn format_duration(seconds: u64) -> String {
    match (seconds / 3600, seconds / 60 % 60, seconds % 60) {
        (0, 0, seconds) => format!("{seconds} s"),
        (0, minutes, 0) => format!("{minutes} min"),
        (0, minutes, seconds) => format!("{minutes} min {seconds} s"),
        (hours, 0, _) => format!("{hours} h"),
        (hours, minutes, _) => format!("{hours} h {minutes} min"),
    }
}

/// The annotation that keeps an autoscaler from adding a node for a pod that it is waiting to evict.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScaleUpExemption {
    /// `cluster-autoscaler.kubernetes.io/pod-scale-up-delay`.
    ScaleUpDelay,
    /// `karpenter.sh/do-not-disrupt`. The client also stops requesting the pod's eviction.
    DoNotDisrupt,
}
