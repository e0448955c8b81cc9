//! What a seed determines: the nodes, the workloads and the eviction client.

use belay_testing::chance::SeededRng;

#[derive(Clone, Copy, Debug)]
pub(super) struct Client {
    pub(super) user: &'static str,
    pub(super) retry: i64,
    /// The drain of a node fails if its evictions take longer.
    pub(super) timeout: Option<i64>,
}

const CLIENTS: [Client; 4] = [
    Client {
        user: "admin",
        retry: 5,
        timeout: None,
    },
    Client {
        user: "system:serviceaccount:kured:kured",
        retry: 5,
        timeout: None,
    },
    Client {
        user: "system:serviceaccount:draino:draino",
        retry: 5,
        timeout: Some(510),
    },
    Client {
        user: "cluster-autoscaler",
        retry: 10,
        timeout: Some(120),
    },
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Member {
    Movable,
    /// Its volume is on its first node.
    Pinned,
    /// A new pod never becomes ready.
    Broken,
}

#[derive(Clone, Debug)]
pub(super) struct Set {
    pub(super) name: String,
    pub(super) members: Vec<Member>,
    pub(super) is_parallel: bool,
    pub(super) startup: i64,
}

#[derive(Clone, Debug)]
pub(super) struct Scenario {
    /// Places the pods.
    pub(super) rng: SeededRng,
    pub(super) nodes: usize,
    /// How many nodes are drained together. None is uncordoned before all are drained.
    pub(super) batch: usize,
    pub(super) has_spare_capacity: bool,
    pub(super) client: Client,
    /// When each job ends, if ever.
    pub(super) jobs: Vec<Option<i64>>,
    /// For each idle worker, how long after its first eviction request it takes a job.
    pub(super) workers: Vec<i64>,
    pub(super) sets: Vec<Set>,
    /// The number of single pods that no rule protects.
    pub(super) neighbors: usize,
    /// How long a pod takes to terminate.
    pub(super) stop: i64,
    /// How many seconds the caches of the two webhook replicas and of the leader lag.
    pub(super) lags: [i64; 3],
}

impl Scenario {
    pub(super) fn random(seed: u64) -> Self {
        let mut rng = SeededRng::from_seed(seed);
        let jobs = (0..rng.below(5)).map(|_| job_end(&mut rng)).collect();
        let workers = (0..rng.below(3))
            .map(|_| rng.choose(&[1, 10, 100]))
            .collect();
        let sets = (0..rng.below(3))
            .map(|number| set(&mut rng, number))
            .collect();

        Self {
            nodes: 3 + rng.below(3),
            batch: 1 + rng.below(2),
            has_spare_capacity: !rng.one_in(3),
            client: rng.choose(&CLIENTS),
            jobs,
            workers,
            sets,
            neighbors: rng.below(4),
            stop: rng.choose(&[1, 3, 25]),
            lags: [(); 3].map(|()| rng.choose(&[0, 0, 1, 2])),
            rng,
        }
    }
}

fn job_end(rng: &mut SeededRng) -> Option<i64> {
    let end = 5 + rng.below(400) as i64;
    (!rng.one_in(6)).then_some(end)
}

fn set(rng: &mut SeededRng, number: usize) -> Set {
    let usual = rng.choose(&[Member::Movable, Member::Movable, Member::Pinned]);
    let mut members = vec![usual; rng.choose(&[2, 3, 3, 5])];
    if rng.one_in(6) {
        let broken = rng.below(members.len());
        members[broken] = Member::Broken;
    }

    Set {
        name: format!("db{number}"),
        members,
        is_parallel: rng.one_in(2),
        startup: rng.choose(&[2, 20, 45]),
    }
}
