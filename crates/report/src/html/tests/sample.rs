//! A small cluster and plan that use every feature of the page.

use belay_simulate::plan::{
    CommandReport, Excluded, LaneBudget, LaneReport, LaneResult, Move, Obstacle, Plan, ReplacementReport, Unread,
};
use belay_simulate::{Amounts, NodePicture, PodPicture, Quantity, Reason};

/// A pod's name, its millicores and its MiB.
type PodRequests = (&'static str, i64, i64);

/// The sample. The string is prepended to every untrusted text.
pub(super) struct Sample(pub(super) &'static str);

impl Sample {
    pub(super) fn nodes(&self) -> Vec<NodePicture> {
        let nodes: [(&str, &str, &[PodRequests]); 9] = [
            ("node-a", "general", &[("shop/web-1", 500, 1024), ("shop/web-2", 500, 1024), ("shop/mailer-1", 0, 64)]),
            ("node-b", "general", &[("shop/search-0", 1000, 2048)]),
            ("node-c", "general", &[("shop/payments-1", 1500, 3072), ("shop/cart-1", 20, 64), ("shop/cart-2", 20, 64)]),
            ("node-d", "general", &[("shop/checkout-1", 2000, 4096)]),
            ("node-e", "batch", &[("ml/train-1", 1000, 8192)]),
            ("node-f", "batch", &[("ml/train-2", 1200, 1024)]),
            ("node-g", "batch", &[("ml/train-3", 3000, 9000)]),
            ("node-h", "databases", &[("shop/db-0", 2500, 12288)]),
            ("node-i", "databases", &[]),
        ];
        nodes.into_iter().map(|(name, pool, pods)| self.node(name, pool, pods)).collect()
    }

    fn node(&self, name: &str, pool: &str, pods: &[(&str, i64, i64)]) -> NodePicture {
        let pod = |name: &str, cpu, memory, is_node_bound| PodPicture {
            name: self.text(name),
            requests: Amounts { cpu: Quantity::from_milli(cpu), memory: Quantity::from_units(memory << 20) },
            is_node_bound,
        };
        let agent = pod(&format!("kube-system/agent-{name}"), 100, 128, true);
        NodePicture {
            name: self.text(name),
            pool: Some(self.text(pool)),
            zone: Some(self.text("eu-west-1a")),
            instance_type: Some(self.text("m5.xlarge")),
            allocatable: Amounts { cpu: Quantity::from_milli(3920), memory: Quantity::from_units(14 << 30) },
            pods: pods.iter().map(|(name, cpu, memory)| pod(name, *cpu, *memory, false)).chain([agent]).collect(),
        }
    }

    pub(super) fn plan(&self) -> Plan {
        let replacement = ReplacementReport {
            node_pool: self.text("batch"),
            instance_types: self.texts(&["m5.large", "m5a.large", "m6i.large", "m6a.large", "m7i.large", "m7a.large"]),
            zones: self.texts(&["eu-west-1a", "eu-west-1b"]),
            capacity_types: self.texts(&["on-demand"]),
        };
        let delete = CommandReport {
            decision: "Delete",
            lane: self.text("NodePool/general"),
            nodes: self.texts(&["node-a", "node-b"]),
            node_pools: self.texts(&["general"]),
            savings_per_hour: Some("0.3840".to_owned()),
            replacement: None,
            moves: self.moves(&[
                ("shop/mailer-1", "node-a", "node-c"),
                ("shop/web-1", "node-a", "node-c"),
                ("shop/web-2", "node-a", "node-d"),
                ("shop/search-0", "node-b", "node-d"),
            ]),
        };
        let replace = CommandReport {
            decision: "Replace",
            lane: self.text("NodePool/batch"),
            nodes: self.texts(&["node-e", "node-f"]),
            node_pools: self.texts(&["batch"]),
            savings_per_hour: None,
            replacement: Some(replacement),
            moves: self.moves(&[("ml/train-1", "node-e", "batch (new 1)"), ("ml/train-2", "node-f", "node-c")]),
        };
        Plan {
            planned_for: "2026-12-24T12:00:00Z".parse().unwrap(),
            command: Some(delete),
            further: vec![replace],
            lanes: self.lanes(),
            excluded: self.excluded(),
            exhausted: false,
            diagnosis: self.texts(&["The disruption budgets of pool general allow 2 removals at a time."]),
            unread: vec![Unread {
                kind: self.text("PodDisruptionBudget"),
                message: self.text("cannot check whether pods can be evicted"),
            }],
            next_lane: None,
        }
    }

    fn lanes(&self) -> Vec<LaneReport> {
        let lane = |name: &str, candidates, left: Option<usize>, result, sets| LaneReport {
            name: self.text(name),
            candidates,
            budget: left.map(|left| LaneBudget { left, because: self.text("2 of 4 nodes allowed at a time (50%)") }),
            result,
            sets,
            searched_to_end: true,
            obstacles: Vec::new(),
            obstacles_left_out: 0,
        };
        let obstacle = |pod: Option<&str>, reason, message: &str| Obstacle {
            nodes: self.texts(&["node-c", "node-d"]),
            pod: pod.map(|pod| self.text(pod)),
            reason,
            message: self.text(message),
        };
        let mut found = lane("NodePool/general", 4, Some(2), LaneResult::Found, 7);
        found.obstacles = vec![
            obstacle(Some("shop/checkout-1"), Reason::Resources, "the pod requests 2 CPU, but only 1.9 is free"),
            obstacle(None, Reason::NotCheaper, "the replacement would not be cheaper than the nodes being removed"),
        ];
        vec![
            found,
            lane("NodePool/batch", 3, None, LaneResult::Found, 5),
            lane("NodePool/spot", 2, Some(0), LaneResult::NoBudget, 0),
            lane("NodePool/web", 2, Some(2), LaneResult::NothingFound, 3),
            lane("NodePool/gpu", 9, None, LaneResult::Unfinished, 100),
            lane("NodePool/edge", 9, None, LaneResult::NotVisited, 0),
            lane("NodePool/databases", 0, None, LaneResult::TooFewCandidates, 0),
        ]
    }

    fn excluded(&self) -> Vec<Excluded> {
        let exclude = |node: &str, reason, message: &str| Excluded {
            node: self.text(node),
            node_pool: Some(self.text("databases")),
            reason,
            message: self.text(message),
        };
        vec![
            exclude("node-h", Reason::DoNotDisrupt, "the pod shop/db-0 has the annotation karpenter.sh/do-not-disrupt"),
            exclude("node-i", Reason::Empty, "the node is empty: it has no pods that would need to move"),
        ]
    }

    fn moves(&self, moves: &[(&str, &str, &str)]) -> Vec<Move> {
        let to_move = |(pod, from, to): &(&str, &str, &str)| Move {
            pod: self.text(pod),
            from: self.text(from),
            to: self.text(to),
        };
        moves.iter().map(to_move).collect()
    }

    fn texts(&self, texts: &[&str]) -> Vec<String> {
        texts.iter().map(|text| self.text(text)).collect()
    }

    fn text(&self, text: &str) -> String {
        format!("{}{text}", self.0)
    }
}
