//! The API objects of a workload other than its pods.

use std::collections::BTreeMap;
use std::rc::Rc;

use belay_core::taints::UNSCHEDULABLE;
use serde_json::{Value, json};

use super::{ModelPod, timestamp};
use crate::tests::scenario::Seconds;
use crate::tests::workload::{Exposure, Kind, NAMESPACE, Strategy, Workload};

pub(super) const TEMPLATE_HASH: &str = "5d4f8";

/// What the statuses of the objects depend on.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Counts {
    owned: usize,
    available: usize,
    /// A budget also counts the detached pods.
    pub(super) healthy: usize,
    pub(super) min_available: Option<usize>,
}

pub(crate) struct App {
    pub(crate) workload: Rc<Workload>,
    pub(crate) starts_blocked_until: Seconds,
    pub(crate) probes_fail_until: Seconds,
    pub(crate) budget_closed_until: Seconds,
    /// The counts that `objects` show.
    pub(super) counts: Option<Counts>,
    /// The JSON of each kind.
    pub(super) objects: BTreeMap<&'static str, String>,
    created_at: Seconds,
    version: u64,
}

pub(super) fn api_version(kind: &str) -> &'static str {
    match kind {
        "Deployment" | "ReplicaSet" | "StatefulSet" | "DaemonSet" => "apps/v1",
        "Job" => "batch/v1",
        "PodDisruptionBudget" => "policy/v1",
        "ValidatingWebhookConfiguration" => "admissionregistration.k8s.io/v1",
        _ => "v1",
    }
}

pub(super) fn owners(kind: &str, name: &str) -> Value {
    json!([{"apiVersion": api_version(kind), "kind": kind, "name": name, "uid": name, "controller": true}])
}

pub(super) fn replica_set_name(workload: &Workload) -> String {
    format!("{}-{TEMPLATE_HASH}", workload.name)
}

pub(super) fn grace_period(workload: &Workload) -> Seconds {
    workload.shutdown + 5
}

pub(super) fn pod_spec(workload: &Workload) -> Value {
    let mut spec = json!({
        "terminationGracePeriodSeconds": grace_period(workload),
        "containers": [{
            "name": "main",
            "image": workload.name,
            "resources": {"requests": {"cpu": format!("{}m", workload.millicores)}},
            "readinessProbe": {"tcpSocket": {"port": 80}},
        }],
    });

    if workload.is_task() {
        spec["restartPolicy"] = json!("Never");
    }
    if workload.is_agent() {
        spec["tolerations"] = json!([{"operator": "Exists"}]);
    }
    if workload.tolerates_cordon {
        spec["tolerations"] = json!([{"key": UNSCHEDULABLE, "operator": "Exists"}]);
    }
    if workload.is_pinned {
        spec["nodeSelector"] = json!({"kubernetes.io/hostname": workload.nodes[0]});
    }
    if workload.has_volume {
        spec["volumes"] =
            json!([{"name": "data", "persistentVolumeClaim": {"claimName": workload.name}}]);
    }
    spec
}

impl App {
    pub(super) fn new(workload: Rc<Workload>, now: Seconds) -> Self {
        let mut app = Self {
            workload,
            starts_blocked_until: 0,
            probes_fail_until: 0,
            budget_closed_until: 0,
            counts: None,
            objects: BTreeMap::new(),
            created_at: now,
            version: 1,
        };
        if let Some(exposure) = app.workload.exposure {
            app.render_service(exposure);
        }
        if app.workload.is_webhook {
            app.render_webhook();
        }
        if app.workload.has_volume {
            app.render_volume();
        }
        app
    }

    pub(super) fn count(&self, pods: &[ModelPod], now: Seconds) -> Counts {
        let mut counts = Counts {
            min_available: self.workload.min_available,
            ..Counts::default()
        };
        if now < self.budget_closed_until {
            counts.min_available = Some(self.workload.replicas());
        }

        for pod in pods {
            if Rc::ptr_eq(&pod.workload, &self.workload) && pod.is_active() {
                counts.owned += usize::from(!pod.is_detached);
                counts.available += usize::from(!pod.is_detached && pod.is_ready);
                counts.healthy += usize::from(pod.is_ready);
            }
        }
        counts
    }

