//! Classifies the strings in an object as names to replace or as Kubernetes values to preserve.

use belay_core::drainability::SAFE_LOCAL_VOLUMES;
use belay_core::eviction::DrainLabel;
use belay_core::labels::{CLUSTER_API_DRAIN, HOSTNAME};
use belay_core::{node_group, node_pool};
use belay_objects::{Annotations, Kind};
use serde_json::{Map, Value};

use super::{Rename, autoscaler, conditions, quota};

/// Fields whose values are times, quantities or Kubernetes keywords. A field that is in no list here contains a name.
const KEYWORD_FIELDS: &[&str] = &[
    "accessModes",
    "action",
    "add",
    "attacher",
    "capacity",
    "consolidateAfter",
    "consolidationPolicy",
    "creationTimestamp",
    "declaredFeatures",
    "deletionTimestamp",
    "driver",
    "drop",
    "duration",
    "effect",
    "image",
    "kind",
    "kubeletVersion",
    "lastPodEventTime",
    "lastTimestamp",
    "lastTransitionTime",
    "maxUnavailable",
    "maximumVolumeSize",
    "medium",
    "minAvailable",
    "nodeAffinityPolicy",
    "nodeTaintsPolicy",
    "nodes",
    "operator",
    "phase",
    "preemptionPolicy",
    "protocol",
    "provisioner",
    "reason",
    "reasons",
    "restartPolicy",
    "schedule",
    "scopeName",
    "scopes",
    "startTime",
    "startedAt",
    "status",
    "terminationGracePeriod",
    "type",
    "unhealthyPodEvictionPolicy",
    "volumeBindingMode",
    "volumeMode",
    "whenUnsatisfiable",
    "group",
];

/// Fields that contain finalizers, or keys of labels, taints or scheduling gates.
const KEY_FIELDS: [&str; 7] = [
    "finalizers",
    "key",
    "topologyKey",
    "matchLabelKeys",
    "mismatchLabelKeys",
    "schedulingGates",
    "extendedResourceName",
];

/// Fields that are maps of labels or annotations.
const LABEL_FIELDS: [&str; 4] = ["annotations", "labels", "matchLabels", "nodeSelector"];

/// Fields that map resource names to quantities.
const QUANTITY_FIELDS: [&str; 12] = [
    "allocatable",
    "allocatedResources",
    "capacity",
    "default",
    "defaultRequest",
    "limits",
    "max",
    "maxLimitRequestRatio",
    "min",
    "overhead",
    "podFixed",
    "requests",
];

/// Fields in `resource.k8s.io` that are preserved with all their content. CEL selectors are not rewritten, so the
/// device properties that they can read must not change either. The remaining fields are API keywords.
const PRESERVED_DEVICE_FIELDS: [&str; 11] = [
    "allocationMode",
    "apiGroup",
    "attributes",
    "capacity",
    "cel",
    "consumedCapacity",
    "counters",
    "derivedAttributes",
    "distinctAttribute",
    "matchAttribute",
    "resource",
];

/// Prefix of the extended resource name with which a container requests a device of a DeviceClass.
const DEVICE_CLASS_PREFIX: &str = "deviceclass.resource.kubernetes.io/";

/// The PriorityClasses that every cluster has.
const SYSTEM_PRIORITIES: [&str; 2] = ["system-cluster-critical", "system-node-critical"];

/// Domains of public projects, whose keys are not sensitive.
const PUBLIC_DOMAINS: [&str; 34] = [
    "amazon.com",
    "amazonaws.com",
    "amd.com",
    "argoproj.io",
    "aws.com",
    "azure.com",
    "azure.microsoft.com",
    "belay.dev",
    "cattle.io",
    "cilium.io",
    "digitalocean.com",
    "eksctl.io",
    "fluxcd.io",
    "gardener.cloud",
    "gke.io",
    "google.com",
    "helm.sh",
    "intel.com",
    "istio.io",
    "k8s.aws",
    "k8s.io",
    "karpenter.sh",
    "keda.sh",
    "kops.k8s.io",
    "kubernetes.io",
    "kwok.sh",
    "linode.com",
    "longhorn.io",
    "nvidia.com",
    "openshift.io",
    "oraclecloud.com",
    "scaleway.com",
    "virtual-kubelet.io",
    "x-k8s.io",
];

/// Prefixes of Kubernetes' own keys that contain a dot but no domain.
const DOTTED_KEY_PREFIXES: [&str; 4] =
    ["attachable-volumes-", "hugepages-", "metadata.name", Annotations::TEMPLATE_GENERATION];

/// Labels whose values show that a node is a control plane node, a virtual node or in an AKS system pool, and
/// what a workload is or who manages it.
const ROLE_LABELS: [(&str, &str); 9] = [
    ("addonmanager.kubernetes.io/mode", "Reconcile"),
    ("app.kubernetes.io/managed-by", "Helm"),
    ("app.kubernetes.io/part-of", "belay"),
    ("k8s-app", "kube-dns"),
    ("eks.amazonaws.com/compute-type", "fargate"),
    ("kubernetes.azure.com/mode", "system"),
    ("kubernetes.azure.com/mode", "System"),
    ("kubernetes.io/role", "master"),
    ("type", "virtual-kubelet"),
];

