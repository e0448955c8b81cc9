//! Determines what other clients and admission added to a workload's running pods, and gives it to the new pods.

use std::collections::BTreeMap;

use belay_objects::{
    AppliedFields, Pod, PodSpec, SpecField, TemplateBody, WorkloadTemplate, WorkloadTemplateMeta,
};

use super::merge::Editor;
use super::template::{ADDED_TOLERATIONS, is_controller_label, without_defaults};
use crate::workload::Template;

/// What is known about the earlier templates of a workload.
#[derive(Default)]
pub(super) struct History {
    /// The workload's template in the cluster. For a Deployment, it has only some fields.
    pub(super) template: WorkloadTemplate,
    pub(super) applied: AppliedFields,
    /// The template in the base revision.
    pub(super) base: Option<Template>,
    /// Whether the running pods can be from an earlier template than `template`.
    pub(super) was_paused: bool,
    /// An operator writes the template, so it is not comparable with Belay's approximation of it.
    pub(super) is_from_operator: bool,
}

impl History {
    /// Gives `pod` the additions to the spec and the annotations of `running`, which was created from `source`.
    pub(super) fn restore(&self, pod: &mut Pod, running: &Pod, source: Option<&WorkloadTemplate>) {
        let mut edited = without_defaults(&running.spec);
        pod.spec = without_defaults(&pod.spec);
        let (declared, annotations) = if let Some((source, spec)) = source
            .filter(|_| !self.is_from_operator)
            .and_then(|one| Some((one, one.pod_spec()?)))
        {
            let declared = without_defaults(spec);
            if !self.was_paused {
                Editor::Client.merge(&mut pod.spec, &self.last_applied(&declared), &declared);
            }
            (declared, &source.metadata.annotations)
        } else if let Some(base) = &self.base {
            // The cluster can be older than the base, so other amounts do not show that admission changed them.
            for container in &mut edited.containers {
                let own = base
                    .spec
                    .containers
                    .iter()
                    .find(|own| own.name == container.name && own.resources != <_>::default());
                container.resources = own.unwrap_or(container).resources.clone();
            }
            (without_defaults(&base.spec), &base.annotations.0)
        } else {
            (
                self.estimate(&edited, source.and_then(WorkloadTemplate::pod_spec)),
                &running.metadata.annotations.0,
            )
        };
        Editor::Admission.merge(&mut pod.spec, &declared, &edited);
        let mut added = running.metadata.annotations.0.clone();
        added.retain(|key, _| WorkloadTemplateMeta::RETAINED_KEYS.contains(&&**key));
        Editor::Admission.map(&mut pod.metadata.annotations.0, annotations, &added);
    }

    /// Gives `pod` the labels that were added to a `running` pod, such as the label of a database's primary.
    pub(super) fn restore_labels(&self, pod: &mut Pod, running: &BTreeMap<String, String>) {
        // A selector requires labels, so a template without them is not in the input.
        let templates = [
            Some(&self.template.metadata.labels),
            self.base.as_ref().map(|base| &base.labels),
        ];
        let Some(declared) = templates
            .into_iter()
            .flatten()
            .find(|labels| !labels.is_empty())
        else {
            return;
        };
        let mut added = running.clone();
        added.retain(|key, _| !is_controller_label(key));
        Editor::Admission.map(&mut pod.metadata.labels, declared, &added);
        if let Some(base) = &self.base {
            Editor::Client.map(&mut pod.metadata.labels, &base.labels, declared);
        }
    }

    /// Returns the part of the cluster's template that came from a manifest.
    fn last_applied(&self, declared: &PodSpec) -> PodSpec {
        let mut spec = self
            .base
            .as_ref()
            .map_or_else(|| declared.clone(), |base| without_defaults(&base.spec));
        macro_rules! keep_applied {
            ($($name:ident: $field:ident),*) => {
                $(match self.applied.has(SpecField::$name) {
                    Some(false) => spec.$field = <_>::default(),
                    // The cluster can be older than the base.
                    Some(true) if is_unset(&spec.$field) => spec.$field.clone_from(&declared.$field),
                    Some(true) | None => {}
                })*
            };
        }
        keep_applied!(
            NodeSelector: node_selector, Affinity: affinity, Tolerations: tolerations, SchedulerName: scheduler_name,
            TopologySpreadConstraints: topology_spread_constraints, PriorityClassName: priority_class_name,
            RuntimeClassName: runtime_class_name, SecurityContext: security_context
        );
        spec
    }

    /// Returns whether the estimate of the template can have changed the restored `pod`.
    pub(super) fn may_misjudge(&self, running: &Pod, pod: &Pod) -> bool {
        let count = |spec: &PodSpec| spec.containers.len() + spec.init_containers.len();
        let spec = without_defaults(&running.spec);
        self.estimate(&spec, None) != spec
            || spec.tolerations != pod.spec.tolerations
            || count(&spec) > count(&pod.spec)
    }

    /// Estimates the template of a pod. The fields that admission often adds are attributed to it.
    fn estimate(&self, running: &PodSpec, source: Option<&PodSpec>) -> PodSpec {
        let mut spec = running.clone();
        (spec.scheduler_name, spec.security_context) = <_>::default();
        if let Some(known) = source {
            (spec.tolerations, spec.node_selector) =
                (known.tolerations.clone(), known.node_selector.clone());
        } else if let TemplateBody::Handover(known) = &self.template.spec {
            (spec.tolerations, spec.node_selector) =
                (known.tolerations.clone(), known.node_selector.clone());
        } else {
            // The admission plugin ExtendedResourceToleration uses the names of resources as keys.
            let is_resource = |key: &String| {
                running
                    .containers
                    .iter()
                    .any(|one| one.resources.limits.contains_key(key))
            };
            spec.tolerations
                .retain(|one| !is_resource(&one.key) && !ADDED_TOLERATIONS.contains(&&*one.key));
        }
        for containers in [&mut spec.containers, &mut spec.init_containers] {
            containers.retain(|container| !self.template.lacks_container(&container.name));
            for container in containers {
                container.security_context = None;
            }
        }
        spec.volumes
            .retain(|volume| !self.template.lacks_volume(&volume.name));
        spec
    }
}

fn is_unset<T: Default + PartialEq>(field: &T) -> bool {
    *field == T::default()
}
