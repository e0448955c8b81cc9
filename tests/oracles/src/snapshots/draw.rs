//! Whom a feature is about.

use belay_testing::chance::Chance;
use serde_json::{Value, json};

use super::Snapshot;
use super::objects::name;

impl Snapshot {
    /// The names of all objects of a kind.
    pub fn names(&self, kind: &str) -> Vec<String> {
        self.of(kind).map(|object| name(object).to_owned()).collect()
    }

    /// One of them.
    pub(super) fn some(&self, kind: &str, chance: &mut Chance) -> String {
        let names = self.names(kind);
        names[chance.below(names.len())].clone()
    }

    /// The object of this kind and name.
    pub fn the(&mut self, kind: &str, wanted: &str) -> &mut Value {
        self.of_mut(kind).find(|object| name(object) == wanted).expect("it is one of them")
    }

    /// The Deployment of some pod, by its label `app`. Those with many pods come more often.
    pub(super) fn some_app(&self, chance: &mut Chance) -> String {
        let apps: Vec<&str> = self.of("Pod").filter_map(|pod| pod["metadata"]["labels"]["app"].as_str()).collect();
        if apps.is_empty() { "none".to_owned() } else { chance.of(&apps).to_owned() }
    }

    /// Its pods.
    pub(super) fn pods_of(&mut self, app: &str) -> impl Iterator<Item = &mut Value> {
        self.of_mut("Pod").filter(move |pod| pod["metadata"]["labels"]["app"] == *app)
    }

    /// Puts the same labels on a Node and its NodeClaim.
    pub(super) fn label(&mut self, node: &str, key: &str, value: &str) {
        for object in &mut self.objects {
            if object["metadata"]["labels"]["kubernetes.io/hostname"] == *node {
                object["metadata"]["labels"][key] = value.into();
            }
        }
    }
}

/// Adds to a list that may not be there yet.
pub(super) fn push(list: &mut Value, item: Value) {
    match list.as_array_mut() {
        Some(items) => items.push(item),
        None => *list = json!([item]),
    }
}
