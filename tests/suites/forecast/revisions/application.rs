//! Generates two revisions of a small application from a seed.
//!
//! Every rollout can finish, and no workloads compete for capacity. The result of a change therefore depends neither on
//! a race nor on the installer.

use belay_e2e::node_agent::IDLE_IMAGE;
use belay_e2e::world::merge;
use belay_testing::chance::SeededRng;
use serde_json::{Value, json};

use crate::forecast::generate::OWNER;

/// The label that admission adds to each pod.
pub(super) const ADMITTED: &str = "test.belay.dev/admitted";

/// The only component that is a StatefulSet.
const STORE: &str = "store";

/// The only component that violates the Pod Security level `baseline`. It never changes, because it could not roll out.
const PRIVILEGED: &str = "agent";

/// Returns the overrides of an application's nodes. A pod that selects an SSD or requests 8 CPUs fits only on the first
/// node, unless it tolerates the taint of the last.
pub(super) fn nodes(namespace: &str) -> [Value; 3] {
    let node = |disk: &str, cpu: &str, taints: &[&str]| {
        let resources = json!({"cpu": cpu, "memory": "64Gi", "pods": "110"});
        let taints: Value = taints.iter().map(|key| taint(key, namespace)).collect();
        json!({"metadata": {"labels": {"disk": disk}}, "spec": {"taints": taints},
            "status": {"capacity": resources, "allocatable": resources}})
    };
    [
        node("ssd", "512", &[OWNER]),
        node("hdd", "4", &[OWNER]),
        node("ssd", "512", &[OWNER, "dedicated"]),
    ]
}

/// Returns a taint, which is also a valid toleration of itself.
fn taint(key: &str, namespace: &str) -> Value {
    json!({"key": key, "value": namespace, "effect": "NoSchedule"})
}

#[derive(Clone, Debug)]
pub(super) struct Revision {
    pod_security: Option<&'static str>,
    components: Vec<Component>,
}

/// A workload and its other objects. `None` omits a field or an object.
#[derive(Clone, Debug, Default)]
struct Component {
    app: &'static str,
    /// Whether the workload's name is only in the changed revision. No running pod shows what admission adds to such a
    /// workload, so its template has the toleration and the label.
    is_new: bool,
    replicas: Option<u32>,
    paused: Option<bool>,
    accepted: Option<&'static str>,
    template: Template,
    budget: Option<(&'static str, u32)>,
    budget_suffix: &'static str,
    has_service: bool,
    autoscaler: Option<(u32, u32)>,
}

#[derive(Clone, Debug, Default, PartialEq)]
struct Template {
    disk: Option<&'static str>,
    toleration: Option<&'static str>,
    cpu: Option<&'static str>,
    empty_dir: Option<&'static str>,
}

impl Revision {
    /// Returns the base revision and the changed revision.
    pub(super) fn pair_from_seed(seed: u64) -> (Self, Self) {
        let rng = &mut SeededRng::from_seed(seed);
        let mut base = Vec::from(
            ["web", "api", "cache", "worker", STORE].map(|app| Component::generate(app, rng)),
        );
        let mut changed: Vec<Component> = base
            .iter()
            .map(|component| component.changed(rng))
            .collect();
        if rng.one_in(2) {
            changed.remove(rng.below(changed.len()));
        }
        if rng.one_in(2) {
            let index = rng.below(changed.len());
            changed[index] = changed[index].clone().renamed();
        }
        if rng.one_in(2) {
            changed.push(Component::generate("search", rng).renamed());
        }
        for components in [&mut base, &mut changed] {
            components.push(Component {
                app: PRIVILEGED,
                ..Component::default()
            });
        }
        let levels = [
            None,
            None,
            Some("baseline"),
            Some("baseline"),
            Some("privileged"),
        ];
        [base, changed]
            .map(|components| Self {
                pod_security: rng.choose(&levels),
                components,
            })
            .into()
    }

    /// Returns this revision without the settings that would prevent the creation of its first pods.
    pub(super) fn initial(&self) -> Self {
        let components = self.components.iter().map(|component| Component {
            paused: None,
            ..component.clone()
        });
        Self {
            pod_security: None,
            components: components.collect(),
        }
    }

    /// Returns the number of workloads that get new pods which are only schedulable after admission.
    pub(super) fn rollouts_since(&self, base: &Self) -> usize {
        let existing = self
            .components
            .iter()
            .filter(|new| !new.is_new && new.paused != Some(true));
        existing
            .filter(|new| {
                base.components
                    .iter()
                    .any(|old| old.app == new.app && old.template != new.template)
            })
            .count()
    }

    pub(super) fn objects(&self, namespace: &str) -> Vec<Value> {
        let labels = self
            .pod_security
            .map(|level| json!({"pod-security.kubernetes.io/enforce": level}));
        let mut objects = vec![
            json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace, "labels": labels}}),
        ];
        objects.extend(
            self.components
                .iter()
                .flat_map(|component| component.objects(namespace)),
        );
        objects.iter_mut().for_each(remove_nulls);
        objects
    }
}

