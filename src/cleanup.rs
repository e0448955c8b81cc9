//! `belay cleanup`: takes away what Belay wrote on pods, the replicas that it added for a while, and what is left of a
//! consolidation, exactly that, and nothing of anybody else's.
//!
//! Run by the chart's hooks: before an uninstall, and after an upgrade that leaves nobody to look after what stands
//! there. What writes must be silent first ([`stop`]), or it would put back what is taken away.

mod commands;
mod holds;
mod report;
mod stop;
mod surges;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use anyhow::{Context as _, anyhow, bail};
use belay_decide::busy::hints;
use belay_decide::cost::{COST_ANNOTATION, VICTIM};
use belay_decide::ownership::{Key, MANAGED_ANNOTATION, Record, release};
use belay_decide::view::cost::parse_cost;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::ListParams;
use kube::{Api, Client};

use self::report::Cleaned;
pub(crate) use self::report::Report;
pub(crate) use self::stop::Release;
use belay_cluster::apply::{ApplyError, patch_pod, with_timeout};
use belay_cluster::project::object_ref;
use belay_cluster::rate::TokenBucket;

/// Passes over all pods. The second finds what a webhook call in flight stamped meanwhile; a pod that changed under our
/// hands is met again.
const PASSES: usize = 10;

/// Pods in one page.
const PAGE: u32 = 500;

/// Writes a second: more than the controller makes, since somebody waits for the uninstall.
const WRITES_PER_SECOND: u32 = 50;

/// How to clean up. The flags of `belay cleanup` describe the fields.
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
pub(crate) struct Options<'a> {
    pub(crate) stop_controller: bool,
    pub(crate) as_hook: bool,
    pub(crate) keep: Keep,
    pub(crate) keep_holds: bool,
    pub(crate) keep_consolidation: bool,
    pub(crate) dry_run: bool,
    /// Receives the report. A cleanup that fails for some objects still reports the others.
    pub(crate) report: &'a dyn Fn(&Report) -> anyhow::Result<()>,
}

/// The annotations that are not removed, because an enabled capability maintains them.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Keep {
    pub(crate) busy_hints: bool,
    pub(crate) deletion_costs: bool,
    pub(crate) handovers: bool,
}

impl Keep {
    /// This key stays, which was written with this value.
    fn keeps(self, key: &Key, value: Option<&str>) -> bool {
        if key.name() != COST_ANNOTATION {
            return self.busy_hints;
        }
        if value.and_then(parse_cost) == Some(VICTIM) {
            return self.handovers;
        }
        self.deletion_costs || self.busy_hints
    }
}

/// What to do where Belay was stopped and something could not be taken off.
const UNFINISHED: &str = "its uninstallation is not complete. To end it, run it again, or leave the rest where it is \
                          (helm uninstall --no-hooks); to have Belay back, helm rollback";

/// Removes what Belay wrote, or only reports it in a dry run.
pub(crate) async fn run(release: &Release<'_>, options: &Options<'_>) -> anyhow::Result<()> {
    let client = release.client;
    if options.stop_controller {
        let is_still_asked = match if options.as_hook { release.runs_hooks().await? } else { Some(true) } {
            Some(true) => release.stop().await?,
            Some(false) => {
                tracing::info!(
                    "neither Helm nor Argo CD has installed Belay, so this is no uninstallation: nothing is done"
                );
                return Ok(());
            }
            // It may be about to be installed, and must not be stopped then.
            None => false,
        };
        let holds = if is_still_asked {
            format!("holds busy pods until you delete the ValidatingWebhookConfiguration {}", release.validating)
        } else {
            "holds nothing".to_owned()
        };
        return clean(client, options).await.with_context(|| format!("Belay is stopped and {holds}, but {UNFINISHED}"));
    }
    // Most clusters have nothing to be cleaned after an upgrade, and should not wait for anything.
    let found = Passes::run(client, None, options.keep).await?;
    let holds = holds(client, None, options).await?;
    let command = if options.keep_consolidation { Ok(None) } else { commands::left(client).await };
    // A hook may look only where the leader before may have been carrying commands out, and that one may still begin one.
    let may_have_command = matches!(&command, Ok(Some(left)) if options.as_hook || !left.is_empty());
    if options.dry_run || (found.found() + holds.found == 0 && !may_have_command) {
        let left = command.as_ref().ok().cloned().flatten().unwrap_or_default();
        let objects = [found.surges.objects, found.pods.objects, holds.objects, left].concat();
        return (options.report)(&Report::of(options.dry_run, objects)).and(command.map(drop));
    }
    release.await_rollout().await?;
    let cleaned = clean(client, options).await;
    if options.as_hook {
        cleaned.context("the upgrade is done but for this; with cleanup.onUpgrade=false it leaves the rest where it is")
    } else {
        cleaned
    }
}

async fn holds(client: &Client, rate: Option<&TokenBucket>, options: &Options<'_>) -> anyhow::Result<Pass> {
    if options.keep_holds || options.keep.handovers { Ok(Pass::default()) } else { holds::pass(client, rate).await }
}

