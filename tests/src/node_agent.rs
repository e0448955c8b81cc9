//! Simulates the kubelets: every Node labeled `belay.dev/simulated=true` becomes Ready, and pods bound to it run.
//!
//! An HTTP server in this process serves pods with the image `belay.dev/web`. Pods whose image has a registered program
//! ([`NodeAgent::register_program`]) run that program. The command `sleep SECONDS` ends after that time, and all other
//! containers do nothing. Each pod has its own address and is Ready only while it serves. It is stopped as a kubelet
//! would stop it (preStop, grace period, SIGKILL), and its object is deleted after it has terminated.
//!
//! The agent runs one node watch, one pod watch, one heartbeat task per node and one task per pod. It can rebuild all
//! of its state from a list, and retries every write until the API server responds. As with a kubelet, an API server
//! outage only delays it.

mod container;
mod environment;
mod init;
mod kubelet;
mod node;
mod peers;
mod pod;
mod probe;
mod program;
mod readiness;
mod status;
mod volumes;
mod web;

use std::collections::{BTreeMap, HashMap};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::Context as _;
use futures::StreamExt as _;
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::runtime::watcher;
use kube::{Api, ResourceExt as _};
use parking_lot::{Mutex, RwLock};
use tokio::sync::OwnedMutexGuard;
use tokio_util::task::AbortOnDropHandle;

use crate::control_plane::{ControlPlane, Identity, client_from};
use crate::network::Network;
use crate::process::Spawner;
use crate::watching::{Change, Key, changes};

pub use program::Program;
pub use readiness::ReadinessGate;
pub(crate) use readiness::ReadinessGates;

/// The label that assigns a Node to the agent.
pub const SIMULATED: &str = "belay.dev/simulated";

/// The image of a web server that this process simulates.
pub const WEB_IMAGE: &str = "belay.dev/web";

/// An image whose containers run and are Ready but serve nothing. Any unknown image behaves the same way.
pub const IDLE_IMAGE: &str = "belay.dev/idle";

/// Pod annotation for the time a simulated container takes to become Ready (`250ms`, `3s`, `2m`), or `never`.
pub const READY_AFTER: &str = "test.belay.dev/ready-after";

/// Pod annotation with the `app` label of the pods that an idle container needs. The pod's init containers run until
/// such a pod is Ready. A pod without init containers is Ready only while such a pod is.
pub const NEEDS: &str = "test.belay.dev/needs";

/// Pod annotation for how many idle containers with the same `app` label can be Ready. The others are standbys.
pub const MAX_READY: &str = "test.belay.dev/max-ready";

/// Pod annotation that makes an idle container crash while another with the same `app` label runs. It is restarted with
/// a real kubelet's backoff.
pub const FILE_LOCK: &str = "test.belay.dev/file-lock";

/// Pod annotation with the key of a node label. An idle container crashes if its node has that label when it starts.
pub const CRASHES_ON: &str = "test.belay.dev/crashes-on";

/// State shared by all pod workers.
struct Host {
    client: kube::Client,
    network: Arc<Network>,
    spawner: Arc<Spawner>,
    server: SocketAddr,
    ca_file: PathBuf,
    /// Volumes and kubeconfigs of pods.
    pods_dir: PathBuf,
    /// Logs of pods' programs.
    logs_dir: PathBuf,
    /// Which logs are being written.
    writers: kubelet::Writers,
    /// TLS configuration of the kubelet API.
    tls: Arc<rustls::ServerConfig>,
    /// Registered programs by the last element of the image's name.
    programs: RwLock<BTreeMap<String, Program>>,
    readiness_gates: Arc<ReadinessGates>,
    peers: peers::Peers,
}

impl Host {
    fn log_file(&self, namespace: &str, pod: &str, container: &str) -> PathBuf {
        self.logs_dir
            .join(format!("{namespace}_{pod}_{container}.log"))
    }
}

/// A running node agent. Dropping it stops all simulated nodes and pods.
pub struct NodeAgent {
    host: Arc<Host>,
    state: Arc<Mutex<State>>,
    _task: AbortOnDropHandle<()>,
}

