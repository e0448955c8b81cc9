//! The step that a hold is waiting for, with any method.

use jiff::Timestamp;

use super::awaited::Awaited;
use super::situation::Workload;
use super::{detach, restart, scale};
use crate::policy::Mode;
use crate::view::PodView;

/// Returns what the pod's hold is waiting for. `is_requested` is false until a client requests the pod's eviction.
pub fn awaited<'a>(
    workload: &Workload<'a>,
    victim: &PodView,
    mode: Mode,
    is_requested: bool,
    now: Timestamp,
) -> Awaited<'a> {
    match mode {
        Mode::Restart => restart::awaited(workload, victim, now),
        Mode::Scale => scale::awaited(workload, victim, now),
        Mode::Detach => detach::awaited(workload, victim, is_requested, now),
    }
}
