//! Renames the PersistentVolumeClaims of `ephemeral` volumes, which Kubernetes finds by the name `<pod>-<volume>`.

use std::collections::HashMap;

use belay_objects::Kind;
use serde_json::Value;

use super::Names;

/// The ephemeral PersistentVolumeClaims of all pods, by namespace and name.
#[derive(Default)]
pub(super) struct EphemeralClaims(HashMap<(String, String), ClaimName>);

/// The parts of an ephemeral PersistentVolumeClaim's name.
#[derive(Debug)]
pub(super) struct ClaimName {
    pod: String,
    volume: String,
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

impl EphemeralClaims {
    /// Records the claims for a pod's ephemeral volumes.
    pub(super) fn record(&mut self, kind: Kind, object: &Value) {
        if kind != Kind::Pod {
            return;
        }

        let pod = text(&object["metadata"]["name"]);
        let volumes = object["spec"]["volumes"].as_array().into_iter().flatten();
        for volume in volumes.filter(|volume| !volume["ephemeral"].is_null()) {
            let volume = text(&volume["name"]);
            let namespace = text(&object["metadata"]["namespace"]);
            let name = format!("{pod}-{volume}");
            let parts = ClaimName {
                pod: pod.clone(),
                volume,
            };
            self.0.insert((namespace, name), parts);
        }
    }

    /// Returns the ephemeral claim that the object is or, for a PersistentVolume, is bound to.
    pub(super) fn find(&self, kind: Kind, object: &Value) -> Option<&ClaimName> {
        let pointer = claim_pointer(kind)?;
        let claim = object.pointer(pointer)?;
        let key = (text(&claim["namespace"]), text(&claim["name"]));
        self.0.get(&key)
    }
}

/// Returns the JSON pointer to the claim's namespace and name in an object of this kind.
fn claim_pointer(kind: Kind) -> Option<&'static str> {
    match kind {
        Kind::PersistentVolumeClaim => Some("/metadata"),
        Kind::PersistentVolume => Some("/spec/claimRef"),
        _ => None,
    }
}

impl ClaimName {
    /// Rebuilds the claim's name from the new names of its pod and volume.
    pub(super) fn rename(&self, kind: Kind, object: &mut Value, names: &mut Names) {
        if let Some(pointer) = claim_pointer(kind)
            && let Some(claim) = object.pointer_mut(pointer)
        {
            let pod = names.name(&self.pod);
            let volume = names.name(&self.volume);
            claim["name"] = format!("{pod}-{volume}").into();
        }
    }
}
