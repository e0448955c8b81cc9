//! Parses the object argument. Accepts kubectl's forms, and the NAMESPACE/NAME form that holds and logs use.

use belay_explain::workload;
use clap::builder::{PossibleValue, TypedValueParser, ValueParser};
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, Command, Error};

use crate::cli::UsageError;

/// The API groups of the types. A form with a version comes first, because it ends with the form without one.
const GROUP_SUFFIXES: [&str; 6] = [
    ".v1.apps",
    ".apps",
    ".v1.batch",
    ".batch",
    ".v1alpha1.argoproj.io",
    ".argoproj.io",
];

/// A type of object that can be explained.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Pod,
    Node,
    /// A workload of any kind.
    AnyWorkload,
    Workload(workload::Kind),
}

impl Kind {
    const ALL: [Self; 8] = [
        Self::Pod,
        Self::Node,
        Self::AnyWorkload,
        Self::Workload(workload::Kind::Deployment),
        Self::Workload(workload::Kind::Rollout),
        Self::Workload(workload::Kind::StatefulSet),
        Self::Workload(workload::Kind::CronJob),
        Self::Workload(workload::Kind::Job),
    ];

    /// Returns the primary name, followed by its aliases.
    fn names(self) -> &'static [&'static str] {
        match self {
            Self::Pod => &["pod", "pods", "po"],
            Self::Node => &["node", "nodes", "no"],
            Self::AnyWorkload => &["workload", "workloads"],
            Self::Workload(workload::Kind::Deployment) => &["deployment", "deployments", "deploy"],
            Self::Workload(workload::Kind::Rollout) => &["rollout", "rollouts", "ro"],
            Self::Workload(workload::Kind::StatefulSet) => &["statefulset", "statefulsets", "sts"],
            Self::Workload(workload::Kind::CronJob) => &["cronjob", "cronjobs", "cj"],
            Self::Workload(workload::Kind::Job) => &["job", "jobs"],
        }
    }

    /// Parses a type case-insensitively, as kubectl does. One of [`GROUP_SUFFIXES`] can follow it, as in
    /// `deployments.apps`. The group is not compared with the type.
    fn from_name(name: &str) -> Option<Self> {
        let lowercase = name.to_ascii_lowercase();
        let name = GROUP_SUFFIXES
            .iter()
            .find_map(|suffix| lowercase.strip_suffix(suffix))
            .unwrap_or(&lowercase);
        Self::ALL
            .into_iter()
            .find(|kind| kind.names().contains(&name))
    }
}

/// The first argument: TYPE, or TYPE/NAME.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Subject {
    kind: Kind,
    name: Option<String>,
}

/// The kind, name and namespace of an object.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Object<'a> {
    pub(super) kind: Kind,
    /// `None` if the user specified no namespace.
    pub(super) namespace: Option<&'a str>,
    pub(super) name: &'a str,
}

impl Subject {
    fn parse(text: &str) -> Option<Self> {
        let (kind, name) = match text.split_once('/') {
            Some((kind, name)) => (kind, Some(name.to_owned())),
            None => (text, None),
        };
        Some(Self {
            kind: Kind::from_name(kind)?,
            name,
        })
    }

    /// Returns whether the argument is the type of workloads, without a name.
    pub(super) fn is_workload_list(&self) -> bool {
        let lists = matches!(
            self.kind,
            Kind::AnyWorkload | Kind::Workload(workload::Kind::Deployment)
        );
        lists && self.name.is_none()
    }

    /// Resolves the object from `TYPE/NAME` or the separate `name` argument. Either can include a namespace, except for
    /// a node.
    pub(super) fn resolve<'a>(
        &'a self,
        name: Option<&'a str>,
        namespace: Option<&'a str>,
    ) -> Result<Object<'a>, UsageError> {
        let type_name = self.kind.names().first().copied().unwrap_or_default();
        let object = match (self.name.as_deref(), name) {
            (Some(name), None) | (None, Some(name)) => name,
            (Some(_), Some(_)) => {
                return Err(UsageError(format!(
                    "{type_name} name specified twice: use TYPE NAME or TYPE/NAME"
                )));
            }
            (None, None) => {
                return Err(UsageError(format!(
                    "missing {type_name} name: use {type_name} NAME or {type_name}/NAME"
                )));
            }
        };

        // The list of workloads shows each as KIND/NAMESPACE/NAME. A namespace can also be named like a kind.
        let is_kind =
            |prefix, rest: &str| rest.contains('/') || namespace.is_some_and(|it| it != prefix);
        let (kind, object) = match object.split_once('/') {
            Some((prefix, rest)) if self.kind == Kind::AnyWorkload && is_kind(prefix, rest) => {
                match Kind::from_name(prefix) {
                    Some(kind @ Kind::Workload(_)) => (kind, rest),
                    _ => (self.kind, object),
                }
            }
            _ => (self.kind, object),
        };

        let (namespace_in_name, name) = match object.split_once('/') {
            Some((namespace, name)) if self.kind != Kind::Node => (Some(namespace), name),
            _ => (None, object),
        };
        if name.is_empty() || name.contains('/') || namespace_in_name.is_some_and(str::is_empty) {
            return Err(UsageError(format!(
                "{object:?} is not a valid {type_name} name: use NAME, or NAMESPACE/NAME for a namespaced object"
            )));
        }
        if let (Some(in_name), Some(in_flag)) = (namespace_in_name, namespace)
            && in_name != in_flag
        {
            return Err(UsageError(format!(
                "the namespace in {object:?} does not match --namespace {in_flag:?}"
            )));
        }

        Ok(Object {
            kind,
            namespace: namespace_in_name.or(namespace),
            name,
        })
    }
}

/// Returns a parser for [`Subject`] that also lists the types for shell completion.
pub(super) fn parser() -> ValueParser {
    ValueParser::new(SubjectParser)
}

#[derive(Clone)]
struct SubjectParser;

impl TypedValueParser for SubjectParser {
    type Value = Subject;

    fn parse_ref(
        &self,
        command: &Command,
        arg: Option<&Arg>,
        value: &std::ffi::OsStr,
    ) -> Result<Subject, Error> {
        let text = value.to_string_lossy();
        Subject::parse(&text).ok_or_else(|| unknown_type_error(command, arg, &text))
    }

    fn possible_values(&self) -> Option<Box<dyn Iterator<Item = PossibleValue> + '_>> {
        let value = |kind: Kind| {
            kind.names()
                .split_first()
                .map(|(name, aliases)| PossibleValue::new(*name).aliases(aliases))
        };
        Some(Box::new(Kind::ALL.into_iter().filter_map(value)))
    }
}

/// Returns clap's error for an invalid value, with all type names as the valid values.
fn unknown_type_error(command: &Command, arg: Option<&Arg>, value: &str) -> Error {
    let arg = arg.map_or_else(|| "TYPE".to_owned(), ToString::to_string);
    let type_names = Kind::ALL
        .iter()
        .flat_map(|kind| kind.names())
        .map(|&name| name.to_owned())
        .collect();

    let mut error = Error::new(ErrorKind::InvalidValue).with_cmd(command);
    error.insert(ContextKind::InvalidArg, ContextValue::String(arg));
    error.insert(
        ContextKind::InvalidValue,
        ContextValue::String(value.to_owned()),
    );
    error.insert(ContextKind::ValidValue, ContextValue::Strings(type_names));
    error
}

#[cfg(test)]
mod tests;
