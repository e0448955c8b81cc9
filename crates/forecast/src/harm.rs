//! Orders findings by the harm that they do, and decides which of them a summary can fold.
//!
//! Lost data precedes downtime. Within a severity, what the whole cluster needs comes first, and then the longest expected outage.
//! A summary folds the platform's workloads that recover, and restarts of up to a minute of workloads without a
//! Service. It never folds the downtime of DNS or a lost quorum.

use std::cmp::Reverse;

use belay_core::managers::ManagerKind;
use belay_core::quorum;

use crate::facts::Workload;
use crate::report::{Finding, FindingReason, Fold, Harm, Impact, Role, Severity};

/// The longest downtime that counts as a short restart.
const SHORT_RESTART_SECONDS: u64 = 60;

impl Impact {
    /// `downtime` is the finding's longest shortage in seconds: 0 if it has none, and `None` if one does not end.
    pub(crate) fn of_workload(
        workload: &Workload,
        reason: FindingReason,
        severity: Severity,
        downtime: Option<u64>,
    ) -> Self {
        let harm = if downtime.is_some() {
            Harm::Other
        } else {
            Harm::Endless
        };
        let role = role(workload, reason, severity);
        let seconds = downtime.unwrap_or(0);

        let is_platform = workload.has_manager(ManagerKind::Platform);
        let is_short = harm == Harm::Other
            && role == Role::Other
            && reason == FindingReason::NoReplicaLeft
            && seconds <= SHORT_RESTART_SECONDS;
        let has_quorum = workload.is_stateful_set()
            && quorum::majority(workload.replicas.unwrap_or(0) as usize).is_some();
        let loses_quorum = reason == FindingReason::QuorumLost
            || (has_quorum && reason.implies(FindingReason::QuorumLost));

        let fold = match severity {
            Severity::Downtime if loses_quorum => Fold::Never,
            Severity::Blocked | Severity::Downtime if workload.is_cluster_dns => Fold::Never,
            Severity::Downtime if is_platform && harm != Harm::Endless => Fold::Platform,
            Severity::Downtime if is_short => Fold::ShortRestart,
            _ => Fold::IfCrowded,
        };

        Self {
            harm,
            role,
            seconds,
            fold,
            ..Self::default()
        }
    }
}

fn role(workload: &Workload, reason: FindingReason, severity: Severity) -> Role {
    let is_down = severity == Severity::Downtime;
    match reason {
        _ if is_down && workload.is_cluster_dns => Role::Dns,
        FindingReason::WebhookLosesBackends => Role::Webhook,
        FindingReason::NoReplicaLeft if !workload.injectors.is_empty() => Role::Webhook,
        _ if is_down && workload.has_load_balancer => Role::LoadBalancer,
        FindingReason::QuorumLost | FindingReason::PrimaryEvicted => Role::StatefulService,
        _ if workload.has_service() && workload.is_stateful_set() => Role::StatefulService,
        _ if workload.has_service() => Role::Service,
        _ => Role::Other,
    }
}

/// Sorts findings with the most harmful first.
pub(crate) fn sort(findings: &mut [Finding]) {
    let key = |finding: &Finding| {
        let impact = finding.impact;
        let cluster_role = if impact.role.is_cluster_wide() {
            impact.role
        } else {
            Role::Other
        };
        (
            finding.rank(),
            !finding.reason.destroys_data(),
            cluster_role,
            impact.harm,
            Reverse(finding.outage().likely()),
            impact.role,
            finding.reason,
        )
    };

    findings.sort_by(|a, b| {
        key(a)
            .cmp(&key(b))
            .then_with(|| a.workload.cmp(&b.workload))
    });
}
