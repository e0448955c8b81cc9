//! Runs a command on a pseudo-terminal, which util-linux's `script` provides.

use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio_util::task::AbortOnDropHandle;

use crate::process::{self, Process};
use crate::world::{Cluster, eventually};

/// A command on a terminal. Dropping it closes the terminal, which sends SIGHUP to the command.
pub struct Terminal {
    process: Process,
    output: Arc<Mutex<Vec<u8>>>,
    reader: AbortOnDropHandle<()>,
}

impl Terminal {
    /// Starts the program in `words[0]`, with the other words as its arguments.
    ///
    /// # Errors
    /// If the process cannot be created.
    pub async fn start(
        cluster: &Cluster,
        kubeconfig: &Path,
        columns: u16,
        words: &[&str],
    ) -> anyhow::Result<Self> {
        let quoted: Vec<String> = words
            .iter()
            .map(|word| format!("'{}'", word.replace('\'', r"'\''")))
            .collect();
        // A shell starts a background job with SIGINT ignored, which the command would inherit.
        let line = format!(
            "stty cols {columns} rows 50 && exec env --default-signal=INT {}",
            quoted.join(" ")
        );
        let mut command = process::guarded(Path::new("script"));
        command
            .args(["--quiet", "--return", "--command", &line, "/dev/null"])
            .envs([("SHELL", "/bin/sh"), ("TERM", "xterm")])
            .env("KUBECONFIG", kubeconfig)
            .env("HOME", cluster.control_plane().work_dir().join("home"))
            .env_remove("NO_COLOR")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut process = cluster.control_plane().spawner().spawn(command).await?;
        let mut pipe = process
            .stdout
            .take()
            .context("script has no standard output")?;
        let output = Arc::<Mutex<Vec<u8>>>::default();
        let sink = output.clone();
        let reader = tokio::spawn(async move {
            let mut chunk = Vec::with_capacity(4096);
            while let Ok(1..) = pipe.read_buf(&mut chunk).await {
                sink.lock().append(&mut chunk);
            }
        });
        Ok(Self {
            process,
            output,
            reader: AbortOnDropHandle::new(reader),
        })
    }

    /// Returns the output so far, including escape sequences.
    pub fn output(&self) -> String {
        String::from_utf8_lossy(&self.output.lock()).into_owned()
    }

    /// Sends keys to the terminal.
    ///
    /// # Errors
    /// If the command has exited.
    pub async fn press(&mut self, keys: &str) -> anyhow::Result<()> {
        let input = self
            .process
            .stdin
            .as_mut()
            .context("script has no standard input")?;
        Ok(input.write_all(keys.as_bytes()).await?)
    }

    /// Waits until the command has exited and all of its output is read. Returns the exit code.
    ///
    /// # Errors
    /// If the command does not exit `within` the timeout.
    pub async fn exit(&self, within: Duration) -> anyhow::Result<Option<i32>> {
        eventually("the command exits", within, async || {
            ensure!(self.reader.is_finished(), "{}", self.output());
            Ok(self.process.status().context("script is running")?.code())
        })
        .await
    }
}
