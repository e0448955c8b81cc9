//! Reads a `preStop` hook, and retains only whether and how long it sleeps.

use belay_kube_rules::pre_stop;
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
        let Some(hook) = self.pre_stop else {
            return pre_stop::Container {
                serves,
                sleeps: false,
            };
        };

        match hook.sleeps {
            Some(sleeps) => pre_stop::Container { serves, sleeps },
            // Snapshots of versions 0.2 and 0.3 also omit probes or ports, so the hook is the best evidence that the
            // container serves.
            None => pre_stop::Container {
                serves: true,
                sleeps: true,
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
    fn from(full: FullHook) -> Self {
        let has_action = full.sleep.is_some()
            || full.exec.is_some()
            || full.http_get.is_some()
            || full.tcp_socket.is_some();
        let declared_seconds = full.sleep.and_then(|sleep| sleep.seconds);
        let command = full
            .exec
            .iter()
            .flat_map(|exec| &exec.command)
            .flatten()
            .map(String::as_str);

        // A hook in a snapshot has no action, only the results.
        let sleeps = if has_action {
            Some(pre_stop::sleeps(declared_seconds, command.clone()))
        } else {
            full.sleeps
        };
        let sleep_seconds =
            pre_stop::sleep_seconds(declared_seconds, command).or(full.sleep_seconds);

        Self {
            sleeps,
            sleep_seconds,
        }
    }
}
