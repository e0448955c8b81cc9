//! The Pod Security Standards (kubernetes/pod-security-admission, `policy/check_*.go`).
//!
//! The checks of AppArmor, SELinux, sysctls, `procMount`, probe hosts and restricted volume types are omitted, because
//! their fields are not read. The rules are those of the latest version, even if a namespace pins an older one.

#[cfg(test)]
mod tests;

use serde::{Deserialize, Deserializer, Serialize};

use super::PodSpec;
use crate::{Meta, is_default, or_default};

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
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SecurityContext {
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    privileged: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    allow_privilege_escalation: Option<bool>,
    #[serde(default, skip_serializing_if = "is_default")]
    run_as_non_root: Option<bool>,
    #[serde(default, skip_serializing_if = "is_default")]
    run_as_user: Option<i64>,
    #[serde(default, skip_serializing_if = "is_default")]
    seccomp_profile: Option<SeccompProfile>,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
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

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct Capabilities {
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    add: Vec<String>,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    drop: Vec<String>,
}

/// Deserializes a context, and drops it if it has none of the fields that are read.
pub(super) fn unless_empty<'de, D: Deserializer<'de>>(
    from: D,
) -> Result<Option<Box<SecurityContext>>, D::Error> {
    Ok(Option::<SecurityContext>::deserialize(from)?
        .filter(|context| !is_default(context))
        .map(Box::new))
}

/// A level that restricts pods. The stricter level sorts last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum SecurityLevel {
    Baseline,
    Restricted,
}

impl SecurityLevel {
    /// Returns the level that a namespace enforces. As in Kubernetes, an invalid value means `restricted`.
    pub fn enforced_in(namespace: &Meta) -> Option<Self> {
        match namespace.label("pod-security.kubernetes.io/enforce")? {
            "privileged" => None,
            "baseline" => Some(Self::Baseline),
            _ => Some(Self::Restricted),
        }
    }

    /// Returns the value of the namespace's label.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Baseline => "baseline",
            Self::Restricted => "restricted",
        }
    }
}

impl PodSpec {
    /// Returns the least strict level that rejects the pod, and the first cause as a clause without a subject.
    pub fn security_violation(&self) -> Option<(SecurityLevel, &'static str)> {
        use SecurityLevel::{Baseline, Restricted};

        let empty = SecurityContext::default();
        let pod = self.security_context.as_deref().unwrap_or(&empty);
        let containers = || self.containers.iter().chain(&self.init_containers);
        let contexts = || {
            containers().map(|container| container.security_context.as_deref().unwrap_or(&empty))
        };
        let with_pod = || contexts().chain([pod]);
        let added = || {
            contexts()
                .flat_map(|context| &context.capabilities.add)
                .map(String::as_str)
        };
        let is_unconfined = |context: &SecurityContext| {
            context
                .seccomp_profile
                .as_ref()
                .is_some_and(|it| it.type_ == "Unconfined")
        };
        // In a user namespace, root has no privileges on the node.
        let shares_users = self.host_users != Some(false);
        // Since version 1.25, the restricted level omits the checks of fields that a Windows pod cannot set.
        let is_linux = self.os.as_ref().is_none_or(|os| os.name != "windows");
        let may_be_root = |context: &SecurityContext| {
            context.run_as_non_root.or(pod.run_as_non_root) != Some(true)
        };
        let checks = [
            (
                Baseline,
                "uses a host namespace",
                self.host_network || self.host_pid || self.host_ipc,
            ),
            (
                Baseline,
                "has a privileged container",
                contexts().any(|context| context.privileged),
            ),
            (
                Baseline,
                "has a hostPath volume",
                self.volumes.iter().any(|volume| volume.host_path.is_some()),
            ),
            (
                Baseline,
                "uses a host port",
                containers()
                    .flat_map(|it| &it.ports)
                    .any(|port| port.host_port != 0),
            ),
            (
                Baseline,
                "adds a capability",
                added().any(|name| !BASELINE_CAPABILITIES.contains(&name)),
            ),
            (
                Baseline,
                "has the seccomp profile Unconfined",
                with_pod().any(is_unconfined),
            ),
            (
                Restricted,
                "does not set allowPrivilegeEscalation to false",
                is_linux
                    && contexts().any(|context| context.allow_privilege_escalation != Some(false)),
            ),
            (
                Restricted,
                "does not drop ALL capabilities",
                is_linux
                    && contexts()
                        .any(|context| !context.capabilities.drop.iter().any(|name| name == "ALL")),
            ),
            (
                Restricted,
                "adds a capability",
                is_linux && added().any(|name| name != "NET_BIND_SERVICE"),
            ),
            (
                Restricted,
                "does not set runAsNonRoot to true",
                shares_users && contexts().any(may_be_root),
            ),
            (
                Restricted,
                "runs as user 0",
                shares_users && with_pod().any(|context| context.run_as_user == Some(0)),
            ),
            (
                Restricted,
                "has no seccomp profile",
                is_linux
                    && pod.seccomp_profile.is_none()
                    && contexts().any(|context| context.seccomp_profile.is_none()),
            ),
        ];
        checks
            .into_iter()
            .find_map(|(level, cause, is_violated)| is_violated.then_some((level, cause)))
    }
}
