//! Busy rules and hint assertions shared by the busy hint tests.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context as _, ensure};
use belay_e2e::world::{Expected, Namespace, PodInfo, merge};
use belay_e2e::{arc, clock};
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::Pod;
use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};

use crate::support::SOON;

/// Every preset of the chart.
pub(crate) const PRESETS: [&str; 6] = [
    "arc",
    "agones",
    "gitlab-runner",
    "tekton",
    "argo-workflows",
    "buildkite",
];

/// The CRDs of the owner kinds that the presets use.
pub(crate) const PRESET_CRDS: [&str; 3] = [
    arc::CRDS,
    include_str!("../fixtures/crds/agones.dev.yaml"),
    include_str!("../fixtures/crds/tekton.dev.yaml"),
];

/// The label that selects one of the test rules.
pub(crate) const RULE: &str = "test.belay.dev/rule";

/// The label that sets a pod's state: `working`, `starting`, `ending` or `broken`. Any other value means idle.
pub(crate) const DOING: &str = "doing";

pub(crate) const SAFE: &str = "cluster-autoscaler.kubernetes.io/safe-to-evict";
pub(crate) const KARPENTER: &str = "karpenter.sh/do-not-disrupt";
pub(crate) const DESCHEDULER: &str = "descheduler.alpha.kubernetes.io/prefer-no-eviction";
pub(crate) const COST: &str = "controller.kubernetes.io/pod-deletion-cost";
pub(crate) const BUSY: &str = "label:belay.dev/busy";
pub(crate) const CAST: &str = "label:autoscaling.cast.ai/removal-disabled";
pub(crate) const OCEAN: &str = "label:spotinst.io/restrict-scale-down";
pub(crate) const SINCE: &str = "belay.dev/busy-since";

/// The annotation in which Belay records what it wrote.
pub(crate) const RECORD: &str = "belay.dev/managed";

const KEYS: [&str; 8] = [SAFE, KARPENTER, DESCHEDULER, COST, BUSY, CAST, OCEAN, SINCE];

/// Placeholder for any timestamp in [`Marks`].
pub(crate) const ANY_TIME: &str = "(a time)";

/// The hints on a pod. Label keys have the prefix `label:`.
pub(crate) type Marks = BTreeMap<&'static str, String>;

/// The default hints of an idle, starting or done pod.
pub(crate) const IDLE: &[(&str, &str)] = &[(SAFE, "true")];

/// The default hints of a busy pod.
pub(crate) const WORKING: &[(&str, &str)] = &[
    (SAFE, "false"),
    (KARPENTER, "true"),
    (DESCHEDULER, "true"),
    (BUSY, "true"),
    (SINCE, ANY_TIME),
];

/// No hints.
pub(crate) const NOTHING: &[(&str, &str)] = &[];

/// The denial for a pod that runs a job. The text is common to all releases.
pub(crate) const HELD_AS_BUSY: Expected<'_> = Expected::HeldAs {
    reason: "PodBusy",
    text: " is busy (",
};

/// The denial for an idle pod whose owner Belay deletes.
pub(crate) const HELD_AS_RETIRING: Expected<'_> = Expected::HeldAs {
    reason: "OwnerRetiring",
    text: "waiting for the deletion of the pod's owner",
};

/// The denial for such a pod on a node without a removal signal.
pub(crate) const HELD_UNTIL_CORDON: Expected<'_> = Expected::HeldAs {
    reason: "AwaitingNodeRemoval",
    text: "waiting for the node to be cordoned",
};

/// The `maxBusy` of the rule `steady`, which no test reaches.
pub(crate) const LONG_MAX_BUSY: SignedDuration = SignedDuration::from_hours(120);

/// The `maxBusy` of the rule `soon-too-long`. Only tests of an expiry use that rule.
pub(crate) const SHORT_MAX_BUSY: SignedDuration = SignedDuration::from_secs(20);

/// The `startupGrace` of the rule `short-grace`. Only tests of an expiry use that rule.
pub(crate) const SHORT_STARTUP_GRACE: SignedDuration = SignedDuration::from_secs(10);

/// Returns chart values with all presets and the test rules.
pub(crate) fn values() -> anyhow::Result<Value> {
    Ok(json!({ "busyHints": {
        "enabled": true,
        "presets": PRESETS,
        // Avoids a wait in every test. The rules `long-grace` and `short-grace` cover startupGrace.
        "presetOverrides": { "arc": { "startupGrace": "0s" } },
        "rules": rules()?,
    } }))
}

