//! Writes a run's events to standard output.

use std::cell::{Cell, RefCell};
use std::collections::{HashMap, HashSet};
use std::io::Write as _;

use belay_cluster::clock::Clock;
use belay_report::page::{HumanReadable, Page, escape_invisible};
use jiff::Timestamp;
use serde::Serialize;
use serde_json::Value;

use crate::event::{Event, EventKind, Wait};
use crate::live_view::LiveView;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// One JSON object per event.
    Json,
    /// One line of text per event.
    Lines,
    /// A view that is redrawn.
    Live,
}

/// A pod, and the message of its wait.
type WaitKey = (Option<String>, String);

/// The writer of a run's output. Concurrent nodes share it.
pub struct Reporter {
    format: Format,
    new_page: Box<dyn Fn() -> Page>,
    view: RefCell<LiveView>,
    /// The user's command can use the terminal, so the view is not drawn.
    is_terminal_lent: Cell<bool>,
    /// The waits of each node that were already reported.
    waits: RefCell<HashMap<String, HashSet<WaitKey>>>,
}

#[derive(Serialize)]
struct Line<'a> {
    time: Timestamp,
    #[serde(flatten)]
    event: &'a Event,
    #[serde(flatten)]
    fields: Option<&'a Value>,
}

impl Reporter {
    pub fn new(format: Format, new_page: impl Fn() -> Page + 'static) -> Self {
        Self {
            format,
            new_page: Box::new(new_page),
            view: RefCell::default(),
            is_terminal_lent: Cell::new(false),
            waits: RefCell::default(),
        }
    }

    pub(crate) fn set_nodes(&self, nodes: &[String]) {
        self.view.replace(LiveView::new(nodes.to_vec()));
    }

    /// Hides the view until `work` has finished.
    pub(crate) async fn lend_terminal<T>(&self, work: impl Future<Output = T>) -> T {
        self.view.borrow_mut().hide();
        self.is_terminal_lent.set(true);
        let result = work.await;
        self.is_terminal_lent.set(false);
        result
    }

    /// Writes a line of a command's output to standard error, after the name of its node.
    pub(crate) fn command_output(&self, node: &str, line: &str) {
        self.view.borrow_mut().hide();
        if let Err(error) = writeln!(std::io::stderr(), "{node} | {}", escape_invisible(line)) {
            tracing::debug!(%error, "cannot write to standard error");
        }
    }

    pub(crate) fn emit(&self, event: &Event) {
        match self.format {
            Format::Json => self.write_json(event, None),
            Format::Live if !self.view.borrow_mut().observe(event) => {}
            Format::Live | Format::Lines => {
                self.write(&format!(
                    "{} {}",
                    Clock::wall().strftime("%H:%M:%SZ"),
                    escape_invisible(&event.to_string())
                ));
            }
        }
    }

    /// Emits an event only as JSON, because standard error shows its message.
    pub(crate) fn record(&self, event: &Event, fields: Option<&Value>) {
        if self.format == Format::Json {
            self.write_json(event, fields);
        }
    }

    /// Emits an event with further `fields`, or otherwise the same content as `text`.
    pub(crate) fn document(&self, kind: EventKind, fields: &Value, text: &dyn HumanReadable) {
        if self.format == Format::Json {
            return self.write_json(&Event::new(kind, None), Some(fields));
        }
        let mut page = (self.new_page)();
        text.write(&mut page);
        self.write(&format!(
            "{}{}",
            if kind == EventKind::Summary { "\n" } else { "" },
            page.text().trim_end()
        ));
    }

    /// Shows everything that a node's drain is waiting for now.
    pub(crate) fn waiting(&self, node: &str, waits: &[Wait]) {
        if self.format == Format::Live {
            let mut view = self.view.borrow_mut();
            view.set_waits(node, waits);
            if !self.is_terminal_lent.get() {
                view.draw();
            }
            return;
        }
        // A denial can include a countdown.
        let key = |wait: &Wait| {
            (
                wait.pod.clone(),
                wait.message
                    .replace(|letter: char| letter.is_ascii_digit(), ""),
            )
        };
        let reported = self
            .waits
            .borrow_mut()
            .insert(node.to_owned(), waits.iter().map(key).collect())
            .unwrap_or_default();
        for wait in waits.iter().filter(|wait| !reported.contains(&key(wait))) {
            self.emit(&Event {
                pod: wait.pod.clone(),
                ..Event::new(EventKind::Waiting, Some(node)).with(&wait.message)
            });
        }
    }

    fn write_json(&self, event: &Event, fields: Option<&Value>) {
        match serde_json::to_string(&Line {
            time: Clock::wall(),
            event,
            fields,
        }) {
            Ok(line) => self.write(&line),
            Err(error) => tracing::warn!(%error, %event, "cannot write an event as JSON"),
        }
    }

    /// A closed pipe or terminal must not stop a run that has detached pods.
    fn write(&self, text: &str) {
        self.view.borrow_mut().hide();
        if let Err(error) = writeln!(std::io::stdout(), "{text}") {
            tracing::debug!(%error, "cannot write to standard output");
        }
    }
}
