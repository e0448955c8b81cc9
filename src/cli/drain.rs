//! `belay drain`: the confirmation, the signals and the exit code.

mod args;
#[cfg(test)]
mod tests;

use std::io::{IsTerminal as _, Write as _, stderr, stdin, stdout};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use belay_drain::{Format, Mode, Options, Proposal, Reporter, Signals, Stop, Stopped};
use belay_terminal::page::{HumanReadable as _, Page};

pub(super) use self::args::DrainArgs;
use self::args::Output;
use super::UsageError;
use super::forecast::{HAS_FINDING, baseline};
use super::output::{OutputArgs, write_err};

const STOPPED: u8 = 5;
const INTERRUPTED: u8 = 130;

/// A signal within this time is a copy of the first. For example, GNU timeout signals both the process and its group.
const SAME_SIGNAL: Duration = Duration::from_secs(1);

/// The width of the lines above the question, which must fit a small terminal.
const PROMPT_WIDTH: usize = 80;

pub(super) const HELP: &str = "Examples:
  belay drain node-1 node-2
  belay drain --node-pool old --yes --accept restarts
  belay drain --all --exec ./reboot.sh --until ./healthy.sh \\
    --parallel 25% --yes --accept restarts --accept shop/db

Exit codes:
  0  Every node is drained, or the dry run found no reason to refuse.
  1  The command failed or was not confirmed. Nothing was changed.
  2  Invalid arguments.
  4  Refused because of a finding. Nothing was changed.
  5  Stopped partway, skipped a node, or left an unhealthy node or an outage that
     was not accepted. Detached pods were returned.
  130  Interrupted, and otherwise like 5.";

pub(super) async fn run(args: DrainArgs) -> anyhow::Result<ExitCode> {
    let mode = args.mode();
    if mode == Mode::Prompt && !stdin().is_terminal() {
        let problem = "there is no terminal to confirm the drain on: pass --yes or --dry-run";
        return Err(UsageError(problem.into()).into());
    }

    let format = report_format(args.output);
    let output = OutputArgs::new(false, args.color);
    let reporter = Reporter::new(format, move || output.page());

    let baseline = args.baseline.as_deref().map(baseline::load).transpose()?;
    let (client, cluster_name) = args.connect.connect_for_long_run().await?;
    let options = Options {
        cluster_name,
        server: args.connect.server().await?,
        request_timeout: args.connect.request_timeout,
        query: args.query(),
        consent: args.consent(),
        test_namespace: args
            .test_namespace
            .unwrap_or_else(|| client.default_namespace().to_owned()),
        test_image: args.test_image,
        belay_namespace: args.belay.belay_namespace,
        baseline: baseline.map(Arc::new),
        exec: args.exec,
        until: args.until,
        skip_blocked: args.skip_blocked,
        start_over: args.start_over,
    };

    let proposal = loop {
        let proposal = Box::pin(Proposal::new(&client, &options, mode)).await?;
        proposal.show(&reporter);
        if let Some(refusal) = proposal.refusal(mode, &reporter) {
            write_err(refusal);
            return Ok(HAS_FINDING.into());
        }
        if mode == Mode::DryRun {
            write_err("This is a dry run, so nothing was changed.");
            return Ok(ExitCode::SUCCESS);
        }

        Box::pin(proposal.check(&client, &reporter)).await?;
        let has_waited = proposal.wait_for_earlier_commands(&reporter).await?;
        if mode == Mode::Unattended && !has_waited {
            break proposal;
        }

        if mode == Mode::Prompt {
            let is_proposal_shown = format != Format::Json && stdout().is_terminal();
            confirm(&proposal, is_proposal_shown)?;
        }
        if proposal.is_current(&client, &reporter).await? {
            break proposal;
        }
    };

    let signals = on_signal().context("cannot handle signals")?;
    match Box::pin(belay_drain::run(&client, &proposal, &reporter, signals)).await {
        Ok(()) => Ok(ExitCode::SUCCESS),
        Err(stopped) => report_stop(&stopped),
    }
}

fn report_format(output: Output) -> Format {
    let supports_live_view = || {
        stdout().is_terminal()
            && std::env::var_os("TERM").map_or(cfg!(windows), |term| term != "dumb")
    };
    match output {
        Output::Json => Format::Json,
        Output::Text if supports_live_view() => Format::Live,
        Output::Text => Format::Lines,
    }
}

/// Prints why the drain stopped, and returns the exit code. A drain that did not start is an error.
fn report_stop(stopped: &Stopped) -> anyhow::Result<ExitCode> {
    let code = match &stopped.stop {
        Stop::NotStarted(cause) => bail!("{cause}. Nothing was changed"),
        Stop::Refused(_) => HAS_FINDING,
        Stop::TimedOut(_) | Stop::Failed(_) => STOPPED,
        Stop::Interrupted => INTERRUPTED,
    };
    write_err(stopped.to_string());
    Ok(code.into())
}

/// Asks the user, who must have seen the findings that the answer accepts.
fn confirm(proposal: &Proposal, is_proposal_shown: bool) -> anyhow::Result<()> {
    let mut page = Page::new(Some(PROMPT_WIDTH), false);
    if !is_proposal_shown {
        proposal.write(&mut page);
    }
    page.gap();
    let question = proposal.question(&mut page);

    let mut answer = String::new();
    write!(stderr(), "{}{question} [y/N] ", page.text())
        .and_then(|()| stdin().read_line(&mut answer))
        .context("cannot ask for confirmation; pass --yes")?;

    let is_confirmed = matches!(&*answer.trim().to_lowercase(), "y" | "yes");
    ensure!(
        is_confirmed,
        "the drain was not confirmed, so nothing was changed"
    );
    Ok(())
}

/// Returns whether SIGHUP is ignored, as under `nohup`. Its bit is the lowest of `SigIgn` (`proc_pid_status(5)`).
/// Without procfs, assumes `nohup` if neither standard output nor standard error is a terminal.
#[cfg(unix)]
fn is_under_nohup() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored_signals = status
        .lines()
        .filter_map(|line| line.strip_prefix("SigIgn:"))
        .find_map(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    match ignored_signals {
        Some(mask) => mask & 1 == 1,
        None => !stdout().is_terminal() && !stderr().is_terminal(),
    }
}

/// Listens for Ctrl-C, and on Unix for SIGTERM and, except under `nohup`, SIGHUP. A signal interrupts the drain. The
/// same signal aborts it if it arrives again after [`SAME_SIGNAL`].
fn on_signal() -> std::io::Result<Signals> {
    #[cfg(unix)]
    let signals = {
        use tokio::signal::unix::{SignalKind, signal};
        let mut kinds = vec![SignalKind::interrupt(), SignalKind::terminate()];
        if !is_under_nohup() {
            kinds.push(SignalKind::hangup());
        }
        kinds.into_iter().map(signal)
    };
    #[cfg(windows)]
    let signals = [tokio::signal::windows::ctrl_c()];

    let tokens = Signals::default();
    for signal in signals {
        let mut signal = signal?;
        let tokens = tokens.clone();
        tokio::spawn(async move {
            signal.recv().await;
            tokens.interrupted.cancel();

            let discard_copies = async { while signal.recv().await.is_some() {} };
            let _ = tokio::time::timeout(SAME_SIGNAL, discard_copies).await;

            signal.recv().await;
            tokens.aborted.cancel();
        });
    }
    Ok(tokens)
}
