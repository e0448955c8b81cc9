//! Gives new pods what admission webhooks and applications have added to the running ones, such as sidecars and the
//! label of a database's primary.

use belay_objects::{Pod, WorkloadTemplate};

use super::template::is_controller_label;

/// Copies the containers and volumes that `running` has, but the cluster's `template` lacks.
pub(super) fn copy_sidecars(template: &WorkloadTemplate, running: &Pod, pod: &mut Pod) {
    let (old, new) = (&running.spec, &mut pod.spec);
    for (old, new) in [(&old.containers, &mut new.containers), (&old.init_containers, &mut new.init_containers)] {
        for container in old.iter().filter(|container| template.lacks_container(&container.name)) {
            if new.iter().all(|own| own.name != container.name) {
                new.push(container.clone());
            }
        }
    }
    for volume in old.volumes.iter().filter(|volume| volume.empty_dir.is_some() && template.lacks_volume(&volume.name))
    {
        if new.volumes.iter().all(|own| own.name != volume.name) {
            new.volumes.push(volume.clone());
        }
    }
}

/// Copies the labels of `running` in which the manifest does not differ from the cluster's `template`.
pub(super) fn copy_labels(template: &WorkloadTemplate, running: &Pod, pod: &mut Pod) {
    let declared = &template.metadata.labels;
    // A selector requires labels, so the template is not in the input.
    if declared.is_empty() {
        return;
    }
    for (key, value) in running.metadata.labels.iter().filter(|(key, _)| !is_controller_label(key)) {
        if declared.get(key).map(String::as_str) == pod.metadata.label(key) {
            pod.metadata.labels.insert(key.clone(), value.clone());
        }
    }
}
