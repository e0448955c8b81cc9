//! Reads and merges kubeconfig files by client-go's rules (`tools/clientcmd/loader.go`).
//!
//! kube's loader is not used. It fails if a listed file is missing, treats empty strings as values, and quotes the lines
//! around a syntax error, which can contain a token.

use std::io::{ErrorKind, Read as _};
use std::path::{Path, PathBuf};

use kube::config::{AuthInfo, Kubeconfig, KubeconfigError};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};
use serde_saphyr::DuplicateKeyPolicy;

use super::error::ClientError;

/// The fields of clusters and users that are relative to their kubeconfig.
const PATH_FIELDS: [&str; 4] = [
    "certificate-authority",
    "client-certificate",
    "client-key",
    "tokenFile",
];

/// A kubeconfig with 1,000 clusters has about 6 MiB.
const MAX_BYTES: usize = 64 << 20;

/// The start of `apiVersion` in base64.
const BASE64_PREFIX: &str = "YXBpVmVyc2lvbj";

/// The files to merge, in order of precedence.
#[derive(Clone, Debug)]
pub(super) enum Files {
    /// `--kubeconfig`.
    Flag(PathBuf),
    /// `$KUBECONFIG`.
    Listed(Vec<PathBuf>),
    /// `~/.kube/config`, if there is a home directory.
    Home(Option<PathBuf>),
}

impl Files {
    /// Returns the file of `--kubeconfig`, or else the files that the environment selects.
    pub(super) fn new(flag: Option<&Path>) -> Self {
        if let Some(file) = flag {
            return Self::Flag(file.to_owned());
        }

        let listed = std::env::var_os("KUBECONFIG").unwrap_or_default();
        let files: Vec<_> = std::env::split_paths(&listed)
            .filter(|file| !file.as_os_str().is_empty())
            .collect();
        if files.is_empty() {
            Self::Home(std::env::home_dir().map(|home| home.join(".kube").join("config")))
        } else {
            Self::Listed(files)
        }
    }

    pub(super) fn paths(&self) -> &[PathBuf] {
        match self {
            Self::Flag(file) => std::slice::from_ref(file),
            Self::Listed(files) => files,
            Self::Home(file) => file.as_slice(),
        }
    }

    /// Returns the paths for a message.
    pub(super) fn names(&self) -> String {
        self.paths()
            .iter()
            .map(|file| file.to_string_lossy())
            .collect::<Vec<_>>()
            .join(", ")
    }

    pub(super) fn error(&self, problem: String) -> ClientError {
        ClientError::Kubeconfig {
            files: self.names(),
            problem,
        }
    }

    /// Reads the files and merges them. Returns `None` if they have neither a cluster nor a current context, and no
    /// file from `--kubeconfig` or `$KUBECONFIG` is missing. Only then may Belay use the cluster of its own pod.
    pub(super) fn merge(&self) -> Result<Option<Kubeconfig>, ClientError> {
        if self.paths().iter().any(|path| is_content(path)) {
            let problem =
                "the value looks like the content of a kubeconfig, but must be the path of a file"
                    .to_owned();
            return Err(ClientError::Kubeconfig {
                files: "that was specified".to_owned(),
                problem,
            });
        }

        let mut merged = Kubeconfig::default();
        let mut missing = None;
        for file in self.paths() {
            let error = |problem: String| ClientError::Kubeconfig {
                files: file.display().to_string(),
                problem,
            };
            let next = match read(file) {
                Ok(bytes) => parse(&bytes, file.parent().unwrap_or(file)).map_err(error)?,
                // A container often has no usable home directory.
                Err(_) if matches!(self, Self::Home(_)) && !file.exists() => continue,
                Err(cause) if cause.kind() == ErrorKind::NotFound => {
                    missing = missing.or(Some(error("the file does not exist".to_owned())));
                    continue;
                }
                Err(cause) => return Err(error(cause.to_string())),
            };
            merged = merged
                .merge(next)
                .map_err(|cause| error(cause.to_string()))?;
        }

        let is_empty = merged.clusters.is_empty() && merged.current_context.is_none();
        if !is_empty {
            return Ok(Some(merged));
        }
        // A missing file from `--kubeconfig` or `$KUBECONFIG` is an error only if no other file configures a cluster.
        match missing {
            Some(error) => Err(error),
            None => Ok(None),
        }
    }
}

/// Recognizes YAML, JSON and base64 in place of a path. An error must not quote them, because they contain credentials.
fn is_content(path: &Path) -> bool {
    let text = path.to_string_lossy();
    let looks_like_content =
        text.len() > 255 || text.contains(['\n', '"']) || text.starts_with(BASE64_PREFIX);
    looks_like_content && !path.exists()
}

fn read(file: &Path) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    std::fs::File::open(file)?
        .take(MAX_BYTES as u64 + 1)
        .read_to_end(&mut bytes)?;
    if bytes.len() > MAX_BYTES {
        return Err(std::io::Error::other(format!(
            "the file exceeds the limit of {} MiB",
            MAX_BYTES >> 20
        )));
    }
    Ok(bytes)
}

