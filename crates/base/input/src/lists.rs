//! Builds a snapshot from the API server's list responses.

use std::collections::BTreeSet;

use belay_objects::{Kind, RelatedKind};
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::Cluster;
use crate::batch::{Batch, Decoded};
use crate::documents::Collector;
use crate::error::{Cause, LineError, ReadError};
use crate::header::{Header, UnreadKind};
use crate::kinds::TypeMeta;
use crate::value::Syntax;
use crate::warnings::Findings;

/// The name of the input in errors.
const SOURCE: &str = "the API server's response";

/// A page of a list response. Each item is decoded directly into the fields that the planner reads.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Page<'a> {
    #[serde(default)]
    api_version: String,
    #[serde(default)]
    kind: String,
    #[serde(default)]
    metadata: PageMeta,
    #[serde(borrow, default)]
    items: Option<Vec<&'a RawValue>>,
}

#[derive(Default, Deserialize)]
struct PageMeta {
    #[serde(default, rename = "continue")]
    next: Option<String>,
}

/// The objects of one list request.
#[derive(Default)]
pub struct List(Vec<Decoded>);

impl List {
    /// Adds the objects of a page, and returns the token for the next page if there is one. An item that cannot be
    /// parsed becomes a warning.
    pub fn add_page(&mut self, json: &str) -> Result<Option<String>, ReadError> {
        let page: Page<'_> = serde_json::from_str(json).map_err(|error| {
            LineError::from(Cause::Malformed(error.to_string())).in_file(SOURCE)
        })?;

        let list_type = TypeMeta {
            api_version: page.api_version,
            kind: page.kind,
        };
        let read_as = list_type.items().unwrap_or_default().read_with_related_as();

        let mut batch = Batch::default();
        for item in page.items.iter().flatten() {
            batch.add(item.get(), Syntax::Flow, read_as, 1);
        }
        self.0.append(&mut batch.read());

        Ok(page.metadata.next.filter(|token| !token.is_empty()))
    }
}

/// The lists of all kinds that were read from one cluster.
#[derive(Default)]
pub struct Lists(Collector);

impl Lists {
    /// Adds a complete list.
    pub fn add(&mut self, list: List) -> Result<(), ReadError> {
        for decoded in list.0 {
            self.0.add(decoded).map_err(|error| error.in_file(SOURCE))?;
        }
        Ok(())
    }

    /// Returns the namespaces of the pods whose name contains `text`.
    pub fn namespaces_of_pods(&self, text: &str) -> BTreeSet<String> {
        self.0
            .store
            .names(Kind::Pod)
            .filter(|(_, name)| name.contains(text))
            .map(|(namespace, _)| namespace.to_owned())
            .collect()
    }

    /// Returns whether a list contained Cluster Autoscaler's status.
    pub fn has_autoscaler_status(&self) -> bool {
        self.0.autoscaler_status.is_some()
    }

    /// Records why the StatefulSets could not be listed. It replaces the errors of all related kinds, so call it only
    /// if no other related kind is read.
    pub fn set_stateful_sets_error(&mut self, message: String) {
        self.0.related.header.unread = vec![UnreadKind {
            kind: RelatedKind::StatefulSet.name().to_owned(),
            message,
        }];
    }

    /// Returns the snapshot with this header.
    pub fn finish(mut self, mut header: Header) -> Cluster {
        if let Some(forecast) = header.forecast.take() {
            self.0.related.is_enabled = true;
            self.0.related.header = *forecast;
        }
        self.0.header = Some(header);

        let mut findings = Findings::default();
        findings.add_objects(None, &self.0.file.skipped);
        Cluster::from_collector(self.0, findings)
    }
}
