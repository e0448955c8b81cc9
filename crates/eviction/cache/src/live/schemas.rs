//! Reads the schemas of owners from the API server.

use std::collections::BTreeSet;
use std::time::Duration;

use belay_config::Schemas;
use belay_holds::view::GroupKind;
use kube::Client;
use serde_json::Value;
use tokio::time::Instant;

use belay_client::connection::describe;
use belay_client::watch::discovery::look_up;

/// The time limit for reading all schemas. An installation waits this long, then continues without them.
const TIMEOUT: Duration = Duration::from_secs(15);

/// Returns the built-in schemas plus those of `kinds`, and a message for each schema that could not be read.
pub async fn read(client: &Client, kinds: BTreeSet<GroupKind>) -> (Schemas, Vec<String>) {
    let mut schemas = Schemas::built_in();
    let mut unread = Vec::new();
    let deadline = Instant::now() + TIMEOUT;

    for kind in kinds {
        if schemas.has(&kind) {
            continue;
        }
        if let Err(failure) = add_schema(client, &kind, deadline, &mut schemas).await {
            unread.push(format!("the schema of {kind}: {failure}"));
        }
    }

    (schemas, unread)
}

/// Reads the schema of a kind into `schemas`. The error is a message for users.
async fn add_schema(
    client: &Client,
    kind: &GroupKind,
    deadline: Instant,
    schemas: &mut Schemas,
) -> Result<(), String> {
    let document = tokio::time::timeout_at(deadline, document(client, kind))
        .await
        .map_err(|_| format!("timed out after {}s", TIMEOUT.as_secs()))?
        .map_err(|error| describe(&error))?;
    let Some(document) = document else {
        return Err(
            "the cluster has no such kind; check its spelling or install its CRD".to_owned(),
        );
    };

    schemas.add(kind, document);
    if !schemas.has(kind) {
        return Err("the cluster does not publish an OpenAPI schema for it".to_owned());
    }
    Ok(())
}

/// Reads the OpenAPI document that should describe a kind. Returns `None` if the kind is not served.
async fn document(client: &Client, kind: &GroupKind) -> kube::Result<Option<Value>> {
    let Some(served) = look_up(client, kind).await? else {
        return Ok(None);
    };
    let request = http::Request::get(served.schema_path())
        .body(Vec::new())
        .map_err(kube::Error::HttpError)?;
    client.request(request).await.map(Some)
}
