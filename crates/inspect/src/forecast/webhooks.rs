//! Finds the workloads behind each admission webhook, and the workloads whose pods it admits or whose evictions it receives.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use belay_cluster::watch::subset::selector;
use belay_core::labels::NAMESPACE_NAME;
use belay_forecast::{Facts, Webhook};
use belay_objects::{LabelSelector, Meta, ServiceRef};
use belay_plan_types::{Warning, WarningReason};
use belay_snapshot::{Related, RelatedKind};
use kube::core::{Selector, SelectorExt as _};

use super::indexes::WorkloadIndex;

/// The domain of Belay's own webhooks.
const BELAY_DOMAIN: &str = ".belay.dev";

type Labels = BTreeMap<String, String>;

/// One webhook of a configuration.
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
struct Entry {
    name: String,
    /// Empty if the webhook has a URL.
    service: ServiceRef,
    fails_closed: bool,
    admits_pods: bool,
    /// It modifies new pods, and fails open.
    is_injector: bool,
    /// A rule matches evictions, by name or with a wildcard.
    receives_evictions: bool,
    names_evictions: bool,
    namespaces: Selector,
    objects: Selector,
}

/// The webhooks, and what is needed to match them to workloads.
pub(super) struct Webhooks {
    entries: Vec<Entry>,
    namespaces: HashMap<String, Labels>,
    /// The positions of the workloads behind each Service of a webhook.
    backends: HashMap<ServiceRef, Vec<usize>>,
    /// For each workload, the positions of the entries whose `objectSelector` matches its first pod.
    selected_by: Vec<Vec<usize>>,
}

impl Webhooks {
    pub(super) fn new(related: &Related) -> Self {
        let mut entries = Vec::new();
        for kind in [
            RelatedKind::ValidatingWebhookConfiguration,
            RelatedKind::MutatingWebhookConfiguration,
        ] {
            entries.extend(
                related
                    .webhook_configurations(kind)
                    .flat_map(|one| one.webhooks)
                    .map(|webhook| entry(kind, webhook)),
            );
        }
        let backends = entries
            .iter()
            .map(|entry| (entry.service.clone(), Vec::new()))
            .collect();
        Self {
            entries,
            namespaces: HashMap::new(),
            backends,
            selected_by: Vec::new(),
        }
    }

    pub(super) fn add_namespace(&mut self, namespace: &Meta) {
        self.namespaces
            .insert(namespace.name.clone(), namespace.labels.clone());
    }

    /// Records the first pod of the workload at `position`, which `services` select.
    pub(super) fn add_pod(
        &mut self,
        pod: &Meta,
        WorkloadIndex(position): WorkloadIndex,
        services: &[ServiceRef],
    ) {
        if position < self.selected_by.len() {
            return;
        }
        let entries = self
            .entries
            .iter()
            .enumerate()
            .filter(|(_, entry)| entry.admits_pods && entry.objects.matches(&pod.labels));
        self.selected_by
            .push(entries.map(|(index, _)| index).collect());
        for service in services {
            self.backends
                .get_mut(service)
                .into_iter()
                .for_each(|backends| backends.push(position));
        }
    }

    /// Sets [`Facts::webhooks`] and the webhooks of each workload.
    pub(super) fn apply(mut self, facts: &mut Facts) {
        let backends_of = |entry: &Entry| {
            self.backends
                .get(&entry.service)
                .cloned()
                .unwrap_or_default()
        };
        facts.webhooks = self
            .entries
            .iter()
            .map(|entry| Webhook {
                name: entry.name.clone(),
                backends: backends_of(entry),
                fails_closed: entry.fails_closed,
                names_evictions: entry.names_evictions,
            })
            .collect();
        for (entry, webhook) in self
            .entries
            .iter()
            .zip(&facts.webhooks)
            .filter(|(entry, _)| entry.fails_closed || entry.is_injector)
        {
            for backend in &webhook.backends {
                let backend = &mut facts.workloads[*backend];
                let names = if entry.fails_closed {
                    &mut backend.fail_closed_webhooks
                } else {
                    &mut backend.injectors
                };
                if let Err(position) = names.binary_search(&entry.name) {
                    names.insert(position, entry.name.clone());
                }
            }
        }
        // An Eviction has no labels.
        let is_called = |(_, entry): &(usize, &Entry)| {
            entry.receives_evictions && entry.objects.matches(&Labels::new())
        };
        let for_evictions: Vec<usize> = self
            .entries
            .iter()
            .enumerate()
            .filter(is_called)
            .map(|(index, _)| index)
            .collect();
        let mut without_backends = BTreeSet::new();
        for (workload, selected_by) in facts.workloads.iter_mut().zip(&self.selected_by) {
            let labels = self
                .namespaces
                .entry(workload.namespace.clone())
                .or_default();
            labels
                .entry(NAMESPACE_NAME.to_owned())
                .or_insert_with(|| workload.namespace.clone());
            let is_in_scope = |index: &usize| self.entries[*index].namespaces.matches(labels);
            workload.eviction_webhooks =
                for_evictions.iter().copied().filter(is_in_scope).collect();
            for index in selected_by.iter().copied().filter(is_in_scope) {
                let entry = &self.entries[index];
                if !facts.webhooks[index].backends.is_empty() {
                    workload.creation_webhooks.push(index);
                } else if !entry.service.name.is_empty() {
                    without_backends.insert(entry.name.as_str());
                }
            }
        }
        if let Some(first) = without_backends.first() {
            let message = format!(
                "The input has no pod behind some webhooks that fail closed for new pods, such as {first}. The forecast \
                 assumes that they respond. If they do not, no replacement pod is created."
            );
            facts.warnings.push(
                Warning::new(WarningReason::AssumedSetting, message).with_objects(without_backends),
            );
        }
    }
}

fn entry(kind: RelatedKind, webhook: belay_objects::Webhook) -> Entry {
    let compile = |source: Option<&LabelSelector>| source.and_then(selector).unwrap_or_default();
    Entry {
        fails_closed: webhook.fails_closed(),
        admits_pods: webhook.fails_closed() && webhook.admits_pods(),
        is_injector: kind == RelatedKind::MutatingWebhookConfiguration
            && !webhook.fails_closed()
            && webhook.admits_pods()
            && !webhook.name.ends_with(BELAY_DOMAIN),
        names_evictions: webhook.names_evictions(),
        receives_evictions: webhook.receives_evictions() && !webhook.name.ends_with(BELAY_DOMAIN),
        namespaces: compile(webhook.namespace_selector.as_ref()),
        objects: compile(webhook.object_selector.as_ref()),
        service: webhook.client_config.service.unwrap_or_default(),
        name: webhook.name,
    }
}
