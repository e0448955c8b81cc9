//! Renders changes as YAML documents, each of which is a merge patch for one manifest.
//!
//! A budget is always complete, because `kubectl apply` would remove an omitted selector.

use belay_core::managers::Manager;
use belay_decide::policy::HANDOVER_ANNOTATION;
use belay_objects::{IntOrText, LabelSelector, PodDisruptionBudgetSpec, RelatedKind};
use belay_simulate::drain::BudgetIndex;

use super::trial::spread_constraint;
use super::{Change, Field};
use crate::facts::{Autoscaler, OPT_IN, Workload};
use crate::fixes::{comment, safe};
use crate::inventory::Inventory;

const BUDGET: [&str; 2] = [belay_core::api_versions::POLICY_V1, "PodDisruptionBudget"];

/// The changed fields of one object.
struct Patch {
    /// The lines that identify the object.
    head: String,
    /// The comment that specifies where to make the change.
    advice: Option<String>,
    /// The lines below `spec`.
    spec: Vec<String>,
}

impl Patch {
    fn document(&self) -> String {
        let spec = match &self.spec[..] {
            [] => None,
            [field] => Some(format!("spec: {{{field}}}")),
            fields => Some(format!("spec:\n  {}", fields.join("\n  "))),
        };
        let parts = [self.advice.as_deref(), Some(&self.head), spec.as_deref()];
        parts.into_iter().flatten().collect::<Vec<_>>().join("\n")
    }
}

/// Returns the documents for the changes that modify a manifest, or `None` if there are none.
pub(super) fn render(inventory: &Inventory<'_>, fix: &[Change]) -> Option<String> {
    let mut patches: Vec<Patch> = fix
        .iter()
        .filter_map(|change| patch(inventory, change))
        .collect();
    patches.dedup_by(|later, earlier| {
        let is_same = later.head == earlier.head;
        if is_same {
            earlier.spec.append(&mut later.spec);
        }
        is_same
    });
    let documents: Vec<String> = patches.iter().map(Patch::document).collect();
    (!documents.is_empty()).then(|| documents.join("\n---\n"))
}

/// Returns whether a document of the fix omits required fields of its object.
pub(super) fn is_partial(inventory: &Inventory<'_>, fix: &[Change]) -> bool {
    fix.iter().any(|change| match change {
        Change::AddReplica { .. } | Change::Spread { .. } => true,
        Change::OptIn { workload } => needs_opt_in_document(inventory, *workload),
        Change::CreateBudget { .. }
        | Change::PatchBudget { .. }
        | Change::AllowRestart { .. }
        | Change::DeleteBudgets { .. }
        | Change::AwaitJob { .. } => false,
    })
}

/// Returns whether an annotation that kubectl adds to the workload is known to remain.
pub(super) fn can_annotate(inventory: &Inventory<'_>, workload: usize) -> bool {
    let manager = inventory.workloads[workload].manager.as_ref();
    !inventory.has_manifests()
        && !inventory.lacks_managers
        && manager.is_none_or(Manager::preserves_added_annotations)
}

fn needs_opt_in_document(inventory: &Inventory<'_>, workload: usize) -> bool {
    !inventory.workloads[workload].has_opted_in && !can_annotate(inventory, workload)
}

/// Returns the document that adds the handover annotation.
pub(super) fn opt_in(workload: &Workload) -> Option<String> {
    let annotations = format!(", annotations: {{{HANDOVER_ANNOTATION}: {OPT_IN}}}");
    Some(head_with(
        type_of(workload)?,
        &workload.namespace,
        &workload.name,
        &annotations,
    ))
}

fn advice(manager: Option<&Manager>, noun: &str) -> Option<String> {
    manager.map(|manager| comment(&format!("{}.", manager.advice(noun))))
}

/// Many charts and operators cannot create a budget.
pub(super) fn new_budget_advice(manager: &Manager) -> String {
    comment(&format!(
        "If {} has no setting for a budget, add this one as a separate manifest.",
        manager.name
    ))
}

