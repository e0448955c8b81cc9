//! Control planes run concurrently, survive component restarts, and leave nothing behind.

use std::io::{BufRead as _, BufReader};
use std::panic::AssertUnwindSafe;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use belay_e2e::instance;
use belay_e2e::world::{self, Cluster, Component, Namespace, Options, eventually};
use k8s_openapi::api::core::v1::Namespace as NamespaceObject;
use kube::Api;

const SOON: Duration = Duration::from_secs(30);

/// Marks the output line in which `owner_of_a_cluster` lists its resources.
const RESOURCES_MARKER: &str = "facts: ";

#[test]
fn two_clusters_run_side_by_side_and_leave_nothing() {
    let started_at = Instant::now();
    let clusters = [(); 2].map(|()| Cluster::start(Options::default()).unwrap());
    println!(
        "two clusters started after {:.1} s",
        started_at.elapsed().as_secs_f64()
    );
    let octets = clusters
        .each_ref()
        .map(|cluster| cluster.control_plane().octet());
    assert_ne!(octets[0], octets[1]);
    for cluster in &clusters {
        world::test_on(cluster, "side-by-side", async |ns: &Namespace| {
            ns.nodes(1).await?;
            ns.web("web").create().await?.available(SOON).await?;
            let load = ns.load("web", 50).await?;
            load.wait_for_successes(20, SOON).await?;
            let load_results = load.stop().await;
            ensure!(load_results.failed() == 0, "{load_results}");
            Ok(())
        });
    }
    let [first, second] = &clusters;
    first.block_on(async {
        let only_in_first = first.namespace("only-in-first").await.unwrap();
        let in_second: Api<NamespaceObject> = Api::all(second.client());
        assert!(
            in_second
                .get_opt(only_in_first.name())
                .await
                .unwrap()
                .is_none()
        );
    });

    let cluster_resources = clusters.each_ref().map(resources_of);
    for cluster in clusters {
        let stop_started_at = Instant::now();
        drop(cluster);
        println!(
            "a cluster stopped after {:.1} s",
            stop_started_at.elapsed().as_secs_f64()
        );
    }
    for resources in cluster_resources {
        resources.ensure_gone().unwrap();
    }
}

#[test]
fn cluster_is_cleaned_up_when_owner_is_killed() {
    let mut owner = Command::new(std::env::current_exe().unwrap())
        .args([
            "--exact",
            "harness::instances::owner_of_a_cluster",
            "--ignored",
            "--nocapture",
        ])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let output = BufReader::new(owner.stdout.take().unwrap());
    let resource_line = output
        .lines()
        .find_map(|line| {
            line.ok()?
                .split_once(RESOURCES_MARKER)
                .map(|(_, facts)| facts.to_owned())
        })
        .expect("the owner did not list its resources");
    let cluster_resources = ClusterResources::parse(&resource_line).expect(&resource_line);
    assert_eq!(
        cluster_resources.processes.len(),
        5,
        "expected four control plane components and one pod process"
    );
    for process in &cluster_resources.processes {
        assert!(
            Path::new(&format!("/proc/{process}")).exists(),
            "{process} does not run before its owner is killed"
        );
    }
    owner.kill().unwrap();
    owner.wait().unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build()
        .unwrap();
    runtime
        .block_on(eventually(
            "the cluster is cleaned up",
            Duration::from_secs(10),
            async || cluster_resources.ensure_gone(),
        ))
        .unwrap();
}

/// Runs the process that `cluster_is_cleaned_up_when_owner_is_killed` kills. This is not a test.
#[test]
#[ignore = "run by another test, which kills it"]
fn owner_of_a_cluster() {
    let cluster = Cluster::start(Options::default()).unwrap();
    cluster.block_on(async {
        let ns = cluster.namespace("owner").await.unwrap();
        ns.nodes(1).await.unwrap();
        let log = super::programs::run_a_sleeper(&ns).await.unwrap();
        let mut resources = resources_of(&cluster);
        resources.processes.push(log.trim().parse().unwrap());
        println!("\n{RESOURCES_MARKER}{}", resources.to_line());
    });
    std::thread::sleep(Duration::from_mins(5));
}

