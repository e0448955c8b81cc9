//! The `evictionHold.doom` section: signals that a node is about to be removed.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::time::Duration;

use belay_holds::node_removal::Signals;
use jiff::SignedDuration;
use serde::Deserialize;

use super::{duration, optional_duration, to_signed};

/// The maximum `signalStability`. A drain would be over after this time.
const MAX_STABILITY: Duration = Duration::from_mins(10);

/// The maximum notice period, which equals the maximum `readinessDeadlineSeconds`.
const MAX_NOTICE: Duration = Duration::from_hours(24);

/// Node removal signals.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct NodeRemovalConfig {
    /// How long a signal must be continuously present before it starts a handover.
    #[serde(deserialize_with = "duration")]
    pub signal_stability: Duration,
    /// If true, transient signals also start Scale handovers.
    pub soft_signals: bool,
    /// Taints that signal removal, in addition to the built-in ones.
    pub taints: Vec<Taint>,
    /// Node condition types that signal removal while they are true.
    pub conditions: Vec<String>,
}

/// A taint that signals that a node is about to be removed.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Taint {
    pub key: String,
    /// How long an eviction can be held after the taint is observed. Set for nodes that terminate without waiting.
    #[serde(default, deserialize_with = "optional_duration")]
    pub notice: Option<Duration>,
}

impl Default for NodeRemovalConfig {
    fn default() -> Self {
        let rules = belay_holds::handover::HandoverRules::default();
        Self {
            signal_stability: rules.signal_stability.unsigned_abs(),
            soft_signals: rules.soft_signals,
            taints: Vec::new(),
            conditions: Vec::new(),
        }
    }
}

impl NodeRemovalConfig {
    /// Validates the section. The error is the invalid key and the problem.
    pub(super) fn check(&self) -> Result<(), (&'static str, String)> {
        if !(Duration::from_secs(1)..=MAX_STABILITY).contains(&self.signal_stability) {
            let problem = "must be from 1s to 10m: a shorter time would react to transient signals, and a drain does \
                           not wait longer";
            return Err(("evictionHold.doom.signalStability", problem.to_owned()));
        }

        self.check_taints()
            .map_err(|problem| ("evictionHold.doom.taints", problem))?;
        self.check_conditions()
            .map_err(|problem| ("evictionHold.doom.conditions", problem))
    }

    fn check_taints(&self) -> Result<(), String> {
        let mut seen = BTreeSet::new();
        for Taint { key, notice } in &self.taints {
            if !is_bare_name(key) {
                return Err(format!(
                    "{key:?} is not a valid taint key: use only the key, without value and effect"
                ));
            }
            if !seen.insert(key) {
                return Err(format!("{key} is listed twice"));
            }
            if let Some(notice) = notice
                && !(Duration::from_secs(1)..=MAX_NOTICE).contains(notice)
            {
                return Err(format!(
                    "the notice of {key} must be from 1s to 24h; omit it if the node is not removed until it is drained"
                ));
            }
        }
        Ok(())
    }

    fn check_conditions(&self) -> Result<(), String> {
        let mut seen = BTreeSet::new();
        for condition_type in &self.conditions {
            if condition_type == "Ready" {
                return Err("Ready is true on every healthy node; use a condition that is true only when a node is \
                            about to be removed"
                    .to_owned());
            }
            if !is_bare_name(condition_type) {
                return Err(format!(
                    "{condition_type:?} is not a valid condition type: use only the type, without its status"
                ));
            }
            if !seen.insert(condition_type) {
                return Err(format!("{condition_type} is listed twice"));
            }
        }
        Ok(())
    }

    /// Returns the configured signals, which add to the built-in ones.
    pub fn signals(&self) -> Signals {
        let taints = self
            .taints
            .iter()
            .map(|taint| (taint.key.clone(), taint.notice.map(to_signed)));
        Signals {
            taints: taints.collect(),
            conditions: self.conditions.clone(),
        }
    }

    /// Returns `signalStability` as a signed duration.
    pub fn stability(&self) -> SignedDuration {
        to_signed(self.signal_stability)
    }
}

/// Returns whether `text` is a taint key or condition type alone, without a value, an effect or a status.
fn is_bare_name(text: &str) -> bool {
    let is_separator = |letter: char| letter.is_whitespace() || "=:".contains(letter);
    !text.is_empty() && !text.contains(is_separator)
}
