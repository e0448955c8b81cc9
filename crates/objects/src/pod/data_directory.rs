//! Finds the volume that has the data directory of PostgreSQL, MySQL, MariaDB or MongoDB.

#[cfg(test)]
mod tests;

use std::path::Path;

use serde::Deserialize;

use crate::or_default;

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
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Mount {
    #[serde(default, deserialize_with = "or_default")]
    name: String,
    #[serde(default, deserialize_with = "or_default")]
    mount_path: String,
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
        !mount.mount_path.is_empty() && directories.any(|path| path.starts_with(&mount.mount_path))
    };
    let innermost = mounts
        .iter()
        .flatten()
        .filter(has_data)
        .max_by_key(|mount| mount.mount_path.len())?;
    Some(&innermost.name)
}
