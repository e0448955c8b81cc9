//! `cargo xtask conformance`: installs, upgrades and uninstalls Belay on an existing cluster, and counts the requests
//! that fail during drains. It also drains a database with a local volume, and a busy worker.
//!
//! The drains run one after another. kube-proxy has one sync timer for all Services, so concurrent drains would delay
//! each other's endpoint updates.

mod busy;
mod client;
mod drain;
mod pinned;
mod release;
mod results;

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow, ensure};
use belay_e2e::world::{Belay, PodInfo};
use k8s_openapi::api::core::v1::{Pod, Service};
use kube::api::ListParams;
use kube::{Api, Client};
use parking_lot::Mutex;
use tokio::runtime::Runtime;
use xtask::cluster::ConformanceArgs;

use crate::tools::{self, BELAY_NAMESPACE, Tools};
use results::{Case, Measurement};

const NAMESPACE: &str = "belay-conformance";

/// The objects that the suite creates and deletes. None of them may exist before it starts.
const OWNED_OBJECTS: [&str; 6] = [
    "namespace/belay-conformance",
    "namespace/belay-system",
    "persistentvolume/belay-conformance",
    "crd/handoverpolicies.belay.dev",
    "crd/evictionholds.belay.dev",
    "crd/consolidationplans.belay.dev",
];

/// The timeout for a state that needs no image pull. Such a state is normally reached within seconds.
const SETTLED_WITHIN: Duration = Duration::from_mins(2);

/// The cluster under test.
struct Suite<'a> {
    args: &'a ConformanceArgs,
    chart: String,
    client: Client,
    tools: Tools,
    /// The node that is being drained, which the cleanup must uncordon.
    cordoned_node: Mutex<Option<String>>,
    started: Instant,
}

pub(crate) fn run(args: &ConformanceArgs) -> anyhow::Result<()> {
    // Reject an invalid image before the first drain.
    xtask::manifest::image_values(&args.image)?;
    let runtime = Runtime::new().context("cannot start a runtime")?;
    let (client, tools) = tools::connect(&runtime, &args.kubeconfig)?;
    let chart = args.chart.clone().map_or_else(Belay::chart, Ok)?;
    let suite = Suite {
        args,
        chart,
        client,
        tools,
        cordoned_node: Mutex::default(),
        started: Instant::now(),
    };
    runtime.block_on(async {
        suite.ensure_cluster_is_unused().await?;
        let mut measurements = Vec::new();
        let outcome = tokio::select! {
            outcome = suite.run_steps(&mut measurements) => outcome,
            signal = tokio::signal::ctrl_c() => {
                Err(signal.map_or_else(anyhow::Error::from, |()| anyhow!("interrupted")))
            }
        };
        let diagnosis = if outcome.is_err() {
            suite.print_state().await
        } else {
            Ok(())
        };
        let cleanup = suite.clean_up().await.context("cleanup failed");
        println!("\n{}", results::table(&measurements));

        let errors = [outcome, diagnosis, cleanup]
            .into_iter()
            .filter_map(Result::err);
        let mut failures: Vec<String> = errors.map(|error| format!("{error:#}")).collect();
        failures.extend(measurements.iter().filter_map(Measurement::failure));
        ensure!(
            failures.is_empty(),
            "the conformance suite failed:\n- {}",
            failures.join("\n- ")
        );
        suite.log("Passed.");
        Ok(())
    })
}

