//! The `probe` section.

use std::time::Duration;

use serde::Deserialize;

use super::duration;

/// The minimum interval. Detecting a hung webhook takes the full webhook timeout (3s by default).
const MIN_INTERVAL: Duration = Duration::from_secs(5);

/// The maximum interval. The chart's alert treats a result as stale after 15 minutes.
const MAX_INTERVAL: Duration = Duration::from_mins(10);

/// Settings for the leader's self-probe.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Probe {
    pub enabled: bool,
    #[serde(deserialize_with = "duration")]
    pub interval: Duration,
}

impl Default for Probe {
    fn default() -> Self {
        Self {
            enabled: true,
            interval: Duration::from_mins(1),
        }
    }
}

impl Probe {
    /// Validates the section. The error is the invalid key and the problem.
    pub(super) fn check(&self) -> Result<(), (&'static str, String)> {
        if (MIN_INTERVAL..=MAX_INTERVAL).contains(&self.interval) {
            return Ok(());
        }
        Err(("probe.interval", "must be from 5s to 10m".to_owned()))
    }
}
