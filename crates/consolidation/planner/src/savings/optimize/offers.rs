//! Lists the nodes that the optimizer can launch.

use belay_kube_rules::labels::ZONE;
use belay_scheduler::ids::NodeId;
use belay_scheduler::model::offers::{Offer, Template};
use belay_scheduler::model::overhead::DaemonOverhead;
use belay_scheduler::model::requirement::{Requirement, Requirements};
use belay_scheduler::model::{Cluster, Node};
use belay_scheduler::names::Name;
use belay_scheduler::new_node::price::{MIN_SPOT_TYPES, Replacement};

/// A node that can be launched, with one value for each label.
#[derive(Clone, Debug)]
pub(super) struct Launchable {
    pub(super) template: u32,
    /// The instance type and its DaemonSet overhead.
    pub(super) instance_type: (u32, u32),
    pub(super) labels: Requirements,
    pub(super) price: f64,
}

impl Launchable {
    /// Returns the launchable nodes of the pools without `minValues`, cheapest first.
    pub(super) fn all(cluster: &Cluster) -> Vec<Self> {
        let mut all = Vec::new();
        for (index, template) in cluster.offers.templates.iter().enumerate() {
            // A node with one instance type does not satisfy `minValues`.
            let has_min_values = template
                .requirements
                .iter()
                .any(|(_, requirement)| requirement.min_values.is_some());
            if has_min_values {
                continue;
            }
            for instance_type in &template.types {
                all.extend(Self::of_type(cluster, index as u32, *instance_type));
            }
        }

        all.sort_by(|one, other| one.price.total_cmp(&other.price));
        all
    }

    /// Returns one node for each zone of each offer of an instance type. Skips the offers that the template does not
    /// allow, that are reserved, or that have no positive price.
    fn of_type(cluster: &Cluster, template: u32, instance_type: (u32, u32)) -> Vec<Self> {
        let names = &cluster.names;
        let known_type = &cluster.offers.types[instance_type.0 as usize];
        let mut requirements = cluster.offers.templates[template as usize]
            .requirements
            .clone();
        requirements.add_all(names, &known_type.requirements);

        let mut nodes = Vec::new();
        for offer in known_type.offers_for(cluster, &requirements) {
            // A reservation has a limited number of instances.
            if is_sold_as(cluster, offer, "reserved") {
                continue;
            }
            let Some(price) = offer.price.filter(|price| *price > 0.0) else {
                continue;
            };

            let mut of_offer = requirements.clone();
            of_offer.add_all(names, &offer.requirements);
            for labels in in_each_zone(cluster, &of_offer) {
                nodes.push(Self {
                    template,
                    instance_type,
                    labels,
                    price,
                });
            }
        }
        nodes
    }

    pub(super) fn template<'a>(&self, cluster: &'a Cluster) -> &'a Template {
        &cluster.offers.templates[self.template as usize]
    }

    pub(super) fn overhead<'a>(&self, cluster: &'a Cluster) -> &'a DaemonOverhead {
        &self.template(cluster).overheads[self.instance_type.1 as usize]
    }

    pub(super) fn replacement(&self) -> Replacement {
        Replacement {
            template: self.template,
            requirements: self.labels.clone(),
            types: vec![self.instance_type.0],
            price: self.price,
        }
    }
}

/// Returns the labels for each possible zone. Like a simulated launch, omits the labels without an `In` requirement,
/// and chooses the alphabetically first value for the others.
fn in_each_zone(cluster: &Cluster, requirements: &Requirements) -> Vec<Requirements> {
    let names = &cluster.names;
    let zone_key = cluster.names.find(ZONE);
    let with = |mut labels: Requirements, key: Name, value: Name| {
        labels.add(names, key, &Requirement::one_of(vec![value]));
        labels
    };

    let mut labels = Requirements::default();
    let mut zones = None;
    for (key, requirement) in requirements.iter() {
        if !requirement.is_listed() {
            continue;
        }
        if Some(key) == zone_key {
            zones = Some((key, requirement.values()));
        } else if let Some(value) = requirement
            .values()
            .iter()
            .min_by_key(|value| names.text(**value))
        {
            labels = with(labels, key, *value);
        }
    }

    match zones {
        Some((key, zones)) => zones
            .iter()
            .map(|zone| with(labels.clone(), key, *zone))
            .collect(),
        None => vec![labels],
    }
}

fn is_sold_as(cluster: &Cluster, offer: &Offer, capacity_type: &str) -> bool {
    let requirement = cluster
        .offers
        .capacity_type
        .and_then(|key| offer.requirements.get(key));
    requirement.is_some_and(|requirement| {
        requirement
            .values()
            .iter()
            .any(|value| cluster.text(*value) == capacity_type)
    })
}

/// Returns whether Karpenter's rules for spot nodes allow launching a new node for this node's pods.
pub(super) fn may_be_replaced(cluster: &Cluster, node: NodeId) -> bool {
    let node = &cluster.nodes[node];
    let is_spot = node
        .capacity_type
        .is_some_and(|name| cluster.text(name) == "spot");
    !is_spot || (cluster.options.spot_to_spot && has_enough_cheaper_spot_types(cluster, node))
}

/// Returns whether the node's pool has [`MIN_SPOT_TYPES`] instance types with a cheaper spot offer.
fn has_enough_cheaper_spot_types(cluster: &Cluster, node: &Node) -> bool {
    let is_cheaper_spot =
        |offer: &Offer| is_sold_as(cluster, offer, "spot") && offer.price < node.price;
    let cheaper_types = cluster
        .offers
        .templates
        .iter()
        .filter(|template| Some(template.pool) == node.pool)
        .flat_map(|template| &template.types)
        .map(|(id, _)| &cluster.offers.types[*id as usize])
        .filter(|instance_type| instance_type.offers.iter().any(is_cheaper_spot));

    cheaper_types.take(MIN_SPOT_TYPES).count() == MIN_SPOT_TYPES
}
