//! The simulated cluster: an API that stores every version of its objects, and readers that lag behind it.

use std::collections::BTreeSet;

use jiff::{SignedDuration, Timestamp};
use webhook_certs::plan::{ConfigKind, Entry, LiveCaBundle, Step, plan};
use webhook_certs::replica::Tick;
use webhook_certs::verify::verify;
use webhook_certs::{Ca, CaSecret, Jitter, LeafRequest, Replica};

/// Number of webhook entries.
pub(crate) const ENTRIES: usize = 2;
/// Number of webhook replicas, and of API servers.
pub(crate) const REPLICAS: usize = 2;
/// Maximum delay in seconds before an API server sees a configuration. This plus the worst clock skew
/// must stay below the settle time.
pub(crate) const MAX_API_LAG: i64 = 60;
/// Clock skews of the leaders and replicas relative to the API servers, in seconds.
const SKEWS: [i64; 2] = [-20, 25];
const NAME: &str = "belay-webhook.belay-system.svc";
/// Maximum number of consecutive steps without a wait. More means that the planner is looping.
const MAX_STEPS: usize = 12;

/// An operation in the simulation.
#[derive(Debug, Clone)]
pub(crate) enum Op {
    /// Seconds pass; replicas tick.
    Pass(i64),
    /// Days pass with a working leader.
    RunDays(i64),
    /// Days pass with a working leader, until its next step is due.
    RunUntilDue,
    /// Days pass with no leader.
    LeaderlessDays(i64),
    /// The leader executes one step. If the step is a patch, the leader crashes after this many entries.
    LeaderStep(usize),
    /// The leader reads and plans, then pauses.
    LeaderPauses,
    /// The paused leader executes its stale plan.
    PausedLeaderResumes,
    /// A process with a different clock becomes the leader.
    LeaderChanges,
    /// Sets a replica's lag in seconds.
    ReplicaLag(usize, i64),
    /// Sets an API server's lag in seconds.
    ApiServerLag(usize, i64),
    /// A user overwrites an entry's bundle.
    Edit(usize, Tamper),
    /// A user deletes the CA Secret.
    DeleteSecret,
}

/// The content that a user writes to a bundle.
#[derive(Debug, Clone)]
pub(crate) enum Tamper {
    Empty,
    Garbage,
    Foreign,
    /// The bundle as it was this many versions ago.
    Earlier(usize),
}

/// Every version of one object with the moment it was written.
struct History<T>(Vec<(Timestamp, T)>);

impl<T> History<T> {
    fn write(&mut self, now: Timestamp, value: T) {
        self.0.push((now, value));
    }
    fn version(&self) -> usize {
        self.0.len() - 1
    }
    fn latest(&self) -> &T {
        &self.0[self.version()].1
    }
    /// Returns the newest version written at or before `at`.
    fn version_at(&self, at: Timestamp) -> usize {
        self.0
            .iter()
            .rposition(|(written, _)| *written <= at)
            .unwrap_or(0)
    }
}

struct Bundle {
    pem: Vec<u8>,
    /// Whether the invariant ignores this version, because it is unset or a manual edit broke it.
    exempt: bool,
}

/// A lagging reader that never returns to an older version.
#[derive(Clone, PartialEq)]
struct Observer {
    lag: SignedDuration,
    secret: usize,
    bundles: [usize; ENTRIES],
}

struct ReplicaProcess {
    replica: Replica,
    view: Observer,
    skew: SignedDuration,
    /// Whether the replica has ever been ready.
    has_been_ready: bool,
    /// Whether the replica restarts whenever its view changes, which tests startup in every state.
    restarts_on_change: bool,
}

/// A planned step and the object versions that it was planned from.
struct Planned {
    step: Step,
    secret_version: usize,
    bundle_versions: [usize; ENTRIES],
}

pub(crate) struct World {
    now: Timestamp,
    secret: History<Option<CaSecret>>,
    bundles: [History<Bundle>; ENTRIES],
    replicas: Vec<ReplicaProcess>,
    api_servers: Vec<Observer>,
    leader_view: Observer,
    leader_skew_index: usize,
    paused: Option<Planned>,
    leader_last_ran: Timestamp,
    /// Cache of successful verifications, by signer, entry and version. These determine the result for an
    /// unexpired leaf, because no leaf outlives its CA.
    verified: BTreeSet<(String, usize, usize)>,
    pub(crate) writes: usize,
    pub(crate) rotations: usize,
    pub(crate) leaves: usize,
}

