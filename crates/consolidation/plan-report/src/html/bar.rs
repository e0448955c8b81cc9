//! Draws a node as a bar of its pods.
//!
//! Each segment has one class for its CPU width and one for its memory width, and the style sheet applies the selected
//! one. The Content Security Policy does not allow `style` attributes.

use std::borrow::Cow;
use std::fmt::Write as _;

use belay_objects::Quantity;
use belay_scheduler::Amounts;

use super::text::{amounts, cores, memory, number_of, sum};

/// The width of a bar, in the units of the width classes.
const PARTS: f64 = 200.0;

/// The minimum width at which a segment shows a label.
const MIN_LABEL_WIDTH: i64 = 18;

/// Generates the CSS classes for all widths.
pub(super) fn widths() -> String {
    let mut style = String::new();
    for parts in 1..=PARTS as i64 {
        // Writing to a `String` cannot fail.
        let _ = write!(style, ".c{parts}{{--c:{parts}}}.m{parts}{{--m:{parts}}}");
    }
    style
}

/// A pod that moves.
#[derive(Clone, Copy, Debug)]
pub(super) struct Moved<'a> {
    /// The pod's number in the step's table of moves.
    pub(super) number: usize,
    /// `NAMESPACE/NAME`.
    pub(super) name: &'a str,
    pub(super) takes: Amounts,
}

/// A pod that does not move to another node.
#[derive(Clone, Copy, Debug)]
pub(super) struct StayingPod<'a> {
    /// `NAMESPACE/NAME`.
    pub(super) name: &'a str,
    pub(super) takes: Amounts,
    /// Whether this is a DaemonSet or static pod, which is deleted with its node.
    pub(super) is_daemon_or_static: bool,
}

#[derive(Debug)]
struct Piece<'a> {
    kind: Kind<'a>,
    takes: Amounts,
}

#[derive(Debug)]
enum Kind<'a> {
    Moved(Moved<'a>),
    Pod(&'a str),
    /// The number of pods that are too small to draw separately.
    Small(usize),
    /// The number of DaemonSet and static pods.
    DaemonOrStatic(usize),
}

/// The pods of one node, ready to be drawn.
#[derive(Debug)]
pub(super) struct Bar<'a> {
    /// The node's allocatable resources, if known.
    allocatable: Option<Amounts>,
    pieces: Vec<Piece<'a>>,
}

impl<'a> Bar<'a> {
    /// Creates an empty bar with these allocatable resources. If they are unknown, the pods fill the whole bar.
    pub(super) fn new(allocatable: Option<Amounts>) -> Self {
        Self {
            allocatable,
            pieces: Vec::new(),
        }
    }

    /// Adds pods that do not move. Pods that request less than the fraction `smallest` of the node are drawn as one.
    pub(super) fn with_staying(mut self, pods: &[StayingPod<'a>], smallest: f64) -> Self {
        let (daemons, regular): (Vec<StayingPod<'a>>, Vec<StayingPod<'a>>) =
            pods.iter().partition(|pod| pod.is_daemon_or_static);
        let allocatable = self.allocatable.unwrap_or_default();
        let (small, large): (Vec<StayingPod<'a>>, Vec<StayingPod<'a>>) = regular
            .into_iter()
            .partition(|pod| largest_share(pod.takes, allocatable) < smallest);

        self.pieces.extend(large.into_iter().map(|pod| Piece {
            kind: Kind::Pod(pod.name),
            takes: pod.takes,
        }));
        self.add_combined(Kind::Small(small.len()), &small);
        self.add_combined(Kind::DaemonOrStatic(daemons.len()), &daemons);
        self
    }

    /// Adds the pods as one piece, unless there are none.
    fn add_combined(&mut self, kind: Kind<'a>, pods: &[StayingPod<'a>]) {
        if !pods.is_empty() {
            self.pieces.push(Piece {
                kind,
                takes: sum(pods.iter().map(|pod| pod.takes)),
            });
        }
    }

