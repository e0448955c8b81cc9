//! The Pod Security Standards (kubernetes/pod-security-admission, `policy/check_*.go`).
//!
//! The checks of AppArmor, SELinux, sysctls, `procMount`, probe hosts and restricted volume types are omitted, because
//! their fields are not read.

#[cfg(test)]
mod tests;

use serde::{Deserialize, Deserializer, Serialize};
use strum::VariantArray;

use super::PodSpec;
use crate::{KubernetesVersion, Meta, is_default, or_default};

/// The capabilities that the baseline level allows a container to add.
const BASELINE_CAPABILITIES: [&str; 13] = [
    "AUDIT_WRITE",
    "CHOWN",
    "DAC_OVERRIDE",
    "FOWNER",
    "FSETID",
    "KILL",
    "MKNOD",
    "NET_BIND_SERVICE",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYS_CHROOT",
];

/// `securityContext` of a pod or a container.
#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SecurityContext {
    privileged: bool,
    allow_privilege_escalation: Option<bool>,
    run_as_non_root: Option<bool>,
    run_as_user: Option<i64>,
    seccomp_profile: Option<SeccompProfile>,
    capabilities: Capabilities,
}

impl SecurityContext {
    /// Returns a container's context that every level accepts.
    pub fn restricted() -> Self {
        Self {
            allow_privilege_escalation: Some(false),
            run_as_non_root: Some(true),
            seccomp_profile: Some(SeccompProfile {
                type_: "RuntimeDefault".to_owned(),
            }),
            capabilities: Capabilities {
                add: Vec::new(),
                drop: vec!["ALL".to_owned()],
            },
            ..Self::default()
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct SeccompProfile {
    #[serde(default, rename = "type", deserialize_with = "or_default")]
    type_: String,
}

#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct Capabilities {
    add: Vec<String>,
    drop: Vec<String>,
}

impl Capabilities {
    fn drops_all(&self) -> bool {
        self.drop.iter().any(|name| name == "ALL")
    }
}

/// Deserializes a context, and drops it if it has none of the fields that are read.
pub(super) fn unless_empty<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<Box<SecurityContext>>, D::Error> {
    let context = Option::<SecurityContext>::deserialize(deserializer)?;
    Ok(context.filter(|context| !is_default(context)).map(Box::new))
}

/// A level that restricts pods. The stricter level sorts last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum SecurityLevel {
    Baseline,
    Restricted,
}

impl SecurityLevel {
    /// Returns the value of the namespace's label.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Baseline => "baseline",
            Self::Restricted => "restricted",
        }
    }
}

/// The Pod Security Standard that a namespace enforces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SecurityPolicy {
    pub level: SecurityLevel,
    /// `None` means the latest version.
    pub version: Option<KubernetesVersion>,
}

impl SecurityPolicy {
    /// Returns the policy of a namespace. As in Kubernetes, invalid values mean `restricted` and the latest version
    /// (`PolicyToEvaluate` in `api/helpers.go`).
    pub fn enforced_in(namespace: &Meta) -> Option<Self> {
        let level = match namespace.label("pod-security.kubernetes.io/enforce")? {
            "privileged" => return None,
            "baseline" => SecurityLevel::Baseline,
            _ => SecurityLevel::Restricted,
        };
        let version = namespace
            .label("pod-security.kubernetes.io/enforce-version")
            .and_then(|text| text.strip_prefix("v1.")?.parse().ok())
            .map(KubernetesVersion::new);
        Some(Self { level, version })
    }

    fn is_at_least(self, minor: u16) -> bool {
        self.version
            .is_none_or(|version| version >= KubernetesVersion::new(minor))
    }
}

/// A rule of the standards. The rules of the baseline level come first.
#[derive(Clone, Copy, VariantArray)]
enum Check {
    HostNamespaces,
    Privileged,
    HostPath,
    HostPorts,
    BaselineCapabilities,
    Unconfined,
    PrivilegeEscalation,
    DroppedCapabilities,
    RestrictedCapabilities,
    RunAsNonRoot,
    RunAsUser,
    SeccompProfile,
}

