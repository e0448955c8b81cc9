//! Schemas for checking expressions. Kubernetes schemas are built in, and others are read from the cluster.

use std::collections::BTreeMap;

use belay_busy_rules::expression::Schema;
use belay_holds::view::GroupKind;
use serde_json::{Value, json};

/// Schemas of pods and their common owners, keyed by kind and group. A test generates the file from the API types.
/// It omits descriptions, which would add 1 MB to the binary.
const BUILT_IN: &str = include_str!("schemas.json");

/// The key in [`BUILT_IN`] for a kind of which only `metadata` is known.
const ANY_KIND: &str = "*";

/// Schemas by kind.
#[derive(Debug)]
pub struct Schemas {
    built_in: Value,
    /// For each kind, all schema definitions of its group and the name of the kind's definition.
    served: BTreeMap<GroupKind, (Value, String)>,
}

impl Schemas {
    /// Returns only the built-in schemas, which need no cluster.
    pub fn built_in() -> Self {
        Self {
            built_in: serde_json::from_str(BUILT_IN).unwrap_or_default(),
            served: BTreeMap::new(),
        }
    }

    /// Returns whether the schema of this kind is known.
    pub fn has(&self, kind: &GroupKind) -> bool {
        self.served.contains_key(kind) || self.built_in.get(kind.to_string()).is_some()
    }

    /// Adds the schema of a kind from the OpenAPI v3 document of its group and version, if the document has it.
    pub fn add(&mut self, kind: &GroupKind, mut document: Value) {
        let definitions = document
            .pointer_mut("/components/schemas")
            .map(Value::take)
            .unwrap_or_default();

        let name = definitions
            .as_object()
            .into_iter()
            .flatten()
            .find(|(_, schema)| defines_kind(schema, kind))
            .map(|(name, _)| name.clone());
        if let Some(name) = name {
            self.served.insert(kind.clone(), (definitions, name));
        }
    }

    /// Returns the built-in kind that differs from an unknown `kind` only in case or group. A group with a dot gets no
    /// suggestion, because it can belong to a CRD.
    pub(super) fn suggest_kind(&self, kind: &GroupKind) -> Option<GroupKind> {
        if kind.group.contains('.') || self.has(kind) {
            return None;
        }

        let built_in = self.built_in.as_object()?;
        built_in
            .keys()
            .map(|key| key.split_once('.').unwrap_or((key, "")))
            .find(|(name, _)| name.eq_ignore_ascii_case(&kind.kind))
            .map(|(name, group)| GroupKind::new(group, name))
    }

    pub(super) fn schema_for(&self, kind: &GroupKind) -> Schema<'_> {
        match self.served.get(kind) {
            Some((definitions, name)) => Schema::named(definitions, name),
            None if self.has(kind) => Schema::named(&self.built_in, &kind.to_string()),
            None => Schema::named(&self.built_in, ANY_KIND),
        }
    }
}

fn defines_kind(schema: &Value, kind: &GroupKind) -> bool {
    let gvk = &schema["x-kubernetes-group-version-kind"][0];
    gvk["group"] == json!(kind.group) && gvk["kind"] == json!(kind.kind)
}

#[cfg(test)]
mod tests;