    /// Adds pods that move.
    pub(super) fn with_moved(mut self, pods: &[Moved<'a>]) -> Self {
        self.pieces.extend(pods.iter().map(|pod| Piece {
            kind: Kind::Moved(*pod),
            takes: pod.takes,
        }));
        self
    }

    /// Returns the segments from left to right.
    pub(super) fn segments(&self) -> Vec<Segment<'a>> {
        let taken = self.taken();
        let allocatable = self.allocatable.unwrap_or_default();
        let cpu_scale = taken.cpu.max(allocatable.cpu);
        let memory_scale = taken.memory.max(allocatable.memory);

        // The positions are rounded instead of the widths, so that rounding errors do not accumulate.
        let mut segments = Vec::with_capacity(self.pieces.len());
        let mut start = Amounts::default();
        for piece in &self.pieces {
            let end = sum([start, piece.takes]);
            let by_cpu = position(end.cpu, cpu_scale) - position(start.cpu, cpu_scale);
            let by_memory =
                position(end.memory, memory_scale) - position(start.memory, memory_scale);
            segments.push(piece.segment(by_cpu, by_memory));
            start = end;
        }
        segments
    }

    /// Returns the requested CPU, such as `1.5 of 4 CPU`.
    pub(super) fn cpu(&self) -> String {
        let capacity = self
            .allocatable
            .map(|allocatable| format!(" of {}", cores(allocatable.cpu)))
            .unwrap_or_default();
        format!("{}{capacity} CPU", cores(self.taken().cpu))
    }

    /// Returns the requested memory, such as `512 MiB of 8.0 GiB`.
    pub(super) fn memory(&self) -> String {
        let capacity = self
            .allocatable
            .map(|allocatable| format!(" of {}", memory(allocatable.memory)))
            .unwrap_or_default();
        format!("{}{capacity}", memory(self.taken().memory))
    }

    fn taken(&self) -> Amounts {
        sum(self.pieces.iter().map(|piece| piece.takes))
    }
}

/// Returns the larger of the fractions of a node's CPU and memory that `requests` take.
fn largest_share(requests: Amounts, allocatable: Amounts) -> f64 {
    let share = |part: Quantity, whole: Quantity| part.milli() as f64 / whole.milli().max(1) as f64;
    share(requests.cpu, allocatable.cpu).max(share(requests.memory, allocatable.memory))
}

/// Returns where `amount` ends, in [`PARTS`], in a bar whose full width stands for `scale`.
fn position(amount: Quantity, scale: Quantity) -> i64 {
    (amount.milli() as f64 * PARTS / scale.milli().max(1) as f64).round() as i64
}

/// One element of a bar.
pub(super) struct Segment<'a> {
    /// The HTML element, which selects the style.
    pub(super) element: &'static str,
    /// The width by CPU, in [`PARTS`].
    pub(super) by_cpu: i64,
    /// The width by memory, in [`PARTS`].
    pub(super) by_memory: i64,
    pub(super) title: String,
    /// The pod's number in the table of moves.
    pub(super) number: Option<usize>,
    /// `None` if the segment is too narrow for text, or stands for DaemonSet and static pods.
    pub(super) label: Option<Cow<'a, str>>,
}

impl<'a> Piece<'a> {
    fn segment(&self, by_cpu: i64, by_memory: i64) -> Segment<'a> {
        let (element, number) = match self.kind {
            Kind::Moved(pod) => ("b", Some(pod.number)),
            Kind::Pod(_) | Kind::Small(_) => ("i", None),
            Kind::DaemonOrStatic(_) => ("s", None),
        };
        let has_room_for_label = by_cpu.max(by_memory) >= MIN_LABEL_WIDTH;

        Segment {
            element,
            by_cpu,
            by_memory,
            title: self.title(),
            number,
            label: if has_room_for_label {
                self.label()
            } else {
                None
            },
        }
    }

    fn title(&self) -> String {
        let with_amounts = |name: &str| format!("{name}: {}", amounts(self.takes));
        match self.kind {
            Kind::Moved(pod) => pod.name.to_owned(),
            Kind::Pod(name) => with_amounts(name),
            Kind::Small(count) => with_amounts(&small_pods(count)),
            Kind::DaemonOrStatic(count) => {
                let pods = number_of(count, "DaemonSet or static pod", "DaemonSet or static pods");
                with_amounts(&pods)
            }
        }
    }

    fn label(&self) -> Option<Cow<'a, str>> {
        match self.kind {
            Kind::Moved(Moved { name, .. }) | Kind::Pod(name) => {
                Some(without_namespace(name).into())
            }
            Kind::Small(count) => Some(small_pods(count).into()),
            Kind::DaemonOrStatic(_) => None,
        }
    }
}

fn small_pods(count: usize) -> String {
    number_of(count, "small pod", "small pods")
}

fn without_namespace(name: &str) -> &str {
    name.split_once('/').map_or(name, |(_, name)| name)
}
