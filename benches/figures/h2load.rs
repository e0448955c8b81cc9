//! The load generator.
//!
//! `h2load` makes requests at a rate, over HTTP/1.1 connections that are kept, as API servers do. Left to itself it opens
//! all connections at once and then asks on all of them at once, which measures how long a burst takes; opened one after
//! the other they ask one after the other. A connection whose answer is late sends its next request late, which would hide
//! how long that one had to wait; so to each answer that took longer than the time between two requests of its connection
//! are added those that ought to have been under way meanwhile.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::ops::Range;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use belay_cluster::clock::Clock;
use jiff::Timestamp;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::CertificateDer;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use serde_json::Value;

use crate::process::Process;
use crate::table::Times;

/// Requests a second: more than the largest clusters make.
pub(crate) const RATE: u32 = 1000;

/// Below the 25 that an API server keeps for each webhook (client-go, transport/cache.go).
const CONNECTIONS: u32 = 20;

/// A request of each connection comes so long after the one before, in milliseconds.
const BETWEEN: u32 = 1000 * CONNECTIONS / RATE;

/// Answers are not counted for so long: connections are being made.
const WARM_UP: Duration = Duration::from_millis(150);

/// How long one is measured before another has its turn: a machine that others use as well is now slower and now faster,
/// and only turns that follow each other closely compare.
const TURN: Duration = Duration::from_millis(500);

/// The same at saturation, where a quarter of a second has thousands of answers.
const SATURATED_WARM_UP: Duration = Duration::from_millis(50);
const SATURATED_TURN: Duration = Duration::from_millis(250);

/// What it says of itself, and how it is used.
pub(crate) fn describe() -> anyhow::Result<String> {
    let output = Command::new("h2load").arg("--version").output();
    let output = output.context("cannot run h2load; install it (Debian: nghttp2-client)")?;
    let version = String::from_utf8_lossy(&output.stdout).trim().to_owned();
    Ok(format!("{version}, HTTP/1.1 over TLS 1.3, {CONNECTIONS} connections that are kept"))
}

/// Who is asked what.
pub(crate) struct Target {
    pub(crate) port: u16,
    pub(crate) path: &'static str,
    /// The file with the body.
    pub(crate) body: PathBuf,
}

/// When each request began, and after how many milliseconds it was answered.
pub(crate) struct Answers(Vec<(Timestamp, f64)>);

impl Answers {
    /// The times of those that began in this span, with those that were never asked for because one was late.
    pub(crate) fn during(&self, span: &Range<Timestamp>) -> anyhow::Result<Times> {
        let mut all = Vec::new();
        for &(_, mut took) in self.0.iter().filter(|(start, _)| span.contains(start)) {
            while took >= 0.0 {
                all.push(took);
                took -= f64::from(BETWEEN);
            }
        }
        let expected = span.end.duration_since(span.start).as_secs_f64() * f64::from(RATE);
        ensure!(all.len() as f64 >= expected * 0.8, "only {} answers of {expected:.0}", all.len());
        Ok(Times::from(all))
    }
}

/// Lets so many turns pass; from when to when that was.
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
            .args(["--h1", "--threads=1", "--tls13-ciphers=TLS_AES_128_GCM_SHA256"])
            .arg("--header=content-type: application/json")
            .arg(format!("--clients={CONNECTIONS}"))
            .arg(format!("--data={}", self.body.display()))
            .arg(format!("https://127.0.0.1:{}{}", self.port, self.path));
        h2load
    }

    /// How long answers take in one turn at the rate.
    pub(crate) fn at_rate(&self) -> anyhow::Result<Times> {
        let (answers, turn) = self.at_rate_while(|| Ok(wait_turns(1)))?;
        answers.during(&turn)
    }

    /// Asks at the rate for as long as something takes.
    pub(crate) fn at_rate_while<R>(&self, happens: impl FnOnce() -> anyhow::Result<R>) -> anyhow::Result<(Answers, R)> {
        let log = self.body.with_extension("log");
        // It is appended to.
        fs::write(&log, "")?;
        let mut h2load = self.h2load();
        h2load
            .arg(format!("--rps={}", RATE / CONNECTIONS))
            .arg(format!("--requests={}", RATE * 600))
            .args(["--rate=1".to_owned(), format!("--rate-period={}ms", BETWEEN / CONNECTIONS)])
            .arg(format!("--log-file={}", log.display()));
        let h2load = Process::start(h2load.stdout(Stdio::null()))?;
        std::thread::sleep(WARM_UP);
        let happened = happens()?;
        // For the answers that are under way.
        std::thread::sleep(Duration::from_millis(u64::from(5 * BETWEEN)));
        drop(h2load);
        let mut answers = Vec::new();
        // Start (µs since 1970), status, microseconds.
        for line in fs::read_to_string(&log)?.lines() {
            let [start, status, took] = line.split('\t').collect::<Vec<_>>()[..] else { continue };
            ensure!(status == "200", "an answer of {} was {status}", self.path);
            answers.push((Timestamp::from_microsecond(start.parse()?)?, took.parse::<f64>()? / 1000.0));
        }
        Ok((Answers(answers), happened))
    }

    /// Answers a second in one turn in which every connection asks as soon as it was answered.
    pub(crate) fn saturated(&self) -> anyhow::Result<f64> {
        let mut h2load = self.h2load();
        h2load.arg(format!("--warm-up-time={}ms", SATURATED_WARM_UP.as_millis()));
        let output =
            h2load.arg(format!("--duration={}ms", SATURATED_TURN.as_millis())).output().context("cannot run h2load")?;
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        let line = |key: &str| text.lines().find_map(|line| line.strip_prefix(key)).map(str::trim);
        let all_good = line("status codes:").is_some_and(|codes| codes.ends_with("0 3xx, 0 4xx, 0 5xx"));
        let none_failed = line("requests:").is_some_and(|it| it.ends_with("0 failed, 0 errored, 0 timeout"));
        ensure!(output.status.success() && all_good && none_failed, "h2load: {text}");
        let rate = line("finished in").and_then(|it| it.split(',').nth(1)?.trim().strip_suffix(" req/s")?.parse().ok());
        rate.with_context(|| format!("h2load says no rate: {text}"))
    }

    /// The `response` to one request. h2load does not read it, and a webhook that lets everything pass says 200 as well.
    pub(crate) fn ask(&self, trusted: &CertificateDer<'_>) -> anyhow::Result<Value> {
        let mut roots = RootCertStore::empty();
        roots.add(trusted.clone())?;
        let config = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();
        let connection = ClientConnection::new(Arc::new(config), "localhost".try_into()?)?;
        let mut stream = StreamOwned::new(connection, TcpStream::connect(("127.0.0.1", self.port))?);
        let body = fs::read_to_string(&self.body)?;
        let head = format!("POST {} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n", self.path);
        write!(stream, "{head}Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}", body.len())?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer)?;
        let review = answer.split_once("\r\n\r\n").and_then(|(_, body)| serde_json::from_str::<Value>(body).ok());
        Ok(review.with_context(|| format!("{} answered {answer:?}", self.path))?["response"].take())
    }
}
