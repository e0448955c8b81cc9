//! The OpenAPI schemas of the built-in kinds that Belay reads from manifests.

use std::sync::LazyLock;

use k8s_openapi::Resource;
use k8s_openapi::api::core::v1 as core_v1;
use k8s_openapi::api::{apps, autoscaling, batch, node, policy, resource, scheduling, storage};
use schemars::{JsonSchema, SchemaGenerator};
use serde_json::Value;

/// Older API versions, and the version whose schema has all of their fields. Other old versions are not checked.
const EQUIVALENT_VERSIONS: [(&str, &str); 6] = [
    ("apps/v1beta2", "apps/v1"),
    ("autoscaling/v2beta2", "autoscaling/v2"),
    ("batch/v1beta1", "batch/v1"),
    ("policy/v1beta1", "policy/v1"),
    ("resource.k8s.io/v1beta2", "resource.k8s.io/v1"),
    ("storage.k8s.io/v1beta1", "storage.k8s.io/v1"),
];

struct Schemas {
    kinds: Vec<KindSchema>,
    /// The schemas of the kinds and of all types that they contain, by type name.
    types: Value,
}

struct KindSchema {
    api_version: &'static str,
    kind: &'static str,
    reference: Value,
}

static SCHEMAS: LazyLock<Schemas> = LazyLock::new(|| {
    let generator = &mut SchemaGenerator::default();
    let kinds = vec![
        generate::<apps::v1::DaemonSet>(generator),
        generate::<apps::v1::Deployment>(generator),
        generate::<apps::v1::ReplicaSet>(generator),
        generate::<apps::v1::StatefulSet>(generator),
        generate::<autoscaling::v1::HorizontalPodAutoscaler>(generator),
        generate::<autoscaling::v2::HorizontalPodAutoscaler>(generator),
        generate::<batch::v1::CronJob>(generator),
        generate::<batch::v1::Job>(generator),
        generate::<core_v1::LimitRange>(generator),
        generate::<core_v1::Namespace>(generator),
        generate::<core_v1::Node>(generator),
        generate::<core_v1::PersistentVolume>(generator),
        generate::<core_v1::PersistentVolumeClaim>(generator),
        generate::<core_v1::Pod>(generator),
        generate::<core_v1::ReplicationController>(generator),
        generate::<core_v1::ResourceQuota>(generator),
        generate::<node::v1::RuntimeClass>(generator),
        generate::<policy::v1::PodDisruptionBudget>(generator),
        generate::<resource::v1::DeviceClass>(generator),
        generate::<resource::v1::DeviceTaintRule>(generator),
        generate::<resource::v1::ResourceClaim>(generator),
        generate::<resource::v1::ResourceClaimTemplate>(generator),
        generate::<resource::v1::ResourceSlice>(generator),
        generate::<resource::v1beta1::DeviceClass>(generator),
        generate::<resource::v1beta1::ResourceClaim>(generator),
        generate::<resource::v1beta1::ResourceClaimTemplate>(generator),
        generate::<scheduling::v1::PriorityClass>(generator),
        generate::<storage::v1::CSIDriver>(generator),
        generate::<storage::v1::CSINode>(generator),
        generate::<storage::v1::CSIStorageCapacity>(generator),
        generate::<storage::v1::StorageClass>(generator),
    ];
    Schemas { kinds, types: Value::Object(generator.take_definitions(false)) }
});

fn generate<T: JsonSchema + Resource>(generator: &mut SchemaGenerator) -> KindSchema {
    KindSchema { api_version: T::API_VERSION, kind: T::KIND, reference: generator.subschema_for::<T>().to_value() }
}

/// The schema of one value.
#[derive(Clone, Copy)]
pub(super) struct Schema(&'static Value);

impl Schema {
    pub(super) fn of_kind(api_version: &str, kind: &str) -> Option<Self> {
        let equivalent = EQUIVALENT_VERSIONS.iter().find(|(old, _)| *old == api_version);
        let api_version = equivalent.map_or(api_version, |(_, current)| *current);
        let known = SCHEMAS.kinds.iter().find(|known| known.api_version == api_version && known.kind == kind)?;
        Some(Self::resolve(&known.reference))
    }

    /// Returns the schema of a type that one of the kinds contains, such as `io.k8s.api.core.v1.PodSpec`.
    pub(super) fn of_type(name: &str) -> Self {
        Self(&SCHEMAS.types[name])
    }

    fn resolve(schema: &'static Value) -> Self {
        let type_name = schema["$ref"].as_str().and_then(|reference| reference.rsplit('/').next());
        type_name.map_or(Self(schema), Self::of_type)
    }

    /// Returns whether the value is an object with a fixed set of fields.
    pub(super) fn has_fields(self) -> bool {
        self.0["properties"].is_object()
    }

    pub(super) fn field(self, name: &str) -> Option<Self> {
        self.0.get("properties")?.get(name).map(Self::resolve)
    }

    pub(super) fn fields(self) -> impl Iterator<Item = (&'static str, Self)> {
        let fields = self.0.get("properties").and_then(Value::as_object);
        fields.into_iter().flatten().map(|(name, schema)| (name.as_str(), Self::resolve(schema)))
    }

    /// Returns the schema of a list's items.
    pub(super) fn items(self) -> Option<Self> {
        self.0.get("items").map(Self::resolve)
    }

    /// Returns the schema of a map's values.
    pub(super) fn values(self) -> Option<Self> {
        self.0.get("additionalProperties").map(Self::resolve)
    }
}
