//! Value types derived from OpenAPI schemas.

use serde_json::{Map, Value as Json};

/// Maximum length of a `$ref` chain. The API server uses one, inside an `allOf`. A longer chain is treated as a cycle.
const MAX_REFERENCES: usize = 8;

/// The schema of a value.
#[derive(Clone, Copy, Debug)]
pub struct Schema<'a> {
    /// All schemas in the document, keyed by the last segment of a `$ref`.
    definitions: &'a Json,
    node: &'a Json,
}

/// The static type of a value.
#[derive(Clone, Debug)]
pub(super) enum Type<'a> {
    Any,
    Scalar(Scalar),
    List(Box<Self>),
    /// An object with fields, or a map.
    Object(Schema<'a>),
}

/// A scalar type. Values of different scalar types are never equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scalar {
    Bool,
    Text,
    Number,
    Time,
    Duration,
}

impl<'a> Schema<'a> {
    /// Returns the named schema, or a schema that accepts any value if there is none.
    pub fn named(definitions: &'a Json, name: &str) -> Self {
        Self {
            definitions,
            node: &definitions[name],
        }
    }

    pub(super) fn type_of(self) -> Type<'a> {
        let schema = self.resolved();
        match schema.node["type"].as_str() {
            Some("array") => Type::List(Box::new(
                schema
                    .with_node(&schema.node["items"])
                    .resolved()
                    .type_of_item(),
            )),
            _ => schema.type_of_item(),
        }
    }

    /// Returns the type of a non-list value. A nested list is treated as `Any`.
    fn type_of_item(self) -> Type<'a> {
        match self.node["type"].as_str() {
            _ if self.node["format"] == "int-or-string" => Type::Any,
            Some("boolean") => Type::Scalar(Scalar::Bool),
            Some("string") => Type::Scalar(Scalar::Text),
            Some("integer" | "number") => Type::Scalar(Scalar::Number),
            Some("object") => Type::Object(self),
            _ => Type::Any,
        }
    }

    /// Returns the type of a field, or the valid fields if the schema does not allow this name.
    pub(super) fn field(self, name: &str) -> Result<Type<'a>, &'a Map<String, Json>> {
        let additional = &self.node["additionalProperties"];
        let is_open =
            !additional.is_null() || self.node["x-kubernetes-preserve-unknown-fields"] == true;
        match self.node["properties"]
            .as_object()
            .map(|fields| (fields, fields.get(name)))
        {
            Some((_, Some(field))) => Ok(self.with_node(field).type_of()),
            Some((fields, None)) if !is_open => Err(fields),
            _ => Ok(self.with_node(additional).type_of()),
        }
    }

    fn with_node(self, node: &'a Json) -> Self {
        Self { node, ..self }
    }

    fn resolved(self) -> Self {
        let next = |schema: &Self| {
            let reference = schema.node["$ref"]
                .as_str()
                .or(schema.node["allOf"][0]["$ref"].as_str())?;
            Some(Self::named(self.definitions, reference.rsplit('/').next()?))
        };
        std::iter::successors(Some(self), next)
            .take(MAX_REFERENCES)
            .last()
            .unwrap_or(self)
    }
}

impl Type<'_> {
    /// Returns the type's name for error messages.
    pub(super) fn as_str(&self) -> &'static str {
        match self {
            Self::Any => "a value",
            Self::Scalar(Scalar::Bool) => "a boolean",
            Self::Scalar(Scalar::Text) => "a string",
            Self::Scalar(Scalar::Number) => "a number",
            Self::Scalar(Scalar::Time) => "a timestamp",
            Self::Scalar(Scalar::Duration) => "a duration",
            Self::List(_) => "a list",
            Self::Object(_) => "an object",
        }
    }
}
