//! Text output of `belay fit`. The verdict comes first, and similar pods with the same result are grouped.

mod headline;

use std::cmp::Reverse;
use std::collections::HashMap;

use belay_plan_types::{Because, Reason};
use belay_simulate::fit::{FitReport, FreshNodes, PodFit, Verdict, WorkloadRequests};

use crate::page::{HumanReadable, Page, Row};
use crate::words::{
    self, MAX_ROWS, abbreviated_list, counted, first_and_count, grouped, without_name,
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
        let pools: Pools<'_> = self
            .fresh_nodes
            .iter()
            .flat_map(|fresh| {
                fresh
                    .nodes
                    .iter()
                    .map(|node| (&*node.name, &*fresh.node_pool))
            })
            .collect();
        headline::write(page, self, &pools);
        stalls(page, &self.pods);
        words::warnings(page, &self.warnings);
        let (placed, unplaced): (Vec<&PodFit>, Vec<&PodFit>) =
            self.pods.iter().partition(|pod| pod.fits);
        let is_single_pod = self.pods.len() == 1;
        for (verdict, title) in UNPLACED {
            let pods: Vec<&PodFit> = unplaced
                .iter()
                .copied()
                .filter(|pod| pod.verdict == verdict)
                .collect();
            reasons(page, title, &pods, is_single_pod, |pod| &pod.because);
        }
        preemptions(page, &placed);
        fresh_nodes(page, &self.fresh_nodes);
        if !is_single_pod {
            placements(page, &placed, &pools);
        }
        reasons(
            page,
            "Existing nodes reject",
            &placed,
            is_single_pod,
            |pod| split_pending(pod).1,
        );
        workloads(page, &self.workloads);
        words::unpredictable(page, &self.unpredictable);
        words::unread(page, &self.unread);
    }
}

/// Splits `pendingBecause` into the failures of other components, and the reasons of existing nodes.
fn split_pending(pod: &PodFit) -> (&[Because], &[Because]) {
    pod.pending_because.split_at(
        pod.pending_because
            .partition_point(|because| because.reason.is_stall()),
    )
}

