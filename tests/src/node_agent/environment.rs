//! Builds the arguments and environment of a pod's process, translated for the local machine.
//!
//! Unlike a container, a local process has no file system or address of its own. Mount paths are therefore replaced by
//! the volumes' directories, and a wildcard address by the pod's loopback address. Nothing else is changed.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, bail};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::{ConfigMap, EnvFromSource, EnvVar, EnvVarSource, Pod, Secret};
use kube::ResourceExt as _;

use super::container::ContainerRunner;

const WILDCARD_ADDRESSES: [&str; 2] = ["0.0.0.0", "[::]"];

/// The local directory for each of a container's mount paths.
#[derive(Debug, Default)]
pub(super) struct Mounts(Vec<(String, PathBuf)>);

impl Mounts {
    pub(super) fn add(&mut self, mount_path: &str, dir: PathBuf) {
        let mount_path = mount_path.trim_end_matches('/');
        self.0.push((mount_path.to_owned(), dir));
        // The most specific path first.
        self.0
            .sort_by_key(|(path, _)| std::cmp::Reverse(path.len()));
    }

    /// Returns the directory that is mounted at exactly this path.
    pub(super) fn get(&self, mount_path: &str) -> Option<&PathBuf> {
        self.0
            .iter()
            .find(|(path, _)| path == mount_path)
            .map(|(_, dir)| dir)
    }

    /// Replaces every mount path in a text. Uses a single pass, so replacements are not translated again.
    pub(super) fn translate(&self, text: &str) -> String {
        let mut translated = String::with_capacity(text.len());
        let mut rest = text;
        let mut previous = None;
        while let Some(next) = rest.chars().next() {
            // A match must not be preceded or followed by a file name character.
            let can_start_path = next == '/' && !previous.is_some_and(is_file_name_char);
            let hit = self
                .0
                .iter()
                .filter(|_| can_start_path)
                .find_map(|(path, dir)| {
                    let after = rest.strip_prefix(path.as_str())?;
                    (!after.starts_with(is_file_name_char)).then_some((after, path, dir))
                });
            if let Some((after, path, dir)) = hit {
                translated.push_str(&dir.to_string_lossy());
                previous = path.chars().last();
                rest = after;
            } else {
                translated.push(next);
                previous = Some(next);
                rest = &rest[next.len_utf8()..];
            }
        }
        translated
    }
}

fn is_file_name_char(c: char) -> bool {
    c.is_alphanumeric() || matches!(c, '.' | '_' | '-')
}

/// Replaces `$(NAME)` with the variable's value and `$$` with `$`, as a kubelet does in arguments and values.
/// References to unknown variables are left unchanged.
pub(super) fn expand(text: &str, variables: &BTreeMap<String, String>) -> String {
    let mut expanded = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(index) = rest.find('$') {
        expanded.push_str(&rest[..index]);
        let after = &rest[index + 1..];
        if let Some(escaped) = after.strip_prefix('$') {
            expanded.push('$');
            rest = escaped;
        } else if let Some((value, remainder)) = reference(after, variables) {
            expanded.push_str(value);
            rest = remainder;
        } else {
            expanded.push('$');
            rest = after;
        }
    }
    expanded.push_str(rest);
    expanded
}

fn reference<'a, 'v>(
    text: &'a str,
    variables: &'v BTreeMap<String, String>,
) -> Option<(&'v str, &'a str)> {
    let (name, remainder) = text.strip_prefix('(')?.split_once(')')?;
    Some((variables.get(name)?, remainder))
}

/// Replaces `0.0.0.0:port` and `[::]:port` with the address that `listen` returns for the port.
pub(super) fn replace_listeners(
    text: &str,
    listen: impl Fn(u16) -> anyhow::Result<SocketAddr>,
) -> anyhow::Result<String> {
    let mut text = text.to_owned();
    for wildcard in WILDCARD_ADDRESSES {
        text = replace_wildcard(&text, wildcard, &listen)?;
    }
    Ok(text)
}

fn replace_wildcard(
    text: &str,
    wildcard: &str,
    listen: impl Fn(u16) -> anyhow::Result<SocketAddr>,
) -> anyhow::Result<String> {
    let mut replaced = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(index) = rest.find(wildcard) {
        replaced.push_str(&rest[..index]);
        let after = &rest[index + wildcard.len()..];
        let digits = after
            .strip_prefix(':')
            .map(|port| {
                &port[..port
                    .find(|c: char| !c.is_ascii_digit())
                    .unwrap_or(port.len())]
            })
            .unwrap_or_default();
        if let Ok(port) = digits.parse::<u16>() {
            replaced.push_str(&listen(port)?.to_string());
            rest = &after[1 + digits.len()..];
        } else {
            replaced.push_str(wildcard);
            rest = after;
        }
    }
    replaced.push_str(rest);
    Ok(replaced)
}

