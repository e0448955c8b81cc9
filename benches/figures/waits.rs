//! Compares request latency during a pod re-list with idle latency. The real `belay webhook` is used, and its pod watch
//! is repeatedly expired.

use anyhow::ensure;
use belay_webhook::{BINDINGS_PATH, EVICTION_PATH};

use crate::api::FakeApiServer;
use crate::cluster::Size;
use crate::h2load::{RATE, Target, wait_turns};
use crate::reviews;
use crate::table::{Table, Times, Turns};

const SIZE: Size = Size { pods: 50_000 };

/// Each round takes several seconds.
const TURNS: usize = 9;

/// The length of the idle phase, in rounds. It roughly matches a list, because more samples give a slower tail.
const IDLE_TURNS: u32 = 4;

pub(crate) fn measure(table: &mut Table) -> anyhow::Result<()> {
    let api = FakeApiServer::start(SIZE)?;
    let mut webhook = api.start_webhook()?;
    let port = webhook.port;
    let eviction = Target {
        port,
        path: EVICTION_PATH,
        body: api.folder.write("eviction", reviews::eviction())?,
    };
    let bind = Target {
        port,
        path: BINDINGS_PATH,
        body: api.folder.write("binding", reviews::binding(SIZE))?,
    };
    let mut relist_seconds = Vec::new();
    for (what, target, expected_field) in [
        ("hold an eviction", &eviction, "status"),
        ("patch a binding", &bind, "patch"),
    ] {
        let mut turns = Vec::new();
        for _ in 0..TURNS {
            let (samples, (idle_span, relist_span)) =
                target.at_rate_while(|| Ok((wait_turns(IDLE_TURNS), api.relist(&mut webhook)?)))?;
            turns.push((samples.during(&relist_span)?, samples.during(&idle_span)?));
            relist_seconds.push(
                relist_span
                    .end
                    .duration_since(relist_span.start)
                    .as_secs_f64(),
            );
            let response = target.send_one(&api.ca_certificate)?;
            ensure!(
                !response[expected_field].is_null(),
                "{} allowed the request unchanged: {response}",
                target.path
            );
        }
        let what = format!(
            "{what} at {RATE} requests/s while re-listing {} pods",
            SIZE.pods
        );
        Turns::from(turns).slowest(table, &what, "idle", 2.0);
    }
    table.note(
        "duration of one re-list",
        format!("{:.1} s", Times::from(relist_seconds).percentile(50)),
    );
    Ok(())
}
