//! Writes snapshots: a list of a header and the stored objects, one per line so that snapshots can be diffed.
//!
//! A snapshot has no Secrets, images, arguments, environment variables, host paths, mount paths, hook commands, webhook
//! URLs or CA bundles. It has only what Belay derives from them, such as a container's role. It does include the
//! `PodScheduled` messages of unscheduled pods, unless it is anonymized.

use std::io::{self, Write};

use belay_kube_rules::api_versions::BELAY_V1ALPHA1;
use belay_objects::Kind;
use serde::Serialize;
use serde_json::{Value, json};

use super::decode::{AUTOSCALER_STATUS, CONFIG_KEY, PART_OF_LABEL, STATUS_KEY};
use super::header::Header;
use super::kinds::HEADER_KIND;
use super::{Cluster, InputInfo, priorities};

impl InputInfo {
    /// Returns the input's header, or a new one, with the kinds and warnings of the entire input added.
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
        let mut list = ListWriter::start(out)?;

        let snapshot_header = Header {
            forecast: self.related.snapshot_header().map(Box::new),
            ..self.info.header()
        };
        list.write_item(BELAY_V1ALPHA1, HEADER_KIND, &to_json(&snapshot_header)?)?;
        self.write_config_maps(&mut list)?;

        for line in self.objects.lines() {
            let (kind, json) = line.map_err(|cause| io::Error::other(cause.to_string()))?;
            list.write_item(&api_version(kind), kind.name(), &json)?;
        }
        for (kind, json) in self.related.store.lines() {
            list.write_item(kind.api_version(), kind.name(), &json)?;
        }

        list.finish()
    }

    /// Writes Belay's configurations, and Cluster Autoscaler's status and priorities.
    fn write_config_maps(&self, list: &mut ListWriter<'_>) -> io::Result<()> {
        for configuration in &self.info.configurations {
            let metadata = json!({
                "name": configuration.name,
                "namespace": configuration.namespace,
                "labels": {PART_OF_LABEL.0: PART_OF_LABEL.1},
            });
            list.write_config_map(&metadata, CONFIG_KEY, &configuration.text)?;
        }

        let autoscaler_metadata = |name: &str| json!({"name": name, "namespace": "kube-system"});
        if let Some(status) = &self.info.autoscaler_status {
            list.write_config_map(&autoscaler_metadata(AUTOSCALER_STATUS), STATUS_KEY, status)?;
        }
        if let Some(text) = &self.info.autoscaler_priorities {
            list.write_config_map(
                &autoscaler_metadata(priorities::CONFIG_MAP),
                priorities::KEY,
                text,
            )?;
        }
        Ok(())
    }
}

/// Writes a `List` as JSON, with one item per line.
struct ListWriter<'a> {
    out: &'a mut dyn Write,
    has_items: bool,
}

impl<'a> ListWriter<'a> {
    fn start(out: &'a mut dyn Write) -> io::Result<Self> {
        write!(out, "{{\"apiVersion\":\"v1\",\"kind\":\"List\",\"items\":[")?;
        Ok(Self {
            out,
            has_items: false,
        })
    }

    /// Writes the object in `json`, with `apiVersion` and `kind` as its first fields.
    fn write_item(&mut self, api_version: &str, kind: &str, json: &str) -> io::Result<()> {
        let comma = if self.has_items { "," } else { "" };
        self.has_items = true;
        write!(
            self.out,
            "{comma}\n{{\"apiVersion\":\"{api_version}\",\"kind\":\"{kind}\","
        )?;

        let after_opening_brace = json.get(1..).unwrap_or_default();
        self.out.write_all(after_opening_brace.as_bytes())
    }

    fn write_config_map(&mut self, metadata: &Value, key: &str, text: &str) -> io::Result<()> {
        let config_map = json!({"metadata": metadata, "data": {key: text}});
        self.write_item("v1", "ConfigMap", &to_json(&config_map)?)
    }

    fn finish(self) -> io::Result<()> {
        writeln!(self.out, "\n]}}")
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
