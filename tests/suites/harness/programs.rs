//! Pods that run a local program: their environment, permissions, probes and termination.

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use belay_e2e::node_agent::Program;
use belay_e2e::programs::which;
use belay_e2e::world::Namespace;
use k8s_openapi::api::core::v1::{ConfigMap, ContainerStatus, Pod};
use kube::api::{DeleteParams, Patch, PatchParams, PostParams};
use serde_json::{Value, json};

const SOON: Duration = Duration::from_secs(30);

/// Registers the shell as the image `shell`.
fn register_shell_image(ns: &Namespace) -> anyhow::Result<()> {
    let program = Program {
        path: which("sh").context("no sh")?,
        environment: vec![
            ("FROM_IMAGE".into(), "yes".into()),
            ("PATH".into(), std::env::var("PATH")?),
        ],
    };
    ns.cluster().node_agent().register_program("shell", program);
    Ok(())
}

async fn create_pod(ns: &Namespace, name: &str, spec: Value) -> anyhow::Result<()> {
    let mut pod: Pod =
        serde_json::from_value(json!({ "metadata": { "name": name }, "spec": spec }))?;
    ns.pin(pod.spec.get_or_insert_default());
    ns.api().create(&PostParams::default(), &pod).await?;
    Ok(())
}

async fn status_of(ns: &Namespace, name: &str) -> anyhow::Result<(String, ContainerStatus)> {
    let status = ns
        .api::<Pod>()
        .get(name)
        .await?
        .status
        .context("no status")?;
    let container = status
        .container_statuses
        .and_then(|all| all.into_iter().next());
    Ok((
        status.phase.unwrap_or_default(),
        container.context("no container status")?,
    ))
}

async fn wait_for_phase(
    ns: &Namespace,
    name: &str,
    wanted: &str,
) -> anyhow::Result<ContainerStatus> {
    ns.eventually(&format!("pod {name} is {wanted}"), SOON, async || {
        let (phase, container) = status_of(ns, name).await?;
        ensure!(phase == wanted, "the pod is {phase}: {:?}", container.state);
        Ok(container)
    })
    .await
}

/// Runs a pod that prints its process ID and sleeps. Returns the pod's log.
pub(crate) async fn run_a_sleeper(ns: &Namespace) -> anyhow::Result<String> {
    register_shell_image(ns)?;
    let spec = json!({ "containers": [{ "name": "c", "image": "x/shell:1", "args": ["-c", "echo $$$$; exec sleep 300"] }] });
    create_pod(ns, "sleeper", spec).await?;
    ns.eventually("the program logs its process ID", SOON, async || {
        let log = ns.cluster().pod_log(ns.name(), "sleeper")?;
        ensure!(!log.is_empty(), "the log is empty");
        Ok(log)
    })
    .await
}

#[test]
fn program_receives_env_and_volumes_from_pod_spec() {
    super::test("told", async |ns: &Namespace| {
        ns.nodes(1).await?;
        register_shell_image(ns)?;
        ns.apply("{apiVersion: v1, kind: ConfigMap, metadata: {name: settings}, data: {a.yaml: 'hello: world'}}")
            .await?;
        let script = "echo name=$POD_NAME ns=$POD_NAMESPACE image=$FROM_IMAGE two=$TWO listen=$LISTEN home=${HOME-none}; \
                      cat /etc/settings/a.yaml; exit 3";
        create_pod(
            ns,
            "told",
            json!({
                "restartPolicy": "Never",
                "volumes": [{ "name": "settings", "configMap": { "name": "settings" } }],
                "containers": [{
                    "name": "c", "image": "registry.example:5000/shell:1.2@sha256:0",
                    "command": ["/entrypoint"], "args": ["-c", script],
                    "volumeMounts": [{ "name": "settings", "mountPath": "/etc/settings" }],
                    "env": [
                        { "name": "POD_NAME", "valueFrom": { "fieldRef": { "fieldPath": "metadata.name" } } },
                        { "name": "POD_NAMESPACE", "valueFrom": { "fieldRef": { "fieldPath": "metadata.namespace" } } },
                        { "name": "TWO", "value": "$(POD_NAME)-$(POD_NAME)" },
                        { "name": "LISTEN", "value": "0.0.0.0:8099" },
                    ],
                }],
            }),
        )
        .await?;
        let container = wait_for_phase(ns, "told", "Failed").await?;
        let ended = container
            .state
            .and_then(|state| state.terminated)
            .context("not terminated")?;
        ensure!(ended.exit_code == 3, "{ended:?}");
        let address = ns
            .api::<Pod>()
            .get("told")
            .await?
            .status
            .and_then(|status| status.pod_ip);
        let listen = ns
            .cluster()
            .resolve(&address.context("no address")?, 8099)?;
        let log = ns.cluster().pod_log(ns.name(), "told")?;
        let expected = format!(
            "name=told ns={} image=yes two=told-told listen={listen} home=none\nhello: world",
            ns.name()
        );
        ensure!(log.trim() == expected, "{log}");
        Ok(())
    });
}

