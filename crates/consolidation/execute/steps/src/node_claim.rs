//! Builds the replacement NodeClaim from a NodePool, as Karpenter does
//! (`pkg/controllers/provisioning/scheduling/nodeclaimtemplate.go`, `ToNodeClaim`).

use belay_kube_rules::api_versions::KARPENTER_V1;
use belay_kube_rules::do_not_disrupt::DO_NOT_DISRUPT;
use belay_kube_rules::labels::REPLACEMENT;
use belay_kube_rules::node_pool;
use serde_json::{Map, Value as Json, json};

use super::{NodeClaimRequirements, Reason, Withdrawal};

/// The value of [`REPLACEMENT`] if Belay added `karpenter.sh/do-not-disrupt`, rather than the NodePool's template.
const WITH_ANNOTATION: &str = "do-not-disrupt";

/// Annotations that Karpenter needs to detect that a NodeClaim has drifted from its NodePool
/// (`pkg/controllers/nodeclaim/disruption/drift.go`).
const HASHES: [&str; 2] = [
    "karpenter.sh/nodepool-hash",
    "karpenter.sh/nodepool-hash-version",
];

/// The API group of EKS Auto Mode's NodeClass. Auto Mode gives each NodeClaim that it creates a termination grace period
/// of 24 hours (Amazon EKS User Guide, "Create a Node Pool for EKS Auto Mode").
const AUTO_MODE: &str = "eks.amazonaws.com";

const GRACE_PERIOD: &str = "terminationGracePeriod";

type Object = Map<String, Json>;

/// Returns whether this [`REPLACEMENT`] value means that `karpenter.sh/do-not-disrupt` must be removed with the label.
pub fn added_do_not_disrupt(value: &str) -> bool {
    value == WITH_ANNOTATION
}

/// Builds a NodeClaim called `name` from the NodePool `pool`. `source` is a NodeClaim that the command removes.
pub fn node_claim(
    pool: &Json,
    source: &Json,
    name: &str,
    needs: &NodeClaimRequirements,
) -> Result<Json, Withdrawal> {
    let Some(mut spec) = pool["spec"]["template"]["spec"].as_object().cloned() else {
        return Err(unusable_pool(pool, "has no spec.template.spec"));
    };
    if let Some(period) = default_grace_period(pool, source) {
        spec.entry(GRACE_PERIOD).or_insert(period);
    }
    spec.insert("requirements".to_owned(), needs.requirements.clone());
    spec.insert(
        "resources".to_owned(),
        json!({ "requests": needs.requests }),
    );

    let mut annotations = claim_annotations(pool, needs)?;
    let mut labels = claim_labels(pool, needs);

    // Without `do-not-disrupt`, Karpenter could remove the node as empty before the pods are scheduled on it.
    if annotations.contains_key(DO_NOT_DISRUPT) {
        labels.insert(REPLACEMENT.to_owned(), "true".into());
    } else {
        annotations.insert(DO_NOT_DISRUPT.to_owned(), "true".into());
        labels.insert(REPLACEMENT.to_owned(), WITH_ANNOTATION.into());
    }

    let owner = json!({
        "apiVersion": KARPENTER_V1,
        "kind": "NodePool",
        "name": name_of(pool),
        "uid": pool["metadata"]["uid"],
        "blockOwnerDeletion": true,
    });
    Ok(json!({
        "apiVersion": KARPENTER_V1,
        "kind": "NodeClaim",
        "metadata": { "name": name, "labels": labels, "annotations": annotations, "ownerReferences": [owner] },
        "spec": spec,
    }))
}

/// Returns the annotations of the plan and of the template, which takes precedence, and the NodePool's hashes.
fn claim_annotations(pool: &Json, needs: &NodeClaimRequirements) -> Result<Object, Withdrawal> {
    let mut annotations = to_object(&json!(needs.annotations));
    annotations.extend(to_object(
        &pool["spec"]["template"]["metadata"]["annotations"],
    ));

    for key in HASHES {
        let Some(value) = pool["metadata"]["annotations"].get(key) else {
            let problem = format!("has no {key} annotation yet; check that Karpenter is running");
            return Err(unusable_pool(pool, &problem));
        };
        annotations.insert(key.to_owned(), value.clone());
    }
    Ok(annotations)
}

/// Returns the labels of the plan and of the template, which takes precedence, and those of the NodePool and NodeClass.
fn claim_labels(pool: &Json, needs: &NodeClaimRequirements) -> Object {
    let template = &pool["spec"]["template"];
    let mut labels = to_object(&json!(needs.labels));
    labels.extend(to_object(&template["metadata"]["labels"]));
    labels.insert(node_pool::KARPENTER.to_owned(), name_of(pool).into());

    let class = &template["spec"]["nodeClassRef"];
    let group = class["group"].as_str().unwrap_or_default();
    let kind = class["kind"].as_str().unwrap_or_default().to_lowercase();
    labels.insert(format!("{group}/{kind}"), class["name"].clone());

    labels
}

/// Returns the termination grace period to use if the template has none. A provider can add a default that the template
/// does not show, and a NodeClaim's spec cannot be corrected later.
fn default_grace_period(pool: &Json, source: &Json) -> Option<Json> {
    let is_same_pool = source["metadata"]["labels"][node_pool::KARPENTER] == name_of(pool);
    if is_same_pool && let Some(period) = source["spec"].get(GRACE_PERIOD) {
        return Some(period.clone());
    }

    let is_auto_mode = pool["spec"]["template"]["spec"]["nodeClassRef"]["group"] == AUTO_MODE;
    is_auto_mode.then(|| "24h".into())
}

fn unusable_pool(pool: &Json, problem: &str) -> Withdrawal {
    Reason::ReplacementChanged.because(format!("NodePool {} {problem}", name_of(pool)))
}

fn name_of(pool: &Json) -> &str {
    pool["metadata"]["name"].as_str().unwrap_or_default()
}

fn to_object(value: &Json) -> Object {
    value.as_object().cloned().unwrap_or_default()
}