/// Builds the container's environment from `defaults`, then the pod spec. A variable can refer to earlier variables.
pub(super) async fn variables(
    runner: &ContainerRunner,
    defaults: &[(String, String)],
) -> anyhow::Result<BTreeMap<String, String>> {
    let mut variables: BTreeMap<String, String> = defaults.iter().cloned().collect();
    variables.insert("HOSTNAME".into(), runner.pod.name_any());
    for source in runner.spec.env_from.iter().flatten() {
        let prefix = source.prefix.clone().unwrap_or_default();
        let values = values_of(runner, source).await.context("envFrom")?;
        variables.extend(
            values
                .into_iter()
                .map(|(key, value)| (format!("{prefix}{key}"), value)),
        );
    }
    for variable in runner.spec.env.iter().flatten() {
        let value = value_of(runner, variable, &variables)
            .await
            .with_context(|| format!("environment variable {}", variable.name))?;
        variables.extend(value.map(|value| (variable.name.clone(), value)));
    }
    Ok(variables)
}

/// Waits until the sources of `envFrom` exist. A kubelet reads them after the pull, and before it creates the container.
pub(super) async fn wait_for_sources(runner: &ContainerRunner) {
    for source in runner.spec.env_from.iter().flatten() {
        while let Err(error) = values_of(runner, source).await {
            runner.set_waiting("CreateContainerConfigError", format!("{error:#}"));
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }
}

/// Returns all values of a ConfigMap or a Secret.
async fn values_of(
    runner: &ContainerRunner,
    source: &EnvFromSource,
) -> anyhow::Result<BTreeMap<String, String>> {
    if let Some(from) = &source.config_map_ref {
        let map = runner.api::<ConfigMap>().get_opt(&from.name).await?;
        let data = map.map(|map| map.data.unwrap_or_default());
        require_unless_optional(data, from.optional, &format!("ConfigMap {}", from.name))
            .map(Option::unwrap_or_default)
    } else if let Some(from) = &source.secret_ref {
        let secret = runner.api::<Secret>().get_opt(&from.name).await?;
        let data = secret.map(|secret| secret.data.unwrap_or_default());
        let data = require_unless_optional(data, from.optional, &format!("Secret {}", from.name))?
            .unwrap_or_default();
        let text = |bytes: ByteString| String::from_utf8_lossy(&bytes.0).into_owned();
        Ok(data
            .into_iter()
            .map(|(key, value)| (key, text(value)))
            .collect())
    } else {
        bail!("the source specifies neither a ConfigMap nor a Secret")
    }
}

async fn value_of(
    runner: &ContainerRunner,
    variable: &EnvVar,
    known: &BTreeMap<String, String>,
) -> anyhow::Result<Option<String>> {
    match &variable.value_from {
        None => Ok(Some(expand(
            variable.value.as_deref().unwrap_or_default(),
            known,
        ))),
        Some(source) => value_from(runner, source).await,
    }
}

async fn value_from(
    runner: &ContainerRunner,
    source: &EnvVarSource,
) -> anyhow::Result<Option<String>> {
    if let Some(field) = &source.field_ref {
        return downward_api_field(&runner.pod, &field.field_path, runner).map(Some);
    }
    if let Some(key) = &source.config_map_key_ref {
        let value = runner
            .api::<ConfigMap>()
            .get_opt(&key.name)
            .await?
            .and_then(|map| map.data?.remove(&key.key));
        return require_unless_optional(
            value,
            key.optional,
            &format!("key {} of ConfigMap {}", key.key, key.name),
        );
    }
    if let Some(key) = &source.secret_key_ref {
        let value = runner
            .api::<Secret>()
            .get_opt(&key.name)
            .await?
            .and_then(|secret| secret.data?.remove(&key.key));
        let value = value.map(|bytes| String::from_utf8_lossy(&bytes.0).into_owned());
        return require_unless_optional(
            value,
            key.optional,
            &format!("key {} of Secret {}", key.key, key.name),
        );
    }
    bail!("the node agent does not support this kind of valueFrom: {source:?}")
}

fn require_unless_optional<T>(
    value: Option<T>,
    optional: Option<bool>,
    what: &str,
) -> anyhow::Result<Option<T>> {
    if value.is_none() && optional != Some(true) {
        bail!("{what} does not exist");
    }
    Ok(value)
}

/// Returns a downward API field. The pod IP is the `10.A.x.y` address that others use to reach the pod.
pub(super) fn downward_api_field(
    pod: &Pod,
    path: &str,
    runner: &ContainerRunner,
) -> anyhow::Result<String> {
    let spec = pod.spec.as_ref();
    let value = match path {
        "metadata.name" => pod.metadata.name.clone(),
        "metadata.namespace" => pod.metadata.namespace.clone(),
        "metadata.uid" => pod.metadata.uid.clone(),
        "spec.nodeName" => spec.and_then(|spec| spec.node_name.clone()),
        "spec.serviceAccountName" => spec.and_then(|spec| spec.service_account_name.clone()),
        "status.podIP" | "status.podIPs" => Some(runner.address.to_string()),
        _ => {
            let entry = |prefix: &str| {
                path.strip_prefix(prefix)?
                    .strip_suffix("']")
                    .map(str::to_owned)
            };
            if let Some(key) = entry("metadata.labels['") {
                Some(pod.labels().get(&key).cloned().unwrap_or_default())
            } else if let Some(key) = entry("metadata.annotations['") {
                Some(pod.annotations().get(&key).cloned().unwrap_or_default())
            } else {
                bail!("the node agent does not support the field {path}")
            }
        }
    };
    value.with_context(|| format!("the pod has no {path}"))
}

#[cfg(test)]
mod tests;
