//! The view that a terminal shows during a run: the state of each node, and what the remaining pods wait for.

use std::time::Duration;

use belay_core::wording::{and_more, counted};
use belay_report::page::escape_invisible;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

use crate::event::{Event, EventKind, Wait};

/// The view must fit in a small terminal. Finished nodes scroll away above it.
const MAX_WAITS: usize = 8;
const MAX_QUEUED_NODES: usize = 4;

#[derive(Default)]
pub(crate) struct LiveView {
    /// `None` while other output can be written.
    bar: Option<ProgressBar>,
    pub(crate) nodes: Vec<String>,
    finished: usize,
    /// The number of pods that have left the current node.
    removed: usize,
}

impl LiveView {
    /// Updates the counts. Returns whether the event also gets a permanent line.
    pub(crate) fn observe(&mut self, event: &Event) -> bool {
        match event.kind {
            EventKind::Deleted => self.removed += 1,
            EventKind::NodeFinished => (self.finished, self.removed) = (self.finished + 1, 0),
            _ => {}
        }
        !matches!(event.kind, EventKind::Evicted | EventKind::Deleted)
    }

    pub(crate) fn hide(&mut self) {
        if let Some(bar) = self.bar.take() {
            bar.finish_and_clear();
        }
    }

    pub(crate) fn draw(&mut self, waits: &[Wait]) {
        let mut nodes = self.nodes.iter().skip(self.finished);
        let mut lines = vec![format!("{} of {} finished", self.finished, counted(self.nodes.len(), "node"))];
        lines.extend(nodes.next().map(|node| format!("  {node}: {} removed", counted(self.removed, "pod"))));
        lines.extend(waits.iter().take(MAX_WAITS).map(|wait| format!("    {}", escape_invisible(&wait.to_string()))));
        lines.extend((waits.len() > MAX_WAITS).then(|| format!("    {}", and_more(waits.len() - MAX_WAITS))));
        lines.extend(nodes.by_ref().take(MAX_QUEUED_NODES).map(|node| format!("  {node}: queued")));
        lines.extend((nodes.len() > 0).then(|| format!("  {}", and_more(nodes.len()))));
        let bar = self.bar.get_or_insert_with(|| {
            let bar = ProgressBar::with_draw_target(None, ProgressDrawTarget::stdout())
                .with_style(ProgressStyle::default_spinner());
            bar.enable_steady_tick(Duration::from_millis(200));
            bar
        });
        bar.set_message(lines.join("\n"));
    }
}
