use serde_json::{Value, json};

use crate::Container;

struct Case {
    name: &'static str,
    image: &'static str,
    pgdata: Option<&'static str>,
    /// Each volume has the name of its path.
    mounts: &'static [&'static str],
    expected: &'static str,
}

const POSTGRES: Case = Case {
    name: "default directory",
    image: "postgres:17",
    pgdata: None,
    mounts: &["/tmp", "/var/lib/postgresql/data"],
    expected: "/var/lib/postgresql/data",
};

const CASES: &[Case] = &[
    POSTGRES,
    Case {
        name: "parent directory with a trailing slash",
        mounts: &["/var/lib/postgresql/"],
        expected: "/var/lib/postgresql/",
        ..POSTGRES
    },
    Case {
        name: "the innermost mount has the data",
        mounts: &["/var/lib/postgresql/data", "/var/lib/postgresql"],
        ..POSTGRES
    },
    Case {
        name: "PGDATA moves the directory",
        pgdata: Some("/srv/pg/17"),
        mounts: &["/var/lib/postgresql/data", "/srv"],
        expected: "/srv",
        ..POSTGRES
    },
    Case {
        name: "PGDATA refers to another variable",
        pgdata: Some("$(VOLUME_DIR)/data"),
        ..POSTGRES
    },
    Case {
        name: "only a socket directory",
        mounts: &["/var/run/postgresql", "/var/lib/postgres"],
        expected: "",
        ..POSTGRES
    },
    Case {
        name: "another vendor's MariaDB",
        image: "example.com/bitnami/mariadb-galera:11.4",
        mounts: &["/opt/bitnami/mariadb/tmp", "/bitnami/mariadb"],
        expected: "/bitnami/mariadb",
        ..POSTGRES
    },
    Case {
        name: "MongoDB",
        image: "mongo:8",
        mounts: &["/data"],
        expected: "/data",
        ..POSTGRES
    },
    Case {
        name: "a cache with the same directory",
        image: "redis:8",
        mounts: &["/data"],
        expected: "",
        ..POSTGRES
    },
    Case {
        name: "a database's exporter",
        image: "postgres-exporter:1",
        expected: "",
        ..POSTGRES
    },
];

#[test]
fn data_volume_is_the_mount_that_has_the_data_directory() {
    for case in CASES {
        let mounts: Vec<Value> = case
            .mounts
            .iter()
            .map(|path| json!({"name": path, "mountPath": path}))
            .collect();
        let env = [json!({"name": "PGDATA", "value": case.pgdata})];
        let object = json!({"name": "db", "image": case.image, "env": env, "volumeMounts": mounts});

        let container: Container = serde_json::from_value(object).unwrap();
        assert_eq!(container.data_volume, case.expected, "{}", case.name);

        let saved: Container = serde_json::from_value(json!(container)).unwrap();
        assert_eq!(
            saved.data_volume, case.expected,
            "{} in a snapshot",
            case.name
        );
    }
}
