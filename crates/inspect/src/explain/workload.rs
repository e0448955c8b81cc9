//! Explains a Deployment or Rollout: the policy that protects it, and the result of evicting each of its pods.

use belay_decide::drain::Moment;
use belay_decide::handover::Workload;
use belay_decide::hold;
use belay_decide::policy::{PolicyView, Protection, Source, annotation_error, template_warnings};
use belay_decide::policy_status::{Condition, conditions, evidence};
use belay_decide::removers::{PodFacts, budget_denial};
use belay_decide::view::Strategy;
use belay_decide::view::hold::HoldView;
use jiff::Timestamp;
use schemars::JsonSchema;
use serde::Serialize;

use super::labels::misplaced_ignore_label;
use super::observed::ObservedWorkloads;
use super::pod::{EvictionReport, HoldReport, write_warnings};
use super::unread::write_unread;
use belay_cluster::cache::index::{Policy, SelectedWorkload, WorkloadKey};
use belay_cluster::project;
use belay_cluster::watch::subset::PodSubset;
use belay_report::page::{HumanReadable, Page, Row};

/// The explanation of a Deployment or Rollout.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    kind: &'static str,
    namespace: String,
    name: String,
    replicas: i32,
    strategy: &'static str,
    /// Omitted if the workload is not opted in.
    #[serde(skip_serializing_if = "Option::is_none")]
    protection: Option<ProtectionReport>,
    /// The error in the workload's handover annotation.
    #[serde(skip_serializing_if = "Option::is_none")]
    mistake: Option<String>,
    /// The conditions that a HandoverPolicy would report for this workload alone.
    /// They are computed now, so they differ from the stored status if the controller is not running.
    conditions: Vec<ConditionReport>,
    /// The autoscaler that controls the replica count, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    autoscaler: Option<String>,
    /// The temporary replicas that a handover added.
    #[serde(skip_serializing_if = "Option::is_none")]
    surge: Option<String>,
    pods: Vec<PodReport>,
    /// The workload's EvictionHolds.
    holds: Vec<HoldReport>,
    /// Outages of Belay, labels that have no effect, and gaps in the protection.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
    /// What could not be read, and why.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    unread: Vec<String>,
}

#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct ProtectionReport {
    by: String,
    /// The handover method. With `Auto`, the method that applies now.
    handover: &'static str,
    /// Whether `handover: Auto` selected the mode.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    auto: bool,
    readiness_deadline_seconds: u32,
}

#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct ConditionReport {
    r#type: &'static str,
    /// `True`, `False` or `Unknown`.
    status: &'static str,
    reason: &'static str,
    message: String,
}

#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct PodReport {
    name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    node: Option<String>,
    /// Why the pod's node is being removed. Omitted if it is not.
    #[serde(skip_serializing_if = "Option::is_none")]
    doomed: Option<String>,
    /// The result if the pod were evicted now.
    eviction: EvictionReport,
}

/// Explains a workload. Returns `None` if the workload does not exist.
pub(super) fn explain(
    observed: &ObservedWorkloads,
    namespace: &str,
    name: &str,
    now: Timestamp,
) -> Option<Report> {
    let key = WorkloadKey::new(namespace, name);
    let default = &observed.settings.default_policy;
    let source = observed
        .index
        .with_deployment(&key, default, |selected, _, _| selected.protection.clone())?;
    let policies = observed
        .index
        .map_policies(namespace, default, |state| state.policy.clone());
    let source = source.map(|protection| protection.source);
    let stored = policies
        .into_iter()
        .find(|policy| source == Some(Source::Policy(policy.view.name.clone())));
    let (mut report, placements) =
        observed
            .index
            .with_deployment(&key, default, |selected, workload, holds| {
                (
                    report(observed, selected, stored.as_ref(), &holds, now),
                    pod_placements(workload),
                )
            })?;
    let pods = placements
        .into_iter()
        .map(|PodPlacement { name, node, doomed }| {
            let eviction = eviction(observed, namespace, &name, now);
            PodReport {
                name,
                node,
                doomed,
                eviction,
            }
        });
    report.pods = pods.collect();
    let mut labels = report
        .pods
        .iter()
        .filter_map(|pod| find_pod(observed, &pod.name)?.metadata.labels.as_ref());
    report
        .warnings
        .extend(labels.find_map(misplaced_ignore_label));
    Some(report)
}

