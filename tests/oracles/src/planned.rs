//! Converts a generated snapshot to the input of Belay's planner.

use belay_objects::{Kind, Options, Preferences};
use belay_prices::InstanceType;
use belay_scheduler::{Builder, Cluster};
use serde::de::DeserializeSeed as _;
use serde_json::Value;

use crate::snapshots::Snapshot;

/// Returns a builder with the snapshot's instance types, and with all kinds marked as read.
pub fn builder(snapshot: &Snapshot) -> Builder {
    let mut builder = Builder::for_evictions();
    for kind in Kind::ALL {
        builder.mark_read(*kind);
    }
    let types: Vec<InstanceType> = serde_json::from_value(snapshot.instance_types.clone().into())
        .expect("types in the format of kwok");
    builder.set_instance_types(types.into_iter().map(Into::into).collect());
    builder
}

/// Builds the cluster model of a snapshot.
pub fn cluster(snapshot: &Snapshot) -> Cluster {
    finish(populated_builder(snapshot), snapshot)
}

/// Returns a builder that contains all objects of a snapshot.
pub fn populated_builder(snapshot: &Snapshot) -> Builder {
    let mut builder = builder(snapshot);
    for object in &snapshot.objects {
        add_object(&mut builder, object);
    }
    builder
}

/// Adds an object, if the planner reads its kind.
pub(crate) fn add_object(builder: &mut Builder, object: &Value) {
    if let Some(kind) = Kind::ALL.iter().find(|kind| object["kind"] == kind.name()) {
        builder.add_object(kind.deserialize(object).expect("a valid object"));
    }
}

/// Builds the cluster model with the snapshot's time and Karpenter settings.
pub fn finish(builder: Builder, snapshot: &Snapshot) -> Cluster {
    builder.finish(snapshot.now.parse().expect("a time"), options(snapshot))
}

/// Returns the snapshot's Karpenter settings.
pub fn options(snapshot: &Snapshot) -> Options {
    Options {
        preferences: if snapshot.preferences == "Ignore" {
            Preferences::Ignore
        } else {
            Preferences::Respect
        },
        spot_to_spot: snapshot.spot_to_spot,
        ..Options::default()
    }
}
