//! Measures the webhook's time to readiness and its memory use afterwards.

use std::time::{Duration, Instant};

use anyhow::ensure;

use crate::api::FakeApiServer;
use crate::cluster::Size;
use crate::memory::resident;
use crate::table::{Table, Times, millis};

const SIZE: Size = Size { pods: 10_000 };

/// Limited to keep the benchmark short.
const REPETITIONS: usize = 5;

/// The memory used for the initial lists is freed within this time. Meanwhile the process is probed, as by a kubelet.
const IDLE_AFTER: Duration = Duration::from_secs(1);

pub(crate) fn measure(table: &mut Table) -> anyhow::Result<()> {
    let api = FakeApiServer::start(SIZE)?;
    let starts = (0..REPETITIONS)
        .map(|_| start(&api))
        .collect::<anyhow::Result<Vec<_>>>()?;
    let median = |figure: fn(&Start) -> f64| {
        Times::from(starts.iter().map(figure).collect::<Vec<_>>()).percentile(50)
    };
    let readiness_label = format!(
        "time to readiness with {} pods, median of {REPETITIONS}",
        SIZE.pods
    );
    table.at_most(&readiness_label, median(|start| start.millis), 2000.0, "ms");
    let memory_label = format!(
        "webhook memory with {} pods, 1 s after readiness",
        SIZE.pods
    );
    table.at_most(&memory_label, median(|start| start.resident), 64.0, "MiB");
    table.note(
        "peak webhook memory during startup",
        format!("{:.2} MiB", median(|start| start.peak)),
    );
    Ok(())
}

/// The measurements of one startup.
struct Start {
    /// The time from process start to readiness.
    millis: f64,
    /// Resident memory when idle, in MiB.
    resident: f64,
    /// Peak resident memory, in MiB.
    peak: f64,
}

fn start(api: &FakeApiServer) -> anyhow::Result<Start> {
    let started = Instant::now();
    let webhook = api.start_webhook()?;
    let millis = millis(started.elapsed());
    let ready = Instant::now();
    while ready.elapsed() < IDLE_AFTER {
        std::thread::sleep(IDLE_AFTER / 20);
        ensure!(webhook.is_ready(), "the webhook is no longer ready");
    }
    let process = webhook.process.id();
    Ok(Start {
        millis,
        resident: resident(process, "VmRSS:"),
        peak: resident(process, "VmHWM:"),
    })
}
