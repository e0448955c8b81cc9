//! Belay and kubectl accept the same kubeconfigs, and Belay prints no credential.

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use anyhow::{Context as _, ensure};
use belay_e2e::world::Namespace;
use k8s_openapi::ByteString;
use serde_json::{Value, json};

use crate::support::test_with_belay;

/// Part of every invalid credential.
const PLANTED: &str = "pl4nted";
const EXEC_VERSION: &str = "client.authentication.k8s.io/v1";
/// Counts its runs, and prints `$OUTPUT`.
const PLUGIN: &str = "#!/bin/sh\necho >> \"$0.runs\"\nprintf %s \"$OUTPUT\"\nexit \"$1\"\n";

/// Success, or a part of Belay's error.
type Expected = Result<(), &'static str>;

/// Valid credentials, which are also in the files `ca`, `cert`, `key` and `token`.
struct Access {
    server: String,
    ca: String,
    cert: String,
    key: String,
    token: String,
}

fn base64(text: &str) -> Value {
    json!(ByteString(text.into()))
}

fn plugin(output: &str, exit_code: &str) -> Value {
    json!({"exec": {
        "apiVersion": EXEC_VERSION, "command": "./plugin", "args": [exit_code, format!("--client-secret={PLANTED}")],
        "env": [{"name": "OUTPUT", "value": output}, {"name": "AWS_SECRET_ACCESS_KEY", "value": PLANTED}],
        "interactiveMode": "IfAvailable", "installHint": "ask the platform team",
    }})
}

fn issuing(status: &Value) -> Value {
    plugin(
        &json!({"apiVersion": EXEC_VERSION, "kind": "ExecCredential", "status": status})
            .to_string(),
        "0",
    )
}

fn with(mut object: Value, path: &[&str], value: impl Into<Value>) -> Value {
    *path
        .iter()
        .fold(&mut object, |parent, key| &mut parent[*key]) = value.into();
    object
}

impl Access {
    async fn create(ns: &Namespace, dir: &Path) -> anyhow::Result<Self> {
        let admin: Value = serde_json::from_slice(&std::fs::read(ns.cluster().kubeconfig())?)?;
        let read = |field: &str| {
            anyhow::Ok(std::fs::read_to_string(
                admin["users"][0]["user"][field]
                    .as_str()
                    .context("no such file")?,
            )?)
        };
        let account = format!("--serviceaccount={}:reader", ns.name());
        ns.kubectl(["create", "serviceaccount", "reader"])
            .ok()
            .await?;
        ns.kubectl([
            "create",
            "clusterrolebinding",
            ns.name(),
            "--clusterrole=cluster-admin",
            &account,
        ])
        .ok()
        .await?;
        let access = Self {
            server: ns.cluster().control_plane().server().to_string(),
            ca: std::fs::read_to_string(ns.cluster().control_plane().ca_file())?,
            cert: read("client-certificate")?,
            key: read("client-key")?,
            token: ns
                .kubectl(["create", "token", "reader"])
                .ok()
                .await?
                .trim()
                .to_owned(),
        };
        std::fs::create_dir_all(dir)?;
        let Self {
            ca,
            cert,
            key,
            token,
            ..
        } = &access;
        for (name, text) in [
            ("ca", &**ca),
            ("cert", cert),
            ("key", key),
            ("token", token),
            ("plugin", PLUGIN),
        ] {
            std::fs::write(dir.join(name), format!("{text}\n"))?;
        }
        std::fs::set_permissions(dir.join("plugin"), std::fs::Permissions::from_mode(0o700))?;
        Ok(access)
    }

