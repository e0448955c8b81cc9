//! The CLI as a kubectl plugin, its terminal and piped output, and its exit codes.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use belay_e2e::tools::{Exit, Tool};
use belay_e2e::world::Namespace;
use serde_json::{Value, json};

use crate::busy_support::worker;
use crate::support::{SOON, test_with_belay};

/// The binary, installed under the names that kubectl searches for.
struct Plugin<'a> {
    ns: &'a Namespace,
    dir: PathBuf,
    path: OsString,
}

impl<'a> Plugin<'a> {
    async fn install(ns: &'a Namespace) -> anyhow::Result<Self> {
        let dir = ns
            .cluster()
            .control_plane()
            .work_dir()
            .join(format!("plugin-{}", ns.name()));
        std::fs::create_dir_all(&dir)?;
        let binary = ns.cluster().belay().await?.program().await?;
        for name in ["kubectl-belay", "kubectl_complete-belay"] {
            std::os::unix::fs::symlink(&binary, dir.join(name))?;
        }
        let path = std::env::join_paths(
            std::iter::once(dir.clone()).chain([PathBuf::from("/usr/bin"), "/bin".into()]),
        )?;
        Ok(Self { ns, dir, path })
    }

    async fn run(&self, args: &[&str]) -> anyhow::Result<Exit> {
        self.ns
            .cluster()
            .kubectl(args)
            .env("PATH", &self.path)
            .output()
            .await
    }

    /// Writes a kubeconfig with a context `here` for the test's namespace. The current context is a different one.
    fn kubeconfig(&self) -> anyhow::Result<String> {
        let text = std::fs::read_to_string(self.ns.cluster().kubeconfig())?;
        let mut config: Value = serde_json::from_str(&text)?;
        let mut context = config["contexts"][0].clone();
        context["name"] = json!("here");
        context["context"]["namespace"] = json!(self.ns.name());
        config["contexts"] = json!([context]);
        config["current-context"] = json!("elsewhere");
        let file = self.dir.join("kubeconfig");
        std::fs::write(&file, config.to_string())?;
        file.to_str()
            .map(str::to_owned)
            .context("the work directory's path is not UTF-8")
    }
}

async fn create_ready_pod(ns: &Namespace) -> anyhow::Result<()> {
    ns.nodes(1).await?;
    ns.pod(json!({ "metadata": { "name": "other" } })).await?;
    ns.ready("other", SOON).await.map(drop)
}

#[test]
fn kubectl_plugin_accepts_kubectl_flags() {
    test_with_belay("plugin", async |ns: &Namespace| {
        create_ready_pod(ns).await?;
        let plugin = Plugin::install(ns).await?;
        let (ns_name, kubeconfig) = (ns.name(), plugin.kubeconfig()?);
        let qualified_name = format!("{ns_name}/other");
        let spellings: [&[&str]; 5] = [
            &["pod", "other", "-n", ns_name],
            &["pods/other", "--namespace", ns_name],
            &["-n", ns_name, "po", "other", "-o", "text"],
            &["pod", &qualified_name],
            &[
                "pod/other",
                "--kubeconfig",
                &kubeconfig,
                "--context",
                "here",
            ],
        ];
        for spelling in spellings {
            let exit = plugin
                .run(&[&["belay", "explain"], spelling].concat())
                .await?;
            ensure!(
                exit.success()
                    && exit
                        .stdout()
                        .starts_with(&format!("Pod {ns_name}/other on ")),
                "{exit}"
            );
        }

        let table: [(&[&str], i32, &str); 5] = [
            (
                &["pod/other", "--kubeconfig", &kubeconfig],
                1,
                "the current context of the kubeconfig",
            ),
            (
                &["pod/other", "--context", "nowhere"],
                1,
                "has no context \"nowhere\"; available contexts: belay",
            ),
            (
                &["pod/nobody", "-n", ns_name],
                1,
                "kubectl belay: cannot read the pod",
            ),
            (
                &["pod/other", "-n", ns_name, "--as", "nobody"],
                1,
                "cannot list resource \"configmaps\"",
            ),
            (&["pod"], 2, "missing pod name"),
        ];
        for (args, code, message) in table {
            let exit = plugin.run(&[&["belay", "explain"], args].concat()).await?;
            ensure!(
                exit.code == Some(code) && exit.text().contains(message),
                "expected {code} and {message:?}: {exit}"
            );
        }

        let help = plugin.run(&["belay", "explain", "--help"]).await?;
        ensure!(
            help.success() && help.stdout().contains("Usage: kubectl belay explain"),
            "{help}"
        );
        let candidates = plugin.run(&["__complete", "belay", "explain", ""]).await?;
        let lines: Vec<_> = candidates.stdout().lines().map(str::to_owned).collect();
        ensure!(
            ["pod", "node", "workload", ":4"]
                .iter()
                .all(|word| lines.iter().any(|line| line == word)),
            "{candidates}"
        );
        Ok(())
    });
}

