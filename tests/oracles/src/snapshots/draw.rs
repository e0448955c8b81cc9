//! Helpers that select the objects to which a feature applies.

use belay_testing::chance::SeededRng;
use serde_json::{Value, json};

use super::Snapshot;
use super::objects::name;

impl Snapshot {
    /// Returns the names of all objects of a kind.
    pub fn names(&self, kind: &str) -> Vec<String> {
        self.of_kind(kind)
            .map(|object| name(object).to_owned())
            .collect()
    }

    /// Returns the name of a random object of a kind.
    pub(super) fn random_name(&self, kind: &str, chance: &mut SeededRng) -> String {
        let names = self.names(kind);
        names[chance.below(names.len())].clone()
    }

    /// Returns the object with this kind and name.
    pub fn object_mut(&mut self, kind: &str, object_name: &str) -> &mut Value {
        self.of_kind_mut(kind)
            .find(|object| name(object) == object_name)
            .expect("the object exists")
    }

    /// Returns the `app` label of a random pod, so Deployments with more pods are more likely.
    pub(super) fn random_app(&self, chance: &mut SeededRng) -> String {
        let apps: Vec<&str> = self
            .of_kind("Pod")
            .filter_map(|pod| pod["metadata"]["labels"]["app"].as_str())
            .collect();
        if apps.is_empty() {
            "none".to_owned()
        } else {
            chance.choose(&apps).to_owned()
        }
    }

    /// Returns the pods with this `app` label.
    pub(super) fn pods_of(&mut self, app: &str) -> impl Iterator<Item = &mut Value> {
        self.of_kind_mut("Pod")
            .filter(move |pod| pod["metadata"]["labels"]["app"] == *app)
    }

    /// Sets a label on a Node and its NodeClaim.
    pub(super) fn label(&mut self, node: &str, key: &str, value: &str) {
        for object in &mut self.objects {
            if object["metadata"]["labels"]["kubernetes.io/hostname"] == *node {
                object["metadata"]["labels"][key] = value.into();
            }
        }
    }
}

/// Appends to a JSON array, and creates the array if necessary.
pub(super) fn push(list: &mut Value, item: Value) {
    match list.as_array_mut() {
        Some(items) => items.push(item),
        None => *list = json!([item]),
    }
}
