//! Finds the running pods that Pod Security admission would not admit again.

use std::collections::HashMap;

use belay_forecast::Facts;
use belay_objects::{Meta, Pod, SecurityLevel};

/// The levels of the namespaces, and the violations of the pods.
pub(super) struct PodSecurity {
    /// Whether a pod without a security context in the input really has none.
    shows_contexts: bool,
    enforced: HashMap<String, SecurityLevel>,
    /// The position of each pod that a level rejects, that level, and the cause.
    violations: Vec<(usize, SecurityLevel, &'static str)>,
}

impl PodSecurity {
    pub(super) fn new(shows_contexts: bool) -> Self {
        Self { shows_contexts, enforced: HashMap::new(), violations: Vec::new() }
    }

    pub(super) fn add_namespace(&mut self, namespace: &Meta) {
        self.enforced.extend(SecurityLevel::enforced_in(namespace).map(|level| (namespace.name.clone(), level)));
    }

    pub(super) fn add_pod(&mut self, pod: &Pod, index: usize) {
        // Only the restricted level rejects a pod for a missing field.
        let violation =
            pod.spec.security_violation().filter(|(level, _)| self.shows_contexts || *level == SecurityLevel::Baseline);
        self.violations.extend(violation.map(|(level, cause)| (index, level, cause)));
    }

    /// Sets [`Facts::lacks_managers`] and [`belay_forecast::PodFacts::security_violation`].
    pub(super) fn apply(&self, facts: &mut Facts) {
        // The same snapshots lack both.
        facts.lacks_managers = !self.shows_contexts;
        for (index, level, cause) in &self.violations {
            let pod = &mut facts.pods[*index];
            let namespace = &facts.workloads[pod.workload].namespace;
            pod.security_violation =
                self.enforced.get(namespace).filter(|enforced| *enforced >= level).map(|enforced| {
                    format!(
                        "namespace {namespace} enforces the Pod Security level {}, and the pod {cause}",
                        enforced.as_str()
                    )
                });
        }
    }
}
