//! The before and after view of each command: removed nodes, the new node, destination nodes and pod moves.

use belay_simulate::NodePicture;
use belay_simulate::plan::{CommandReport, ReplacementReport};

use super::bar::{Bar, Moved};
use super::stage::{ChangedNode, Move, NodeStates};
use super::text::{abbreviated_list, counted};

/// The number of removed nodes, and of destination nodes, that are initially visible. The rest are collapsed.
const DRAWN: usize = 12;

/// A list with more pod moves than this is initially collapsed.
pub(super) const LISTED: usize = 12;

/// The maximum number of pools listed for a step, and of instance types listed for a new node.
const MAX_LISTED_NAMES: usize = 5;

/// Pods that request less than this fraction of their node are drawn as one.
const SMALLEST: f64 = 0.02;

/// One command of the plan.
pub(super) struct Step<'a> {
    pub(super) title: String,
    pub(super) savings: String,
    /// Whether the step is unfolded when the page opens.
    pub(super) is_open: bool,
    pub(super) removed: Group<'a>,
    pub(super) added: Vec<Node<'a>>,
    pub(super) destinations: Group<'a>,
    pub(super) moves: Vec<Move<'a>>,
}

/// Nodes of which only the first [`DRAWN`] are shown when the page opens.
pub(super) struct Group<'a> {
    pub(super) shown: Vec<Node<'a>>,
    pub(super) folded: Vec<Node<'a>>,
}

/// A node before and after a step.
pub(super) struct Node<'a> {
    pub(super) class: &'static str,
    pub(super) name: String,
    pub(super) tag: String,
    pub(super) about: String,
    /// `None` for a node that the step adds.
    pub(super) before: Option<Bar<'a>>,
    /// `None` for a node that the step removes.
    pub(super) after: Option<Bar<'a>>,
}

/// Applies the commands to `node_states` in order, and describes each.
pub(super) fn steps<'a>(commands: &[&'a CommandReport], node_states: &mut NodeStates<'a>) -> Vec<Step<'a>> {
    let mut drawn = 0;
    let step = |(number, &command): (usize, &&'a CommandReport)| {
        let change = node_states.apply(command);
        let is_open = drawn < DRAWN;
        drawn += change.going.len() + change.taking.len();
        Step {
            title: title(command, (commands.len() > 1).then_some(number)),
            savings: match &command.savings_per_hour {
                Some(savings) => format!("saves {savings} per hour"),
                None => "savings unknown because a price is missing".to_owned(),
            },
            is_open,
            removed: change.going.iter().map(removed).collect(),
            added: command
                .replacement
                .iter()
                .map(|replacement| added(replacement, &change.to_new, node_states))
                .collect(),
            destinations: change.taking.iter().map(destination).collect(),
            moves: change.moves,
        }
    };
    (1..).zip(commands).map(step).collect()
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
        Self { shown: nodes.by_ref().take(DRAWN).collect(), folded: nodes.collect() }
    }
}

fn title(command: &CommandReport, step: Option<usize>) -> String {
    let step = step.map_or(String::new(), |step| format!("{step}. "));
    let nodes = counted(command.nodes.len(), "node", "nodes");
    let pools = abbreviated_list(&command.node_pools, MAX_LISTED_NAMES, "pools");
    let suffix = if command.replacement.is_some() { " with a new node" } else { "" };
    format!("{step}{} {nodes} in {pools}{suffix}", command.decision)
}

fn removed<'a>(ChangedNode { node, standing, moved }: &ChangedNode<'a>) -> Node<'a> {
    Node {
        class: "goes",
        name: node.name.clone(),
        tag: "removed".to_owned(),
        about: about(node),
        before: Some(Bar::new(Some(node.allocatable)).with_moved(moved).with_staying(standing, SMALLEST)),
        after: None,
    }
}

fn destination<'a>(ChangedNode { node, standing, moved }: &ChangedNode<'a>) -> Node<'a> {
    let before = || Bar::new(Some(node.allocatable)).with_staying(standing, SMALLEST);
    Node {
        class: "takes",
        name: node.name.clone(),
        tag: format!("receives {}", counted(moved.len(), "pod", "pods")),
        about: about(node),
        before: Some(before()),
        after: Some(before().with_moved(moved)),
    }
}

fn added<'a>(replacement: &ReplacementReport, pods: &[Moved<'a>], node_states: &NodeStates<'_>) -> Node<'a> {
    let types = abbreviated_list(&replacement.instance_types, MAX_LISTED_NAMES, "types");
    // Estimate the size from an existing node of the cheapest instance type.
    let allocatable = replacement.instance_types.first().and_then(|first| node_states.allocatable_of(first));
    Node {
        class: "comes",
        name: format!("{} (new 1)", replacement.node_pool),
        tag: "new".to_owned(),
        about: [types, replacement.zones.join(" or "), replacement.capacity_types.join(" or ")].join(", "),
        before: None,
        after: Some(Bar::new(allocatable).with_moved(pods)),
    }
}

fn about(node: &NodePicture) -> String {
    let parts = [&node.pool, &node.zone, &node.instance_type];
    parts.into_iter().flatten().map(String::as_str).collect::<Vec<_>>().join(", ")
}
