//! Text output of `belay template`. The free capacity of each new node comes first, then the pods that use the rest.

use belay_plan_types::Warning;
use belay_simulate::template::{
    NodeTemplate, PodSource, TemplateDevice, TemplatePod, TemplateReport, TemplateTaint,
};

use crate::page::{HumanReadable, Page, Row, Tone};
use crate::words::{self, MAX_ROWS, abbreviated_list, counted, grouped, write_omitted_count};

impl HumanReadable for TemplateReport {
    fn write(&self, page: &mut Page) {
        if self.templates.is_empty() {
            page.heading("No NodePools or node groups found", "");
            page.line(2, "Specify a node name, or set --group-label to the label that identifies your node groups.");
            words::warnings(page, &self.warnings);
        }
        for (index, node) in self.templates.iter().enumerate() {
            if index > 0 {
                page.gap();
            }
            template(
                page,
                node,
                if index == 0 {
                    self.warnings.as_slice()
                } else {
                    &[]
                },
            );
        }
        words::unpredictable(page, &self.unpredictable);
        words::unread(page, &self.unread);
    }
}

/// Writes a template. The `warnings` follow its summary.
fn template(page: &mut Page, node: &NodeTemplate, warnings: &[Warning]) {
    let pool_suffix = node
        .node_pool
        .as_ref()
        .map(|pool| format!(" in pool {pool}"))
        .unwrap_or_default();
    let type_ = node
        .instance_type
        .as_ref()
        .map(|name| format!(" ({name})"))
        .unwrap_or_default();
    page.heading(&format!("New node{pool_suffix}"), &type_);
    let mut free = vec![amounts(&node.free)];
    if !node.devices.is_empty() {
        let count = node.devices.iter().filter(|device| device.free).count();
        free.push(format!(
            "{count} of {}",
            counted(node.devices.len(), "device")
        ));
    }
    free.retain(|words| !words.is_empty());
    page.line(
        2,
        &format!(
            "Free:   {}",
            if free.is_empty() {
                "unknown".to_owned()
            } else {
                free.join(", ")
            }
        ),
    );
    page.line(2, &format!("From:   {}", node.from));
    if !node.taints.is_empty() {
        page.line(2, &format!("Taints: {}", taints(&node.taints)));
    }
    words::warnings(page, warnings);
    pods(page, &node.pods);
    devices(page, &node.devices);
    if !node.differences.is_empty() {
        page.gap();
        page.line(2, "Differences between existing nodes:");
        node.differences
            .iter()
            .take(MAX_ROWS)
            .for_each(|difference| page.line(4, difference));
        write_omitted_count(
            page,
            node.differences.len().saturating_sub(MAX_ROWS),
            "difference",
        );
    }
    if !node.labels.is_empty() {
        page.gap();
        page.line(2, "Labels:");
        node.labels
            .iter()
            .take(MAX_ROWS)
            .for_each(|(key, value)| page.line(4, &format!("{key}={value}")));
        write_omitted_count(page, node.labels.len().saturating_sub(MAX_ROWS), "label");
    }
    if !node.unpredictable_labels.is_empty() {
        page.gap();
        page.line(2, "Labels that cannot be predicted:");
        node.unpredictable_labels
            .iter()
            .take(MAX_ROWS)
            .for_each(|key| page.line(4, key));
        write_omitted_count(
            page,
            node.unpredictable_labels.len().saturating_sub(MAX_ROWS),
            "label",
        );
    }
}

fn amounts<'a>(all: impl IntoIterator<Item = (&'a String, &'a String)>) -> String {
    all.into_iter()
        .map(|(name, amount)| format!("{name} {amount}"))
        .collect::<Vec<_>>()
        .join(", ")
}

/// Formats taints in the syntax of `kubectl taint`.
fn taints(all: &[TemplateTaint]) -> String {
    let written = all
        .iter()
        .map(|TemplateTaint { key, value, effect }| match &**value {
            "" => format!("{key}:{effect}"),
            _ => format!("{key}={value}:{effect}"),
        });
    written.collect::<Vec<_>>().join(", ")
}

fn pods(page: &mut Page, pods: &[TemplatePod]) {
    page.gap();
    if pods.is_empty() {
        page.line(2, "No DaemonSet pods or static pods will run on this node.");
    }
    let rows = pods.iter().map(|pod| {
        let requested = |name: &str| pod.requests.get(name).map_or("-", String::as_str);
        let source = match (pod.source, pod.missing) {
            (PodSource::Static, _) => "static",
            (PodSource::DaemonSet, false) => "DaemonSet",
            (PodSource::DaemonSet, true) => "DaemonSet, missing",
        };
        let row = Row::new([&pod.pod, source, requested("cpu"), requested("memory")]);
        if let Some(no_room) = &pod.because {
            let note = format!(
                "does not fit ({}): {}",
                no_room.reason.as_str(),
                no_room.message
            );
            return row.note(note).with_tone(0, Tone::Bad);
        }
        let others = pod
            .requests
            .iter()
            .filter(|(name, _)| !matches!(name.as_str(), "cpu" | "memory" | "pods"));
        let details = [amounts(others), words::devices(&pod.devices)];
        row.note(
            details
                .into_iter()
                .filter(|words| !words.is_empty())
                .collect::<Vec<_>>()
                .join("; "),
        )
    });
    page.table(
        &["POD", "SOURCE", "CPU", "MEMORY"],
        "DETAILS",
        &rows.collect::<Vec<_>>(),
    );
}

/// Writes the device table. Devices with the same driver and state share a row.
fn devices(page: &mut Page, devices: &[TemplateDevice]) {
    if devices.is_empty() {
        return;
    }
    page.gap();
    let groups = grouped(devices, |device| {
        (&device.driver, device.free, state(device))
    });
    let rows = groups
        .iter()
        .take(MAX_ROWS)
        .map(|((driver, is_free, state), group)| {
            let names = abbreviated_list(group.iter().map(|device| &*device.device).collect());
            let (free, tone) = if *is_free {
                ("yes", Tone::Good)
            } else {
                ("no", Tone::Waiting)
            };
            Row::new([driver, &*names, free])
                .note(state)
                .with_tone(2, tone)
        });
    page.table(
        &["DRIVER", "DEVICES", "FREE"],
        "",
        &rows.collect::<Vec<_>>(),
    );
    write_omitted_count(
        page,
        groups
            .iter()
            .skip(MAX_ROWS)
            .map(|(_, group)| group.len())
            .sum(),
        "device",
    );
}

fn state(device: &TemplateDevice) -> String {
    let parts = [
        (
            "used by",
            abbreviated_list(device.taken_by.iter().map(String::as_str).collect()),
        ),
        ("remaining:", amounts(&device.left)),
        ("tainted", taints(&device.taints)),
        (
            "inferred",
            if device.inferred {
                "from an allocation".to_owned()
            } else {
                String::new()
            },
        ),
    ];
    let parts = parts.into_iter().filter(|(_, value)| !value.is_empty());
    parts
        .map(|(label, value)| format!("{label} {value}"))
        .collect::<Vec<_>>()
        .join("; ")
}

#[cfg(test)]
mod tests;