#[test]
fn kubectl_shows_and_follows_a_programs_log() {
    super::test("logs", async |ns: &Namespace| {
        ns.nodes(1).await?;
        register_shell_image(ns)?;
        let script = "echo one; echo two; while [ ! -e go ]; do sleep 0.05; done; echo three";
        let container = json!({ "name": "c", "image": "shell", "args": ["-c", script] });
        create_pod(
            ns,
            "writer",
            json!({ "restartPolicy": "Never", "containers": [container] }),
        )
        .await?;
        ns.eventually("kubectl logs shows the first two lines", SOON, async || {
            let log_text = ns.kubectl(["logs", "writer"]).ok().await?;
            ensure!(log_text == "one\ntwo\n", "{log_text}");
            Ok(())
        })
        .await?;
        let following = ns
            .kubectl(["logs", "--follow", "--tail=1", "writer"])
            .start()
            .await?;
        following.line("two", SOON).await?;
        let exec = ns
            .kubectl(["exec", "writer", "--", "true"])
            .output()
            .await?;
        ensure!(
            exec.text()
                .contains("a simulated node serves logs and nothing else"),
            "{exec}"
        );
        let pods_dir = ns.cluster().control_plane().work_dir().join("pods");
        let uid = ns
            .api::<Pod>()
            .get("writer")
            .await?
            .metadata
            .uid
            .context("no UID")?;
        std::fs::write(pods_dir.join(uid).join("go"), "")?;
        let exit = following.exit(SOON).await?;
        ensure!(exit.success() && exit.stdout() == "two\nthree\n", "{exit}");
        Ok(())
    });
}

#[test]
fn program_uses_its_service_account_permissions() {
    super::test("rights", async |ns: &Namespace| {
        ns.nodes(1).await?;
        let kubectl = Program {
            path: ns.cluster().programs().kubectl.clone(),
            environment: vec![("HOME".into(), "/tmp".into())],
        };
        ns.cluster()
            .node_agent()
            .register_program("kubectl", kubectl);
        ns.apply(
            "{apiVersion: rbac.authorization.k8s.io/v1, kind: Role, metadata: {name: reader},
              rules: [{apiGroups: [''], resources: [configmaps], verbs: [list]}]}\n---\n
             {apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, metadata: {name: reader},
              roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: reader},
              subjects: [{kind: ServiceAccount, name: default}]}",
        )
        .await?;
        for (name, resource, phase, expected_log) in [
            ("may", "configmaps", "Succeeded", "kube-root-ca.crt"),
            (
                "may-not",
                "secrets",
                "Failed",
                "cannot list resource \"secrets\"",
            ),
        ] {
            let args = ["get", resource, "--cache-dir=/tmp/cache"];
            let spec = json!({
                "restartPolicy": "Never",
                "volumes": [{ "name": "tmp", "emptyDir": {} }],
                "containers": [{ "name": "c", "image": "kubectl", "args": args,
                                 "volumeMounts": [{ "name": "tmp", "mountPath": "/tmp" }] }],
            });
            create_pod(ns, name, spec).await?;
            wait_for_phase(ns, name, phase).await?;
            let log = ns.cluster().pod_log(ns.name(), name)?;
            ensure!(log.contains(expected_log), "{name}: {log}");
            ensure!(
                phase == "Succeeded"
                    || log.contains(&format!("system:serviceaccount:{}:default", ns.name())),
                "{log}"
            );
        }
        Ok(())
    });
}

