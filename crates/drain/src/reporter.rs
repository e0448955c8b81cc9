//! Writes a run's events to standard output.

use std::collections::HashSet;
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

/// The writer of a run's output.
pub struct Reporter {
    format: Format,
    new_page: Box<dyn Fn() -> Page>,
    pub(crate) view: LiveView,
    /// The waits that were already reported.
    waits: HashSet<(Option<String>, String)>,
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
        Self { format, new_page: Box::new(new_page), view: LiveView::default(), waits: HashSet::new() }
    }

    pub(crate) fn emit(&mut self, event: &Event) {
        match self.format {
            Format::Json => self.write_json(event, None),
            Format::Live if !self.view.observe(event) => {}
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
    pub(crate) fn record(&mut self, event: &Event) {
        if self.format == Format::Json {
            self.write_json(event, None);
        }
    }

    /// Emits an event with further `fields`, or otherwise the same content as `text`.
    pub(crate) fn document(&mut self, kind: EventKind, fields: &Value, text: &dyn HumanReadable) {
        if self.format == Format::Json {
            return self.write_json(&Event::new(kind, None), Some(fields));
        }
        let mut page = (self.new_page)();
        text.write(&mut page);
        self.write(&format!("{}{}", if kind == EventKind::Summary { "\n" } else { "" }, page.text().trim_end()));
    }

    /// Shows everything that a node's drain is waiting for now.
    pub(crate) fn waiting(&mut self, node: &str, waits: &[Wait]) {
        if self.format == Format::Live {
            return self.view.draw(waits);
        }
        let reported = std::mem::take(&mut self.waits);
        for Wait { pod, message } in waits {
            // A denial can include a countdown.
            let key = (pod.clone(), message.replace(|letter: char| letter.is_ascii_digit(), ""));
            if !reported.contains(&key) {
                self.emit(&Event { pod: pod.clone(), ..Event::new(EventKind::Waiting, Some(node)).with(message) });
            }
            self.waits.insert(key);
        }
    }

    /// Forgets the waits of the previous node.
    pub(crate) fn start_node(&mut self) {
        self.waits.clear();
    }

    fn write_json(&mut self, event: &Event, fields: Option<&Value>) {
        match serde_json::to_string(&Line { time: Clock::wall(), event, fields }) {
            Ok(line) => self.write(&line),
            Err(error) => tracing::warn!(%error, %event, "cannot write an event as JSON"),
        }
    }

    /// A closed pipe or terminal must not stop a run that has detached pods.
    fn write(&mut self, text: &str) {
        self.view.hide();
        if let Err(error) = writeln!(std::io::stdout(), "{text}") {
            tracing::debug!(%error, "cannot write to standard output");
        }
    }
}
