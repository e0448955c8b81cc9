//! Reads the API server's audit log.
//!
//! Tests use it to check guarantees such as "no writes in steady state" and "a dry run changes nothing", because the
//! log records every write and its author.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Seek as _, SeekFrom};
use std::path::Path;

use anyhow::Context as _;
use jiff::Timestamp;
use serde::Deserialize;
use serde_json::Value;

/// Prefix of the audit annotations that list the webhooks that failed open (Kubernetes,
/// `staging/src/k8s.io/apiserver/pkg/admission/plugin/webhook/validating/dispatcher.go`).
const FAILED_OPEN: &str = "failed-open.validating.webhook.admission.k8s.io/";

/// The first bytes of every event.
const EVENT_START: &str = r#"{"kind":"Event","apiVersion":"audit.k8s.io/"#;

/// A write request that the API server responded to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Write {
    /// When the API server received the request.
    pub at: Timestamp,
    /// When it responded, if the log shows that.
    pub completed_at: Option<Timestamp>,
    /// The requesting or impersonated user, such as `system:serviceaccount:belay-system:belay-controller`.
    pub user: String,
    /// The client's user agent.
    pub agent: String,
    /// `create`, `update`, `patch`, `delete` or `deletecollection`.
    pub verb: String,
    /// The resource with its subresource, such as `pods/eviction`.
    pub resource: String,
    /// The object's namespace, empty when it has none.
    pub namespace: String,
    /// The object's name, empty when the server chose it.
    pub name: String,
    /// The HTTP status of the response.
    pub code: u16,
    /// The status message from the API server or a webhook, if any.
    pub message: String,
    /// Whether the request's URL specified a dry run.
    pub dry_run: bool,
    /// Number of validating webhooks that did not respond and were skipped under `failurePolicy: Ignore`.
    pub failed_open: usize,
    /// The request body: an object, or a patch as it was sent. Null unless the audit policy records bodies for the
    /// resource.
    pub body: Value,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Event {
    verb: String,
    user: User,
    impersonated_user: Option<User>,
    #[serde(default)]
    user_agent: String,
    request_received_timestamp: Timestamp,
    stage_timestamp: Option<Timestamp>,
    #[serde(default)]
    request_object: Value,
    #[serde(default)]
    annotations: BTreeMap<String, String>,
    #[serde(default)]
    object_ref: ObjectRef,
    #[serde(default)]
    response_status: ResponseStatus,
    #[serde(rename = "requestURI")]
    request_uri: String,
}

impl Event {
    fn author(&self) -> &str {
        &self
            .impersonated_user
            .as_ref()
            .unwrap_or(&self.user)
            .username
    }
}

#[derive(Deserialize)]
struct User {
    #[serde(default)]
    username: String,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct ObjectRef {
    resource: String,
    subresource: String,
    namespace: String,
    name: String,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct ResponseStatus {
    code: u16,
    message: String,
}

/// Returns the writes of the users whose name starts with `user_prefix`, oldest first.
///
/// # Errors
/// If the log cannot be read or contains a line that is not an audit event.
pub fn writes(log: &Path, user_prefix: &str) -> anyhow::Result<Vec<Write>> {
    Ok(writes_since(log, 0, user_prefix)?.0)
}

/// Returns the [`writes`] that start at or after byte `offset` of the log, and the offset for the next call. Use this if
/// the log is too long to read in full repeatedly.
///
/// The offset can be within a line, as the size of the log is while the API server writes an event.
///
/// # Errors
/// See [`writes`].
pub fn writes_since(
    log: &Path,
    offset: u64,
    user_prefix: &str,
) -> anyhow::Result<(Vec<Write>, u64)> {
    let cannot_read = || format!("cannot read {}", log.display());
    let mut reader = BufReader::new(std::fs::File::open(log).with_context(cannot_read)?);
    // The byte before the offset is a newline if a line starts at the offset.
    let mut position = reader
        .seek(SeekFrom::Start(offset.saturating_sub(1)))
        .with_context(cannot_read)?;
    let (mut writes, mut line) = (Vec::new(), Vec::new());
    loop {
        line.clear();
        let length = reader
            .read_until(b'\n', &mut line)
            .with_context(cannot_read)?;
        // The last line may still be being written.
        if !line.ends_with(b"\n") {
            return Ok((writes, position.max(offset)));
        }
        if position >= offset {
            let event = parse(&String::from_utf8_lossy(&line))?;
            if event.author().starts_with(user_prefix) {
                writes.push(Write::from(event));
            }
        }
        position += length as u64;
    }
}

/// Parses a line. An API server that is killed can leave a partial event, to which its successor appends the next one.
fn parse(line: &str) -> anyhow::Result<Event> {
    let last_event = line.rfind(EVENT_START).map_or(line, |start| &line[start..]);
    serde_json::from_str(last_event).with_context(|| format!("not an audit event: {line}"))
}

impl From<Event> for Write {
    fn from(event: Event) -> Self {
        let user = event.author().to_owned();
        let object = event.object_ref;
        let resource = if object.subresource.is_empty() {
            object.resource
        } else {
            format!("{}/{}", object.resource, object.subresource)
        };
        Self {
            at: event.request_received_timestamp,
            completed_at: event.stage_timestamp,
            user,
            agent: event.user_agent,
            verb: event.verb,
            resource,
            namespace: object.namespace,
            name: object.name,
            code: event.response_status.code,
            message: event.response_status.message,
            failed_open: event
                .annotations
                .keys()
                .filter(|key| key.starts_with(FAILED_OPEN))
                .count(),
            body: event.request_object,
            dry_run: event.request_uri.contains("dryRun=All"),
        }
    }
}

#[cfg(test)]
mod tests;
