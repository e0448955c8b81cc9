//! Text output of `belay template`. The free capacity of each new node comes first, then the pods that use the rest.

use crate::template::{
    NodeTemplate, PodSource, TemplateDevice, TemplatePod, TemplateReport, TemplateTaint,
    shared_text,
};
use belay_messages::Warning;

use belay_messages::wording::counted;
use belay_terminal::page::{HumanReadable, Page, Row, Tone};
use belay_terminal::words;
use belay_terminal::words::{
    MAX_ROWS, grouped, list_within_width, omitted_members, write_omitted_count,
};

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
            let warnings = if index == 0 {
                self.warnings.as_slice()
            } else {
                &[]
            };
            write_template(page, node, warnings);
        }

        shared_text::unpredictable(page, &self.unpredictable);
        words::unread(page, &self.unread);
    }
}

/// Writes a template. The `warnings` follow its summary.
fn write_template(page: &mut Page, node: &NodeTemplate, warnings: &[Warning]) {
    let pool_suffix = node
        .node_pool
        .as_ref()
        .map(|pool| format!(" in pool {pool}"))
        .unwrap_or_default();
    let type_suffix = node
        .instance_type
        .as_ref()
        .map(|name| format!(" ({name})"))
        .unwrap_or_default();
    page.heading(&format!("New node{pool_suffix}"), &type_suffix);

    page.line(2, &format!("Free:   {}", free_capacity(node)));
    page.line(2, &format!("From:   {}", node.from));
    if !node.taints.is_empty() {
        page.line(2, &format!("Taints: {}", taints(&node.taints)));
    }
    words::warnings(page, warnings);

    write_pods(page, &node.pods);
    write_devices(page, &node.devices);

    let labels: Vec<String> = node
        .labels
        .iter()
        .map(|(key, value)| format!("{key}={value}"))
        .collect();
    write_list(
        page,
        "Differences between existing nodes:",
        &node.differences,
        "difference",
    );
    write_list(page, "Labels:", &labels, "label");
    write_list(
        page,
        "Labels that cannot be predicted:",
        &node.unpredictable_labels,
        "label",
    );
}

fn free_capacity(node: &NodeTemplate) -> String {
    let mut parts = vec![amounts(&node.free)];
    if !node.devices.is_empty() {
        let free = node.devices.iter().filter(|device| device.free).count();
        let total = counted(node.devices.len(), "device");
        parts.push(format!("{free} of {total}"));
    }

    parts.retain(|part| !part.is_empty());
    if parts.is_empty() {
        "unknown".to_owned()
    } else {
        parts.join(", ")
    }
}

/// Writes the title and the first items, unless there are none. `noun` names the omitted items.
fn write_list(page: &mut Page, title: &str, items: &[String], noun: &str) {
    if items.is_empty() {
        return;
    }

    page.gap();
    page.line(2, title);
    for item in items.iter().take(MAX_ROWS) {
        page.line(4, item);
    }
    write_omitted_count(page, items.len().saturating_sub(MAX_ROWS), noun);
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

fn write_pods(page: &mut Page, pods: &[TemplatePod]) {
    page.gap();
    if pods.is_empty() {
        page.line(2, "No DaemonSet pods or static pods will run on this node.");
    }
    let rows: Vec<Row> = pods.iter().map(pod_row).collect();
    page.table(&["POD", "SOURCE", "CPU", "MEMORY"], "DETAILS", &rows);
}

fn pod_row(pod: &TemplatePod) -> Row {
    let requested = |name: &str| pod.requests.get(name).map_or("-", String::as_str);
    let source = match (pod.source, pod.missing) {
        (PodSource::Static, _) => "static",
        (PodSource::DaemonSet, false) => "DaemonSet",
        (PodSource::DaemonSet, true) => "DaemonSet, missing",
    };
    let row = Row::new([&pod.pod, source, requested("cpu"), requested("memory")]);

    if let Some(cause) = &pod.because {
        let note = format!(
            "does not fit ({}): {}",
            cause.reason.as_str(),
            cause.message
        );
        return row.note(note).with_tone(0, Tone::Bad);
    }

    let other_requests = pod
        .requests
        .iter()
        .filter(|(name, _)| !matches!(name.as_str(), "cpu" | "memory" | "pods"));
    let mut details = vec![amounts(other_requests), shared_text::devices(&pod.devices)];
    details.retain(|detail| !detail.is_empty());
    row.note(details.join("; "))
}

/// Writes the device table. Devices with the same driver and state share a row.
fn write_devices(page: &mut Page, devices: &[TemplateDevice]) {
    if devices.is_empty() {
        return;
    }

    let groups = grouped(devices, |device| {
        (&device.driver, device.free, state(device))
    });
    let mut rows = Vec::new();
    for ((driver, is_free, state), group) in groups.iter().take(MAX_ROWS) {
        let names = list_within_width(group.iter().map(|device| &*device.device).collect());
        let (free, tone) = if *is_free {
            ("yes", Tone::Good)
        } else {
            ("no", Tone::Waiting)
        };
        let row = Row::new([driver, &*names, free]).note(state);
        rows.push(row.with_tone(2, tone));
    }

    page.gap();
    page.table(&["DRIVER", "DEVICES", "FREE"], "", &rows);
    write_omitted_count(page, omitted_members(&groups, MAX_ROWS), "device");
}

fn state(device: &TemplateDevice) -> String {
    let mut parts = Vec::new();

    let users = list_within_width(device.taken_by.iter().map(String::as_str).collect());
    if !users.is_empty() {
        parts.push(format!("used by {users}"));
    }
    if !device.left.is_empty() {
        parts.push(format!("remaining: {}", amounts(&device.left)));
    }
    if !device.taints.is_empty() {
        parts.push(format!("tainted {}", taints(&device.taints)));
    }
    if device.inferred {
        parts.push("inferred from an allocation".to_owned());
    }

    parts.join("; ")
}

#[cfg(test)]
mod tests;
