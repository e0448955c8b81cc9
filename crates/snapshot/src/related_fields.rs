//! The fields of related objects that are retained. All others are dropped, because snapshots are shared.
//!
//! A path passes through lists, and retains everything below its last key. A path that ends with a dot retains only the
//! presence of an object.

use belay_objects::PodSpec;
use serde::Deserialize as _;
use serde_json::{Value, json};

use crate::related_kind::RelatedKind;

/// The annotations with which a user changes the forecast of a workload.
pub(crate) const SETTINGS: [&str; 2] = ["belay.dev/handover", belay_core::annotations::ACCEPT_FINDINGS];

const IDENTITY: &[&str] = &["metadata.name", "metadata.namespace", "metadata.uid"];

const OWNERS: &[&str] = &[
    "metadata.ownerReferences.apiVersion",
    "metadata.ownerReferences.kind",
    "metadata.ownerReferences.name",
    "metadata.ownerReferences.uid",
    "metadata.ownerReferences.controller",
];

/// With [`OWNERS`], the fields that show who manages a workload, and what its manifest sets.
const MANAGER: &[&str] = &[
    "metadata.labels",
    "metadata.appliedAnnotations",
    "metadata.annotations.belay.dev/accept-findings",
    "metadata.annotations.argocd.argoproj.io/tracking-id",
    "metadata.annotations.configmanagement.gke.io/managed",
    "metadata.annotations.meta.helm.sh/release-name",
];

const CONDITIONS: &[&str] = &["status.conditions.type", "status.conditions.status", "status.conditions.reason"];

/// The fields of a StatefulSet that decide from which template a pod is recreated.
const UPDATE: &[&str] = &["spec.template.spec", "spec.updateStrategy.rollingUpdate.partition", "status.updateRevision"];

/// The fields of Deployments, Rollouts and ReplicaSets that identify a revision.
const REVISION: &[&str] = &[
    "metadata.annotations.deployment.kubernetes.io/revision",
    "metadata.annotations.rollout.argoproj.io/revision",
    "spec.template.metadata.annotations.belay.dev/restart",
];

/// The fields that show what was added to a pod after its controller created it.
const TEMPLATE: &[&str] = &[
    "spec.template.metadata.labels",
    "spec.template.containers.name",
    "spec.template.volumes.name",
    "spec.updateStrategy.type",
];

const SCALE: &[&str] = &["spec.replicas", "spec.minReadySeconds", "spec.podManagementPolicy"];

/// The fields of Deployments and Rollouts that decide whether a pod is held for a handover.
const HANDOVER: &[&str] = &[
    "metadata.generation",
    "metadata.annotations.belay.dev/handover",
    "spec.paused",
    "spec.progressDeadlineSeconds",
    "spec.selector",
    "spec.strategy.type",
    "spec.strategy.rollingUpdate.maxSurge",
    "spec.strategy.rollingUpdate.maxUnavailable",
    "spec.strategy.canary.maxSurge",
    "spec.strategy.canary.maxUnavailable",
    "spec.template.spec.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution",
    "spec.template.spec.containers.lifecycle.preStop.",
    "spec.template.spec.containers.readinessProbe.",
    "spec.template.spec.containers.startupProbe.",
    "spec.template.spec.nodeName",
    "spec.template.spec.nodeSelector",
    "spec.template.spec.readinessGates.",
    "spec.template.spec.terminationGracePeriodSeconds",
    "spec.template.spec.tolerations",
    "spec.template.spec.topologySpreadConstraints",
    "spec.template.spec.volumes.persistentVolumeClaim.claimName",
    "status.observedGeneration",
    "status.replicas",
    "status.updatedReplicas",
    "status.availableReplicas",
    "status.stableRS",
    "status.currentPodHash",
];

const AUTOSCALER: &[&str] = &[
    "metadata.annotations.autoscaling.keda.sh/paused",
    "metadata.annotations.autoscaling.keda.sh/paused-replicas",
    "spec.scaleTargetRef.apiVersion",
    "spec.scaleTargetRef.kind",
    "spec.scaleTargetRef.name",
    "spec.minReplicas",
    "spec.maxReplicas",
    "spec.minReplicaCount",
    "spec.maxReplicaCount",
];

const SERVICE: &[&str] = &["spec.selector", "spec.type", "spec.externalTrafficPolicy"];

const WEBHOOKS: &[&str] = &[
    "webhooks.name",
    "webhooks.failurePolicy",
    "webhooks.namespaceSelector",
    "webhooks.objectSelector",
    "webhooks.rules",
    "webhooks.matchConditions.",
    "webhooks.clientConfig.service.namespace",
    "webhooks.clientConfig.service.name",
];

const POLICY: &[&str] = &[
    "metadata.creationTimestamp",
    "spec.targetRef",
    "spec.selector",
    "spec.handover",
    "spec.trigger",
    "spec.surgeReplicas",
    "spec.readinessDeadlineSeconds",
    "spec.maxDetachedPods",
    "spec.onBlocked",
    "spec.onFailure",
    "spec.ignoreEvictors",
];