/// Key prefixes of labels and annotations that describe a node or volume: zones, instance types, architectures, prices
/// and feature flags. Their values are preserved.
const PROPERTY_PREFIXES: [&str; 28] = [
    "beta.kubernetes.io/",
    "cloud.google.com/gke-provisioning",
    "cloud.google.com/gke-spot",
    "cloud.google.com/machine-family",
    "cluster-autoscaler.kubernetes.io/",
    "controller.kubernetes.io/pod-deletion-cost",
    "eks-node-viewer/",
    "eks.amazonaws.com/capacityType",
    "eks.amazonaws.com/instance-",
    "failure-domain.",
    "feature.node.kubernetes.io/",
    "karpenter.azure.com/sku-",
    "karpenter.k8s.aws/instance-",
    "karpenter.kwok.sh/instance-",
    "karpenter.sh/capacity-type",
    "karpenter.sh/disruption-cost",
    "karpenter.sh/do-not-disrupt",
    "karpenter.sh/initialized",
    "karpenter.sh/registered",
    "kubernetes.azure.com/scalesetpriority",
    "kubernetes.io/arch",
    "kubernetes.io/config.",
    "kubernetes.io/os",
    "node.kubernetes.io/instance-type",
    "node.kubernetes.io/windows-build",
    "nvidia.com/",
    "pod-security.kubernetes.io/",
    "pv.kubernetes.io/",
];

/// Suffixes of topology keys whose values are locations. The values of other topology keys, such as those of local
/// volume drivers, are host names.
const LOCATION_SUFFIXES: [&str; 3] = ["/region", "/zone", "/zone-id"];

/// Keys whose values are object names, even if they look like numbers.
const OBJECT_NAME_KEYS: [&str; 4] = [HOSTNAME, node_pool::KARPENTER, "kubernetes.io/metadata.name", "metadata.name"];

/// Replaces the names in all fields of an object.
pub(super) fn rename(kind: Kind, object: &mut Value, names: &mut dyn Rename) {
    // Volumes refer to a CSIDriver by its name, which is public.
    let name = match kind {
        Kind::CsiDriver => Some(object["metadata"]["name"].clone()),
        Kind::Pod => static_pod_name(object, names).map(Value::from),
        _ => None,
    };
    let preserved: &[&str] = if kind.group() == Kind::ResourceSlice.group() { &PRESERVED_DEVICE_FIELDS } else { &[] };
    rename_value(object, "", preserved, names);
    if let Some(name) = name {
        object["metadata"]["name"] = name;
    }
}

/// Returns the new name of a static pod. It keeps the form `<name>-<node>`, which identifies the pod across nodes.
fn static_pod_name(pod: &Value, names: &mut dyn Rename) -> Option<String> {
    pod["metadata"]["annotations"].get("kubernetes.io/config.mirror")?;
    let node = pod["spec"]["nodeName"].as_str()?;
    let base_name = pod["metadata"]["name"].as_str()?.strip_suffix(node)?.strip_suffix('-')?;
    Some(format!("{}-{}", names.name(base_name), names.name(node)))
}

/// Replaces the names in the value of `field`, unless the field is in `preserved`.
pub(super) fn rename_value(value: &mut Value, field: &str, preserved: &[&str], names: &mut dyn Rename) {
    match value {
        _ if preserved.contains(&field) => {}
        Value::String(text) if SYSTEM_PRIORITIES.contains(&&**text) => {}
        // A subrequest is named `<request>/<subrequest>`.
        Value::String(text) if matches!(field, "request" | "requests") => {
            *text = text.split('/').map(|name| names.name(name)).collect::<Vec<_>>().join("/");
        }
        Value::String(text) if field == "hostIP" && matches!(&**text, "0.0.0.0" | "::") => {}
        Value::String(text) if field == "args" => *text = autoscaler::renamed_flag(text, names),
        Value::String(text) if field == "message" => *text = rename_in_message(text, names),
        Value::String(text) if field == "apiVersion" || KEY_FIELDS.contains(&field) => *text = rename_key(text, names),
        Value::String(text) if !KEYWORD_FIELDS.contains(&field) && !text.is_empty() => *text = names.name(text),
        Value::Array(items) => items.iter_mut().for_each(|item| self::rename_value(item, field, preserved, names)),
        // A pod's `nodeSelector` contains labels, but a device's contains selector terms.
        Value::Object(map) if LABEL_FIELDS.contains(&field) && map.values().all(Value::is_string) => {
            rename_labels(map, names);
        }
        // A container's `requests` are quantities, but a ResourceClaim's are objects with names.
        Value::Object(map) if QUANTITY_FIELDS.contains(&field) && !map.contains_key("name") => {
            *map = std::mem::take(map).into_iter().map(|(name, amount)| (rename_key(&name, names), amount)).collect();
        }
        Value::Object(map) if matches!(field, "hard" | "used") => {
            let amounts = std::mem::take(map).into_iter();
            *map = amounts.map(|(name, amount)| (quota::rename_resource(&name, names), amount)).collect();
        }
        Value::Object(map) if field == "conditions" => conditions::rename(map, names),
        // The kind of a private group is also private.
        Value::Object(map) if map.get("group").and_then(Value::as_str).is_some_and(is_private_group) => {
            map.values_mut().for_each(|value| rename_value(value, "name", preserved, names));
        }
        Value::Object(map) => rename_entries(map, field, preserved, names),
        _ => {}
    }
}