#[test]
fn program_follows_readiness_probe_and_restarts_when_killed() {
    super::test("probed", async |ns: &Namespace| {
        ns.nodes(1).await?;
        register_shell_image(ns)?;
        // etcd is a real server with a health endpoint, and it is always installed.
        let etcd = ns.cluster().programs().etcd.display().to_string();
        let script = format!(
            "echo pid $$$$; exec {etcd} --unsafe-no-fsync --log-level=error --data-dir=/data \
             --listen-client-urls=http://0.0.0.0:2379 --advertise-client-urls=http://0.0.0.0:2379 \
             --listen-peer-urls=http://0.0.0.0:2380 --initial-advertise-peer-urls=http://0.0.0.0:2380 \
             --initial-cluster=default=http://0.0.0.0:2380"
        );
        // The first startup probe fails, because etcd is not listening yet. The second must not wait for a full period.
        create_pod(
            ns,
            "etcd",
            json!({
                "volumes": [{ "name": "data", "emptyDir": {} }],
                "containers": [{
                    "name": "etcd", "image": "shell", "args": ["-c", script],
                    "ports": [{ "name": "client", "containerPort": 2379 }],
                    "startupProbe": { "httpGet": { "path": "/health", "port": "client" }, "periodSeconds": 3600 },
                    "readinessProbe": {
                        "httpGet": { "path": "/health", "port": "client" }, "periodSeconds": 1, "failureThreshold": 1,
                    },
                    "volumeMounts": [{ "name": "data", "mountPath": "/data" }],
                }],
            }),
        )
        .await?;
        let ensure_state = async |ready: bool, restarts: i32| {
            let (_, container) = status_of(ns, "etcd").await?;
            ensure!(
                container.restart_count == restarts,
                "{} restarts",
                container.restart_count
            );
            ensure!(
                container.ready == ready,
                "Ready: {}, {:?}",
                container.ready,
                container.state
            );
            anyhow::Ok(())
        };
        ns.eventually("etcd is Ready", SOON, async || ensure_state(true, 0).await)
            .await?;

        let log = ns.cluster().pod_log(ns.name(), "etcd")?;
        let process = log
            .lines()
            .find_map(|line| line.strip_prefix("pid "))
            .context("no process id")?
            .to_owned();
        signal("STOP", &process)?;
        ns.eventually("the stopped etcd is not Ready", SOON, async || {
            ensure_state(false, 0).await
        })
        .await?;
        signal("CONT", &process)?;
        ns.eventually("the resumed etcd is Ready again", SOON, async || {
            ensure_state(true, 0).await
        })
        .await?;

        ns.cluster().kill_pod(ns.name(), "etcd")?;
        ns.eventually("etcd has restarted and is Ready", SOON, async || {
            ensure_state(true, 1).await
        })
        .await?;
        let (_, container) = status_of(ns, "etcd").await?;
        let last = container
            .last_state
            .and_then(|last| last.terminated)
            .context("no last state")?;
        ensure!(last.exit_code == 137, "{last:?}");
        Ok(())
    });
}

fn signal(name: &str, process: &str) -> anyhow::Result<()> {
    let sent = std::process::Command::new("sh")
        .args(["-c", &format!("kill -{name} {process}")])
        .status()?;
    ensure!(sent.success(), "cannot send {name} to {process}");
    Ok(())
}

#[test]
fn failed_liveness_probe_sends_sigterm_and_restarts() {
    super::test("dead", async |ns: &Namespace| {
        ns.nodes(1).await?;
        register_shell_image(ns)?;
        let script = "trap 'echo asked; exit 0' TERM; while :; do sleep 0.05; done";
        let probe =
            json!({ "tcpSocket": { "port": 8097 }, "periodSeconds": 1, "failureThreshold": 1 });
        let container = json!({ "name": "c", "image": "shell", "args": ["-c", script], "livenessProbe": probe });
        create_pod(ns, "dead", json!({ "containers": [container] })).await?;
        let container = ns
            .eventually("the container has restarted", SOON, async || {
                let (_, container) = status_of(ns, "dead").await?;
                ensure!(container.restart_count > 0, "no restart yet");
                Ok(container)
            })
            .await?;
        let last = container
            .last_state
            .and_then(|last| last.terminated)
            .context("no last state")?;
        ensure!(
            last.message
                .clone()
                .unwrap_or_default()
                .contains("liveness probe failed"),
            "{last:?}"
        );
        ensure!(
            ns.cluster().pod_log(ns.name(), "dead")?.contains("asked"),
            "the program did not receive SIGTERM"
        );
        Ok(())
    });
}

