//! The RuntimeClass and Priority admission plugins (`plugin/pkg/admission/runtimeclass` and `priority`).

use std::collections::BTreeSet;

use belay_messages::{Reason, ReasonDetail};
use belay_objects::{Kind, PodSpec, PriorityClass};

use super::{Admission, insert_missing, rejection};

/// Built-in PriorityClasses (`pkg/apis/scheduling/v1/helpers.go`).
const SYSTEM_PRIORITIES: [(&str, i32); 2] = [
    ("system-node-critical", 2_000_001_000),
    ("system-cluster-critical", 2_000_000_000),
];

impl Admission {
    /// Applies the RuntimeClass's overhead and scheduling constraints.
    pub(super) fn add_runtime_class(&mut self, spec: &mut PodSpec) {
        if spec.runtime_class_name.is_empty() {
            return;
        }

        self.needed.insert(Kind::RuntimeClass);
        let Some(class) = self.runtime_classes.get(&spec.runtime_class_name) else {
            return;
        };

        insert_missing(&mut spec.overhead, &class.overhead.pod_fixed);
        for (key, value) in &class.scheduling.node_selector {
            spec.node_selector
                .entry(key.clone())
                .or_insert_with(|| value.clone());
        }
        spec.tolerations
            .extend(class.scheduling.tolerations.iter().cloned());
    }

    /// Resolves the pod's PriorityClass, priority and preemption policy.
    pub(super) fn add_priority(&mut self, spec: &mut PodSpec) {
        let system_priority = system_priority(&spec.priority_class_name);
        if system_priority.is_none() && !spec.priority_class_name.is_empty() {
            self.needed.insert(Kind::PriorityClass);
        }

        let class = self.priority_class(&spec.priority_class_name);
        if spec.priority == 0 {
            spec.priority = system_priority
                .or(class.map(|class| class.value))
                .unwrap_or_default();
        }
        if let Some(class) = class {
            spec.priority_class_name.clone_from(&class.metadata.name);
            spec.preemption_policy.clone_from(&class.preemption_policy);
        }
    }

    /// Returns the class with this name, or the default class for an empty name. Of several defaults, the lowest wins.
    fn priority_class(&self, name: &str) -> Option<&PriorityClass> {
        match name {
            "" => self
                .priority_classes
                .values()
                .filter(|class| class.global_default)
                .min_by_key(|class| class.value),
            _ => self.priority_classes.get(name),
        }
    }

    /// Checks a pod's classes, given its spec before admission.
    pub(super) fn class_rejection(
        &mut self,
        read_kinds: &BTreeSet<Kind>,
        spec: &PodSpec,
    ) -> Option<ReasonDetail> {
        if let Some(message) = self.priority_problem(read_kinds, spec) {
            return Some(rejection(Reason::PriorityClass, message));
        }
        let message = self.runtime_problem(read_kinds, spec)?;
        Some(rejection(Reason::RuntimeClass, message))
    }

    fn priority_problem(&mut self, read_kinds: &BTreeSet<Kind>, spec: &PodSpec) -> Option<String> {
        let name = &spec.priority_class_name;
        let class = self.priority_class(name);

        let policy = &spec.preemption_policy;
        if let Some(class) = class
            && !policy.is_empty()
            && (policy == "Never") != (class.preemption_policy == "Never")
        {
            let class = &class.metadata.name;
            return Some(format!(
                "spec.preemptionPolicy {policy} differs from PriorityClass {class}; remove the field"
            ));
        }

        let computed = match system_priority(name).or(class.map(|class| class.value)) {
            Some(value) => value,
            None if !name.is_empty() => {
                return self.missing_class(read_kinds, Kind::PriorityClass, name);
            }
            None if read_kinds.contains(&Kind::PriorityClass) => 0,
            // The cluster can have a default class that was not read.
            None => return None,
        };
        if spec.priority == 0 || spec.priority == computed {
            return None;
        }
        Some(format!(
            "spec.priority is {}, but admission computes {computed}; set only priorityClassName",
            spec.priority
        ))
    }

    fn runtime_problem(&mut self, read_kinds: &BTreeSet<Kind>, spec: &PodSpec) -> Option<String> {
        let name = &spec.runtime_class_name;
        if name.is_empty() {
            return (!spec.overhead.is_empty())
                .then(|| "spec.overhead is set without a RuntimeClass; remove it".into());
        }

        let Some(class) = self.runtime_classes.get(name) else {
            return self.missing_class(read_kinds, Kind::RuntimeClass, name);
        };
        if !spec.overhead.is_empty() && spec.overhead != class.overhead.pod_fixed {
            return Some(format!(
                "spec.overhead differs from the overhead of RuntimeClass {name}; remove the field"
            ));
        }

        for (key, required) in &class.scheduling.node_selector {
            if let Some(value) = spec.node_selector.get(key)
                && value != required
            {
                return Some(format!(
                    "nodeSelector {key}={value} conflicts with {key}={required} of RuntimeClass {name}"
                ));
            }
        }
        None
    }

    /// Returns the message for a class that does not exist. If its kind was not read, only records the class.
    fn missing_class(
        &mut self,
        read_kinds: &BTreeSet<Kind>,
        kind: Kind,
        name: &str,
    ) -> Option<String> {
        if read_kinds.contains(&kind) {
            return Some(format!(
                "{} {name} does not exist; create it, or remove it from the pod",
                kind.name()
            ));
        }
        self.unverified.insert((kind, name.to_owned()));
        None
    }
}

fn system_priority(class: &str) -> Option<i32> {
    SYSTEM_PRIORITIES
        .iter()
        .find(|(name, _)| *name == class)
        .map(|(_, value)| *value)
}
