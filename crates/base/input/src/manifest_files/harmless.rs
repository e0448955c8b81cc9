//! Proves that a file which is not read cannot define or change a workload, a budget or an autoscaler.

use std::collections::{BTreeMap, HashSet};
use std::path::{Component, Path, PathBuf};

use serde_json::Value;

use super::template;
use crate::source::{InputFile, Source};
use crate::yaml::{self, RepeatedField};

/// Kinds that neither create pods nor limit evictions, and the kinds that their fields refer to.
const HARMLESS_KINDS: &str = "Certificate ClusterIssuer ClusterRole ClusterRoleBinding ClusterSecretStore ConfigMap \
    ExternalSecret Group Ingress Issuer Namespace NetworkPolicy Role RoleBinding SealedSecret Secret SecretStore Service \
    ServiceAccount User";

/// The fields of a kustomization that change nothing that a forecast reads.
const HARMLESS_FIELDS: [&str; 8] = [
    "apiVersion",
    "configMapGenerator",
    "generatorOptions",
    "images",
    "kind",
    "metadata",
    "resources",
    "secretGenerator",
];

/// The fields of `fleet.yaml` that neither render nor modify the manifests of its directory.
const HARMLESS_FLEET_FIELDS: [&str; 12] = [
    "correctDrift",
    "defaultNamespace",
    "dependsOn",
    "diff",
    "ignore",
    "keepResources",
    "labels",
    "name",
    "namespace",
    "paused",
    "rolloutStrategy",
    "serviceAccount",
];

/// The prefix of the labels with which a Namespace makes the API server reject pods.
const POD_SECURITY: &str = "pod-security.kubernetes.io/";

/// Parts of the names of files that do not become manifests.
const OTHER_FORMATS: &str =
    "cfg cnf conf css dockerfile env example html ini js md properties sample sh sql toml vcl xml";

/// A larger file is not judged.
const MAX_BYTES: u64 = 1 << 20;

/// Returns the content of a small text file, or `None` for anything else.
pub(super) fn text_of(path: &Path) -> Option<String> {
    let metadata = path.metadata().ok()?;
    if !metadata.is_file() || metadata.len() > MAX_BYTES {
        return None;
    }

    let bytes = Source::Path(path.to_owned()).read_to_end().ok()?;
    String::from_utf8(bytes)
        .ok()
        .filter(|text| !text.contains('\0'))
}

/// Returns whether objects of this kind neither create pods nor limit evictions.
pub fn is_harmless_kind(kind: &str) -> bool {
    HARMLESS_KINDS.split(' ').any(|known| known == kind)
}

/// Returns whether a script or an example spells out the kinds of all its objects, and they are harmless. A file
/// without any `apiVersion` must also have the name of another format, such as `nginx.conf`.
pub(super) fn defines_no_workload(path: &Path) -> bool {
    text_of(path).is_some_and(|text| has_only_harmless_kinds(path, &text))
}

/// Like [`defines_no_workload`], but the template must also leave Pod Security as it is.
pub(super) fn is_harmless_template(path: &Path) -> bool {
    text_of(path).is_some_and(|text| {
        has_only_harmless_kinds(path, &text) && !text.split("\n---").any(may_set_pod_security)
    })
}

fn has_only_harmless_kinds(path: &Path, text: &str) -> bool {
    if !kinds(text).all(is_harmless_kind) {
        return false;
    }
    match text.matches("apiVersion").count() {
        0 => is_other_format(path),
        objects => kinds(text).count() >= objects && !template::may_insert_objects(text),
    }
}

/// Returns the values of all `kind` keys.
pub(super) fn kinds(text: &str) -> impl Iterator<Item = &str> {
    text.split("kind")
        .skip(1)
        .filter_map(|rest| rest.trim_start_matches(['"', '\'', ' ']).strip_prefix(':'))
        .filter_map(|value| value.split(['\n', ',', '}', '#']).next())
        .map(|kind| kind.trim().trim_matches(['"', '\'']))
}

fn may_set_pod_security(document: &str) -> bool {
    kinds(document).any(|kind| kind == "Namespace")
        && (document.contains(POD_SECURITY) || template::may_insert_labels(document))
}

/// Returns whether a `fleet.yaml` only installs the manifests of its directory as they are.
pub(super) fn is_plain_fleet_bundle(path: &Path) -> bool {
    fields_if_all_in(path, &HARMLESS_FLEET_FIELDS).is_some()
}

/// Returns the fields of a YAML file, unless one of them is not `allowed`.
fn fields_if_all_in(path: &Path, allowed: &[&str]) -> Option<BTreeMap<String, Value>> {
    let text = text_of(path)?;
    let document = yaml::to_value(&text, RepeatedField::Replaces).ok()?;
    let fields = serde_json::from_value::<BTreeMap<String, Value>>(document).ok()?;
    let is_allowed = fields.keys().all(|key| allowed.contains(&key.as_str()));
    is_allowed.then_some(fields)
}

/// Returns whether a name such as `nginx.conf.tmpl` shows that the file is not for Kubernetes or a tool that renders manifests.
fn is_other_format(path: &Path) -> bool {
    let name = path
        .file_name()
        .unwrap_or_default()
        .to_string_lossy()
        .to_lowercase();
    name.split('.')
        .any(|part| OTHER_FORMATS.split(' ').any(|known| known == part))
}

/// Returns whether a kustomization need not be rendered: it changes nothing that a forecast reads, and lists every file
/// of its directory that can define a workload. `files` must be sorted by path.
pub(super) fn only_lists(kustomization: &InputFile, files: &[InputFile]) -> bool {
    if !kustomization.in_directory {
        return false;
    }
    let Some(path) = kustomization.path() else {
        return false;
    };
    let (Some(directory), Some(listed)) = (path.parent(), resources(path)) else {
        return false;
    };

    let is_listed = |file: &Path| file.ancestors().any(|ancestor| listed.contains(ancestor));
    let start = files.partition_point(|file| file.path() < Some(directory));
    files[start..]
        .iter()
        .filter_map(InputFile::path)
        .take_while(|file| file.starts_with(directory))
        .filter(|file| *file != path)
        .all(|file| is_listed(file) || defines_no_workload(file))
}

/// Returns the resources of a kustomization, if all are in its directory and it has only [`HARMLESS_FIELDS`].
fn resources(path: &Path) -> Option<HashSet<PathBuf>> {
    let fields = fields_if_all_in(path, &HARMLESS_FIELDS)?;
    let entries = fields.get("resources")?.as_array()?;
    entries
        .iter()
        .map(|entry| local_resource(path, entry))
        .collect()
}

/// Returns the path of an entry of `resources`, if it exists in the kustomization's directory.
fn local_resource(kustomization: &Path, entry: &Value) -> Option<PathBuf> {
    let relative = Path::new(entry.as_str()?);
    let is_inside = relative
        .components()
        .all(|part| matches!(part, Component::Normal(_) | Component::CurDir));
    if !is_inside {
        return None;
    }

    let resource = kustomization.parent()?.join(relative);
    resource.exists().then_some(resource)
}