/// Removes the fields that a forecast does not read.
pub(crate) fn reduce(kind: RelatedKind, object: &mut Value) {
    record_applied_annotations(object);
    record_template_names(object);
    let groups: &[&[&str]] = match kind {
        RelatedKind::Deployment | RelatedKind::Rollout => {
            &[IDENTITY, OWNERS, MANAGER, SCALE, TEMPLATE, REVISION, HANDOVER, CONDITIONS]
        }
        RelatedKind::ReplicaSet => &[IDENTITY, OWNERS, MANAGER, SCALE, REVISION, CONDITIONS],
        RelatedKind::StatefulSet if reduce_updated_template(object) => {
            &[IDENTITY, OWNERS, MANAGER, SCALE, TEMPLATE, UPDATE]
        }
        RelatedKind::StatefulSet | RelatedKind::ReplicationController => &[IDENTITY, OWNERS, MANAGER, SCALE, TEMPLATE],
        RelatedKind::HorizontalPodAutoscaler | RelatedKind::ScaledObject => &[IDENTITY, OWNERS, AUTOSCALER],
        RelatedKind::Service => &[IDENTITY, SERVICE],
        RelatedKind::ValidatingWebhookConfiguration | RelatedKind::MutatingWebhookConfiguration => {
            let webhooks = object.get_mut("webhooks").and_then(Value::as_array_mut);
            webhooks.into_iter().flatten().filter_map(|webhook| webhook.get_mut("rules")).for_each(reduce_rules);
            &[IDENTITY, WEBHOOKS]
        }
        RelatedKind::HandoverPolicy => &[IDENTITY, POLICY],
        RelatedKind::EvictionHold => &[IDENTITY],
    };
    retain(object, &groups.concat());
}

/// Copies the names of a template's containers and volumes out of its spec, whose presence in a StatefulSet means that an
/// update is unfinished.
fn record_template_names(object: &mut Value) {
    let Some(template) =
        object.pointer_mut("/spec/template").filter(|template| template["spec"]["containers"][0]["name"].is_string())
    else {
        return;
    };
    for (field, sources) in [("containers", &["containers", "initContainers"][..]), ("volumes", &["volumes"])] {
        let items = sources.iter().filter_map(|source| template["spec"][source].as_array()).flatten();
        template[field] = items.map(|item| json!({"name": item["name"]})).collect();
    }
}

/// Lists in `metadata.appliedAnnotations` the settings that came from a manifest. Applying a manifest without them
/// removes them, unlike those from `kubectl annotate`. The evidence is not retained, because it can contain secrets.
fn record_applied_annotations(object: &mut Value) {
    const APPLIERS: [&str; 4] = ["argocd-controller", "helm", "helm-controller", "kubectl-client-side-apply"];
    let metadata = &object["metadata"];
    let is_applied = |key: &&str| {
        let last = metadata["annotations"]["kubectl.kubernetes.io/last-applied-configuration"].as_str();
        let mut managers = metadata["managedFields"].as_array().into_iter().flatten();
        last.is_some_and(|last| last.contains(&format!("\"{key}\":")))
            || managers.any(|one| {
                (one["operation"] == "Apply" || APPLIERS.iter().any(|name| one["manager"] == *name))
                    && one["fieldsV1"]["f:metadata"]["f:annotations"][format!("f:{key}")].is_object()
            })
    };
    let applied: Vec<&str> =
        SETTINGS.into_iter().filter(|key| metadata["annotations"][key].is_string()).filter(is_applied).collect();
    if !applied.is_empty() {
        object["metadata"]["appliedAnnotations"] = json!(applied);
    }
}

/// Reduces the template of a StatefulSet to the fields that are read from a pod. Returns false if no pod can be from an
/// older template.
fn reduce_updated_template(set: &mut Value) -> bool {
    if set["status"]["currentRevision"] == set["status"]["updateRevision"] {
        return false;
    }
    let Some(spec) = set.pointer_mut("/spec/template/spec") else { return false };
    let reduced = PodSpec::deserialize(&*spec).and_then(serde_json::to_value);
    // An invalid template is still reported as changed.
    *spec = reduced.unwrap_or_else(|_| json!({}));
    true
}

/// Replaces a webhook's rules by one that lists which of `pods`, `pods/eviction` and `pods/*` they match for `CREATE`.
fn reduce_rules(rules: &mut Value) {
    let lists = |list: &Value, names: &[&str]| {
        list.as_array()
            .map_or(std::slice::from_ref(list), Vec::as_slice)
            .iter()
            .any(|it| names.iter().any(|name| it == name))
    };
    let creates = |rule: &&Value| {
        lists(&rule["operations"], &["CREATE", "*"])
            && lists(&rule["apiGroups"], &["", "*"])
            && rule["scope"] != "Cluster"
    };
    let matches = |names: &[&str]| {
        rules.as_array().into_iter().flatten().filter(creates).any(|rule| lists(&rule["resources"], names))
    };
    let resources = [
        ("pods", matches(&["pods", "pods/*", "*", "*/*"])),
        ("pods/eviction", matches(&["pods/eviction", "*/eviction"])),
        ("pods/*", matches(&["pods/*", "*/*"])),
    ];
    let names: Vec<&str> = resources.into_iter().filter_map(|(name, is_matched)| is_matched.then_some(name)).collect();
    *rules = json!([{"apiGroups": [""], "operations": ["CREATE"], "resources": names}]);
}

/// Removes everything from `value` that is not on one of the paths. Returns false if `value` is a scalar.
fn retain(value: &mut Value, paths: &[&str]) -> bool {
    match value {
        Value::Array(items) => items.retain_mut(|item| retain(item, paths)),
        Value::Object(map) => map.retain(|key, field| {
            let key = key.as_str();
            if paths.contains(&key) {
                return !field.is_null();
            }
            let below: Vec<&str> = paths.iter().filter_map(|path| path.strip_prefix(key)?.strip_prefix('.')).collect();
            !below.is_empty() && retain(field, &below)
        }),
        _ => return false,
    }
    true
}
