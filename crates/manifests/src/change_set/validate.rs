//! Rejects the manifests that the API server would reject in a way that affects a forecast.

use belay_core::names::{is_dns_label, is_label_value};
use belay_objects::Object;
use belay_snapshot::parsing::UnreadFile;

use crate::account::Omission;
use crate::manifest_object::{Content, Lifetime, Manifest};

/// Returns a message that starts with the file and the line, if the manifest is invalid.
pub(super) fn error(manifest: &Manifest) -> Option<String> {
    let Manifest {
        id,
        file,
        line,
        content,
        related,
        lifetime,
        ..
    } = manifest;
    let misread = manifest
        .unknown_fields
        .first()
        .map(|field| format!("unknown field {field}; correct or remove it"));
    let is_built_in = !id.group.contains('.');
    let resembles_budget =
        id.kind.to_ascii_lowercase().starts_with("poddisr") || id.kind.eq_ignore_ascii_case("pdb");
    let problem = match content {
        _ if *lifetime == Lifetime::Temporary || id.has_placeholder() => None,
        Content::Omitted(Omission::File(UnreadFile::UnchangedInvalid { .. })) => None,
        Content::Uncounted(_) | Content::Omitted(_) if resembles_budget && is_built_in => {
            Some("use kind PodDisruptionBudget and apiVersion policy/v1")
        }
        Content::Uncounted(_) if id.group == "apps" => Some("the API group apps has no such kind"),
        Content::Uncounted(_) | Content::Data { .. } | Content::Omitted(_) => None,
        _ if !id.namespace.is_empty() && !is_dns_label(&id.namespace) => {
            Some("metadata.namespace must consist of lowercase letters, digits and inner hyphens")
        }
        Content::Object(Object::Node(_)) => {
            Some("Nodes cannot be applied; pass the dump to --from and the manifests to -f")
        }
        Content::Object(_) | Content::Related | Content::Autoscaler(_) if id.name.is_empty() => {
            Some("metadata.name is required")
        }
        Content::Object(Object::PodDisruptionBudget(budget)) => {
            let mut values = budget
                .spec
                .selector
                .iter()
                .flat_map(|selector| selector.match_labels.values());
            let invalid = "spec.selector has an invalid label value; if it is a variable, render the manifest";
            budget
                .spec
                .violation()
                .or(misread.as_deref())
                .or((!values.all(|value| is_label_value(value))).then_some(invalid))
        }
        Content::Workload(sets)
            if is_built_in && sets.iter().any(|set| !set.template.has_containers()) =>
        {
            Some(
                "the pod template has no containers; pass the complete manifest, and check its indentation",
            )
        }
        _ => related
            .as_ref()
            .and_then(|object| object.as_ref().err())
            .map(String::as_str),
    };
    problem.map(|problem| format!("{file}, line {line}: {id}: {problem}"))
}
