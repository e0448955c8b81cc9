//! Anonymizes the objects and the busy verdicts that only a forecast reads.

use serde_json::Value;

use super::fields::{rename_labels, rename_value};
use super::{Rename, parse_json};
use crate::error::Cause;
use crate::related::Related;
use crate::related_kind::RelatedKind;
use crate::store::{Entry, Store};

/// Fields of related objects whose values are keywords or numbers.
const KEYWORD_FIELDS: [&str; 10] = [
    "externalTrafficPolicy",
    "failurePolicy",
    "handover",
    "maxSurge",
    "observedGeneration",
    "onBlocked",
    "onFailure",
    "podManagementPolicy",
    "rules",
    "trigger",
];

/// The JSON pointer to the annotation `belay.dev/handover`.
const OPT_IN: &str = "/metadata/annotations/belay.dev~1handover";

const OPT_IN_VALUES: [&str; 5] = ["Auto", "Detach", "Off", "Restart", "Scale"];

/// The domain of Belay's webhooks, whose names show that Belay is installed.
const BELAY_DOMAIN: &str = ".belay.dev";

/// Returns a copy with all names replaced.
pub(super) fn renamed(related: &Related, names: &mut dyn Rename) -> Result<Related, Cause> {
    let mut store: Store<RelatedKind> = Store::default();
    for (kind, json) in related.store.lines() {
        let mut object = parse_json(&json)?;
        rename(kind, &mut object, names);
        let text = |key: &str| object["metadata"][key].as_str().unwrap_or_default();
        store.add(Entry::uncompressed(kind, object.to_string(), text("namespace"), text("name")))?;
    }
    store.sort_and_dedup();
    let mut header = related.header.clone();
    for unread in &mut header.unread {
        // The API server's error messages include the user name.
        "could not be read".clone_into(&mut unread.message);
    }
    for pod in header.busy_pods.iter_mut().flatten() {
        for name in [&mut pod.namespace, &mut pod.name, &mut pod.rule] {
            *name = names.name(name);
        }
    }
    Ok(Related { header, store, ..*related })
}

fn rename(kind: RelatedKind, object: &mut Value, names: &mut dyn Rename) {
    let mut restored: Vec<(String, Value)> = Vec::new();
    if let Some(value) = object.pointer(OPT_IN).and_then(Value::as_str)
        && OPT_IN_VALUES.iter().any(|valid| valid.eq_ignore_ascii_case(value.trim()))
    {
        restored.push((OPT_IN.to_owned(), value.into()));
    }
    for (index, webhook) in object["webhooks"].as_array().into_iter().flatten().enumerate() {
        if let Some(name) = webhook["name"].as_str().filter(|name| name.ends_with(BELAY_DOMAIN)) {
            restored.push((format!("/webhooks/{index}/name"), name.into()));
        }
    }
    // Unlike other selectors, a Service's selector is a plain map of labels.
    if kind == RelatedKind::Service
        && let Some(Value::Object(mut labels)) = object.pointer_mut("/spec/selector").map(Value::take)
    {
        rename_labels(&mut labels, names);
        restored.push(("/spec/selector".to_owned(), Value::Object(labels)));
    }
    rename_value(object, "", &KEYWORD_FIELDS, names);
    for (pointer, value) in restored {
        if let Some(field) = object.pointer_mut(&pointer) {
            *field = value;
        }
    }
}
