//! This replica's serving certificate. It is signed in memory or read from files, and rotated without dropping connections.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use parking_lot::Mutex;
use rustls::sign::CertifiedKey;
use tokio_util::sync::CancellationToken;
use webhook_certs::cert::Validity;
use webhook_certs::replica::{NotReady, Tick};
use webhook_certs::{CertResolver, LeafRequest, LiveCaBundle, MountedReplica, Replica, external};

use belay_cache::trust::Trust;
use belay_client::clock::Clock;
use belay_client::tasks::Tasks;
use belay_client::watch::mounted;
use belay_metrics::{Metrics, Role};

/// How often to check the wall clock. Timers stop while a machine is suspended, but certificates still expire.
const TICK: Duration = Duration::from_secs(30);

/// Where the certificate comes from.
pub enum Source {
    /// Signed by this replica with the CA in the CA Secret.
    Own(LeafRequest),
    /// Read from this directory. It must be valid for these DNS names.
    Files(PathBuf, Vec<String>),
}

/// A handle to the serving certificate, shared with the task that renews it.
#[derive(Clone)]
pub struct ServingLeaf {
    state: Arc<Mutex<State>>,
    trust: Trust,
    metrics: Arc<Metrics>,
}

struct State {
    provider: Provider,
    last_error: Option<RefreshError>,
}

/// A problem with the CA Secret or the mounted files.
#[derive(Clone, Debug, PartialEq, Eq)]
struct RefreshError {
    effect: Effect,
    error: String,
}

/// How a refresh error affects the served certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Effect {
    /// There is no certificate to serve yet.
    NoCertificate,
    /// The current certificate is still served, but cannot be renewed.
    NotRenewed,
    /// The CA Secret is invalid. Certificates are signed with the last valid CA.
    LastValidCa,
}

/// The state machine that selects the certificate to serve.
enum Provider {
    Own(Box<Replica>),
    Files(PathBuf, MountedReplica),
}

/// The result of one refresh.
struct Refresh {
    /// The new certificate to serve, and its validity period.
    new_certificate: Option<(Arc<CertifiedKey>, Validity)>,
    /// The validity period of the CA.
    ca_validity: Option<Validity>,
    error: Option<RefreshError>,
}

impl Refresh {
    /// Converts the result of a provider's tick. `key_and_validity` unpacks the provider's type of certificate.
    fn from_tick<C, E: Display>(
        tick: Result<Tick<C>, E>,
        key_and_validity: impl FnOnce(C) -> (Arc<CertifiedKey>, Validity),
        ca_validity: Option<Validity>,
    ) -> Self {
        let mut refresh = Self {
            new_certificate: None,
            ca_validity,
            error: None,
        };
        match tick {
            Ok(Tick::Switched(certificate)) => {
                refresh.new_certificate = Some(key_and_validity(certificate));
            }
            Ok(Tick::Unchanged | Tick::Waiting { .. }) => {}
            Err(error) => {
                refresh.error = Some(RefreshError {
                    effect: Effect::NotRenewed,
                    error: error.to_string(),
                });
            }
        }
        refresh
    }
}

impl ServingLeaf {
    /// Spawns a task that keeps a current certificate in `resolver` until `stop` is canceled.
    pub fn spawn(
        trust: Trust,
        source: Source,
        resolver: Arc<CertResolver>,
        metrics: Arc<Metrics>,
        tasks: &Tasks,
        stop: CancellationToken,
    ) -> Self {
        let leaf = Self::new(trust, source, metrics);
        drop(tasks.spawn("serving certificate", leaf.clone().run(resolver, stop)));
        leaf
    }

    fn new(trust: Trust, source: Source, metrics: Arc<Metrics>) -> Self {
        let provider = match source {
            Source::Own(request) => Provider::Own(Box::new(Replica::new(request))),
            Source::Files(directory, names) => {
                Provider::Files(directory, MountedReplica::new(names))
            }
        };
        let state = State {
            provider,
            last_error: None,
        };

        Self {
            state: Arc::new(Mutex::new(state)),
            trust,
            metrics,
        }
    }

    /// Checks that the API server will trust the served certificate.
    pub fn ready(&self) -> Result<(), String> {
        self.trust.ready()?;
        self.state
            .lock()
            .ready(&self.trust.live_bundles(), Clock::wall())
    }

    async fn run(self, resolver: Arc<CertResolver>, stop: CancellationToken) {
        let mut changes = self.trust.changes();
        let poll_interval = self.state.lock().provider.poll_interval();

        loop {
            self.tick(&resolver, Clock::wall());
            tokio::select! {
                _ = changes.changed() => {}
                () = tokio::time::sleep(poll_interval) => {}
                () = stop.cancelled() => return,
            }
        }
    }