fn patch(inventory: &Inventory<'_>, change: &Change) -> Option<Patch> {
    match change {
        Change::AddReplica { workload } => {
            let workload = &inventory.workloads[*workload];
            match &workload.autoscaler {
                Some(autoscaler) => Some(raise_minimum(workload, autoscaler)),
                None => of_workload(workload, vec!["replicas: 2".to_owned()]),
            }
        }
        Change::Spread {
            workload,
            topology_key,
            revision_label,
        } => of_workload(
            &inventory.workloads[*workload],
            spread(topology_key, revision_label),
        ),
        Change::CreateBudget { workload } => {
            let Workload {
                namespace,
                name,
                manager,
                selector,
                ..
            } = &inventory.workloads[*workload];
            let old = PodDisruptionBudgetSpec {
                selector: Some(selector.clone()),
                ..<_>::default()
            };
            let spec = budget_spec(&old, &[Field::ONE_UNAVAILABLE]);
            has_selector(inventory, *workload).then(|| Patch {
                head: head(BUDGET, namespace, name),
                advice: manager.as_ref().map(new_budget_advice),
                spec,
            })
        }
        Change::PatchBudget { budget, fields } => Some(of_budget(inventory, *budget, fields)),
        Change::AllowRestart { budget } => {
            Some(of_budget(inventory, *budget, &[Field::ONE_UNAVAILABLE]))
        }
        Change::OptIn { workload } if needs_opt_in_document(inventory, *workload) => {
            let workload = &inventory.workloads[*workload];
            Some(Patch {
                head: opt_in(workload)?,
                advice: advice(workload.manager.as_ref(), "workload"),
                spec: Vec::new(),
            })
        }
        Change::DeleteBudgets { .. } | Change::OptIn { .. } | Change::AwaitJob { .. } => None,
    }
}

/// A budget with an empty selector would select every pod of the namespace.
pub(super) fn has_selector(inventory: &Inventory<'_>, workload: usize) -> bool {
    inventory.workloads[workload].selector != LabelSelector::default()
}

fn head(object_type: [&str; 2], namespace: &str, name: &str) -> String {
    head_with(object_type, namespace, name, "")
}

/// `fields` continues the mapping `metadata`.
fn head_with([api_version, kind]: [&str; 2], namespace: &str, name: &str, fields: &str) -> String {
    let [name, namespace] = [name, namespace].map(|text| scalar(safe(text)));
    format!(
        "apiVersion: {api_version}\nkind: {kind}\nmetadata: {{name: {name}, namespace: {namespace}{fields}}}"
    )
}

/// Returns the workload's `apiVersion` and `kind`.
fn type_of(workload: &Workload) -> Option<[&'static str; 2]> {
    let kind = RelatedKind::ALL
        .into_iter()
        .find(|kind| kind.name() == workload.id().kind())?;
    Some([kind.api_version(), kind.name()])
}

fn of_workload(workload: &Workload, spec: Vec<String>) -> Option<Patch> {
    Some(Patch {
        head: head(type_of(workload)?, &workload.namespace, &workload.name),
        advice: advice(workload.manager.as_ref(), "workload"),
        spec,
    })
}

fn raise_minimum(
    workload: &Workload,
    Autoscaler {
        kind,
        name,
        maximum,
        manager,
        ..
    }: &Autoscaler,
) -> Patch {
    let field = if *kind == RelatedKind::ScaledObject {
        "ReplicaCount"
    } else {
        "Replicas"
    };
    let spec = [format!("min{field}: 2")]
        .into_iter()
        .chain((*maximum < 2).then(|| format!("max{field}: 2")))
        .collect();
    // The input lacks an autoscaler's labels, which can be the only sign of its manager.
    let noun = if manager.is_some() {
        "autoscaler"
    } else {
        "workload"
    };
    let manager = manager.as_ref().or(workload.manager.as_ref());
    Patch {
        head: head([kind.api_version(), kind.name()], &workload.namespace, name),
        advice: advice(manager, noun),
        spec,
    }
}

