//! Claims for volumes that Kubernetes makes for a pod, and finds by the names of both (`ephemeral` volumes).

use std::collections::HashMap;

use belay_simulate::objects::Kind;
use serde_json::Value;

use super::Rename;

/// The claims of all pods, by namespace and name.
#[derive(Default)]
pub(super) struct Claims(HashMap<(String, String), Claim>);

/// Of which names a claim's name is made.
#[derive(Clone, Debug)]
pub(super) struct Claim {
    pod: String,
    volume: String,
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

impl Claims {
    /// Notes what will be made for a pod.
    pub(super) fn note(&mut self, kind: Kind, object: &Value) {
        if kind != Kind::Pod {
            return;
        }
        let pod = text(&object["metadata"]["name"]);
        let volumes = object["spec"]["volumes"].as_array().into_iter().flatten();
        for volume in volumes.filter(|volume| !volume["ephemeral"].is_null()) {
            let volume = text(&volume["name"]);
            let name = format!("{pod}-{volume}");
            self.0.insert((text(&object["metadata"]["namespace"]), name), Claim { pod: pod.clone(), volume });
        }
    }

    /// The claim that the object is, or is a volume of.
    pub(super) fn of(&self, kind: Kind, object: &Value) -> Option<&Claim> {
        let place = place(kind)?;
        let claim = object.pointer(place)?;
        self.0.get(&(text(&claim["namespace"]), text(&claim["name"])))
    }
}

/// Where an object of this kind names a claim.
fn place(kind: Kind) -> Option<&'static str> {
    match kind {
        Kind::PersistentVolumeClaim => Some("/metadata"),
        Kind::PersistentVolume => Some("/spec/claimRef"),
        _ => None,
    }
}

impl Claim {
    /// Gives the claim the name by which it is found under its pod's and its volume's new ones.
    pub(super) fn rename(&self, kind: Kind, object: &mut Value, names: &mut dyn Rename) {
        if let Some(claim) = place(kind).and_then(|place| object.pointer_mut(place)) {
            claim["name"] = format!("{}-{}", names.name(&self.pod), names.name(&self.volume)).into();
        }
    }
}
