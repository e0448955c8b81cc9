//! Proves that a file which is not read cannot define or change a workload, a budget or an autoscaler.

use std::collections::{BTreeMap, HashSet};
use std::marker::PhantomData;
use std::path::{Component, Path, PathBuf};

use serde_json::Value;

use crate::full_yaml;
use crate::source::{InputFile, Source};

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

/// Parts of the names of files that do not become manifests.
const OTHER_FORMATS: &str =
    "cfg cnf conf css dockerfile env example html ini js md properties sample sh sql toml vcl xml";

/// A larger file is not judged.
const MAX_BYTES: u64 = 1 << 20;

fn text_of(path: &Path) -> Option<String> {
    path.metadata()
        .ok()
        .filter(|metadata| metadata.is_file() && metadata.len() <= MAX_BYTES)?;
    String::from_utf8(Source::Path(path.to_owned()).read_to_end().ok()?)
        .ok()
        .filter(|text| !text.contains('\0'))
}

/// Returns whether a script, a template or an example spells out the kinds of all its objects, and they are harmless.
pub(super) fn defines_no_workload(path: &Path) -> bool {
    let Some(text) = text_of(path) else {
        return false;
    };
    let values = text
        .split("kind")
        .skip(1)
        .filter_map(|rest| rest.trim_start_matches(['"', '\'', ' ']).strip_prefix(':'));
    let kinds: Vec<&str> = values
        .filter_map(|value| value.split(['\n', ',', '}', '#']).next())
        .collect();
    let is_harmless = |kind: &&str| {
        HARMLESS_KINDS
            .split(' ')
            .any(|known| known == kind.trim().trim_matches(['"', '\'']))
    };
    let objects = text.matches("apiVersion").count();
    if objects == 0 {
        return is_other_format(path) && kinds.iter().all(is_harmless);
    }
    kinds.len() >= objects && kinds.iter().all(is_harmless) && !text.lines().any(may_insert_objects)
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

/// Returns whether the line is an unindented template directive other than a condition, a loop or a comment.
fn may_insert_objects(line: &str) -> bool {
    let Some(directive) = line.strip_prefix("{{").or_else(|| line.strip_prefix("{%")) else {
        return false;
    };
    let keyword = directive
        .trim_start_matches(['-', ' '])
        .split([' ', '-', '%', '}'])
        .next()
        .unwrap_or_default();
    ![
        "/*", "elif", "else", "end", "endfor", "endif", "for", "if", "range", "with",
    ]
    .contains(&keyword)
}

/// Returns whether rendering a kustomization gives the objects that are read from its directory anyway.
pub(super) fn only_lists(kustomization: &InputFile, files: &[InputFile]) -> bool {
    let Some(path) = kustomization.path().filter(|_| kustomization.in_directory) else {
        return false;
    };
    let (Some(directory), Some(listed)) = (path.parent(), resources(path)) else {
        return false;
    };
    let others = || {
        files
            .iter()
            .filter_map(InputFile::path)
            .filter(|file| *file != path && file.starts_with(directory))
    };
    others()
        .all(|file| file.ancestors().any(|one| listed.contains(one)) || defines_no_workload(file))
}

/// Returns the resources of a kustomization, if they are in its directory and it does not modify them.
fn resources(path: &Path) -> Option<HashSet<PathBuf>> {
    let fields =
        full_yaml::read_erased(&text_of(path)?, PhantomData::<BTreeMap<String, Value>>).ok()?;
    let listed = fields.get("resources").filter(|_| {
        fields
            .keys()
            .all(|key| HARMLESS_FIELDS.contains(&key.as_str()))
    })?;
    let locate = |entry: &Value| {
        let relative = Path::new(entry.as_str()?);
        let is_inside = relative
            .components()
            .all(|part| matches!(part, Component::Normal(_) | Component::CurDir));
        Some(path.parent()?.join(relative)).filter(|resource| is_inside && resource.exists())
    };
    listed.as_array()?.iter().map(locate).collect()
}
