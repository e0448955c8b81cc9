//! Helpers that read the replica counts that Belay wrote, and surge records. A surge record is the annotation in which
//! Belay stores the value that it raised, so that it can restore it.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use belay_e2e::world::Namespace;
use serde_json::Value;

/// Timeout for draining several pods in turn. kubectl retries every five seconds.
pub(crate) const PATIENCE: Duration = Duration::from_mins(2);

/// The annotation that stores the surge record.
const RECORD: &str = "belay.dev/surge";

/// The prefix of Belay's user names.
const BELAY: &str = "system:serviceaccount:belay-system:";

/// Returns an object's surge record.
pub(crate) async fn record(
    ns: &Namespace,
    resource: &str,
    name: &str,
) -> anyhow::Result<Option<Value>> {
    let object = ns.get(resource, name).await?;
    let text = object["metadata"]["annotations"][RECORD].as_str();
    text.map(|text| {
        serde_json::from_str(text).with_context(|| format!("invalid surge record: {text}"))
    })
    .transpose()
}

/// Waits until an object has a surge record, and returns it.
pub(crate) async fn begun(ns: &Namespace, resource: &str, name: &str) -> anyhow::Result<Value> {
    ns.eventually(
        &format!("a surge of {resource}/{name} starts"),
        PATIENCE,
        async || {
            record(ns, resource, name)
                .await?
                .context("no surge record yet")
        },
    )
    .await
}

/// Fails if the object has a surge record.
pub(crate) async fn ensure_none(ns: &Namespace, resource: &str, name: &str) -> anyhow::Result<()> {
    let record = record(ns, resource, name).await?;
    ensure!(
        record.is_none(),
        "{resource}/{name} still has a surge record: {record:?}"
    );
    Ok(())
}

/// Returns the values that Belay wrote to a spec field of a resource in this namespace, oldest first. A removed field
/// is null. Writes that do not change the value are omitted.
pub(crate) fn written_by_belay(
    ns: &Namespace,
    resource: &str,
    field: &str,
) -> anyhow::Result<Vec<Value>> {
    let scale = format!("{resource}/scale");
    let mut writes = ns.writes_by("")?;
    writes.retain(|write| write.code < 300);
    writes.retain(|write| write.resource == resource || write.resource == scale);
    // The log is in the order of the responses, in which Belay's reaction can precede the write that caused it.
    writes.sort_by_key(|write| write.at);
    // These tests have one object per kind. Writes are merge patches or full objects, and a write that omits the field
    // is treated as not changing it.
    let numbers = writes.iter().filter_map(|write| {
        Some((
            write.user.starts_with(BELAY),
            write.body["spec"].get(field)?,
        ))
    });
    let mut previous = &Value::Null;
    let mut changes = Vec::new();
    for (by_belay, number) in numbers {
        if number != previous && by_belay {
            changes.push(number.clone());
        }
        previous = number;
    }
    Ok(changes)
}

/// Returns the replica counts that a surge of one pod writes.
pub(crate) fn up_and_back(replicas: i64) -> [i64; 2] {
    [replicas + 1, replicas]
}
