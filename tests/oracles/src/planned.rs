//! A snapshot as Belay's planner takes it.

use belay_simulate::objects::Kind;
use belay_simulate::{Builder, Cluster, Options, Preferences};
use belay_snapshot::instance_types::InstanceType;
use serde::de::DeserializeSeed as _;

use crate::snapshots::Snapshot;

/// Knows the instance types of a snapshot, and that its cluster is read whole.
pub fn builder(snapshot: &Snapshot) -> Builder {
    let mut builder = Builder::default();
    for kind in Kind::ALL {
        builder.has_read(*kind);
    }
    let types: Vec<InstanceType> =
        serde_json::from_value(snapshot.instance_types.clone().into()).expect("types in the format of kwok");
    builder.instance_types(types.into_iter().map(Into::into).collect());
    builder
}

/// The cluster of a snapshot, as the program reads it.
pub fn cluster(snapshot: &Snapshot) -> Cluster {
    finish(filled(snapshot), snapshot)
}

/// Has taken in all objects of a snapshot.
pub fn filled(snapshot: &Snapshot) -> Builder {
    let mut builder = builder(snapshot);
    for object in &snapshot.objects {
        if let Some(kind) = Kind::ALL.iter().find(|kind| object["kind"] == kind.name()) {
            builder.take(kind.deserialize(object).expect("an object as the API server shows it"));
        }
    }
    builder
}

/// The cluster at the moment of a snapshot, and by its rules.
pub fn finish(builder: Builder, snapshot: &Snapshot) -> Cluster {
    let options = Options {
        preferences: if snapshot.preferences == "Ignore" { Preferences::Ignore } else { Preferences::Respect },
        spot_to_spot: snapshot.spot_to_spot,
        ..Options::default()
    };
    builder.finish(snapshot.now.parse().expect("a time"), options)
}