impl Component {
    fn generate(app: &'static str, rng: &mut SeededRng) -> Self {
        // The installers apply a StatefulSet after its autoscaler, so both would race for `replicas`.
        let autoscaler = rng
            .one_in(4)
            .then(|| rng.choose(&[(1, 2), (2, 4), (3, 4)]))
            .filter(|_| app != STORE);
        let limits = [
            ("maxUnavailable", 1),
            ("maxUnavailable", 0),
            ("minAvailable", 1),
            ("minAvailable", 2),
        ];
        Self {
            app,
            is_new: false,
            replicas: rng
                .choose(&[None, Some(1), Some(2), Some(3)])
                .filter(|_| autoscaler.is_none()),
            paused: rng
                .choose(&[None, None, None, Some(false), Some(true)])
                .filter(|_| app != STORE),
            accepted: rng.choose(&[
                None,
                None,
                Some("NoReplicaLeft"),
                Some("BudgetAllowsNone,NoNodeForReplacement"),
            ]),
            template: Template {
                disk: rng.choose(&[None, None, Some("ssd")]),
                toleration: rng.choose(&[None, Some("dedicated"), Some("unused")]),
                cpu: rng.choose(&[None, Some("50m"), Some("8")]),
                empty_dir: rng.choose(&[None, None, Some("scratch"), Some("data")]),
            },
            budget: (!rng.one_in(3)).then(|| rng.choose(&limits)),
            budget_suffix: rng.choose(&["", "-pdb"]),
            has_service: rng.one_in(2),
            autoscaler,
        }
    }

    /// Generates about half of the fields again.
    fn changed(&self, rng: &mut SeededRng) -> Self {
        let other = Self::generate(self.app, rng);
        Self {
            // The previous autoscaler would race with the installer for this field.
            replicas: rng
                .choose(&[self.replicas, other.replicas])
                .filter(|_| self.autoscaler.is_none()),
            paused: rng.choose(&[self.paused, other.paused]),
            accepted: rng.choose(&[self.accepted, other.accepted]),
            template: Template {
                disk: rng.choose(&[self.template.disk, other.template.disk]),
                toleration: rng.choose(&[self.template.toleration, other.template.toleration]),
                cpu: rng.choose(&[self.template.cpu, other.template.cpu]),
                empty_dir: rng.choose(&[self.template.empty_dir, other.template.empty_dir]),
            },
            budget: rng.choose(&[self.budget, other.budget]),
            budget_suffix: rng.choose(&[self.budget_suffix, other.budget_suffix]),
            has_service: rng.choose(&[self.has_service, other.has_service]),
            autoscaler: rng.choose(&[self.autoscaler, other.autoscaler]),
            ..other
        }
    }

    fn renamed(self) -> Self {
        Self {
            is_new: true,
            paused: None,
            ..self
        }
    }

    fn objects(&self, namespace: &str) -> Vec<Value> {
        let app = self.app;
        let name = if self.is_new {
            format!("{app}-v2")
        } else {
            app.to_owned()
        };
        let kind = if app == STORE {
            "StatefulSet"
        } else {
            "Deployment"
        };
        let mut spec = json!({"replicas": self.replicas, "paused": self.paused,
            "selector": {"matchLabels": {"app": app}}, "template": self.pod_template(namespace)});
        if app == STORE {
            merge(
                &mut spec,
                &json!({"serviceName": app, "podManagementPolicy": "Parallel"}),
            );
        }
        let mut workload = object("apps/v1", kind, &name, &spec);
        workload["metadata"]["annotations"] = self
            .accepted
            .map(|all| json!({"belay.dev/accept-findings": all}))
            .into();

        let labels = json!({"app": app, ADMITTED: "true"});
        let budget = self.budget.map(|(field, count)| {
            let spec = json!({field: count, "selector": {"matchLabels": labels}});
            object(
                "policy/v1",
                "PodDisruptionBudget",
                &format!("{app}{}", self.budget_suffix),
                &spec,
            )
        });
        let service = self.has_service.then(|| {
            object(
                "v1",
                "Service",
                app,
                &json!({"selector": labels, "ports": [{"port": 80}]}),
            )
        });
        let autoscaler = self.autoscaler.map(|(minimum, maximum)| {
            let spec = json!({"minReplicas": (minimum > 1).then_some(minimum), "maxReplicas": maximum,
                "scaleTargetRef": {"apiVersion": "apps/v1", "kind": kind, "name": name}});
            object("autoscaling/v2", "HorizontalPodAutoscaler", &name, &spec)
        });
        [Some(workload), budget, service, autoscaler]
            .into_iter()
            .flatten()
            .collect()
    }

    fn pod_template(&self, namespace: &str) -> Value {
        let Template {
            disk,
            toleration,
            cpu,
            empty_dir,
        } = self.template;
        let keys = toleration.into_iter().chain(self.is_new.then_some(OWNER));
        let tolerations: Vec<Value> = keys.map(|key| taint(key, namespace)).collect();
        json!({
            "metadata": {"labels": {"app": self.app, ADMITTED: self.is_new.then_some("true")}},
            "spec": {
                "terminationGracePeriodSeconds": 1,
                "hostPID": (self.app == PRIVILEGED).then_some(true),
                "nodeSelector": disk.map(|disk| json!({"disk": disk})),
                "tolerations": (!tolerations.is_empty()).then_some(tolerations),
                "volumes": empty_dir.map(|name| json!([{"name": name, "emptyDir": {}}])),
                "containers": [{
                    "name": "main",
                    "image": IDLE_IMAGE,
                    "resources": cpu.map(|cpu| json!({"requests": {"cpu": cpu}})),
                    "volumeMounts": empty_dir.map(|name| json!([{"name": name, "mountPath": "/data"}])),
                }],
            },
        })
    }
}

fn object(api_version: &str, kind: &str, name: &str, spec: &Value) -> Value {
    json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, "spec": spec})
}

/// Omits unset fields. An explicit `null` would remove a field even without the base revision.
fn remove_nulls(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|_, field| !field.is_null());
            fields.values_mut().for_each(remove_nulls);
        }
        Value::Array(items) => items.iter_mut().for_each(remove_nulls),
        _ => {}
    }
}