/// Returns the constraint that the trial adds.
fn spread(topology_key: &str, revision_label: &str) -> Vec<String> {
    let constraint = spread_constraint(topology_key, revision_label);
    vec![
        "# Keep any existing constraints in this list.".to_owned(),
        "template: {spec: {topologySpreadConstraints: [{".to_owned(),
        format!(
            "  topologyKey: {topology_key}, maxSkew: {}, whenUnsatisfiable: {},",
            constraint.max_skew, constraint.when_unsatisfiable
        ),
        format!(
            "  nodeTaintsPolicy: {}, labelSelector: {{}},",
            constraint.node_taints_policy
        ),
        format!("  matchLabelKeys: [{revision_label}]}}]}}}}"),
    ]
}

fn of_budget(inventory: &Inventory<'_>, budget: BudgetIndex, fields: &[Field]) -> Patch {
    let object = &inventory.budget(budget).object;
    let head = head(BUDGET, &object.metadata.namespace, &object.metadata.name);
    Patch {
        head,
        advice: advice(object.metadata.manager().as_ref(), "budget"),
        spec: budget_spec(&object.spec, fields),
    }
}

fn budget_spec(old: &PodDisruptionBudgetSpec, fields: &[Field]) -> Vec<String> {
    let mut new = old.clone();
    for field in fields {
        field.set_in(&mut new);
    }
    let limit = |key: &str, old: &Option<IntOrText>, new: &Option<IntOrText>| match new {
        Some(IntOrText::Int(count)) => Some(format!("{key}: {count}")),
        Some(IntOrText::Text(text)) => Some(format!("{key}: {}", scalar(text))),
        None => old.as_ref().map(|_| format!("{key}: null")),
    };
    let policy = &new.unhealthy_pod_eviction_policy;
    let lines = [
        limit("minAvailable", &old.min_available, &new.min_available),
        limit("maxUnavailable", &old.max_unavailable, &new.max_unavailable),
        (!policy.is_empty()).then(|| format!("unhealthyPodEvictionPolicy: {}", scalar(policy))),
    ];
    lines
        .into_iter()
        .flatten()
        .chain(new.selector.iter().flat_map(selector))
        .collect()
}

fn selector(
    LabelSelector {
        match_labels,
        match_expressions,
    }: &LabelSelector,
) -> Vec<String> {
    let labels: Vec<String> = match_labels
        .iter()
        .map(|(key, value)| format!("{}: {}", scalar(key), scalar(value)))
        .collect();
    if labels.len() <= 1 && match_expressions.is_empty() {
        return vec![format!(
            "selector: {{matchLabels: {{{}}}}}",
            labels.concat()
        )];
    }
    let expressions = match_expressions.iter().map(|one| {
        let values: Vec<String> = one.values.iter().map(|value| scalar(value)).collect();
        format!(
            "- {{key: {}, operator: {}, values: [{}]}}",
            scalar(&one.key),
            scalar(&one.operator),
            values.join(", ")
        )
    });
    let mut lines = vec!["selector:".to_owned()];
    for (key, entries) in [
        ("matchLabels", labels),
        ("matchExpressions", expressions.collect()),
    ] {
        lines.extend((!entries.is_empty()).then(|| format!("  {key}:")));
        lines.extend(entries.iter().map(|entry| format!("    {entry}")));
    }
    lines
}

/// Returns a name or a label as a YAML string. Text that the API server would reject is replaced.
fn scalar(text: &str) -> String {
    // kubectl reads YAML 1.1.
    const KEYWORDS: [&str; 9] = ["false", "n", "no", "null", "off", "on", "true", "y", "yes"];
    if !text
        .chars()
        .all(|letter| letter.is_ascii_alphanumeric() || "-_./%".contains(letter))
    {
        "INVALID_NAME".to_owned()
    } else if text.starts_with(|first: char| first.is_ascii_alphabetic())
        && !KEYWORDS.contains(&&*text.to_lowercase())
    {
        text.to_owned()
    } else {
        format!("\"{text}\"")
    }
}