fn secs(count: i64) -> SignedDuration {
    SignedDuration::from_secs(count)
}

fn entry(index: usize) -> Entry {
    let kind = if index == 0 {
        ConfigKind::Validating
    } else {
        ConfigKind::Mutating
    };
    Entry {
        kind,
        config: "belay".into(),
        webhook: format!("w{index}.belay.dev"),
    }
}

fn replica(index: usize) -> Replica {
    let jitter = Jitter::from_name(&format!("belay-webhook-{index}"));
    Replica::new(LeafRequest {
        dns_names: vec![NAME.into()],
        ips: vec![],
        jitter,
    })
}

impl World {
    /// Creates a newly installed cluster in its steady state. If `with_restarting_twins` is set, each replica has a
    /// twin with the same view that restarts whenever that view changes.
    pub(crate) fn started(with_restarting_twins: bool) -> Self {
        let now: Timestamp = "2026-03-01T10:00:00Z".parse().unwrap();
        let blank = || {
            History(vec![(
                now,
                Bundle {
                    pem: vec![],
                    exempt: true,
                },
            )])
        };
        let view = Observer {
            lag: secs(0),
            secret: 0,
            bundles: [0; ENTRIES],
        };
        let mut world = Self {
            now,
            secret: History(vec![(now, None)]),
            bundles: std::array::from_fn(|_| blank()),
            replicas: (0..if with_restarting_twins {
                2 * REPLICAS
            } else {
                REPLICAS
            })
                .map(|index| ReplicaProcess {
                    replica: replica(index),
                    view: view.clone(),
                    skew: secs(SKEWS[index % REPLICAS]),
                    has_been_ready: false,
                    restarts_on_change: index >= REPLICAS,
                })
                .collect(),
            api_servers: vec![view.clone(); REPLICAS],
            leader_view: view,
            leader_skew_index: 0,
            paused: None,
            leader_last_ran: now,
            verified: BTreeSet::new(),
            writes: 0,
            rotations: 0,
            leaves: 0,
        };
        world.assert_converges();
        world
    }

    pub(crate) fn apply(&mut self, op: &Op) {
        match op {
            Op::Pass(seconds) => self.pass(secs(*seconds)),
            Op::RunDays(days) => self.run(*days, false),
            Op::RunUntilDue => self.run(365, true),
            Op::LeaderlessDays(days) => {
                // Only the last third of a CA's lifetime is available for an outage of the controller.
                let limit = self.leader_last_ran + SignedDuration::from_hours(100 * 24);
                for _ in 0..*days {
                    if self.now < limit {
                        self.pass(SignedDuration::from_hours(24));
                    }
                }
            }
            Op::LeaderStep(crash_after) => {
                let planned = self.plan();
                self.execute(&planned, *crash_after);
            }
            Op::LeaderPauses => self.paused = Some(self.plan()),
            Op::PausedLeaderResumes => {
                if let Some(planned) = self.paused.take() {
                    self.execute(&planned, ENTRIES);
                }
            }
            Op::LeaderChanges => self.leader_skew_index = 1 - self.leader_skew_index,
            Op::ReplicaLag(index, lag) => {
                self.replicas
                    .iter_mut()
                    .skip(*index)
                    .step_by(REPLICAS)
                    .for_each(|it| it.view.lag = secs(*lag));
            }
            Op::ApiServerLag(index, lag) => self.api_servers[*index].lag = secs(*lag),
            Op::Edit(index, tamper) => {
                let history = &mut self.bundles[*index];
                let pem = match tamper {
                    Tamper::Empty => vec![],
                    Tamper::Garbage => b"-----BEGIN CERTIFICATE-----\n!\n".to_vec(),
                    Tamper::Foreign => {
                        let ca = Ca::generate("other", self.now).unwrap();
                        ca.certificate().to_pem().into_bytes()
                    }
                    Tamper::Earlier(versions) => history.0
                        [history.version().saturating_sub(*versions)]
                    .1
                    .pem
                    .clone(),
                };
                // An older bundle that trusts the active CA must not cause failures, now or later. The exception is an
                // edit between the leader's last read and its activation, which cannot be prevented.
                let signer = self
                    .secret
                    .latest()
                    .as_ref()
                    .map(|secret| secret.active().certificate().to_pem());
                let trusted =
                    signer.is_some_and(|signer| String::from_utf8_lossy(&pem).contains(&signer));
                let races_with_activation = self
                    .paused
                    .as_ref()
                    .is_some_and(|paused| paused.step == Step::Activate);
                history.write(
                    self.now,
                    Bundle {
                        pem,
                        exempt: !trusted || races_with_activation,
                    },
                );
            }
            Op::DeleteSecret => self.secret.write(self.now, None),
        }
        self.observe();
    }

