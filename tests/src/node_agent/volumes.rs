//! Implements a pod's volumes as local directories.

use std::collections::BTreeMap;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use futures::StreamExt as _;
use k8s_openapi::api::authentication::v1::{BoundObjectReference, TokenRequest, TokenRequestSpec};
use k8s_openapi::api::core::v1::{
    ConfigMap, KeyToPath, Secret, ServiceAccount, ServiceAccountTokenProjection, Volume,
    VolumeProjection,
};
use kube::Api;
use kube::api::PostParams;
use kube::runtime::watcher;
use tokio_util::task::AbortOnDropHandle;

use super::container::ContainerRunner;
use super::environment::{Mounts, downward_api_field};
use crate::watching::{Change, changes};

/// Long enough to outlast any test cluster, so tokens need no rotation. A token is also bound to its pod's lifetime.
const TOKEN_SECONDS: i64 = 24 * 3600;

type Files = BTreeMap<String, Vec<u8>>;

/// The volumes of one container. They are refreshed until this value is dropped.
#[derive(Debug, Default)]
pub(super) struct Volumes {
    pub(super) mounts: Mounts,
    refreshers: Vec<AbortOnDropHandle<()>>,
}

/// Creates every volume that the container mounts.
///
/// # Errors
/// If a volume's source object does not exist yet, or the volume type is unsupported.
pub(super) async fn prepare(runner: &ContainerRunner, pod_dir: &Path) -> anyhow::Result<Volumes> {
    let mut prepared = Volumes::default();
    let volumes = runner
        .pod
        .spec
        .as_ref()
        .and_then(|spec| spec.volumes.as_deref());
    for mount in runner.spec.volume_mounts.iter().flatten() {
        let volume = volumes
            .unwrap_or_default()
            .iter()
            .find(|volume| volume.name == mount.name)
            .with_context(|| format!("the pod has no volume {}", mount.name))?;
        let volume_dir = pod_dir.join(&volume.name);
        let files = files_of(runner, volume)
            .await
            .with_context(|| format!("volume {}", volume.name))?;
        replace_files(&volume_dir, &files)?;
        prepared
            .refreshers
            .extend(keep_current(runner, volume, &volume_dir));
        let mounted = mount
            .sub_path
            .as_ref()
            .map_or_else(|| volume_dir.clone(), |path| volume_dir.join(path));
        prepared.mounts.add(&mount.mount_path, mounted);
    }
    Ok(prepared)
}

async fn files_of(runner: &ContainerRunner, volume: &Volume) -> anyhow::Result<Files> {
    if let Some(source) = &volume.config_map {
        config_map(
            runner,
            &source.name,
            source.items.as_deref(),
            source.optional,
        )
        .await
    } else if let Some(source) = &volume.secret {
        let name = source.secret_name.clone().unwrap_or_default();
        secret(runner, &name, source.items.as_deref(), source.optional).await
    } else if let Some(source) = &volume.projected {
        let mut files = Files::new();
        for projection in source.sources.iter().flatten() {
            files.extend(projected(runner, projection).await?);
        }
        Ok(files)
    } else if volume.empty_dir.is_some() {
        Ok(Files::new())
    } else {
        bail!("the node agent does not support this kind of volume")
    }
}

async fn projected(
    runner: &ContainerRunner,
    projection: &VolumeProjection,
) -> anyhow::Result<Files> {
    if let Some(source) = &projection.service_account_token {
        let token = token(runner, source)
            .await
            .context("ServiceAccount token")?;
        Ok(Files::from([(source.path.clone(), token.into_bytes())]))
    } else if let Some(source) = &projection.config_map {
        config_map(
            runner,
            &source.name,
            source.items.as_deref(),
            source.optional,
        )
        .await
    } else if let Some(source) = &projection.secret {
        secret(
            runner,
            &source.name,
            source.items.as_deref(),
            source.optional,
        )
        .await
    } else if let Some(source) = &projection.downward_api {
        let mut files = Files::new();
        for item in source.items.iter().flatten() {
            let field = item
                .field_ref
                .as_ref()
                .context("the node agent supports only fieldRef")?;
            let value = downward_api_field(&runner.pod, &field.field_path, runner)?;
            files.insert(item.path.clone(), value.into_bytes());
        }
        Ok(files)
    } else {
        bail!("the node agent does not support this kind of projection: {projection:?}")
    }
}