/// Writes the failures that keep pods Pending, each once.
fn stalls(page: &mut Page, pods: &[PodFit]) {
    let all = pods.iter().flat_map(|pod| {
        split_pending(pod)
            .0
            .iter()
            .map(move |because| (pod, because))
    });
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
        page.bullet(&format!(
            "{}: {}",
            first_and_count(&label(pod), group.len()),
            because.message
        ));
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

/// Writes why nodes reject pods, for the largest groups of pods that have the same reasons.
fn reasons(
    page: &mut Page,
    title: &str,
    pods: &[&PodFit],
    is_single_pod: bool,
    reasons_of: fn(&PodFit) -> &[Because],
) {
    let group_key = |pod: &&PodFit| -> Vec<_> {
        let reason_key = |one: &Because| {
            (
                one.reason,
                one.node_pool.clone(),
                without_name(&one.message, &pod.pod),
            )
        };
        reasons_of(pod).iter().map(reason_key).collect()
    };
    let mut groups = grouped(
        pods.iter()
            .copied()
            .filter(|pod| !pod.fits || !reasons_of(pod).is_empty()),
        group_key,
    );
    groups.sort_by_key(|(_, group)| Reverse(group.len()));
    for (_, group) in groups.iter().take(MAX_GROUPS) {
        let Some(first) = group.first() else { continue };
        page.gap();
        let subject = if is_single_pod {
            "the pod".to_owned()
        } else {
            first_and_count(&label(first), group.len())
        };
        page.heading(&format!("{title} {subject}"), "");
        let rows = reasons_of(first).iter().map(|cause| {
            let nodes = match (&cause.node_pool, cause.nodes, &cause.example) {
                (Some(pool), ..) => format!("new nodes in {pool}"),
                (None, Some(count), Some(example)) => first_and_count(example, count),
                (None, Some(count), None) => count.to_string(),
                (None, None, _) => "all".to_owned(),
            };
            Row::new([cause.reason.as_str(), &nodes]).note(&cause.message)
        });
        page.table(&["REASON", "NODES"], "MESSAGE", &rows.collect::<Vec<_>>());
        if reasons_of(first).is_empty() {
            page.line(
                2,
                "The input has no nodes, and no pool that is known to launch a suitable node.",
            );
        }
    }
    let omitted: usize = groups
        .iter()
        .skip(MAX_GROUPS)
        .map(|(_, group)| group.len())
        .sum();
    if omitted > 0 {
        page.gap();
        page.heading(
            &format!("{title} {}", counted(omitted, "more pod")),
            " (see -o json)",
        );
    }
}

/// Writes the pods that are preempted, with one row for each preempting workload.
fn preemptions(page: &mut Page, pods: &[&PodFit]) {
    let groups = grouped(
        pods.iter().copied().filter(|pod| !pod.preempts.is_empty()),
        |pod| workload(&pod.pod),
    );
    if groups.is_empty() {
        return;
    }
    page.gap();
    page.heading("Preemptions", "");
    let rows = groups.iter().take(MAX_ROWS).filter_map(|(_, group)| {
        let victims = group
            .iter()
            .flat_map(|pod| &pod.preempts)
            .map(String::as_str)
            .collect();
        Some(
            Row::new([first_and_count(&label(group.first()?), group.len())])
                .note(abbreviated_list(victims)),
        )
    });
    page.table(&["PODS"], "PREEMPTED PODS", &rows.collect::<Vec<_>>());
    write_omitted_count(
        page,
        groups
            .iter()
            .skip(MAX_ROWS)
            .map(|(_, group)| group.len())
            .sum(),
        "pod",
    );
}

/// Writes what the pods of each manifest were taken to request.
fn workloads(page: &mut Page, all: &[WorkloadRequests]) {
    if all.is_empty() {
        return;
    }
    page.gap();
    page.heading("Workloads", "");
    let rows = all.iter().take(MAX_ROWS).map(
        |WorkloadRequests {
             kind,
             namespace,
             name,
             role,
             pods,
             requests,
             claims,
         }| {
            let role = role
                .as_ref()
                .map(|role| format!(" ({role})"))
                .unwrap_or_default();
            let amounts = requests
                .iter()
                .map(|(resource, amount)| format!("{resource} {amount}"));
            let claims = claims.iter().map(|claim| match &claim.request {
                Some(request) => format!("claim {} ({request})", claim.name),
                None => format!("claim {}", claim.name),
            });
            let all: Vec<String> = amounts.chain(claims).collect();
            let note = if all.is_empty() {
                "none".to_owned()
            } else {
                all.join(", ")
            };
            Row::new([format!("{kind} {namespace}/{name}{role}"), pods.to_string()]).note(note)
        },
    );
    page.table(
        &["WORKLOAD", "PODS"],
        "REQUESTS OF EACH POD",
        &rows.collect::<Vec<_>>(),
    );
    write_omitted_count(page, all.len().saturating_sub(MAX_ROWS), "workload");
}

fn fresh_nodes(page: &mut Page, pools: &[FreshNodes]) {
    if pools.is_empty() {
        return;
    }
    page.gap();
    page.heading("New nodes", "");
    let listed = |names: &[String]| match names {
        [] => "-".to_owned(),
        _ => abbreviated_list(names.iter().map(String::as_str).collect()),
    };
    let rows = pools.iter().map(|fresh| {
        Row::new([
            fresh.node_pool.clone(),
            fresh.count.to_string(),
            listed(&fresh.zones),
        ])
        .note(listed(&fresh.instance_types))
    });
    page.table(
        &["POOL", "NODES", "ZONES"],
        "INSTANCE TYPES",
        &rows.collect::<Vec<_>>(),
    );
}

/// Writes each pod's node, or one row per workload if there are many pods.
fn placements(page: &mut Page, pods: &[&PodFit], pools: &Pools<'_>) {
    if pods.is_empty() {
        return;
    }
    page.gap();
    page.heading("Placements", "");
    if pods.len() <= MAX_ROWS {
        let rows = pods.iter().map(|pod| {
            let node = format!(
                "{}{}",
                pod.on.as_deref().unwrap_or("-"),
                if pod.bound { " (bound)" } else { "" }
            );
            Row::new([label(pod), node]).note(words::devices(&pod.devices))
        });
        let has_devices = pods.iter().any(|pod| !pod.devices.is_empty());
        page.table(
            &["POD", "NODE"],
            if has_devices { "DEVICES" } else { "" },
            &rows.collect::<Vec<_>>(),
        );
        return;
    }
    let mut groups = grouped(pods.iter().copied(), |pod| {
        (workload(&pod.pod), pool_of(pod, pools))
    });
    groups.sort_by_key(|(_, group)| Reverse(group.len()));
    let rows = groups
        .iter()
        .take(MAX_ROWS)
        .filter_map(|((_, pool), group)| {
            let first = group.first()?;
            let nodes = grouped(group, |pod| &pod.on).len();
            let location = match pool {
                Some(pool) => format!("{} in {pool}", counted(nodes, "new node")),
                None => first_and_count(first.on.as_deref()?, nodes),
            };
            Some(Row::new([
                first_and_count(&label(first), group.len()),
                location,
            ]))
        });
    page.table(&["PODS", "NODES"], "", &rows.collect::<Vec<_>>());
    write_omitted_count(
        page,
        groups
            .iter()
            .skip(MAX_ROWS)
            .map(|(_, group)| group.len())
            .sum(),
        "pod",
    );
}

/// Returns the name prefix that a workload's pods share: the name without its last segment, and without the completion
/// index of an indexed Job.
fn workload(pod: &str) -> &str {
    let stem = pod
        .rsplit_once('-')
        .filter(|(_, last)| !last.contains('/'))
        .map_or(pod, |(stem, _)| stem);
    stem.rsplit_once('-')
        .filter(|(_, index)| index.parse::<u32>().is_ok())
        .map_or(stem, |(stem, _)| stem)
}

#[cfg(test)]
mod tests;
