//! Anonymizes a cluster by replacing its names.
//!
//! All names are sorted together and numbered in that order. This preserves equality and ordering, so a plan is the
//! same except for its names. Every string and map key is treated as a name, unless it is on a list ([`known`]).
//! If a command starts to read another field, keyword or label, add it to `fields.txt` or `keys.txt`.

mod autoscaler;
mod claims;
mod configuration;
mod fields;
mod keys;
mod known;
mod related;
#[cfg(test)]
mod tests;

use std::collections::{HashMap, HashSet};

use belay_kube_rules::drainability::SYSTEM_NAMESPACE;
use serde_json::Value;

use self::autoscaler::NodeGroups;
use self::claims::EphemeralClaims;
use super::error::LineError;
use super::store::{Entry, Store};
use super::{Cause, Cluster, Header, ReadError, UnreadKind};

/// The namespace and the PriorityClasses that every cluster has. They keep their names, because the simulation has
/// rules for them.
const SYSTEM_NAMES: [&str; 3] = [
    SYSTEM_NAMESPACE,
    "system-cluster-critical",
    "system-node-critical",
];

/// A mapping from names to pseudonyms. The first pass over the cluster only collects the names.
#[derive(Default)]
struct Names {
    pseudonyms: HashMap<String, String>,
    /// The keys whose values a selector or toleration compares as numbers.
    compared_keys: HashSet<String>,
}

impl Names {
    /// Records a name and returns its pseudonym, which is empty before [`Self::assign_pseudonyms`].
    fn name(&mut self, name: &str) -> String {
        if SYSTEM_NAMES.contains(&name) {
            return name.to_owned();
        }
        self.pseudonyms.entry(name.to_owned()).or_default().clone()
    }

    /// Replaces each name in a list.
    fn list(&mut self, names: &str, separator: &str) -> String {
        names
            .split(separator)
            .map(|name| self.name(name))
            .collect::<Vec<_>>()
            .join(separator)
    }

    fn assign_pseudonyms(&mut self) {
        let width = self.pseudonyms.len().to_string().len();
        let mut sorted: Vec<_> = self.pseudonyms.iter_mut().collect();
        sorted.sort_unstable();
        for ((_, pseudonym), number) in sorted.into_iter().zip(1_usize..) {
            *pseudonym = format!("n{number:0width$}");
        }
    }
}

impl Cluster {
    /// Returns the cluster with its names replaced, except for well-known names such as `kube-system`.
    ///
    /// # Errors
    /// Fails if the cluster contains a Belay configuration that cannot be parsed.
    pub fn anonymised(mut self) -> Result<Self, ReadError> {
        self.rename().map_err(|error| error.in_file("the input"))?;
        Ok(self)
    }

    fn rename(&mut self) -> Result<(), LineError> {
        let mut names = Names::default();
        let mut claims = EphemeralClaims::default();
        let mut groups = NodeGroups::new(self.info.autoscaler_status.as_deref());
        let for_forecast = self.related.is_enabled;

        // The first pass collects the names, ephemeral claims and node groups. Its renamed copies are discarded.
        for line in self.objects.lines() {
            let (kind, json) = line?;
            let mut object = parse_json(&json)?;
            claims.record(kind, &object);
            groups.record(&object);
            fields::rename(kind, &mut object, &mut names);
        }
        related::renamed(&self.related, &mut names)?;
        for configuration in &self.info.configurations {
            configuration::renamed(configuration, for_forecast, &mut names)
                .map_err(Cause::Malformed)?;
        }
        if let Some(status) = &self.info.autoscaler_status {
            autoscaler::renamed_status(status, &mut names);
        }

        names.assign_pseudonyms();

        // The patterns contain parts of names, and would not match the new names.
        self.info.autoscaler_priorities = None;
        if let Some(status) = &mut self.info.autoscaler_status {
            *status = autoscaler::renamed_status(status, &mut names);
        }
        for configuration in &mut self.info.configurations {
            *configuration = configuration::renamed(configuration, for_forecast, &mut names)
                .map_err(Cause::Malformed)?;
        }
        self.related = related::renamed(&self.related, &mut names)?;
        let objects = std::mem::take(&mut self.objects);
        self.objects = renamed_objects(objects, &claims, &groups, &mut names)?;

        anonymise_header(self.info.header.get_or_insert_with(|| Header::new(None)));
        Ok(())
    }
}

/// Returns the anonymized objects, sorted by kind and then by their new namespace and name.
fn renamed_objects(
    objects: Store,
    claims: &EphemeralClaims,
    groups: &NodeGroups,
    names: &mut Names,
) -> Result<Store, Cause> {
    let mut renamed: Store = Store::default();
    for line in objects.into_lines() {
        let (kind, json) = line?;
        let mut object = parse_json(&json)?;

        // Claims and groups are found by the original names.
        let claim = claims.find(kind, &object);
        groups.annotate(kind, &mut object);

        fields::rename(kind, &mut object, names);
        if let Some(claim) = claim {
            claim.rename(kind, &mut object, names);
        }

        let (namespace, name) = namespace_and_name(&object);
        renamed.add(Entry::new(kind, &object.to_string(), namespace, name))?;
    }

    renamed.sort_and_dedup();
    Ok(renamed)
}

fn anonymise_header(header: &mut Header) {
    header.anonymised = true;
    header.server_version = header
        .server_version
        .as_deref()
        .and_then(fields::plain_version);
    hide_error_messages(&mut header.unread);
}

/// Replaces the API server's error messages, because they include the user name.
fn hide_error_messages(unread_kinds: &mut [UnreadKind]) {
    for unread in unread_kinds {
        "could not be read".clone_into(&mut unread.message);
    }
}

fn namespace_and_name(object: &Value) -> (&str, &str) {
    let metadata = &object["metadata"];
    let namespace = metadata["namespace"].as_str().unwrap_or_default();
    let name = metadata["name"].as_str().unwrap_or_default();
    (namespace, name)
}

fn parse_json(json: &str) -> Result<Value, Cause> {
    serde_json::from_str(json).map_err(|error| Cause::Malformed(error.to_string()))
}
