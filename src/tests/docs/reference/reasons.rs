//! Generates `docs/reference/reasons.md` from comments in the source, and checks that no reason is undocumented.
//!
//! In the template, a paragraph `{{Title}}` stands for the list with that title (see [`lists`]). `{{First..Last}}`
//! stands for an inclusive range of the simulation's reasons. A title in [`SERIALIZED_ENUMS`] stands for that enum.

use std::collections::BTreeSet;

use super::lists::{self, Entry, SOURCES};
use super::{assert_page, events, list_item};
use crate::tests::docs::{read, root};

const TEMPLATE: &str = include_str!("reasons.md.in");

/// The crates that choose the reasons of eviction responses, conditions and Events.
const CRATES: [&str; 2] = ["crates/decide", "crates/controllers"];

/// The CamelCase string literals in [`CRATES`] that are not reasons, grouped by what they are.
const OTHER_LITERALS: [&str; 7] = [
    // Kinds and subresources.
    "ConsolidationPlan ConsolidationPlanStatus DaemonSet Deployment HandoverPolicyStatus HorizontalPodAutoscaler",
    "InstanceTypes Job Node NodeClaim NodePool Pod ReplicaSet ReplicationController Rollout ScaledObject StatefulSet",
    "ResourceQuotas Secret",
    // Values that Kubernetes and other tools define.
    "Canceled DeletionCandidateOfClusterAutoscaler False Interrupted NotIn Preempt PreemptionScheduled True",
    "Consolidatable DoesNotExist DrainInProgress MaintenancePlanned Parallel",
    // Metric labels.
    "Activate Bypassed Certificates Damaged Held NotMade Ok PatchBundles Publish UnscheduledPod Unreadable Unusable Waiting Withdrawn",
    // Node groups of the ranking, values of the handover annotation, and words in messages.
    "Draining Drifted Normal Planned Auto Off Scale Belay Budget Karpenter KubeVirt NodeClaims Ranking Unauthorized",
];

/// The title, file and name of each enum whose variants are published under their identifiers.
const SERIALIZED_ENUMS: [(&str, &str, &str); 7] = [
    (
        "Forecast results",
        "crates/forecast/src/report.rs",
        "ForecastResult",
    ),
    (
        "Forecast node results",
        "crates/forecast/src/report.rs",
        "NodeResult",
    ),
    (
        "Forecast pod outcomes",
        "crates/forecast/src/report.rs",
        "PodOutcome",
    ),
    (
        "Forecast severities",
        "crates/forecast/src/report.rs",
        "Severity",
    ),
    (
        "Forecast findings",
        "crates/forecast/src/report.rs",
        "FindingReason",
    ),
    (
        "Plan warnings",
        "crates/plan-types/src/warning.rs",
        "WarningReason",
    ),
    (
        "Price sources",
        "crates/plan-types/src/prices.rs",
        "PriceSource",
    ),
];

/// The files that choose Cluster Autoscaler's reasons, which the template lists.
const AUTOSCALER_FILES: [&str; 2] = [
    "crates/planner/src/autoscaler/scale_down.rs",
    "crates/core/src/drainability.rs",
];

fn enum_variants(file: &str, name: &str) -> Vec<Entry> {
    let source = read(file);
    let (_, definition) = source
        .split_once(&format!("\npub enum {name} {{\n"))
        .unwrap();
    lists::variants(definition.split_once("\n}\n").unwrap().0)
}

/// Returns the reasons of `belay plan`, `belay fit` and `belay template`, which a macro defines.
fn simulation_reasons() -> Vec<Entry> {
    let source = read("crates/plan-types/src/reason.rs");
    let (_, invocation) = source.split_once("\nreasons! {\n").unwrap();
    lists::variants(invocation.split_once("\n}\n").unwrap().0)
}

/// Returns the entries that a paragraph of the template stands for, or `None` if it is ordinary text.
fn expand(paragraph: &str) -> Option<Vec<Entry>> {
    let title = paragraph.strip_prefix("{{")?.strip_suffix("}}")?;
    if let Some((_, file, name)) = SERIALIZED_ENUMS
        .into_iter()
        .find(|(listed, ..)| *listed == title)
    {
        return Some(enum_variants(file, name));
    }
    let Some((first, last)) = title.split_once("..") else {
        return Some(lists::entries(title));
    };
    let mut reasons = simulation_reasons();
    let [start, end] = [first, last].map(|name| {
        reasons
            .iter()
            .position(|reason| reason.name == name)
            .unwrap_or_else(|| panic!("there is no reason {name}"))
    });
    reasons.truncate(end + 1);
    Some(reasons.split_off(start))
}

fn paragraphs() -> impl Iterator<Item = &'static str> {
    TEMPLATE.trim_end().split("\n\n")
}

fn item(entry: &Entry) -> String {
    list_item(
        &entry.name,
        &entry.details,
        &lists::summary(&entry.description),
    )
}

#[test]
fn page_is_up_to_date() {
    let blocks = paragraphs().map(|paragraph| match expand(paragraph) {
        Some(entries) => entries.iter().map(item).collect::<Vec<_>>().join("\n"),
        None => paragraph.to_owned(),
    });
    assert_page("reasons", "Reasons", &blocks.collect::<Vec<_>>());
}

#[test]
fn every_cluster_autoscaler_reason_is_listed() {
    let others = [
        "ClusterAutoscaler",
        "DaemonSet",
        "Job",
        "ReplicaSet",
        "ReplicationController",
        "StatefulSet",
    ];
    for file in AUTOSCALER_FILES {
        let source = read(file);
        for reason in lists::literals(&source).filter(|word| !others.contains(word)) {
            assert!(
                TEMPLATE.contains(&format!("- `{reason}`: ")),
                "reasons.md.in does not list {reason} in {file}"
            );
        }
    }
}

#[test]
fn every_reason_is_listed() {
    let listed: BTreeSet<_> = paragraphs()
        .filter_map(expand)
        .flatten()
        .map(|entry| entry.name)
        .chain(events::names())
        .collect();
    let others: BTreeSet<_> = OTHER_LITERALS
        .iter()
        .flat_map(|group| group.split(' '))
        .collect();
    let mut missing = BTreeSet::new();
    for (path, source) in &*SOURCES {
        if CRATES
            .iter()
            .any(|directory| path.starts_with(root().join(directory)))
        {
            let unlisted = lists::literals(source)
                .filter(|word| !listed.contains(*word) && !others.contains(word));
            missing.extend(unlisted.map(|word| format!("{word} in {}", path.display())));
        }
    }
    assert!(
        missing.is_empty(),
        "describe these reasons as src/tests/docs/reference/lists.rs explains, or add them to OTHER_LITERALS if they \
         are not reasons: {missing:#?}"
    );
    for reason in simulation_reasons() {
        assert!(
            listed.contains(&reason.name),
            "no range in reasons.md.in includes {}",
            reason.name
        );
    }
}
