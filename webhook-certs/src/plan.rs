//! Plans the next step of CA rotation from the observed state.
//!
//! A rotation has three phases, and their order makes it safe:
//!
//! 1. **Publish** the next CA when the active CA is past two thirds of its lifetime. It is added to the bundle in the
//!    Secret and then to every webhook configuration, but does not sign yet.
//! 2. **Activate** it after every configuration has had the complete bundle for [`SETTLE`]. By then every API server
//!    trusts it, and replicas sign new leaves with it.
//! 3. **Retire** the old CA after every configuration has had both CAs for a further [leaf lifetime](LEAF_LIFETIME),
//!    so that every leaf it signed has expired. Counting from activation is not enough: while a configuration lacks
//!    the new CA, replicas keep signing with the old one.
//!
//! The planner is stateless. Each call compares the Secret with the live bundles, so leader changes, crashes and manual
//! edits need no special handling: a bundle that differs is patched, and a missing Secret is recreated. The only
//! history it needs, the time since which all bundles have been in sync, is stored in the Secret.
//!
//! To keep a stale leader harmless, the caller must:
//! * Plan from caches on every change and at least once per minute. Before executing any step except [`Step::Wait`],
//!   read the Secret and the configurations from the API server and plan again.
//! * Write the Secret and patch each configuration with the `resourceVersion` that was read. Use `create` for
//!   [`Step::Create`], and read again after a 409.
//! * Not plan until the configurations have been listed, because an empty list means that none exist.

use jiff::{SignedDuration, Timestamp};

use crate::ca::{Ca, GenerateError};
use crate::cert::{Certificate, saturating_add};
use crate::leaf::LEAF_LIFETIME;
use crate::secret::CaSecret;

/// How long every webhook configuration must have a new CA before that CA signs. API servers apply a
/// configuration change in 2 to 95 ms (measured). Two minutes also cover an API server that has to
/// re-list after a broken watch.
pub const SETTLE: SignedDuration = SignedDuration::from_mins(2);

/// Maximum number of CAs that a Secret adopts from live bundles. Belay's bundles have at most three, and
/// a foreign bundle that contains the whole web PKI must not fill the Secret.
const MAX_ADOPTED_CAS: usize = 16;

/// The kinds of objects that have a `caBundle`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ConfigKind {
    Validating,
    Mutating,
}

impl std::fmt::Display for ConfigKind {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Validating => "ValidatingWebhookConfiguration",
            Self::Mutating => "MutatingWebhookConfiguration",
        })
    }
}

/// A webhook entry in a webhook configuration. Displays as `ValidatingWebhookConfiguration belay, webhook
/// eviction.belay.dev`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Entry {
    /// The configuration's kind.
    pub kind: ConfigKind,
    /// The configuration's `metadata.name`.
    pub config: String,
    /// The entry's `webhooks[].name`.
    pub webhook: String,
}

impl std::fmt::Display for Entry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {}, webhook {}", self.kind, self.config, self.webhook)
    }
}

/// The current `caBundle` of a webhook entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LiveCaBundle {
    pub entry: Entry,
    /// The decoded `clientConfig.caBundle`. Empty if unset.
    pub ca_bundle: Vec<u8>,
}

impl LiveCaBundle {
    /// Returns the certificates that are usable trust anchors at `now`, in bundle order.
    pub(crate) fn anchors(&self, now: Timestamp) -> impl Iterator<Item = Certificate> {
        Certificate::readable_from_pem(&self.ca_bundle)
            .into_iter()
            .filter(move |certificate| certificate.can_anchor_at(now))
    }
}

/// Returns the entries whose `caBundle` is not `ca_bundle`, in input order.
pub(crate) fn differing_entries(live: &[LiveCaBundle], ca_bundle: &[u8]) -> Vec<Entry> {
    live.iter()
        .filter(|live| live.ca_bundle != ca_bundle)
        .map(|live| live.entry.clone())
        .collect()
}

/// The next step of a rotation. Execute it, then plan again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Create the missing Secret with a new CA, and keep trusting `keep`.
    Create {
        /// Valid CAs that the live bundles already trust. Replicas that serve a leaf from a deleted Secret
        /// stay trusted until they switch.
        keep: Vec<Certificate>,
    },
    /// Add the CAs that replicas currently use to the Secret's bundle. This is needed if the live bundles trust only
    /// other CAs, after a restore from backup or a migration from externally managed certificates.
    Adopt {
        /// Valid CAs that are in the live bundles but not in the Secret.
        keep: Vec<Certificate>,
    },
    /// Generate the next CA and add it to the Secret's bundle.
    Publish,
    /// Set or clear `observed-at` in the Secret.
    Record(BundleStatus),
    /// Start signing with the next CA, and keep trusting the old one.
    Activate,
    /// Remove the CAs whose leaves have all expired from the Secret's bundle.
    Retire,
    /// Write the Secret's bundle to the webhook entries that differ.
    PatchBundles {
        /// The desired `caBundle`.
        ca_bundle: Vec<u8>,
        /// The entries whose `caBundle` differs, in input order.
        targets: Vec<Entry>,
    },
    /// Nothing to do before `until`, unless something changes.
    Wait {
        /// Always later than `now`.
        until: Timestamp,
        /// What is due then.
        reason: WaitReason,
    },
}

