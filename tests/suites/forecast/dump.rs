//! Builds small cluster dumps, and forecasts them with the binary.

use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, ensure};
use belay_e2e::world::merge;
use belay_testing::TempDir;
use serde_json::{Value, json};

use super::generate::HOSTNAME;
use super::output::Forecast;

const NAMESPACE: &str = "apps";

const CREATED: &str = "2026-01-05T08:00:00Z";

/// The objects of a cluster with the nodes `node-1` to `node-3`, each in a different zone.
pub(super) struct Dump(Vec<Value>);

impl Dump {
    pub(super) fn new() -> Self {
        let resources = json!({"cpu": "4", "memory": "16Gi", "pods": "110"});
        let nodes = (1..=3).map(|number| {
            let name = format!("node-{number}");
            let labels = json!({HOSTNAME: name, "topology.kubernetes.io/zone": format!("zone-{number}")});
            json!({"apiVersion": "v1", "kind": "Node",
                "metadata": {"name": name, "uid": name, "creationTimestamp": CREATED, "labels": labels}, "spec": {},
                "status": {"capacity": resources, "allocatable": resources,
                    "conditions": [{"type": "Ready", "status": "True", "lastTransitionTime": CREATED}]}})
        });
        Self(nodes.collect())
    }

    /// Adds a namespaced object, with `fields` merged into it.
    pub(super) fn object(
        mut self,
        api_version: &str,
        kind: &str,
        name: &str,
        fields: &Value,
    ) -> Self {
        let mut object = json!({"apiVersion": api_version, "kind": kind, "metadata": {
            "namespace": NAMESPACE, "name": name, "uid": format!("{kind}-{name}"), "creationTimestamp": CREATED}});
        merge(&mut object, fields);
        self.0.push(object);
        self
    }

    pub(super) fn namespace(self, name: &str) -> Self {
        self.object(
            "v1",
            "Namespace",
            name,
            &json!({"metadata": {"namespace": ""}}),
        )
    }

    /// Merges `fields` into each object of this kind whose name starts with `prefix`.
    pub(super) fn edit(mut self, kind: &str, prefix: &str, fields: &Value) -> Self {
        let is_selected = |object: &&mut Value| {
            object["kind"] == kind
                && object["metadata"]["name"]
                    .as_str()
                    .is_some_and(|name| name.starts_with(prefix))
        };
        self.0
            .iter_mut()
            .filter(is_selected)
            .for_each(|object| merge(object, fields));
        self
    }

    /// Adds the claim `data`, and its volume with `source` merged into the spec.
    pub(super) fn volume(self, source: &Value) -> Self {
        let claim = json!({"metadata": {"annotations": {"pv.kubernetes.io/bind-completed": "yes"}},
            "spec": {"accessModes": ["ReadWriteOnce"], "volumeName": "disk"}, "status": {"phase": "Bound"}});
        let volume = json!({"metadata": {"namespace": ""}, "spec": source});
        self.object("v1", "PersistentVolumeClaim", "data", &claim)
            .object("v1", "PersistentVolume", "disk", &volume)
    }

    /// Adds one ready pod per entry of `nodes`, with `overrides` merged into each.
    pub(super) fn pods(
        mut self,
        app: &str,
        owner: &Value,
        nodes: &[usize],
        overrides: &Value,
    ) -> Self {
        for (index, node) in nodes.iter().enumerate() {
            let mut pod = template(app);
            let ready = json!({"type": "Ready", "status": "True", "lastTransitionTime": "2026-01-05T08:00:10Z"});
            let running = json!({"metadata": {"ownerReferences": [owner]}, "spec": {"nodeName": format!("node-{node}")},
                "status": {"phase": "Running", "startTime": CREATED, "conditions": [ready]}});
            merge(&mut pod, &running);
            merge(&mut pod, overrides);
            let name = format!("{}-{index}", owner["name"].as_str().unwrap_or(app));
            self = self.object("v1", "Pod", &name, &pod);
        }
        self
    }

    pub(super) fn deployment(self, name: &str, nodes: &[usize]) -> Self {
        self.deployment_with(name, nodes, &json!({}))
    }

    /// Adds a Deployment, its ReplicaSet and its pods, with `overrides` merged into each pod.
    pub(super) fn deployment_with(self, name: &str, nodes: &[usize], overrides: &Value) -> Self {
        let set = format!("{name}-6d4cf56db6");
        let mut controller = controller(name, nodes.len());
        let dump = self.object("apps/v1", "Deployment", name, &controller);
        controller["metadata"] = json!({"ownerReferences": [owner("apps/v1", "Deployment", name)]});
        let dump = dump.object("apps/v1", "ReplicaSet", &set, &controller);
        dump.pods(
            name,
            &owner("apps/v1", "ReplicaSet", &set),
            nodes,
            overrides,
        )
    }

    pub(super) fn stateful_set(self, name: &str, nodes: &[usize], overrides: &Value) -> Self {
        let dump = self.object(
            "apps/v1",
            "StatefulSet",
            name,
            &controller(name, nodes.len()),
        );
        dump.pods(
            name,
            &owner("apps/v1", "StatefulSet", name),
            nodes,
            overrides,
        )
    }

