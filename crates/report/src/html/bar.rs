//! A node as a bar of its pods.
//!
//! Each piece carries its width by CPU and by memory as two classes, of which the style sheet takes the chosen one: the
//! page's policy allows no `style` attributes.

use std::fmt::Write as _;

use belay_simulate::{Amounts, Quantity};

use super::text::{Html, Text, amounts, cores, counted, memory, sum};

/// So many parts a bar has.
const PARTS: f64 = 200.0;

/// From so many parts on a piece has room for some letters of a name.
const ROOM_FOR_NAME: i64 = 18;

/// The classes of all widths.
pub(super) fn widths() -> String {
    (1..=PARTS as i64).fold(String::new(), |mut style, parts| {
        // A string takes everything.
        let _ = write!(style, ".c{parts}{{--c:{parts}}}.m{parts}{{--m:{parts}}}");
        style
    })
}

/// A pod that moves.
#[derive(Clone, Copy, Debug)]
pub(super) struct Moved<'a> {
    /// In the table of its step.
    pub(super) number: usize,
    /// `NAMESPACE/NAME`.
    pub(super) name: &'a str,
    pub(super) takes: Amounts,
}

/// A pod that is on its node before and after, or as long as that is there.
#[derive(Clone, Copy, Debug)]
pub(super) struct StayingPod<'a> {
    /// `NAMESPACE/NAME`.
    pub(super) name: &'a str,
    pub(super) takes: Amounts,
    /// It goes with the node.
    pub(super) is_of_node: bool,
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
    /// So many pods that are too small to be told apart.
    Small(usize),
    /// So many pods of DaemonSets, or static ones.
    OfNode(usize),
}

/// A bar that is to be drawn.
#[derive(Debug)]
pub(super) struct Bar<'a> {
    /// What pods can have of the node; absent where nobody knows it.
    has: Option<Amounts>,
    pieces: Vec<Piece<'a>>,
}

impl<'a> Bar<'a> {
    /// An empty node that has so much for pods. Where that is not known, its pods fill it.
    pub(super) fn new(has: Option<Amounts>) -> Self {
        Self { has, pieces: Vec::new() }
    }

    /// With pods that stand there. Those that take less than this share of the node are drawn as one.
    pub(super) fn with(mut self, pods: &[StayingPod<'a>], smallest: f64) -> Self {
        let is_small = |pod: &StayingPod<'_>| {
            let has = self.has.unwrap_or_default();
            let share = |of: fn(Amounts) -> Quantity| of(pod.takes).milli() as f64 / of(has).milli().max(1) as f64;
            share(|amounts| amounts.cpu).max(share(|amounts| amounts.memory)) < smallest
        };
        let (of_node, own): (Vec<StayingPod<'a>>, Vec<StayingPod<'a>>) = pods.iter().partition(|pod| pod.is_of_node);
        let (small, large): (Vec<StayingPod<'a>>, Vec<StayingPod<'a>>) = own.into_iter().partition(is_small);
        self.pieces.extend(large.into_iter().map(|pod| Piece { kind: Kind::Pod(pod.name), takes: pod.takes }));
        for (kind, pods) in [(Kind::Small(small.len()), small), (Kind::OfNode(of_node.len()), of_node)] {
            if !pods.is_empty() {
                self.pieces.push(Piece { kind, takes: sum(pods.iter().map(|pod| pod.takes)) });
            }
        }
        self
    }

    /// With pods that move.
    pub(super) fn moving(mut self, pods: &[Moved<'a>]) -> Self {
        self.pieces.extend(pods.iter().map(|pod| Piece { kind: Kind::Moved(*pod), takes: pod.takes }));
        self
    }

    /// The bar, for eyes.
    pub(super) fn draw(&self, html: &mut Html) {
        let (taken, has) = (self.taken(), self.has.unwrap_or_default());
        let whole = |of: fn(Amounts) -> Quantity| of(taken).max(of(has)).milli().max(1) as f64;
        let (cpu, memory) = (whole(|amounts| amounts.cpu), whole(|amounts| amounts.memory));
        let end = |amount: Quantity, whole: f64| (amount.milli() as f64 * PARTS / whole).round() as i64;
        let mut before = Amounts::default();
        html.add(format_args!("<div class=\"bar\" aria-hidden=\"true\">"));
        for piece in &self.pieces {
            let after = sum([before, piece.takes]);
            let by_cpu = end(after.cpu, cpu) - end(before.cpu, cpu);
            let by_memory = end(after.memory, memory) - end(before.memory, memory);
            piece.draw(html, by_cpu, by_memory);
            before = after;
        }
        html.add(format_args!("</div>"));
    }

    /// How much is taken of what there is, in words.
    pub(super) fn figures(&self, html: &mut Html) {
        let taken = self.taken();
        let (of_cpu, of_memory) = match self.has {
            Some(has) => (format!(" of {}", cores(has.cpu)), format!(" of {}", memory(has.memory))),
            None => Default::default(),
        };
        html.add(format_args!("<span class=\"cpu\">{}{of_cpu} CPU</span>", cores(taken.cpu)));
        html.add(format_args!("<span class=\"memory\">{}{of_memory}</span>", memory(taken.memory)));
    }

    fn taken(&self) -> Amounts {
        sum(self.pieces.iter().map(|piece| piece.takes))
    }
}

impl Piece<'_> {
    fn draw(&self, html: &mut Html, by_cpu: i64, by_memory: i64) {
        let element = match self.kind {
            Kind::Moved(_) => "b",
            Kind::Pod(_) | Kind::Small(_) => "i",
            Kind::OfNode(_) => "s",
        };
        html.add(format_args!("<{element} class=\"c{by_cpu} m{by_memory}\" title=\""));
        let has_room = by_cpu.max(by_memory) >= ROOM_FOR_NAME;
        let takes = amounts(self.takes);
        match self.kind {
            Kind::Moved(Moved { number, name, .. }) => {
                html.add(format_args!("{}\">{number}", Text(name)));
                if has_room {
                    html.add(format_args!(" <span>{}</span>", Text(without_namespace(name))));
                }
            }
            Kind::Pod(name) => {
                html.add(format_args!("{}: {takes}\">", Text(name)));
                if has_room {
                    html.add(format_args!("<span>{}</span>", Text(without_namespace(name))));
                }
            }
            Kind::Small(pods) => {
                let pods = counted(pods, "small pod", "small pods");
                html.add(format_args!("{pods}: {takes}\">"));
                if has_room {
                    html.add(format_args!("<span>{pods}</span>"));
                }
            }
            Kind::OfNode(pods) => {
                let pods = counted(pods, "DaemonSet or static pod", "DaemonSet or static pods");
                html.add(format_args!("{pods}: {takes}\">"));
            }
        }
        html.add(format_args!("</{element}>"));
    }
}

fn without_namespace(name: &str) -> &str {
    name.split_once('/').map_or(name, |(_, name)| name)
}