/// Requests a pod-bound token for the pod's ServiceAccount, so the process has exactly the chart's RBAC permissions.
async fn token(
    runner: &ContainerRunner,
    source: &ServiceAccountTokenProjection,
) -> anyhow::Result<String> {
    let pod = &runner.pod;
    let account = pod
        .spec
        .as_ref()
        .and_then(|spec| spec.service_account_name.clone());
    let account = account.unwrap_or_else(|| "default".to_owned());
    let accounts: Api<ServiceAccount> = runner.api();
    let request = TokenRequest {
        spec: Some(TokenRequestSpec {
            audiences: source.audience.clone().map(|audience| vec![audience]),
            expiration_seconds: Some(TOKEN_SECONDS),
            bound_object_ref: Some(BoundObjectReference {
                api_version: Some("v1".into()),
                kind: Some("Pod".into()),
                name: pod.metadata.name.clone(),
                uid: pod.metadata.uid.clone(),
            }),
            ..TokenRequestSpec::default()
        }),
        ..TokenRequest::default()
    };
    let response = accounts
        .create_token_request(&account, &PostParams::default(), &request)
        .await
        .with_context(|| format!("cannot request a token for {account}"))?;
    let token = response.status.and_then(|status| status.token);
    token.context("the API server issued no token")
}

async fn config_map(
    runner: &ContainerRunner,
    name: &str,
    items: Option<&[KeyToPath]>,
    optional: Option<bool>,
) -> anyhow::Result<Files> {
    let object = runner.api::<ConfigMap>().get_opt(name).await?;
    if object.is_none() && optional != Some(true) {
        bail!("ConfigMap {name} does not exist");
    }
    Ok(select(
        object.map(config_map_files).unwrap_or_default(),
        items,
    ))
}

fn config_map_files(map: ConfigMap) -> Files {
    let texts = map
        .data
        .into_iter()
        .flatten()
        .map(|(key, text)| (key, text.into_bytes()));
    let binary = map
        .binary_data
        .into_iter()
        .flatten()
        .map(|(key, bytes)| (key, bytes.0));
    texts.chain(binary).collect()
}

async fn secret(
    runner: &ContainerRunner,
    name: &str,
    items: Option<&[KeyToPath]>,
    optional: Option<bool>,
) -> anyhow::Result<Files> {
    let object = runner.api::<Secret>().get_opt(name).await?;
    if object.is_none() && optional != Some(true) {
        bail!("Secret {name} does not exist");
    }
    Ok(select(object.map(secret_files).unwrap_or_default(), items))
}

fn secret_files(secret: Secret) -> Files {
    secret
        .data
        .into_iter()
        .flatten()
        .map(|(key, bytes)| (key, bytes.0))
        .collect()
}

fn select(mut files: Files, items: Option<&[KeyToPath]>) -> Files {
    match items {
        None => files,
        Some(items) => items
            .iter()
            .filter_map(|item| Some((item.path.clone(), files.remove(&item.key)?)))
            .collect(),
    }
}

/// Keeps a ConfigMap or Secret volume up to date, as a kubelet does but with less delay.
fn keep_current(
    runner: &ContainerRunner,
    volume: &Volume,
    volume_dir: &Path,
) -> Option<AbortOnDropHandle<()>> {
    if let Some(source) = volume.config_map.clone() {
        let files = move |map| select(config_map_files(map), source.items.as_deref());
        return Some(watch_source::<ConfigMap>(
            runner,
            &source.name,
            volume_dir,
            files,
        ));
    }
    let source = volume.secret.clone()?;
    let files = move |secret| select(secret_files(secret), source.items.as_deref());
    Some(watch_source::<Secret>(
        runner,
        &source.secret_name.unwrap_or_default(),
        volume_dir,
        files,
    ))
}

