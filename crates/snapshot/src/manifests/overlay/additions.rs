//! Gives new pods what admission webhooks and applications have added to the running ones, such as sidecars and the
//! label of a database's primary.

use belay_objects::Pod;
use serde_json::Value;

use super::template::is_controller_label;

/// Copies the containers and volumes that `running` has, but the cluster's `template` lacks.
pub(super) fn copy_sidecars(template: &Value, running: &Pod, pod: &mut Pod) {
    let lacks = |list: &str, name: &str| {
        template[list].as_array().is_some_and(|items| items.iter().all(|item| item["name"] != name))
    };
    let (old, new) = (&running.spec, &mut pod.spec);
    for (old, new) in [(&old.containers, &mut new.containers), (&old.init_containers, &mut new.init_containers)] {
        for container in old.iter().filter(|container| lacks("containers", &container.name)) {
            if new.iter().all(|own| own.name != container.name) {
                new.push(container.clone());
            }
        }
    }
    for volume in old.volumes.iter().filter(|volume| volume.empty_dir.is_some() && lacks("volumes", &volume.name)) {
        if new.volumes.iter().all(|own| own.name != volume.name) {
            new.volumes.push(volume.clone());
        }
    }
}

/// Copies the labels of `running` in which the manifest does not differ from the cluster's `template`.
pub(super) fn copy_labels(template: &Value, running: &Pod, pod: &mut Pod) {
    let Some(declared) = template["metadata"]["labels"].as_object() else { return };
    for (key, value) in running.metadata.labels.iter().filter(|(key, _)| !is_controller_label(key)) {
        if declared.get(key).and_then(Value::as_str) == pod.metadata.label(key) {
            pod.metadata.labels.insert(key.clone(), value.clone());
        }
    }
}
