//! The `ConsolidationPlan` resource: a singleton named `cluster` whose status lists the nodes that can be removed.
//!
//! kube's derive macro does not support a kind without a spec, so the type and its CRD are written manually.

use belay_kube_rules::api_versions::BELAY_V1ALPHA1;
use belay_plan::{HourlyPrice, KeptBy, Plan, Savings};
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    CustomResourceColumnDefinition, CustomResourceDefinition, CustomResourceDefinitionNames,
    CustomResourceDefinitionSpec, CustomResourceDefinitionVersion, CustomResourceSubresourceStatus,
    CustomResourceSubresources, CustomResourceValidation, JSONSchemaProps,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use k8s_openapi::{ClusterResourceScope, Metadata, Resource};
use schemars::generate::SchemaSettings;
use schemars::transform::RecursiveTransform;
use schemars::{JsonSchema, Schema};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::execution::{Execution, RefusedNodePool};

/// The name of the singleton.
pub const NAME: &str = belay_kube_rules::names::CONSOLIDATION_PLAN;

/// How error messages refer to the singleton.
pub const OBJECT: &str = "ConsolidationPlan cluster";

const DESCRIPTION: &str = "ConsolidationPlan reports which nodes can be removed, how much that would save, and what \
                           blocks the other nodes. Belay maintains a single ConsolidationPlan named cluster when \
                           consolidation.mode is Advise or Execute. It has a status but no spec.";

/// A column of `kubectl get`.
struct Column {
    name: &'static str,
    type_: &'static str,
    json_path: &'static str,
}

impl Column {
    const fn new(name: &'static str, type_: &'static str, json_path: &'static str) -> Self {
        Self {
            name,
            type_,
            json_path,
        }
    }

    fn definition(&self, priority: Option<i32>) -> CustomResourceColumnDefinition {
        CustomResourceColumnDefinition {
            name: self.name.to_owned(),
            type_: self.type_.to_owned(),
            json_path: self.json_path.to_owned(),
            priority,
            ..CustomResourceColumnDefinition::default()
        }
    }
}

/// The default columns, which fit 80 characters.
const DEFAULT_COLUMNS: [Column; 6] = [
    Column::new("Decision", "string", ".status.command.decision"),
    Column::new("Nodes", "integer", ".status.total.nodes"),
    Column::new("Savings/h", "string", ".status.total.savingsPerHour"),
    Column::new("Planned", "date", ".status.plannedFor"),
    Column::new("Step", "string", ".status.execution.step"),
    Column::new("Since", "date", ".status.execution.since"),
];

/// The columns that only `-o wide` shows.
const WIDE_COLUMNS: [Column; 7] = [
    Column::new("Workers", "integer", ".status.target.nodes.now"),
    Column::new("Target-Workers", "integer", ".status.target.nodes.after"),
    Column::new("Cost/h", "string", ".status.target.costPerHour.now"),
    Column::new(
        "Target-Cost/h",
        "string",
        ".status.target.costPerHour.after",
    ),
    Column::new("Lane", "string", ".status.command.lane"),
    Column::new("Exhausted", "boolean", ".status.exhausted"),
    Column::new("Message", "string", ".status.execution.message"),
];

/// The nodes that can be removed, the savings, and what blocks the other nodes.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct ConsolidationPlan {
    api_version: String,
    kind: String,
    pub metadata: ObjectMeta,
    pub status: ConsolidationPlanStatus,
}

/// The most recent consolidation plan and, in Execute mode, the progress of the command being executed.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ConsolidationPlanStatus {
    /// The fields of a [`Published`]. Empty until the first plan is published.
    #[serde(flatten)]
    #[schemars(with = "Published")]
    pub plan: Map<String, Value>,
    /// The consolidation command that Belay is executing. Unset if none is in progress. To cancel the command before the
    /// Deleting step, annotate one of its nodes with karpenter.sh/do-not-disrupt=true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub execution: Option<Execution>,
    /// Further consolidation commands that Belay is executing in other NodePools, if consolidation.maxConcurrent is above 1.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub concurrent_executions: Vec<Execution>,
    /// NodePools that are listed in consolidation.executeNodePools but in which Belay cannot remove nodes, because of
    /// their configuration or because Belay cannot read a required object. Also lists NodePools in which Belay removes
    /// nodes but cannot launch replacements.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub refused: Vec<RefusedNodePool>,
}

impl ConsolidationPlanStatus {
    /// Returns all running commands.
    pub fn executions(&self) -> Vec<belay_execute_steps::Execution> {
        self.execution
            .iter()
            .chain(&self.concurrent_executions)
            .cloned()
            .map(Into::into)
            .collect()
    }
}

/// The most recent consolidation plan.
#[derive(Serialize, Clone, Debug, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Published {
    #[serde(flatten)]
    pub plan: Plan,
    #[serde(flatten)]
    pub savings: Savings,
    /// Totals across `command` and all commands in `further`.
    pub total: Total,
    /// Pools in which no node can be removed because of a single pod or budget.
    pub kept_by: Vec<KeptBy>,
    /// Number of entries omitted from each list to limit the size of this object. Unset if nothing was omitted. Run
    /// `belay plan -o json` for the full plan.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub left_out: Option<OmittedCounts>,
}

/// Totals across all commands in the plan.
#[derive(Serialize, Clone, Debug, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Total {
    /// Number of nodes that the plan's commands would remove.
    pub nodes: usize,
    /// Estimated savings per hour if all of the plan's commands were executed. Unset if a required price is unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub savings_per_hour: Option<HourlyPrice>,
}

