//! Anonymizes qualified names, such as label keys, resource names and drivers, and the values of labels.

use belay_kube_rules::drainability::SAFE_LOCAL_VOLUMES;
use belay_kube_rules::labels::{HOSTNAME, NAMESPACE_NAME};
use belay_kube_rules::{node_group, node_pool};
use belay_objects::Annotations;

use super::Names;
use super::known::{Rule, is_key_part};

/// Prefix of the extended resource name with which a container requests a device of a DeviceClass.
const DEVICE_CLASS_PREFIX: &str = "deviceclass.resource.kubernetes.io/";

/// What follows the name of a StorageClass or DeviceClass in the resource name of a ResourceQuota.
const CLASS_DOMAINS: [&str; 2] = [
    ".storageclass.storage.k8s.io/",
    ".deviceclass.resource.k8s.io/",
];

/// The simulation classifies unknown keys by these prefixes, suffixes and accelerators, so a pseudonym retains them.
const PREFIXES: [&str; 3] = ["instance-", "sku-", "zone"];
const SUFFIXES: [&str; 5] = [
    "belay.dev",
    "kubernetes.io",
    "not-ready",
    "nvidia.com",
    "region",
];
const ACCELERATORS: [&str; 4] = ["gaudi", "gpu", "neuron", "tpu"];

/// Keys whose values are object names, even if they look like numbers.
const OBJECT_NAME_KEYS: [&str; 5] = [
    HOSTNAME,
    node_pool::KARPENTER,
    Annotations::AUTOSCALER_GROUP,
    NAMESPACE_NAME,
    "metadata.name",
];

impl Names {
    /// Replaces the unknown parts of a key. The slashes remain, because they identify extended resources and API groups.
    pub(super) fn key(&mut self, key: &str) -> String {
        match key.strip_prefix(DEVICE_CLASS_PREFIX) {
            Some(class) => format!("{DEVICE_CLASS_PREFIX}{}", self.name(class)),
            None => key
                .split('/')
                .map(|part| self.key_part(part))
                .collect::<Vec<_>>()
                .join("/"),
        }
    }

    fn key_part(&mut self, part: &str) -> String {
        if is_key_part(part) {
            return part.to_owned();
        }

        let prefix = PREFIXES
            .into_iter()
            .find(|prefix| part.starts_with(prefix))
            .unwrap_or_default();
        let name = format!("{prefix}{}", self.name(part));

        let mut words = vec![name.as_str()];
        if part.split(['.', '-']).any(|word| word == "csi") {
            words.push("csi");
        }
        if let Some(accelerator) = ACCELERATORS.into_iter().find(|word| part.contains(word)) {
            words.push(accelerator);
        }
        if let Some(suffix) = SUFFIXES.into_iter().find(|suffix| part.ends_with(suffix)) {
            words.push(suffix);
        }

        words.join(".")
    }

    /// Replaces the unknown parts of a resource name, including the forms that a ResourceQuota uses.
    pub(super) fn resource(&mut self, key: &str) -> String {
        for domain in CLASS_DOMAINS {
            if let Some((class, resource)) = key.split_once(domain) {
                return format!("{}{domain}{}", self.name(class), self.key(resource));
            }
        }

        match key.split_once('.') {
            Some((prefix @ ("requests" | "limits"), resource)) => {
                format!("{prefix}.{}", self.key(resource))
            }
            _ => self.key(key),
        }
    }

    /// Replaces the value of a label, annotation or taint, unless it is known. Booleans and the numbers that a selector
    /// compares also remain, unless the key's values are object names.
    pub(super) fn label_value(&mut self, key: &str, value: &str) -> String {
        if key == SAFE_LOCAL_VOLUMES {
            return self.list(value, ",");
        }
        if key == node_group::OPENSHIFT_MACHINE
            && let Some(set) = node_group::machine_set(value)
        {
            return format!("{}-machine", self.name(set));
        }

        let is_object_name = OBJECT_NAME_KEYS.contains(&key)
            || node_pool::GROUPS.contains(&key)
            || node_group::KEYS.contains(&key);
        let is_compared_number = self.compared_keys.contains(key) && value.parse::<i64>().is_ok();
        let is_boolean = matches!(value, "true" | "false");
        let is_plain_value = !is_object_name && (is_compared_number || is_boolean);

        if Rule::for_key(key).allows(value) || is_plain_value {
            value.to_owned()
        } else {
            self.name(value)
        }
    }
}
