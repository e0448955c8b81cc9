//! Learns from Karpenter's nodes how a provider's labels depend on the zone and the capacity type.

use std::collections::BTreeMap;

use crate::model::Cluster;
use crate::model::offers::DependentLabel;
use crate::model::provider_labels::well_known::{self, AZURE_DISK_ZONE, AZURE_NO_ZONE, Source};
use crate::names::Name;

/// Returns the dependent labels that at least one Karpenter node has.
pub(super) fn find(cluster: &Cluster) -> Vec<DependentLabel> {
    well_known::labels()
        .filter_map(|(key, source)| learn(cluster, key, source))
        .collect()
}

/// Returns the value that the label `key` has for each value of the label that it depends on. Returns `None` if it
/// depends on no label, or no Karpenter node has it.
fn learn(cluster: &Cluster, key: &str, source: Source) -> Option<DependentLabel> {
    let Source::Label(base) = source else {
        return None;
    };
    let key = cluster.names.find(key)?;
    let base = cluster.names.find(base)?;

    let mut values: BTreeMap<Name, Option<Name>> = BTreeMap::new();
    for node in &cluster.nodes {
        if node.is_managed
            && node.is_initialized
            && let Some(base_value) = node.label(base)
        {
            let value = values.entry(base_value).or_default();
            *value = value.or(node.label(key));
        }
    }

    let is_used = values.values().any(Option::is_some);
    is_used.then_some(DependentLabel { key, base, values })
}

/// Completes the labels of a planned node with the values that its provider derives from them.
pub(super) fn add_to(cluster: &Cluster, labels: &mut BTreeMap<String, String>) {
    for label in &cluster.offers.dependent_labels {
        let base_value = labels
            .get(cluster.text(label.base))
            .and_then(|value| cluster.names.find(value));
        if let Some(base_value) = base_value
            && let Some(&Some(value)) = label.values.get(&base_value)
        {
            labels.insert(
                cluster.text(label.key).to_owned(),
                cluster.text(value).to_owned(),
            );
        }
    }

    if let Some(zone) = labels.get_mut(AZURE_DISK_ZONE)
        && zone.as_str() == AZURE_NO_ZONE
    {
        zone.clear();
    }
}
