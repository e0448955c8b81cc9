//! Runs a server in a child process, by re-executing the current test with an environment variable set.
//!
//! Per-process limits and measurements (file descriptors, memory, CPU time) then apply only to the server.

use std::process::Stdio;

use super::*;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child as Process, Command};

/// The environment variable that is set only in the child process. It makes the test run the server.
const CHILD_ENV_VAR: &str = "WEBHOOK_SERVER_TEST_SERVES";

/// The server process. It is killed on drop.
pub(super) struct Child {
    process: Process,
    pub(super) address: SocketAddr,
    pub(super) connector: TlsConnector,
}

/// Returns whether this process is the child.
pub(super) fn is_child() -> bool {
    std::env::var_os(CHILD_ENV_VAR).is_some()
}

/// Runs in the child. Prints the server's address and CA bundle on one line for the parent, and serves until killed.
pub(super) async fn serve(server: Running) {
    let bundle = String::from_utf8(server.authority.secret.bundle_pem())
        .unwrap()
        .replace('\n', "\\n");
    println!("\nLISTENING {} {bundle}", server.address);
    server.task.await.unwrap();
}

impl Child {
    /// Runs the test with this full name in a child process, and waits until its server is listening.
    ///
    /// `shell_prefix` is empty, or is a shell command to run first, followed by `&&`, such as `ulimit -n 40 &&`.
    pub(super) async fn start(test_name: &str, shell_prefix: &str) -> Self {
        let mut process = Command::new("sh")
            .args([
                "-c",
                &format!("{shell_prefix} exec \"$0\" --exact \"$1\" --nocapture"),
            ])
            .arg(std::env::current_exe().unwrap())
            .arg(test_name)
            .env(CHILD_ENV_VAR, "1")
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .kill_on_drop(true)
            .spawn()
            .unwrap();
        let mut lines = BufReader::new(process.stdout.take().unwrap()).lines();
        loop {
            let line = lines
                .next_line()
                .await
                .unwrap()
                .expect("the child process exited before printing LISTENING");
            if let Some((_, address_and_bundle)) = line.split_once("LISTENING ") {
                let (address, bundle) = address_and_bundle.split_once(' ').unwrap();
                let connector = trusting(bundle.replace("\\n", "\n").as_bytes(), "http/1.1");
                return Self {
                    process,
                    address: address.parse().unwrap(),
                    connector,
                };
            }
        }
    }

    pub(super) fn pid(&self) -> u32 {
        self.process
            .id()
            .expect("the child process has already exited")
    }

    /// Returns a field of `/proc/PID/status` in MiB.
    pub(super) fn mebibytes(&self, field: &str) -> f64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.pid())).unwrap();
        let line = status
            .lines()
            .find(|line| line.starts_with(field))
            .expect(field);
        let kibibytes: f64 = line
            .split_whitespace()
            .nth(1)
            .expect(field)
            .parse()
            .unwrap();
        kibibytes / 1024.0
    }

    /// Connects an HTTP/1.1 client.
    pub(super) async fn client(&self) -> Client {
        client_over(
            connect(self.address, &self.connector).await.unwrap(),
            "http/1.1",
        )
        .await
    }

    /// Kills the child process and waits for it to exit.
    pub(super) async fn end(mut self) {
        self.process.kill().await.unwrap();
    }
}
