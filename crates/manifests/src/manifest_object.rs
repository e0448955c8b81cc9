//! Reads one object of a manifest.

mod podless;

use std::fmt;

use belay_core::api_versions::{APPS_V1, BATCH_V1};
use belay_objects::{Object, RelatedKind, RelatedObject, ScalerSpec};
use belay_snapshot::Cause;
use belay_snapshot::parsing::{FromManifest, LineError, ObjectType, Syntax, TypeMeta};
use serde_json::Value;

use self::podless::is_podless;
use crate::fields::{Document, Field, InvalidField, UnknownField};
use crate::operators::OperatorKind;
use crate::workload::{PodSet, WorkloadKind};

/// How to read an object of a manifest.
#[derive(Clone, Copy, Debug)]
enum ManifestKind {
    /// An object that the simulation reads.
    Object(ObjectType),
    Workload(WorkloadKind),
    Operator(&'static OperatorKind),
    Autoscaler(RelatedKind),
    /// A kind that creates no pods, and that only a forecast reads.
    Related,
    /// A kind that may create pods, but that Belay does not know.
    Uncounted,
}

impl ManifestKind {
    fn new(type_meta: &TypeMeta) -> Self {
        let (group, kind) = (type_meta.group(), type_meta.kind.as_str());
        let related = RelatedKind::find(group, kind).map(|kind| match kind {
            RelatedKind::HorizontalPodAutoscaler | RelatedKind::ScaledObject => Self::Autoscaler(kind),
            _ => Self::Related,
        });
        WorkloadKind::find(group, kind)
            .map(Self::Workload)
            .or_else(|| OperatorKind::find(group, kind).map(Self::Operator))
            .or_else(|| type_meta.object_type().map(Self::Object))
            .or(related)
            .unwrap_or(Self::Uncounted)
    }
}

/// The identity of an object.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct ManifestId {
    pub(crate) group: String,
    pub(crate) kind: String,
    /// Empty if the manifest specifies none.
    pub(crate) namespace: String,
    /// The `name`, or otherwise the `generateName` without its trailing hyphen.
    pub(crate) name: String,
}

impl fmt::Display for ManifestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (kind, namespace, name) =
            (self.kind.escape_debug(), self.namespace.escape_debug(), self.name.escape_debug());
        match (self.namespace.is_empty(), self.name.is_empty()) {
            (_, true) => write!(f, "{kind}"),
            (true, false) => write!(f, "{kind} {name}"),
            (false, false) => write!(f, "{kind} {namespace}/{name}"),
        }
    }
}

/// An object of a manifest.
#[derive(Debug)]
pub(crate) struct Manifest {
    pub(crate) id: ManifestId,
    /// Whether it has no `name`, which makes each occurrence a separate object.
    pub(crate) is_generated: bool,
    pub(crate) unknown_fields: Vec<UnknownField>,
    pub(crate) content: Content,
    /// The fields that only a forecast reads, or why the API server would reject them.
    pub(crate) related: Option<Result<RelatedObject, String>>,
    /// Whether Helm or Argo CD creates the object only for a test or an uninstallation, or runs it to completion.
    pub(crate) is_temporary: bool,
    pub(crate) file: String,
    /// The object's first line.
    pub(crate) line: u64,
}

#[derive(Debug)]
pub(crate) enum Content {
    /// A pod, or an object that creates pods.
    Workload(Vec<PodSet>),
    /// Any other object that the simulation reads.
    Object(Object),
    /// A HorizontalPodAutoscaler or a KEDA ScaledObject.
    Autoscaler(ScalerSpec),
    /// An object that has only [`Manifest::related`].
    Related,
    /// An object of an unknown kind, with the names of the claims and claim templates that its operator may create.
    Uncounted(Vec<String>),
}

impl FromManifest for Manifest {
    fn selects(type_meta: &TypeMeta, with_related: bool) -> bool {
        let kind = &type_meta.kind;
        match ManifestKind::new(type_meta) {
            ManifestKind::Related => with_related,
            ManifestKind::Uncounted => {
                !kind.is_empty() && !is_podless(type_meta.group(), kind) || with_related && resembles_budget(kind)
            }
            _ => true,
        }
    }

