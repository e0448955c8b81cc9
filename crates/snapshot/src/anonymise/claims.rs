//! Renames the PersistentVolumeClaims of `ephemeral` volumes, which Kubernetes finds by the name `<pod>-<volume>`.

use std::collections::HashMap;

use belay_objects::Kind;
use serde_json::Value;

use super::Names;

/// The ephemeral PersistentVolumeClaims of all pods, by namespace and name.
#[derive(Default)]
pub(super) struct Claims(HashMap<(String, String), Claim>);

/// The parts of an ephemeral PersistentVolumeClaim's name.
#[derive(Clone, Debug)]
pub(super) struct Claim {
    pod: String,
    volume: String,
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

impl Claims {
    /// Records the claims for a pod's ephemeral volumes.
    pub(super) fn record(&mut self, kind: Kind, object: &Value) {
        if kind != Kind::Pod {
            return;
        }
        let pod = text(&object["metadata"]["name"]);
        let volumes = object["spec"]["volumes"].as_array().into_iter().flatten();
        for volume in volumes.filter(|volume| !volume["ephemeral"].is_null()) {
            let volume = text(&volume["name"]);
            let name = format!("{pod}-{volume}");
            self.0.insert(
                (text(&object["metadata"]["namespace"]), name),
                Claim {
                    pod: pod.clone(),
                    volume,
                },
            );
        }
    }

    /// Returns the ephemeral claim that the object is or, for a PersistentVolume, is bound to.
    pub(super) fn find(&self, kind: Kind, object: &Value) -> Option<&Claim> {
        let pointer = claim_pointer(kind)?;
        let claim = object.pointer(pointer)?;
        self.0
            .get(&(text(&claim["namespace"]), text(&claim["name"])))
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

impl Claim {
    /// Rebuilds the claim's name from the new names of its pod and volume.
    pub(super) fn rename(&self, kind: Kind, object: &mut Value, names: &mut Names) {
        if let Some(claim) = claim_pointer(kind).and_then(|pointer| object.pointer_mut(pointer)) {
            claim["name"] =
                format!("{}-{}", names.name(&self.pod), names.name(&self.volume)).into();
        }
    }
}
