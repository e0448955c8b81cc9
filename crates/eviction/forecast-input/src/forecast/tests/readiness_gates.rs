//! AWS load balancers that target pods.

use belay_forecast::{FindingReason, NodeSelection, Severity};

use super::*;

const LABEL: &str = "elbv2.k8s.aws/pod-readiness-gate-inject";
const AUTO_MODE_LABEL: &str = "eks.amazonaws.com/pod-readiness-gate-inject";

fn service(spec_type: &str) -> Value {
    let spec = json!({"selector": {"app": "web"}, "type": spec_type});
    object("v1", "Service", "front", &spec)
}

fn nlb(target_type: &str) -> Vec<Value> {
    let mut service = service("LoadBalancer");
    service["metadata"]["annotations"] =
        json!({"service.beta.kubernetes.io/aws-load-balancer-nlb-target-type": target_type});
    vec![service]
}

fn alb(target_type: &str, service_name: &str) -> Vec<Value> {
    let spec = json!({"targetType": target_type, "serviceRef": {"name": service_name, "port": 80}});
    let binding = object("elbv2.k8s.aws/v1beta1", "TargetGroupBinding", "k8s", &spec);
    vec![service("ClusterIP"), binding]
}

/// What gives the replacement a readiness gate.
#[derive(Clone, Copy, Debug)]
enum Gate {
    Nothing,
    Label(&'static str, &'static str),
    OnPod(&'static str),
}

/// Returns a single replica that Belay hands over, behind the load balancer.
fn objects(load_balancer: &[Value], gate: Gate) -> Vec<Value> {
    let mut objects = web(&json!({"replicas": 1}), Some("Detach"));
    let mut namespace =
        json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}});
    match gate {
        Gate::Nothing => {}
        Gate::Label(key, value) => namespace["metadata"]["labels"] = json!({key: value}),
        Gate::OnPod(condition) => {
            objects[0]["spec"]["readinessGates"] = json!([{"conditionType": condition}]);
        }
    }
    objects.extend([
        namespace,
        belay(),
        ready_node("node-1"),
        ready_node("node-2"),
    ]);
    objects.extend_from_slice(load_balancer);
    objects
}

#[test]
fn ip_targets_need_a_readiness_gate() {
    let mut auto_mode = nlb("ip");
    auto_mode[0]["spec"]["loadBalancerClass"] = json!("eks.amazonaws.com/nlb");
    // Each has the label that its controller reads, if it targets the pods.
    let load_balancers = [
        ("NLB", nlb("ip"), Some(LABEL)),
        ("NLB of Auto Mode", auto_mode, Some(AUTO_MODE_LABEL)),
        ("NLB with instance targets", nlb("instance"), None),
        ("ALB", alb("ip", "front"), Some(LABEL)),
        ("ALB with instance targets", alb("instance", "front"), None),
        ("ALB of another Service", alb("ip", "other"), None),
    ];

    for (name, load_balancer, label) in &load_balancers {
        let gates = [
            (Gate::Nothing, false),
            (Gate::Label(LABEL, "enabled"), *label == Some(LABEL)),
            (
                Gate::Label(AUTO_MODE_LABEL, "enabled"),
                *label == Some(AUTO_MODE_LABEL),
            ),
            (Gate::Label(LABEL, "true"), false),
            (Gate::OnPod("target-health.elbv2.k8s.aws/k8s"), true),
            (Gate::OnPod("example.com/warm"), false),
        ];
        for (gate, is_gated) in gates {
            for cluster in in_every_form(&objects(load_balancer, gate)) {
                let drain = Drain {
                    nodes: NodeSelection::All,
                    ..drain_by("kubectl")
                };
                let forecast = forecast_of(cluster, &Query::Drain(drain));
                let mut reasons = forecast.findings.iter().map(|finding| finding.reason);
                assert_eq!(
                    reasons.any(|reason| reason == FindingReason::NoReadinessGate),
                    label.is_some() && !is_gated,
                    "{name}, {gate:?}"
                );
            }
        }
    }
}

#[test]
fn missing_gate_is_downtime_unless_an_older_pod_remains() {
    for (has_other_pod, expected) in [(false, Severity::Downtime), (true, Severity::Warning)] {
        let mut objects = objects(&nlb("ip"), Gate::Nothing);
        if has_other_pod {
            let mut other = owned(pod("web-abc-2"), "apps/v1", "ReplicaSet", "web-abc");
            other["spec"]["nodeName"] = json!("node-2");
            objects.push(other);
        }

        let drain = Drain {
            nodes: NodeSelection::Named(vec!["node-1".into()]),
            ..drain_by("kubectl")
        };
        let forecast = forecast_of(cluster(&objects), &Query::Drain(drain));
        let mut findings = forecast.findings.iter();
        let finding = findings.find(|finding| finding.reason == FindingReason::NoReadinessGate);
        assert_eq!(finding.map(|finding| finding.severity), Some(expected));
    }
}

#[test]
fn input_without_the_bindings_of_a_running_controller_causes_a_warning() {
    let controller = pod("aws-load-balancer-controller-1");
    for (load_balancer, is_reported) in [(nlb("ip"), true), (alb("ip", "front"), false)] {
        let objects = [vec![controller.clone()], load_balancer].concat();
        let facts = facts_of(cluster(&objects), None);
        assert_eq!(warns(&facts, "no TargetGroupBindings"), is_reported);
    }
}
