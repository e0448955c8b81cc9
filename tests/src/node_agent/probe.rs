//! Runs the httpGet and tcpSocket probes of a container that is backed by a real process.

use std::convert::Infallible;
use std::future::pending;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use k8s_openapi::api::core::v1::{HTTPGetAction, Probe};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use tokio::net::TcpStream;
use tokio::sync::mpsc;

use super::container::ContainerRunner;
use crate::plain_http;

/// Probe interval until the first success, unless the probe's period is shorter. A kubelet waits full periods, which
/// would slow down every installation in a test.
const INITIAL_PERIOD: Duration = Duration::from_millis(100);

/// A result of a container's probes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Verdict {
    /// The container's readiness changed.
    Ready(bool),
    /// The container must be killed for this reason.
    Kill(String),
}

/// Polls the container's probes and sends each change. A container without a readinessProbe is Ready once started.
pub(super) async fn watch(playing: &ContainerRunner, verdicts: mpsc::UnboundedSender<Verdict>) -> Infallible {
    if let Some(startup) = &playing.spec.startup_probe {
        let (started, why) = Poll::new(playing, startup).next_change(None).await;
        if !started {
            let _ = verdicts.send(Verdict::Kill(format!("startup probe failed: {why}")));
            return pending().await;
        }
    }
    let readiness = async {
        let Some(probe) = &playing.spec.readiness_probe else {
            let _ = verdicts.send(Verdict::Ready(true));
            return pending().await;
        };
        let mut poll = Poll::new(playing, probe);
        let mut ready = None;
        loop {
            let (now, _) = poll.next_change(ready).await;
            ready = Some(now);
            let _ = verdicts.send(Verdict::Ready(now));
        }
    };
    let liveness = async {
        let Some(probe) = &playing.spec.liveness_probe else {
            return pending().await;
        };
        let (_, why) = Poll::new(playing, probe).next_change(Some(true)).await;
        let _ = verdicts.send(Verdict::Kill(format!("liveness probe failed: {why}")));
    };
    let (never, ()): (Infallible, ()) = tokio::join!(readiness, liveness);
    never
}

/// A probe that is being polled.
struct Poll<'a> {
    playing: &'a ContainerRunner,
    probe: &'a Probe,
    timeout: Duration,
    /// Delay before the next attempt.
    pause: Duration,
    tally: Tally,
}

impl<'a> Poll<'a> {
    fn new(playing: &'a ContainerRunner, probe: &'a Probe) -> Self {
        Self {
            playing,
            probe,
            timeout: seconds(probe.timeout_seconds, 1),
            pause: seconds(probe.initial_delay_seconds, 0),
            tally: Tally::new(probe),
        }
    }

    /// Polls until a threshold is reached for a result other than `current`.
    async fn next_change(&mut self, current: Option<bool>) -> (bool, String) {
        loop {
            tokio::time::sleep(self.pause).await;
            let answer = tokio::time::timeout(self.timeout, attempt(self.playing, self.probe)).await;
            let answer = answer.unwrap_or_else(|_| Err(anyhow::anyhow!("no response within {:?}", self.timeout)));
            let verdict = self.tally.record(answer.is_ok());
            self.pause = self.tally.pause();
            if let Some(verdict) = verdict.filter(|verdict| Some(*verdict) != current) {
                let why = answer.err().map(|why| format!("{why:#}")).unwrap_or_default();
                return (verdict, why);
            }
        }
    }
}

/// A probe's thresholds, with API defaults applied, and its consecutive successes and failures.
#[derive(Debug)]
struct Tally {
    period: Duration,
    failures: u32,
    successes: u32,
    good: u32,
    bad: u32,
    /// True until the first success. Probes run at the shorter initial period during that time.
    quick: bool,
}

impl Tally {
    fn new(probe: &Probe) -> Self {
        let count = |value: Option<i32>, default: u32| positive(value, default).max(1);
        Self {
            period: seconds(probe.period_seconds, 10),
            failures: count(probe.failure_threshold, 3),
            successes: count(probe.success_threshold, 1),
            good: 0,
            bad: 0,
            quick: true,
        }
    }

    /// Records an attempt. Returns the probe's result if a threshold is reached.
    fn record(&mut self, good: bool) -> Option<bool> {
        if good {
            (self.good, self.bad, self.quick) = (self.good + 1, 0, false);
            return (self.good >= self.successes).then_some(true);
        }
        (self.good, self.bad) = (0, self.bad + 1);
        // Weight attempts by their interval, so that the failure threshold is reached after the same total time.
        let weighed = if self.quick { INITIAL_PERIOD * self.bad } else { self.period * self.bad };
        (weighed >= self.period * self.failures).then_some(false)
    }

    /// Returns the delay before the next attempt.
    fn pause(&self) -> Duration {
        if self.quick { self.period.min(INITIAL_PERIOD) } else { self.period }
    }
}

fn positive(value: Option<i32>, default: u32) -> u32 {
    value.and_then(|value| u32::try_from(value).ok()).unwrap_or(default)
}

fn seconds(value: Option<i32>, default: u32) -> Duration {
    Duration::from_secs(u64::from(positive(value, default)))
}

async fn attempt(playing: &ContainerRunner, probe: &Probe) -> anyhow::Result<()> {
    if let Some(action) = &probe.http_get {
        let address = address_of(playing, &action.port)?;
        http_get(address, action).await
    } else if let Some(action) = &probe.tcp_socket {
        TcpStream::connect(address_of(playing, &action.port)?).await?;
        Ok(())
    } else {
        bail!("the node agent supports only httpGet and tcpSocket probes")
    }
}

fn address_of(playing: &ContainerRunner, port: &IntOrString) -> anyhow::Result<SocketAddr> {
    let number = match port {
        IntOrString::Int(number) => *number,
        IntOrString::String(name) => {
            let mut declared = playing.spec.ports.iter().flatten();
            declared
                .find(|port| port.name.as_deref() == Some(name))
                .map(|port| port.container_port)
                .with_context(|| format!("the container declares no port {name}"))?
        }
    };
    let number = u16::try_from(number).with_context(|| format!("{number} is not a valid port"))?;
    Ok(playing.host.network.resolve(playing.address, number))
}

async fn http_get(address: SocketAddr, action: &HTTPGetAction) -> anyhow::Result<()> {
    ensure!(
        action.scheme.as_deref().is_none_or(|scheme| scheme == "HTTP"),
        "the node agent supports only plain HTTP probes"
    );
    let mut headers = Vec::new();
    for extra in action.http_headers.iter().flatten() {
        headers.push((extra.name.parse()?, extra.value.parse()?));
    }
    let stream = TcpStream::connect(address).await?;
    let path = action.path.as_deref().unwrap_or("/");
    let (status, _) = plain_http::exchange(stream, address, path, &headers).await?;
    ensure!(status.is_success() || status.is_redirection(), "HTTP {status}");
    Ok(())
}

#[cfg(test)]
mod tests;
