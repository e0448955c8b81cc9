//! Runs Belay's and kube-scheduler's device allocators on the same input. Each pod, in order, is placed on the first of
//! its nodes that has devices for it.

use std::collections::BTreeMap;

use belay_devices::{Allocation, Catalog, ClaimSpecId, Features, Inventory, Reach, Usage};
use belay_objects::{
    AllocationResult, DeviceClass, DeviceTaintRule, Expression, Node, NodeSelector, NodeTerm,
    ResourceClaimTemplateSpec, ResourceSlice,
};
use belay_test_programs as programs;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::upstream::Upstream;

/// The default limit on upstream's search steps per pod. It corresponds to tens of milliseconds.
const DEFAULT_STEP_LIMIT: u32 = 20_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
pub enum Outcome {
    Allocated,
    Refused,
    /// Allocation failed with an error that applies to all nodes.
    Aborted,
    GivenUp,
}

/// The result for one pod.
#[derive(Debug, Deserialize)]
pub struct Placement {
    pub outcome: Outcome,
    node: u32,
    #[serde(rename = "error")]
    _why: String,
    #[serde(default)]
    allocations: Vec<AllocationResult>,
}

impl Placement {
    /// Returns each device's claim index, request, driver, pool, name and admin access.
    pub fn devices(&self) -> impl Iterator<Item = (usize, [&String; 4], bool)> {
        self.allocations
            .iter()
            .enumerate()
            .flat_map(|(claim, allocation)| {
                let results = allocation.devices.results.iter();
                results.map(move |result| {
                    (
                        claim,
                        [
                            &result.request,
                            &result.driver,
                            &result.pool,
                            &result.device,
                        ],
                        result.admin_access,
                    )
                })
            })
    }

    pub fn is_equivalent(&self, other: &Self) -> bool {
        let node_selectors = |placement: &Self| {
            placement
                .allocations
                .iter()
                .map(|allocation| allocation.node_selector.clone())
                .collect::<Vec<_>>()
        };
        (self.outcome, self.node) == (other.outcome, other.node)
            && self.devices().eq(other.devices())
            && node_selectors(self) == node_selectors(other)
    }
}

/// A client for the Go oracle `device-allocator`.
pub struct Kubernetes(Upstream);

impl Kubernetes {
    pub fn start() -> Self {
        Self(Upstream::start(&programs::DEVICE_ALLOCATOR))
    }

    pub fn place(&mut self, case: &Value) -> Vec<Placement> {
        #[derive(Deserialize)]
        struct Answer {
            pods: Vec<Placement>,
        }
        let mut case = case.clone();
        if case["patience"].is_null() {
            case["patience"] = DEFAULT_STEP_LIMIT.into();
        }
        let answer: Answer = self.0.ask(&json!({"cluster": case}));
        answer.pods
    }

    /// Returns one string per expression. The string is `invalid`, or has one letter per device: `t` (true), `f` (false)
    /// or `e` (error).
    pub fn evaluate(&mut self, expressions: &[String], slice: &Value) -> Vec<String> {
        #[derive(Deserialize)]
        struct Answer {
            verdicts: Vec<String>,
        }
        let answer: Answer = self
            .0
            .ask(&json!({"selectors": {"expressions": expressions, "slice": slice}}));
        answer.verdicts
    }
}

/// The oracle's input, parsed into Belay's types.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Case {
    gates: BTreeMap<String, bool>,
    nodes: Vec<Node>,
    classes: Vec<DeviceClass>,
    rules: Vec<DeviceTaintRule>,
    slices: Vec<ResourceSlice>,
    held: Vec<AllocationResult>,
    pub pods: Vec<Pod>,
}

#[derive(Deserialize)]
pub struct Pod {
    nodes: Vec<u32>,
    claims: Vec<ResourceClaimTemplateSpec>,
}

/// The state of Belay's allocator for one case.
pub struct Belay {
    pub catalog: Catalog,
    pub inventory: Inventory,
    pub usage: Usage,
}

impl Case {
    pub fn from_json(case: &Value) -> Self {
        let mut case = Self::deserialize(case).expect("a case");
        case.slices
            .sort_by(|one, other| one.metadata.name.cmp(&other.metadata.name));
        case
    }