/// Takes everything away, and says what that was.
async fn clean(client: &Client, options: &Options<'_>) -> anyhow::Result<()> {
    let rate = TokenBucket::new(WRITES_PER_SECOND);
    // First, since a taint costs a node; and a failure here keeps no pod from being cleaned.
    let mut undone = Vec::new();
    let command = if options.keep_consolidation { Ok(()) } else { commands::undo(client, &rate, &mut undone).await };
    let mut done = Report::of(false, undone);
    for _ in 0..PASSES {
        let passes = Passes::run(client, Some(&rate), options.keep).await?;
        let is_over = passes.found() == 0 && passes.pods.is_whole && passes.surges.is_whole;
        done.add(passes.surges.objects.into_iter().chain(passes.pods.objects));
        if is_over {
            // Once, and last: a webhook that still runs records them again for as long as somebody drains.
            done.add(holds(client, Some(&rate), options).await?.objects);
            return (options.report)(&done).and(command);
        }
        // What is refused now is so in the next pass.
        let refused: Vec<_> = passes.surges.refused.iter().chain(&passes.pods.refused).collect();
        if let Some(refusal) = refused.first() {
            (options.report)(&done)?;
            bail!(
                "{} objects cannot be cleaned, the first because: {refusal}; mend that and run it again",
                refused.len()
            );
        }
    }
    bail!("after {PASSES} passes there is still something of Belay's: something goes on writing it; see the log")
}

/// One look at everything.
struct Passes {
    surges: Pass,
    pods: Pass,
}

impl Passes {
    /// Surges first: what their pods carry says which of them go.
    async fn run(client: &Client, rate: Option<&TokenBucket>, keep: Keep) -> anyhow::Result<Self> {
        let surges = if keep.handovers {
            Pass { is_whole: true, ..Pass::default() }
        } else {
            surges::pass(client, rate).await?
        };
        Ok(Self { surges, pods: pass(client, rate, keep).await? })
    }

    fn found(&self) -> usize {
        self.surges.found + self.pods.found
    }
}

#[derive(Default)]
struct Pass {
    found: usize,
    /// What was cleaned; without a rate, what would be.
    objects: Vec<Cleaned>,
    refused: Vec<String>,
    /// All were looked at.
    is_whole: bool,
}

impl Pass {
    fn add(&mut self, other: Self) {
        self.found += other.found;
        self.objects.extend(other.objects);
        self.refused.extend(other.refused);
        self.is_whole &= other.is_whole;
    }
}

/// Why something could not be read, and what to do: the applier's errors speak of writes.
fn unreadable(error: ApplyError) -> anyhow::Error {
    match error {
        ApplyError::Forbidden { object, message } => {
            anyhow!(
                "cannot read {object}: {message}; ask for that right, or act as somebody who has it (--context, --as)"
            )
        }
        ApplyError::Refused { object, message } | ApplyError::Unreachable { object, message } => {
            anyhow!("cannot read {object}: {message}")
        }
        other => other.into(),
    }
}

/// Looks at every pod once; without a rate it only notes what it finds.
async fn pass(client: &Client, rate: Option<&TokenBucket>, keep: Keep) -> anyhow::Result<Pass> {
    let all: Api<Pod> = Api::all(client.clone());
    let mut page = ListParams::default().limit(PAGE);
    let mut pass = Pass::default();
    loop {
        let pods = match with_timeout("the list of pods".to_owned(), all.list_metadata(&page)).await {
            Ok(pods) => pods,
            // The list grew too old while its pods were written: the next pass begins a new one.
            Err(error) if error.is_benign() => return Ok(pass),
            Err(error) => return Err(unreadable(error)),
        };
        for pod in &pods.items {
            let Some(changes) = undo(&pod.metadata, keep) else { continue };
            pass.found += 1;
            let object = object_ref(&pod.metadata);
            let cleaned = Cleaned::of("Pod", &object, changes.keys().map(Key::name));
            let Some(rate) = rate else {
                pass.objects.push(cleaned);
                continue;
            };
            rate.take().await;
            match with_timeout(cleaned.to_string(), patch_pod(client, &object, &changes)).await {
                Ok(_) => pass.objects.push(cleaned),
                // Met again in the next pass.
                Err(error) if error.is_benign() || matches!(error, ApplyError::Unreachable { .. }) => {
                    tracing::debug!(%error, "looking again");
                }
                // One pod that cannot be written keeps no other from being cleaned.
                Err(error) => pass.refused.push(error.to_string()),
            }
        }
        match pods.metadata.continue_.filter(|token| !token.is_empty()) {
            Some(token) => page = page.continue_token(&token),
            None => return Ok(Pass { is_whole: true, ..pass }),
        }
    }
}

/// What takes ours off a pod, the record included; absent where there is nothing of ours on it.
///
/// Only keys that Belay ever writes: the record stands on the pod, where somebody may have written into it, and who runs
/// this may remove more than they.
fn undo(meta: &ObjectMeta, keep: Keep) -> Option<BTreeMap<Key, Option<String>>> {
    let annotations = meta.annotations.as_ref()?;
    let text = annotations.get(MANAGED_ANNOTATION)?;
    let mut record = Record::parse(Some(text));
    let rest = record.split_off(|key, value| keep.keeps(key, value)).render();
    // There is nothing but what is kept.
    if rest.as_ref() == Some(text) {
        return None;
    }
    let labels = meta.labels.iter().flatten().map(|(key, value)| (Key::label(key), value.clone()));
    let present = annotations.iter().map(|(key, value)| (Key::annotation(key), value.clone())).chain(labels).collect();
    let mut changes = release(&record, &present);
    changes.retain(|key, _| hints::keys().contains(key));
    changes.insert(Key::annotation(MANAGED_ANNOTATION), rest);
    Some(changes)
}
