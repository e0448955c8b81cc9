//! Shrinks a snapshot to the smallest one that still reproduces a failure.

use std::fmt;

use serde_json::Value;

use super::objects::{NODE_POOL, name};
use super::{Recipe, Snapshot};

impl Recipe {
    /// Removes features, then nodes, then individual objects, as long as `reproduces` still returns true.
    pub fn shrink(&self, reproduces: &mut dyn FnMut(&Snapshot) -> bool) -> (Self, Snapshot) {
        let mut recipe = self.clone();
        let mut index = 0;
        while index < recipe.features.len() {
            let mut without = recipe.clone();
            without.features.remove(index);
            if reproduces(&without.snapshot()) {
                recipe = without;
            } else {
                index += 1;
            }
        }
        let mut snapshot = recipe.snapshot();
        snapshot.shrink(reproduces);
        (recipe, snapshot)
    }
}

impl Snapshot {
    fn shrink(&mut self, reproduces: &mut dyn FnMut(&Self) -> bool) {
        let mut keep_if_reproduces = |smaller_snapshot: Self, current: &mut Self| {
            let still_fails = reproduces(&smaller_snapshot);
            if still_fails {
                *current = smaller_snapshot;
            }
            still_fails
        };
        for node in self.names("Node") {
            keep_if_reproduces(self.without(|object| belongs_to(object, &node)), self);
        }
        // Try removing half of the pods first, then quarters, and so on down to single pods.
        let mut chunk_size = self.of_kind("Pod").count().div_ceil(2);
        while chunk_size > 0 {
            let mut start = 0;
            while start < self.of_kind("Pod").count() {
                let mut pods = 0..;
                let without_chunk = self.without(|object| {
                    object["kind"] == "Pod"
                        && pods
                            .next()
                            .is_some_and(|pod| (start..start + chunk_size).contains(&pod))
                });
                if !keep_if_reproduces(without_chunk, self) {
                    start += chunk_size;
                }
            }
            chunk_size /= 2;
        }
        // Iterate in reverse, so that PersistentVolumeClaims are removed before their volumes and StorageClasses.
        for object in self.objects.clone().into_iter().rev() {
            if !self.needs(&object) {
                keep_if_reproduces(self.without(|other| *other == object), self);
            }
        }
    }

    pub fn without(&self, is_removed: impl FnMut(&Value) -> bool) -> Self {
        let mut should_remove = is_removed;
        let mut without = self.clone();
        without.objects.retain(|object| !should_remove(object));
        without
    }

    /// Removes a node with its NodeClaim and its pods.
    pub fn remove_node(&mut self, node: &str) {
        self.objects.retain(|object| !belongs_to(object, node));
    }

    /// Returns whether the cluster would be invalid without an object, such as a node's NodePool or a pod's volume.
    fn needs(&self, object: &Value) -> bool {
        let refers_to_object = |text: &Value| *text == object["metadata"]["name"];
        match object["kind"].as_str() {
            Some("NodePool") => self
                .of_kind("Node")
                .any(|node| refers_to_object(&node["metadata"]["labels"][NODE_POOL])),
            Some("PersistentVolumeClaim") => self
                .of_kind("Pod")
                .flat_map(|pod| pod["spec"]["volumes"].as_array().into_iter().flatten())
                .any(|volume| refers_to_object(&volume["persistentVolumeClaim"]["claimName"])),
            Some("PersistentVolume") => self
                .of_kind("PersistentVolumeClaim")
                .any(|claim| refers_to_object(&claim["spec"]["volumeName"])),
            Some("StorageClass") => self
                .of_kind("PersistentVolumeClaim")
                .any(|claim| refers_to_object(&claim["spec"]["storageClassName"])),
            Some("DaemonSet" | "Event" | "PodDisruptionBudget" | "CSINode" | "Namespace") => false,
            _ => true,
        }
    }
}

/// Returns whether an object must be removed together with a node.
fn belongs_to(object: &Value, node: &str) -> bool {
    match object["kind"].as_str() {
        Some("Pod") => object["spec"]["nodeName"] == *node,
        Some("NodeClaim") => object["status"]["nodeName"] == *node,
        Some("Node" | "CSINode") => name(object) == node,
        _ => false,
    }
}

/// Fields that are omitted when a snapshot is printed, because they are uniform or uninformative.
const NOISE: &[&str] = &[
    "allocatable",
    "apiVersion",
    "blockOwnerDeletion",
    "capacity",
    "controller",
    "creationTimestamp",
    "expireAfter",
    "generation",
    "image",
    "karpenter.sh/registered",
    "kubernetes.io/arch",
    "kubernetes.io/hostname",
    "kubernetes.io/os",
    "lastTransitionTime",
    "message",
    "nodeClassRef",
    "observedGeneration",
    "pod-template-hash",
    "providerID",
    "schedulerName",
    "startTime",
    "uid",
];

/// Removes noise, empty values, true conditions and default tolerations.
fn prune(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|key, value| {
                prune(value);
                let empty = value.as_object().is_some_and(serde_json::Map::is_empty);
                !NOISE.contains(&key.as_str()) && !empty && *value != Value::Array(Vec::new())
            });
        }
        Value::Array(items) => {
            items.retain(|item| item["status"] != "True" && item["tolerationSeconds"] != 300);
            items.iter_mut().for_each(prune);
        }
        _ => {}
    }
}

/// Prints Karpenter's settings, then one object per line.
impl fmt::Display for Snapshot {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            formatter,
            "preferences {}, spot to spot {}",
            self.preferences, self.spot_to_spot
        )?;
        for object in &self.objects {
            let mut pruned = object.clone();
            prune(&mut pruned);
            let is_uninformative =
                object["kind"] == "NodeClaim" && pruned["status"]["conditions"].is_null();
            if !is_uninformative || object["metadata"].get("deletionTimestamp").is_some() {
                writeln!(formatter, "{pruned}")?;
            }
        }
        Ok(())
    }
}
