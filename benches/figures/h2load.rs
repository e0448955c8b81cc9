//! The load generator.
//!
//! `h2load` sends requests at a fixed rate over keep-alive HTTP/1.1 connections, as API servers do. By default it opens
//! all connections together and sends on all of them simultaneously, which measures bursts. Opening the connections one
//! at a time staggers the requests.
//!
//! A late response delays the connection's next request, which hides that request's wait (coordinated omission). So for
//! each response slower than the connection's request interval, samples are added for the requests that were due.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::ops::Range;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use belay_client::clock::Clock;
use jiff::Timestamp;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::CertificateDer;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use serde_json::Value;

use crate::process::Process;
use crate::table::Times;

/// Requests per second. This is more than the largest clusters send.
pub(crate) const RATE: u32 = 1000;

/// Below the 25 that an API server keeps for each webhook (client-go, transport/cache.go).
const CONNECTIONS: u32 = 20;

/// The interval between two requests on one connection, in milliseconds.
const INTERVAL_MS: u32 = 1000 * CONNECTIONS / RATE;

/// The initial period in which connections are opened and responses are not counted.
const WARM_UP: Duration = Duration::from_millis(150);

/// The length of one measurement round. The speed of a shared machine varies, so only rounds that closely follow each
/// other are comparable.
const TURN: Duration = Duration::from_millis(500);

/// The warm-up and round length at saturation, where 250 ms yield thousands of responses.
const SATURATED_WARM_UP: Duration = Duration::from_millis(50);
const SATURATED_TURN: Duration = Duration::from_millis(250);

/// Returns h2load's version and settings.
pub(crate) fn describe() -> anyhow::Result<String> {
    let output = Command::new("h2load").arg("--version").output();
    let output = output.context("cannot run h2load; install it (Debian: nghttp2-client)")?;
    let version = String::from_utf8_lossy(&output.stdout).trim().to_owned();
    Ok(format!(
        "{version}, HTTP/1.1 over TLS 1.3, {CONNECTIONS} keep-alive connections"
    ))
}

/// An endpoint and the request to send to it.
pub(crate) struct Target {
    pub(crate) port: u16,
    pub(crate) path: &'static str,
    /// The file with the body.
    pub(crate) body: PathBuf,
}

/// The start time and the latency in milliseconds of each request.
pub(crate) struct Samples(Vec<(Timestamp, f64)>);

impl Samples {
    /// Returns the latencies of the requests that started in `span`, corrected for coordinated omission.
    pub(crate) fn during(&self, span: &Range<Timestamp>) -> anyhow::Result<Times> {
        let mut latencies = Vec::new();
        for &(_, mut latency) in self.0.iter().filter(|(start, _)| span.contains(start)) {
            while latency >= 0.0 {
                latencies.push(latency);
                latency -= f64::from(INTERVAL_MS);
            }
        }
        let expected = span.end.duration_since(span.start).as_secs_f64() * f64::from(RATE);
        ensure!(
            latencies.len() as f64 >= expected * 0.8,
            "received only {} of {expected:.0} expected responses",
            latencies.len()
        );
        Ok(Times::from(latencies))
    }
}

/// Sleeps for `turns` rounds, and returns the time span.
pub(crate) fn wait_turns(turns: u32) -> Range<Timestamp> {
    let start = Clock::wall();
    std::thread::sleep(TURN * turns);
    start..Clock::wall()
}

impl Target {
    fn h2load(&self) -> Command {
        let mut h2load = Command::new("h2load");
        h2load
            // The cipher that an API server prefers.
            .args([
                "--h1",
                "--threads=1",
                "--tls13-ciphers=TLS_AES_128_GCM_SHA256",
            ])
            .arg("--header=content-type: application/json")
            .arg(format!("--clients={CONNECTIONS}"))
            .arg(format!("--data={}", self.body.display()))
            .arg(format!("https://127.0.0.1:{}{}", self.port, self.path));
        h2load
    }