/// Parses one kubeconfig, and resolves its relative paths against `dir`.
pub(super) fn parse(bytes: &[u8], dir: &Path) -> Result<Kubeconfig, String> {
    let text =
        decode(bytes).ok_or("the file is not text in UTF-8 or UTF-16 with a byte order mark")?;
    let mut config = Kubeconfig::from_yaml(&text).or_else(|error| {
        let document = read_leniently(&text).ok_or_else(|| describe_without_content(error))?;
        serde_path_to_error::deserialize(document).map_err(|error| describe_field(&error))
    })?;

    for named in &mut config.clusters {
        if let Some(cluster) = &mut named.cluster {
            *cluster = normalize(cluster, dir).ok_or("a cluster is invalid")?;
        }
    }
    for named in &mut config.auth_infos {
        if let Some(user) = &mut named.auth_info {
            *user = normalize(user, dir).ok_or("a user is invalid")?;
            resolve_plugin_path(user, dir);
        }
    }

    Ok(Kubeconfig {
        current_context: config.current_context.filter(|name| !name.is_empty()),
        kind: None,
        api_version: None,
        ..config
    })
}

/// Reads what client-go accepts and kube does not: a repeated key, a null, and a context without a cluster. It is only
/// the fallback, because it reads an unquoted number as a number, even in a field for text.
fn read_leniently(text: &str) -> Option<Value> {
    let options = serde_saphyr::options! { duplicate_keys: DuplicateKeyPolicy::LastWins };
    let mut config: Value = serde_saphyr::from_str_with_options(text, options).ok()?;
    remove_nulls(&mut config);

    let contexts = config.get_mut("contexts").and_then(Value::as_array_mut);
    for named in contexts.into_iter().flatten() {
        if let Some(Value::Object(context)) = named.get_mut("context") {
            context.entry("cluster").or_insert_with(|| json!(""));
        }
    }
    config.is_object().then_some(config)
}

fn remove_nulls(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|_, field| !field.is_null());
            fields.values_mut().for_each(remove_nulls);
        }
        Value::Array(items) => items.iter_mut().for_each(remove_nulls),
        _ => {}
    }
}

/// Names the invalid field. serde's message for a wrong type quotes the value, which can be a token.
fn describe_field(error: &serde_path_to_error::Error<serde_json::Error>) -> String {
    let path = error.path();
    let cause = error.inner().to_string();
    match cause.strip_prefix("missing field ") {
        Some(field) => format!("{path} lacks the field {field}"),
        None => format!("the field {path} has an invalid type or value"),
    }
}

/// Describes an error without quoting the file.
fn describe_without_content(error: KubeconfigError) -> String {
    match error {
        KubeconfigError::Parse(error) => {
            let line = error
                .location()
                .map(|location| format!(" at line {}", location.line()))
                .unwrap_or_default();
            format!("the syntax or the type of a field is invalid{line}")
        }
        other => other.to_string(),
    }
}

/// Resolves the path of a user's exec plugin against `dir`. A bare name remains, so that it is looked up in `$PATH`.
fn resolve_plugin_path(user: &mut AuthInfo, dir: &Path) {
    if let Some(exec) = &mut user.exec
        && let Some(command) = &mut exec.command
        && command.contains(std::path::is_separator)
    {
        *command = dir.join(&*command).to_string_lossy().into_owned();
    }
}

/// Fails if the file of the client's certificate or key is missing. kube's error quotes the path, which is the key
/// itself if the user confused two fields.
pub(super) fn check_identity_files(user: &AuthInfo) -> Result<(), ClientError> {
    if user.client_certificate_data.is_none() {
        check_file("client-certificate", user.client_certificate.as_deref())?;
    }
    if user.client_key_data.is_none() {
        check_file("client-key", user.client_key.as_deref())?;
    }
    Ok(())
}

fn check_file(field: &str, file: Option<&str>) -> Result<(), ClientError> {
    if let Some(file) = file
        && let Err(error) = std::fs::metadata(file)
    {
        return Err(ClientError::Credentials(format!(
            "cannot read the file in {field} (inline data belongs in {field}-data): {error}"
        )));
    }
    Ok(())
}

/// Decodes UTF-8, or the UTF-16 that Windows PowerShell writes, and removes the byte order mark.
fn decode(bytes: &[u8]) -> Option<String> {
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    let is_text = !is_malformed && !text.contains('\0');
    is_text.then(|| text.into_owned())
}

/// Unsets empty fields, resolves paths, and joins the lines of base64 data.
fn normalize<T: Serialize + DeserializeOwned>(entry: &T, dir: &Path) -> Option<T> {
    let mut fields: Map<String, Value> = serde_json::from_value(json!(entry)).ok()?;
    fields.retain(|_, value| *value != "");

    for (name, value) in &mut fields {
        let Value::String(text) = value else { continue };
        if PATH_FIELDS.contains(&name.as_str()) {
            *text = dir.join(&*text).to_string_lossy().into_owned();
        } else if name.ends_with("-data") {
            text.retain(|letter| !matches!(letter, '\r' | '\n'));
        }
    }

    serde_json::from_value(fields.into()).ok()
}

#[cfg(test)]
mod tests;