    /// Runs until no work is left, and asserts that the cluster has converged.
    pub(crate) fn assert_converges(&mut self) {
        for _ in 0..10 {
            self.run_leader();
            self.pass(secs(MAX_API_LAG + 1));
        }
        let planned = self.plan();
        assert!(
            matches!(planned.step, Step::Wait { .. }),
            "not converged: {}",
            planned.step.name()
        );
        let secret = self.secret.latest().as_ref().unwrap();
        for bundle in &self.bundles {
            assert_eq!(bundle.latest().pem, secret.bundle_pem());
        }
        for process in &self.replicas {
            let leaf = process
                .replica
                .served()
                .expect("every replica should serve a leaf");
            assert_eq!(leaf.signer(), secret.active().certificate());
            process
                .replica
                .ready(&self.live(&process.view), self.now)
                .unwrap();
        }
    }

    /// Stops every process for `duration`, then restarts it.
    pub(crate) fn simulate_outage(&mut self, duration: SignedDuration) {
        self.now += duration;
        for (index, process) in self.replicas.iter_mut().enumerate() {
            process.replica = replica(index);
            process.has_been_ready = false;
        }
    }

    fn pass(&mut self, duration: SignedDuration) {
        self.now += duration;
        self.observe();
    }

    fn run(&mut self, days: i64, until_due: bool) {
        let until = self.now + SignedDuration::from_hours(24 * days);
        self.run_leader();
        while self.now < until {
            // Wait as long as the planner requests, but tick the replicas at least twice a day.
            let wait = match self.plan().step {
                Step::Wait { until, .. } => until.duration_since(self.leader_now()),
                _ => secs(1),
            };
            self.pass(wait.clamp(secs(1), SignedDuration::from_hours(12)));
            if until_due && !matches!(self.plan().step, Step::Wait { .. }) {
                return;
            }
            self.run_leader();
        }
    }

    /// Runs the leader until it has to wait.
    fn run_leader(&mut self) {
        for _ in 0..MAX_STEPS {
            self.leader_view.lag = secs(0);
            let planned = self.plan();
            if matches!(planned.step, Step::Wait { .. }) {
                self.leader_last_ran = self.now;
                return;
            }
            self.execute(&planned, ENTRIES);
            self.observe();
        }
        panic!("the planner is looping: {}", self.plan().step.name());
    }

    fn leader_now(&self) -> Timestamp {
        self.now + secs(SKEWS[self.leader_skew_index])
    }

    fn plan(&mut self) -> Planned {
        self.leader_view
            .catch_up(&self.secret, &self.bundles, self.now);
        let now = self.leader_now();
        let step = plan(
            self.secret.latest().as_ref(),
            &self.live(&self.leader_view),
            now,
        );
        if let Step::Wait { until, .. } = &step {
            assert!(*until > now, "the wait ends in the past");
        }
        Planned {
            step,
            secret_version: self.secret.version(),
            bundle_versions: self.leader_view.bundles,
        }
    }

