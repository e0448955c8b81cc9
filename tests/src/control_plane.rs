//! A real control plane: etcd, kube-apiserver, kube-controller-manager and kube-scheduler as local processes.
//!
//! All components listen in `127.A.0.0/16`, where A is the octet that this cluster's [`Instance`] owns, and store their
//! files in the instance's work directory. `start` polls until the API server is ready and the controllers are working.
//! A fault test can stop, kill or start one component while the others keep running.

mod component;
mod flags;
mod kubeconfig;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use k8s_openapi::api::core::v1::ServiceAccount;
use kube::Api;
use parking_lot::Mutex;

use crate::instance::Instance;
use crate::process::Spawner;
use crate::programs::Programs;
use component::Supervised;
use flags::Layout;

pub use component::Problems;
pub use flags::{Component, Options};
pub use kubeconfig::{Identity, client_from, write_kubeconfig};

/// Timeout for a component to become ready on a busy machine. The slowest observed start took 9 s.
const READY_WITHIN: Duration = Duration::from_secs(90);

/// Timeout for a component to exit after SIGTERM. etcd is the slowest, at 7 s with the API server connected.
const STOP_WITHIN: Duration = Duration::from_secs(30);

/// Polling interval while a component starts.
const POLL: Duration = Duration::from_millis(50);

/// The components that fail together with the API server's machine. The controllers are included because surviving
/// controllers back off for up to 30 seconds, separately for each kind. Endpoints would then lag behind pods, and
/// requests would fail because of Kubernetes itself.
const MACHINE_COMPONENTS: [Component; 3] = [
    Component::ApiServer,
    Component::ControllerManager,
    Component::Scheduler,
];

/// A running control plane. Dropping it kills its processes immediately and removes its work directory.
pub struct ControlPlane {
    // Fields are dropped in order: first the processes, then the directory they write to.
    components: [Mutex<Option<Supervised>>; 4],
    layout: Layout,
    client: kube::Client,
    problems: Arc<Problems>,
    spawner: Arc<Spawner>,
    startup_time: Duration,
    instance: Instance,
}

impl ControlPlane {
    /// Starts all four components and waits until the API server is ready and the controller-manager has created the
    /// default ServiceAccount.
    ///
    /// # Errors
    /// If a component exits or is not ready in time. The error includes the last lines of its log.
    pub async fn start(
        programs: &Programs,
        options: Options,
        spawner: Arc<Spawner>,
    ) -> anyhow::Result<Self> {
        let started = Instant::now();
        let instance = Instance::claim()?;
        let layout = Layout::prepare(&instance, programs.clone(), options)?;
        let client = client_from(&layout.kubeconfig(Identity::Admin)).await?;
        let mut control_plane = Self {
            components: Default::default(),
            layout,
            client,
            problems: Arc::default(),
            spawner,
            startup_time: Duration::ZERO,
            instance,
        };
        for component in Component::ALL {
            control_plane.start_component(component).await?;
        }
        control_plane.startup_time = started.elapsed();
        Ok(control_plane)
    }

    pub fn startup_time(&self) -> Duration {
        self.startup_time
    }

    /// Returns a cluster admin client that does not retry.
    pub fn client(&self) -> kube::Client {
        self.client.clone()
    }

    /// Returns the instance's octet, the `A` in `127.A.0.0/16`.
    pub fn octet(&self) -> u8 {
        self.instance.octet()
    }

    /// Returns the work directory, which contains `logs/` and `audit.log`.
    pub fn work_dir(&self) -> &Path {
        self.instance.work_dir()
    }

    /// Returns the path of an identity's kubeconfig.
    pub fn kubeconfig(&self, identity: Identity) -> PathBuf {
        self.layout.kubeconfig(identity)
    }

    /// Returns the API server's address.
    pub fn server(&self) -> SocketAddr {
        self.layout.server
    }

    /// Returns the path of the CA certificate that signed the API server's certificate.
    pub fn ca_file(&self) -> PathBuf {
        self.layout.pki.ca_file()
    }

    /// Returns the CA that issues client certificates.
    pub fn pki(&self) -> &crate::pki::Pki {
        &self.layout.pki
    }

    /// Returns the Unix socket on which the API server expects a proxy into the pod network.
    pub fn proxy_socket(&self) -> PathBuf {
        self.layout.proxy_socket()
    }

    /// Returns the path of the audit log, which has one line of JSON per write.
    pub fn audit_log(&self) -> PathBuf {
        self.layout.audit_log()
    }

    /// Returns the spawner that forks this cluster's processes.
    pub fn spawner(&self) -> &Arc<Spawner> {
        &self.spawner
    }

