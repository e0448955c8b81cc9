//! The pod that tests a node before and after its maintenance.
//!
//! Each check is a container that becomes Ready when the check passes. The kubelet therefore repeats the checks, and
//! the pod's status is the whole result.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use belay_kube_rules::labels::OS;
use k8s_openapi::api::core::v1::{
    Capabilities, Container, ContainerStatus, DownwardAPIVolumeSource, ExecAction, Pod,
    PodSecurityContext, PodSpec, PodStatus, Probe, SeccompProfile, SecurityContext, Toleration,
    Volume, VolumeMount,
};
use serde::{Deserialize, Serialize};

use crate::pre_pull::manifest::{self, LIFETIME_SECONDS, Settings};

/// The default of `--test-image`.
pub const TEST_IMAGE: &str = "busybox:1.37.0";

/// Connects to the API server's ClusterIP. The kubelet sets these variables in every container.
const CLUSTER_IP_CHECK: &str =
    r#"nc -w 2 "$KUBERNETES_SERVICE_HOST" "$KUBERNETES_SERVICE_PORT" < /dev/null"#;

/// Fetches a response that fills a packet. If a wrong MTU drops that packet, `wget` hangs. It exits
/// with 1 if the API server rejects anonymous requests, and then only the TLS handshake was large.
const LARGE_PACKETS_CHECK: &str = r#"timeout 2 wget -q -Y off -O /dev/null "https://${KUBERNETES_PORT#tcp://}/livez?verbose"; [ $? -le 1 ]"#;

/// BusyBox's `nslookup` fails if any search domain lacks the name, so this completes the name itself. The kubelet writes
/// `svc.CLUSTER-DOMAIN` as the second search domain (`generateSearchesForDNSClusterFirst` in `pkg/kubelet/network/dns`).
const DNS_CHECK: &str =
    r#"set -- `grep ^search /etc/resolv.conf`; nslookup -type=a "kubernetes.default.$3.""#;

/// The user `nobody`.
const USER: i64 = 65534;

const VOLUME: &str = "empty";

/// Something that a healthy node does for a pod. The progress annotation stores these names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum TestPart {
    /// The kubelet admits the pod, mounts its volume, and creates its sandbox.
    Sandbox,
    Pull,
    Container,
    ClusterIp,
    LargePackets,
    Dns,
}

pub(crate) type TestParts = BTreeSet<TestPart>;

impl TestPart {
    pub(crate) fn all() -> TestParts {
        [
            Self::Sandbox,
            Self::Pull,
            Self::Container,
            Self::ClusterIp,
            Self::LargePackets,
            Self::Dns,
        ]
        .into()
    }

    fn container_name(self) -> &'static str {
        match self {
            Self::Sandbox | Self::Container => "start",
            Self::Pull => "pull",
            Self::ClusterIp => "cluster-ip",
            Self::LargePackets => "large-packets",
            Self::Dns => "dns",
        }
    }
}

impl fmt::Display for TestPart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Sandbox => "pod sandbox",
            Self::Pull => "image pull",
            Self::Container => "container start",
            Self::ClusterIp => "ClusterIP",
            Self::LargePackets => "large packets",
            Self::Dns => "DNS",
        })
    }
}

/// Returns a pod that tests these parts on a node with these labels.
///
/// It tolerates every taint, and meets the Pod Security level `restricted`.
pub(crate) fn manifest(
    settings: &Settings<'_>,
    image: &str,
    node_labels: &BTreeMap<String, String>,
    parts: &TestParts,
) -> Pod {
    // EKS gives a Windows pod an address only with this selector (aws/amazon-vpc-resource-controller-k8s,
    // `hasWindowsNodeSelector`).
    let os = node_labels.get(OS);
    let spec = PodSpec {
        containers: containers(image, parts),
        // A runtime that has just started can fail once.
        restart_policy: Some("OnFailure".to_owned()),
        // `timeout` and `wget` orphan processes. The sandbox's first process reaps those, but `sleep` would not.
        share_process_namespace: Some(true),
        node_selector: os.map(|os| [(OS.to_owned(), os.clone())].into()),
        tolerations: Some(vec![Toleration {
            operator: Some("Exists".to_owned()),
            ..Toleration::default()
        }]),
        security_context: Some(PodSecurityContext {
            run_as_non_root: Some(true),
            run_as_user: Some(USER),
            seccomp_profile: Some(SeccompProfile {
                type_: "RuntimeDefault".to_owned(),
                localhost_profile: None,
            }),
            ..PodSecurityContext::default()
        }),
        // The kubelet mounts a tmpfs for it, as for the token that almost every pod has.
        volumes: Some(vec![Volume {
            name: VOLUME.to_owned(),
            downward_api: Some(DownwardAPIVolumeSource::default()),
            ..Volume::default()
        }]),
        ..PodSpec::default()
    };
    manifest::own_pod(spec, settings)
}

