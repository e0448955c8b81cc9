//! Writes snapshots: a list of the objects that the planner reads, one per line so that snapshots can be diffed.

use std::io::{self, Write};

use belay_core::api_versions::BELAY_V1ALPHA1;
use belay_objects::Kind;
use serde::Serialize;
use serde_json::json;

use super::decode::{AUTOSCALER_STATUS, CONFIG_KEY, PART_OF_LABEL, STATUS_KEY};
use super::header::Header;
use super::{Cluster, InputInfo, priorities};

impl InputInfo {
    /// Builds the header for a snapshot of this input.
    fn header(&self) -> Header {
        let mut header = self.header.clone().unwrap_or_else(|| Header::new(None));
        header.format = super::FORMAT;
        for kind in self.kinds.iter().map(|kind| kind.name()) {
            if !header.read.iter().any(|read| read == kind) {
                header.read.push(kind.to_owned());
            }
        }
        header
            .unread
            .retain(|unread| !header.read.contains(&unread.kind));
        for warning in self.input_warnings.iter().cloned() {
            let warning = if header.anonymised {
                warning.without_names()
            } else {
                warning
            };
            if !header.warnings.contains(&warning) {
                header.warnings.push(warning);
            }
        }
        header
    }
}

impl Cluster {
    /// Writes a snapshot, which [`Cluster::read`] reads.
    ///
    /// # Errors
    /// Fails if writing to `out` fails.
    pub fn write(&self, out: &mut dyn Write) -> io::Result<()> {
        write!(out, "{{\"apiVersion\":\"v1\",\"kind\":\"List\",\"items\":[")?;
        let mut comma = "";
        let mut write_item = |api_version: &str, kind: &str, json: &str| {
            let result = write!(
                out,
                "{comma}\n{{\"apiVersion\":\"{api_version}\",\"kind\":\"{kind}\","
            );
            comma = ",";
            result.and_then(|()| out.write_all(json.get(1..).unwrap_or_default().as_bytes()))
        };
        let snapshot_header = Header {
            forecast: self.related.snapshot_header().map(Box::new),
            ..self.info.header()
        };
        write_item(
            BELAY_V1ALPHA1,
            super::kinds::HEADER_KIND,
            &to_json(&snapshot_header)?,
        )?;
        for configuration in &self.info.configurations {
            let metadata = json!({"name": configuration.name, "namespace": configuration.namespace, "labels": {PART_OF_LABEL.0: PART_OF_LABEL.1}});
            write_item(
                "v1",
                "ConfigMap",
                &to_json(&json!({"metadata": metadata, "data": {CONFIG_KEY: configuration.text}}))?,
            )?;
        }
        let autoscaler = [
            (AUTOSCALER_STATUS, STATUS_KEY, &self.info.autoscaler_status),
            (
                priorities::CONFIG_MAP,
                priorities::KEY,
                &self.info.autoscaler_priorities,
            ),
        ];
        for (name, key, text) in autoscaler.into_iter().filter(|(_, _, text)| text.is_some()) {
            let metadata = json!({"name": name, "namespace": "kube-system"});
            write_item(
                "v1",
                "ConfigMap",
                &to_json(&json!({"metadata": metadata, "data": {key: text}}))?,
            )?;
        }
        for line in self.objects.lines() {
            let (kind, json) = line.map_err(|cause| io::Error::other(cause.to_string()))?;
            write_item(&api_version(kind), kind.name(), &json)?;
        }
        for (kind, json) in self.related.store.lines() {
            write_item(kind.api_version(), kind.name(), &json)?;
        }
        writeln!(out, "\n]}}")
    }
}

fn to_json(value: &impl Serialize) -> io::Result<String> {
    Ok(serde_json::to_string(value)?)
}

/// Returns the kind's v1 API version. The stored fields have the same meaning in every supported version.
fn api_version(kind: Kind) -> String {
    if kind.group().is_empty() {
        "v1".to_owned()
    } else {
        format!("{}/v1", kind.group())
    }
}
