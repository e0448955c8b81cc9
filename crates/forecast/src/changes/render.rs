//! Renders changes as commands, YAML or comments.
//!
//! A command must be safe to paste. A change that the object's manager would revert or conflict with is only described.

use belay_decide::policy::HANDOVER_ANNOTATION;
use belay_simulate::drain::BudgetIndex;

use super::{Change, Field, NEW_MAX_UNAVAILABLE};
use crate::facts::OPT_IN;
use crate::fixes::{self, comment, safe, through_manager};
use crate::inventory::Inventory;
use crate::report::BelayState;

const CHECK_SECOND_REPLICA: &str = "# Check first that the application supports a second replica.";

/// Returns the text of a fix.
pub(super) fn render(inventory: &Inventory<'_>, fix: &[Change]) -> String {
    match *fix {
        [Change::AddReplica { workload }, Change::Spread { topology_key, revision_label, .. }] => {
            let yaml = format!("{CHECK_SECOND_REPLICA}\nreplicas: 2\n{}", spread(topology_key, revision_label));
            merge_into_spec(inventory, workload, &yaml)
        }
        _ => fix.iter().map(|change| change.render(inventory)).collect::<Vec<_>>().join("\n"),
    }
}

impl Change {
    /// Returns a noun phrase.
    pub(super) fn title(&self) -> &'static str {
        match self {
            Self::AddReplica { .. } => "a second replica",
            Self::Spread { .. } => "a topology spread constraint",
            Self::CreateBudget { .. } => "a budget",
            Self::PatchBudget { .. } => "a changed budget",
            Self::DeleteBudgets { .. } => "only one budget",
            Self::OptIn { .. } => "a handover",
            Self::AwaitJob { .. } => "the Job finished",
        }
    }

    fn render(&self, inventory: &Inventory<'_>) -> String {
        let kubectl = &inventory.kubectl;
        match self {
            Self::AddReplica { workload } => {
                let Target { resource, namespace, name } = Target::new(inventory, *workload);
                if inventory.has_manifests() {
                    format!("{CHECK_SECOND_REPLICA}\n# Set in the spec of {resource} {name}:\nreplicas: 2")
                } else {
                    format!("{CHECK_SECOND_REPLICA}\n{kubectl} -n {namespace} scale {resource} {name} --replicas=2")
                }
            }
            Self::Spread { workload, topology_key, revision_label } => {
                merge_into_spec(inventory, *workload, &spread(topology_key, revision_label))
            }
            Self::CreateBudget { workload } => create_budget(inventory, *workload),
            Self::PatchBudget { budget, fields } => patch_budget(inventory, *budget, fields),
            Self::DeleteBudgets { deleted, kept } => delete_budgets(inventory, deleted, *kept),
            Self::OptIn { workload } => opt_in(inventory, *workload),
            Self::AwaitJob { workload } => {
                let Target { namespace, name, .. } = Target::new(inventory, *workload);
                let advice = fixes::job_interrupted(&inventory.workloads[*workload], false, inventory.is_standalone);
                format!("{advice}\n{kubectl} -n {namespace} wait --for=condition=Complete job/{name} --timeout=1h")
            }
        }
    }
}

/// A workload's names in a command.
struct Target<'a> {
    resource: &'static str,
    namespace: &'a str,
    name: &'a str,
}

impl<'a> Target<'a> {
    fn new(inventory: &'a Inventory<'_>, workload: usize) -> Self {
        let workload = &inventory.workloads[workload];
        let resource = workload.kind.resource().unwrap_or_default();
        Self { resource, namespace: safe(&workload.namespace), name: safe(&workload.name) }
    }
}

fn merge_into_spec(inventory: &Inventory<'_>, workload: usize, yaml: &str) -> String {
    let mut text = format!("# Merge into the spec of the workload:\n{yaml}");
    if inventory.workloads[workload].is_stateful_set() {
        text.push_str("\n# With the update strategy OnDelete or a partition, also replace the pods one at a time.");
    }
    through_manager(inventory.workloads[workload].manager.as_ref(), "workload", text)
}