impl NodeAgent {
    /// Starts simulating the nodes of this control plane.
    ///
    /// # Errors
    /// If the work directory is not writable.
    pub async fn start(
        control_plane: &ControlPlane,
        network: Arc<Network>,
    ) -> anyhow::Result<Self> {
        let work_dir = control_plane.work_dir();
        let host = Arc::new(Host {
            client: client_from(&control_plane.kubeconfig(Identity::NodeAgent)).await?,
            network,
            spawner: control_plane.spawner().clone(),
            server: control_plane.server(),
            ca_file: control_plane.ca_file(),
            pods_dir: work_dir.join("pods"),
            logs_dir: work_dir.join("logs/pods"),
            writers: kubelet::Writers::default(),
            tls: kubelet::tls()?,
            programs: RwLock::default(),
            readiness_gates: Arc::default(),
            peers: peers::Peers::default(),
        });
        for dir in [&host.pods_dir, &host.logs_dir] {
            std::fs::create_dir_all(dir)
                .with_context(|| format!("cannot create {}", dir.display()))?;
        }
        let state = Arc::new(Mutex::new(State::new(host.clone())));
        let task = AbortOnDropHandle::new(tokio::spawn(run(host.client.clone(), state.clone())));
        Ok(Self {
            host,
            state,
            _task: task,
        })
    }

    /// Registers the program that new containers with this image run. `image` is the last path element of the image
    /// name, without tag or digest.
    pub fn register_program(&self, image: &str, program: Program) {
        self.host.programs.write().insert(image.to_owned(), program);
    }

    pub(crate) fn readiness_gates(&self) -> Arc<ReadinessGates> {
        self.host.readiness_gates.clone()
    }

    /// Stops the renewal of a node's Lease until the guard is dropped, as a reboot does. The Node remains Ready.
    ///
    /// # Errors
    /// If the node is not simulated.
    pub async fn pause_lease(&self, node: &str) -> anyhow::Result<OwnedMutexGuard<()>> {
        let lock = self
            .state
            .lock()
            .nodes
            .get(node)
            .map(|worker| worker.lease_lock.clone());
        Ok(lock
            .with_context(|| format!("the node {node} is not simulated"))?
            .lock_owned()
            .await)
    }

    /// Kills a pod's containers with SIGKILL to simulate a crash. They are restarted as a kubelet would restart them.
    ///
    /// # Errors
    /// When no such pod is running on a simulated node.
    pub fn crash(&self, namespace: &str, pod: &str) -> anyhow::Result<()> {
        self.state.lock().worker(namespace, pod)?.crash();
        Ok(())
    }

    /// Makes one or all of a pod's containers exit with this code, as if they had finished their work. Applies only to
    /// simulated containers, not to those that run a registered program.
    ///
    /// # Errors
    /// When no such pod is running on a simulated node.
    pub fn finish(
        &self,
        namespace: &str,
        pod: &str,
        container: Option<&str>,
        exit_code: i32,
    ) -> anyhow::Result<()> {
        self.state
            .lock()
            .worker(namespace, pod)?
            .finish(container, exit_code);
        Ok(())
    }

    /// Returns the log files of a pod's programs. The files remain after the pod is deleted.
    pub fn logs(&self, namespace: &str, pod: &str) -> Vec<PathBuf> {
        let prefix = self.host.log_file(namespace, pod, "");
        let prefix = prefix.with_extension("");
        let prefix = prefix.to_string_lossy();
        let mut files: Vec<PathBuf> = self.log_files();
        files.retain(|file| file.to_string_lossy().starts_with(&*prefix));
        files
    }

    /// Returns the log files of all pods so far, sorted by name.
    pub fn log_files(&self) -> Vec<PathBuf> {
        let entries = std::fs::read_dir(&self.host.logs_dir)
            .into_iter()
            .flatten()
            .flatten();
        let mut files: Vec<PathBuf> = entries.map(|entry| entry.path()).collect();
        files.sort();
        files
    }
}

