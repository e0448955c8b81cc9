//! Reads a `preStop` hook, and retains only whether and how long it sleeps.

use belay_core::pre_stop;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use crate::{is_default, or_default};

/// `lifecycle` of a container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Lifecycle {
    #[serde(default, skip_serializing_if = "is_default")]
    pub pre_stop: Option<Hook>,
}

impl Lifecycle {
    /// Returns how the container stops. `serves` is whether it has a port or a readiness probe.
    pub(crate) fn stop(&self, serves: bool) -> pre_stop::Container {
        match self.pre_stop {
            Some(Hook {
                sleeps: Some(sleeps),
                ..
            }) => pre_stop::Container { serves, sleeps },
            // Such a snapshot also omits probes or ports, so the hook is the best evidence that the container serves.
            Some(Hook { sleeps: None, .. }) => pre_stop::Container {
                serves: true,
                sleeps: true,
            },
            None => pre_stop::Container {
                serves,
                sleeps: false,
            },
        }
    }
}

/// A `preStop` hook.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", from = "FullHook")]
pub struct Hook {
    /// `None` in the snapshots of versions 0.2 and 0.3, which record only that the hook exists.
    #[serde(skip_serializing_if = "is_default")]
    pub sleeps: Option<bool>,
    /// `None` if the hook declares no duration, and in the snapshots of versions up to 0.5.
    #[serde(skip_serializing_if = "is_default")]
    pub sleep_seconds: Option<u32>,
}

/// A hook as it appears in the API or in a snapshot.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct FullHook {
    sleeps: Option<bool>,
    sleep_seconds: Option<u32>,
    sleep: Option<Sleep>,
    exec: Option<Exec>,
    http_get: Option<IgnoredAny>,
    tcp_socket: Option<IgnoredAny>,
}

#[derive(Deserialize)]
struct Sleep {
    seconds: Option<i64>,
}

#[derive(Deserialize)]
struct Exec {
    #[serde(default, deserialize_with = "or_default")]
    command: Vec<Option<String>>,
}

impl From<FullHook> for Hook {
    fn from(
        FullHook {
            sleeps,
            sleep_seconds,
            sleep,
            exec,
            http_get,
            tcp_socket,
        }: FullHook,
    ) -> Self {
        let has_action =
            sleep.is_some() || exec.is_some() || http_get.is_some() || tcp_socket.is_some();
        let command = exec
            .iter()
            .flat_map(|exec| &exec.command)
            .flatten()
            .map(String::as_str);
        let declared = sleep.and_then(|sleep| sleep.seconds);
        let derived = has_action.then(|| pre_stop::sleeps(declared, command.clone()));
        Self {
            sleeps: derived.or(sleeps),
            sleep_seconds: pre_stop::sleep_seconds(declared, command).or(sleep_seconds),
        }
    }
}
