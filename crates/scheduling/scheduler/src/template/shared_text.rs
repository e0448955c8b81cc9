//! The text about devices and new nodes that `belay fit` and `belay template` share.

use belay_terminal::page::{Page, Row, Tone};
use belay_terminal::words::{
    MAX_ROWS, first_and_count, grouped, list_within_width, omitted_members, without_name,
    write_omitted_count,
};

use crate::template::{AllocatedDevice, Unpredictable};

/// Formats a pod's devices, grouped by claim.
pub(crate) fn devices(all: &[AllocatedDevice]) -> String {
    let mut claims = Vec::new();
    for ((claim, is_admin), devices) in grouped(all, |device| (&device.claim, device.admin_access))
    {
        let names = list_within_width(devices.iter().map(|device| &*device.device).collect());
        let access = if is_admin { " (admin access)" } else { "" };
        claims.push(format!("claim {claim}: {names}{access}"));
    }
    claims.join("; ")
}

/// Writes what cannot be predicted about new nodes.
pub(crate) fn unpredictable(page: &mut Page, all: &[Unpredictable]) {
    if all.is_empty() {
        return;
    }

    let groups = grouped(all, |entry| {
        let message = without_name(&entry.message, entry.pod.as_deref().unwrap_or_default());
        (entry.reason, &entry.node_pool, &entry.claim, message)
    });
    let rows: Vec<Row> = groups
        .iter()
        .take(MAX_ROWS)
        .filter_map(|(_, group)| unpredictable_row(group))
        .collect();

    page.gap();
    page.heading("Cannot be predicted for new nodes", "");
    page.table(&["POD", "POOL", "REASON"], "MESSAGE", &rows);
    write_omitted_count(page, omitted_members(&groups, MAX_ROWS), "case");
}

/// Describes a group by its first entry.
fn unpredictable_row(group: &[&Unpredictable]) -> Option<Row> {
    let first = group.first()?;
    let pods = first
        .pod
        .as_deref()
        .map_or("-".to_owned(), |pod| first_and_count(pod, group.len()));
    let pool = first.node_pool.as_deref().unwrap_or("-");
    let note = match &first.claim {
        Some(claim) if !first.message.contains(&format!("claim {claim}")) => {
            format!("claim {claim}: {}", first.message)
        }
        _ => first.message.clone(),
    };

    let row = Row::new([&*pods, pool, first.reason.as_str()]);
    Some(row.note(note).with_tone(2, Tone::Waiting))
}