fn rename_entries(map: &mut Map<String, Value>, field: &str, preserved: &[&str], names: &mut dyn Rename) {
    let label_key = map.get("key").and_then(Value::as_str).map(str::to_owned);
    for (name, value) in map {
        match (label_key.as_deref(), name.as_str(), value) {
            (Some(key), "value", Value::String(text)) => *text = rename_label_value(key, text, names),
            (Some(key), "values", Value::Array(texts)) => {
                for text in texts {
                    if let Value::String(text) = text {
                        *text = rename_label_value(key, text, names);
                    }
                }
            }
            (_, "name", _) if field == "drivers" => {}
            (_, "name", Value::String(text)) if field == "schedulingGates" => *text = rename_key(text, names),
            (_, name, value) => self::rename_value(value, name, preserved, names),
        }
    }
}

pub(super) fn rename_labels(map: &mut Map<String, Value>, names: &mut dyn Rename) {
    let renamed = std::mem::take(map).into_iter().map(|(name, value)| {
        let value = value.as_str().map_or(Value::Null, |text| rename_label_value(&name, text, names).into());
        (rename_key(&name, names), value)
    });
    *map = renamed.collect();
}

/// Replaces a label, taint or resource key if it contains a private domain, as in `example.com/team` or
/// `com.example.team`.
pub(super) fn rename_key(key: &str, names: &mut dyn Rename) -> String {
    if let Some(class) = key.strip_prefix(DEVICE_CLASS_PREFIX) {
        return format!("{DEVICE_CLASS_PREFIX}{}", names.name(class));
    }
    let is_preserved = !key.contains('.')
        || match key.split_once('/') {
            Some((domain, _)) => is_public(domain),
            None => DOTTED_KEY_PREFIXES.iter().any(|prefix| key.starts_with(prefix)),
        };
    if is_preserved { key.to_owned() } else { names.name(key) }
}

fn is_public(domain: &str) -> bool {
    PUBLIC_DOMAINS
        .iter()
        .any(|public| domain.strip_suffix(public).is_some_and(|rest| rest.is_empty() || rest.ends_with('.')))
}

fn is_private_group(group: &str) -> bool {
    !group.is_empty() && !is_public(group)
}

/// Replaces the value of a label or taint if it is a name.
fn rename_label_value(key: &str, value: &str, names: &mut dyn Rename) -> String {
    if key == SAFE_LOCAL_VOLUMES {
        return value.split(',').map(|volume| names.name(volume)).collect::<Vec<_>>().join(",");
    }
    if let Some(set) = node_group::machine_set(value).filter(|_| key == node_group::OPENSHIFT_MACHINE) {
        return format!("{}-machine", names.name(set));
    }
    let is_property =
        PROPERTY_PREFIXES.iter().any(|property| key.starts_with(property)) || ROLE_LABELS.contains(&(key, value));
    let is_location = key.starts_with("topology.") && LOCATION_SUFFIXES.iter().any(|suffix| key.ends_with(suffix));
    let is_object_name = OBJECT_NAME_KEYS.contains(&key)
        || node_pool::GROUPS.contains(&key)
        || node_group::KEYS.contains(&key)
        || key == Annotations::AUTOSCALER_GROUP;
    let is_bool_or_number = !is_object_name && (matches!(value, "true" | "false") || value.parse::<f64>().is_ok());
    let is_keyword = key == CLUSTER_API_DRAIN && DrainLabel::parse(value).is_some();
    if value.is_empty() || is_keyword || is_property || is_location || is_bool_or_number {
        value.to_owned()
    } else {
        names.name(value)
    }
}

/// Replaces the names in Karpenter's `Nominated` Event message: `… on: nodeclaim/NAME, node/NAME`.
fn rename_in_message(text: &str, names: &mut dyn Rename) -> String {
    let words = text.split_inclusive([' ', ',']).map(|word| match word.split_once('/') {
        Some((kind, name)) => {
            let end = name.trim_end_matches([' ', ',']).len();
            let (name, end) = name.split_at(end);
            format!("{kind}/{}{end}", names.name(name))
        }
        None => word.to_owned(),
    });
    words.collect()
}
