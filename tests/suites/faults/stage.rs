//! Shared setup and fault injection. The tests run one at a time, with one cluster and one Helm release.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use belay_e2e::load::Load;
use belay_e2e::tools::Running;
use belay_e2e::world::{Belay, Cluster, Namespace, PodInfo, Workload, merge, test_on};
use serde_json::{Value, json};

use crate::busy_support;
use crate::support::{SOON, hold_in_phase, hold_of, policy, protected, restarts};

/// Belay's namespace.
pub(crate) const SYSTEM: &str = "belay-system";

/// The controller's Kubernetes user name.
pub(crate) const CONTROLLER: &str = "system:serviceaccount:belay-system:belay-controller";

/// Timeout for a leader change, or for one of Belay's 30 s timers, on a loaded machine.
pub(crate) const PATIENCE: Duration = Duration::from_mins(2);

/// Seconds that a terminating pod keeps serving, so that endpoints can update on a loaded machine.
const PRE_STOP: i64 = 4;

/// Serializes the tests, and holds the shared Belay installation.
static STAGE: Mutex<Option<Belay>> = Mutex::new(None);

/// Returns chart values with faster leader election and probes, because many tests wait for them. The leader
/// election durations keep their default ratios.
fn values() -> anyhow::Result<Value> {
    let election = json!({ "leaseDuration": "6s", "renewDeadline": "4s", "retryPeriod": "1s" });
    let mut values = busy_support::values()?;
    merge(
        &mut values,
        &json!({ "controller": { "leaderElection": election }, "probe": { "interval": "5s" },
            "evictionHold": { "excludedNamespaces": ["kube-public"] } }),
    );
    Ok(values)
}

/// Runs a test exclusively, in a new namespace, with Belay fully available.
pub(crate) fn fault(name: &str, body: impl AsyncFnOnce(&Namespace, &Belay) -> anyhow::Result<()>) {
    // A failed test poisons the lock, but has still undone its faults.
    let mut installed = STAGE.lock().unwrap_or_else(PoisonError::into_inner);
    let cluster = Cluster::shared("faults");
    test_on(&cluster, name, async |ns: &Namespace| {
        if installed.is_none() {
            for crds in busy_support::PRESET_CRDS {
                cluster.install_crds(crds).await?;
            }
            *installed = Some(cluster.install_belay(values()?).await?);
        }
        let belay = installed.as_ref().context("Belay is not installed")?;
        belay.wait_until_available(PATIENCE).await?;
        body(ns, belay).await
    });
}

/// Runs `body` and then always `undo`, so that the next test finds Belay working. Returns the first error.
pub(crate) async fn finally<T>(
    body: impl Future<Output = anyhow::Result<T>>,
    undo: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<T> {
    let outcome = body.await;
    let undone = undo.await;
    outcome.and_then(|value| undone.map(|()| value))
}

/// Scales one of Belay's Deployments, and waits until it has exactly that many pods.
pub(crate) async fn scale(
    ns: &Namespace,
    belay: &Belay,
    component: &str,
    replicas: usize,
) -> anyhow::Result<()> {
    belay.scale(ns, component, replicas, PATIENCE).await
}

/// Makes the controller pods unschedulable without changing the replica count, or reverts that.
pub(crate) async fn strand_controllers(
    ns: &Namespace,
    belay: &Belay,
    stranded: bool,
) -> anyhow::Result<()> {
    let (unavailable, selector_value) = if stranded {
        (2, json!("true"))
    } else {
        (0, Value::Null)
    };
    let patch = json!({"spec": {"strategy": {"rollingUpdate": {"maxUnavailable": unavailable}},
        "template": {"spec": {"nodeSelector": {"nowhere": selector_value}}}}});
    let args = [
        "--namespace",
        SYSTEM,
        "patch",
        "deployment/belay-controller",
        "--type=merge",
        "--patch",
        &patch.to_string(),
    ];
    ns.cluster().kubectl(args).ok().await?;
    if !stranded {
        return belay.wait_until_available(PATIENCE).await;
    }
    ns.eventually("no controller runs", PATIENCE, async || {
        ensure!(
            belay
                .controller_pods()
                .await?
                .iter()
                .all(|pod| pod.node.is_empty()),
            "a controller still runs"
        );
        Ok(())
    })
    .await
}

/// A permission that was removed from a component's ClusterRole.
pub(crate) struct RevokedPermission<'a> {
    ns: &'a Namespace,
    component: &'a str,
    verb: &'a str,
    resource: &'a str,
    rules: Value,
}

