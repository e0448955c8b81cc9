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
pub(super) async fn watch(
    runner: &ContainerRunner,
    verdicts: mpsc::UnboundedSender<Verdict>,
) -> Infallible {
    if let Some(startup) = &runner.spec.startup_probe {
        let (started, reason) = Poll::new(runner, startup).next_change(None).await;
        if !started {
            let _ = verdicts.send(Verdict::Kill(format!("startup probe failed: {reason}")));
            return pending().await;
        }
    }
    let readiness = async {
        let Some(probe) = &runner.spec.readiness_probe else {
            let _ = verdicts.send(Verdict::Ready(true));
            return pending().await;
        };
        let mut poll = Poll::new(runner, probe);
        let mut ready = None;
        loop {
            let (is_ready, _) = poll.next_change(ready).await;
            ready = Some(is_ready);
            let _ = verdicts.send(Verdict::Ready(is_ready));
        }
    };
    let liveness = async {
        let Some(probe) = &runner.spec.liveness_probe else {
            return pending().await;
        };
        let (_, reason) = Poll::new(runner, probe).next_change(Some(true)).await;
        let _ = verdicts.send(Verdict::Kill(format!("liveness probe failed: {reason}")));
    };
    let (never, ()): (Infallible, ()) = tokio::join!(readiness, liveness);
    never
}

/// A probe that is being polled.
struct Poll<'a> {
    runner: &'a ContainerRunner,
    probe: &'a Probe,
    timeout: Duration,
    /// Delay before the next attempt.
    pause: Duration,
    tally: Tally,
}

impl<'a> Poll<'a> {
    fn new(runner: &'a ContainerRunner, probe: &'a Probe) -> Self {
        Self {
            runner,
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
            let outcome =
                tokio::time::timeout(self.timeout, attempt(self.runner, self.probe)).await;
            let outcome = outcome
                .unwrap_or_else(|_| Err(anyhow::anyhow!("no response within {:?}", self.timeout)));
            let verdict = self.tally.record(outcome.is_ok());
            self.pause = self.tally.pause();
            if let Some(verdict) = verdict.filter(|verdict| Some(*verdict) != current) {
                let reason = outcome
                    .err()
                    .map(|reason| format!("{reason:#}"))
                    .unwrap_or_default();
                return (verdict, reason);
            }
        }
    }
}

/// A probe's thresholds, with API defaults applied, and its consecutive successes and failures.
#[derive(Debug)]
struct Tally {
    period: Duration,
    failure_threshold: u32,
    success_threshold: u32,
    consecutive_successes: u32,
    consecutive_failures: u32,
    /// True until the first success. Probes run at the shorter initial period during that time.
    awaiting_first_success: bool,
}

impl Tally {
    fn new(probe: &Probe) -> Self {
        let count = |value: Option<i32>, default: u32| positive(value, default).max(1);
        Self {
            period: seconds(probe.period_seconds, 10),
            failure_threshold: count(probe.failure_threshold, 3),
            success_threshold: count(probe.success_threshold, 1),
            consecutive_successes: 0,
            consecutive_failures: 0,
            awaiting_first_success: true,
        }
    }

    /// Records an attempt. Returns the probe's result if a threshold is reached.
    fn record(&mut self, succeeded: bool) -> Option<bool> {
        if succeeded {
            (
                self.consecutive_successes,
                self.consecutive_failures,
                self.awaiting_first_success,
            ) = (self.consecutive_successes + 1, 0, false);
            return (self.consecutive_successes >= self.success_threshold).then_some(true);
        }
        (self.consecutive_successes, self.consecutive_failures) =
            (0, self.consecutive_failures + 1);
        // Weight attempts by their interval, so that the failure threshold is reached after the same total time.
        let failing_for = if self.awaiting_first_success {
            INITIAL_PERIOD * self.consecutive_failures
        } else {
            self.period * self.consecutive_failures
        };
        (failing_for >= self.period * self.failure_threshold).then_some(false)
    }

    /// Returns the delay before the next attempt.
    fn pause(&self) -> Duration {
        if self.awaiting_first_success {
            self.period.min(INITIAL_PERIOD)
        } else {
            self.period
        }
    }
}

fn positive(value: Option<i32>, default: u32) -> u32 {
    value
        .and_then(|value| u32::try_from(value).ok())
        .unwrap_or(default)
}

fn seconds(value: Option<i32>, default: u32) -> Duration {
    Duration::from_secs(u64::from(positive(value, default)))
}

async fn attempt(runner: &ContainerRunner, probe: &Probe) -> anyhow::Result<()> {
    if let Some(action) = &probe.http_get {
        let address = address_of(runner, &action.port)?;
        http_get(address, action).await
    } else if let Some(action) = &probe.tcp_socket {
        TcpStream::connect(address_of(runner, &action.port)?).await?;
        Ok(())
    } else {
        bail!("the node agent supports only httpGet and tcpSocket probes")
    }
}

fn address_of(runner: &ContainerRunner, port: &IntOrString) -> anyhow::Result<SocketAddr> {
    let number = match port {
        IntOrString::Int(number) => *number,
        IntOrString::String(name) => {
            let mut declared = runner.spec.ports.iter().flatten();
            declared
                .find(|port| port.name.as_deref() == Some(name))
                .map(|port| port.container_port)
                .with_context(|| format!("the container declares no port {name}"))?
        }
    };
    let number = u16::try_from(number).with_context(|| format!("{number} is not a valid port"))?;
    Ok(runner.host.network.resolve(runner.address, number))
}

async fn http_get(address: SocketAddr, action: &HTTPGetAction) -> anyhow::Result<()> {
    ensure!(
        action
            .scheme
            .as_deref()
            .is_none_or(|scheme| scheme == "HTTP"),
        "the node agent supports only plain HTTP probes"
    );
    let mut headers = Vec::new();
    for extra in action.http_headers.iter().flatten() {
        headers.push((extra.name.parse()?, extra.value.parse()?));
    }
    let stream = TcpStream::connect(address).await?;
    let path = action.path.as_deref().unwrap_or("/");
    let (status, _) = plain_http::exchange(stream, address, path, &headers).await?;
    ensure!(
        status.is_success() || status.is_redirection(),
        "HTTP {status}"
    );
    Ok(())
}

#[cfg(test)]
mod tests;
