//! How long whole requests take while the list of all pods comes anew, beside the same with nothing going on: the real
//! `belay webhook`, whose watch of pods is told again and again that its version is gone.

use anyhow::ensure;
use belay_webhook::{BINDINGS_PATH, EVICTION_PATH};

use crate::api::Api;
use crate::cluster::Size;
use crate::h2load::{RATE, Target, wait_turns};
use crate::reviews;
use crate::table::{Table, Times, Turns};

const SIZE: Size = Size { pods: 50_000 };

/// Each takes some seconds.
const TURNS: usize = 9;

/// About as long as a list takes, in turns: the slowest of many requests are slower than those of few.
const REST: u32 = 4;

pub(crate) fn measure(table: &mut Table) -> anyhow::Result<()> {
    let api = Api::start(SIZE)?;
    let mut webhook = api.start_webhook()?;
    let port = webhook.port;
    let eviction = Target { port, path: EVICTION_PATH, body: api.folder.write("eviction", reviews::eviction())? };
    let bind = Target { port, path: BINDINGS_PATH, body: api.folder.write("binding", reviews::binding(SIZE))? };
    let mut lists = Vec::new();
    for (what, target, sign) in [("hold an eviction", &eviction, "status"), ("give a bind its value", &bind, "patch")] {
        let mut turns = Vec::new();
        for _ in 0..TURNS {
            let (answers, (rest, list)) = target.at_rate_while(|| Ok((wait_turns(REST), api.relist(&mut webhook)?)))?;
            turns.push((answers.during(&list)?, answers.during(&rest)?));
            lists.push(list.end.duration_since(list.start).as_secs_f64());
            let response = target.ask(&api.authority)?;
            ensure!(!response[sign].is_null(), "{} lets it pass as it is: {response}", target.path);
        }
        let what = format!("{what} at {RATE} requests/s while {} pods are listed anew", SIZE.pods);
        Turns::from(turns).slowest(table, &what, "at rest", 2.0);
    }
    table.note("such a list takes", format!("{:.1} s", Times::from(lists).percentile(50)));
    Ok(())
}
