//! Fixtures for the tests of this and other crates.

pub use belay_config::testing::{REQUIRED_KEYS, config, config_with_rules, rules};
use belay_holds::view::surge::SurgeRecord;
use jiff::Timestamp;

/// Returns a surge from three replicas to four for the Deployment with UID `d`. `original` is the value to restore.
pub fn surge(original: Option<i32>) -> SurgeRecord {
    SurgeRecord {
        workload: "d".into(),
        original,
        base: 3,
        floor: 3,
        surge: 1,
        awaited: Vec::new(),
        released: Vec::new(),
        since: Timestamp::UNIX_EPOCH,
        renewed: false,
        revision: None,
    }
}
