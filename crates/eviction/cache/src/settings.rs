//! The current reloadable settings, in the form that decisions read, and the task that reloads them from the
//! configuration file.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use belay_holds::handover::HandoverRules;
use belay_holds::hold::Rules;
use belay_holds::node_removal::Signals;
use jiff::{SignedDuration, Timestamp};
use tokio_util::sync::CancellationToken;

use crate::index::DefaultScope;
use belay_config::{Config, DefaultPolicy};

/// How often the file is read. The kubelet can take a minute or more to update a mounted ConfigMap, so polling faster
/// gains little. Comparing contents also detects changes that file notifications miss.
const POLL: Duration = Duration::from_secs(5);

/// The settings that can change while Belay runs.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Whether the eviction hold is enabled.
    pub hold_enabled: bool,
    /// Whether a pod that can run only on its node waits for the node's other holds. This requires the eviction hold,
    /// whose watches show which workloads have opted out.
    pub pinned_pods_last: bool,
    /// The settings for eviction decisions.
    pub rules: Rules,
    /// The namespace that Belay runs in.
    pub own_namespace: String,
    /// The cluster-wide default policy.
    pub default_policy: DefaultPolicy,
    /// The settings for the handover controller.
    pub handovers: HandoverRules,
    /// Node removal signals in addition to the built-in ones.
    pub signals: Signals,
    /// Whether nodes are ranked, so that busy rules are not the only writer of deletion costs. Fixed at startup, as
    /// ranking is. Otherwise a leader that is about to be replaced would remove the costs that it writes itself.
    pub costs_are_ranked: bool,
}

impl Settings {
    /// Derives the settings from a configuration, for Belay running in `own_namespace`.
    pub fn from_config(config: &Config, own_namespace: &str) -> Self {
        let history_ttl = SignedDuration::try_from(config.eviction_hold.history_ttl)
            .unwrap_or(SignedDuration::MAX);
        let node_removal = &config.eviction_hold.doom;

        Self {
            hold_enabled: config.eviction_hold.enabled,
            pinned_pods_last: config.eviction_hold.enabled && config.eviction_hold.pinned_pods_last,
            rules: config.rules(own_namespace),
            own_namespace: own_namespace.to_owned(),
            default_policy: config.default_policy(),
            handovers: HandoverRules {
                history_ttl,
                abandon_after: config.eviction_hold.scale.abandon_after(),
                signal_stability: node_removal.stability(),
                soft_signals: node_removal.soft_signals,
            },
            signals: node_removal.signals(),
            costs_are_ranked: config.deletion_cost.enabled,
        }
    }

    /// Returns what a query needs to apply the default policy's rules, unless Belay holds nothing in the namespace.
    pub fn default_scope(
        &self,
        namespace: &str,
        assumes_drain: bool,
        now: Timestamp,
    ) -> Option<DefaultScope<'_>> {
        let can_hold = self.hold_enabled && !self.rules.excludes(namespace);
        can_hold.then_some(DefaultScope {
            policy: &self.default_policy,
            assumes_drain,
            now,
        })
    }
}

/// Reloads the file whenever its configuration changes, and then calls `changed`. Runs until `stop`. If the file is
/// unreadable or invalid, the old settings remain. The error is logged once, and again if it changes.
pub async fn reload_on_change(
    path: PathBuf,
    mut current: Config,
    own_namespace: String,
    settings: Arc<ArcSwap<Settings>>,
    changed: impl Fn(),
    stop: CancellationToken,
) {
    let mut reported_error: Option<String> = None;
    // The last contents read. Unchanged contents need no parsing and no compiling of expressions.
    let mut last_text: Option<String> = None;

    loop {
        tokio::select! {
            () = tokio::time::sleep(POLL) => {}
            () = stop.cancelled() => return,
        }

        let read = Config::read(&path);
        if let Ok(text) = &read
            && last_text.as_ref() == Some(text)
        {
            continue;
        }
        last_text = read.as_ref().ok().cloned();

        match read.and_then(|text| Config::parse(&path, &text)) {
            Ok(config) if config == current => reported_error = None,
            Ok(config) => {
                let reloaded = Settings {
                    costs_are_ranked: settings.load().costs_are_ranked,
                    ..Settings::from_config(&config, &own_namespace)
                };
                settings.store(Arc::new(reloaded));
                changed();

                log_reload(&current, &config);
                current = config;
                reported_error = None;
            }
            Err(error) => {
                let error = error.to_string();
                if reported_error.as_ref() != Some(&error) {
                    tracing::error!(
                        %error,
                        "failed to reload the configuration; keeping the previous configuration until you fix the error"
                    );
                }
                reported_error = Some(error);
            }
        }
    }
}

/// Logs a reload, with a warning if some of its changes need a restart.
fn log_reload(previous: &Config, new: &Config) {
    let in_effect = Config {
        scope: new.scope.clone(),
        eviction_hold: new.eviction_hold.clone(),
        ..previous.clone()
    };

    if in_effect == *new {
        tracing::info!("configuration reloaded");
    } else {
        tracing::warn!(
            "configuration reloaded; changes outside evictionHold take effect when this pod restarts (`helm upgrade` \
             restarts it; after a manual edit, run `kubectl rollout restart`)"
        );
    }
}

#[cfg(test)]
mod tests;