    fn users(&self) -> Vec<(&'static str, Value, Expected)> {
        let Self {
            cert, key, token, ..
        } = self;
        let with_key =
            |data: Value| json!({"client-certificate-data": base64(cert), "client-key-data": data});
        let (valid, denied) = (
            || issuing(&json!({"token": token})),
            Err("authentication to the API server failed"),
        );
        let wrapped = base64(key).as_str().unwrap_or_default().replace('L', "\nL");
        let gcp = json!({"name": "gcp", "config": {"cmd-path": "false", "cmd-args": PLANTED, "token-key": "{.a}"}});
        let raw = json!({"name": "gcp", "config": {"cmd-path": "echo", "cmd-args": PLANTED}});
        let oidc =
            json!({"name": "oidc", "config": {"refresh-token": PLANTED, "client-secret": PLANTED}});
        vec![
            (
                "certificate files",
                json!({"client-certificate": "cert", "client-key": "key"}),
                Ok(()),
            ),
            ("certificate data", with_key(base64(key)), Ok(())),
            ("wrapped base64", with_key(wrapped.into()), Ok(())),
            (
                "key on one line",
                with_key(base64(&format!("-----BEGIN PRIVATE KEY----- {PLANTED}"))),
                Err("PEM format"),
            ),
            (
                "no key",
                json!({"client-certificate": "cert"}),
                Err("client key"),
            ),
            (
                "empty fields",
                json!({"token": token, "tokenFile": "", "client-key": "", "as": ""}),
                Ok(()),
            ),
            ("wrong token", json!({"token": PLANTED}), denied),
            (
                "wrapped token",
                json!({"token": format!("{PLANTED}\n{PLANTED}")}),
                Err("line break"),
            ),
            ("token file", json!({"tokenFile": "token"}), Ok(())),
            (
                "missing token file",
                json!({"tokenFile": "absent"}),
                Err("cannot read the token file"),
            ),
            (
                "token and missing file",
                json!({"token": token, "tokenFile": "absent"}),
                Ok(()),
            ),
            (
                "old token and file",
                json!({"token": PLANTED, "tokenFile": "token"}),
                Ok(()),
            ),
            (
                "password",
                json!({"username": "me", "password": PLANTED}),
                Err("--context"),
            ),
            (
                "impersonation",
                json!({"token": token, "as": "me", "as-groups": ["system:masters"]}),
                Ok(()),
            ),
            (
                "impersonation without permission",
                json!({"token": token, "as": "me"}),
                Err("forbidden"),
            ),
            ("plugin token", valid(), Ok(())),
            (
                "plugin certificate",
                issuing(&json!({"clientCertificateData": cert, "clientKeyData": key})),
                Ok(()),
            ),
            (
                "plugin with a wrong token",
                issuing(&json!({"token": PLANTED})),
                denied,
            ),
            (
                "plugin without credentials",
                issuing(&json!({})),
                Err("neither a token"),
            ),
            (
                "failing plugin",
                plugin(PLANTED, "3"),
                Err("plugin failed (exit status: 3)"),
            ),
            (
                "plugin with a bare token",
                plugin(PLANTED, "0"),
                Err("valid ExecCredential"),
            ),
            (
                "missing plugin",
                with(valid(), &["exec", "command"], "./absent"),
                Err("ask the platform team"),
            ),
            (
                "interactive plugin",
                with(valid(), &["exec", "interactiveMode"], "Always"),
                Err("not a terminal"),
            ),
            (
                "token and failing plugin",
                with(plugin("", "3"), &["token"], &**token),
                Ok(()),
            ),
            (
                "failing provider",
                json!({"auth-provider": gcp}),
                Err("auth-provider failed"),
            ),
            (
                "provider that prints a line",
                json!({"auth-provider": raw}),
                Err("needs token-key"),
            ),
            (
                "OIDC without a token",
                json!({"auth-provider": oidc}),
                Err("run any kubectl command"),
            ),
            (
                "user of the wrong type",
                json!(PLANTED),
                Err("users[0].user"),
            ),
        ]
    }

    fn clusters(&self) -> Vec<(&'static str, Value, Expected)> {
        let server = format!("https://{}", self.server);
        vec![
            (
                "CA data",
                json!({"server": server, "certificate-authority-data": base64(&self.ca)}),
                Ok(()),
            ),
            (
                "trailing slash",
                json!({"server": format!("{server}/"), "certificate-authority": "ca"}),
                Ok(()),
            ),
            (
                "insecure",
                json!({"server": server, "insecure-skip-tls-verify": true, "certificate-authority": ""}),
                Ok(()),
            ),
            (
                "wrong CA",
                json!({"server": server, "certificate-authority": "cert"}),
                Err("certificate"),
            ),
            (
                "missing CA",
                json!({"server": server, "certificate-authority": "absent"}),
                Err("absent"),
            ),
            (
                "wrong name",
                json!({"server": server, "certificate-authority": "ca", "tls-server-name": "other"}),
                Err("other"),
            ),
            (
                "no scheme",
                json!({"server": self.server, "certificate-authority": "ca"}),
                Err("HTTPS"),
            ),
        ]
    }