/// A pull that hangs delays the status of all containers, so the pod needs a registry only for the parts that do.
fn containers(image: &str, parts: &TestParts) -> Vec<Container> {
    let mut containers = Vec::new();
    for (part, check) in [
        (TestPart::ClusterIp, CLUSTER_IP_CHECK),
        (TestPart::LargePackets, LARGE_PACKETS_CHECK),
        (TestPart::Dns, DNS_CHECK),
    ] {
        if parts.contains(&part) {
            containers.push(Container {
                readiness_probe: Some(probe(check)),
                ..container(part, image, "IfNotPresent")
            });
        }
    }
    if parts.contains(&TestPart::Pull) {
        containers.push(container(TestPart::Pull, image, "Always"));
    }

    if containers.is_empty() {
        let must_start = parts.contains(&TestPart::Container);
        let policy = if must_start { "IfNotPresent" } else { "Never" };
        containers.push(container(TestPart::Container, image, policy));
    }
    containers
}

fn container(part: TestPart, image: &str, pull_policy: &str) -> Container {
    Container {
        name: part.container_name().to_owned(),
        image: Some(image.to_owned()),
        image_pull_policy: Some(pull_policy.to_owned()),
        command: Some(vec!["sleep".to_owned(), LIFETIME_SECONDS.to_string()]),
        resources: Some(manifest::no_resources()),
        volume_mounts: Some(vec![VolumeMount {
            name: VOLUME.to_owned(),
            mount_path: format!("/{VOLUME}"),
            ..VolumeMount::default()
        }]),
        security_context: Some(SecurityContext {
            allow_privilege_escalation: Some(false),
            read_only_root_filesystem: Some(true),
            capabilities: Some(Capabilities {
                drop: Some(vec!["ALL".to_owned()]),
                add: None,
            }),
            ..SecurityContext::default()
        }),
        ..Container::default()
    }
}

fn probe(check: &str) -> Probe {
    Probe {
        exec: Some(ExecAction {
            command: Some(["sh", "-c", check].map(str::to_owned).into()),
        }),
        period_seconds: Some(1),
        timeout_seconds: Some(3),
        ..Probe::default()
    }
}

/// What the status of a test pod shows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct TestStatus {
    pub(crate) passed: TestParts,
    /// The kubelet's reason why the pod has failed, or a container does not run.
    pub(crate) failure: Option<String>,
}

impl TestStatus {
    pub(crate) fn of(status: &PodStatus) -> Self {
        let mut result = Self::default();
        if status.phase.as_deref() == Some("Failed") {
            result.failure = describe(status.reason.as_deref(), status.message.as_deref());
        }
        for container in status.container_statuses.iter().flatten() {
            result.add(container);
        }
        result
    }

    fn add(&mut self, container: &ContainerStatus) {
        let Some(state) = &container.state else {
            return;
        };

        if state.running.is_some() {
            self.passed.extend([TestPart::Sandbox, TestPart::Container]);
            let mut own = TestPart::all();
            own.retain(|part| container.ready && part.container_name() == container.name);
            self.passed.extend(own);
        } else if let Some(waiting) = &state.waiting {
            // The kubelet reports any other reason only after it has created the sandbox.
            let reason = waiting.reason.as_deref();
            if !matches!(reason, None | Some("ContainerCreating" | "PodInitializing")) {
                self.passed.insert(TestPart::Sandbox);
                self.note_failure(reason, waiting.message.as_deref());
            }
        } else if let Some(ended) = &state.terminated {
            // A container that the kubelet has never created also ends with its pod.
            if ended.container_id.is_some() {
                self.passed.insert(TestPart::Sandbox);
            }
            self.note_failure(ended.reason.as_deref(), ended.message.as_deref());
        }
    }

    fn note_failure(&mut self, reason: Option<&str>, message: Option<&str>) {
        if self.failure.is_none() {
            self.failure = describe(reason, message);
        }
    }
}

fn describe(reason: Option<&str>, message: Option<&str>) -> Option<String> {
    let first_line = message.and_then(|message| message.lines().next());
    Some(match first_line {
        Some(message) => format!("{}: {message}", reason?),
        None => reason?.to_owned(),
    })
}
