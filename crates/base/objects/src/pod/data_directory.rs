//! Finds the volumes that have a container's data.
//!
//! The data directory of PostgreSQL, MySQL, MariaDB or MongoDB is known. For any other program, the name and the path of
//! a mount only suggest data.

#[cfg(test)]
mod tests;

use std::path::Path;

use serde::{Deserialize, Serialize};

use super::role::{ContainerRole, words};
use crate::{is_default, or_default};

/// The words that suggest data in a volume's name or path.
const DATA_WORDS: [&str; 7] = [
    "data", "database", "datadir", "db", "pgdata", "storage", "tsdb",
];

/// The default data directories of the official images that have none of those words.
const DATA_PATHS: [&str; 3] = ["/alertmanager", "/loki", "/prometheus"];

/// The words that take precedence over those. Istio injects a volume named `istio-data`.
const SCRATCH_WORDS: [&str; 8] = [
    "cache", "istio", "run", "scratch", "socket", "sockets", "temp", "tmp",
];

/// The words that identify a database in an image's name, and its default directories.
struct Database {
    servers: &'static [&'static str],
    directories: &'static [&'static str],
}

/// Source: the documentation of the Docker Official Images, and of the images of Bitnami and Red Hat.
const DATABASES: [Database; 3] = [
    Database {
        servers: &[
            "pgvecto",
            "pgvector",
            "postgis",
            "postgres",
            "postgresql",
            "timescaledb",
        ],
        directories: &[
            "/var/lib/postgresql/data",
            "/var/lib/postgresql/18/docker",
            "/var/lib/pgsql/data",
            "/bitnami/postgresql/data",
        ],
    },
    Database {
        servers: &["mariadb", "mysql", "percona"],
        directories: &[
            "/var/lib/mysql/data",
            "/bitnami/mysql/data",
            "/bitnami/mariadb/data",
        ],
    },
    Database {
        servers: &["mongo", "mongodb"],
        directories: &["/data/db", "/var/lib/mongodb/data", "/bitnami/mongodb/data"],
    },
];

/// One of a container's `volumeMounts`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Mount {
    #[serde(default, deserialize_with = "or_default")]
    pub(crate) name: String,
    #[serde(rename = "mountPath", default, deserialize_with = "or_default")]
    path: String,
    #[serde(default, deserialize_with = "or_default")]
    pub(crate) read_only: bool,
}

/// A mount whose name or path suggests data. A snapshot stores it instead of the path.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DataMount {
    /// The name of the volume.
    pub name: String,
    /// The container is a helper or cannot write there, or the directory is temporary.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_scratch: bool,
}

fn has_word(text: &str, listed: &[&str]) -> bool {
    words(text).any(|word| listed.contains(&word))
}

/// Returns the mounts whose name or path suggests data. `role` is that of their container.
pub(super) fn data_mounts(role: Option<ContainerRole>, mounts: &[Option<Mount>]) -> Vec<DataMount> {
    let mut found = Vec::new();
    for mount in mounts.iter().flatten() {
        let says = |listed: &[&str]| has_word(&mount.name, listed) || has_word(&mount.path, listed);
        let path = mount.path.trim_end_matches('/');
        if says(&DATA_WORDS) || path.starts_with("/var/lib/") || DATA_PATHS.contains(&path) {
            found.push(DataMount {
                name: mount.name.clone(),
                is_scratch: role == Some(ContainerRole::Helper)
                    || mount.read_only
                    || says(&SCRATCH_WORDS),
            });
        }
    }
    found
}

/// Returns whether a volume probably has data. `mounts` are those of all containers. If the input does not show the
/// volume's mounts, its name decides.
pub(super) fn suggests_data<'a>(volume: &str, mounts: impl Iterator<Item = &'a DataMount>) -> bool {
    let mut mounts = mounts.filter(|mount| mount.name == volume).peekable();
    if mounts.peek().is_none() {
        return has_word(volume, &DATA_WORDS) && !has_word(volume, &SCRATCH_WORDS);
    }
    mounts.any(|mount| !mount.is_scratch)
}

/// Returns the name of the volume with the server's data directory. `pgdata` is the variable `PGDATA`, which moves it.
pub(super) fn volume<'a>(
    server: &str,
    pgdata: Option<&str>,
    mounts: &'a [Option<Mount>],
) -> Option<&'a str> {
    let database = DATABASES
        .iter()
        .find(|database| database.servers.contains(&server))?;
    let directories = match &pgdata {
        // Charts build the value from other variables, and usually mount the default directory.
        Some(directory) if !directory.contains("$(") => std::slice::from_ref(directory),
        _ => database.directories,
    };

    let has_data = |mount: &&Mount| {
        let mut directories = directories.iter().map(Path::new);
        !mount.path.is_empty() && directories.any(|path| path.starts_with(&mount.path))
    };
    let innermost = mounts
        .iter()
        .flatten()
        .filter(has_data)
        .max_by_key(|mount| mount.path.len())?;
    Some(&innermost.name)
}
