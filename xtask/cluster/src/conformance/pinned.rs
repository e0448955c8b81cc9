//! Drains a node that runs a database with a local volume, and a Deployment whose new pods wait for that database.
//!
//! If the database is evicted first, it remains Pending until the node is uncordoned. The Deployment's replacement then
//! cannot start, so its handover delays the drain, and with it the database.

use std::fmt;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use belay_e2e::world::eventually;
use k8s_openapi::api::core::v1::Node;
use kube::{Api, ResourceExt as _};
use serde_json::{Value, json};

use super::{NAMESPACE, Suite, drain};
use crate::web::{self, AVAILABLE_WITHIN};

/// The StatefulSet. A web server simulates the database.
const DATABASE: &str = "database";

/// The Deployment whose init container waits for the database.
const CATALOG: &str = "catalog";

/// Selects the pods of both workloads.
const SELECTOR: &str = "app in (database,catalog)";

/// The name of the PersistentVolume, and of its directory in the node's `/run`.
const VOLUME: &str = "belay-conformance";

/// The time for which the drained node remains cordoned, as if it were being upgraded.
const MAINTENANCE: Duration = Duration::from_secs(10);

/// How much longer the database can be down with Belay. Each start of a pod varies by a few seconds.
const MAX_EXTRA_OUTAGE: Duration = Duration::from_secs(5);

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The time for which each workload had no ready pod, excluding terminating pods.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Outages {
    database: Duration,
    catalog: Duration,
}

/// Creates both workloads on one node, drains and uncordons the node, and deletes the workloads.
pub(super) async fn measure(suite: &Suite<'_>, with_belay: bool) -> anyhow::Result<Outages> {
    let node = create_workloads(suite).await?;
    if with_belay {
        drain::protect(suite, CATALOG, "Auto").await?;
    }
    let setup = if with_belay {
        "with Auto"
    } else {
        "without Belay"
    };
    suite.log(&format!("Draining {node} {setup} (pinned database)."));
    let mut outages = Outages::default();
    let drain_time = tokio::select! {
        drain_time = maintain_node(suite, &node) => drain_time?,
        error = record_outages(suite, &mut outages) => return Err(error),
    };
    suite.log(&format!(
        "Drained in {:.0} s. {outages}.",
        drain_time.as_secs_f64()
    ));
    drain::delete_workload(suite, CATALOG, with_belay).await?;
    let objects = [
        ("statefulset", DATABASE),
        ("service", DATABASE),
        ("pvc", DATABASE),
        ("persistentvolume", VOLUME),
    ];
    suite.delete(&objects).await?;
    Ok(outages)
}

