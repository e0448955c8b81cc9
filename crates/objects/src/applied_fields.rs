//! The fields of an object that came from a manifest. Applying a manifest without them removes them, unlike the fields
//! that `kubectl annotate`, `kubectl scale` or a controller set.

use std::collections::BTreeSet;
use std::fmt;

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
        (is_applied || self.spec.contains(&SpecField::Template)).then_some(is_applied)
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
        Keys(Level::Object, &mut fields).deserialize(deserializer)?;
        Ok(fields)
    }
}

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

/// A visitor that records the keys of one map. It retains no value, because a manifest can contain secrets.
struct Keys<'a>(Level, &'a mut AppliedFields);

impl Keys<'_> {
    /// Records a key, and returns the level of its value if that has further keys to record.
    fn record(&mut self, key: &str) -> Option<Level> {
        let Self(level, fields) = self;
        match level {
            Level::Labels => fields.labels.extend([key.to_owned()]),
            Level::Annotations => fields.annotations.extend([key.to_owned()]),
            Level::Spec | Level::PodSpec => {
                let field = SpecField::deserialize(serde::de::value::StrDeserializer::<
                    serde_json::Error,
                >::new(key));
                fields
                    .spec
                    .extend(field.ok().filter(|field| *field != SpecField::Other));
            }
            Level::Object | Level::Metadata | Level::Template => {}
        }
        Some(match (level, key) {
            (Level::Object, "metadata") => Level::Metadata,
            (Level::Object, "spec") => Level::Spec,
            (Level::Metadata, "labels") => Level::Labels,
            (Level::Metadata, "annotations") => Level::Annotations,
            (Level::Spec, "template") => Level::Template,
            (Level::Template, "spec") => Level::PodSpec,
            _ => return None,
        })
    }
}

impl<'de> DeserializeSeed<'de> for Keys<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_option(self)
    }
}

impl<'de> Visitor<'de> for Keys<'_> {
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
            match self.record(key.strip_prefix("f:").unwrap_or(&key)) {
                Some(level) => map.next_value_seed(Keys(level, self.1))?,
                None => map.next_value().map(|IgnoredAny| ())?,
            }
        }
        Ok(())
    }
}