#[test]
fn explain_is_wrapped_and_colored_only_on_a_terminal() {
    test_with_belay("terminal", async |ns: &Namespace| {
        ns.nodes(1).await?;
        worker(ns, "worker", "patient", "working").await?;
        ns.ready("worker", SOON).await?;
        let binary = ns.cluster().belay().await?.program().await?;
        let command = format!("'{}' explain pod worker -n {}", binary.display(), ns.name());
        let on_terminal = async |environment: &str| -> anyhow::Result<String> {
            // `script` runs the command in a pseudo-terminal.
            let line = format!("stty cols 80 && {environment} {command}");
            let spawner = ns.cluster().control_plane().spawner().clone();
            let tool = Tool::new(spawner, Path::new("script"), ["-qec", &line, "/dev/null"]);
            tool.env("TERM", "xterm")
                .env("KUBECONFIG", ns.cluster().kubeconfig())
                .ok()
                .await
        };
        let colored = on_terminal("").await?;
        ensure!(
            colored.contains("\u{1b}[1mEviction clients:"),
            "{colored:?}"
        );
        let plain = on_terminal("NO_COLOR=1").await?;
        ensure!(!plain.contains('\u{1b}'), "{plain:?}");
        for line in plain.lines() {
            ensure!(
                line.chars().count() <= 80,
                "{} columns: {line}",
                line.chars().count()
            );
        }
        let piped = ns
            .cluster()
            .belay()
            .await?
            .run(["explain", "pod", "worker", "-n", ns.name()])
            .await?
            .ok()
            .await?;
        ensure!(!piped.contains('\u{1b}'), "{piped:?}");
        let row = piped
            .lines()
            .find(|line| line.contains("kubectl drain"))
            .context("no row for kubectl drain")?;
        ensure!(row.chars().count() > 80, "piped output was wrapped: {row}");
        Ok(())
    });
}

#[test]
fn commands_exit_with_their_documented_codes() {
    test_with_belay("codes", async |ns: &Namespace| {
        create_ready_pod(ns).await?;
        let belay = ns.cluster().belay().await?;
        let work_dir = ns.cluster().control_plane().work_dir();
        let file = |name: &str, text: &str| -> anyhow::Result<String> {
            let file = work_dir.join(name);
            std::fs::write(&file, text)?;
            file.to_str()
                .map(str::to_owned)
                .context("the work directory's path is not UTF-8")
        };
        let required_settings = "certs: {secretName: ca, dnsNames: [b]}\nwebhookConfigurations: {validating: b, mutating: b}\n";
        let good = file("good.yaml", required_settings)?;
        let wrong = file(
            "wrong.yaml",
            &format!("{required_settings}writesPerSecond: 0"),
        )?;
        let ns_name = ns.name();
        let table: [(&[&str], i32, &str); 14] = [
            (&["explain", "pod", "other", "-n", ns_name], 0, "Pod "),
            (
                &["explain", "pod", "other", "-n", ns_name, "-o", "json"],
                0,
                "\"removers\"",
            ),
            (&["explain", "pod", "nobody", "-n", ns_name], 1, "not found"),
            (&["explain", "node", "nobody"], 1, "node nobody not found"),
            (&["explain", "daemonset", "web"], 2, "deployment"),
            (&["check-config", &good], 0, "good.yaml: valid"),
            (&["check-config", &good, "-o", "json"], 0, "\"good\": true"),
            (
                &["check-config", &wrong],
                1,
                "wrong.yaml: writesPerSecond: must be 1 or more",
            ),
            (
                &["check-config", &wrong, "-o", "json"],
                1,
                "\"key\": \"writesPerSecond\"",
            ),
            (&["cleanup", "--dry-run"], 0, "nothing was changed"),
            (
                &["cleanup", "--dry-run", "-o", "json"],
                0,
                "\"dryRun\": true",
            ),
            (&["crds"], 0, "kind: CustomResourceDefinition"),
            (&["completions", "bash"], 0, "complete "),
            (&["explain-everything"], 2, "unrecognized subcommand"),
        ];
        for (args, code, message) in table {
            let exit = belay.run(args.iter().copied()).await?.output().await?;
            ensure!(
                exit.code == Some(code) && exit.text().contains(message),
                "expected {code} and {message:?}: {exit}"
            );
            ensure!(
                code == 0 || !exit.lines.iter().all(|line| !line.stderr),
                "the error is not on standard error: {exit}"
            );
        }
        Ok(())
    });
}
