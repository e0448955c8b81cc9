//! Generates the Deployments and their replica counts from a seed.

use std::f64::consts::TAU;

use belay_testing::chance::SeededRng;

const DEPLOYMENTS: usize = 40;

/// Each Deployment draws one value from each list. At the peak, about 170 pods request 60 CPUs and 150 GiB.
const MILLICORES: [u32; 15] = [
    10, 25, 50, 100, 100, 100, 200, 250, 250, 500, 500, 500, 750, 1000, 1000,
];
const MEMORY_MIB: [u32; 15] = [
    128, 128, 256, 256, 256, 384, 512, 512, 512, 768, 1024, 1024, 1536, 2048, 4096,
];
const PEAK_REPLICAS: [u32; 10] = [2, 2, 3, 3, 4, 4, 4, 6, 6, 9];

/// The number of load changes from one peak of the wave to the next.
const WAVE_LENGTH: f64 = 5.0;

/// A Deployment with its requests per pod.
#[derive(Clone)]
pub(crate) struct Workload {
    pub(crate) name: String,
    pub(crate) millicores: u32,
    pub(crate) memory_mib: u32,
    pub(crate) replicas: u32,
    pub(crate) has_budget: bool,
    pub(crate) has_zone_spread: bool,
}

impl Workload {
    /// Returns the millicores and MiB of one pod.
    pub(crate) fn requests(&self) -> [f64; 2] {
        [self.millicores, self.memory_mib].map(f64::from)
    }

    fn scaled(&self, factor: f64) -> Self {
        Self {
            replicas: ((f64::from(self.replicas) * factor).round() as u32).max(1),
            ..self.clone()
        }
    }
}

/// The workloads of one seed.
pub(crate) struct Load {
    pub(crate) peak: Vec<Workload>,
    rng: SeededRng,
}

impl Load {
    pub(crate) fn from_seed(seed: u64) -> Self {
        let mut rng = SeededRng::from_seed(seed);
        let draw = |number: usize| Workload {
            name: format!("app-{number}"),
            millicores: rng.choose(&MILLICORES),
            memory_mib: rng.choose(&MEMORY_MIB),
            replicas: rng.choose(&PEAK_REPLICAS),
            has_budget: number.is_multiple_of(3),
            has_zone_spread: number.is_multiple_of(4),
        };
        let peak = (0..DEPLOYMENTS).map(draw).collect();
        Self { peak, rng }
    }

    /// Returns the workloads with 35% to 80% of their peak replicas.
    pub(crate) fn scaled_down(&mut self) -> Vec<Workload> {
        self.scaled_between(0.35, 0.8)
    }

    /// Returns the workloads after load change number `change`. The wave starts at the peak and falls to about 45% of
    /// it. Each Deployment deviates from the wave by up to 20%.
    pub(crate) fn wave(&mut self, change: u32) -> Vec<Workload> {
        let level = 0.7 + 0.3 * (TAU * f64::from(change) / WAVE_LENGTH).cos();
        self.scaled_between(0.8 * level, 1.2 * level)
    }

    fn scaled_between(&mut self, low: f64, high: f64) -> Vec<Workload> {
        let rng = &mut self.rng;
        self.peak
            .iter()
            .map(|workload| workload.scaled(low + (high - low) * rng.below(1001) as f64 / 1000.0))
            .collect()
    }
}

/// Returns the number of pods of these workloads.
pub(crate) fn pod_count(workloads: &[Workload]) -> usize {
    workloads
        .iter()
        .map(|workload| workload.replicas as usize)
        .sum()
}

/// Returns the millicores and MiB of all pods.
pub(crate) fn total_requests(workloads: &[Workload]) -> [f64; 2] {
    [0, 1].map(|resource| {
        workloads
            .iter()
            .map(|one| one.requests()[resource] * f64::from(one.replicas))
            .sum()
    })
}
