//! Runs the fixes that a forecast has verified.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::ensure;

use super::super::observe::LiveCluster;
use super::super::output::{Finding, is_yaml, patches, workload_name};
use super::run_forecast;

/// The findings whose fixes were run, as the name of the workload and the reason.
pub(super) type Fixed = BTreeSet<(String, String)>;

/// Runs all verified fixes of the `Blocked` and `Downtime` findings together, and checks that the next forecast confirms
/// them. That forecast can have less severe findings, so their fixes are run too.
///
/// Also returns whether the last forecast is `Completes`.
pub(super) async fn apply_fixes(
    live: &LiveCluster<'_>,
    targets: &[String],
    log: &mut Vec<String>,
) -> anyhow::Result<(Fixed, bool)> {
    let key = |finding: &Finding| {
        (
            workload_name(&finding.workload).to_owned(),
            finding.reason.clone(),
        )
    };
    let mut forecast = run_forecast(live, targets, log).await?;
    ensure!(
        forecast.result == "Blocked",
        "the forecast before the fixes is {}",
        forecast.result
    );
    let mut fixed = Fixed::new();
    while forecast.findings.iter().any(is_runnable) {
        let (runnable, others): (Vec<_>, Vec<_>) =
            forecast.findings.into_iter().partition(is_runnable);
        fixed.extend(runnable.iter().map(key));
        run_fixes(
            live,
            runnable
                .iter()
                .map(|finding| finding.fix.as_str())
                .collect(),
        )
        .await?;
        forecast = run_forecast(live, targets, log).await?;
        let remaining = forecast
            .findings
            .iter()
            .find(|finding| fixed.contains(&key(finding)));
        ensure!(
            remaining.is_none(),
            "a finding is still forecast after its verified fix: {remaining:?}"
        );
        let may_be_blocked = others.iter().any(|finding| finding.severity == "Blocked");
        ensure!(
            forecast.result == "Completes" || may_be_blocked,
            "the forecast is blocked after the verified fixes"
        );
    }
    Ok((fixed, forecast.result == "Completes"))
}

/// Runs the fixes, and waits until the cluster has settled.
async fn run_fixes(live: &LiveCluster<'_>, fixes: BTreeSet<&str>) -> anyhow::Result<()> {
    let cluster = live.ns.cluster();
    for fix in fixes {
        for patch in patches(fix)? {
            let [kind, name] = [&patch["kind"], &patch["metadata"]["name"]]
                .map(|text| text.as_str().unwrap_or_default());
            if live.ns.get(kind, name).await.is_ok() {
                live.ns
                    .kubectl([
                        "patch",
                        kind,
                        name,
                        "--type=merge",
                        "--patch",
                        &patch.to_string(),
                    ])
                    .ok()
                    .await?;
            } else {
                live.ns
                    .kubectl(["create", "--filename=-"])
                    .stdin(&patch.to_string())
                    .ok()
                    .await?;
            }
        }
        // A shell runs the commands, as if a user had pasted them.
        let commands = if is_yaml(fix) { "" } else { fix };
        let script = format!("kubectl() {{ \"$KUBECTL\" \"$@\"; }}\n{commands}");
        let shell = cluster.tool(Path::new("/bin/sh"), ["-ec", script.as_str()]);
        shell
            .env("KUBECTL", &cluster.programs().kubectl)
            .ok()
            .await?;
    }
    live.settle().await?;
    Ok(())
}

/// The fix of an interrupted Job is omitted, because the simulated Jobs never finish.
fn is_runnable(
    Finding {
        severity,
        fix,
        fix_verified,
        ..
    }: &Finding,
) -> bool {
    let has_command =
        fix.lines().any(|line| line.starts_with("kubectl ")) && !fix.contains("# Install ");
    let is_complete_yaml = is_yaml(fix) && !fix.contains("\n# kubectl ");
    *fix_verified
        && (has_command || is_complete_yaml)
        && matches!(severity.as_str(), "Blocked" | "Downtime")
}