    /// Rejects a typo or an obsolete name for a workload type. Ignoring the object would omit its pods.
    fn check_type(type_meta: &TypeMeta) -> Result<(), Cause> {
        let apps_types = ["Deployment", "StatefulSet", "DaemonSet", "ReplicaSet"].map(|kind| (APPS_V1, kind));
        let mut types = apps_types.into_iter().chain([(BATCH_V1, "Job"), (BATCH_V1, "CronJob"), ("v1", "Pod")]);
        // Groups with a dot belong to CRDs, which can use any kind name.
        let is_unknown =
            matches!(ManifestKind::new(type_meta), ManifestKind::Uncounted) && !type_meta.group().contains('.');
        match types.find(|(_, kind)| is_unknown && kind.eq_ignore_ascii_case(&type_meta.kind)) {
            Some((version, kind)) => {
                let intended = TypeMeta { api_version: version.to_owned(), kind: kind.to_owned() };
                Err(Cause::Malformed(format!("unknown {type_meta}; use {intended}")))
            }
            None => Ok(()),
        }
    }

    fn read(type_meta: &TypeMeta, text: &str, syntax: Syntax, line: u64) -> Result<Self, LineError> {
        let error_at = |relative_line: u64, cause| LineError::at(line + relative_line - 1, cause);
        let document = Document::parse(text, syntax).map_err(|error| error_at(error.line, error.flaw.into()))?;
        let object = document.root();
        object.check_object();
        let kind = ManifestKind::new(type_meta);
        let group = if let ManifestKind::Object(known) = kind { known.kind.group() } else { type_meta.group() };
        let mut id = ManifestId::new((group, &type_meta.kind), "", "");
        let result = id
            .read_name(&object)
            .and_then(|is_generated| Ok((is_generated, Content::read(kind, &object, &id.name, is_generated)?)));
        let related = id.related_kind().filter(|_| result.is_ok()).map(|kind| read_related(kind, &object));
        let is_temporary = is_temporary(&id.kind, &object.value["metadata"]["annotations"]);
        let unknown_fields = document.into_unknown_fields();
        let (relative_line, problem) = match result {
            Ok((_, Content::Workload(_) | Content::Object(Object::DaemonSet(_)))) if id.name.is_empty() => {
                (1, format!("{id} has no metadata.name or metadata.generateName"))
            }
            Ok((is_generated, content)) => {
                let file = String::new();
                return Ok(Self { id, is_generated, unknown_fields, content, related, is_temporary, file, line });
            }
            Err(InvalidField { path, problem }) if path.is_root() => (1, format!("{id}: {problem}")),
            Err(InvalidField { path, problem }) => (path.line_in(text), format!("{path} of {id}: {problem}")),
        };
        // A required field is often missing because its name has a typo.
        let hint = unknown_fields.first().map(|field| format!("; unknown field {field}")).unwrap_or_default();
        Err(error_at(relative_line, Cause::InvalidManifest(format!("{problem}{hint}"))))
    }

    fn set_file(&mut self, name: String) {
        self.file = name;
    }
}

/// Reads what only a forecast needs. The API server ignores the status of a manifest.
fn read_related(kind: RelatedKind, object: &Field<'_>) -> Result<RelatedObject, String> {
    let mut value = object.value.clone();
    value.as_object_mut().and_then(|fields| fields.remove("status"));
    let parsed = object.with_value(&value).parse_with(kind);
    let parsed = parsed.map_err(|InvalidField { path, problem }| format!("{path}: {problem}"))?;
    // The parser converts numbers and booleans, but the API server rejects them.
    let (retained, written) = (parsed.metadata(), object.key("metadata"));
    let has_strings = [("labels", &retained.labels), ("annotations", &retained.annotations.0)]
        .into_iter()
        .all(|(name, map)| map.keys().all(|key| written.key(name).key(key).value.is_string()));
    if has_strings {
        Ok(parsed)
    } else {
        Err("the values in metadata.labels and metadata.annotations must be strings".to_owned())
    }
}

pub(crate) fn resembles_budget(kind: &str) -> bool {
    kind.to_ascii_lowercase().starts_with("poddisr")
}