impl Suite<'_> {
    async fn run_steps(&self, measurements: &mut Vec<Measurement>) -> anyhow::Result<()> {
        let [without_belay, restart, scale, detach, auto] = [
            None,
            Some("Restart"),
            Some("Scale"),
            Some("Detach"),
            Some("Auto"),
        ]
        .map(|handover| {
            [false, true].map(|has_pre_stop| Case {
                handover,
                has_pre_stop,
            })
        });
        let (before_upgrade, after_upgrade) = if self.args.scoped {
            (&detach[..], auto.to_vec())
        } else {
            (&restart[..], [scale, auto].concat())
        };
        let mut measure = async |cases: &[Case]| {
            for &case in cases {
                measurements.push(
                    drain::measure(self, case)
                        .await
                        .with_context(|| format!("drain {case}"))?,
                );
            }
            anyhow::Ok(())
        };
        let version = self.client.apiserver_version().await?.git_version;
        self.log(&format!(
            "Creating the Deployments on Kubernetes {version}."
        ));
        self.tools
            .kubectl(&["create", "namespace", NAMESPACE])
            .ok()
            .await?;
        drain::create_workloads(
            self,
            &[&without_belay[..], before_upgrade, &after_upgrade].concat(),
        )
        .await?;
        let original_workloads = release::workloads(self).await?;

        measure(&without_belay).await?;
        let baseline_outages = pinned::measure(self, false)
            .await
            .context("pinned database without Belay")?;
        busy::check_without_belay(self)
            .await
            .context("busy worker without Belay")?;
        release::install(self).await?;
        // No other pod is protected yet. A protected pod that the drain does not select would delay this drain.
        let outages = pinned::measure(self, true)
            .await
            .context("pinned database with Auto")?;
        busy::check_with_belay(self)
            .await
            .context("busy worker with Auto")?;
        measure(before_upgrade).await?;
        release::upgrade(self).await?;
        measure(&after_upgrade).await?;
        release::uninstall(self, &original_workloads).await?;
        pinned::compare(baseline_outages, outages)
    }

    async fn ensure_cluster_is_unused(&self) -> anyhow::Result<()> {
        let args = [
            &["get", "--ignore-not-found", "--output=name"],
            &OWNED_OBJECTS[..],
        ]
        .concat();
        let existing = self.tools.kubectl(&args).ok().await?;
        ensure!(
            existing.is_empty(),
            "the suite installs and removes Belay, so it needs a cluster without these objects:\n{existing}"
        );
        Ok(())
    }

    /// Prints the state that explains a failure, before the cleanup deletes it.
    async fn print_state(&self) -> anyhow::Result<()> {
        for namespace in [NAMESPACE, BELAY_NAMESPACE] {
            for query in [
                ["pods", "--output=wide"],
                ["events", "--field-selector=type=Warning"],
            ] {
                let args = [&["get", "--namespace", namespace], &query[..]].concat();
                println!("{}", self.tools.kubectl(&args).ok().await?);
            }
        }
        let selector = "--selector=app.kubernetes.io/name=belay";
        let args = [
            "logs",
            "--namespace",
            BELAY_NAMESPACE,
            selector,
            "--prefix",
            "--tail=50",
            "--ignore-errors",
        ];
        println!("{}", self.tools.kubectl(&args).output().await?);
        Ok(())
    }

    async fn clean_up(&self) -> anyhow::Result<()> {
        self.log("Deleting the namespaces, the volume and the CRDs.");
        self.uncordon().await?;
        // Without its namespace, Helm could no longer remove the release's cluster-scoped objects.
        self.tools.uninstall_belay().await?;
        self.tools
            .kubectl(&[&["delete", "--ignore-not-found"], &OWNED_OBJECTS[..]].concat())
            .ok()
            .await
            .map(drop)
    }

    async fn uncordon(&self) -> anyhow::Result<()> {
        let cordoned_node = self.cordoned_node.lock().clone();
        if let Some(node) = cordoned_node {
            self.tools.kubectl(&["uncordon", &node]).ok().await?;
            *self.cordoned_node.lock() = None;
        }
        Ok(())
    }

    async fn pods(&self, namespace: &str, selector: &str) -> anyhow::Result<Vec<PodInfo>> {
        let api: Api<Pod> = Api::namespaced(self.client.clone(), namespace);
        Ok(api
            .list(&ListParams::default().labels(selector))
            .await?
            .into_iter()
            .map(PodInfo::from)
            .collect())
    }

    /// Returns a URL with the Service's cluster IP, so that clients need no DNS.
    async fn service_url(&self, name: &str) -> anyhow::Result<String> {
        let services: Api<Service> = Api::namespaced(self.client.clone(), NAMESPACE);
        let spec = services.get(name).await?.spec;
        let address = spec
            .and_then(|spec| spec.cluster_ip)
            .context("the Service has no cluster IP")?;
        Ok(format!("http://{}/", SocketAddr::new(address.parse()?, 80)))
    }

    /// Deletes objects by type and name, and waits until they and their pods are gone.
    async fn delete(&self, objects: &[(&str, &str)]) -> anyhow::Result<()> {
        let names: Vec<_> = objects
            .iter()
            .map(|(kind, name)| format!("{kind}/{name}"))
            .collect();
        let mut args = vec!["delete", "--namespace", NAMESPACE, "--cascade=foreground"];
        args.extend(names.iter().map(String::as_str));
        self.tools.kubectl(&args).ok().await.map(drop)
    }

    fn log(&self, message: &str) {
        println!("{:5} s  {message}", self.started.elapsed().as_secs());
    }
}
