//! What is known about Cluster Autoscaler: its settings, the nodes that it manages, and its view of pods.

use std::collections::BTreeMap;
use std::str::FromStr;

use belay_kube_rules::annotations::SafeToEvict;
use belay_kube_rules::drainability;
use belay_messages::wording::abbreviated_list;
use belay_messages::{Warning, WarningReason};
use belay_objects::autoscaler_flags::UNREADABLE;
use belay_objects::{AutoscalerGroup, KubernetesVersion};
use jiff::{SignedDuration, Timestamp};

use crate::ids::NodeId;
use crate::names::Name;

/// How to describe a node group that has no node.
pub(crate) const EMPTY_GROUP_ADVICE: &str = "pass --node-template FILE. To save that file while the group has a node, \
    run `belay snapshot --file FILE` or `kubectl get nodes,resourceslices -o yaml > FILE`";

const CUTOFF_FLAG: &str = "expendable-pods-priority-cutoff";

/// Cluster Autoscaler's part of the cluster model.
#[derive(Debug, Default)]
pub struct Autoscaler {
    /// The nodes of the node groups that are treated as autoscaled.
    pub nodes: BTreeMap<NodeId, ScaledNode>,
    /// The flags from the autoscaler's pod, as `--name=value`. `None` if the pod is not in the input.
    pub flags: Option<Vec<String>>,
    /// The version in the pod's image tag, or otherwise the cluster's version.
    pub(crate) version: Option<KubernetesVersion>,
    pub host: Host,
    /// The groups in the status ConfigMap and in the flags.
    pub(crate) groups: Vec<AutoscalerGroup>,
    /// What the priority expander gives each group, by name. `None` if that is unknown.
    pub(crate) priorities: Option<BTreeMap<String, i64>>,
    /// For each node with ResourceSlices, its most used resource pool.
    pub device_pools: BTreeMap<NodeId, DevicePool>,
    /// The names of the listed groups that can grow but have neither a node nor a saved node.
    pub(crate) empty_groups: Vec<String>,
    /// The status ConfigMap, which lists every autoscaled group, is in the input.
    pub(crate) lists_all_groups: bool,
}

/// Who runs the autoscaler. A provider has other defaults, and offers few flags or none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Host {
    #[default]
    User,
    Aks,
    Gke,
}

/// The DRA devices of one driver on a node.
#[derive(Clone, Debug)]
pub struct DevicePool {
    pub driver: String,
    /// The share that is allocated.
    pub utilization: f64,
}

#[derive(Clone, Copy, Debug)]
pub struct ScaledNode {
    pub membership: Membership,
    pub is_scale_down_disabled: bool,
}

/// Whether a node is in one of the groups that the autoscaler lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Membership {
    /// It is. The value is the index of the group in `Cluster::min_sizes`.
    Listed(usize),
    /// The status ConfigMap lists only other groups.
    NotListed,
    Unknown,
}

/// The properties of a pod that only Cluster Autoscaler reads. See [`drainability::Facts`].
#[expect(
    clippy::struct_excessive_bools,
    reason = "each field is an independent fact"
)]
#[derive(Clone, Copy, Debug)]
pub struct DrainFacts {
    pub controller_kind: Name,
    /// The controller has the kind of a built-in controller but another API group, so the autoscaler cannot find it.
    pub is_controller_missing: bool,
    pub is_daemon: bool,
    pub is_mirror: bool,
    pub is_finished: bool,
    pub is_unready: bool,
    pub safe_to_evict: Option<SafeToEvict>,
    /// The comma-separated names of the local volumes that are not marked as safe.
    pub local_volumes: Name,
    pub overdue_at: Option<Timestamp>,
}

impl DrainFacts {
    /// The facts of a pod that does not exist yet.
    pub(crate) const NONE: Self = Self {
        controller_kind: Name::NONE,
        is_controller_missing: false,
        is_daemon: false,
        is_mirror: false,
        is_finished: false,
        is_unready: false,
        safe_to_evict: None,
        local_volumes: Name::NONE,
        overdue_at: None,
    };
}

/// The flags that decide scale-down.
#[expect(clippy::struct_excessive_bools, reason = "each field is a flag")]
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    pub is_scale_down_enabled: bool,
    pub removes_unready_nodes: bool,
    pub threshold: f64,
    pub gpu_threshold: f64,
    pub ignores_daemon_sets: bool,
    pub ignores_mirror_pods: bool,
    pub counts_devices: bool,
    pub unneeded_time: SignedDuration,
    pub unready_time: SignedDuration,
    pub drainability: drainability::Settings,
}