    pub(super) fn render(&mut self, counts: Counts) {
        self.counts = Some(counts);
        self.version += 1;
        self.render_budget(counts);

        let kind = match self.workload.kind {
            Kind::Deployment => "Deployment",
            Kind::StatefulSet => "StatefulSet",
            Kind::DaemonSet => "DaemonSet",
            Kind::StaticPod | Kind::Job | Kind::BarePod => return,
        };
        let labels = json!({"app": self.workload.name});
        let mut object = self.object(json!({
            "replicas": self.workload.replicas(),
            "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}},
        }));
        object["spec"]["template"]["spec"] = pod_spec(&self.workload);
        if self.workload.strategy == Strategy::Recreate {
            object["spec"]["strategy"] = json!({"type": "Recreate"});
        }
        object["metadata"]["annotations"] = json!({"deployment.kubernetes.io/revision": "1"});
        object["status"] = json!({
            "observedGeneration": 1,
            "replicas": counts.owned,
            "updatedReplicas": counts.owned,
            "readyReplicas": counts.available,
            "availableReplicas": counts.available,
        });
        self.store(kind, &object);

        if self.workload.kind == Kind::Deployment {
            self.render_replica_set(object);
        }
    }

    fn render_replica_set(&mut self, deployment: Value) {
        let name = replica_set_name(&self.workload);
        let labels = json!({"app": self.workload.name, "pod-template-hash": TEMPLATE_HASH});

        let mut set = deployment;
        set["metadata"]["name"] = json!(name);
        set["metadata"]["uid"] = json!(name);
        set["metadata"]["ownerReferences"] = owners("Deployment", self.workload.name);
        set["metadata"]["labels"] = labels.clone();
        set["spec"]["selector"]["matchLabels"] = labels.clone();
        set["spec"]["template"]["metadata"]["labels"] = labels;
        self.store("ReplicaSet", &set);
    }

    fn render_budget(&mut self, counts: Counts) {
        let Some(min_available) = counts.min_available else {
            self.objects.remove("PodDisruptionBudget");
            return;
        };

        let selector = json!({"matchLabels": {"app": self.workload.name}});
        let mut budget = self.object(json!({"minAvailable": min_available, "selector": selector}));
        budget["status"] = json!({
            "observedGeneration": 1,
            "expectedPods": counts.owned.max(counts.healthy),
            "currentHealthy": counts.healthy,
            "desiredHealthy": min_available,
            "disruptionsAllowed": counts.healthy.saturating_sub(min_available),
        });
        self.store("PodDisruptionBudget", &budget);
    }

    fn render_service(&mut self, exposure: Exposure) {
        let mut spec = match exposure {
            Exposure::ClusterIp => json!({"type": "ClusterIP"}),
            Exposure::NodePort => json!({"type": "NodePort"}),
            Exposure::LoadBalancer => json!({"type": "LoadBalancer"}),
            Exposure::Local => json!({"type": "LoadBalancer", "externalTrafficPolicy": "Local"}),
        };
        spec["selector"] = match self.workload.application {
            Some(application) => json!({"part-of": application}),
            None => json!({"app": self.workload.name}),
        };
        spec["ports"] = json!([{"port": 80}]);
        self.store("Service", &self.object(spec));
    }

    fn render_webhook(&mut self) {
        let name = self.workload.name;
        let webhook = json!({
            "name": format!("{name}.example.com"),
            "failurePolicy": "Fail",
            "clientConfig": {"service": {"namespace": NAMESPACE, "name": name}},
            "rules": [{"apiGroups": ["example.com"], "operations": ["CREATE"], "resources": ["things"]}],
        });
        self.store(
            "ValidatingWebhookConfiguration",
            &json!({"metadata": {"name": name}, "webhooks": [webhook]}),
        );
    }

    fn render_volume(&mut self) {
        let name = self.workload.name;
        let mut claim = self.object(json!({"accessModes": ["ReadWriteOnce"], "volumeName": name}));
        claim["metadata"]["annotations"] = json!({"pv.kubernetes.io/bind-completed": "yes"});
        claim["status"] = json!({"phase": "Bound"});
        self.store("PersistentVolumeClaim", &claim);

        let spec = json!({"csi": {"driver": "csi.example.com", "volumeHandle": name}});
        self.store(
            "PersistentVolume",
            &json!({"metadata": {"name": name}, "spec": spec}),
        );
    }

    fn object(&self, spec: Value) -> Value {
        let mut object = json!({"metadata": {
            "namespace": NAMESPACE,
            "name": self.workload.name,
            "uid": self.workload.name,
            "generation": 1,
            "resourceVersion": self.version.to_string(),
            "creationTimestamp": timestamp(self.created_at),
        }});
        object["spec"] = spec;
        object
    }

    fn store(&mut self, kind: &'static str, object: &Value) {
        self.objects.insert(kind, object.to_string());
    }
}