#[test]
fn component_crash_is_reported_immediately() {
    let cluster = Cluster::start(Options::default()).unwrap();
    let scheduler = cluster
        .control_plane()
        .process_id(Component::Scheduler)
        .unwrap();
    let started_at = Instant::now();
    let panic = std::panic::catch_unwind(AssertUnwindSafe(|| {
        world::test_on(&cluster, "reported", async |ns: &Namespace| {
            let kill = Command::new("sh")
                .args(["-c", &format!("kill -9 {scheduler}")])
                .status()?;
            ensure!(kill.success(), "cannot kill the scheduler");
            ns.nodes(1).await?;
            ns.web("web")
                .create()
                .await?
                .available(Duration::from_mins(1))
                .await?;
            Ok(())
        });
    }));
    let message = *panic.unwrap_err().downcast::<String>().unwrap();
    assert!(
        message.contains("kube-scheduler ended by itself with signal 9"),
        "{message}"
    );
    assert!(message.contains("its last lines:\n"), "{message}");
    assert!(
        started_at.elapsed() < SOON,
        "the crash was reported only after {:?}",
        started_at.elapsed()
    );
}

/// The address range, directory and processes that a cluster uses on this machine.
struct ClusterResources {
    octet: u8,
    work_dir: PathBuf,
    processes: Vec<u32>,
}

fn resources_of(cluster: &Cluster) -> ClusterResources {
    let control_plane = cluster.control_plane();
    let running = Component::ALL
        .into_iter()
        .filter_map(|component| control_plane.process_id(component));
    ClusterResources {
        octet: control_plane.octet(),
        work_dir: control_plane.work_dir().to_owned(),
        processes: running.collect(),
    }
}

impl ClusterResources {
    fn to_line(&self) -> String {
        let processes: Vec<String> = self.processes.iter().map(u32::to_string).collect();
        format!(
            "{} {} {}",
            self.octet,
            self.work_dir.display(),
            processes.join(" ")
        )
    }

    fn parse(text: &str) -> Option<Self> {
        let mut words = text.split_whitespace();
        Some(Self {
            octet: words.next()?.parse().ok()?,
            work_dir: words.next()?.into(),
            processes: words.map(|word| word.parse().ok()).collect::<Option<_>>()?,
        })
    }

    fn ensure_gone(&self) -> anyhow::Result<()> {
        for process in &self.processes {
            // A zombie process holds no resources.
            let state =
                std::fs::read_to_string(format!("/proc/{process}/stat")).unwrap_or_default();
            let state = state
                .rsplit_once(')')
                .map(|(_, rest)| rest.trim_start().chars().next());
            ensure!(
                matches!(state, None | Some(Some('Z'))),
                "the process {process} still runs"
            );
        }
        ensure!(
            !self.work_dir.exists(),
            "{} still exists",
            self.work_dir.display()
        );
        ensure!(
            !instance::owned_octets().contains(&self.octet),
            "127.{}.0.1 is still owned",
            self.octet
        );
        Ok(())
    }
}

#[test]
fn a_component_is_stopped_and_started_again() {
    let cluster = Cluster::start(Options::default()).unwrap();
    println!(
        "a control plane started after {:.1} s",
        cluster.control_plane().startup_time().as_secs_f64()
    );
    world::test_on(&cluster, "components", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let web = ns.web("web").create().await?;
        web.available(SOON).await?;
        let control_plane = ns.cluster().control_plane();
        for component in Component::ALL {
            let stop_started_at = Instant::now();
            control_plane.stop(component).await?;
            ensure!(control_plane.process_id(component).is_none());
            let (stop_time, restarted_at) = (stop_started_at.elapsed(), Instant::now());
            control_plane.start_component(component).await?;
            control_plane
                .process_id(component)
                .context("the component is not running")?;
            println!(
                "{component}: stopped in {stop_time:.1?}, ready {:.1?} later",
                restarted_at.elapsed()
            );
            let second_start = control_plane.start_component(component).await;
            ensure!(second_start.is_err(), "{component} was started twice");
        }
        web.scale(2).await?;
        web.available(SOON).await?;
        Ok(())
    });
}