/// Applies the controller's dry runs, which this command cannot repeat, as the governing policy's status reports them.
fn apply_evidence(
    conditions: &mut [Condition; 3],
    selected: &SelectedWorkload<'_>,
    policy: Option<&Policy>,
    now: Timestamp,
) {
    let no_result = if policy.is_some() {
        "the policy's status does not confirm that the API server accepts Belay's writes"
    } else {
        "without a HandoverPolicy, only a NotProtected Event shows if the API server rejects Belay's writes"
    };
    evidence::apply(
        conditions,
        &[selected.evidence(None, now)],
        policy.and_then(Policy::stored_protected),
        no_result,
    );
}

fn report(
    observed: &ObservedWorkloads,
    selected: &SelectedWorkload<'_>,
    policy: Option<&Policy>,
    holds: &[&HoldView],
    now: Timestamp,
) -> Report {
    let deployment = selected.deployment;
    let excluded =
        !observed.settings.hold_enabled || observed.settings.rules.excludes(&deployment.namespace);
    let conditions = selected.protection.as_ref().map(|protection| {
        let mut conditions = conditions(
            &as_policy(&deployment.namespace, protection),
            None,
            excluded,
            &[selected.target(
                observed.quota_rejection.as_deref(),
                observed.settings.rules.abandon_after,
                now,
            )],
        );
        for outage in observed.health.outages() {
            outage.apply(&mut conditions);
        }
        apply_evidence(&mut conditions, selected, policy, now);
        conditions
    });
    let outages = observed
        .health
        .outages()
        .map(|outage| outage.message.clone());
    let of_template = selected
        .protection
        .iter()
        .flat_map(|_| template_warnings(deployment));
    let record = selected
        .autoscaler
        .map_or(deployment.surge.as_ref(), |autoscaler| {
            autoscaler.surge.as_ref()
        });
    Report {
        kind: deployment.kind.as_str(),
        mistake: annotation_error(deployment),
        namespace: deployment.namespace.clone(),
        name: deployment.name.clone(),
        replicas: deployment.replicas,
        strategy: match deployment.strategy {
            Strategy::Recreate => "Recreate",
            Strategy::RollingUpdate { .. } => "RollingUpdate",
        },
        protection: selected
            .protection
            .as_ref()
            .map(|protection| ProtectionReport {
                by: match &protection.source {
                    Source::Policy(name) => format!("HandoverPolicy {name}"),
                    Source::Annotation => "its annotation".to_owned(),
                    Source::Default => "evictionHold.defaultPolicy".to_owned(),
                },
                handover: protection.settings.mode.as_str(),
                auto: protection.settings.is_auto,
                readiness_deadline_seconds: protection.settings.readiness_deadline_seconds,
            }),
        conditions: conditions
            .into_iter()
            .flatten()
            .map(|condition| ConditionReport {
                r#type: condition.kind,
                status: condition
                    .status
                    .map_or("Unknown", |status| if status { "True" } else { "False" }),
                reason: condition.reason,
                message: condition.message,
            })
            .collect(),
        autoscaler: selected.autoscaler.map(|autoscaler| {
            let minimum = autoscaler
                .minimum
                .map_or_else(|| "unset".to_owned(), |minimum| minimum.to_string());
            format!(
                "{} {} (minimum {minimum}, maximum {})",
                autoscaler.scaler_kind.kind(),
                autoscaler.object.name,
                autoscaler.maximum
            )
        }),
        surge: record.map(|record| {
            format!(
                "{} added to the original {}, since {:.0}",
                record.surge, record.base, record.since
            )
        }),
        pods: Vec::new(),
        holds: holds
            .iter()
            .map(|hold| HoldReport::from_hold(hold))
            .collect(),
        warnings: outages
            .chain(observed.warnings.iter().cloned())
            .chain(of_template)
            .collect(),
        unread: observed.unread.clone(),
    }
}

/// Returns a policy that is equivalent to the workload's protection.
fn as_policy(namespace: &str, protection: &Protection) -> PolicyView {
    let name = match &protection.source {
        Source::Policy(name) => name.clone(),
        Source::Annotation | Source::Default => String::new(),
    };
    PolicyView {
        namespace: namespace.to_owned(),
        name,
        created: 0,
        by_name: true,
        settings: protection.settings.clone(),
    }
}

/// A pod and its node.
struct PodPlacement {
    name: String,
    node: Option<String>,
    doomed: Option<String>,
}

