//! This replica's serving certificate. It is signed in memory or read from files, and rotated without dropping connections.

use std::fmt::Display;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use parking_lot::Mutex;
use rustls::sign::CertifiedKey;
use tokio_util::sync::CancellationToken;
use webhook_certs::cert::Validity;
use webhook_certs::replica::{NotReady, Tick};
use webhook_certs::{CertResolver, LeafRequest, LiveCaBundle, Mounted, Replica, given};

use belay_cluster::cache::trust::Trust;
use belay_cluster::clock::Clock;
use belay_cluster::metrics::{Metrics, Role};
use belay_cluster::tasks::Tasks;
use belay_cluster::watch::mounted;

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
    keeper: Keeper,
    trouble: Option<Trouble>,
}

/// A problem with the CA Secret or the mounted files.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Trouble {
    effect: Effect,
    error: String,
}

/// How a refresh error affects the served certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Effect {
    /// There is no certificate to serve yet.
    NoneYet,
    /// The current certificate is still served, but cannot be renewed.
    NoNew,
    /// The CA Secret is invalid. Certificates are signed with the last valid CA.
    LastAuthority,
}

/// The state machine that selects the certificate to serve.
enum Keeper {
    Own(Box<Replica>),
    Files(PathBuf, Mounted),
}

/// The result of one refresh.
struct Refresh {
    /// The new certificate to serve, and its validity period.
    switched: Option<(Arc<CertifiedKey>, Validity)>,
    /// The validity period of the CA.
    authority: Option<Validity>,
    trouble: Option<Trouble>,
}

impl Refresh {
    fn new<C, E: Display>(
        tick: Result<Tick<C>, E>,
        served: impl FnOnce(C) -> (Arc<CertifiedKey>, Validity),
        authority: Option<Validity>,
    ) -> Self {
        let (switched, error) = match tick {
            Ok(Tick::Switched(certificate)) => (Some(served(certificate)), None),
            Ok(Tick::Unchanged | Tick::Held { .. }) => (None, None),
            Err(error) => (None, Some(error.to_string())),
        };
        Self { switched, authority, trouble: error.map(|error| Trouble { effect: Effect::NoNew, error }) }
    }
}

impl ServingLeaf {
    /// Spawns a task that keeps a current certificate in `resolver` until `stop` is canceled.
    pub fn keep(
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
        let keeper = match source {
            Source::Own(request) => Keeper::Own(Box::new(Replica::new(request))),
            Source::Files(folder, names) => Keeper::Files(folder, Mounted::new(names)),
        };
        Self { state: Arc::new(Mutex::new(State { keeper, trouble: None })), trust, metrics }
    }

    /// Checks that the API server will trust the served certificate.
    pub fn ready(&self) -> Result<(), String> {
        self.trust.ready()?;
        self.state.lock().ready(&self.trust.live(), Clock::wall())
    }

    async fn run(self, resolver: Arc<CertResolver>, stop: CancellationToken) {
        let mut changes = self.trust.changes();
        let pause = self.state.lock().keeper.pause();
        loop {
            self.tick(&resolver, Clock::wall());
            tokio::select! {
                _ = changes.changed() => {}
                () = tokio::time::sleep(pause) => {}
                () = stop.cancelled() => return,
            }
        }
    }

    /// Refreshes the certificate. A repeated error is logged only once.
    fn tick(&self, resolver: &CertResolver, now: Timestamp) {
        let mut state = self.state.lock();
        let refresh = state.keeper.refresh(&self.trust, now);
        if let Some((certified, validity)) = refresh.switched {
            resolver.set_certified(certified);
            self.metrics.certificate_validity(Role::Leaf, Some(validity));
            tracing::info!(not_after = %validity.not_after, "serving certificate switched");
        }
        self.metrics.certificate_validity(Role::Authority, refresh.authority);
        if let Some(trouble) = refresh.trouble.as_ref().filter(|&found| state.trouble.as_ref() != Some(found)) {
            trouble.log();
            if matches!(state.keeper, Keeper::Files(..)) {
                self.metrics.certificate_files_refused();
            }
        }
        state.trouble = refresh.trouble;
    }
}

impl Trouble {
    fn log(&self) {
        let error = &self.error;
        match self.effect {
            Effect::NoneYet => tracing::error!(%error, "no serving certificate yet"),
            Effect::NoNew => {
                tracing::error!(%error, "failed to renew the serving certificate; still serving the current one");
            }
            Effect::LastAuthority => {
                tracing::error!(%error, "the CA Secret is invalid; signing certificates with the last valid CA");
            }
        }
    }
}

impl State {
    fn ready(&self, live: &[LiveCaBundle], now: Timestamp) -> Result<(), String> {
        let readiness = match &self.keeper {
            Keeper::Own(replica) => replica.ready(live, now),
            Keeper::Files(_, mounted) => mounted.ready(live, now),
        };
        readiness.map_err(|reason| match (&reason, &self.trouble) {
            (NotReady::NoLeaf | NotReady::NoPair, Some(trouble)) => {
                format!("no serving certificate yet: {}", trouble.error)
            }
            _ => reason.to_string(),
        })
    }
}

impl Keeper {
    fn pause(&self) -> Duration {
        match self {
            Self::Own(_) => TICK,
            Self::Files(..) => mounted::POLL,
        }
    }

    fn serves(&self) -> bool {
        match self {
            Self::Own(replica) => replica.served().is_some(),
            Self::Files(_, mounted) => mounted.served().is_some(),
        }
    }

    fn refresh(&mut self, trust: &Trust, now: Timestamp) -> Refresh {
        let mut refresh = match self {
            Self::Own(replica) => {
                let (secret, damage) = match trust.secret().transpose() {
                    Ok(secret) => (secret, None),
                    Err(error) => (None, Some(Trouble { effect: Effect::LastAuthority, error })),
                };
                let authority = secret.as_ref().map(|secret| secret.active().certificate().validity);
                let tick = replica.tick(secret.as_ref(), &trust.live(), now);
                let refresh = Refresh::new(tick, |leaf| (leaf.certified(), leaf.validity()), authority);
                Refresh { trouble: refresh.trouble.or(damage), ..refresh }
            }
            Self::Files(folder, mounted) => {
                let files = mounted::files(folder).map_err(|error| error.to_string());
                let authorities =
                    files.as_ref().ok().and_then(|files| given::authorities(&files.authorities, now).ok());
                let authority = authorities.as_deref().and_then(given::longest);
                let tick =
                    files.and_then(|files| mounted.tick(&files, &trust.live(), now).map_err(|error| error.to_string()));
                Refresh::new(tick, |pair| (pair.certified(), pair.validity()), authority)
            }
        };
        if let Some(trouble) = refresh.trouble.as_mut().filter(|_| !self.serves()) {
            trouble.effect = Effect::NoneYet;
        }
        refresh
    }
}

#[cfg(test)]
mod tests;
