//! Limits the templates of node groups to the maximum sizes of Cluster Autoscaler's groups.

use std::collections::{BTreeMap, BTreeSet};

use belay_kube_rules::labels::ZONE;
use belay_objects::{Annotations, AutoscalerGroup};

use super::Member;
use crate::ids::PoolId;
use crate::model::Cluster;
use crate::model::autoscaler::Membership;
use crate::model::groups::MaxSize;
use crate::model::offers::Template;
use crate::model::requirement::Requirement;
use crate::names::Name;

/// The nodes that a maximum applies to.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Scope {
    /// An index into the autoscaler's groups.
    Group(usize),
    Pool(PoolId),
}

/// The maximum size that applies to a node.
struct Limit {
    scope: Scope,
    /// `None` if the node's group is not autoscaled.
    max: Option<usize>,
}

/// The zones of a pool's nodes, by index into `Offers::max_sizes`.
type Zones = BTreeMap<usize, BTreeSet<Option<Name>>>;

impl Cluster {
    /// Fills in `Offers::max_sizes`. If a pool's nodes fall under several maximums, such as one for each zone on GKE,
    /// its template is split into one for each maximum.
    pub(super) fn add_max_sizes(&mut self, groups: &[AutoscalerGroup], members: &[Member<'_>]) {
        let pool_maximums = self.pool_maximums(groups, members);
        let mut indexes: BTreeMap<Scope, usize> = BTreeMap::new();
        let mut zones_by_pool: BTreeMap<PoolId, Zones> = BTreeMap::new();
        for member in members {
            let Some(Limit { scope, max }) = limit_of(member, groups, &pool_maximums) else {
                continue;
            };

            let sizes = &mut self.offers.max_sizes;
            let index = *indexes.entry(scope).or_insert_with(|| {
                let zone = member.group.and_then(|index| groups[index].zone());
                sizes.push(MaxSize {
                    nodes: 0,
                    max,
                    zone: zone.map(str::to_owned),
                    group: member.group,
                });
                sizes.len() - 1
            });

            let node = &self.nodes[member.id];
            if !node.is_deleting && !node.is_saved {
                sizes[index].nodes += 1;
            }
            let zones = zones_by_pool.entry(member.pool).or_default();
            zones.entry(index).or_default().insert(node.zone);
        }

        self.limit_templates(&zones_by_pool);
    }

    /// Replaces the template of each pool that has maximum sizes with one template for each of them.
    fn limit_templates(&mut self, zones_by_pool: &BTreeMap<PoolId, Zones>) {
        for template in std::mem::take(&mut self.offers.templates) {
            let Some(zones_by_size) = zones_by_pool.get(&template.pool) else {
                self.offers.templates.push(template);
                continue;
            };

            for (index, zones) in zones_by_size {
                let mut limited = Template {
                    max_size: Some(*index),
                    ..template.clone()
                };
                if zones_by_size.len() > 1 {
                    self.restrict_to_zones(&mut limited, zones);
                }
                self.offers.templates.push(limited);
            }
        }
    }

    /// Returns the maximum sizes of the pools for whose groups the autoscaler lists none. The value comes from a node's
    /// annotation, or is `None` if the pool is not autoscaled. A pool whose maximum is unknown has no entry.
    fn pool_maximums(
        &self,
        groups: &[AutoscalerGroup],
        members: &[Member<'_>],
    ) -> BTreeMap<PoolId, Option<usize>> {
        let listed_pools: BTreeSet<PoolId> = members
            .iter()
            .filter(|member| listed_limit(member, groups).is_some())
            .map(|member| member.pool)
            .collect();

        let mut by_pool: BTreeMap<PoolId, Option<usize>> = BTreeMap::new();
        for member in members
            .iter()
            .filter(|member| !listed_pools.contains(&member.pool))
        {
            let annotated = |key| member.meta.annotation(key)?.parse::<usize>().ok();
            let membership = self
                .autoscaler
                .nodes
                .get(&member.id)
                .map(|node| node.membership);
            if let Some(max) = Annotations::GROUP_MAX_SIZE.into_iter().find_map(annotated) {
                by_pool.insert(member.pool, Some(max));
            } else if membership == Some(Membership::NotListed) {
                by_pool.entry(member.pool).or_default();
            }
        }
        by_pool
    }

    fn restrict_to_zones(&self, template: &mut Template, zones: &BTreeSet<Option<Name>>) {
        let Some(key) = self.names.find(ZONE) else {
            return;
        };
        // A group that has a node without a zone is not restricted.
        let Some(zones) = zones.iter().copied().collect::<Option<Vec<Name>>>() else {
            return;
        };

        let zones = Requirement::one_of(zones);
        template.types.retain(|(index, _)| {
            self.offers.types[*index as usize]
                .requirements
                .get_or_exists(key)
                .intersects(&self.names, &zones)
        });
        template.requirements.add(&self.names, key, &zones);
    }
}

/// Returns the maximum of a member's group if the autoscaler lists it, and otherwise that of its pool.
fn limit_of(
    member: &Member<'_>,
    groups: &[AutoscalerGroup],
    pool_maximums: &BTreeMap<PoolId, Option<usize>>,
) -> Option<Limit> {
    if let Some(limit) = listed_limit(member, groups) {
        return Some(limit);
    }
    let max = *pool_maximums.get(&member.pool)?;
    Some(Limit {
        scope: Scope::Pool(member.pool),
        max,
    })
}

fn listed_limit(member: &Member<'_>, groups: &[AutoscalerGroup]) -> Option<Limit> {
    let index = member.group?;
    let max = groups[index].max_size?;
    Some(Limit {
        scope: Scope::Group(index),
        max: Some(max),
    })
}

/// Returns the names of the groups that can grow, and that are known to have neither a node nor a saved node.
pub(super) fn empty_groups(groups: &[AutoscalerGroup], members: &[Member<'_>]) -> Vec<String> {
    let with_nodes: BTreeSet<Option<usize>> = members.iter().map(|member| member.group).collect();
    let has_unidentified_nodes = with_nodes.contains(&None);

    let mut empty = Vec::new();
    for (index, group) in groups.iter().enumerate() {
        // The nodes whose group was not identified are probably in a group that seems to have none.
        let is_certain = group.target_size == Some(0) || !has_unidentified_nodes;
        let can_grow = group.max_size != Some(0);
        if is_certain && can_grow && !with_nodes.contains(&Some(index)) {
            empty.push(group.name.clone());
        }
    }
    empty
}
