//! A command for `--exec` or `--until` that records its calls, and whose result the test controls.

use std::path::PathBuf;

use anyhow::ensure;
use belay_e2e::world::{Namespace, eventually};

use super::run::{RUN_WITHIN, Run};

/// The script writes this line to its standard output.
pub(super) const OUTPUT: &str = "output of the script";

/// A state that changes what the script does.
#[derive(Clone, Copy, Debug)]
pub(super) enum Mode {
    /// The script does not exit until the mode is cleared.
    Blocked,
    /// The script exits with code 1.
    Failing,
}

/// Dropping the script ends its blocked calls.
pub(super) struct Script {
    dir: PathBuf,
    pub(super) command: String,
}

impl Script {
    pub(super) fn create(ns: &Namespace) -> anyhow::Result<Self> {
        let dir = ns.cluster().control_plane().work_dir().join(ns.name());
        std::fs::create_dir(&dir)?;
        let text = format!(
            r#"cd "${{0%/*}}" || exit
            echo {OUTPUT}
            echo "$BELAY_NODE" >> calls
            while [ -e Blocked ] || [ -e "Blocked-$BELAY_NODE" ]; do sleep 0.2; done
            [ ! -e Failing ] && [ ! -e "Failing-$BELAY_NODE" ] && echo "$BELAY_NODE" >> successes"#
        );
        std::fs::write(dir.join("script"), text)?;
        Ok(Self {
            command: format!("sh '{}/script'", dir.display()),
            dir,
        })
    }

    pub(super) fn set(&self, mode: Mode) -> std::io::Result<()> {
        std::fs::write(self.dir.join(format!("{mode:?}")), "")
    }

    pub(super) fn clear(&self, mode: Mode) -> std::io::Result<()> {
        std::fs::remove_file(self.dir.join(format!("{mode:?}")))
    }

    /// Sets or clears a mode for the calls of one node.
    pub(super) fn set_for(&self, node: &str, mode: Mode, is_set: bool) -> std::io::Result<()> {
        let path = self.dir.join(format!("{mode:?}-{node}"));
        if is_set {
            std::fs::write(path, "")
        } else {
            std::fs::remove_file(path)
        }
    }

    /// Returns the `BELAY_NODE` of each call so far.
    pub(super) fn calls(&self) -> Vec<String> {
        self.lines("calls")
    }

    /// Returns the `BELAY_NODE` of each call that has succeeded.
    pub(super) fn successes(&self) -> Vec<String> {
        self.lines("successes")
    }

    fn lines(&self, file: &str) -> Vec<String> {
        std::fs::read_to_string(self.dir.join(file))
            .unwrap_or_default()
            .lines()
            .map(str::to_owned)
            .collect()
    }

    /// Waits until the script has started `count` times. Fails if the run exits first.
    pub(super) async fn wait_for_calls(&self, run: &Run, count: usize) -> anyhow::Result<()> {
        eventually(
            &format!("{count} calls of the script"),
            RUN_WITHIN,
            async || {
                ensure!(
                    self.calls().len() >= count || !run.process.is_running(),
                    "{run}"
                );
                Ok(())
            },
        )
        .await?;
        ensure!(
            self.calls().len() >= count,
            "the run exited before call {count}: {run}"
        );
        Ok(())
    }
}

impl Drop for Script {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.dir);
    }
}
