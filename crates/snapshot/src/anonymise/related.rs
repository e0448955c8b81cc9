//! Anonymizes the objects and the busy verdicts that only a forecast reads.

use belay_objects::{RelatedKind, ServiceRef};

use super::fields::rename_document;
use super::{Names, parse_json};
use crate::error::Cause;
use crate::related::Related;
use crate::store::{Entry, Store};

/// Returns a copy with all names replaced.
pub(super) fn renamed(related: &Related, names: &mut Names) -> Result<Related, Cause> {
    let mut store: Store<RelatedKind> = Store::default();
    for (kind, json) in related.store.lines() {
        let mut object = parse_json(&json)?;
        rename_document(&mut object, names);
        let text = |key: &str| object["metadata"][key].as_str().unwrap_or_default();
        store.add(Entry::uncompressed(
            kind,
            &object.to_string(),
            text("namespace"),
            text("name"),
        ))?;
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
    for (namespace, clients) in std::mem::take(&mut header.used_services) {
        let renamed = header
            .used_services
            .entry(names.name(&namespace))
            .or_default();
        for (client, services) in clients {
            let client = names.name(&client);
            let rename = |one: &ServiceRef| ServiceRef {
                namespace: names.name(&one.namespace),
                name: names.name(&one.name),
            };
            renamed.insert(client, services.iter().map(rename).collect());
        }
    }
    Ok(Related {
        header,
        store,
        config_maps: <_>::default(),
        ..*related
    })
}