/// What [`Step::Record`] writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BundleStatus {
    /// Every webhook entry now has the complete bundle.
    InSync,
    /// At least one entry no longer has the complete bundle, so pending waits restart.
    OutOfSync,
}

/// What a [`Step::Wait`] waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WaitReason {
    /// The active CA reaches two thirds of its lifetime.
    Renewal,
    /// Every API server has had time to see the next CA.
    Settled,
    /// The last leaf that a retiring CA could have signed has expired.
    Retirement,
}

/// A failure to apply a step to a Secret.
#[derive(Debug, thiserror::Error)]
pub enum ApplyError {
    /// The step was planned for a different state of the Secret.
    #[error(
        "rotation step {step} no longer applies because the CA Secret changed; the Secret will be read again"
    )]
    Outdated {
        /// The step's name.
        step: &'static str,
    },
    /// Generating a CA failed.
    #[error(transparent)]
    Generate(#[from] GenerateError),
}

/// Returns the next step, given the Secret and the bundles of all of Belay's webhook entries at `now`.
/// The same input always gives the same step.
///
/// Repairs take priority over rotation, and a rotation activates a CA only after every bundle has it.
pub fn plan(secret: Option<&CaSecret>, live: &[LiveCaBundle], now: Timestamp) -> Step {
    let Some(secret) = secret else {
        let mut keep = trusted_now(live, now);
        keep.truncate(MAX_ADOPTED_CAS);
        return Step::Create { keep };
    };

    let keep = to_adopt(secret, live, now);
    if !keep.is_empty() {
        return Step::Adopt { keep };
    }

    let ca_bundle = secret.bundle_pem();
    let targets = differing_entries(live, &ca_bundle);
    if !targets.is_empty() {
        // Clear `observed-at` before patching. After the patch, nothing would show that an API server may have seen
        // the wrong bundle, and the settle time would be cut short.
        return if secret.observed_at.is_some() {
            Step::Record(BundleStatus::OutOfSync)
        } else {
            Step::PatchBundles { ca_bundle, targets }
        };
    }

    let rotation = plan_rotation(secret, now);
    match plan_retirement(secret, now) {
        Some(retirement) => more_urgent(retirement, rotation),
        None => rotation,
    }
}

/// Returns the step that is due first. If both are due now, retirement comes first.
fn more_urgent(retirement: Step, rotation: Step) -> Step {
    let Step::Wait {
        until: retirement_due,
        ..
    } = retirement
    else {
        return retirement;
    };
    match rotation {
        Step::Wait { until, .. } if retirement_due < until => retirement,
        _ => rotation,
    }
}

/// Plans the removal of old CAs, which is due when the last leaf they could have signed has expired.
fn plan_retirement(secret: &CaSecret, now: Timestamp) -> Option<Step> {
    let has_retiring_cas = secret.retiring().next().is_some();
    if !has_retiring_cas {
        return None;
    }

    Some(after_in_sync_for(
        LEAF_LIFETIME,
        Step::Retire,
        WaitReason::Retirement,
        secret,
        now,
    ))
}

/// Plans the publication or activation of the next CA. Assumes that all bundles are in sync.
fn plan_rotation(secret: &CaSecret, now: Timestamp) -> Step {
    let active_validity = secret.active().certificate().validity;
    let Some(next) = secret.next() else {
        let until = active_validity.renew_at();
        return if active_validity.contains(now) && now < until {
            Step::Wait {
                until,
                reason: WaitReason::Renewal,
            }
        } else {
            Step::Publish
        };
    };

    let next_validity = next.certificate().validity;
    if !next_validity.contains(now) || next_validity.renew_at() <= now {
        // The next CA waited too long for its activation, or was generated with a wrong clock.
        return Step::Publish;
    }
    if !active_validity.contains(now) {
        // Leaves from the active CA are already rejected, so waiting cannot prevent any failed call.
        return Step::Activate;
    }

    after_in_sync_for(SETTLE, Step::Activate, WaitReason::Settled, secret, now)
}