impl Autoscaler {
    /// Returns a warning that lists the empty groups, if there are any.
    pub(crate) fn empty_groups_warning(&self) -> Option<Warning> {
        if self.empty_groups.is_empty() {
            return None;
        }

        let message = format!(
            "Cluster Autoscaler has empty node groups ({}), whose new nodes are unknown; {EMPTY_GROUP_ADVICE}.",
            abbreviated_list(&self.empty_groups)
        );
        let warning = Warning::new(WarningReason::GroupLimitUnknown, message);
        Some(warning.with_objects(&self.empty_groups))
    }

    /// Returns the value of a flag. If it is repeated, the last value wins.
    fn flag(&self, name: &str) -> Option<&str> {
        let flags = self.flags.as_ref()?;
        flags.iter().rev().find_map(|flag| {
            flag.strip_prefix("--")?
                .strip_prefix(name)?
                .strip_prefix('=')
        })
    }

    /// Returns the value of a flag, or `None` if it is unset or invalid.
    fn parsed_flag<T: FromStr>(&self, name: &str) -> Option<T> {
        self.flag(name)?.parse().ok()
    }

    fn duration_flag(&self, name: &str) -> Option<SignedDuration> {
        self.flag(name).and_then(belay_kube_rules::duration::parse)
    }

    /// Returns whether the input shows the priority below which pods are expendable.
    pub(crate) fn is_cutoff_known(&self) -> bool {
        self.flags.is_some()
            && self
                .flag(CUTOFF_FLAG)
                .is_none_or(|value| value.parse::<i32>().is_ok())
    }

    /// Returns the value of `--expander`, if the input shows it.
    pub(crate) fn configured_expanders(&self) -> Option<&str> {
        self.flag("expander").filter(|value| *value != UNREADABLE)
    }

    /// Returns the comma-separated expanders. The default was `random` before 1.33, and still is on AKS. GKE prefers the
    /// cheapest node pool.
    pub(crate) fn expanders(&self) -> &str {
        self.configured_expanders().unwrap_or(match self.host {
            Host::User if self.is_at_least(33) => "least-waste",
            Host::User | Host::Aks => "random",
            Host::Gke => "price",
        })
    }

    /// Returns whether the version is at least `1.MINOR`. An unknown version is treated as the latest.
    fn is_at_least(&self, minor: u16) -> bool {
        self.version
            .is_none_or(|version| version >= KubernetesVersion::new(minor))
    }

    /// Returns the flags. An unset or invalid flag has the default of `config/flags/flags.go`, or the provider's.
    pub fn settings(&self) -> Settings {
        let boolean = |name, default: bool| self.parsed_flag(name).unwrap_or(default);
        let ratio = |name| self.parsed_flag(name).unwrap_or(0.5);
        let duration = |name, default| self.duration_flag(name).unwrap_or(default);

        Settings {
            is_scale_down_enabled: boolean("scale-down-enabled", true),
            removes_unready_nodes: boolean("scale-down-unready-enabled", true),
            threshold: ratio("scale-down-utilization-threshold"),
            gpu_threshold: ratio("scale-down-gpu-utilization-threshold"),
            ignores_daemon_sets: boolean("ignore-daemonsets-utilization", false),
            ignores_mirror_pods: boolean("ignore-mirror-pods-utilization", false),
            counts_devices: boolean("enable-dynamic-resource-allocation", true),
            unneeded_time: duration("scale-down-unneeded-time", SignedDuration::from_mins(10)),
            unready_time: duration("scale-down-unready-time", SignedDuration::from_mins(20)),
            drainability: self.drainability_settings(),
        }
    }

    fn drainability_settings(&self) -> drainability::Settings {
        let boolean = |name, default: bool| self.parsed_flag(name).unwrap_or(default);
        let defaults = drainability::Settings::default();
        let default_timeout = if self.is_at_least(33) {
            defaults.system_pod_timeout
        } else {
            None
        };
        // Local storage does not block scale-down on AKS ("Use the cluster autoscaler in AKS") or on GKE from 1.22
        // ("About GKE cluster autoscaling").
        let skips_local_storage_by_default = self.host == Host::User;

        drainability::Settings {
            skips_system_pods: boolean("skip-nodes-with-system-pods", true),
            system_pod_timeout: self
                .duration_flag("blocking-system-pod-distruption-timeout")
                .or(default_timeout),
            skips_local_storage: boolean(
                "skip-nodes-with-local-storage",
                skips_local_storage_by_default,
            ),
            skips_custom_controller_pods: boolean("skip-nodes-with-custom-controller-pods", true),
            expendable_below: self
                .parsed_flag(CUTOFF_FLAG)
                .unwrap_or(defaults.expendable_below),
            supports_on_completion: self.is_at_least(36),
        }
    }
}
