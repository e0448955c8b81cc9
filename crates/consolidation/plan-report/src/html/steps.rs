//! The before and after view of each step: removed nodes, new nodes, destination nodes and pod moves.

use belay_messages::wording::{and_more, list_at_most};
use belay_plan as plan;

use super::bar::Bar;
use super::stage::{ChangedNode, Move, NodeStates};
use super::text::{number, number_of};
use crate::overview::{launched, saved};

/// The number of nodes in a [`Group`] that are initially visible. The rest are collapsed.
const DRAWN: usize = 12;

/// A list with more pod moves than this is initially collapsed.
pub(super) const LISTED: usize = 12;

/// No further step is drawn after this many nodes, so that a browser can open the page of a large cluster.
const MAX_DRAWN: usize = 2000;

/// The maximum number of collapsed nodes in a [`Group`]. One step can remove thousands of nodes.
const MAX_FOLDED: usize = 500;

/// The maximum number of pod moves listed for one step.
const MAX_MOVES: usize = 5000;

/// The maximum number of nodes listed in a row of the table of steps.
const MAX_LISTED_NAMES: usize = 2;

/// Pods that request less than this fraction of their node are drawn as one.
const SMALLEST: f64 = 0.02;

/// A row in the table of steps.
pub(super) struct Row {
    pub(super) saved: String,
    pub(super) moves: String,
    pub(super) launched: String,
    pub(super) removed: String,
}

impl Row {
    pub(super) fn new(step: &plan::Step) -> Self {
        Self {
            saved: saved(std::slice::from_ref(step)),
            moves: number(step.moves.len()),
            launched: launched(step),
            removed: list_at_most(&step.nodes, MAX_LISTED_NAMES),
        }
    }
}

/// One step of the target, drawn as bars.
pub(super) struct Step<'a> {
    pub(super) title: String,
    pub(super) savings: String,
    /// Whether the step is unfolded when the page opens.
    pub(super) is_open: bool,
    pub(super) removed: Group<'a>,
    pub(super) added: Group<'a>,
    pub(super) destinations: Group<'a>,
    pub(super) moves_title: String,
    pub(super) moves: Vec<Move<'a>>,
    /// The summary of the moves that are not listed.
    pub(super) omitted_moves: Option<String>,
}

/// Nodes of which only the first [`DRAWN`] are shown when the page opens.
pub(super) struct Group<'a> {
    pub(super) shown: Vec<Node<'a>>,
    pub(super) folded: Vec<Node<'a>>,
    /// The summary of the nodes that are not drawn.
    pub(super) omitted: Option<String>,
}

/// A node before and after a step.
pub(super) struct Node<'a> {
    pub(super) class: &'static str,
    pub(super) name: &'a str,
    pub(super) tag: String,
    pub(super) about: String,
    /// `None` for a node that the step adds.
    pub(super) before: Option<Bar<'a>>,
    /// `None` for a node that the step removes.
    pub(super) after: Option<Bar<'a>>,
}

/// Applies all steps to `node_states` in order, and describes those that are drawn.
pub(super) fn steps<'a>(
    steps: &'a [plan::Step],
    node_states: &mut NodeStates<'a>,
) -> Vec<Step<'a>> {
    let mut described = Vec::new();
    let mut drawn = 0;
    for (index, step) in (1..).zip(steps) {
        let change = node_states.apply(step);
        if drawn >= MAX_DRAWN {
            continue;
        }

        described.push(Step {
            title: title(index, step),
            savings: format!("saves {} a month", saved(std::slice::from_ref(step))),
            is_open: drawn < DRAWN,
            removed: change.removed.iter().map(removed).collect(),
            added: change.launched.iter().map(added).collect(),
            destinations: change.destinations.iter().map(destination).collect(),
            moves_title: number_of(change.moves.len(), "pod that moves", "pods that move"),
            omitted_moves: omitted(change.moves.len().saturating_sub(MAX_MOVES)),
            moves: change.moves.into_iter().take(MAX_MOVES).collect(),
        });
        drawn += change.removed.len() + change.destinations.len();
    }
    described
}

impl<'a> Step<'a> {
    /// Groups the moves by the node that the pods leave.
    pub(super) fn moves_by_node(&self) -> impl Iterator<Item = &[Move<'a>]> {
        self.moves.chunk_by(|one, other| one.from == other.from)
    }
}

impl<'a> FromIterator<Node<'a>> for Group<'a> {
    fn from_iter<I: IntoIterator<Item = Node<'a>>>(nodes: I) -> Self {
        let mut nodes = nodes.into_iter().fuse();
        let shown = nodes.by_ref().take(DRAWN).collect();
        let folded = nodes.by_ref().take(MAX_FOLDED).collect();
        Self {
            shown,
            folded,
            omitted: omitted(nodes.count()),
        }
    }
}

fn omitted(count: usize) -> Option<String> {
    (count > 0).then(|| format!("{} (see -o wide)", and_more(number(count))))
}

fn title(index: usize, step: &plan::Step) -> String {
    let nodes = number_of(step.nodes.len(), "node", "nodes");
    match step.new_nodes.len() {
        0 => format!("{index}. Remove {nodes}"),
        new => format!(
            "{index}. Replace {nodes} with {}",
            number_of(new, "new node", "new nodes")
        ),
    }
}

fn removed<'a>(node: &ChangedNode<'a>) -> Node<'a> {
    let before = Bar::new(node.allocatable)
        .with_moved(&node.moved)
        .with_staying(&node.staying, SMALLEST);
    Node::new(node, "goes", "removed".to_owned(), Some(before), None)
}

fn destination<'a>(node: &ChangedNode<'a>) -> Node<'a> {
    let before = || Bar::new(node.allocatable).with_staying(&node.staying, SMALLEST);
    let tag = format!("receives {}", number_of(node.moved.len(), "pod", "pods"));
    let after = before().with_moved(&node.moved);
    Node::new(node, "takes", tag, Some(before()), Some(after))
}

fn added<'a>(node: &ChangedNode<'a>) -> Node<'a> {
    let after = Bar::new(node.allocatable).with_moved(&node.moved);
    Node::new(node, "comes", "new".to_owned(), None, Some(after))
}

impl<'a> Node<'a> {
    fn new(
        node: &ChangedNode<'a>,
        class: &'static str,
        tag: String,
        before: Option<Bar<'a>>,
        after: Option<Bar<'a>>,
    ) -> Self {
        Self {
            class,
            name: node.name,
            tag,
            about: node.about.clone(),
            before,
            after,
        }
    }
}