/// Other hooks remain in the cluster (Helm's `docs/topics/charts_hooks.md`, Argo CD's `docs/user-guide/sync-waves.md`).
fn is_temporary(kind: &str, annotations: &Value) -> bool {
    let text = |key: &str| annotations[key].as_str();
    let Some(events) = text("helm.sh/hook").or_else(|| text("argocd.argoproj.io/hook")) else { return false };
    matches!(kind, "Pod" | "Job")
        || !["install", "upgrade", "Sync"].iter().any(|event| events.contains(event))
        || text("helm.sh/hook-delete-policy").is_some_and(|policy| policy.contains("hook-succeeded"))
}

impl ManifestId {
    pub(crate) fn new((group, kind): (&str, &str), namespace: &str, name: &str) -> Self {
        Self { group: group.to_owned(), kind: kind.to_owned(), namespace: namespace.to_owned(), name: name.to_owned() }
    }

    pub(crate) fn related_kind(&self) -> Option<RelatedKind> {
        RelatedKind::find(&self.group, &self.kind)
    }

    /// Returns `KIND/NAMESPACE/NAME`, or `KIND/NAME` for a cluster-scoped object.
    pub(crate) fn path(&self) -> String {
        [&*self.kind, &self.namespace, &self.name]
            .into_iter()
            .filter(|part| !part.is_empty())
            .collect::<Vec<_>>()
            .join("/")
    }

    /// Sets the namespace and name. Returns whether the object has no `name`.
    fn read_name(&mut self, object: &Field<'_>) -> Result<bool, InvalidField> {
        let metadata = object.key("metadata");
        self.name = metadata.key("name").text()?;
        self.namespace = metadata.key("namespace").text()?;
        let is_generated = self.name.is_empty();
        if is_generated {
            metadata.key("generateName").text()?.trim_end_matches('-').clone_into(&mut self.name);
        }
        Ok(is_generated)
    }
}

impl Content {
    fn read(kind: ManifestKind, object: &Field<'_>, name: &str, is_generated: bool) -> Result<Self, InvalidField> {
        Ok(match kind {
            ManifestKind::Object(ObjectType { kind, upgrade }) => {
                let mut parsed = object.parse_with(kind)?;
                if let Some(upgrade) = upgrade {
                    upgrade(&mut parsed);
                }
                if let Object::DaemonSet(_) = parsed {
                    // Old API versions have no schema, but the same pod template.
                    object.get("spec.template").check::<k8s_openapi::api::core::v1::PodTemplateSpec>();
                }
                Self::Object(parsed)
            }
            ManifestKind::Workload(kind) => Self::Workload(vec![PodSet::read(kind, object, is_generated)?]),
            ManifestKind::Operator(kind) => Self::Workload(kind.read(object, name)?),
            ManifestKind::Autoscaler(kind) => {
                // A ScaledObject has no schema, so only a lookup finds a typo.
                let minimum = if kind == RelatedKind::ScaledObject { "minReplicaCount" } else { "minReplicas" };
                let spec = object.get("spec");
                for path in ["scaleTargetRef.kind", "scaleTargetRef.name", minimum] {
                    spec.get(path);
                }
                Self::Autoscaler(spec.parse()?.unwrap_or_default())
            }
            ManifestKind::Related => Self::Related,
            ManifestKind::Uncounted => {
                // Some operators name a claim after the object, such as KubeVirt's DataVolume.
                let mut names = vec![name.to_owned()];
                collect_claim_names(&object.value["spec"], false, &mut names);
                Self::Uncounted(names)
            }
        })
    }
}

/// Collects the strings below fields whose names mention claims, such as `resourceClaimTemplate.name`.
fn collect_claim_names(value: &Value, is_in_claim: bool, names: &mut Vec<String>) {
    match value {
        Value::String(text) if is_in_claim => names.push(text.clone()),
        Value::Array(items) => {
            for item in items {
                collect_claim_names(item, is_in_claim, names);
            }
        }
        Value::Object(fields) => {
            for (name, field) in fields {
                let name = name.to_ascii_lowercase();
                collect_claim_names(field, is_in_claim || name.contains("claim") || name.contains("pvc"), names);
            }
        }
        _ => {}
    }
}
