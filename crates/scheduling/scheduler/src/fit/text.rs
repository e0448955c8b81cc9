//! Text output of `belay fit`. The verdict comes first, and similar pods with the same result are grouped.

mod headline;

use std::cmp::Reverse;
use std::collections::HashMap;

use crate::fit::{FitReport, FreshNodes, PodFit, Verdict, WorkloadRequests};
use crate::template::shared_text;
use belay_messages::{Because, Reason};

use belay_messages::wording::counted;
use belay_terminal::page::{HumanReadable, Page, Row};
use belay_terminal::words;
use belay_terminal::words::{
    MAX_ROWS, first_and_count, grouped, list_within_width, omitted_members, without_name,
    write_omitted_count,
};

/// The maximum number of pod groups whose reasons are shown. Each group takes several lines.
const MAX_GROUPS: usize = 8;

/// The verdicts of pods without a node, each with the start of its headings.
const UNPLACED: [(Verdict, &str); 3] = [
    (Verdict::Rejected, "The API server would reject"),
    (Verdict::DoesNotFit, "Cannot schedule"),
    (Verdict::Unknown, "Cannot check"),
];

/// The pool of each new node, keyed by the node's name in `on`.
type Pools<'a> = HashMap<&'a str, &'a str>;

impl HumanReadable for FitReport {
    fn write(&self, page: &mut Page) {
        let mut pools = Pools::new();
        for fresh in &self.fresh_nodes {
            for node in &fresh.nodes {
                pools.insert(&node.name, &fresh.node_pool);
            }
        }
        let (placed, unplaced): (Vec<&PodFit>, Vec<&PodFit>) =
            self.pods.iter().partition(|pod| pod.fits);
        let is_single_pod = self.pods.len() == 1;

        headline::write(page, self, &pools);
        write_stalls(page, &self.pods);
        words::warnings(page, &self.warnings);

        for (verdict, title) in UNPLACED {
            let pods: Vec<&PodFit> = unplaced
                .iter()
                .copied()
                .filter(|pod| pod.verdict == verdict)
                .collect();
            write_reasons(page, title, &pods, is_single_pod, |pod| &pod.because);
        }

        write_preemptions(page, &placed);
        write_new_nodes(page, &self.fresh_nodes);
        if !is_single_pod {
            write_placements(page, &placed, &pools);
        }
        write_reasons(
            page,
            "Existing nodes reject",
            &placed,
            is_single_pod,
            node_rejections,
        );

        write_workloads(page, &self.workloads);
        shared_text::unpredictable(page, &self.unpredictable);
        words::unread(page, &self.unread);
    }
}

/// Returns the failures of other components, which come first in `pendingBecause`.
fn stalls(pod: &PodFit) -> &[Because] {
    let count = pod
        .pending_because
        .partition_point(|because| because.reason.is_stall());
    &pod.pending_because[..count]
}

/// Returns the rest of `pendingBecause`: the reasons of existing nodes.
fn node_rejections(pod: &PodFit) -> &[Because] {
    &pod.pending_because[stalls(pod).len()..]
}

/// Writes the failures that keep pods Pending, each once, up to [`MAX_GROUPS`].
fn write_stalls(page: &mut Page, pods: &[PodFit]) {
    let all = pods
        .iter()
        .flat_map(|pod| stalls(pod).iter().map(move |because| (pod, because)));
    let groups = grouped(all, |(pod, because)| match because.reason {
        Reason::VolumeNotProvisioned => without_name(&because.message, &pod.pod),
        _ => because.message.clone(),
    });
    if groups.is_empty() {
        return;
    }

    page.gap();
    page.heading("What keeps pods Pending", "");
    for (_, group) in groups.iter().take(MAX_GROUPS) {
        let Some((pod, because)) = group.first() else {
            continue;
        };
        let pods = first_and_count(&label(pod), group.len());
        page.bullet(&format!("{pods}: {}", because.message));
    }
    write_omitted_count(page, groups.len().saturating_sub(MAX_GROUPS), "cause");
}

fn pool_of<'a>(pod: &PodFit, pools: &Pools<'a>) -> Option<&'a str> {
    pools.get(pod.on.as_deref()?).copied()
}

