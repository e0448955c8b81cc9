//! Anonymizes the objects and the busy verdicts that only a forecast reads.

use belay_objects::{RelatedKind, ServiceRef};

use super::fields::rename_document;
use super::{Names, hide_error_messages, namespace_and_name, parse_json};
use crate::error::Cause;
use crate::header::ForecastHeader;
use crate::references::ConfigMaps;
use crate::related::Related;
use crate::store::{Entry, Store};

/// Returns a copy with all names replaced.
pub(super) fn renamed(related: &Related, names: &mut Names) -> Result<Related, Cause> {
    let mut store: Store<RelatedKind> = Store::default();
    for (kind, json) in related.store.lines() {
        let mut object = parse_json(&json)?;
        rename_document(&mut object, names);

        let (namespace, name) = namespace_and_name(&object);
        store.add(Entry::uncompressed(
            kind,
            &object.to_string(),
            namespace,
            name,
        ))?;
    }
    store.sort_and_dedup();

    Ok(Related {
        header: renamed_header(&related.header, names),
        store,
        config_maps: ConfigMaps::default(),
        ..*related
    })
}

fn renamed_header(original: &ForecastHeader, names: &mut Names) -> ForecastHeader {
    let mut header = original.clone();
    hide_error_messages(&mut header.unread);

    for pod in header.busy_pods.iter_mut().flatten() {
        for name in [&mut pod.namespace, &mut pod.name, &mut pod.rule] {
            *name = names.name(name);
        }
    }

    for (namespace, clients) in std::mem::take(&mut header.used_services) {
        let renamed_clients = header
            .used_services
            .entry(names.name(&namespace))
            .or_default();
        for (client, services) in clients {
            let renamed_client = names.name(&client);
            let renamed_services = services.iter().map(|service| ServiceRef {
                namespace: names.name(&service.namespace),
                name: names.name(&service.name),
            });
            renamed_clients.insert(renamed_client, renamed_services.collect());
        }
    }

    header
}