    /// Adds a PodDisruptionBudget for the pods of `app`. `limit` is merged into its spec.
    pub(super) fn budget(self, name: &str, app: &str, limit: &Value) -> Self {
        let mut spec = json!({"selector": {"matchLabels": {"app": app}}});
        merge(&mut spec, limit);
        self.object(
            "policy/v1",
            "PodDisruptionBudget",
            name,
            &json!({"spec": spec}),
        )
    }

    pub(super) fn service(self, app: &str) -> Self {
        self.object(
            "v1",
            "Service",
            app,
            &json!({"spec": {"selector": {"app": app}, "ports": [{"port": 443}]}}),
        )
    }

    /// Adds an admission webhook that fails closed and is served by the pods of `app`.
    pub(super) fn webhook(mut self, app: &str) -> Self {
        let webhook = json!({"name": "pods.example.com", "failurePolicy": "Fail", "sideEffects": "None",
            "admissionReviewVersions": ["v1"], "clientConfig": {"service": {"namespace": NAMESPACE, "name": app}},
            "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods"]}]});
        self.0.push(json!({"apiVersion": "admissionregistration.k8s.io/v1", "kind": "MutatingWebhookConfiguration",
            "metadata": {"name": app, "uid": "webhook"}, "webhooks": [webhook]}));
        self.service(app)
    }

    /// Adds a CloudNativePG cluster named `pg`, with its primary on `node-1` and a budget for that primary.
    pub(super) fn postgres(self, standby_nodes: &[usize]) -> Self {
        let cluster = owner("postgresql.cnpg.io/v1", "Cluster", "pg");
        let labels = |role: &str| json!({"cnpg.io/cluster": "pg", "cnpg.io/instanceRole": role});
        let nodes = [&[1_usize][..], standby_nodes].concat();
        let first_pod = self.0.len();
        let mut dump = self.pods(
            "pg",
            &cluster,
            &nodes,
            &json!({"metadata": {"labels": labels("replica")}}),
        );
        merge(
            &mut dump.0[first_pod],
            &json!({"metadata": {"labels": labels("primary")}}),
        );
        let budget = json!({"metadata": {"labels": {"cnpg.io/cluster": "pg"}, "ownerReferences": [cluster]},
            "spec": {"minAvailable": 1, "selector": {"matchLabels": labels("primary")}}});
        dump.object("policy/v1", "PodDisruptionBudget", "pg-primary", &budget)
    }

    /// Adds a Longhorn instance manager on `node-1`, and its budget.
    pub(super) fn instance_manager(self) -> Self {
        let name = "instance-manager-4f1c";
        let labels = json!({"longhorn.io/component": "instance-manager", "longhorn.io/node": "node-1",
            "longhorn.io/instance-manager-type": "aio", "longhorn.io/managed-by": "longhorn-manager"});
        let manager = owner("longhorn.io/v1beta2", "InstanceManager", name);
        let budget = json!({"spec": {"minAvailable": 1, "selector": {"matchLabels": labels}}});
        let dump = self.pods(
            name,
            &manager,
            &[1],
            &json!({"metadata": {"labels": labels}}),
        );
        dump.object("policy/v1", "PodDisruptionBudget", name, &budget)
    }

    pub(super) fn forecast(&self, binary: &Path, args: &str) -> anyhow::Result<Forecast> {
        serde_json::from_str(&self.run(binary, &format!("-o json {args}"))?)
            .context("the output is not a forecast")
    }

    pub(super) fn to_json(&self) -> String {
        json!({"apiVersion": "v1", "kind": "List", "items": self.0}).to_string()
    }

    /// Returns the output of `belay forecast`.
    pub(super) fn run(&self, binary: &Path, args: &str) -> anyhow::Result<String> {
        let directory = TempDir::new();
        let file = directory.write("dump.json", &self.to_json());
        let output = Command::new(binary)
            .args(["forecast", "--from"])
            .arg(file)
            .args(args.split(' '))
            .output()?;
        ensure!(
            output.status.success(),
            "{}: {}",
            output.status,
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(String::from_utf8(output.stdout)?)
    }
}

pub(super) fn owner(api_version: &str, kind: &str, name: &str) -> Value {
    json!({"apiVersion": api_version, "kind": kind, "name": name, "uid": format!("{kind}-{name}"), "controller": true})
}

fn template(app: &str) -> Value {
    let container = json!({"name": "main", "image": "example.com/app", "lifecycle": {"preStop": {"sleep": {"seconds": 5}}},
        "resources": {"requests": {"cpu": "100m", "memory": "128Mi"}}});
    json!({"metadata": {"labels": {"app": app}}, "spec": {"containers": [container]}})
}

pub(super) fn controller(app: &str, replicas: usize) -> Value {
    json!({"spec": {"replicas": replicas, "selector": {"matchLabels": {"app": app}}, "template": template(app)},
        "status": {"replicas": replicas}})
}