/// Returns `NAMESPACE/NAME`, with the pod's real name if it is known.
fn label(pod: &PodFit) -> String {
    match (pod.pod.split_once('/'), &pod.name) {
        (Some((namespace, _)), Some(name)) => format!("{namespace}/{name}"),
        _ => pod.pod.clone(),
    }
}

/// Writes the reasons that `reasons_of` selects, for the largest groups of pods that have the same reasons.
fn write_reasons(
    page: &mut Page,
    title: &str,
    pods: &[&PodFit],
    is_single_pod: bool,
    reasons_of: fn(&PodFit) -> &[Because],
) {
    let explained = pods
        .iter()
        .copied()
        .filter(|pod| !pod.fits || !reasons_of(pod).is_empty());
    let mut groups = grouped(explained, |pod| comparable_reasons(pod, reasons_of(pod)));
    groups.sort_by_key(|(_, group)| Reverse(group.len()));

    for (_, group) in groups.iter().take(MAX_GROUPS) {
        let Some(first) = group.first() else { continue };
        let subject = if is_single_pod {
            "the pod".to_owned()
        } else {
            first_and_count(&label(first), group.len())
        };
        let rows: Vec<Row> = reasons_of(first).iter().map(reason_row).collect();

        page.gap();
        page.heading(&format!("{title} {subject}"), "");
        page.table(&["REASON", "NODES"], "MESSAGE", &rows);
        if rows.is_empty() {
            page.line(
                2,
                "The input has no nodes, and no pool that is known to launch a suitable node.",
            );
        }
    }

    let omitted = omitted_members(&groups, MAX_GROUPS);
    if omitted > 0 {
        page.gap();
        let heading = format!("{title} {}", counted(omitted, "more pod"));
        page.heading(&heading, " (see -o json)");
    }
}

/// Returns a pod's reasons in a form that is equal for similar pods.
fn comparable_reasons(pod: &PodFit, reasons: &[Because]) -> Vec<(Reason, Option<String>, String)> {
    reasons
        .iter()
        .map(|cause| {
            let message = without_name(&cause.message, &pod.pod);
            (cause.reason, cause.node_pool.clone(), message)
        })
        .collect()
}

fn reason_row(cause: &Because) -> Row {
    let nodes = match (&cause.node_pool, cause.nodes, &cause.example) {
        (Some(pool), ..) => format!("new nodes in {pool}"),
        (None, Some(count), Some(example)) => first_and_count(example, count),
        (None, Some(count), None) => count.to_string(),
        (None, None, _) => "all".to_owned(),
    };
    Row::new([cause.reason.as_str(), &nodes]).note(&cause.message)
}

/// Writes the pods that are preempted, with one row per preempting workload, up to [`MAX_ROWS`].
fn write_preemptions(page: &mut Page, pods: &[&PodFit]) {
    let preempting = pods.iter().copied().filter(|pod| !pod.preempts.is_empty());
    let groups = grouped(preempting, |pod| workload(&pod.pod));
    if groups.is_empty() {
        return;
    }

    let rows: Vec<Row> = groups
        .iter()
        .take(MAX_ROWS)
        .filter_map(|(_, group)| preemption_row(group))
        .collect();
    page.gap();
    page.heading("Preemptions", "");
    page.table(&["PODS"], "PREEMPTED PODS", &rows);
    write_omitted_count(page, omitted_members(&groups, MAX_ROWS), "pod");
}

fn preemption_row(group: &[&PodFit]) -> Option<Row> {
    let pods = first_and_count(&label(group.first()?), group.len());
    let preempted = group
        .iter()
        .flat_map(|pod| &pod.preempts)
        .map(String::as_str)
        .collect();
    Some(Row::new([pods]).note(list_within_width(preempted)))
}

/// Writes what the pods of each manifest were taken to request.
fn write_workloads(page: &mut Page, all: &[WorkloadRequests]) {
    if all.is_empty() {
        return;
    }

    let rows: Vec<Row> = all.iter().take(MAX_ROWS).map(workload_row).collect();
    page.gap();
    page.heading("Workloads", "");
    page.table(&["WORKLOAD", "PODS"], "REQUESTS OF EACH POD", &rows);
    write_omitted_count(page, all.len().saturating_sub(MAX_ROWS), "workload");
}