/// Returns the node on which both workloads are ready.
async fn create_workloads(suite: &Suite<'_>) -> anyhow::Result<String> {
    let (image, port) = (&suite.args.web_image, suite.args.web_port);
    suite
        .tools
        .apply(NAMESPACE, &web::service(DATABASE, port))
        .await?;
    let mut catalog = web::deployment(CATALOG, image, port, true);
    catalog["spec"]["template"]["spec"]["initContainers"] = json!([{
        "name": "wait-for-database",
        "image": image,
        "command": ["sh", "-c", r#"until timeout 2 wget -q -O /dev/null "$URL"; do sleep 1; done"#],
        "env": [{"name": "URL", "value": suite.service_url(DATABASE).await?}],
    }]);
    suite.tools.apply(NAMESPACE, &catalog).await?;
    // The volume is created on the node that the scheduler chose for the Deployment.
    let node = eventually(
        "the catalog to be scheduled",
        AVAILABLE_WITHIN,
        async || match suite
            .pods(NAMESPACE, &format!("app={CATALOG}"))
            .await?
            .as_slice()
        {
            [pod] if !pod.node.is_empty() => Ok(pod.node.clone()),
            _ => bail!("it has no pod on a node"),
        },
    )
    .await?;
    let nodes: Api<Node> = Api::all(suite.client.clone());
    let hostname = nodes
        .get(&node)
        .await?
        .labels()
        .get("kubernetes.io/hostname")
        .cloned();
    let hostname = hostname.with_context(|| format!("the node {node} has no hostname label"))?;
    suite
        .tools
        .apply(NAMESPACE, &database(image, port, &hostname))
        .await?;
    wait_until_ready(suite).await?;
    Ok(node)
}

/// Returns the StatefulSet, its claim, and a volume like those of local-path-provisioner.
fn database(image: &str, port: u16, hostname: &str) -> Value {
    let mut stateful_set = web::deployment(DATABASE, image, port, false);
    stateful_set["kind"] = json!("StatefulSet");
    stateful_set["spec"]["serviceName"] = json!(DATABASE);
    let pod = &mut stateful_set["spec"]["template"]["spec"];
    pod["volumes"] = json!([{"name": "data", "persistentVolumeClaim": {"claimName": DATABASE}}]);
    pod["containers"][0]["volumeMounts"] = json!([{"name": "data", "mountPath": "/data"}]);
    let on_node = json!({"key": "kubernetes.io/hostname", "operator": "In", "values": [hostname]});
    json!({"apiVersion": "v1", "kind": "List", "items": [
        {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": VOLUME}, "spec": {
            "accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1Mi"},
            "claimRef": {"namespace": NAMESPACE, "name": DATABASE},
            "hostPath": {"path": format!("/run/{VOLUME}"), "type": "DirectoryOrCreate"},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [on_node]}]}}}},
        {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": DATABASE}, "spec": {
            "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}},
            "storageClassName": "", "volumeName": VOLUME}},
        stateful_set,
    ]})
}

/// Drains the node, uncordons it after the maintenance, and waits for both workloads. Returns the drain's duration.
async fn maintain_node(suite: &Suite<'_>, node: &str) -> anyhow::Result<Duration> {
    let drain_time = drain::finish(&drain::start(suite, node, SELECTOR).await?).await?;
    tokio::time::sleep(MAINTENANCE).await;
    suite.uncordon().await?;
    wait_until_ready(suite).await?;
    Ok(drain_time)
}

async fn wait_until_ready(suite: &Suite<'_>) -> anyhow::Result<()> {
    drain::wait_for_only_pod(suite, DATABASE).await?;
    drain::wait_for_only_pod(suite, CATALOG).await.map(drop)
}

/// Adds to `outages` until it is cancelled. Returns only if the pods cannot be listed.
async fn record_outages(suite: &Suite<'_>, outages: &mut Outages) -> anyhow::Error {
    let mut last_check = Instant::now();
    loop {
        let mut pods = match suite.pods(NAMESPACE, SELECTOR).await {
            Ok(pods) => pods,
            Err(error) => return error,
        };
        pods.retain(|pod| pod.ready && !pod.terminating);
        let elapsed = last_check.elapsed();
        last_check += elapsed;
        for (name, outage) in [
            (DATABASE, &mut outages.database),
            (CATALOG, &mut outages.catalog),
        ] {
            if !pods.iter().any(|pod| pod.name.starts_with(name)) {
                *outage += elapsed;
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Checks that Belay protected the Deployment without lengthening the database's outage.
pub(super) fn compare(without_belay: Outages, with_belay: Outages) -> anyhow::Result<()> {
    ensure!(
        without_belay.catalog >= MAINTENANCE,
        "pinned database: the catalog did not wait for the database without Belay. {without_belay}"
    );
    ensure!(
        with_belay.database <= without_belay.database + MAX_EXTRA_OUTAGE,
        "pinned database: Belay lengthened its outage from {:.1?} to {:.1?}",
        without_belay.database,
        with_belay.database
    );
    ensure!(
        with_belay.catalog.is_zero(),
        "pinned database: Belay did not protect the catalog. {with_belay}"
    );
    Ok(())
}

impl fmt::Display for Outages {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (database, catalog) = (self.database.as_secs_f64(), self.catalog.as_secs_f64());
        write!(
            f,
            "Outage of the database: {database:.1} s, of the catalog: {catalog:.1} s"
        )
    }
}

#[cfg(test)]
mod tests;