    /// Refreshes the certificate. A repeated error is logged only once.
    fn tick(&self, resolver: &CertResolver, now: Timestamp) {
        let mut state = self.state.lock();
        let refresh = state.provider.refresh(&self.trust, now);

        if let Some((certified, validity)) = refresh.new_certificate {
            resolver.set_certified(certified);
            self.metrics
                .certificate_validity(Role::Leaf, Some(validity));
            tracing::info!(not_after = %validity.not_after, "serving certificate switched");
        }
        self.metrics
            .certificate_validity(Role::Authority, refresh.ca_validity);

        if let Some(error) = &refresh.error
            && state.last_error.as_ref() != Some(error)
        {
            error.log();
            if matches!(state.provider, Provider::Files(..)) {
                self.metrics.certificate_files_refused();
            }
        }
        state.last_error = refresh.error;
    }
}

impl RefreshError {
    fn log(&self) {
        let error = &self.error;
        match self.effect {
            Effect::NoCertificate => tracing::error!(%error, "no serving certificate yet"),
            Effect::NotRenewed => {
                tracing::error!(
                    %error,
                    "failed to renew the serving certificate; still serving the current one (check for an expired CA \
                     or invalid mounted files)"
                );
            }
            Effect::LastValidCa => {
                tracing::error!(
                    %error,
                    "the CA Secret is invalid; signing certificates with the last valid CA until you repair or \
                     delete the Secret"
                );
            }
        }
    }
}

impl State {
    fn ready(&self, bundles: &[LiveCaBundle], now: Timestamp) -> Result<(), String> {
        let readiness = match &self.provider {
            Provider::Own(replica) => replica.ready(bundles, now),
            Provider::Files(_, mounted) => mounted.ready(bundles, now),
        };

        match (readiness, &self.last_error) {
            (Ok(()), _) => Ok(()),
            (Err(NotReady::NoLeaf | NotReady::NoPair), Some(last_error)) => {
                Err(format!("no serving certificate yet: {}", last_error.error))
            }
            (Err(reason), _) => Err(reason.to_string()),
        }
    }
}

impl Provider {
    fn poll_interval(&self) -> Duration {
        match self {
            Self::Own(_) => TICK,
            Self::Files(..) => mounted::POLL,
        }
    }

    fn has_certificate(&self) -> bool {
        match self {
            Self::Own(replica) => replica.served().is_some(),
            Self::Files(_, mounted) => mounted.served().is_some(),
        }
    }

    fn refresh(&mut self, trust: &Trust, now: Timestamp) -> Refresh {
        let mut refresh = match self {
            Self::Own(replica) => refresh_from_secret(replica, trust, now),
            Self::Files(directory, mounted) => refresh_from_files(directory, mounted, trust, now),
        };

        if let Some(error) = &mut refresh.error
            && !self.has_certificate()
        {
            error.effect = Effect::NoCertificate;
        }
        refresh
    }
}

/// Refreshes a certificate that this replica signs. A signing error takes precedence over an invalid CA Secret.
fn refresh_from_secret(replica: &mut Replica, trust: &Trust, now: Timestamp) -> Refresh {
    let (secret, secret_error) = match trust.secret().transpose() {
        Ok(secret) => (secret, None),
        Err(error) => (None, Some(error)),
    };
    let ca_validity = secret
        .as_ref()
        .map(|secret| secret.active().certificate().validity);

    let tick = replica.tick(secret.as_ref(), &trust.live_bundles(), now);
    let mut refresh = Refresh::from_tick(
        tick,
        |leaf| (leaf.certified(), leaf.validity()),
        ca_validity,
    );

    if refresh.error.is_none() {
        refresh.error = secret_error.map(|error| RefreshError {
            effect: Effect::LastValidCa,
            error,
        });
    }
    refresh
}

/// Refreshes a certificate that is mounted in `directory`.
fn refresh_from_files(
    directory: &Path,
    replica: &mut MountedReplica,
    trust: &Trust,
    now: Timestamp,
) -> Refresh {
    let files = mounted::read_files(directory).map_err(|error| error.to_string());
    let cas = match &files {
        Ok(files) => external::parse_cas(&files.authorities, now).ok(),
        Err(_) => None,
    };
    let ca_validity = cas.as_deref().and_then(external::longest_validity);

    let tick = files.and_then(|files| {
        replica
            .tick(&files, &trust.live_bundles(), now)
            .map_err(|error| error.to_string())
    });
    Refresh::from_tick(
        tick,
        |pair| (pair.certified(), pair.validity()),
        ca_validity,
    )
}

#[cfg(test)]
mod tests;
