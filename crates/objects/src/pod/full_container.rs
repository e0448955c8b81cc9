//! Reads a container, and reduces its command line to the flags of autoscalers and to references to Services and
//! ConfigMaps.

use serde::Deserialize;

use super::{
    Container, ContainerResources, ContainerRole, Lifecycle, Port, Present, RestartRule,
    SecurityContext,
};
use crate::autoscaler_flags::{CommandLine, EnvVar};
use crate::service_references::config_maps::EnvSource;
use crate::{or_default, service_references};

/// A container as it appears in the input.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct FullContainer {
    name: String,
    #[serde(default, deserialize_with = "or_default")]
    resources: ContainerResources,
    #[serde(default, deserialize_with = "or_default")]
    ports: Vec<Port>,
    #[serde(default, deserialize_with = "or_default")]
    restart_policy: String,
    #[serde(default, deserialize_with = "or_default")]
    restart_policy_rules: Vec<RestartRule>,
    #[serde(default)]
    image: Option<String>,
    /// Only a snapshot has it, instead of the image.
    #[serde(default)]
    role: Option<ContainerRole>,
    #[serde(default, deserialize_with = "or_default")]
    command: Vec<Option<String>>,
    #[serde(default, deserialize_with = "or_default")]
    args: Vec<Option<String>>,
    #[serde(default, deserialize_with = "or_default")]
    env: Vec<Option<EnvVar>>,
    #[serde(default, deserialize_with = "or_default")]
    env_from: Vec<Option<EnvSource>>,
    #[serde(default, deserialize_with = "or_default")]
    lifecycle: Lifecycle,
    #[serde(default)]
    readiness_probe: Option<Present>,
    #[serde(default, deserialize_with = "super::security::unless_empty")]
    security_context: Option<Box<SecurityContext>>,
}

impl From<FullContainer> for Container {
    fn from(full: FullContainer) -> Self {
        let command_line = CommandLine {
            name: &full.name,
            image: full.image.as_deref(),
            command: &full.command,
            args: &full.args,
            env: &full.env,
        };
        let (image, args) = command_line.autoscaler().unwrap_or_default();
        let services = service_references::find(
            full.env.iter().flatten().filter_map(EnvVar::literal),
            full.command
                .iter()
                .chain(&full.args)
                .flatten()
                .map(String::as_str),
        );
        let sources = full.env_from.iter().flatten();
        let config_maps = sources
            .filter_map(EnvSource::config_map)
            .chain(full.env.iter().flatten().filter_map(EnvVar::config_map))
            .collect();
        let role = full.role.or_else(|| {
            let ports = full.ports.iter().map(|port| port.container_port);
            ContainerRole::of_container(
                &full.name,
                full.image.as_deref().unwrap_or_default(),
                ports,
            )
        });
        let FullContainer {
            name,
            resources,
            ports,
            restart_policy,
            restart_policy_rules,
            lifecycle,
            readiness_probe,
            security_context,
            ..
        } = full;
        Self {
            name,
            resources,
            ports,
            restart_policy,
            restart_policy_rules,
            image,
            args,
            role,
            services,
            config_maps,
            lifecycle,
            readiness_probe,
            security_context,
        }
    }
}
