//! Measures the webhook's time to readiness and its memory use afterwards.

use std::time::{Duration, Instant};

use anyhow::ensure;

use crate::api::Api;
use crate::cluster::Size;
use crate::memory::resident;
use crate::table::{Table, Times, millis};

const SIZE: Size = Size { pods: 10_000 };

/// Limited to keep the benchmark short.
const TIMES: usize = 5;

/// The memory used for the initial lists is freed within this time. Meanwhile the process is probed, as by a kubelet.
const AT_REST_AFTER: Duration = Duration::from_secs(1);

pub(crate) fn measure(table: &mut Table) -> anyhow::Result<()> {
    let api = Api::start(SIZE)?;
    let starts = (0..TIMES).map(|_| start(&api)).collect::<anyhow::Result<Vec<_>>>()?;
    let of = |figure: fn(&Start) -> f64| Times::from(starts.iter().map(figure).collect::<Vec<_>>()).percentile(50);
    let what = format!("time to readiness with {} pods, median of {TIMES}", SIZE.pods);
    table.at_most(&what, of(|start| start.millis), 2000.0, "ms");
    let what = format!("webhook memory with {} pods, 1 s after readiness", SIZE.pods);
    table.at_most(&what, of(|start| start.resident), 64.0, "MiB");
    table.note("peak webhook memory during startup", format!("{:.2} MiB", of(|start| start.most)));
    Ok(())
}

/// The measurements of one startup.
struct Start {
    /// The time from process start to readiness.
    millis: f64,
    /// Resident memory when idle, in MiB.
    resident: f64,
    /// Peak resident memory, in MiB.
    most: f64,
}

fn start(api: &Api) -> anyhow::Result<Start> {
    let started = Instant::now();
    let webhook = api.start_webhook()?;
    let millis = millis(started.elapsed());
    let ready = Instant::now();
    while ready.elapsed() < AT_REST_AFTER {
        std::thread::sleep(AT_REST_AFTER / 20);
        ensure!(webhook.is_ready(), "the webhook is no longer ready");
    }
    let process = webhook.process.id();
    Ok(Start { millis, resident: resident(process, "VmRSS:"), most: resident(process, "VmHWM:") })
}
