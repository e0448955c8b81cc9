//! A small cluster and plan that use every feature of the text and the page.

use belay_messages::{Reason, Unread, Warning, WarningReason};
use belay_objects::Quantity;
use belay_plan::{
    AutoscalerVerdict, BlockerReport, Change, HourlyPrice, LaneBudget, LaneReport, LaneResult,
    Move, NewNodeReport, NodeVerdict, Obstacle, Plan, PlanVerdict, Prices, Savings, Step, Target,
};
use belay_scheduler::model::PriceSource;
use belay_scheduler::{Amounts, NodePicture, PodPicture};

/// A pod's name, its millicores and its MiB.
type PodRequests = (&'static str, i64, i64);

/// The sample. The string is prepended to every untrusted text.
pub(super) struct Sample(pub(super) &'static str);

impl Sample {
    pub(super) fn nodes(&self) -> Vec<NodePicture> {
        let nodes: [(&str, &str, &[PodRequests]); 9] = [
            (
                "node-a",
                "general",
                &[
                    ("shop/web-1", 500, 1024),
                    ("shop/web-2", 500, 1024),
                    ("shop/mailer-1", 0, 64),
                ],
            ),
            ("node-b", "general", &[("shop/search-0", 1000, 2048)]),
            (
                "node-c",
                "general",
                &[
                    ("shop/payments-1", 1500, 3072),
                    ("shop/cart-1", 20, 64),
                    ("shop/cart-2", 20, 64),
                ],
            ),
            ("node-d", "general", &[("shop/checkout-1", 2000, 4096)]),
            ("node-e", "batch", &[("ml/train-1", 1000, 8192)]),
            ("node-f", "batch", &[("ml/train-2", 1200, 1024)]),
            ("node-g", "batch", &[("ml/train-3", 3000, 9000)]),
            ("node-h", "databases", &[("shop/db-0", 2500, 12288)]),
            ("node-i", "databases", &[]),
        ];
        nodes
            .into_iter()
            .map(|(name, pool, pods)| self.node(name, pool, pods))
            .collect()
    }

    fn node(&self, name: &str, pool: &str, pods: &[(&str, i64, i64)]) -> NodePicture {
        let pod = |name: &str, cpu, memory, is_node_bound| PodPicture {
            name: self.text(name),
            requests: Amounts {
                cpu: Quantity::from_milli(cpu),
                memory: Quantity::from_units(memory << 20),
            },
            is_node_bound,
        };
        let agent = pod(&format!("kube-system/agent-{name}"), 100, 128, true);
        NodePicture {
            name: self.text(name),
            pool: Some(self.text(pool)),
            zone: Some(self.text("eu-west-1a")),
            instance_type: Some(self.text("m5.xlarge")),
            allocatable: Amounts {
                cpu: Quantity::from_milli(3920),
                memory: Quantity::from_units(14 << 30),
            },
            pods: pods
                .iter()
                .map(|(name, cpu, memory)| pod(name, *cpu, *memory, false))
                .chain([agent])
                .collect(),
        }
    }

    /// Step 3 removes the node that step 2 launches, so `ml/train-1` moves twice.
    pub(super) fn savings(&self) -> Savings {
        let new_node = NewNodeReport {
            name: self.text("batch (new 1)"),
            node_pool: self.text("batch"),
            instance_types: self.texts(&[
                "m5.large",
                "m5a.large",
                "m6i.large",
                "m6a.large",
                "m7i.large",
                "m7a.large",
            ]),
            zones: self.texts(&["eu-west-1a", "eu-west-1b"]),
            capacity_types: self.texts(&["on-demand"]),
        };
        let step = |nodes: &[&str], new_nodes, moves: &[(&str, &str, &str)], savings: f64| Step {
            nodes: self.texts(nodes),
            new_nodes,
            moves: self.moves(moves),
            savings_per_hour: HourlyPrice::new(savings),
        };
        let first_moves = [
            ("shop/mailer-1", "node-a", "node-c"),
            ("shop/web-1", "node-a", "node-c"),
            ("shop/web-2", "node-a", "node-d"),
            ("shop/search-0", "node-b", "node-d"),
        ];
        let second_moves = [
            ("ml/train-1", "node-e", "batch (new 1)"),
            ("ml/train-2", "node-f", "node-c"),
        ];
        let steps = vec![
            step(&["node-a", "node-b"], Vec::new(), &first_moves, 0.384),
            step(&["node-e", "node-f"], vec![new_node], &second_moves, 0.288),
            step(
                &["batch (new 1)"],
                Vec::new(),
                &[("ml/train-1", "batch (new 1)", "node-i")],
                0.096,
            ),
        ];
        let cost_per_hour = Change {
            now: HourlyPrice::new(1.728),
            after: HourlyPrice::new(0.96),
        };
        Savings {
            lacks_applications: false,
            target: Target {
                nodes: Change { now: 9, after: 5 },
                cost_per_hour,
                lower_bound_per_hour: Some(HourlyPrice::new(0.935)),
                bound_keeps_blocked_nodes: true,
                moves_to_spot: false,
                pod_moves: 7,
                steps,
            },
            warnings: vec![Warning::new(
                WarningReason::NoRequests,
                self.text("Pod shop/mailer-1 requests no CPU."),
            )],
            blockers: vec![BlockerReport {
                reason: Reason::DoNotDisrupt,
                nodes: self.texts(&["node-h"]),
                cost_per_hour: HourlyPrice::new(0.192),
                savings_per_hour: Some(HourlyPrice::new(0.096)),
                message: self.text("Pod shop/db-0 has the annotation karpenter.sh/do-not-disrupt"),
                fix: self.text("Remove the annotation if the pod can be evicted."),
            }],
            nodes: self.verdicts(),
            prices: Prices {
                currency: "USD",
                sources: vec![PriceSource::File],
                message: self.text("Prices from the price file"),
            },
        }
    }

    fn verdicts(&self) -> Vec<NodeVerdict> {
        let removes = AutoscalerVerdict {
            name: "ClusterAutoscaler",
            removes: true,
            reason: None,
            message: self.text("The node is underutilized."),
            fix: None,
        };
        let keeps = |pod: &str| AutoscalerVerdict {
            removes: false,
            reason: Some("LocalStorageRequested"),
            message: self.text(&format!("Pod {pod} has an emptyDir volume.")),
            fix: Some(self.text("Annotate the pod with safe-to-evict.")),
            ..removes.clone()
        };
        let verdict = |node: NodePicture| {
            let (reason, autoscaler) = match node.name.chars().last() {
                Some('a') => (None, Some(keeps("shop/web-1"))),
                Some('b') => (None, Some(keeps("shop/search-0"))),
                Some('e' | 'f') => (None, Some(removes.clone())),
                Some('h') => (Some(Reason::DoNotDisrupt), None),
                _ => (Some(Reason::Resources), None),
            };
            NodeVerdict {
                is_underused: false,
                name: node.name,
                node_pool: node.pool,
                price_per_hour: Some(HourlyPrice::new(0.192)),
                price_source: Some(PriceSource::File),
                verdict: if reason.is_some() {
                    PlanVerdict::Keep
                } else {
                    PlanVerdict::Remove
                },
                reason,
                message: reason.map(|_| self.text("Its pods cannot move.")),
                autoscaler,
            }
        };
        self.nodes().into_iter().map(verdict).collect()
    }

    pub(super) fn plan(&self) -> Plan {
        let lane = LaneReport {
            name: self.text("NodePool/general"),
            candidates: 4,
            budget: Some(LaneBudget {
                left: 2,
                because: self.text("2 of 4 nodes allowed at a time (50%)"),
            }),
            result: LaneResult::NothingFound,
            sets: 7,
            searched_to_end: true,
            obstacles: vec![Obstacle {
                nodes: self.texts(&["node-c", "node-d"]),
                pod: Some(self.text("shop/checkout-1")),
                reason: Reason::Resources,
                message: self.text("the pod requests 2 CPU, but only 1.9 is free"),
            }],
            obstacles_left_out: 0,
        };
        Plan {
            planned_for: "2026-12-24T12:00:00Z".parse().unwrap(),
            command: None,
            further: Vec::new(),
            lanes: vec![lane],
            excluded: Vec::new(),
            exhausted: false,
            diagnosis: self
                .texts(&["The disruption budgets of pool general allow 2 removals at a time."]),
            unread: vec![Unread {
                kind: self.text("PodDisruptionBudget"),
                message: self.text("cannot check whether pods can be evicted"),
            }],
            next_lane: None,
        }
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