    /// Executes a step with the preconditions that the API server enforces.
    fn execute(&mut self, planned: &Planned, crash_after: usize) {
        if let Step::PatchBundles { ca_bundle, targets } = &planned.step {
            for index in (0..ENTRIES)
                .filter(|place| targets.contains(&entry(*place)))
                .take(crash_after)
            {
                if planned.bundle_versions[index] == self.bundles[index].version() {
                    let bundle = Bundle {
                        pem: ca_bundle.clone(),
                        exempt: false,
                    };
                    self.bundles[index].write(self.now, bundle);
                    self.writes += 1;
                }
            }
            return;
        }
        let unchanged = planned.secret_version == self.secret.version();
        if !unchanged || matches!(planned.step, Step::Wait { .. }) {
            return;
        }
        let secret = self.secret.latest().as_ref();
        let written = planned
            .step
            .apply(secret, "belay", self.leader_now())
            .unwrap();
        // Round-trip through the stored form.
        let stored = CaSecret::parse(&written.unwrap().to_data()).unwrap();
        self.secret.write(self.now, Some(stored));
        self.writes += 1;
        self.rotations += usize::from(planned.step == Step::Activate);
    }

    fn live(&self, view: &Observer) -> Vec<LiveCaBundle> {
        (0..ENTRIES)
            .map(|index| LiveCaBundle {
                entry: entry(index),
                ca_bundle: self.bundles[index].0[view.bundles[index]].1.pem.clone(),
            })
            .collect()
    }

    /// Updates every view, ticks the replicas and checks the invariant.
    fn observe(&mut self) {
        let (secret, bundles, now) = (&self.secret, &self.bundles, self.now);
        self.api_servers
            .iter_mut()
            .for_each(|view| view.catch_up(secret, bundles, now));
        for index in 0..self.replicas.len() {
            let before = self.replicas[index].view.clone();
            self.replicas[index]
                .view
                .catch_up(&self.secret, &self.bundles, self.now);
            let live = self.live(&self.replicas[index].view);
            let process = &mut self.replicas[index];
            let now = self.now + process.skew;
            // A restart with an unchanged view would give the same result.
            if process.restarts_on_change && process.view != before {
                process.has_been_ready = false;
                process.replica = replica(index);
            }
            let secret = self.secret.0[process.view.secret].1.as_ref();
            // A CA that has expired or is not valid yet cannot sign. The tick then fails, and the current leaf is
            // still served.
            if let Ok(Tick::Switched(_)) = process.replica.tick(secret, &live, now) {
                self.leaves += usize::from(!process.restarts_on_change);
            }
            process.has_been_ready =
                process.has_been_ready || process.replica.ready(&live, now).is_ok();
        }
        self.check();
    }

    fn check(&mut self) {
        for (replica_index, process) in self
            .replicas
            .iter()
            .enumerate()
            .filter(|(_, it)| it.has_been_ready)
        {
            let Some(leaf) = process.replica.served() else {
                continue;
            };
            let views = std::iter::once(&process.view).chain(&self.api_servers);
            for (view_index, view) in views.enumerate() {
                for (entry_index, bundle) in self.bundles.iter().enumerate() {
                    let version = view.bundles[entry_index];
                    let seen = &bundle.0[version].1;
                    let key = (leaf.signer().subject.clone(), entry_index, version);
                    let already_verified =
                        self.verified.contains(&key) && leaf.validity().contains(self.now);
                    if seen.exempt || already_verified {
                        continue;
                    }
                    if let Err(error) = verify(leaf.chain(), &seen.pem, NAME, self.now) {
                        panic!(
                            "{}: replica {replica_index} (restarting twin: {}) is not trusted by {} at entry {entry_index}, \
                             version {version}: {error}",
                            self.now,
                            process.restarts_on_change,
                            if view_index == 0 {
                                "itself".into()
                            } else {
                                format!("API server {view_index}")
                            },
                        );
                    }
                    self.verified.insert(key);
                }
            }
        }
    }
}

impl Observer {
    fn catch_up(
        &mut self,
        secret: &History<Option<CaSecret>>,
        bundles: &[History<Bundle>; ENTRIES],
        now: Timestamp,
    ) {
        let visible_until = now - self.lag;
        self.secret = self.secret.max(secret.version_at(visible_until));
        for (version, history) in self.bundles.iter_mut().zip(bundles) {
            *version = (*version).max(history.version_at(visible_until));
        }
    }
}
