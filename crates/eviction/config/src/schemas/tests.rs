use belay_testing::generated::assert_generated;
use k8s_openapi::api::{apps, batch, core};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use schemars::{JsonSchema, SchemaGenerator};

use super::*;

fn kind<K: JsonSchema + k8s_openapi::Resource>(generator: &mut SchemaGenerator) -> (String, Value) {
    (
        GroupKind::new(K::GROUP, K::KIND).to_string(),
        json!(generator.subschema_for::<K>()),
    )
}

/// Removes the parts of a schema that no check reads.
fn strip_unused(schema: &Value) -> Value {
    let Some(schema) = schema.as_object() else {
        return schema.clone();
    };
    let kept = schema.iter().filter_map(|(key, value)| match key.as_str() {
        "properties" => Some((
            key,
            value
                .as_object()?
                .iter()
                .map(|(name, field)| (name, strip_unused(field)))
                .collect(),
        )),
        "type" | "$ref" | "items" | "additionalProperties" => Some((key, strip_unused(value))),
        _ => None,
    });
    let mut kept: Value = kept.collect();
    kept.sort_all_objects();
    kept
}

#[test]
fn built_in_schemas_match_api_types() {
    let generator = &mut SchemaGenerator::default();
    let metadata = generator.subschema_for::<ObjectMeta>();
    let mut schemas = BTreeMap::from([
        (
            ANY_KIND.to_owned(),
            json!({"type": "object", "properties": {"metadata": metadata}, "additionalProperties": true}),
        ),
        kind::<core::v1::Pod>(generator),
        kind::<core::v1::ReplicationController>(generator),
        kind::<apps::v1::DaemonSet>(generator),
        kind::<apps::v1::Deployment>(generator),
        kind::<apps::v1::ReplicaSet>(generator),
        kind::<apps::v1::StatefulSet>(generator),
        kind::<batch::v1::CronJob>(generator),
        kind::<batch::v1::Job>(generator),
    ]);
    schemas.extend(generator.definitions().clone());
    let lines: Vec<_> = schemas
        .iter()
        .map(|(name, schema)| format!("{}: {}", json!(name), strip_unused(schema)))
        .collect();
    let expected = format!("{{\n{}\n}}\n", lines.join(",\n"));
    assert_generated("crates/eviction/config/src/schemas.json", &expected);
}
