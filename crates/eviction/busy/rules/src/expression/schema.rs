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
        if schema.node["type"] != "array" {
            return schema.type_of_item();
        }

        let items = schema.with_node(&schema.node["items"]).resolved();
        Type::List(Box::new(items.type_of_item()))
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

        if let Some(fields) = self.node["properties"].as_object() {
            if let Some(field) = fields.get(name) {
                return Ok(self.with_node(field).type_of());
            }
            if !is_open {
                return Err(fields);
            }
        }
        Ok(self.with_node(additional).type_of())
    }

    fn with_node(self, node: &'a Json) -> Self {
        Self { node, ..self }
    }

    /// Follows the chain of `$ref`s to its end.
    fn resolved(self) -> Self {
        std::iter::successors(Some(self), |schema| schema.referenced())
            .take(MAX_REFERENCES)
            .last()
            .unwrap_or(self)
    }

    /// Returns the schema that this one refers to, directly or in an `allOf`.
    fn referenced(self) -> Option<Self> {
        let reference = self.node["$ref"]
            .as_str()
            .or(self.node["allOf"][0]["$ref"].as_str())?;
        let name = reference.rsplit('/').next()?;
        Some(Self::named(self.definitions, name))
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