#[test]
fn program_gets_sigterm_and_is_killed_after_grace_period() {
    super::test("stopped", async |ns: &Namespace| {
        ns.nodes(1).await?;
        register_shell_image(ns)?;
        // The first grace period is longer than any wait in this test, so that pod must be removed before it ends.
        for (name, script, grace, min_secs, exit_code) in [
            (
                "obedient",
                "trap 'echo asked; exit 0' TERM; echo up; while :; do sleep 0.05; done",
                600,
                0,
                0,
            ),
            (
                "stubborn",
                "trap 'echo asked' TERM; echo up; while :; do sleep 0.05; done",
                3,
                3,
                137,
            ),
        ] {
            let container = json!({ "name": "c", "image": "shell", "args": ["-c", script] });
            create_pod(
                ns,
                name,
                json!({ "terminationGracePeriodSeconds": grace, "containers": [container] }),
            )
            .await?;
            ns.eventually("the program has started", SOON, async || {
                ensure!(
                    ns.cluster().pod_log(ns.name(), name)?.contains("up"),
                    "the program has logged nothing yet"
                );
                Ok(())
            })
            .await?;
            // The finalizer keeps the pod's final status readable.
            let set_finalizers = async |finalizers: Value| {
                let patch = Patch::Merge(json!({ "metadata": { "finalizers": finalizers } }));
                ns.api::<Pod>()
                    .patch(name, &PatchParams::default(), &patch)
                    .await
            };
            set_finalizers(json!(["example.com/keep"])).await?;
            let deleted_at = Instant::now();
            ns.api::<Pod>()
                .delete(name, &DeleteParams::default())
                .await?;
            let terminated = ns.eventually("the program has exited", SOON, async || {
                let (_, container) = status_of(ns, name).await?;
                container
                    .state
                    .and_then(|state| state.terminated)
                    .context("the container is not terminated")
            });
            let (terminated, took) = (terminated.await?, deleted_at.elapsed());
            ensure!(terminated.exit_code == exit_code, "{name}: {terminated:?}");
            ensure!(
                took >= Duration::from_secs(min_secs),
                "{name} was killed after {took:?}"
            );
            set_finalizers(Value::Null).await?;
            ns.eventually("the pod is deleted", SOON, async || {
                ensure!(
                    ns.api::<Pod>().get_opt(name).await?.is_none(),
                    "the pod still exists"
                );
                Ok(())
            })
            .await?;
            let log = ns.cluster().pod_log(ns.name(), name)?;
            ensure!(
                log.contains("asked"),
                "{name} did not receive SIGTERM: {log}"
            );
        }
        Ok(())
    });
}

#[test]
fn pod_waits_for_config_map_and_sees_updates() {
    super::test("followed", async |ns: &Namespace| {
        ns.nodes(1).await?;
        register_shell_image(ns)?;
        let script = "while :; do cat /etc/settings/value; sleep 0.05; done";
        let spec = json!({
            "volumes": [{ "name": "settings", "configMap": { "name": "settings" } }],
            "containers": [{ "name": "c", "image": "shell", "args": ["-c", script],
                             "volumeMounts": [{ "name": "settings", "mountPath": "/etc/settings" }] }],
        });
        create_pod(ns, "follower", spec).await?;
        ns.eventually("the pod reports the missing ConfigMap", SOON, async || {
            let (phase, container) = status_of(ns, "follower").await?;
            ensure!(phase == "Pending", "the pod is {phase}");
            let waiting = container
                .state
                .and_then(|state| state.waiting)
                .context("the container is not waiting")?;
            let message = waiting.message.unwrap_or_default();
            ensure!(
                message.contains("ConfigMap settings does not exist"),
                "{message}"
            );
            Ok(())
        })
        .await?;
        ns.apply(
            "{apiVersion: v1, kind: ConfigMap, metadata: {name: settings}, data: {value: first}}",
        )
        .await?;
        let ensure_logged = async |value: &str| {
            let log = ns.cluster().pod_log(ns.name(), "follower")?;
            ensure!(
                log.contains(value),
                "the log ({} bytes) does not contain {value}",
                log.len()
            );
            anyhow::Ok(())
        };
        ns.eventually("the pod reads the first value", SOON, async || {
            ensure_logged("first").await
        })
        .await?;
        let patch = Patch::Merge(json!({ "data": { "value": "second" } }));
        ns.api::<ConfigMap>()
            .patch("settings", &PatchParams::default(), &patch)
            .await?;
        ns.eventually("the pod reads the second value", SOON, async || {
            ensure_logged("second").await
        })
        .await?;
        Ok(())
    });
}
