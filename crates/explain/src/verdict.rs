//! Whether a workload is protected, and by what or why not.

use belay_cache::settings::Settings;
use schemars::JsonSchema;
use serde::Serialize;

#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Verdict {
    /// Whether Belay holds evictions to keep the workload available, or to let its jobs finish.
    pub(super) protected: bool,
    /// What protects the workload: `DefaultPolicy`, `Annotation`, `HandoverPolicy` or `BusyRule`. Otherwise why it is not
    /// protected.
    pub(super) reason: &'static str,
    pub(super) message: String,
}

impl Verdict {
    pub(super) fn protected(reason: &'static str, message: String) -> Self {
        Self {
            protected: true,
            reason,
            message,
        }
    }

    pub(super) fn unprotected(reason: &'static str, message: impl Into<String>) -> Self {
        Self {
            protected: false,
            reason,
            message: message.into(),
        }
    }

    /// Returns the verdict on all workloads of a namespace in which Belay holds nothing.
    pub(super) fn of_namespace(settings: &Settings, namespace: &str) -> Option<Self> {
        if !settings.hold_enabled {
            return Some(Self::unprotected(
                "Disabled",
                "evictionHold.enabled is false",
            ));
        }
        let message = "Belay never holds evictions in kube-system, in its own namespace, or in an excluded namespace";
        settings
            .rules
            .excludes(namespace)
            .then(|| Self::unprotected("NamespaceExcluded", message))
    }
}