fn workload_row(workload: &WorkloadRequests) -> Row {
    let role = workload
        .role
        .as_ref()
        .map(|role| format!(" ({role})"))
        .unwrap_or_default();
    let name = format!(
        "{} {}/{}{role}",
        workload.kind, workload.namespace, workload.name
    );

    let amounts = workload
        .requests
        .iter()
        .map(|(resource, amount)| format!("{resource} {amount}"));
    let claims = workload.claims.iter().map(|claim| match &claim.request {
        Some(request) => format!("claim {} ({request})", claim.name),
        None => format!("claim {}", claim.name),
    });
    let requests: Vec<String> = amounts.chain(claims).collect();
    let note = if requests.is_empty() {
        "none".to_owned()
    } else {
        requests.join(", ")
    };

    Row::new([name, workload.pods.to_string()]).note(note)
}

fn write_new_nodes(page: &mut Page, pools: &[FreshNodes]) {
    if pools.is_empty() {
        return;
    }

    let rows: Vec<Row> = pools.iter().map(new_nodes_row).collect();
    page.gap();
    page.heading("New nodes", "");
    page.table(&["POOL", "NODES", "ZONES"], "INSTANCE TYPES", &rows);
}

fn new_nodes_row(fresh: &FreshNodes) -> Row {
    let listed = |names: &[String]| match names {
        [] => "-".to_owned(),
        _ => list_within_width(names.iter().map(String::as_str).collect()),
    };
    Row::new([
        fresh.node_pool.clone(),
        fresh.count.to_string(),
        listed(&fresh.zones),
    ])
    .note(listed(&fresh.instance_types))
}

/// Writes each pod's node. If there are more than [`MAX_ROWS`] pods, writes the largest groups instead, by workload and
/// by pool of new nodes.
fn write_placements(page: &mut Page, pods: &[&PodFit], pools: &Pools<'_>) {
    if pods.is_empty() {
        return;
    }

    page.gap();
    page.heading("Placements", "");
    if pods.len() <= MAX_ROWS {
        let rows: Vec<Row> = pods.iter().map(|pod| placement_row(pod)).collect();
        let has_devices = pods.iter().any(|pod| !pod.devices.is_empty());
        let note_header = if has_devices { "DEVICES" } else { "" };
        page.table(&["POD", "NODE"], note_header, &rows);
        return;
    }

    let mut groups = grouped(pods.iter().copied(), |pod| {
        (workload(&pod.pod), pool_of(pod, pools))
    });
    groups.sort_by_key(|(_, group)| Reverse(group.len()));
    let rows: Vec<Row> = groups
        .iter()
        .take(MAX_ROWS)
        .filter_map(|((_, pool), group)| group_placement_row(group, *pool))
        .collect();
    page.table(&["PODS", "NODES"], "", &rows);
    write_omitted_count(page, omitted_members(&groups, MAX_ROWS), "pod");
}

fn placement_row(pod: &PodFit) -> Row {
    let node = pod.on.as_deref().unwrap_or("-");
    let suffix = if pod.bound { " (bound)" } else { "" };
    Row::new([label(pod), format!("{node}{suffix}")]).note(shared_text::devices(&pod.devices))
}

/// `pool` is set if the pods are on new nodes.
fn group_placement_row(group: &[&PodFit], pool: Option<&str>) -> Option<Row> {
    let first = group.first()?;
    let pods = first_and_count(&label(first), group.len());

    let nodes = grouped(group, |pod| &pod.on).len();
    let location = match pool {
        Some(pool) => format!("{} in {pool}", counted(nodes, "new node")),
        None => first_and_count(first.on.as_deref()?, nodes),
    };
    Some(Row::new([pods, location]))
}

/// Returns the name prefix that a workload's pods share: the name without its last segment, and without the completion
/// index of an indexed Job.
fn workload(pod: &str) -> &str {
    let stem = match pod.rsplit_once('-') {
        // A hyphen before the slash belongs to the namespace.
        Some((stem, last)) if !last.contains('/') => stem,
        _ => pod,
    };
    match stem.rsplit_once('-') {
        Some((job, index)) if index.parse::<u32>().is_ok() => job,
        _ => stem,
    }
}

#[cfg(test)]
mod tests;
