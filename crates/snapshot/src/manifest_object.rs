//! Reads one object of a manifest.

mod podless;

use std::fmt;

use belay_objects::{Kind, Object};
use serde_json::Value;

use crate::error::Cause;
use crate::fields::{Document, Field, InvalidField, UnknownField};
use crate::limits;
use crate::operators::OperatorKind;
use crate::related_fields::reduce;
use crate::related_kind::RelatedKind;
use crate::syntax::Syntax;
use crate::workload::{PodSet, WorkloadKind};

pub(crate) use self::podless::is_podless;

/// How to read an object of a manifest.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ManifestKind {
    /// An object that the simulation reads, with a conversion if its API version has different semantics.
    Object(Kind, Option<fn(&mut Object)>),
    Workload(WorkloadKind),
    Operator(&'static OperatorKind),
    Autoscaler(&'static AutoscalerKind),
    /// A kind that creates no pods, and that only a forecast reads.
    Related(RelatedKind),
    /// A kind that may create pods, but that Belay does not know.
    Uncounted,
}

/// A kind that scales the workload in its `spec.scaleTargetRef`.
#[derive(Debug)]
pub(crate) struct AutoscalerKind {
    group: &'static str,
    kind: &'static str,
    /// The path of the minimum number of replicas.
    minimum: &'static str,
}

const AUTOSCALER_KINDS: &[AutoscalerKind] = &[
    AutoscalerKind { group: "autoscaling", kind: "HorizontalPodAutoscaler", minimum: "spec.minReplicas" },
    AutoscalerKind { group: "keda.sh", kind: "ScaledObject", minimum: "spec.minReplicaCount" },
];

impl ManifestKind {
    /// Returns how to read a kind that creates or scales pods.
    pub(crate) fn find_workload(group: &str, kind: &str) -> Option<Self> {
        let autoscaler = || AUTOSCALER_KINDS.iter().find(|known| known.group == group && known.kind == kind);
        WorkloadKind::find(group, kind)
            .map(Self::Workload)
            .or_else(|| OperatorKind::find(group, kind).map(Self::Operator))
            .or_else(|| autoscaler().map(Self::Autoscaler))
    }

    /// Returns the API group and kind. An item of a typed list does not have to specify them.
    fn group_and_kind(self, object: &Value) -> (&str, &str) {
        match self {
            Self::Object(kind, _) => (kind.group(), kind.name()),
            Self::Workload(kind) => kind.group_and_kind(),
            Self::Operator(known) => (known.group, known.kind),
            Self::Autoscaler(known) => (known.group, known.kind),
            Self::Related(kind) => (kind.group(), kind.name()),
            Self::Uncounted => {
                let group = object["apiVersion"].as_str().and_then(|version| Some(version.split_once('/')?.0));
                (group.unwrap_or_default(), object["kind"].as_str().unwrap_or("object"))
            }
        }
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
    /// The fields that only a forecast reads.
    pub(crate) related: Option<(RelatedKind, Value)>,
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
    Autoscaler(Autoscaler),
    /// An object that has only [`Manifest::related`].
    Related,
    /// An object of an unknown kind, with the names of the claims and claim templates that its operator may create.
    Uncounted(Vec<String>),
}

/// A HorizontalPodAutoscaler or a KEDA ScaledObject.
#[derive(Debug)]
pub(crate) struct Autoscaler {
    pub(crate) target_kind: String,
    pub(crate) target_name: String,
    /// At least 1, because a workload that scales to zero needs a pod to do any work.
    pub(crate) min_replicas: u64,
}

impl Manifest {
    /// Reads an object of this kind. An error has the line, relative to `text`.
    pub(crate) fn read(kind: ManifestKind, text: &str, syntax: Syntax) -> Result<Self, (u64, Cause)> {
        if text.len() > limits::MAX_MANIFEST_BYTES {
            return Err((1, Cause::ManifestTooLarge));
        }
        let document = Document::parse(text, syntax).map_err(|error| (error.line, error.flaw.into()))?;
        let object = document.root();
        object.check_object();
        let (group, kind_name) = kind.group_and_kind(object.value);
        let mut id = ManifestId { group: group.to_owned(), kind: kind_name.to_owned(), ..ManifestId::default() };
        let result = id
            .read_name(&object)
            .and_then(|is_generated| Ok((is_generated, Content::read(kind, &object, &id.name, is_generated)?)));
        let related = RelatedKind::find(&id.group, &id.kind).filter(|_| result.is_ok()).map(|kind| {
            let mut value = object.value.clone();
            value.as_object_mut().and_then(|fields| fields.remove("status"));
            reduce(kind, &mut value);
            (kind, value)
        });
        let is_temporary = is_temporary(&id.kind, &object.value["metadata"]["annotations"]);
        let unknown_fields = document.into_unknown_fields();
        let (line, problem) = match result {
            Ok((_, Content::Workload(_) | Content::Object(Object::DaemonSet(_)))) if id.name.is_empty() => {
                (1, format!("{id} has no metadata.name or metadata.generateName"))
            }
            Ok((is_generated, content)) => {
                return Ok(Self {
                    id,
                    is_generated,
                    unknown_fields,
                    content,
                    related,
                    is_temporary,
                    file: String::new(),
                    line: 1,
                });
            }
            Err(InvalidField { path, problem }) if path.is_root() => (1, format!("{id}: {problem}")),
            Err(InvalidField { path, problem }) => (path.line_in(text), format!("{path} of {id}: {problem}")),
        };
        // A required field is often missing because its name has a typo.
        let hint = unknown_fields.first().map(|field| format!("; unknown field {field}")).unwrap_or_default();
        Err((line, Cause::InvalidManifest(format!("{problem}{hint}"))))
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
            ManifestKind::Object(kind, upgrade) => {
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
                let target = object.get("spec.scaleTargetRef");
                Self::Autoscaler(Autoscaler {
                    target_kind: target.get("kind").parse()?.unwrap_or_else(|| "Deployment".to_owned()),
                    target_name: target.get("name").text()?,
                    min_replicas: object.get(kind.minimum).count()?.unwrap_or(1).max(1),
                })
            }
            ManifestKind::Related(_) => Self::Related,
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