fn watch_source<K>(
    runner: &ContainerRunner,
    name: &str,
    volume_dir: &Path,
    files: impl Fn(K) -> Files + Send + 'static,
) -> AbortOnDropHandle<()>
where
    K: kube::Resource<Scope = k8s_openapi::NamespaceResourceScope>
        + Clone
        + serde::de::DeserializeOwned
        + std::fmt::Debug
        + Send
        + 'static,
    K::DynamicType: Default,
{
    let (objects, volume_dir): (Api<K>, PathBuf) = (runner.api(), volume_dir.to_owned());
    let by_name = watcher::Config::default().fields(&format!("metadata.name={name}"));
    AbortOnDropHandle::new(tokio::spawn(async move {
        let mut objects = std::pin::pin!(changes(objects, by_name));
        while let Some(change) = objects.next().await {
            if let Change::Applied(object) = change
                && let Err(error) = replace_files(&volume_dir, &files(object))
            {
                tracing::error!("cannot refresh a volume: {error:#}");
            }
        }
    }))
}

/// The symlink to the current version's directory, and its temporary name during an update.
const DATA: &str = "..data";
const NEXT_DATA: &str = "..data_tmp";

/// Atomically replaces the files in a directory. Each version has its own subdirectory, one symlink points to the
/// current version, and the files are symlinks through it (Kubernetes, `pkg/volume/util/atomic_writer.go`). Does
/// nothing if the content is unchanged.
fn replace_files(dir: &Path, files: &Files) -> anyhow::Result<()> {
    std::fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
    let current_version = std::fs::read_link(dir.join(DATA)).ok();
    let unchanged =
        |version: &PathBuf| files_in(&dir.join(version)).is_ok_and(|stored| stored == *files);
    if files.is_empty() || current_version.as_ref().is_some_and(unchanged) {
        return Ok(());
    }
    let version = free_name(dir);
    write_version(dir, &version, files)
        .with_context(|| format!("cannot write {}", dir.display()))?;
    if let Some(current_version) = current_version {
        let old = dir.join(current_version);
        std::fs::remove_dir_all(&old)
            .with_context(|| format!("cannot remove {}", old.display()))?;
    }
    Ok(())
}

/// Returns an unused name for a version directory.
fn free_name(dir: &Path) -> PathBuf {
    let mut names = (1_u64..).map(|number| PathBuf::from(format!("..{number}")));
    names
        .find(|name| !dir.join(name).exists())
        .unwrap_or_default()
}

fn write_version(dir: &Path, version: &Path, files: &Files) -> std::io::Result<()> {
    for (name, content) in files {
        let path = dir.join(version).join(name);
        std::fs::create_dir_all(path.parent().unwrap_or(dir))?;
        std::fs::write(&path, content)?;
    }
    let _ = std::fs::remove_file(dir.join(NEXT_DATA));
    symlink(version, dir.join(NEXT_DATA))?;
    std::fs::rename(dir.join(NEXT_DATA), dir.join(DATA))?;
    for name in files.keys().filter_map(|name| name.split('/').next()) {
        if !dir.join(name).is_symlink() {
            symlink(Path::new(DATA).join(name), dir.join(name))?;
        }
    }
    Ok(())
}

/// Reads every file under a directory, keyed by relative path.
fn files_in(dir: &Path) -> std::io::Result<Files> {
    let mut files = Files::new();
    let mut pending_dirs = vec![dir.to_owned()];
    while let Some(next) = pending_dirs.pop() {
        for entry in std::fs::read_dir(next)? {
            let path = entry?.path();
            if path.is_dir() {
                pending_dirs.push(path);
            } else {
                let name = path
                    .strip_prefix(dir)
                    .unwrap_or(&path)
                    .to_string_lossy()
                    .into_owned();
                files.insert(name, std::fs::read(&path)?);
            }
        }
    }
    Ok(files)
}

#[cfg(test)]
mod tests;
