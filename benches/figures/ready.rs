//! How soon the program is ready, and how much memory it holds then.

use std::time::{Duration, Instant};

use anyhow::ensure;

use crate::api::Api;
use crate::cluster::Size;
use crate::memory::resident;
use crate::table::{Table, Times, millis};

const SIZE: Size = Size { pods: 10_000 };

/// As often as is quick.
const TIMES: usize = 5;

/// What the lists needed is given back by then, while the process is asked now and then, as by a kubelet.
const AT_REST_AFTER: Duration = Duration::from_secs(1);

pub(crate) fn measure(table: &mut Table) -> anyhow::Result<()> {
    let api = Api::start(SIZE)?;
    let starts = (0..TIMES).map(|_| start(&api)).collect::<anyhow::Result<Vec<_>>>()?;
    let of = |figure: fn(&Start) -> f64| Times::from(starts.iter().map(figure).collect::<Vec<_>>()).percentile(50);
    let what = format!("ready after start with {} pods, median of {TIMES}", SIZE.pods);
    table.at_most(&what, of(|start| start.millis), 2000.0, "ms");
    let what = format!("memory of the webhook with {} pods, a second later", SIZE.pods);
    table.at_most(&what, of(|start| start.resident), 64.0, "MiB");
    table.note("most memory of the webhook while it started", format!("{:.2} MiB", of(|start| start.most)));
    Ok(())
}

/// How a start went.
struct Start {
    /// From the start of the process until it says that it is ready.
    millis: f64,
    /// Its memory when it was at rest, in MiB.
    resident: f64,
    /// The most that it ever was, in MiB.
    most: f64,
}

fn start(api: &Api) -> anyhow::Result<Start> {
    let started = Instant::now();
    let webhook = api.start_webhook()?;
    let millis = millis(started.elapsed());
    let ready = Instant::now();
    while ready.elapsed() < AT_REST_AFTER {
        std::thread::sleep(AT_REST_AFTER / 20);
        ensure!(webhook.is_ready(), "the webhook was ready, and is not any more");
    }
    let process = webhook.process.id();
    Ok(Start { millis, resident: resident(process, "VmRSS:"), most: resident(process, "VmHWM:") })
}
