//! Decodes one object from its text.

use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;

use belay_objects::{ConfigMapAddresses, Meta, Object, RelatedKind};
use serde::de::{DeserializeSeed, Error as _, IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};

use super::error::{Cause, Malformed};
use super::header::Header;
use super::kinds::{ReadAs, TypeMeta};
use super::limits::FORMAT;
use super::priorities;
use super::related;
use super::store::Entry;
use super::value::{Document, Syntax, read};
use super::yaml;

/// Reason of the only Events that are read. Karpenter uses them to report the node that a pod will be scheduled on
/// (`pkg/controllers/provisioning/scheduling/events.go` in Karpenter 1.15).
pub const NOMINATED: &str = "Nominated";

/// The label that identifies the chart's objects, regardless of the Helm release name.
pub const PART_OF_LABEL: (&str, &str) = ("app.kubernetes.io/part-of", "belay");

/// The configuration's key in its ConfigMap.
pub(super) const CONFIG_KEY: &str = "config.yaml";

/// The default name of the ConfigMap in which Cluster Autoscaler reports its status (`--status-config-map-name`).
pub const AUTOSCALER_STATUS: &str = "cluster-autoscaler-status";

/// The status's key in that ConfigMap.
pub(super) const STATUS_KEY: &str = "status";

/// A parsed object.
#[derive(Debug)]
pub(super) enum Parsed {
    /// A cluster object that the planner reads.
    Object(Object),
    /// A cluster object that the scheduler does not read.
    Related(Entry<RelatedKind>),
    /// An application's ConfigMap, without its values.
    ConfigMap(ConfigMapAddresses),
    /// Belay's own configuration.
    Configuration(Configuration),
    /// Cluster Autoscaler's status.
    AutoscalerStatus(String),
    /// The configuration of its priority expander.
    AutoscalerPriorities(String),
    /// A snapshot header.
    Header(Header),
}

/// A Belay configuration from a ConfigMap in the input.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Configuration {
    /// The namespace of its ConfigMap.
    pub namespace: String,
    /// The ConfigMap's name.
    pub name: String,
    /// The file's text.
    pub text: String,
}

/// Returns the object's `apiVersion` and `kind`.
pub(super) fn type_of(text: &str, syntax: Syntax) -> Result<TypeMeta, Malformed> {
    if let Some(type_meta) = leading_type(text) {
        return Ok(type_meta);
    }

    let mut type_meta = TypeMeta::default();
    // The visitor aborts with an error as soon as both are known.
    if syntax == Syntax::Flow {
        let result = TypeMetaVisitor(&mut type_meta)
            .deserialize(&mut serde_json::Deserializer::from_str(text));
        if result.is_ok() || type_meta.is_complete() {
            return Ok(type_meta);
        }
    }

    match yaml::read(text, TypeMetaVisitor(&mut type_meta)) {
        Err(error) if !type_meta.is_complete() => Err(error),
        _ => Ok(type_meta),
    }
}

