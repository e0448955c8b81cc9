//! The workloads that refer to the Service of a workload that goes down.

use super::*;

fn with_variable(name: &str, value: &str) -> Value {
    json!({"containers": [{"name": "main", "env": [{"name": name, "value": value}]}]})
}

/// Returns a single database, a connection pool and an API. `secret` surrounds each host name.
fn chain(secret: &str) -> Dump {
    let client = |dump: Dump, name: &str, pod: &Value| {
        let dump = dump
            .deployment_with(name, &[1, 2], &json!({"spec": pod}))
            .service(name);
        let dump = ["Deployment", "ReplicaSet"]
            .iter()
            .fold(dump, |dump, kind| {
                dump.edit(kind, name, &with_pod(json!({}), pod))
            });
        dump.budget(name, name, &json!({"maxUnavailable": 1}))
    };
    let dump = Dump::new()
        .stateful_set(
            "db",
            &[3],
            &json!({"spec": with_variable("PEER", "db-0.db")}),
        )
        .service("db");
    let dump = client(
        dump,
        "pool",
        &with_variable("DB_HOST", &format!("{secret} db {secret}")),
    );
    let dump = client(
        dump,
        "api",
        &json!({"containers": [{"name": "main", "args": [secret, "--dsn=postgres://pool.apps/x"]}]}),
    );
    client(dump, "other", &with_variable("DB_HOST", "db.staging"))
}

#[test]
fn outage_names_its_clients_and_theirs() {
    let (pool, api) = ("Deployment/apps/pool", "Deployment/apps/api");
    for input in ["dump.json", "snapshot.json"] {
        let check = check_files(&chain(""), &[], &format!("--from {input}"));
        assert_eq!(
            check.finding("db")["dependents"],
            json!([pool, api]),
            "{check:?}"
        );
    }
    let added = apply(
        &chain(""),
        &[with_pod(
            deployment("web", 1),
            &with_variable("API", "http://api"),
        )],
        "",
    );
    assert_eq!(
        added.finding("db")["dependents"],
        json!([pool, api, "Deployment/apps/web"])
    );
}

#[test]
fn no_environment_value_reaches_a_snapshot_or_an_output() {
    const MARKER: &str = "zq7";
    const JOINTS: [&str; 12] = [
        "",
        ".",
        ":80",
        "://",
        "@",
        "/",
        ",",
        " ",
        "=",
        ".apps.svc",
        "-0.db.apps.svc",
        " --host ",
    ];
    let commands = ["text", "wide", "json", "html", "markdown", "github"]
        .map(|format| format!("forecast -o {format}"));
    let commands = commands.iter().map(String::as_str).chain([
        "snapshot",
        "snapshot --anonymise",
        "plan -o json",
    ]);
    // Every sequence of three joints is one value, and the marker is in each of its positions.
    let sequences =
        (0..JOINTS.len().pow(3)).map(|number| [1, 12, 144].map(|unit| JOINTS[number / unit % 12]));
    let values: Vec<String> = sequences
        .map(|joints| format!("{MARKER}{}", joints.join(MARKER)))
        .collect();
    let [plain, secret] = ["", &values.join(" ")].map(|text| {
        let directory = TempDir::new();
        let path = directory.write("dump.json", &chain(text).to_json());
        let run = |line: &str| {
            let output = Command::new(belay_binary().unwrap())
                .args(line.split(' '))
                .arg("--from")
                .arg(&path)
                .output()
                .unwrap();
            assert!(output.status.success(), "{line}: {output:?}");
            String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
        };
        commands.clone().map(run).collect::<Vec<_>>()
    });
    for ((plain, secret), command) in plain.iter().zip(&secret).zip(commands) {
        assert!(!secret.contains(MARKER), "{command}: {secret}");
        assert_eq!(
            plain.contains("ependents"),
            command.starts_with("forecast"),
            "{command}: {plain}"
        );
    }
}