    /// Returns the components that exited unexpectedly.
    pub fn problems(&self) -> &Arc<Problems> {
        &self.problems
    }

    /// Returns the process ID of a running component.
    pub fn process_id(&self, component: Component) -> Option<u32> {
        self.slot(component).lock().as_ref().map(Supervised::id)
    }

    /// Starts a stopped or killed component and waits until it is ready.
    ///
    /// # Errors
    /// If the component is already running, exits, or is not ready in time.
    pub async fn start_component(&self, component: Component) -> anyhow::Result<()> {
        if self
            .slot(component)
            .lock()
            .as_ref()
            .is_some_and(Supervised::is_running)
        {
            bail!("{component} is already running");
        }
        let command = self.layout.command(component);
        let log = self.layout.log(component);
        let supervised = Supervised::start(
            component,
            command,
            &log,
            &self.spawner,
            self.problems.clone(),
        )
        .await?;
        *self.slot(component).lock() = Some(supervised);
        self.wait_until_ready(component).await
    }

    /// Sends SIGTERM and waits for the component to exit, which frees its port.
    ///
    /// # Errors
    /// If the component is not running.
    pub async fn stop(&self, component: Component) -> anyhow::Result<()> {
        self.take(component)?.stop(STOP_WITHIN).await;
        Ok(())
    }

    /// Sends SIGKILL and waits for the component to exit.
    ///
    /// # Errors
    /// If the component is not running.
    pub async fn kill(&self, component: Component) -> anyhow::Result<()> {
        self.take(component)?.stop(Duration::ZERO).await;
        Ok(())
    }

    /// Simulates a machine failure by killing the API server, controller-manager and scheduler. etcd keeps running.
    ///
    /// # Errors
    /// If one of them is not running.
    pub async fn lose_machine(&self) -> anyhow::Result<()> {
        for component in MACHINE_COMPONENTS {
            self.kill(component).await?;
        }
        Ok(())
    }

    /// Restarts the components killed by [`ControlPlane::lose_machine`] and waits until they are ready.
    ///
    /// # Errors
    /// See [`ControlPlane::start_component`].
    pub async fn restore_machine(&self) -> anyhow::Result<()> {
        for component in MACHINE_COMPONENTS {
            self.start_component(component).await?;
        }
        Ok(())
    }

    /// Kills all components: first the API server's clients, then the API server, then etcd.
    ///
    /// Uses SIGKILL, because saved state is removed with the work directory anyway, and on SIGTERM the API server would
    /// wait for its watchers.
    pub async fn stop_all(&self) {
        for component in Component::ALL.into_iter().rev() {
            let supervised = self.slot(component).lock().take();
            if let Some(supervised) = supervised {
                supervised.stop(Duration::ZERO).await;
            }
        }
    }

    fn slot(&self, component: Component) -> &Mutex<Option<Supervised>> {
        &self.components[component as usize]
    }

    fn take(&self, component: Component) -> anyhow::Result<Supervised> {
        self.slot(component)
            .lock()
            .take()
            .with_context(|| format!("{component} is not running"))
    }

    async fn wait_until_ready(&self, component: Component) -> anyhow::Result<()> {
        let started = Instant::now();
        loop {
            let probe_error = match self.probe(component).await {
                Ok(()) => return Ok(()),
                Err(error) => error,
            };
            if let Some(exit_report) = self.problems.for_component(component) {
                bail!("{exit_report}");
            }
            if started.elapsed() > READY_WITHIN {
                bail!(
                    "{component} is not ready after {} s: {probe_error:#}\n{}",
                    READY_WITHIN.as_secs(),
                    component::tail(&self.layout.log(component))
                );
            }
            tokio::time::sleep(POLL).await;
        }
    }

    async fn probe(&self, component: Component) -> anyhow::Result<()> {
        match component {
            Component::Etcd => {
                tokio::net::TcpStream::connect(self.layout.etcd).await?;
            }
            Component::ApiServer => {
                let request = http::Request::get("/readyz").body(Vec::new())?;
                self.client.request_text(request).await?;
            }
            // The default ServiceAccount is the first visible result of a working controller-manager.
            Component::ControllerManager => {
                tokio::net::TcpStream::connect(self.layout.controller_manager).await?;
                let accounts: Api<ServiceAccount> = Api::namespaced(self.client.clone(), "default");
                accounts.get("default").await?;
            }
            // The scheduler serves its health endpoints before it schedules. There are no nodes yet to test scheduling.
            Component::Scheduler => {
                tokio::net::TcpStream::connect(self.layout.scheduler).await?;
            }
        }
        Ok(())
    }
}
