//! The output of `belay cleanup`.

use std::fmt;

use belay_forecast_input::pre_pull_pod::PRE_PULL_LABEL;
use belay_holds::handover::min_ready::MIN_READY_LABEL;
use belay_holds::view::ObjectRef;
use belay_messages::wording::counted;
use serde::Serialize;

use belay_terminal::page::{HumanReadable, Page};

/// An object that needed a cleanup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct Cleaned {
    kind: &'static str,
    namespace: String,
    name: String,
    /// Keys of the affected annotations and labels.
    keys: Vec<String>,
}

impl Cleaned {
    pub(super) fn new<'a>(
        kind: &'static str,
        object: &ObjectRef,
        keys: impl IntoIterator<Item = &'a str>,
    ) -> Self {
        Self {
            kind,
            namespace: object.namespace.clone(),
            name: object.name.clone(),
            keys: keys.into_iter().map(str::to_owned).collect(),
        }
    }

    fn is_cluster_scoped(&self) -> bool {
        self.namespace.is_empty()
    }
}

impl fmt::Display for Cleaned {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let slash = if self.is_cluster_scoped() { "" } else { "/" };
        write!(f, "{} {}{slash}{}", self.kind, self.namespace, self.name)
    }
}

/// The result of a cleanup.
#[derive(Debug, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    /// Whether this was a dry run, which changes nothing.
    dry_run: bool,
    /// Number of pods. A pod that was cleaned up in two passes is counted twice.
    pods: usize,
    /// Number of workloads and autoscalers with a surge.
    surges: usize,
    objects: Vec<Cleaned>,
    /// The nodes and pods that were not modified, because a running `belay drain` uses them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    skipped: Vec<Cleaned>,
}

impl Report {
    pub(super) fn new(dry_run: bool, objects: Vec<Cleaned>) -> Self {
        let mut report = Self {
            dry_run,
            pods: 0,
            surges: 0,
            objects: Vec::new(),
            skipped: Vec::new(),
        };
        report.add(objects);
        report
    }

    pub(super) fn add(&mut self, objects: impl IntoIterator<Item = Cleaned>) {
        for object in objects {
            match object.kind {
                "Pod" => self.pods += 1,
                "EvictionHold" | "Node" | "NodeClaim" | "ConsolidationPlan" => {}
                _ if object.keys == [MIN_READY_LABEL] => {}
                _ => self.surges += 1,
            }
            self.objects.push(object);
        }
    }

    pub(super) fn skip(&mut self, objects: Vec<Cleaned>) {
        self.skipped.extend(objects);
    }

    /// Returns a one-line summary.
    pub(super) fn summary(&self) -> String {
        let pods = counted(self.pods, "pod");
        let surges = counted(self.surges, "surge");
        let has_command = self
            .objects
            .iter()
            .any(|object| object.is_cluster_scoped() && !belay_drain::has_left(&object.keys));
        let command = if has_command {
            ", and a consolidation undone"
        } else {
            ""
        };

        if self.dry_run {
            format!("{pods} would be cleaned and {surges} reverted{command}; nothing was changed")
        } else {
            format!("{pods} cleaned, {surges} reverted{command}")
        }
    }
}

impl HumanReadable for Report {
    fn write(&self, page: &mut Page) {
        // A dry run lists every object. A real run lists only cluster-scoped objects, which are few and are not
        // counted.
        let listed = self
            .objects
            .iter()
            .filter(|object| self.dry_run || object.is_cluster_scoped());
        for object in listed {
            let is_deletion = object.kind == "EvictionHold" || object.keys == [PRE_PULL_LABEL];
            let change = if is_deletion {
                "would be deleted".to_owned()
            } else {
                object.keys.join(", ")
            };
            page.line(0, &format!("{object}: {change}"));
        }

        for object in &self.skipped {
            page.line(0, &format!("{object}: skipped"));
        }
        if !self.skipped.is_empty() {
            page.line(
                0,
                "A running `belay drain` uses the skipped objects. To clean them up, stop it and repeat this command.",
            );
        }

        page.line(0, &self.summary());
    }
}

#[cfg(test)]
mod tests;
