//! Anonymizes a cluster by replacing its names.
//!
//! All names are sorted together and numbered in that order. This preserves equality and ordering, so a plan is the
//! same except for its names. The field determines whether a string is a name ([`fields`]), and strings in unknown
//! fields are treated as names.

mod autoscaler;
mod claims;
mod conditions;
mod configuration;
mod fields;
mod quota;
mod related;
#[cfg(test)]
mod tests;

use std::collections::{BTreeSet, HashMap};

use belay_core::drainability::SYSTEM_NAMESPACE;
use serde_json::Value;

use self::autoscaler::Groups;
use self::claims::Claims;
use super::error::LineError;
use super::store::{Entry, Store};
use super::{Cause, Cluster, Header, ReadError};

/// A mapping from names to their replacements.
trait Rename {
    fn name(&mut self, name: &str) -> String;
}

/// The first pass, which collects names without changing them.
#[derive(Default)]
struct NameCollector(BTreeSet<String>);

impl Rename for NameCollector {
    fn name(&mut self, name: &str) -> String {
        if !self.0.contains(name) {
            self.0.insert(name.to_owned());
        }
        name.to_owned()
    }
}

/// The second pass, which replaces each name with its number.
struct NumberedNames {
    numbers: HashMap<String, usize>,
    width: usize,
}

impl From<NameCollector> for NumberedNames {
    fn from(NameCollector(names): NameCollector) -> Self {
        let width = names.len().to_string().len();
        Self { numbers: names.into_iter().zip(1..).collect(), width }
    }
}

impl Rename for NumberedNames {
    fn name(&mut self, name: &str) -> String {
        // Cluster Autoscaler has a rule for the pods in this namespace, and every cluster has it.
        if name == SYSTEM_NAMESPACE {
            return name.to_owned();
        }
        let number = self.numbers.get(name).copied().unwrap_or_default();
        format!("n{number:0width$}", width = self.width)
    }
}

impl Cluster {
    /// Returns the cluster with all names replaced.
    ///
    /// # Errors
    /// Fails if the cluster contains a Belay configuration that cannot be parsed.
    pub fn anonymised(mut self) -> Result<Self, ReadError> {
        self.rename().map_err(|error| error.in_file("the input"))?;
        Ok(self)
    }

    fn rename(&mut self) -> Result<(), LineError> {
        let (mut names, mut claims) = (NameCollector::default(), Claims::default());
        let mut groups = Groups::new(self.info.autoscaler_status.as_deref());
        for (kind, json) in self.objects.lines() {
            let mut object = parse_json(&json)?;
            claims.record(kind, &object);
            groups.record(&object);
            fields::rename(kind, &mut object, &mut names);
        }
        related::renamed(&self.related, &mut names)?;
        let for_forecast = self.related.is_enabled;
        for configuration in &self.info.configurations {
            configuration::renamed(configuration, for_forecast, &mut names).map_err(Cause::Malformed)?;
        }
        if let Some(status) = &self.info.autoscaler_status {
            autoscaler::renamed_status(status, &mut names);
        }

        let mut names = NumberedNames::from(names);
        // The patterns contain parts of names, and would not match the new names.
        self.info.autoscaler_priorities = None;
        if let Some(status) = &mut self.info.autoscaler_status {
            *status = autoscaler::renamed_status(status, &mut names);
        }
        for configuration in &mut self.info.configurations {
            *configuration =
                configuration::renamed(configuration, for_forecast, &mut names).map_err(Cause::Malformed)?;
        }
        self.related = related::renamed(&self.related, &mut names)?;
        let mut renamed: Store = Store::default();
        for (kind, json) in std::mem::take(&mut self.objects).into_lines() {
            let mut object = parse_json(&json)?;
            let claim = claims.find(kind, &object).cloned();
            groups.annotate(kind, &mut object);
            fields::rename(kind, &mut object, &mut names);
            if let Some(claim) = claim {
                claim.rename(kind, &mut object, &mut names);
            }
            let text = |key: &str| object["metadata"][key].as_str().unwrap_or_default();
            renamed.add(Entry::new(kind, object.to_string(), text("namespace"), text("name")))?;
        }
        renamed.sort_and_dedup();
        self.objects = renamed;
        let header = self.info.header.get_or_insert_with(|| Header::new(None));
        header.anonymised = true;
        // The API server's error messages include the user name.
        header.unread.iter_mut().for_each(|unread| "could not be read".clone_into(&mut unread.message));
        Ok(())
    }
}

fn parse_json(json: &str) -> Result<Value, Cause> {
    serde_json::from_str(json).map_err(|error| Cause::Malformed(error.to_string()))
}