    /// Measures latencies for one round at [`RATE`].
    pub(crate) fn at_rate(&self) -> anyhow::Result<Times> {
        let (samples, turn) = self.at_rate_while(|| Ok(wait_turns(1)))?;
        samples.during(&turn)
    }

    /// Sends requests at [`RATE`] while `action` runs.
    pub(crate) fn at_rate_while<R>(
        &self,
        action: impl FnOnce() -> anyhow::Result<R>,
    ) -> anyhow::Result<(Samples, R)> {
        let log = self.body.with_extension("log");
        // h2load appends to the file.
        fs::write(&log, "")?;
        let mut h2load = self.h2load();
        h2load
            .arg(format!("--rps={}", RATE / CONNECTIONS))
            .arg(format!("--requests={}", RATE * 600))
            .args([
                "--rate=1".to_owned(),
                format!("--rate-period={}ms", INTERVAL_MS / CONNECTIONS),
            ])
            .arg(format!("--log-file={}", log.display()));
        let h2load = Process::start(h2load.stdout(Stdio::null()))?;
        std::thread::sleep(WARM_UP);
        let result = action()?;
        // Wait for in-flight responses.
        std::thread::sleep(Duration::from_millis(u64::from(5 * INTERVAL_MS)));
        drop(h2load);
        let mut samples = Vec::new();
        // Each line has the start time (µs since 1970), the HTTP status and the latency in µs.
        for line in fs::read_to_string(&log)?.lines() {
            let [start, status, latency] = line.split('\t').collect::<Vec<_>>()[..] else {
                continue;
            };
            ensure!(
                status == "200",
                "{} responded with status {status}",
                self.path
            );
            samples.push((
                Timestamp::from_microsecond(start.parse()?)?,
                latency.parse::<f64>()? / 1000.0,
            ));
        }
        Ok((Samples(samples), result))
    }

    /// Measures responses per second for one round without a rate limit.
    pub(crate) fn saturated(&self) -> anyhow::Result<f64> {
        let mut h2load = self.h2load();
        h2load.arg(format!(
            "--warm-up-time={}ms",
            SATURATED_WARM_UP.as_millis()
        ));
        let output = h2load
            .arg(format!("--duration={}ms", SATURATED_TURN.as_millis()))
            .output()
            .context("cannot run h2load")?;
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        let line = |key: &str| {
            text.lines()
                .find_map(|line| line.strip_prefix(key))
                .map(str::trim)
        };
        let has_no_error_status =
            line("status codes:").is_some_and(|codes| codes.ends_with("0 3xx, 0 4xx, 0 5xx"));
        let none_failed =
            line("requests:").is_some_and(|it| it.ends_with("0 failed, 0 errored, 0 timeout"));
        ensure!(
            output.status.success() && has_no_error_status && none_failed,
            "h2load: {text}"
        );
        let rate = line("finished in").and_then(|it| {
            it.split(',')
                .nth(1)?
                .trim()
                .strip_suffix(" req/s")?
                .parse()
                .ok()
        });
        rate.with_context(|| format!("h2load printed no request rate: {text}"))
    }

    /// Sends one request and returns the review's `response`. h2load ignores the body, and a webhook that allows
    /// everything also returns 200.
    pub(crate) fn send_one(&self, trusted: &CertificateDer<'_>) -> anyhow::Result<Value> {
        let mut roots = RootCertStore::empty();
        roots.add(trusted.clone())?;
        let config = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();
        let connection = ClientConnection::new(Arc::new(config), "localhost".try_into()?)?;
        let mut stream =
            StreamOwned::new(connection, TcpStream::connect(("127.0.0.1", self.port))?);
        let body = fs::read_to_string(&self.body)?;
        let head = format!(
            "POST {} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n",
            self.path
        );
        write!(
            stream,
            "{head}Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        )?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        let review = response
            .split_once("\r\n\r\n")
            .and_then(|(_, body)| serde_json::from_str::<Value>(body).ok());
        Ok(
            review
                .with_context(|| format!("unexpected response from {}: {response:?}", self.path))?
                ["response"]
                .take(),
        )
    }
}
