//! The workloads that refer to the Service of a workload that goes down.

use super::*;

fn with_variable(name: &str, value: &str) -> Value {
    json!({"containers": [{"name": "main", "env": [{"name": name, "value": value}]}]})
}

/// Adds a Deployment that remains available. `pod` is merged into the spec of its template and its pods.
fn client(dump: Dump, name: &str, pod: &Value) -> Dump {
    let dump = dump
        .deployment_with(name, &[1, 2], &json!({"spec": pod}))
        .service(name);
    let dump = ["Deployment", "ReplicaSet"]
        .iter()
        .fold(dump, |dump, kind| {
            dump.edit(kind, name, &with_pod(json!({}), pod))
        });
    dump.budget(name, name, &json!({"maxUnavailable": 1}))
}

fn database() -> Dump {
    Dump::new()
        .stateful_set("db", &[3], &json!({}))
        .service("db")
}

/// Returns a pod spec with the container of the dump's workloads, into which `fields` are merged.
fn with_container(fields: &Value) -> Value {
    let container = &controller("web", 1)["spec"]["template"]["spec"]["containers"][0];
    json!({"containers": [with(container.clone(), fields)]})
}

fn with_env_from(name: &str) -> Value {
    with_container(&json!({"envFrom": [{"configMapRef": {"name": name}}]}))
}

fn with_key(variable: &str, key: &str) -> Value {
    let source = json!({"configMapKeyRef": {"name": "settings", "key": key}});
    with_container(&json!({"env": [{"name": variable, "valueFrom": source}]}))
}

fn with_volume(source: Value) -> Value {
    json!({"volumes": [with(source, &json!({"name": "settings"}))]})
}

/// Returns the ConfigMap `settings`, without a namespace.
fn settings() -> Value {
    let data = json!({"DB_HOST": "db", "primary": "db", "app.yaml": "store:\n  host: db\n", "log.yaml": "level: info\n"});
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "settings"}, "data": data})
}

/// Returns a single database, a connection pool, an API and a worker. `secret` surrounds each host name.
fn chain(secret: &str) -> Dump {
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
    let data = json!({"API_HOST": format!("{secret} api {secret}"), "app.conf": format!("{secret}\n{secret}\n")});
    let dump = dump.object("v1", "ConfigMap", "worker", &json!({"data": data}));
    let dump = client(dump, "worker", &with_env_from("worker"));
    client(dump, "other", &with_variable("DB_HOST", "db.staging"))
}

