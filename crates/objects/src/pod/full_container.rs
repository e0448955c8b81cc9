//! Reads a container, and retains only the flags of autoscalers from its command line.

use serde::Deserialize;

use super::{Container, ContainerResources, Lifecycle, Port, Present, RestartRule, SecurityContext};
use crate::autoscaler_flags::{CommandLine, EnvFlag};
use crate::or_default;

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
    #[serde(default, deserialize_with = "or_default")]
    command: Vec<Option<String>>,
    #[serde(default, deserialize_with = "or_default")]
    args: Vec<Option<String>>,
    #[serde(default, deserialize_with = "or_default")]
    env: Vec<Option<EnvFlag>>,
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
            lifecycle,
            readiness_probe,
            security_context,
        }
    }
}