    fn kubeconfig(&self, cluster: Option<Value>, user: Option<Value>) -> String {
        let cluster = cluster.unwrap_or_else(
            || json!({"server": format!("https://{}", self.server), "certificate-authority": "ca"}),
        );
        let config = json!({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "me"}}],
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "me", "user": user.unwrap_or_else(|| json!({"token": self.token}))}],
        });
        format!("{config:#}")
    }

    /// Returns the contents of a file that is listed before a valid kubeconfig.
    fn files(&self) -> Vec<(&'static str, Vec<u8>, Expected)> {
        let valid = self.kubeconfig(None, None);
        let utf16: Vec<u8> = format!("\u{feff}{valid}")
            .encode_utf16()
            .flat_map(u16::to_le_bytes)
            .collect();
        let mut files = vec![
            ("empty file", Vec::new(), Ok(())),
            (
                "empty current context",
                "current-context: \"\"\nclusters: null".into(),
                Ok(()),
            ),
            (
                "unknown current context",
                "current-context: gone".into(),
                Err("available contexts: test"),
            ),
            (
                "byte order mark and CRLF",
                format!("\u{feff}{}", valid.replace('\n', "\r\n")).into(),
                Ok(()),
            ),
            (
                "truncated UTF-16",
                utf16[..utf16.len() - 1].to_vec(),
                Err("not text"),
            ),
            ("UTF-16", utf16, Ok(())),
            (
                "syntax error",
                format!("users:\n- user:\n    token: {PLANTED}\n   name: [").into(),
                Err("at line 4"),
            ),
        ];
        for (name, user, expected) in self.users() {
            files.push((name, self.kubeconfig(None, Some(user)).into(), expected));
        }
        for (name, cluster, expected) in self.clusters() {
            files.push((name, self.kubeconfig(Some(cluster), None).into(), expected));
        }
        files
    }
}

#[test]
fn kubeconfig_works_as_in_kubectl_and_no_credential_is_printed() {
    test_with_belay("kubeconfigs", async |ns: &Namespace| {
        let (cluster, dir) = (
            ns.cluster(),
            ns.cluster().control_plane().work_dir().join(ns.name()),
        );
        let (access, binary) = (
            Access::create(ns, &dir).await?,
            cluster.belay_binary().await?,
        );
        std::fs::write(dir.join("valid"), access.kubeconfig(None, None))?;
        let list = std::env::join_paths(["absent", "case", "valid"].map(|name| dir.join(name)))?;
        let secrets = [PLANTED, &access.token, access.key.lines().nth(1).unwrap()];
        let mut failures = Vec::new();
        for (name, contents, expected) in access.files() {
            std::fs::write(dir.join("case"), contents)?;
            let kubectl = cluster
                .kubectl(["get", "--raw=/api/v1/nodes"])
                .env("KUBECONFIG", &list)
                .output()
                .await?;
            let belay = cluster
                .tool(
                    &binary,
                    ["snapshot", &format!("--file={}/snapshot", dir.display())],
                )
                .env("KUBECONFIG", &list);
            let belay = belay.env("BELAY_LOG", "trace").output().await?;
            let is_right = match expected {
                Ok(()) => kubectl.success() && belay.success(),
                Err(cause) => {
                    !kubectl.success() && belay.code == Some(1) && belay.text().contains(cause)
                }
            };
            if !is_right || secrets.iter().any(|secret| belay.text().contains(secret)) {
                failures.push(format!(
                    "{name}: kubectl exited with {:?}\n{belay}",
                    kubectl.code
                ));
            }
        }
        ensure!(failures.is_empty(), "{}", failures.join("\n"));
        Ok(())
    });
}

#[test]
fn plan_reads_a_piped_kubeconfig_and_runs_its_plugin_once() {
    test_with_belay("piped", async |ns: &Namespace| {
        let (cluster, dir) = (
            ns.cluster(),
            ns.cluster().control_plane().work_dir().join(ns.name()),
        );
        let access = Access::create(ns, &dir).await?;
        let server = json!({"server": format!("https://{}", access.server), "certificate-authority": dir.join("ca")});
        let user = with(
            issuing(&json!({"token": access.token})),
            &["exec", "command"],
            json!(dir.join("plugin")),
        );
        let plan = cluster.tool(
            &cluster.belay_binary().await?,
            ["plan", "--kubeconfig=/dev/stdin"],
        );
        plan.stdin(&access.kubeconfig(Some(server), Some(user)))
            .ok()
            .await?;
        ensure!(
            std::fs::read_to_string(dir.join("plugin.runs"))? == "\n",
            "the plugin ran more than once"
        );
        Ok(())
    });
}
