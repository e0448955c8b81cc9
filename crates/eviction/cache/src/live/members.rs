//! Live reads of a StatefulSet's pods. The cache may not show an eviction that was just allowed.

use belay_busy_rules::members::{Condition, Member, Members, ordinal};
use belay_busy_rules::{BusyPod, Owner};
use futures::future::try_join_all;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::api::ListParams;
use kube::core::Selector;
use kube::{Api, Client};
use serde::Deserialize;

use super::placement::member_needs_node;
use crate::project;
use crate::subset::PodSubset;

/// Maximum number of pods to list for one eviction request.
const MAX_MEMBERS: u32 = 200;

/// Maximum number of unscheduled members whose volumes are read. The pod waits for any further ones.
const MAX_UNSCHEDULED: usize = 8;

#[derive(Deserialize)]
struct StatefulSet {
    spec: Spec,
}

#[derive(Deserialize)]
struct Spec {
    replicas: u32,
    selector: LabelSelector,
}

/// Reads the members of `set` for the eviction of `pod`. Checks up to [`MAX_UNSCHEDULED`] unscheduled members, and
/// marks those that can use only the node of `pod`. Returns `None` if there are too many members, or if the selector is
/// invalid.
pub(super) async fn read(
    client: &Client,
    set: &Owner,
    pod: &BusyPod,
) -> kube::Result<Option<Members>> {
    let Some(pods) = list_pods(client, set, &pod.namespace).await? else {
        return Ok(None);
    };

    let mut members = Members::new();
    let mut unscheduled = Vec::new();
    for listed in pods {
        let listed = project::pod(&listed, false);
        let is_member = listed
            .stateful_set()
            .is_some_and(|owner| *owner.uid == *set.uid);
        let (true, Some(ordinal)) = (is_member, ordinal(&listed.name)) else {
            continue;
        };
        let member = Member::from(&listed);
        members.insert(ordinal, member);
        if member.condition == Condition::Unscheduled && unscheduled.len() < MAX_UNSCHEDULED {
            unscheduled.push((ordinal, listed.name));
        }
    }

    if let Some(node) = pod.node.as_deref() {
        let checks: Vec<_> = unscheduled
            .iter()
            .map(|(_, name)| member_needs_node(client, &pod.namespace, name, node))
            .collect();
        let results = try_join_all(checks).await?;
        for ((ordinal, _), needs_node) in unscheduled.iter().zip(results) {
            if needs_node && let Some(member) = members.get_mut(ordinal) {
                member.condition = Condition::NeedsSameNode;
            }
        }
    }

    Ok(Some(members))
}

/// Lists the pods that a StatefulSet selects. Returns `None` if there are too many, or if the selector is invalid.
async fn list_pods(
    client: &Client,
    set: &Owner,
    namespace: &str,
) -> kube::Result<Option<Vec<PodSubset>>> {
    let spec = StatefulSet::deserialize(&set.object)
        .map_err(kube::Error::SerdeError)?
        .spec;
    if spec.replicas >= MAX_MEMBERS {
        return Ok(None);
    }
    let Ok(selector) = Selector::try_from(spec.selector) else {
        return Ok(None);
    };

    let params = ListParams::default()
        .labels_from(&selector)
        .limit(MAX_MEMBERS);
    let api = Api::<PodSubset>::namespaced(client.clone(), namespace);
    let list = api.list(&params).await?;

    let has_more = list
        .metadata
        .continue_
        .is_some_and(|token| !token.is_empty());
    if has_more {
        return Ok(None);
    }
    Ok(Some(list.items))
}