    pub fn prepare(&self) -> Belay {
        let mut features = Features::default();
        for (gate, on) in &self.gates {
            assert!(features.set(gate, *on), "unknown feature gate {gate}");
        }
        let mut catalog = Catalog::new(features, &self.classes, &self.rules);
        let slices: Vec<_> = self.slices.iter().map(|slice| &slice.spec).collect();
        let nodes: Vec<_> = self
            .nodes
            .iter()
            .map(|node| (&*node.metadata.name, &node.metadata.labels))
            .collect();
        let inventory = Inventory::new(&mut catalog, &slices, &nodes);
        let mut usage = Usage::new(&inventory);
        for held in &self.held {
            usage.take(&inventory, &inventory.allocation(held));
        }
        Belay {
            catalog,
            inventory,
            usage,
        }
    }

    pub fn place(&self) -> Vec<Placement> {
        let mut belay = self.prepare();
        let before = belay.usage.clone();
        let mut all_allocations = Vec::new();
        let placements = self.pods.iter().map(|pod| match belay.place(pod) {
            Ok((node, allocations)) => {
                let results = allocations
                    .iter()
                    .map(|allocation| self.result(&belay.inventory, allocation))
                    .collect();
                all_allocations.extend(allocations);
                Placement {
                    outcome: Outcome::Allocated,
                    node,
                    _why: String::new(),
                    allocations: results,
                }
            }
            Err(outcome) => Placement {
                outcome,
                node: 0,
                _why: belay.explain(pod),
                allocations: Vec::new(),
            },
        });
        let placements = placements.collect();
        for allocation in &all_allocations {
            belay.usage.release(&belay.inventory, allocation);
        }
        assert_eq!(
            belay.usage, before,
            "releasing all allocations did not restore the usage"
        );
        placements
    }

    fn result(&self, inventory: &Inventory, allocation: &Allocation) -> AllocationResult {
        let node_selector = match inventory.reach(allocation) {
            Reach::Everywhere => None,
            Reach::Selector(selector) => Some(selector),
            Reach::Node(node) => {
                let values = vec![self.nodes[node as usize].metadata.name.clone()];
                let match_fields = vec![Expression {
                    key: "metadata.name".into(),
                    operator: "In".into(),
                    values,
                }];
                Some(NodeSelector {
                    node_selector_terms: vec![NodeTerm {
                        match_fields,
                        ..NodeTerm::default()
                    }],
                })
            }
        };
        let results = allocation.results().map(|result| {
            let device = inventory.device(result.device);
            json!({"request": result.request, "driver": device.driver, "pool": device.pool, "device": device.name,
                "adminAccess": result.admin_access})
        });
        let result = json!({"devices": {"results": results.collect::<Vec<_>>()}, "nodeSelector": node_selector});
        serde_json::from_value(result).expect("an allocation")
    }
}

impl Belay {
    pub fn specs(&mut self, pod: &Pod) -> Vec<ClaimSpecId> {
        pod.claims
            .iter()
            .map(|claim| self.catalog.intern_claim(&claim.spec))
            .collect()
    }

    pub fn place(&mut self, pod: &Pod) -> Result<(u32, Vec<Allocation>), Outcome> {
        let claims = self.specs(pod);
        for node in &pod.nodes {
            match self
                .inventory
                .allocate(&self.catalog, &self.usage, *node, &claims)
            {
                Ok(allocations) => {
                    for allocation in &allocations {
                        self.usage.take(&self.inventory, allocation);
                    }
                    return Ok((*node, allocations));
                }
                Err(refusal) if refusal.is_limit_reached() => return Err(Outcome::GivenUp),
                Err(refusal) if refusal.is_error() => return Err(Outcome::Aborted),
                Err(_) => {}
            }
        }
        Err(Outcome::Refused)
    }

    /// Returns each node's reason for rejecting a pod, and checks that every reason is complete.
    fn explain(&mut self, pod: &Pod) -> String {
        let claims = self.specs(pod);
        let Self {
            catalog,
            inventory,
            usage,
        } = self;
        let reasons = pod.nodes.iter().filter_map(|node| {
            let refusal = inventory.allocate(catalog, usage, *node, &claims).err()?;
            let reason = inventory.explain(catalog, usage, *node, &claims, refusal);
            assert!(
                !reason.is_empty() && !reason.ends_with(' '),
                "{refusal:?}: {reason:?}"
            );
            Some(reason)
        });
        reasons.collect::<Vec<_>>().join(" | ")
    }
}
