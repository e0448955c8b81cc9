//! Summarizes eviction requests: which client sent them, how often, how long it waited, and what it did after a denial.
//! The data comes from the API server's audit log, so it does not depend on what a client reports about itself.

use std::fmt;

use jiff::{SignedDuration, Timestamp};

use crate::audit::Write;
use crate::world::Namespace;

/// One client's attempts to evict one pod.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EvictionAttempts {
    /// The user, such as `system:serviceaccount:karpenter:karpenter`.
    pub user: String,
    /// The client's user agent, such as `kubectl`.
    pub agent: String,
    /// The pod's name.
    pub pod: String,
    /// The time and HTTP status of each request, oldest first.
    pub answers: Vec<(Timestamp, u16)>,
    /// When the client deleted the pod directly, if it did.
    pub deleted: Option<Timestamp>,
}

impl EvictionAttempts {
    /// Returns the number of requests denied with status 429.
    pub fn denials(&self) -> usize {
        self.answers.iter().filter(|(_, code)| *code == 429).count()
    }

    /// Returns whether an eviction was allowed.
    pub fn was_allowed(&self) -> bool {
        self.answers
            .iter()
            .any(|(_, code)| (200..300).contains(code))
    }

    /// Returns the time from the first denial to the first allowed eviction, or zero if either is missing.
    pub fn waited(&self) -> SignedDuration {
        let first_denied = self.answers.iter().find(|(_, code)| *code == 429);
        let first_allowed = self
            .answers
            .iter()
            .find(|(_, code)| (200..300).contains(code));
        first_denied
            .zip(first_allowed)
            .map_or(SignedDuration::ZERO, |((from, _), (to, _))| {
                to.duration_since(*from)
            })
    }

    /// Returns the shortest and longest time from a denial to the next request.
    pub fn retry_intervals(&self) -> Option<(SignedDuration, SignedDuration)> {
        let pairs = self.answers.windows(2).filter(|pair| pair[0].1 == 429);
        let gaps: Vec<SignedDuration> = pairs
            .map(|pair| pair[1].0.duration_since(pair[0].0))
            .collect();
        Some((*gaps.iter().min()?, *gaps.iter().max()?))
    }

    /// Describes what the client did after a denial.
    pub fn reaction_to_denial(&self) -> String {
        if self.denials() == 0 {
            return "was not refused".to_owned();
        }
        let mut description = match self.retry_intervals() {
            None => "did not ask again".to_owned(),
            Some((min, max)) => {
                format!(
                    "asked again after {:.1} to {:.1} s",
                    min.as_secs_f64(),
                    max.as_secs_f64()
                )
            }
        };
        if self.deleted.is_some() {
            description.push_str(", deleted the pod unasked");
        }
        description
    }
}

/// Returns the eviction attempts in a namespace, grouped by client and pod, in the order of their first request.
///
/// # Errors
/// If the audit log cannot be read.
pub fn attempts(ns: &Namespace) -> anyhow::Result<Vec<EvictionAttempts>> {
    let mut writes = ns.cluster().writes_by("")?;
    writes.retain(|write| write.namespace == ns.name() && !write.dry_run);
    Ok(collect(&writes))
}

fn collect(writes: &[Write]) -> Vec<EvictionAttempts> {
    let mut groups: Vec<EvictionAttempts> = Vec::new();
    let evictions = writes
        .iter()
        .filter(|write| write.resource == "pods/eviction" && write.verb == "create");
    for write in evictions {
        // The user agent starts with the binary's name, followed by an optional version and the platform.
        let agent = write.agent.split(['/', ' ']).next().unwrap_or_default();
        let existing = groups.iter_mut().find(|group| {
            (&group.user, group.agent.as_str(), &group.pod) == (&write.user, agent, &write.name)
        });
        let response = (write.at, write.code);
        match existing {
            Some(group) => group.answers.push(response),
            None => groups.push(EvictionAttempts {
                user: write.user.clone(),
                agent: agent.to_owned(),
                pod: write.name.clone(),
                answers: vec![response],
                deleted: None,
            }),
        }
    }
    for group in &mut groups {
        let deletions = writes
            .iter()
            .filter(|write| write.resource == "pods" && write.verb == "delete");
        let mut client_deletions =
            deletions.filter(|write| write.user == group.user && write.name == group.pod);
        group.deleted = client_deletions.next().map(|write| write.at);
    }
    groups
}

/// A human-readable table of eviction attempts.
#[derive(Debug)]
pub struct Table<'a>(pub &'a [EvictionAttempts]);

const HEADERS: [&str; 7] = [
    "who",
    "pod",
    "asked",
    "refused",
    "waited",
    "passed",
    "when refused",
];

impl fmt::Display for Table<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rows = self.0.iter().map(|group| {
            [
                format!("{} ({})", short_username(&group.user), group.agent),
                group.pod.clone(),
                group.answers.len().to_string(),
                group.denials().to_string(),
                format!("{:.1} s", group.waited().as_secs_f64()),
                if group.was_allowed() { "yes" } else { "no" }.to_owned(),
                group.reaction_to_denial(),
            ]
        });
        let rows: Vec<_> = std::iter::once(HEADERS.map(str::to_owned))
            .chain(rows)
            .collect();
        let widths = |column: usize| {
            rows.iter()
                .map(|row| row[column].len())
                .max()
                .unwrap_or_default()
        };
        let widths: [usize; 7] = std::array::from_fn(widths);
        for row in &rows {
            let cells = row
                .iter()
                .zip(widths)
                .map(|(cell, width)| format!("{cell:<width$}"));
            writeln!(f, "{}", cells.collect::<Vec<_>>().join("  ").trim_end())?;
        }
        Ok(())
    }
}

/// Strips the ServiceAccount prefix from a username.
fn short_username(user: &str) -> &str {
    user.strip_prefix("system:serviceaccount:").unwrap_or(user)
}

#[cfg(test)]
mod tests;
