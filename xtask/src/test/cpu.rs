//! Measures the CPU use of a step and of the machine. The fields of the files in `/proc` are described in `proc(5)`.

use std::collections::{BTreeMap, VecDeque};
use std::process::Child;
use std::time::{Duration, Instant};

use super::schedule::Capacity;

/// The unit of the times in `/proc`. `USER_HZ` is 100 on x86 and Arm.
const TICK: Duration = Duration::from_millis(10);

/// How often a step is checked for its exit.
const EXIT_POLL: Duration = Duration::from_millis(100);

/// How often the times of a step's processes are added up.
const SAMPLE_PERIOD: Duration = Duration::from_secs(2);

/// The period over which the machine's CPU use is measured. A control plane takes about this long to start.
const WINDOW: Duration = Duration::from_secs(10);

/// The machine's CPU use, in percent, above which no further suite starts.
const BUSY_PERCENT: u64 = 75;

/// The contents of `/proc/PID/stat`.
#[derive(Debug, PartialEq, Eq)]
struct Stat {
    has_exited: bool,
    parent: u32,
    /// The process's own time, and that of the children that it has waited for.
    ticks: u32,
}

impl Stat {
    fn read(pid: u32) -> Option<Self> {
        Self::parse(&std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?)
    }

    fn parse(text: &str) -> Option<Self> {
        // The program's name can contain spaces and parentheses.
        let fields: Vec<&str> = text.rsplit_once(") ")?.1.split(' ').collect();
        let ticks = fields
            .get(11..15)?
            .iter()
            .map(|field| field.parse::<u32>().ok())
            .sum::<Option<u32>>()?;
        Some(Self {
            has_exited: fields[0] == "Z",
            parent: fields[1].parse().ok()?,
            ticks,
        })
    }
}

/// Blocks until the child exits, and returns the CPU time of the child and its descendants. The caller must then wait
/// for the child.
///
/// The kernel adds a process's time to its parent's only if the parent waits for it. A suite does not wait for its
/// shared control plane, so the descendants are sampled. Their last two seconds can be missing.
pub(super) fn measure_until_exit(child: &Child) -> Duration {
    let (mut ticks, mut sampled_at) = (0, Instant::now());
    while let Some(stat) = Stat::read(child.id()) {
        ticks = ticks.max(stat.ticks);
        if stat.has_exited {
            break;
        }
        if sampled_at.elapsed() >= SAMPLE_PERIOD {
            (ticks, sampled_at) = (
                ticks.max(tree_ticks(&all_processes(), child.id())),
                Instant::now(),
            );
        }
        std::thread::sleep(EXIT_POLL);
    }
    TICK * ticks
}

fn all_processes() -> BTreeMap<u32, Stat> {
    let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    pids.filter_map(|pid| Some((pid, Stat::read(pid)?)))
        .collect()
}

fn tree_ticks(processes: &BTreeMap<u32, Stat>, root: u32) -> u32 {
    let children = processes.iter().filter(|(_, stat)| stat.parent == root);
    let own = processes.get(&root).map_or(0, |stat| stat.ticks);
    own + children
        .map(|(pid, _)| tree_ticks(processes, *pid))
        .sum::<u32>()
}

/// The machine's CPU time since it started, in ticks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct MachineTicks {
    /// Excludes processes with a low priority, because they yield to the suites.
    busy: u64,
    total: u64,
}

impl MachineTicks {
    /// Parses `/proc/stat`.
    fn parse(text: &str) -> Option<Self> {
        let fields = text.lines().next()?.split_whitespace().skip(1).take(8);
        let fields: Vec<u64> = fields
            .map(|field| field.parse().ok())
            .collect::<Option<_>>()?;
        let [_user, nice, _system, idle, iowait, ..] = fields[..] else {
            return None;
        };
        let total = fields.iter().sum();
        Some(Self {
            busy: total - nice - idle - iowait,
            total,
        })
    }
}

/// Measures the machine's CPU use since the last step started, over at most [`WINDOW`].
#[derive(Default)]
pub(super) struct Meter {
    samples: VecDeque<(Instant, MachineTicks)>,
}

impl Meter {
    fn is_available_at(&mut self, now: Instant, ticks: MachineTicks) -> bool {
        self.samples.push_back((now, ticks));
        while self
            .samples
            .get(1)
            .is_some_and(|(time, _)| now - *time >= WINDOW)
        {
            self.samples.pop_front();
        }
        let (since, earlier) = self.samples[0];
        let (busy, total) = (
            ticks.busy.saturating_sub(earlier.busy),
            ticks.total.saturating_sub(earlier.total),
        );
        now - since >= WINDOW && busy * 100 < total * BUSY_PERCENT
    }
}

impl Capacity for Meter {
    fn is_available(&mut self) -> bool {
        let ticks = std::fs::read_to_string("/proc/stat")
            .ok()
            .and_then(|text| MachineTicks::parse(&text));
        ticks.is_some_and(|ticks| self.is_available_at(Instant::now(), ticks))
    }

    fn job_started(&mut self) {
        self.samples.clear();
    }
}

#[cfg(test)]
mod tests;