impl Check {
    /// Returns a clause without a subject.
    fn cause(self) -> &'static str {
        match self {
            Self::HostNamespaces => "uses a host namespace",
            Self::Privileged => "has a privileged container",
            Self::HostPath => "has a hostPath volume",
            Self::HostPorts => "uses a host port",
            Self::BaselineCapabilities | Self::RestrictedCapabilities => "adds a capability",
            Self::Unconfined => "has the seccomp profile Unconfined",
            Self::PrivilegeEscalation => "does not set allowPrivilegeEscalation to false",
            Self::DroppedCapabilities => "does not drop ALL capabilities",
            Self::RunAsNonRoot => "does not set runAsNonRoot to true",
            Self::RunAsUser => "runs as user 0",
            Self::SeccompProfile => "has no seccomp profile",
        }
    }

    /// Returns whether a policy applies the rule to a pod. The versions are each check's `MinimumVersion`.
    fn applies(self, policy: SecurityPolicy, pod: SecurityViolations) -> bool {
        let is_restricted = policy.level == SecurityLevel::Restricted;
        // A Windows pod cannot set the fields of Linux.
        let checks_linux = is_restricted && !(pod.is_windows && policy.is_at_least(25));
        // In a user namespace, root has no privileges on the node.
        let checks_user = is_restricted && !(pod.has_user_namespace && policy.is_at_least(35));

        match self {
            Self::HostNamespaces
            | Self::Privileged
            | Self::HostPath
            | Self::HostPorts
            | Self::BaselineCapabilities => true,
            Self::Unconfined => policy.is_at_least(19),
            Self::PrivilegeEscalation => checks_linux && policy.is_at_least(8),
            Self::DroppedCapabilities | Self::RestrictedCapabilities => {
                checks_linux && policy.is_at_least(22)
            }
            Self::RunAsNonRoot => checks_user,
            Self::RunAsUser => checks_user && policy.is_at_least(23),
            Self::SeccompProfile => checks_linux && policy.is_at_least(19),
        }
    }

    fn is_violated_by(self, spec: &PodSpec) -> bool {
        let empty = SecurityContext::default();
        let pod = spec.security_context.as_deref().unwrap_or(&empty);
        let containers = spec.containers.iter().chain(&spec.init_containers);
        let mut contexts = containers
            .clone()
            .map(|container| container.security_context.as_deref().unwrap_or(&empty));
        let mut added_capabilities = contexts
            .clone()
            .flat_map(|context| &context.capabilities.add);

        match self {
            Self::HostNamespaces => spec.host_network || spec.host_pid || spec.host_ipc,
            Self::Privileged => contexts.any(|context| context.privileged),
            Self::HostPath => spec.volumes.iter().any(|volume| volume.host_path.is_some()),
            Self::HostPorts => containers
                .flat_map(|container| &container.ports)
                .any(|port| port.effective_host_port(spec.host_network) != 0),
            Self::BaselineCapabilities => {
                added_capabilities.any(|name| !BASELINE_CAPABILITIES.contains(&name.as_str()))
            }
            Self::Unconfined => contexts
                .chain([pod])
                .filter_map(|context| context.seccomp_profile.as_ref())
                .any(|profile| profile.type_ == "Unconfined"),
            Self::PrivilegeEscalation => {
                contexts.any(|context| context.allow_privilege_escalation != Some(false))
            }
            Self::DroppedCapabilities => !contexts.all(|context| context.capabilities.drops_all()),
            Self::RestrictedCapabilities => {
                added_capabilities.any(|name| name != "NET_BIND_SERVICE")
            }
            Self::RunAsNonRoot => contexts
                .any(|context| context.run_as_non_root.or(pod.run_as_non_root) != Some(true)),
            Self::RunAsUser => contexts
                .chain([pod])
                .any(|context| context.run_as_user == Some(0)),
            Self::SeccompProfile => {
                pod.seccomp_profile.is_none()
                    && contexts.any(|context| context.seccomp_profile.is_none())
            }
        }
    }
}

/// The rules that a pod breaks at any level and in any version, so that its spec need not be retained.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SecurityViolations {
    /// In the order of [`Check::VARIANTS`].
    is_violated: [bool; Check::VARIANTS.len()],
    is_windows: bool,
    has_user_namespace: bool,
}

impl SecurityViolations {
    /// Returns the first cause for which a policy rejects the pod, as a clause without a subject.
    pub fn rejection(self, policy: SecurityPolicy) -> Option<&'static str> {
        Check::VARIANTS
            .iter()
            .copied()
            .zip(self.is_violated)
            .find(|(check, is_violated)| *is_violated && check.applies(policy, self))
            .map(|(check, _)| check.cause())
    }
}

impl PodSpec {
    pub fn security_violations(&self) -> SecurityViolations {
        SecurityViolations {
            is_violated: std::array::from_fn(|index| Check::VARIANTS[index].is_violated_by(self)),
            is_windows: self.os.as_ref().is_some_and(|os| os.name == "windows"),
            has_user_namespace: self.host_users == Some(false),
        }
    }
}