async fn run(client: kube::Client, state: Arc<Mutex<State>>) {
    let simulated = watcher::Config::default().labels(&format!("{SIMULATED}=true"));
    let bound = watcher::Config::default().fields("spec.nodeName!=");
    let mut nodes = std::pin::pin!(changes::<Node>(Api::all(client.clone()), simulated));
    let mut pods = std::pin::pin!(changes::<Pod>(Api::all(client), bound));
    loop {
        tokio::select! {
            Some(change) = nodes.next() => state.lock().node_changed(change),
            Some(change) = pods.next() => state.lock().pod_changed(change),
        }
    }
}

/// The nodes and pods that the agent simulates.
struct State {
    host: Arc<Host>,
    nodes: HashMap<String, node::Worker>,
    pods: HashMap<String, TrackedPod>,
}

/// A pod that is bound to a node. It has a worker while that node exists and is simulated.
struct TrackedPod {
    pod: Arc<Pod>,
    node: String,
    worker: Option<pod::Worker>,
}

impl State {
    fn new(host: Arc<Host>) -> Self {
        Self {
            host,
            nodes: HashMap::new(),
            pods: HashMap::new(),
        }
    }

    fn worker(&self, namespace: &str, pod: &str) -> anyhow::Result<&pod::Worker> {
        let mut matching = self.pods.values().filter(|tracked| {
            tracked.pod.name_any() == pod && tracked.pod.namespace().as_deref() == Some(namespace)
        });
        matching
            .find_map(|tracked| tracked.worker.as_ref())
            .with_context(|| format!("no pod {namespace}/{pod} is running on a simulated node"))
    }

    fn node_changed(&mut self, change: Change<Node>) {
        match change {
            Change::Applied(node) => {
                let name = node.name_any();
                match self.nodes.get(&name).filter(|worker| worker.is_for(&node)) {
                    Some(worker) => worker.update(node),
                    None => match node::Worker::start(self.host.clone(), node) {
                        Ok(worker) => {
                            self.nodes.insert(name.clone(), worker);
                        }
                        Err(error) => {
                            tracing::error!(node = name, "cannot simulate the node: {error:#}");
                        }
                    },
                }
                self.start_pods_on(&name);
            }
            Change::Gone(Key { name, uid, .. }) => {
                if self
                    .nodes
                    .get(&name)
                    .is_some_and(|worker| worker.uid() == uid)
                {
                    self.nodes.remove(&name);
                    // The node's pods stop with the machine. The pod garbage collector deletes their objects.
                    for tracked in self
                        .pods
                        .values_mut()
                        .filter(|tracked| tracked.node == name)
                    {
                        tracked.worker = None;
                    }
                }
            }
            Change::Synced => {}
        }
    }

    fn pod_changed(&mut self, change: Change<Pod>) {
        match change {
            Change::Applied(pod) => {
                let (Some(uid), Some(node)) = (
                    pod.uid(),
                    pod.spec.as_ref().and_then(|spec| spec.node_name.clone()),
                ) else {
                    return;
                };
                self.host.peers.observe(&uid, Some(&pod));
                let pod = Arc::new(pod);
                let tracked = self.pods.entry(uid).or_insert_with(|| TrackedPod {
                    pod: pod.clone(),
                    node,
                    worker: None,
                });
                tracked.pod = pod;
                sync_pod_worker(&self.host, &self.nodes, tracked);
            }
            Change::Gone(key) => {
                self.host.peers.observe(&key.uid, None);
                self.pods.remove(&key.uid);
            }
            Change::Synced => {}
        }
    }

    fn start_pods_on(&mut self, node: &str) {
        for tracked in self
            .pods
            .values_mut()
            .filter(|tracked| tracked.node == node)
        {
            if tracked.worker.is_none() {
                sync_pod_worker(&self.host, &self.nodes, tracked);
            }
        }
    }
}

fn sync_pod_worker(
    host: &Arc<Host>,
    nodes: &HashMap<String, node::Worker>,
    tracked: &mut TrackedPod,
) {
    match (&tracked.worker, nodes.get(&tracked.node)) {
        (Some(worker), _) => worker.update(tracked.pod.clone()),
        (None, Some(node)) => {
            let address: Ipv4Addr = node.address();
            tracked.worker = Some(pod::Worker::start(
                host.clone(),
                tracked.pod.clone(),
                address,
            ));
        }
        (None, None) => {}
    }
}