/// Returns `step` once all bundles have been in sync for `duration`, and a record or wait step until then.
fn after_in_sync_for(
    duration: SignedDuration,
    step: Step,
    reason: WaitReason,
    secret: &CaSecret,
    now: Timestamp,
) -> Step {
    // Ignore a future timestamp, which can only come from a wrong clock.
    let Some(since) = secret.observed_at.filter(|&at| at <= now) else {
        return Step::Record(BundleStatus::InSync);
    };

    let until = saturating_add(since, duration);
    if until <= now {
        step
    } else {
        Step::Wait { until, reason }
    }
}

/// Returns the CAs that the live bundles trust and the Secret lacks, as far as [`MAX_ADOPTED_CAS`] allows. The list is
/// empty if any bundle trusts the active CA.
fn to_adopt(secret: &CaSecret, live: &[LiveCaBundle], now: Timestamp) -> Vec<Certificate> {
    let mut trusted = trusted_now(live, now);
    if trusted.contains(secret.active().certificate()) {
        return Vec::new();
    }

    trusted.retain(|certificate| !secret.bundle.contains(certificate));
    trusted.truncate(MAX_ADOPTED_CAS.saturating_sub(secret.retiring().count()));
    trusted
}

/// Returns the distinct trust anchors in the live bundles that are usable at `now`.
fn trusted_now(live: &[LiveCaBundle], now: Timestamp) -> Vec<Certificate> {
    let mut anchors: Vec<Certificate> = Vec::new();
    for certificate in live.iter().flat_map(|live| live.anchors(now)) {
        if !anchors.contains(&certificate) {
            anchors.push(certificate);
        }
    }
    anchors
}

impl Step {
    /// Returns a short name for logs, metrics and Events.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Create { .. } => "Create",
            Self::Adopt { .. } => "Adopt",
            Self::Publish => "Publish",
            Self::Record(_) => "Record",
            Self::Activate => "Activate",
            Self::Retire => "Retire",
            Self::PatchBundles { .. } => "PatchBundles",
            Self::Wait { .. } => "Wait",
        }
    }

    /// Returns the Secret to write, or `None` if this step does not write it. `ca_name` is the prefix of a
    /// new CA's common name.
    ///
    /// # Errors
    /// Fails if the step does not apply to `secret`, or if key generation fails.
    pub fn apply(
        &self,
        secret: Option<&CaSecret>,
        ca_name: &str,
        now: Timestamp,
    ) -> Result<Option<CaSecret>, ApplyError> {
        let outdated = || ApplyError::Outdated { step: self.name() };
        let existing = || secret.cloned().ok_or_else(outdated);

        let written = match self {
            Self::PatchBundles { .. } | Self::Wait { .. } => return Ok(None),
            Self::Create { .. } if secret.is_some() => return Err(outdated()),
            Self::Create { keep } => CaSecret::new(Ca::generate(ca_name, now)?, keep.clone()),
            Self::Adopt { keep } => adopted(existing()?, keep),
            Self::Publish => published(existing()?, Ca::generate(ca_name, now)?),
            Self::Record(status) => recorded(existing()?, *status, now),
            Self::Activate => activated(existing()?, now).ok_or_else(outdated)?,
            Self::Retire => retired(existing()?),
        };
        Ok(Some(written))
    }
}

fn adopted(mut secret: CaSecret, keep: &[Certificate]) -> CaSecret {
    let unknown: Vec<Certificate> = keep
        .iter()
        .filter(|certificate| !secret.bundle.contains(certificate))
        .cloned()
        .collect();
    secret.bundle.extend(unknown);
    secret.observed_at = None;
    secret
}

fn published(mut secret: CaSecret, next: Ca) -> CaSecret {
    if let Some(unused) = secret.next.take() {
        // The previous next CA never signed a leaf, so it can leave the bundle immediately.
        secret
            .bundle
            .retain(|certificate| certificate != unused.certificate());
    }

    secret.bundle.push(next.certificate().clone());
    secret.next = Some(next);
    secret.observed_at = None;
    secret
}

fn recorded(mut secret: CaSecret, status: BundleStatus, now: Timestamp) -> CaSecret {
    secret.observed_at = match status {
        BundleStatus::InSync => Some(now),
        BundleStatus::OutOfSync => None,
    };
    secret
}

fn activated(mut secret: CaSecret, now: Timestamp) -> Option<CaSecret> {
    secret.active = secret.next.take()?;
    // The bundle is unchanged and in sync. The old CA stops signing now, so its retirement counts from now.
    secret.observed_at = Some(now);
    Some(secret)
}

fn retired(mut secret: CaSecret) -> CaSecret {
    let bundle = std::mem::take(&mut secret.bundle);
    secret.bundle = bundle
        .into_iter()
        .filter(|certificate| secret.is_signer(certificate))
        .collect();
    secret.observed_at = None;
    secret
}

#[cfg(test)]
mod tests;