fn pod_placements(workload: &Workload<'_>) -> Vec<PodPlacement> {
    let doomed = |node: &str| {
        workload
            .node_removals
            .get(node)
            .map(|doomed| doomed.by.to_string())
    };
    let mut placements: Vec<_> = workload
        .pods
        .iter()
        .map(|pod| PodPlacement {
            name: pod.name.to_string(),
            node: pod.node.as_deref().map(str::to_owned),
            doomed: pod.node.as_deref().and_then(doomed),
        })
        .collect();
    placements.sort_by(|one, other| one.name.cmp(&other.name));
    placements
}

fn find_pod<'a>(observed: &'a ObservedWorkloads, name: &str) -> Option<&'a PodSubset> {
    observed
        .pods
        .iter()
        .find(|pod| pod.metadata.name.as_deref() == Some(name))
}

/// Returns the result of an eviction at `now`. Ignores busy rules, which `belay explain pod` covers.
fn eviction(
    observed: &ObservedWorkloads,
    namespace: &str,
    name: &str,
    now: Timestamp,
) -> EvictionReport {
    let request = hold::Request {
        namespace,
        name,
        uid: None,
        dry_run: false,
        evictor: "",
        grace_period_seconds: None,
    };
    let moment = Moment {
        wall: now,
        uptime: std::time::Duration::ZERO,
    };
    let answer = observed.index.with_eviction_facts(
        namespace,
        name,
        &observed.settings.default_policy,
        true,
        |facts| hold::decide(&request, &observed.settings.rules, facts, None, moment).answer,
    );
    let denial = find_pod(observed, name).and_then(|pod| {
        let budgets = project::removers::budgets(pod, &observed.budgets);
        budget_denial(&PodFacts {
            budgets: &budgets,
            ..project::removers::pod(pod, now)
        })
    });
    EvictionReport::new(&answer, &observed.health, denial)
}

impl HumanReadable for Report {
    fn write(&self, page: &mut Page) {
        let noun = if self.replicas == 1 {
            "replica"
        } else {
            "replicas"
        };
        let details = format!(": {} {noun}, {}", self.replicas, self.strategy);
        page.heading(
            &format!("{} {}/{}", self.kind, self.namespace, self.name),
            &details,
        );
        page.gap();
        match &self.protection {
            None => {
                let why = self
                    .mistake
                    .as_deref()
                    .unwrap_or("no HandoverPolicy or annotation enables handovers, or belay.dev/handover opts out");
                page.line(0, &format!("Not protected: {why}"));
            }
            Some(ProtectionReport {
                by,
                handover,
                auto,
                readiness_deadline_seconds: seconds,
            }) => {
                let auto = if *auto { " (Auto)" } else { "" };
                let state = match self.conditions.last().map(|protected| protected.status) {
                    Some("True") => "Protected",
                    Some("Unknown") => "Opted in",
                    _ => "Not protected, although opted in",
                };
                page.line(
                    0,
                    &format!(
                        "{state} by {by}: handover {handover}{auto}, readiness deadline {seconds}s"
                    ),
                );
            }
        }
        for ConditionReport {
            r#type: kind,
            status,
            reason,
            message,
        } in &self.conditions
        {
            page.line(2, &format!("{kind}: {status} ({reason})"));
            page.line(4, message);
        }
        let is_shown = |warning: &str| {
            self.conditions
                .iter()
                .any(|condition| condition.message.contains(warning))
        };
        write_warnings(
            page,
            self.warnings.iter().filter(|warning| !is_shown(warning)),
        );
        if let Some(autoscaler) = &self.autoscaler {
            page.gap();
            page.line(0, &format!("Scaled by {autoscaler}"));
        }
        if let Some(surge) = &self.surge {
            page.gap();
            page.line(0, &format!("Surge replicas: {surge}"));
        }
        page.gap();
        let suffix = if self.pods.is_empty() { " none" } else { "" };
        page.heading("Pods, if evicted now:", suffix);
        let rows = self.pods.iter().map(|pod| {
            let node = pod.node.as_deref().unwrap_or("no node yet");
            let node = pod
                .doomed
                .as_ref()
                .map_or_else(|| node.to_owned(), |by| format!("{node} ({by})"));
            let (verdict, tone) = pod.eviction.verdict();
            let answer = format!("{verdict} ({})", pod.eviction.cause());
            let message = pod.eviction.message.clone().unwrap_or_default();
            Row::new([pod.name.clone(), node, answer])
                .with_tone(2, tone)
                .note(message)
        });
        page.table(&["POD", "NODE", "EVICTION"], "", &rows.collect::<Vec<_>>());
        if !self.holds.is_empty() {
            page.gap();
            page.heading("Holds:", "");
        }
        for hold in &self.holds {
            page.line(2, &hold.to_string());
        }
        write_unread(page, &self.unread);
    }
}
