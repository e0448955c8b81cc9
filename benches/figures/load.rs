//! Compares the webhook under load with a no-op (bare) handler on the same server, and with a controller-runtime webhook
//! that returns the same response.

use std::net::TcpStream;
use std::process::{Command, Stdio};
use std::time::Instant;

use anyhow::{Context as _, ensure};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use belay_webhook::{EVICTION_PATH, PODS_PATH};
use serde_json::Value;

use crate::cluster::Size;
use crate::h2load::{self, RATE, Target};
use crate::memory::{environment, resident};
use crate::process::{Process, TempDir, free_address, path_from_env};
use crate::reviews::{self, CREATION_BYTES};
use crate::served::{self, BARE_PATH};
use crate::table::{Table, Turns};

/// The size of the cached cluster.
const SIZE: Size = Size { pods: 50_000 };

/// The environment variable with the path of the `tests/go/peer-webhook` binary.
const PEER: &str = "BELAY_PEER_WEBHOOK";

/// Enough rounds that one slow second does not move the median.
const TURNS: usize = 11;

/// Enough rounds to resolve a few percent, or 25% if results can double from one round to the next.
const MANY_TURNS: usize = 51;

pub(crate) fn measure(table: &mut Table) -> anyhow::Result<()> {
    table.note("load generator", h2load::describe()?);
    let load = Load::start()?;
    load.at_saturation(table)?;
    load.at_rate(table)?;
    let peak_mib = resident(load.server.id(), "VmHWM:");
    table.at_most(
        &format!("peak server memory with {} pods", SIZE.pods),
        peak_mib,
        128.0,
        "MiB",
    );
    Ok(())
}

/// The servers under test and their requests.
struct Load {
    server: Process,
    mutate: Target,
    evict: Target,
    bare: Target,
    bare_eviction: Target,
    certificate: rcgen::Certificate,
    folder: TempDir,
}

impl Load {
    fn start() -> anyhow::Result<Self> {
        let folder = TempDir::new("load")?;
        let signed = rcgen::generate_simple_self_signed(["localhost".to_owned()])?;
        folder.write(served::CERTIFICATE, signed.cert.pem())?;
        folder.write(served::KEY, signed.signing_key.serialize_pem())?;
        let mut command = Command::new(std::env::current_exe()?);
        command
            .args([served::CHILD, &SIZE.pods.to_string()])
            .envs(environment())
            .current_dir(folder.path());
        let mut server = Process::start(command.stdout(Stdio::piped()))?;
        let (endpoints, bare) = server.ports()?;
        let creation = folder.write("creation", reviews::creation())?;
        let eviction = folder.write("eviction", reviews::eviction())?;
        Ok(Self {
            server,
            mutate: Target {
                port: endpoints,
                path: PODS_PATH,
                body: creation.clone(),
            },
            evict: Target {
                port: endpoints,
                path: EVICTION_PATH,
                body: eviction.clone(),
            },
            bare: Target {
                port: bare,
                path: BARE_PATH,
                body: creation,
            },
            bare_eviction: Target {
                port: bare,
                path: BARE_PATH,
                body: eviction,
            },
            certificate: signed.cert,
            folder,
        })
    }

    /// Starts the Go webhook with the same certificate, and checks that it returns the same patch.
    fn start_peer(&self) -> anyhow::Result<(Process, Target)> {
        let address = free_address()?;
        let mut command = Command::new(path_from_env(PEER)?);
        let mut peer = Process::start(
            command
                .arg(self.folder.path())
                .arg(address.port().to_string()),
        )?;
        peer.wait_until("the Go webhook is listening", || {
            TcpStream::connect(address).ok()
        })?;
        let target = Target {
            port: address.port(),
            path: PODS_PATH,
            body: self.mutate.body.clone(),
        };
        let (ours, theirs) = (self.patch(&self.mutate)?, self.patch(&target)?);
        let is_same =
            serde_json::from_str::<Value>(&ours)? == serde_json::from_str::<Value>(&theirs)?;
        ensure!(
            is_same && ours.len() == theirs.len(),
            "patches differ: Belay: {ours}; controller-runtime: {theirs}"
        );
        Ok((peer, target))
    }

    fn patch(&self, target: &Target) -> anyhow::Result<String> {
        let response = target.send_one(self.certificate.der())?;
        let patch = response["patch"]
            .as_str()
            .with_context(|| format!("the pod is not patched: {response}"))?;
        Ok(String::from_utf8(BASE64_STANDARD.decode(patch)?)?)
    }

    fn at_saturation(&self, table: &mut Table) -> anyhow::Result<()> {
        let label = format!("patch a pod of {} kB at saturation", CREATION_BYTES / 1024);
        let (_peer, peer) = self.start_peer()?;
        let samples = Turns::take(
            MANY_TURNS,
            || self.saturated(&self.mutate),
            || self.saturated(&self.bare),
        )?;
        let turns = samples.map(|(rate, _)| *rate);
        let (ours, bare) = turns.medians();
        let row = format!("{label}: {ours:.0} requests/s; bare handler: {bare:.0}");
        table.at_least(&row, turns.ratio(), 0.9, "times as many");
        let turns = samples.map(|(_, micros)| *micros);
        let (ours, bare) = turns.medians();
        let row = format!("… server CPU time per request: {ours:.0} and {bare:.0} µs");
        table.note(&row, format!("{:.2} times as much", turns.ratio()));
        let turns = Turns::take(TURNS, || self.mutate.saturated(), || peer.saturated())?;
        let (ours, theirs) = turns.medians();
        let row = format!("{label}: {ours:.0} requests/s; controller-runtime: {theirs:.0}");
        table.at_least(&row, turns.ratio(), 3.0, "times as many");
        Ok(())
    }

    fn at_rate(&self, table: &mut Table) -> anyhow::Result<()> {
        let response = self.evict.send_one(self.certificate.der())?;
        ensure!(
            response["status"]["code"] == 429,
            "the eviction is not held: {response}"
        );
        for (what, target, bare, max_ratio, turns) in [
            ("patch a pod", &self.mutate, &self.bare, 1.25, MANY_TURNS),
            (
                "hold an eviction",
                &self.evict,
                &self.bare_eviction,
                1.5,
                MANY_TURNS / 2,
            ),
        ] {
            let turns = Turns::take(turns, || target.at_rate(), || bare.at_rate())?;
            let turns = turns.map(|times| times.percentile(99));
            let (ours, bare) = turns.medians();
            let row = format!(
                "{what} at {RATE} requests/s, p99: {ours:.2} ms; bare handler: {bare:.2} ms"
            );
            table.at_most(&row, turns.ratio(), max_ratio, "times as long");
        }
        Ok(())
    }

    /// Measures responses per second, and the server's CPU time per response in microseconds.
    fn saturated(&self, target: &Target) -> anyhow::Result<(f64, f64)> {
        let (before, started) = (self.server.cpu_time()?, Instant::now());
        let rate = target.saturated()?;
        let cores = self
            .server
            .cpu_time()?
            .saturating_sub(before)
            .div_duration_f64(started.elapsed());
        Ok((rate, cores * 1e6 / rate))
    }
}
