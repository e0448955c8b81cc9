//! `ConsolidationPlan`: which nodes could go. There is one, `cluster`, and it has a status only.
//!
//! kube's derive knows no kind without a spec, so type and definition are written out.

use belay_simulate::plan::{KeptBy, Plan};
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

use super::execution::{Execution, Refused};

/// The name of the one object.
pub const NAME: &str = "cluster";

/// What errors call it.
pub const OBJECT: &str = "ConsolidationPlan cluster";

const DESCRIPTION: &str = "Which nodes could go now, what that would save, and why not the others.";

/// Name, type, path, and whether only `-o wide` shows it: the others fit 80 columns.
const COLUMNS: [(&str, &str, &str, bool); 9] = [
    ("Decision", "string", ".status.command.decision", false),
    ("Nodes", "integer", ".status.total.nodes", false),
    ("Savings/h", "string", ".status.total.savingsPerHour", false),
    ("Planned", "date", ".status.plannedFor", false),
    ("Step", "string", ".status.execution.step", false),
    ("Since", "date", ".status.execution.since", false),
    ("Lane", "string", ".status.command.lane", true),
    ("Exhausted", "boolean", ".status.exhausted", true),
    ("Message", "string", ".status.execution.message", true),
];

/// Which nodes could go now, what that would save, and why not the others.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase", default)]
pub struct ConsolidationPlan {
    api_version: String,
    kind: String,
    /// `metadata`.
    pub metadata: ObjectMeta,
    /// `status`.
    pub status: ConsolidationPlanStatus,
}

/// The plan, and what is done about it.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ConsolidationPlanStatus {
    /// The fields of a [`Published`]; none until there is a plan.
    #[serde(flatten)]
    #[schemars(with = "Published")]
    pub plan: Map<String, Value>,
    /// What is being carried out, and how to stop it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub execution: Option<Execution>,
    /// Pools that are named for Execute and do not allow it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub refused: Vec<Refused>,
}

/// A plan as the object has it.
#[derive(Serialize, Clone, Debug, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Published {
    /// The plan.
    #[serde(flatten)]
    pub plan: Plan,
    /// The winner and the further commands together.
    pub total: Total,
    /// Pools of which nothing can go, for one pod or one budget.
    pub kept_by: Vec<KeptBy>,
    /// How many entries are left out so that the object stays small; `belay plan -o json` has all.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub left_out: Option<LeftOut>,
}

/// What could go.
#[derive(Serialize, Clone, Debug, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Total {
    /// So many nodes.
    pub nodes: usize,
    /// Left out where a price is not known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub savings_per_hour: Option<String>,
}

/// How many entries of each list are left out.
#[derive(Serialize, Clone, Debug, Default, PartialEq, Eq, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct LeftOut {
    /// Of `further`.
    pub further: usize,
    /// Of `lanes`.
    pub lanes: usize,
    /// Of `excluded`.
    pub excluded: usize,
    /// Of `diagnosis`.
    pub diagnosis: usize,
    /// Of `keptBy`.
    pub kept_by: usize,
    /// Of the `moves` of the commands that are there.
    pub moves: usize,
    /// Of the `nodes` of the commands that are there.
    pub nodes: usize,
    /// Of the `instanceTypes` of their replacements.
    pub instance_types: usize,
}

impl Resource for ConsolidationPlan {
    const API_VERSION: &'static str = "belay.dev/v1alpha1";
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
            metadata: ObjectMeta { name: Some(NAME.to_owned()), ..ObjectMeta::default() },
            status: ConsolidationPlanStatus::default(),
        }
    }

    /// Its definition.
    pub fn crd() -> CustomResourceDefinition {
        let columns = COLUMNS.iter().map(|&(name, type_, path, is_wide)| CustomResourceColumnDefinition {
            name: name.to_owned(),
            type_: type_.to_owned(),
            json_path: path.to_owned(),
            priority: is_wide.then_some(1),
            ..CustomResourceColumnDefinition::default()
        });
        let status = Some(CustomResourceSubresourceStatus(json!({})));
        let version = CustomResourceDefinitionVersion {
            name: Self::VERSION.to_owned(),
            served: true,
            storage: true,
            additional_printer_columns: Some(columns.collect()),
            schema: Some(CustomResourceValidation { open_api_v3_schema: schema() }),
            subresources: Some(CustomResourceSubresources { status, scale: None }),
            ..CustomResourceDefinitionVersion::default()
        };
        let names = CustomResourceDefinitionNames {
            categories: Some(vec!["belay".to_owned()]),
            kind: Self::KIND.to_owned(),
            plural: Self::URL_PATH_SEGMENT.to_owned(),
            singular: Some(Self::KIND.to_lowercase()),
            ..CustomResourceDefinitionNames::default()
        };
        let name = Some(format!("{}.{}", Self::URL_PATH_SEGMENT, Self::GROUP));
        let spec = CustomResourceDefinitionSpec {
            group: Self::GROUP.to_owned(),
            names,
            scope: "Cluster".to_owned(),
            versions: vec![version],
            ..CustomResourceDefinitionSpec::default()
        };
        CustomResourceDefinition { metadata: ObjectMeta { name, ..ObjectMeta::default() }, spec, status: None }
    }
}

/// Absent only by a defect, which the chart's copy would show.
fn schema() -> Option<JSONSchemaProps> {
    let settings = SchemaSettings::openapi3().with(|settings| {
        settings.inline_subschemas = true;
        settings.meta_schema = None;
    });
    // The API server warns of a format that it does not know.
    let counts = RecursiveTransform(|schema: &mut Schema| {
        if schema.get("format").and_then(|format| format.as_str()).is_some_and(|format| format.starts_with("uint")) {
            schema.insert("format".to_owned(), "int64".into());
        }
    });
    let generator =
        settings.with_transform(counts).with_transform(kube::core::schema::StructuralSchemaRewriter).into_generator();
    let mut status = generator.into_root_schema_for::<ConsolidationPlanStatus>();
    // The plan and its execution are written apart, and either may come first.
    status.remove("required");
    status.remove("title");
    serde_json::from_value(json!({"description": DESCRIPTION, "type": "object", "properties": {"status": status}})).ok()
}