#[test]
fn outage_names_its_clients_and_theirs() {
    let [pool, api, web, worker] =
        ["pool", "api", "web", "worker"].map(|name| format!("Deployment/apps/{name}"));
    for input in ["dump.json", "snapshot.json"] {
        let check = check_files(&chain(""), &[], &format!("--from {input}"));
        assert_eq!(
            check.finding("db")["dependents"],
            json!([pool, api, worker]),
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
        json!([pool, api, web, worker])
    );
}

#[test]
fn pod_depends_on_the_addresses_in_the_keys_that_it_uses() {
    struct Case {
        pod: Value,
        is_dependent: bool,
    }
    let dependent = |pod| Case {
        pod,
        is_dependent: true,
    };
    let independent = |pod| Case {
        pod,
        is_dependent: false,
    };
    let mount = |key: &str| json!({"configMap": {"name": "settings", "items": [{"key": key, "path": "file"}]}});
    let table = [
        dependent(with_env_from("settings")),
        dependent(with_key("STORE", "DB_HOST")),
        dependent(with_key("PGHOST", "primary")),
        dependent(with_volume(json!({"configMap": {"name": "settings"}}))),
        dependent(with_volume(mount("app.yaml"))),
        dependent(with_volume(
            json!({"projected": {"sources": [mount("app.yaml")]}}),
        )),
        independent(with_env_from("absent")),
        independent(with_key("PGDATABASE", "primary")),
        independent(with_key("NO_PROXY", "DB_HOST")),
        independent(with_volume(mount("log.yaml"))),
    ];

    for Case { pod, is_dependent } in table {
        let web = with_pod(deployment("web", 2), &pod);
        let running = || client(database(), "web", &pod);
        let stored = |dump: Dump| dump.object("v1", "ConfigMap", "settings", &settings());
        let manifests = [settings(), web.clone()];
        let on_dump = |dump: &Dump, manifest: &Value| {
            let files = [("input", &*manifest.to_string())];
            check_files(dump, &files, "--from dump.json -f input -n apps")
        };

        let unchanged = apply(&running(), &manifests, "");
        assert_eq!(unchanged.counts(), [0, 0, 1, 0], "{pod}");
        let checks = [
            (
                "dump",
                check_files(&stored(running()), &[], "--from dump.json"),
            ),
            ("snapshot of the dump", check(&stored(running()), &[], "")),
            ("new workload", apply(&database(), &manifests, "")),
            ("unchanged workload", unchanged),
            (
                "only the workload is new",
                on_dump(&stored(database()), &web),
            ),
            (
                "only the ConfigMap is new",
                on_dump(&running(), &settings()),
            ),
        ];
        let expected = json!(is_dependent.then_some(["Deployment/apps/web"]));
        for (input, check) in checks {
            let finding = check.finding("db");
            assert_eq!(finding["reason"], "NoReplicaLeft", "{input}: {check:?}");
            assert_eq!(finding["dependents"], expected, "{input}: {pod}");
        }
    }
}

#[test]
fn config_map_of_another_namespace_is_not_used() {
    let elsewhere = with(settings(), &json!({"metadata": {"namespace": "staging"}}));
    let web = with_pod(deployment("web", 2), &with_env_from("settings"));
    let check = apply(&database(), &[elsewhere, web], "");
    assert_eq!(check.finding("db")["reason"], "NoReplicaLeft");
    assert_eq!(check.finding("db")["dependents"], Value::Null);
}

#[test]
fn malformed_config_map_or_reference_does_not_fail_a_check() {
    let placeholder = json!({"{ NAME }": null});
    let pods = [
        with_container(&json!({"envFrom": {}})),
        with_container(&json!({"envFrom": [{"configMapRef": {"name": placeholder}}]})),
        with_container(&json!({"env": [{"name": "A", "valueFrom": "settings"}]})),
        with_volume(json!({"configMap": "settings"})),
        with_volume(json!({"projected": {"sources": {"configMap": {}}}})),
    ];
    let nested = with(settings(), &json!({"data": {"DB_HOST": ["db"]}}));
    let dump = database().object("v1", "ConfigMap", "settings", &nested);

    for pod in pods {
        let web = with_pod(deployment("web", 2), &pod);
        let check = apply(
            &dump,
            &[nested.clone(), web, budget("web", "maxUnavailable", 1)],
            "",
        );
        assert_eq!(check.code, 0, "{pod}: {check:?}");
    }
}

#[test]
fn value_of_a_wrong_type_does_not_hide_the_other_addresses() {
    let sloppy = with(settings(), &json!({"data": {"PORT": 5432, "HOSTS": ["a"]}}));
    let dump = client(database(), "web", &with_env_from("settings")).object(
        "v1",
        "ConfigMap",
        "settings",
        &sloppy,
    );
    assert_eq!(
        check(&dump, &[], "").finding("db")["dependents"],
        json!(["Deployment/apps/web"])
    );
}

#[test]
fn label_can_be_named_like_a_reference_to_a_config_map() {
    let selector = json!({"spec": {"selector": {"matchLabels": {"configMap": "settings"}}}});
    let selects_nothing = with(budget("web", "maxUnavailable", 0), &selector);
    let check = apply(&cluster(), &[deployment("web", 2), selects_nothing], "");
    assert_ne!(check.finding("web")["reason"], "BudgetAllowsNone");
}

#[test]
fn forecast_states_which_sources_it_did_not_read() {
    struct Case {
        dump: Dump,
        config_maps: &'static str,
        sentence: &'static str,
    }
    let table = [
        Case {
            dump: client(database(), "web", &with_env_from("settings")),
            config_maps: "ConfigMaps",
            sentence: "ConfigMaps, Secrets and code were not read",
        },
        Case {
            dump: chain(""),
            config_maps: "OtherConfigMaps",
            sentence: "ConfigMaps outside the input, Secrets and code were not read",
        },
    ];
    for Case {
        dump,
        config_maps,
        sentence,
    } in table
    {
        let sources = &check(&dump, &[], "").json["unreadAddressSources"];
        assert_eq!(*sources, json!([config_maps, "Secrets", "Code"]));
        for format in ["text", "html"] {
            let output = dump
                .run(&belay_binary().unwrap(), &format!("-o {format}"))
                .unwrap();
            let words: Vec<&str> = output.split_whitespace().collect();
            assert!(words.join(" ").contains(sentence), "{output}");
        }
    }
}

#[test]
fn blocker_has_dependents_only_if_its_fix_accepts_downtime() {
    struct Case {
        dump: Dump,
        fix: &'static str,
        dependents: Value,
    }
    let recreate = json!({"spec": {"strategy": {"type": "Recreate"}}});
    let table = [
        Case {
            dump: Dump::new()
                .deployment("app", &[3])
                .edit("Deployment", "app", &recreate),
            fix: "accepts downtime",
            dependents: json!(["Deployment/apps/web"]),
        },
        Case {
            dump: Dump::new().deployment("app", &[3]),
            fix: "belay.dev/handover=Auto",
            dependents: Value::Null,
        },
        Case {
            dump: Dump::new().deployment("app", &[2, 3]),
            fix: "patch pdb",
            dependents: Value::Null,
        },
    ];
    for Case {
        dump,
        fix,
        dependents,
    } in table
    {
        let dump = dump
            .service("app")
            .budget("app", "app", &json!({"maxUnavailable": 0}));
        let check = check(
            &client(dump, "web", &with_variable("URL", "http://app")),
            &[],
            "",
        );
        let finding = check.finding("app");
        assert_eq!(finding["reason"], "BudgetAllowsNone");
        assert!(finding["fix"].as_str().unwrap().contains(fix), "{finding}");
        assert_eq!(finding["dependents"], dependents, "{finding}");
    }
}

#[test]
fn no_value_of_a_variable_or_a_config_map_reaches_a_snapshot_or_an_output() {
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
        "forecast -f worker.json -n apps -o json",
        "forecast -f worker.json -n apps -o html",
        "snapshot",
        "snapshot --anonymize",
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
        let config_map = with(
            settings(),
            &json!({"metadata": {"name": "worker"}, "data": {"URL": text}}),
        );
        directory.write("worker.json", &config_map.to_string());
        let run = |line: &str| {
            let output = Command::new(belay_binary().unwrap())
                .current_dir(path.parent().unwrap())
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