/// Returns the type of compact JSON that starts with it, as every item of a snapshot does. This is faster than aborting
/// a parser, which has to build an error.
pub(super) fn leading_type(text: &str) -> Option<TypeMeta> {
    let rest = text.strip_prefix(r#"{"apiVersion":""#)?;
    let (api_version, rest) = split_at_closing_quote(rest)?;
    let rest = rest.strip_prefix(r#","kind":""#)?;
    let (kind, _) = split_at_closing_quote(rest)?;

    let type_meta = TypeMeta {
        api_version: api_version.to_owned(),
        kind: kind.to_owned(),
    };
    type_meta.is_complete().then_some(type_meta)
}

/// Returns the content of a JSON string, and the text after its closing quote. Returns `None` if the string has an
/// escape or a control character, which only a parser can decode or reject.
fn split_at_closing_quote(text: &str) -> Option<(&str, &str)> {
    let end = text
        .bytes()
        .position(|byte| matches!(byte, b'"' | b'\\' | ..b' '))?;
    let (content, rest) = text.split_at_checked(end)?;
    let after_quote = rest.strip_prefix('"')?;
    Some((content, after_quote))
}

/// Decodes an object according to `read_as`. Returns `None` if the object is ignored. An error includes its line number
/// within `text`.
pub(super) fn decode(
    text: &str,
    syntax: Syntax,
    read_as: ReadAs,
) -> Result<Option<Parsed>, (u64, Cause)> {
    let to_cause = |error: Malformed| (error.line, error.flaw.into());

    match read_as {
        ReadAs::Object(kind, upgrade) => {
            let mut object =
                read_object(text, syntax, kind, || kind.read_json(text)).map_err(to_cause)?;
            if let Some(upgrade) = upgrade {
                upgrade(&mut object);
            }
            let is_relevant = !matches!(&object, Object::Event(event) if event.reason != NOMINATED);
            Ok(is_relevant.then_some(Parsed::Object(object)))
        }
        ReadAs::Related(kind) => {
            let object =
                read_object(text, syntax, kind, || kind.read_json(text)).map_err(to_cause)?;
            let entry = related::to_entry(kind, &object).map_err(|cause| (1, cause))?;
            Ok(entry.map(Parsed::Related))
        }
        ReadAs::ConfigMap { with_addresses } => {
            config_map(text, syntax, with_addresses).map_err(to_cause)
        }
        ReadAs::Header => {
            let HeaderFormat { format } = read(text, syntax).map_err(to_cause)?;
            if format > FORMAT {
                return Err((1, Cause::UnsupportedFormat(format)));
            }

            let header = read(text, syntax).map_err(to_cause)?;
            Ok(Some(Parsed::Header(header)))
        }
        ReadAs::Status => {
            let Status { message } = read(text, syntax).map_err(to_cause)?;
            Err((1, Cause::Failure(message)))
        }
        ReadAs::List | ReadAs::Manifest | ReadAs::Other => Ok(None),
    }
}

/// Deserializes an object. `read_json` is the deserializer that `belay-objects` has compiled for the kind. It builds no
/// intermediate value, but accepts only JSON with the exact types.
fn read_object<K, T>(
    text: &str,
    syntax: Syntax,
    kind: K,
    read_json: impl FnOnce() -> serde_json::Result<T>,
) -> Result<T, Malformed>
where
    K: for<'de> DeserializeSeed<'de, Value = T> + Copy,
{
    match (syntax == Syntax::Flow).then(read_json) {
        Some(Ok(object)) => Ok(object),
        // A value would retain only the last one.
        Some(Err(error)) if error.to_string().starts_with("duplicate field") => {
            Err(Malformed::from(&error))
        }
        _ => Document::new(text, syntax)?.read(kind),
    }
}

#[derive(Deserialize)]
struct HeaderFormat {
    format: u32,
}

#[derive(Deserialize)]
struct Status {
    #[serde(default)]
    message: String,
}

/// Decodes Belay's configuration or one of Cluster Autoscaler's ConfigMaps. The data of another ConfigMap is
/// parsed only if `with_addresses` is set.
fn config_map(
    text: &str,
    syntax: Syntax,
    with_addresses: bool,
) -> Result<Option<Parsed>, Malformed> {
    #[derive(Deserialize)]
    struct Labelled {
        #[serde(default)]
        metadata: Meta,
    }
    #[derive(Deserialize)]
    struct WithData {
        #[serde(default)]
        data: BTreeMap<String, String>,
    }

    let config_map = Document::new(text, syntax)?;
    let Labelled { metadata } = config_map.read(PhantomData)?;
    let is_status = metadata.name == AUTOSCALER_STATUS;
    let is_priorities = metadata.name == priorities::CONFIG_MAP;
    let is_configuration = metadata.label(PART_OF_LABEL.0) == Some(PART_OF_LABEL.1);

    if !is_status && !is_priorities && !is_configuration {
        if !with_addresses {
            return Ok(None);
        }
        // The addresses only add dependents to a finding, so unreadable data does not make the input incomplete.
        let addresses = config_map.read(PhantomData).ok();
        return Ok(addresses.map(Parsed::ConfigMap));
    }

    let WithData { mut data } = config_map.read(PhantomData)?;
    let parsed = if is_priorities {
        data.remove(priorities::KEY)
            .map(Parsed::AutoscalerPriorities)
    } else if is_status {
        data.remove(STATUS_KEY).map(Parsed::AutoscalerStatus)
    } else {
        data.remove(CONFIG_KEY).map(|text| {
            Parsed::Configuration(Configuration {
                namespace: metadata.namespace,
                name: metadata.name,
                text,
            })
        })
    };
    Ok(parsed)
}

/// A visitor that reads `apiVersion` and `kind`, then stops.
struct TypeMetaVisitor<'a>(&'a mut TypeMeta);

impl<'de> DeserializeSeed<'de> for TypeMetaVisitor<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_map(self)
    }
}

impl<'de> Visitor<'de> for TypeMetaVisitor<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        while let Some(key) = map.next_key::<TypeMetaKey>()? {
            match key {
                TypeMetaKey::ApiVersion => self.0.api_version = map.next_value()?,
                TypeMetaKey::Kind => self.0.kind = map.next_value()?,
                TypeMetaKey::Other => {
                    map.next_value::<IgnoredAny>()?;
                }
            }
            if self.0.is_complete() {
                return Err(A::Error::custom(""));
            }
        }
        Ok(())
    }
}

#[derive(Deserialize)]
#[serde(field_identifier, rename_all = "camelCase")]
enum TypeMetaKey {
    ApiVersion,
    Kind,
    #[serde(other)]
    Other,
}