fn rules() -> anyhow::Result<Value> {
    let all_hints = json!({ "castAi": true, "spotOcean": true, "deletionCost": true });
    let late = json!({
        "name": "late",
        "podSelector": { "matchLabels": { RULE: "late" } },
        "owner": { "group": "late.example.com", "kind": "Worker" },
        "states": [{ "state": "Busy", "when": "has(owner.status) && has(owner.status.job)" }],
    });
    Ok(json!([
        by_label(
            "all-hints",
            &json!({ "hints": all_hints, "idleDebounce": "0s" })
        ),
        by_label("patient", &json!({ "idleDebounce": "4s" })),
        by_label(
            "steady",
            &json!({ "idleDebounce": "1h", "maxBusy": format!("{LONG_MAX_BUSY:#}") })
        ),
        by_label(
            "queue",
            &json!({ "idleDebounce": "1h", "hints": { "deletionCost": true } })
        ),
        by_label(
            "on-completion",
            &json!({ "hints": { "clusterAutoscaler": "OnCompletion" } })
        ),
        by_label(
            "soon-too-long",
            &json!({ "maxBusy": format!("{SHORT_MAX_BUSY:#}") })
        ),
        late,
        like_arc("allow", &json!({ "eviction": { "idle": "Allow" } }))?,
        like_arc(
            "long-grace",
            &json!({ "startupGrace": "10m", "eviction": { "idle": "Allow" } })
        )?,
        like_arc(
            "short-grace",
            &json!({ "startupGrace": format!("{SHORT_STARTUP_GRACE:#}"), "eviction": { "idle": "Allow" } })
        )?,
    ]))
}

/// Returns a rule that reads the pod's state from a label.
pub(crate) fn by_label(name: &str, overrides: &Value) -> Value {
    let doing = |value: &str| {
        format!("has(pod.metadata.labels.{DOING}) && pod.metadata.labels.{DOING} == '{value}'")
    };
    let mut rule = json!({
        "name": name,
        "podSelector": { "matchLabels": { RULE: name } },
        "states": [
            { "state": "Done", "when": doing("ending") },
            { "state": "Busy", "when": doing("working") },
            { "state": "Starting", "when": doing("starting") },
            // The value is not a number, so the expression fails, as it would on a missing field.
            { "state": "Busy", "when": format!("{} && int(pod.metadata.labels.{DOING}) > 0", doing("broken")) },
        ],
    });
    merge(&mut rule, overrides);
    rule
}

/// Returns the `arc` preset's rule with different settings, for runners that have an additional label.
fn like_arc(name: &str, overrides: &Value) -> anyhow::Result<Value> {
    let mut rule = preset("arc")?.swap_remove(0);
    let base = json!({
        "name": format!("arc-{name}"), "startupGrace": "0s", "podSelector": { "matchLabels": { RULE: name } },
    });
    merge(&mut rule, &base);
    merge(&mut rule, overrides);
    Ok(rule)
}

/// Reads a preset's rules from the chart.
pub(crate) fn preset(name: &str) -> anyhow::Result<Vec<Value>> {
    let manifest_dir = Path::new(env!("CARGO_MANIFEST_DIR"));
    let path = manifest_dir
        .join("../charts/belay/files/presets")
        .join(format!("{name}.yaml"));
    let text = std::fs::read_to_string(&path)
        .with_context(|| format!("cannot read {}", path.display()))?;
    serde_saphyr::from_str(&text)
        .with_context(|| format!("cannot parse the rules in {}", path.display()))
}

/// Returns a runner template that selects one of the test rules.
pub(crate) fn governed_by(rule: &str) -> Value {
    json!({ "metadata": { "labels": { RULE: rule } } })
}

/// Creates a pod whose state is set by a label, and returns the pod after admission.
pub(crate) async fn worker(
    ns: &Namespace,
    name: &str,
    rule: &str,
    doing: &str,
) -> anyhow::Result<PodInfo> {
    let labels = json!({ RULE: rule, DOING: doing });
    ns.pod(json!({ "metadata": { "name": name, "labels": labels }, "spec": { "restartPolicy": "Never" } })).await
}

/// Changes the label that sets the pod's state.
pub(crate) async fn set_activity(ns: &Namespace, pod: &str, doing: &str) -> anyhow::Result<()> {
    patch_metadata(ns, pod, json!({ "labels": { DOING: doing } })).await
}

