//! Reads a container, and reduces its command line to the flags of autoscalers and to references to Services and
//! ConfigMaps.

use serde::Deserialize;

use super::data_directory::{self, DataMount, Mount};
use super::{
    Container, ContainerResources, ContainerRole, Lifecycle, Port, Present, RestartRule,
    SecurityContext, role,
};
use crate::autoscaler_flags::{CommandLine, EnvVar};
use crate::service_references::config_maps::EnvSource;
use crate::{ConfigMapUse, ServiceDigest, or_default, service_references};

/// A container as it appears in the input.
#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default")])]
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct FullContainer {
    #[serde_with(skip_apply)]
    name: String,
    resources: ContainerResources,
    ports: Vec<Port>,
    restart_policy: String,
    restart_policy_rules: Vec<RestartRule>,
    image: Option<String>,
    /// Only a snapshot has it, instead of the image.
    role: Option<ContainerRole>,
    /// Only a snapshot has this field and the next, instead of the mounts.
    data_volume: Option<String>,
    data_mounts: Option<Vec<DataMount>>,
    volume_mounts: Vec<Option<Mount>>,
    command: Vec<Option<String>>,
    args: Vec<Option<String>>,
    env: Vec<Option<EnvVar>>,
    env_from: Vec<Option<EnvSource>>,
    lifecycle: Lifecycle,
    readiness_probe: Option<Present>,
    #[serde_with(skip_apply)]
    #[serde(default, deserialize_with = "super::security::unless_empty")]
    security_context: Option<Box<SecurityContext>>,
}

impl FullContainer {
    fn command_line(&self) -> CommandLine<'_> {
        CommandLine {
            name: &self.name,
            image: self.image.as_deref(),
            command: &self.command,
            args: &self.args,
            env: &self.env,
        }
    }

    fn services(&self) -> Vec<ServiceDigest> {
        let variables = self.env.iter().flatten().filter_map(EnvVar::literal);
        let arguments = self.command.iter().chain(&self.args).flatten();
        service_references::find(variables, arguments.map(String::as_str))
    }

    fn config_maps(&self) -> Vec<ConfigMapUse> {
        let whole_maps = self
            .env_from
            .iter()
            .flatten()
            .filter_map(EnvSource::config_map);
        let single_keys = self.env.iter().flatten().filter_map(EnvVar::config_map);
        whole_maps.chain(single_keys).collect()
    }

    fn infer_role(&self) -> Option<ContainerRole> {
        let image = self.image.as_deref().unwrap_or_default();
        let ports = self.ports.iter().map(|port| port.container_port);
        ContainerRole::of_container(&self.name, image, ports)
    }

    fn data_volume(&self) -> Option<&str> {
        if self.data_volume.is_some() {
            return self.data_volume.as_deref();
        }

        let server = role::server(self.image.as_deref()?)?;
        let mut variables = self.env.iter().flatten().filter_map(EnvVar::literal);
        let pgdata = variables.find(|(name, _)| *name == "PGDATA");
        data_directory::volume(server, pgdata.map(|(_, value)| value), &self.volume_mounts)
    }
}

impl From<FullContainer> for Container {
    fn from(full: FullContainer) -> Self {
        let (image, args) = full.command_line().autoscaler().unwrap_or_default();
        let role = full.role.or_else(|| full.infer_role());

        Self {
            image,
            args,
            services: full.services(),
            config_maps: full.config_maps(),
            role,
            data_volume: full.data_volume().unwrap_or_default().to_owned(),
            data_mounts: full
                .data_mounts
                .unwrap_or_else(|| data_directory::data_mounts(role, &full.volume_mounts)),
            volume_mounts: full.volume_mounts,
            name: full.name,
            resources: full.resources,
            ports: full.ports,
            restart_policy: full.restart_policy,
            restart_policy_rules: full.restart_policy_rules,
            lifecycle: full.lifecycle,
            readiness_probe: full.readiness_probe,
            security_context: full.security_context,
        }
    }
}