/// Returns the YAML of the constraint that the trial adds.
fn spread(topology_key: &str, revision_label: &str) -> String {
    let constraint = super::trial::spread_constraint(topology_key, revision_label);
    format!(
        "template: {{spec: {{topologySpreadConstraints: [{{\n  topologyKey: {topology_key}, maxSkew: {}, \
         whenUnsatisfiable: {},\n  nodeTaintsPolicy: {}, labelSelector: {{}},\n  matchLabelKeys: [{revision_label}]}}]}}}}",
        constraint.max_skew, constraint.when_unsatisfiable, constraint.node_taints_policy
    )
}

/// A chart can later add its own budget, and two budgets block every eviction. A managed workload thus gets no command.
fn create_budget(inventory: &Inventory<'_>, index: usize) -> String {
    let workload = &inventory.workloads[index];
    if workload.manager.is_some() || workload.is_inferred || inventory.has_manifests() {
        let text = format!("# Add a PodDisruptionBudget with maxUnavailable: {NEW_MAX_UNAVAILABLE}.");
        return through_manager(workload.manager.as_ref(), "workload", text);
    }
    let (kubectl, Target { resource, namespace, name }) = (&inventory.kubectl, Target::new(inventory, index));
    format!(
        "{kubectl} -n {namespace} create pdb {name} --max-unavailable={NEW_MAX_UNAVAILABLE} --selector=\"$({kubectl} \
         -n {namespace} get {resource} {name} --subresource=scale -o jsonpath='{{.status.selector}}')\""
    )
}

fn patch_budget(inventory: &Inventory<'_>, budget: BudgetIndex, fields: &[Field]) -> String {
    let metadata = &inventory.budget(budget).object.metadata;
    let (kubectl, namespace, name) = (&inventory.kubectl, safe(&metadata.namespace), safe(&metadata.name));
    let members = fields.iter().map(|field| match field {
        Field::MaxUnavailable(count) => ("maxUnavailable", count.to_string()),
        Field::MinAvailable(count) => ("minAvailable", count.to_string()),
        Field::AlwaysAllow => ("unhealthyPodEvictionPolicy", r#""AlwaysAllow""#.to_owned()),
    });
    if inventory.is_budget_managed(budget) {
        let yaml: Vec<String> = members.map(|(key, json)| format!("{key}: {}", json.trim_matches('"'))).collect();
        let text = comment(&format!("In its source, set {} in PodDisruptionBudget {name}.", yaml.join(" and ")));
        return through_manager(metadata.manager().as_ref(), "budget", text);
    }
    let members = members.map(|(key, json)| format!(r#""{key}":{json}"#)).collect::<Vec<_>>().join(",");
    format!(r#"{kubectl} -n {namespace} patch pdb {name} --type=merge -p '{{"spec":{{{members}}}}}'"#)
}

fn delete_budgets(inventory: &Inventory<'_>, deleted: &[BudgetIndex], kept: BudgetIndex) -> String {
    let names: Vec<&str> = deleted.iter().map(|budget| safe(&inventory.budget(*budget).object.metadata.name)).collect();
    let metadata = &inventory.budget(kept).object.metadata;
    let (kubectl, namespace, kept) = (&inventory.kubectl, safe(&metadata.namespace), safe(&metadata.name));
    // A change of a pod updates only one of its budgets, and deleting a budget does not update the others
    // (`getPdbForPod` and `removeDB` in Kubernetes' `pkg/controller/disruption/disruption.go`).
    format!(
        "{kubectl} -n {namespace} delete pdb {} --ignore-not-found\n\
         # The status of the remaining budget can be stale. Any change makes Kubernetes recompute it.\n\
         {kubectl} -n {namespace} annotate pdb {kept} refresh=true --overwrite\n\
         {kubectl} -n {namespace} annotate pdb {kept} refresh-",
        names.join(" ")
    )
}

fn opt_in(inventory: &Inventory<'_>, workload: usize) -> String {
    let (kubectl, Target { resource, namespace, name }) = (&inventory.kubectl, Target::new(inventory, workload));
    if inventory.has_manifests() {
        return format!(
            "# Add to the manifest of {resource} {name}:\nmetadata: {{annotations: {{{HANDOVER_ANNOTATION}: {OPT_IN}}}}}"
        );
    }
    let install = if inventory.belay == BelayState::NotInstalled { "# Install the Belay webhook first\n" } else { "" };
    format!("{install}{kubectl} annotate {resource} {name} -n {namespace} {HANDOVER_ANNOTATION}={OPT_IN} --overwrite")
}
