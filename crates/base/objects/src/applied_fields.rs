//! The fields of an object that came from a manifest. Applying a manifest without them removes them, unlike the fields
//! that `kubectl annotate`, `kubectl scale` or a controller set.

use std::collections::BTreeSet;
use std::fmt;

use serde::de::value::StrDeserializer;
use serde::de::{DeserializeSeed, IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

/// A field of a workload's `spec`, or of its pod template's `spec`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum SpecField {
    Replicas,
    Paused,
    MinReadySeconds,
    Strategy,
    Template,
    NodeSelector,
    Affinity,
    Tolerations,
    TopologySpreadConstraints,
    SchedulerName,
    PriorityClassName,
    RuntimeClassName,
    SecurityContext,
    /// A field whose origin is not recorded.
    #[serde(other)]
    Other,
}

impl SpecField {
    /// Returns the field with this JSON key, or `None` if its origin is not recorded.
    fn from_key(key: &str) -> Option<Self> {
        let deserializer = StrDeserializer::<serde_json::Error>::new(key);
        Self::deserialize(deserializer)
            .ok()
            .filter(|field| *field != Self::Other)
    }
}

/// The names of the fields that a manifest set. It deserializes from a manifest, or from `fieldsV1` of `managedFields`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct AppliedFields {
    #[serde(
        rename = "appliedAnnotations",
        skip_serializing_if = "BTreeSet::is_empty"
    )]
    pub annotations: BTreeSet<String>,
    #[serde(rename = "appliedLabels", skip_serializing_if = "BTreeSet::is_empty")]
    pub labels: BTreeSet<String>,
    #[serde(rename = "appliedFields", skip_serializing_if = "BTreeSet::is_empty")]
    pub spec: BTreeSet<SpecField>,
    /// Only server-side apply was used, so omitting a field removes it only if it is listed here.
    #[serde(
        rename = "appliedServerSide",
        skip_serializing_if = "crate::is_default"
    )]
    pub is_server_side: bool,
}

impl AppliedFields {
    /// Returns whether a workload's manifest set the field, or `None` if no complete manifest is known.
    pub fn has(&self, field: SpecField) -> Option<bool> {
        let is_applied = self.spec.contains(&field);
        let is_known = is_applied || self.spec.contains(&SpecField::Template);
        is_known.then_some(is_applied)
    }

    /// Adds the fields of `other`.
    pub fn union_with(&mut self, other: Self) {
        self.annotations.extend(other.annotations);
        self.labels.extend(other.labels);
        self.spec.extend(other.spec);
    }
}

impl<'de> Deserialize<'de> for AppliedFields {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut fields = Self::default();
        let recorder = KeyRecorder {
            level: Level::Object,
            fields: &mut fields,
        };
        recorder.deserialize(deserializer)?;
        Ok(fields)
    }
}

/// The position of a map in a manifest.
#[derive(Clone, Copy)]
enum Level {
    Object,
    Metadata,
    Labels,
    Annotations,
    Spec,
    Template,
    PodSpec,
}

impl Level {
    /// Returns the level of a key's value, or `None` if the value has no keys to record.
    fn below(self, key: &str) -> Option<Self> {
        match (self, key) {
            (Self::Object, "metadata") => Some(Self::Metadata),
            (Self::Object, "spec") => Some(Self::Spec),
            (Self::Metadata, "labels") => Some(Self::Labels),
            (Self::Metadata, "annotations") => Some(Self::Annotations),
            (Self::Spec, "template") => Some(Self::Template),
            (Self::Template, "spec") => Some(Self::PodSpec),
            _ => None,
        }
    }
}

/// A visitor that records the keys of one map. It retains no value, because a manifest can contain secrets.
struct KeyRecorder<'a> {
    level: Level,
    fields: &'a mut AppliedFields,
}

impl KeyRecorder<'_> {
    fn record(&mut self, key: &str) {
        match self.level {
            Level::Labels => {
                self.fields.labels.insert(key.to_owned());
            }
            Level::Annotations => {
                self.fields.annotations.insert(key.to_owned());
            }
            Level::Spec | Level::PodSpec => self.fields.spec.extend(SpecField::from_key(key)),
            Level::Object | Level::Metadata | Level::Template => {}
        }
    }
}

impl<'de> DeserializeSeed<'de> for KeyRecorder<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_option(self)
    }
}

impl<'de> Visitor<'de> for KeyRecorder<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a map")
    }

    fn visit_none<E>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_some<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_map(self)
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<(), A::Error> {
        while let Some(key) = map.next_key::<String>()? {
            // `fieldsV1` has this prefix before the name of each field.
            let key = key.strip_prefix("f:").unwrap_or(&key);
            self.record(key);

            if let Some(level) = self.level.below(key) {
                map.next_value_seed(KeyRecorder {
                    level,
                    fields: self.fields,
                })?;
            } else {
                map.next_value::<IgnoredAny>()?;
            }
        }
        Ok(())
    }
}
