//! Shrinks a snapshot to the smallest one that still reproduces a failure.

use std::fmt;

use serde_json::Value;

use super::objects::{NODE_POOL, name};
use super::{Recipe, Snapshot};

impl Recipe {
    /// Removes features, then nodes, then individual objects, as long as `reproduces` still returns true.
    pub fn shrink(&self, shows: &mut dyn FnMut(&Snapshot) -> bool) -> (Self, Snapshot) {
        let mut recipe = self.clone();
        let mut at = 0;
        while at < recipe.features.len() {
            let mut without = recipe.clone();
            without.features.remove(at);
            if shows(&without.snapshot()) {
                recipe = without;
            } else {
                at += 1;
            }
        }
        let mut snapshot = recipe.snapshot();
        snapshot.shrink(shows);
        (recipe, snapshot)
    }
}

impl Snapshot {
    fn shrink(&mut self, shows: &mut dyn FnMut(&Self) -> bool) {
        let mut keep_if_smaller = |without: Self, whole: &mut Self| {
            let smaller = shows(&without);
            if smaller {
                *whole = without;
            }
            smaller
        };
        for node in self.names("Node") {
            keep_if_smaller(self.without(|object| belongs_to(object, &node)), self);
        }
        // Try removing half of the pods first, then quarters, and so on down to single pods.
        let mut length = self.of_kind("Pod").count().div_ceil(2);
        while length > 0 {
            let mut at = 0;
            while at < self.of_kind("Pod").count() {
                let mut pods = 0..;
                let some = self.without(|object| {
                    object["kind"] == "Pod" && pods.next().is_some_and(|pod| (at..at + length).contains(&pod))
                });
                if !keep_if_smaller(some, self) {
                    at += length;
                }
            }
            length /= 2;
        }
        // Iterate in reverse, so that PersistentVolumeClaims are removed before their volumes and StorageClasses.
        for object in self.objects.clone().into_iter().rev() {
            if !self.needs(&object) {
                keep_if_smaller(self.without(|other| *other == object), self);
            }
        }
    }

    pub fn without(&self, left_out: impl FnMut(&Value) -> bool) -> Self {
        let mut left_out = left_out;
        let mut without = self.clone();
        without.objects.retain(|object| !left_out(object));
        without
    }

    /// Returns whether the cluster would be invalid without an object, such as a node's NodePool or a pod's volume.
    fn needs(&self, object: &Value) -> bool {
        let named = |text: &Value| *text == object["metadata"]["name"];
        match object["kind"].as_str() {
            Some("NodePool") => self.of_kind("Node").any(|node| named(&node["metadata"]["labels"][NODE_POOL])),
            Some("PersistentVolumeClaim") => self
                .of_kind("Pod")
                .flat_map(|pod| pod["spec"]["volumes"].as_array().into_iter().flatten())
                .any(|volume| named(&volume["persistentVolumeClaim"]["claimName"])),
            Some("PersistentVolume") => {
                self.of_kind("PersistentVolumeClaim").any(|claim| named(&claim["spec"]["volumeName"]))
            }
            Some("StorageClass") => {
                self.of_kind("PersistentVolumeClaim").any(|claim| named(&claim["spec"]["storageClassName"]))
            }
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
        writeln!(formatter, "preferences {}, spot to spot {}", self.preferences, self.spot_to_spot)?;
        for object in &self.objects {
            let mut told = object.clone();
            prune(&mut told);
            let says_nothing = object["kind"] == "NodeClaim" && told["status"]["conditions"].is_null();
            if !says_nothing || object["metadata"].get("deletionTimestamp").is_some() {
                writeln!(formatter, "{told}")?;
            }
        }
        Ok(())
    }
}
