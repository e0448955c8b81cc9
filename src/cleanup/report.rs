//! What a cleanup tells: what was cleaned, or what would be.

use std::fmt;

use belay_decide::view::ObjectRef;
use serde::Serialize;

use belay_report::page::{HumanReadable, Page};

/// An object from which something was taken, or would be.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub(super) struct Cleaned {
    kind: &'static str,
    namespace: String,
    name: String,
    /// Of the annotations and labels in question.
    keys: Vec<String>,
}

impl Cleaned {
    pub(super) fn of<'a>(kind: &'static str, object: &ObjectRef, keys: impl IntoIterator<Item = &'a str>) -> Self {
        let keys = keys.into_iter().map(str::to_owned).collect();
        Self { kind, namespace: object.namespace.clone(), name: object.name.clone(), keys }
    }
}

impl fmt::Display for Cleaned {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let slash = if self.namespace.is_empty() { "" } else { "/" };
        write!(f, "{} {}{slash}{}", self.kind, self.namespace, self.name)
    }
}

/// All of them.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub(crate) struct Report {
    /// Nothing was changed.
    dry_run: bool,
    /// How many pods; one that was met in two passes counts twice.
    pods: usize,
    /// How many objects with replicas for a while.
    surges: usize,
    objects: Vec<Cleaned>,
}

impl Report {
    pub(super) fn of(dry_run: bool, objects: Vec<Cleaned>) -> Self {
        let mut report = Self { dry_run, pods: 0, surges: 0, objects: Vec::new() };
        report.add(objects);
        report
    }

    pub(super) fn add(&mut self, objects: impl IntoIterator<Item = Cleaned>) {
        for object in objects {
            match object.kind {
                "Pod" => self.pods += 1,
                "EvictionHold" | "Node" | "NodeClaim" | "ConsolidationPlan" => {}
                _ => self.surges += 1,
            }
            self.objects.push(object);
        }
    }

    /// In one line.
    pub(super) fn summary(&self) -> String {
        let Self { pods, surges, .. } = self;
        let has_command = self.objects.iter().any(|object| object.namespace.is_empty());
        let command = if has_command { ", and a consolidation undone" } else { "" };
        if self.dry_run {
            format!("{pods} pods would be cleaned and {surges} surges put back{command}; nothing was changed")
        } else {
            format!("{pods} pods cleaned, {surges} surges put back{command}")
        }
    }
}

impl HumanReadable for Report {
    fn write(&self, page: &mut Page) {
        // What is done already, nobody has to look through; but nodes and NodeClaims are few, and in no count.
        for object in self.objects.iter().filter(|object| self.dry_run || object.namespace.is_empty()) {
            page.line(0, &format!("{object}: {}", object.keys.join(", ")));
        }
        page.line(0, &self.summary());
    }
}

#[cfg(test)]
mod tests;