/// Patches a pod's labels or annotations as a client other than Belay.
pub(crate) async fn patch_metadata(
    ns: &Namespace,
    pod: &str,
    metadata: Value,
) -> anyhow::Result<()> {
    let patch = Patch::Merge(json!({ "metadata": metadata }));
    ns.api::<Pod>()
        .patch(pod, &PatchParams::default(), &patch)
        .await?;
    Ok(())
}

/// Returns the hints on a pod, regardless of who set them.
pub(crate) fn marks(pod: &PodInfo) -> Marks {
    KEYS.iter()
        .filter_map(|key| Some((*key, mark(pod, key)?)))
        .collect()
}

/// Returns a label or annotation of a pod.
pub(crate) fn mark(pod: &PodInfo, key: &str) -> Option<String> {
    let metadata = &pod.pod.metadata;
    match key.strip_prefix("label:") {
        Some(label) => metadata.labels.as_ref()?.get(label).cloned(),
        None => metadata.annotations.as_ref()?.get(key).cloned(),
    }
}

/// Returns the values that Belay recorded as its own on a pod.
pub(crate) fn record(pod: &PodInfo) -> anyhow::Result<BTreeMap<String, Option<String>>> {
    let Some(text) = mark(pod, RECORD) else {
        return Ok(BTreeMap::new());
    };
    serde_json::from_str(&text)
        .with_context(|| format!("cannot parse the record annotation {text:?}"))
}

/// Checks that the pod has exactly the hints `ours` and `theirs`, and that only `ours` are recorded as Belay's.
pub(crate) fn ensure_hints(
    pod: &PodInfo,
    ours: &[(&str, &str)],
    theirs: &[(&str, &str)],
) -> anyhow::Result<()> {
    let (present, record) = (marks(pod), record(pod)?);
    let recorded: BTreeMap<String, Option<String>> = present
        .iter()
        .filter(|(key, _)| !theirs.iter().any(|(other, _)| other == *key))
        .map(|(key, value)| ((*key).to_owned(), Some(value.clone())))
        .collect();
    let mut normalized = present;
    if let Some(since) = normalized.get_mut(SINCE) {
        let time: Timestamp = since
            .parse()
            .with_context(|| format!("{SINCE} is {since:?}"))?;
        ensure!(
            time <= clock::now(),
            "{SINCE} is {since}, which is in the future"
        );
        ANY_TIME.clone_into(since);
    }
    let expected: BTreeMap<&str, String> = ours
        .iter()
        .chain(theirs)
        .map(|(key, value)| (*key, (*value).to_owned()))
        .collect();
    ensure!(
        normalized == expected,
        "{} has {normalized:?}, expected {expected:?}",
        pod.name
    );
    ensure!(
        record == recorded,
        "{} has the record {record:?}, not {recorded:?}",
        pod.name
    );
    Ok(())
}

/// Waits until [`ensure_hints`] passes for a pod.
pub(crate) async fn wait_for_hints(
    ns: &Namespace,
    pod: &str,
    ours: &[(&str, &str)],
    theirs: &[(&str, &str)],
) -> anyhow::Result<PodInfo> {
    ns.eventually(&format!("{pod} has the hints {ours:?}"), SOON, async || {
        let info = ns.pod_info(pod).await?;
        ensure_hints(&info, ours, theirs)?;
        Ok(info)
    })
    .await
}

/// Returns the pod name of each successful write by Belay, in order. Fails if any write had an unexpected error.
pub(crate) fn written_pods(ns: &Namespace) -> anyhow::Result<Vec<String>> {
    for write in ns
        .pod_writes()?
        .iter()
        .filter(|write| write.code >= 300 && !write.dry_run)
    {
        // Another client, such as a kubelet, wrote first. Belay then reconciles the pod again.
        ensure!(matches!(write.code, 404 | 409), "{write:?}");
    }
    successfully_written_pods(ns)
}

/// Like [`written_pods`], but ignores all failed writes. A new API server rejects writes until it has loaded RBAC.
pub(crate) fn successfully_written_pods(ns: &Namespace) -> anyhow::Result<Vec<String>> {
    let writes = ns
        .pod_writes()?
        .into_iter()
        .filter(|write| write.code < 300 && !write.dry_run);
    Ok(writes.map(|write| write.name).collect())
}