/// Number of entries omitted from each list to limit the size of this object. Run `belay plan -o json` for the full
/// plan.
#[derive(Serialize, Clone, Debug, Default, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct OmittedCounts {
    /// Number of commands omitted from `status.further`.
    pub further: usize,
    /// Number of entries omitted from `status.lanes`.
    pub lanes: usize,
    /// Number of entries omitted from `status.excluded`.
    pub excluded: usize,
    /// Number of entries omitted from `status.diagnosis`.
    pub diagnosis: usize,
    /// Number of entries omitted from `status.keptBy`.
    pub kept_by: usize,
    /// Number of entries omitted from `moves`, summed over the listed commands.
    pub moves: usize,
    /// Number of entries omitted from `nodes`, summed over the listed commands.
    pub nodes: usize,
    /// Number of entries omitted from `instanceTypes`, summed over the replacement nodes of the listed commands.
    pub instance_types: usize,
    // The remaining fields are optional, because stored plans can lack them.
    /// Number of steps omitted from the end of `status.target.steps`.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub steps: usize,
    /// Number of entries omitted from `moves`, summed over the listed steps.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub step_moves: usize,
    /// Number of entries omitted from `nodes`, summed over the listed steps.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub step_nodes: usize,
    /// Number of entries omitted from `newNodes`, summed over the listed steps.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub step_new_nodes: usize,
    /// Number of node verdicts omitted from `status.nodes`.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub verdicts: usize,
    /// Number of entries omitted from `status.blockers`.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub blockers: usize,
    /// Number of entries omitted from `nodes`, summed over the listed blockers.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub blocker_nodes: usize,
    /// Number of entries omitted from `status.warnings`.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub warnings: usize,
}

#[expect(
    clippy::trivially_copy_pass_by_ref,
    reason = "serde passes a reference"
)]
const fn is_zero(count: &usize) -> bool {
    *count == 0
}

impl Resource for ConsolidationPlan {
    const API_VERSION: &'static str = BELAY_V1ALPHA1;
    const GROUP: &'static str = "belay.dev";
    const KIND: &'static str = "ConsolidationPlan";
    const VERSION: &'static str = "v1alpha1";
    const URL_PATH_SEGMENT: &'static str = "consolidationplans";
    type Scope = ClusterResourceScope;
}

impl Metadata for ConsolidationPlan {
    type Ty = ObjectMeta;

    fn metadata(&self) -> &ObjectMeta {
        &self.metadata
    }

    fn metadata_mut(&mut self) -> &mut ObjectMeta {
        &mut self.metadata
    }
}

impl ConsolidationPlan {
    /// Returns the object as it is created, before the first plan.
    pub fn empty() -> Self {
        Self {
            api_version: Self::API_VERSION.to_owned(),
            kind: Self::KIND.to_owned(),
            metadata: ObjectMeta {
                name: Some(NAME.to_owned()),
                ..ObjectMeta::default()
            },
            status: ConsolidationPlanStatus::default(),
        }
    }

    /// Returns the CRD, which is cluster-scoped and has one version with a status subresource.
    pub fn crd() -> CustomResourceDefinition {
        let version = CustomResourceDefinitionVersion {
            name: Self::VERSION.to_owned(),
            served: true,
            storage: true,
            additional_printer_columns: Some(printer_columns()),
            schema: Some(CustomResourceValidation {
                open_api_v3_schema: schema(),
            }),
            subresources: Some(CustomResourceSubresources {
                status: Some(CustomResourceSubresourceStatus(json!({}))),
                scale: None,
            }),
            ..CustomResourceDefinitionVersion::default()
        };

        let names = CustomResourceDefinitionNames {
            categories: Some(vec!["belay".to_owned()]),
            kind: Self::KIND.to_owned(),
            plural: Self::URL_PATH_SEGMENT.to_owned(),
            singular: Some(Self::KIND.to_lowercase()),
            ..CustomResourceDefinitionNames::default()
        };
        let spec = CustomResourceDefinitionSpec {
            group: Self::GROUP.to_owned(),
            names,
            scope: "Cluster".to_owned(),
            versions: vec![version],
            ..CustomResourceDefinitionSpec::default()
        };

        CustomResourceDefinition {
            metadata: ObjectMeta {
                name: Some(format!("{}.{}", Self::URL_PATH_SEGMENT, Self::GROUP)),
                ..ObjectMeta::default()
            },
            spec,
            status: None,
        }
    }
}

fn printer_columns() -> Vec<CustomResourceColumnDefinition> {
    let default = DEFAULT_COLUMNS.iter().map(|column| column.definition(None));
    let wide = WIDE_COLUMNS.iter().map(|column| column.definition(Some(1)));
    default.chain(wide).collect()
}

/// Generates the OpenAPI schema. Returns `None` only on a bug, which the comparison with the chart's CRD would catch.
fn schema() -> Option<JSONSchemaProps> {
    let settings = SchemaSettings::openapi3().with(|settings| {
        settings.inline_subschemas = true;
        settings.meta_schema = None;
    });
    let generator = settings
        .with_transform(RecursiveTransform(replace_uint_format))
        .with_transform(kube::core::schema::StructuralSchemaRewriter)
        .with_transform(kube::core::schema::OptionalEnum)
        .into_generator();

    let mut status = generator.into_root_schema_for::<ConsolidationPlanStatus>();
    // The plan and the execution are written separately, in either order.
    status.remove("required");
    status.remove("title");

    let root =
        json!({"description": DESCRIPTION, "type": "object", "properties": {"status": status}});
    serde_json::from_value(root).ok()
}

/// Replaces formats such as `uint` with `int64`, because the API server warns about formats that it does not know.
fn replace_uint_format(schema: &mut Schema) {
    let format = schema.get("format").and_then(Value::as_str);
    if format.is_some_and(|format| format.starts_with("uint")) {
        schema.insert("format".to_owned(), "int64".into());
    }
}