impl<'a> RevokedPermission<'a> {
    /// Revokes a component's permission to `verb` a `resource`, such as `deployments.apps` or
    /// `evictionholds.belay.dev/status`.
    pub(crate) async fn revoke(
        ns: &'a Namespace,
        component: &'a str,
        verb: &'a str,
        resource: &'a str,
    ) -> anyhow::Result<Self> {
        let role = ns.get("clusterrole", &format!("belay-{component}")).await?;
        let permission = Self {
            ns,
            component,
            verb,
            resource,
            rules: role["rules"].clone(),
        };
        let (qualified_resource, subresource) = split_subresource(resource);
        let plural = qualified_resource.split('.').next().unwrap_or_default();
        let rule_resource = if subresource.is_empty() {
            plural.to_owned()
        } else {
            format!("{plural}/{subresource}")
        };
        let mut reduced_rules = permission.rules.clone();
        let rules = reduced_rules
            .as_array_mut()
            .context("a ClusterRole without rules")?;
        for rule in &mut *rules {
            let covers_resource = rule["resources"]
                .as_array()
                .is_some_and(|all| all.iter().any(|one| *one == *rule_resource));
            if let Some(verbs) = rule["verbs"].as_array_mut().filter(|_| covers_resource) {
                verbs.retain(|one| *one != *verb);
            }
        }
        rules.retain(|rule| rule["verbs"] != json!([]));
        permission.apply_rules(&reduced_rules, "no").await?;
        Ok(permission)
    }

    /// Grants the permission again.
    pub(crate) async fn restore(&self) -> anyhow::Result<()> {
        self.apply_rules(&self.rules, "yes").await
    }

    /// Writes the rules, and waits until the API server enforces them.
    async fn apply_rules(&self, rules: &Value, expected: &str) -> anyhow::Result<()> {
        let role = format!("belay-{}", self.component);
        let patch = json!({ "rules": rules }).to_string();
        self.ns
            .kubectl([
                "patch",
                "clusterrole",
                &role,
                "--type=merge",
                "--patch",
                &patch,
            ])
            .ok()
            .await?;
        let (verb, (resource, subresource)) = (self.verb, split_subresource(self.resource));
        let subresource = format!("--subresource={subresource}");
        let user = format!("--as=system:serviceaccount:{SYSTEM}:{role}");
        self.ns
            .eventually(
                &format!("can-i {verb} {} is {expected} for {role}", self.resource),
                SOON,
                async || {
                    // Exits with code 1 if the answer is no.
                    let answer = self
                        .ns
                        .kubectl(["auth", "can-i", verb, resource, &subresource, &user])
                        .output()
                        .await?;
                    ensure!(answer.stdout().trim() == expected, "{answer}");
                    Ok(())
                },
            )
            .await
    }
}

/// Splits off the subresource, which is empty if there is none.
fn split_subresource(resource: &str) -> (&str, &str) {
    resource.split_once('/').unwrap_or((resource, ""))
}

/// A workload under load whose node is about to be drained.
pub(crate) struct Scene {
    pub(crate) web: Workload,
    pub(crate) victim: PodInfo,
    pub(crate) load: Load,
}

impl Scene {
    /// Creates a protected single-replica workload whose pods become ready after `ready_after`. A terminating pod
    /// keeps serving until the endpoints have been updated.
    pub(crate) async fn create(
        ns: &Namespace,
        ready_after: Duration,
        policy_spec: &str,
    ) -> anyhow::Result<Self> {
        ns.nodes(2).await?;
        let web = ns
            .web("web")
            .ready_after(ready_after)
            .pre_stop(PRE_STOP)
            .slow_startup()
            .create()
            .await?;
        ns.apply(&policy("web", policy_spec)).await?;
        web.available(SOON).await?;
        protected(ns, "web").await?;
        let victim = web.only_pod().await?;
        let load = ns.load("web", 50).await?;
        load.wait_for_successes(20, SOON).await?;
        Ok(Self { web, victim, load })
    }

