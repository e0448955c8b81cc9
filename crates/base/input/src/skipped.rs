//! The parts of one file that could not be parsed and were skipped.

use std::marker::PhantomData;

use serde::Deserialize;
use serde::de::IgnoredAny;

use super::error::{Cause, LineError};
use super::kinds::ReadAs;
use super::limits;
use super::value::{Syntax, read};
use super::yaml;

/// Text that cannot be parsed.
#[derive(Debug)]
pub(super) struct Unreadable {
    /// The object, such as `Pod shop/web-1`, or `None` if the text is not known to be an object.
    pub(super) object: Option<String>,
    pub(super) error: LineError,
    /// Whether the text is invalid YAML on its own. It can still be valid in its document, as with an alias.
    pub(super) is_syntax_error: bool,
}

impl Unreadable {
    /// Describes an object that failed to decode, with as much of its name as can be read.
    pub(super) fn object(text: &str, syntax: Syntax, read_as: ReadAs, error: LineError) -> Self {
        let kind = match read_as {
            ReadAs::Object(kind, _) => kind.name(),
            ReadAs::Related(kind) => kind.name(),
            ReadAs::ConfigMap { .. } => "ConfigMap",
            ReadAs::Header => "snapshot header",
            ReadAs::Status => return error.into(),
            _ => "list item",
        };
        let object = match read_name(text, syntax) {
            Some(name) => format!("{kind} {name}"),
            None => kind.to_owned(),
        };

        Self {
            object: Some(object),
            error,
            is_syntax_error: !is_well_formed(text),
        }
    }
}

/// Returns an object's name, such as `shop/web-1`, if it can be parsed.
fn read_name(text: &str, syntax: Syntax) -> Option<String> {
    #[derive(Deserialize)]
    struct Named {
        metadata: Name,
    }
    #[derive(Deserialize)]
    struct Name {
        name: String,
        namespace: Option<String>,
    }

    let Named { metadata } = read(text, syntax).ok()?;
    match metadata.namespace {
        Some(namespace) => Some(format!("{namespace}/{}", metadata.name)),
        None => Some(metadata.name),
    }
}

impl From<LineError> for Unreadable {
    fn from(error: LineError) -> Self {
        Self {
            object: None,
            error,
            is_syntax_error: false,
        }
    }
}

/// Returns whether the text is valid YAML or JSON.
pub(super) fn is_well_formed(text: &str) -> bool {
    yaml::read(text, PhantomData::<IgnoredAny>).is_ok()
}

/// What was skipped in one file. Its size is bounded, regardless of the number of errors.
#[derive(Debug, Default)]
pub(super) struct Skipped {
    /// The first unreadable objects, by name.
    pub(super) objects: Vec<(String, LineError)>,
    pub(super) object_count: usize,
    /// The first error that does not belong to an object.
    pub(super) text: Option<LineError>,
    /// Where the input is truncated.
    pub(super) truncation: Option<LineError>,
    syntax_errors: usize,
}

/// A state of [`Skipped`] to return to.
#[derive(Clone, Copy)]
pub(super) struct Mark {
    object_count: usize,
    has_text: bool,
    has_truncation: bool,
    syntax_errors: usize,
}

impl Skipped {
    pub(super) fn is_empty(&self) -> bool {
        self.object_count == 0 && self.text.is_none() && self.truncation.is_none()
    }

    pub(super) fn add(&mut self, unreadable: Unreadable) {
        if unreadable.is_syntax_error {
            self.syntax_errors += 1;
        }

        let error = unreadable.error;
        if let Some(object) = unreadable.object {
            self.object_count += 1;
            if self.object_count <= limits::MAX_NAMES_PER_WARNING {
                self.objects.push((object, error));
            }
        } else if matches!(error.cause, Cause::Truncated(_)) {
            self.truncation.get_or_insert(error);
        } else {
            self.text.get_or_insert(error);
        }
    }

    pub(super) fn mark(&self) -> Mark {
        Mark {
            object_count: self.object_count,
            has_text: self.text.is_some(),
            has_truncation: self.truncation.is_some(),
            syntax_errors: self.syntax_errors,
        }
    }

    pub(super) fn has_syntax_error_since(&self, mark: Mark) -> bool {
        self.syntax_errors > mark.syntax_errors
    }

    /// Returns the errors of the first objects that were skipped after `mark`.
    pub(super) fn errors_since(&self, mark: Mark) -> impl Iterator<Item = &LineError> {
        self.objects
            .iter()
            .skip(mark.object_count)
            .map(|(_, error)| error)
    }

    /// Forgets everything that was added after `mark`.
    pub(super) fn roll_back(&mut self, mark: Mark) {
        self.objects.truncate(mark.object_count);
        self.object_count = mark.object_count;
        self.syntax_errors = mark.syntax_errors;

        if !mark.has_text {
            self.text = None;
        }
        if !mark.has_truncation {
            self.truncation = None;
        }
    }
}