    /// Starts `kubectl drain` on the protected pod's node.
    pub(crate) async fn drain(&self, ns: &Namespace) -> anyhow::Result<Running> {
        ns.drain(&self.victim.node, &["--timeout=240s"]).await
    }

    /// Waits until the pod's EvictionHold exists.
    pub(crate) async fn wait_for_hold(&self, ns: &Namespace) -> anyhow::Result<Value> {
        let label = format!("the hold of {} is recorded", self.victim.name);
        ns.eventually(&label, SOON, async || hold_of(ns, &self.victim).await)
            .await
    }

    /// Waits until Belay has restarted the Deployment.
    pub(crate) async fn wait_for_restart(&self, ns: &Namespace) -> anyhow::Result<()> {
        ns.eventually("the Deployment is restarted", PATIENCE, async || {
            let count = restarts(ns, "web").await?;
            ensure!(count == 1, "{count} restarts");
            Ok(())
        })
        .await
    }

    /// Checks that the pod was handed over with one restart, and that no request failed.
    pub(crate) async fn ensure_handed_over(self, ns: &Namespace) -> anyhow::Result<()> {
        let hold = hold_in_phase(ns, &self.victim, "Completed").await?;
        ensure!(hold["status"]["outcome"] == "HandedOver", "{hold}");
        ensure!(
            self.web.only_pod().await?.node != self.victim.node,
            "the replacement is on the drained node"
        );
        self.ensure_restarted_once(ns).await?;
        let load_results = self.load.stop().await;
        ensure!(
            load_results.failed() == 0 && load_results.ok > 0,
            "{load_results}"
        );
        Ok(())
    }

    /// Returns the Deployment's revision.
    pub(crate) async fn revision(&self) -> anyhow::Result<usize> {
        let annotations = self
            .web
            .deployment()
            .await?
            .metadata
            .annotations
            .unwrap_or_default();
        Ok(annotations
            .get("deployment.kubernetes.io/revision")
            .map_or("0", String::as_str)
            .parse()?)
    }

    /// Checks for exactly one restart in Belay's records, the Deployment's revision and the audit log.
    async fn ensure_restarted_once(&self, ns: &Namespace) -> anyhow::Result<()> {
        let recorded = restarts(ns, "web").await?;
        let revision = self.revision().await?;
        let patches = ns.writes_by(CONTROLLER)?;
        let patches: Vec<_> = patches
            .iter()
            .filter(|write| write.resource == "deployments" && write.code < 300)
            .collect();
        ensure!(
            recorded == 1 && revision == 2 && patches.len() == 1,
            "{recorded} restarts recorded, revision {revision}, and the controllers wrote {patches:?}"
        );
        Ok(())
    }
}

/// Returns the value of a metric of one Belay pod, or 0 if it is absent. `series` is the name with its labels, as in
/// the exposition format.
pub(crate) async fn metric(belay: &Belay, pod: &PodInfo, series: &str) -> anyhow::Result<f64> {
    let text = belay.metrics(pod).await?;
    let value = text
        .lines()
        .find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
    value.map_or(Ok(0.0), |value| {
        value
            .parse()
            .with_context(|| format!("{series} is {value:?}"))
    })
}

/// Sums the series of a pod's metric whose labels contain `labels`.
pub(crate) async fn metric_sum(
    belay: &Belay,
    pod: &PodInfo,
    name: &str,
    labels: &str,
) -> anyhow::Result<f64> {
    let text = belay.metrics(pod).await?;
    let series = text
        .lines()
        .filter(|line| line.starts_with(name) && line.contains(labels));
    series
        .map(|line| {
            let (_, value) = line
                .rsplit_once(' ')
                .with_context(|| format!("not a metric line: {line}"))?;
            value
                .parse::<f64>()
                .with_context(|| format!("the value is not a number: {line}"))
        })
        .sum()
}

/// Waits until a controller pod other than `lost` is the leader.
pub(crate) async fn wait_for_other_leader(
    ns: &Namespace,
    belay: &Belay,
    lost: &PodInfo,
) -> anyhow::Result<()> {
    ns.eventually("another pod is the leader", PATIENCE, async || {
        ensure!(
            belay.leader().await?.name != lost.name,
            "{} is still the leader",
            lost.name
        );
        Ok(())
    })
    .await
}
