//! Reads only what decides whether the API server admits the replacement of one pod.

use belay_client::paging::list_selected;
use belay_client::watch::discovery::look_up;
use belay_holds::view::GroupKind;
use belay_input::RelatedKind;
use belay_kube_rules::eviction::Controller;
use belay_kube_rules::labels::REVISION_HASH;
use belay_objects::{
    Kind, LimitRange, Namespace, Object, Pod, PriorityClass, ResourceClaimTemplate, ResourceQuota,
    RuntimeClass, Workload,
};
use belay_scheduler::{Builder, Recreation};
use kube::Api;
use kube::api::ListParams;
use serde::de::DeserializeOwned;

use super::{Fetcher, get, list_as, read, v1_resource};
use crate::observed::recreation;

/// The results of the requests.
#[derive(Default)]
struct Reads {
    kinds: Vec<Kind>,
    objects: Vec<Object>,
    stateful_set: Option<Workload>,
    /// What each failed request was for, and its error.
    errors: Vec<(String, kube::Error)>,
}

impl Reads {
    /// Marks a kind as read only if its request succeeded, so that a denial is not mistaken for a missing object.
    fn add(
        &mut self,
        kind: Kind,
        what: &str,
        read: kube::Result<impl IntoIterator<Item: Into<Object>>>,
    ) {
        match read {
            Ok(objects) => {
                self.kinds.push(kind);
                self.objects.extend(objects.into_iter().map(Into::into));
            }
            Err(error) => self.errors.push((what.to_owned(), error)),
        }
    }
}

impl Fetcher<'_> {
    /// Returns whether the pod returns after an eviction. A failed request can hide a rejection, so it turns a result
    /// without any problem into `Unknown`.
    pub(super) async fn recreation(&mut self, pod: &Pod) -> Recreation {
        let mut reads = Reads::default();
        if pod.eviction_state().needs_another_node() && !pod.is_task() {
            self.read_admission(pod, &mut reads).await;
        }

        let mut builder = Builder::for_evictions_with(reads.stateful_set);
        for kind in reads.kinds {
            builder.mark_read(kind);
        }
        for object in reads.objects {
            builder.add_object(object);
        }
        builder.add_object(pod.clone().into());

        for (what, error) in &reads.errors {
            self.add_unread(what, error);
        }

        match recreation(builder, &pod.metadata) {
            Recreation::Recreated
            | Recreation::Updated {
                needs_more: false,
                has_failed: false,
            } if !reads.errors.is_empty() => Recreation::Unknown,
            verdict => verdict,
        }
    }

    async fn read_admission(&self, pod: &Pod, reads: &mut Reads) {
        let namespace = get::<Namespace>(&self.api(Kind::Namespace), self.namespace).await;
        let what = format!("namespace {}", self.namespace);
        reads.add(Kind::Namespace, &what, namespace);

        let quotas = list_as::<ResourceQuota>(&self.api(Kind::ResourceQuota)).await;
        reads.add(Kind::ResourceQuota, "ResourceQuotas", quotas);

        let limit_ranges = list_as::<LimitRange>(&self.api(Kind::LimitRange)).await;
        reads.add(Kind::LimitRange, "LimitRanges", limit_ranges);

        // During an update, the replacement can have the classes and claims of the newer template.
        let set = self.stateful_set(pod, reads).await;
        let update = set.as_ref().and_then(Workload::pending_update);
        let specs = [Some(&pod.spec), update.map(|update| update.spec)];
        for spec in specs.into_iter().flatten() {
            self.read_class::<PriorityClass>(Kind::PriorityClass, &spec.priority_class_name, reads)
                .await;
            self.read_class::<RuntimeClass>(Kind::RuntimeClass, &spec.runtime_class_name, reads)
                .await;
        }

        let has_templates = specs
            .into_iter()
            .flatten()
            .flat_map(|spec| &spec.resource_claims)
            .any(|claim| !claim.resource_claim_template_name.is_empty());
        if has_templates {
            let templates = self.claim_templates().await;
            reads.add(
                Kind::ResourceClaimTemplate,
                "ResourceClaimTemplates",
                templates,
            );
        }

        if let Some(update) = update {
            let pods = self.pods_of_revision(update.revision).await;
            reads.add(Kind::Pod, "the updated pods of the StatefulSet", pods);
        }
        reads.stateful_set = set;
    }

    /// Lists the pods of a StatefulSet's revision, which show whether an update has failed.
    async fn pods_of_revision(&self, revision: &str) -> kube::Result<Vec<Pod>> {
        let selection = ListParams::default().labels(&format!("{REVISION_HASH}={revision}"));
        list_selected(&self.api(Kind::Pod), &selection)
            .await?
            .iter()
            .map(read)
            .collect()
    }

    async fn read_class<T: DeserializeOwned + Into<Object>>(
        &self,
        kind: Kind,
        name: &str,
        reads: &mut Reads,
    ) {
        if !name.is_empty() {
            let class = get::<T>(&self.api(kind), name).await;
            reads.add(kind, &format!("{} {name}", kind.name()), class);
        }
    }

    /// Lists the namespace's ResourceClaimTemplates. It uses discovery, because their version depends on the cluster.
    async fn claim_templates(&self) -> kube::Result<Vec<ResourceClaimTemplate>> {
        let kind = Kind::ResourceClaimTemplate;
        match look_up(self.client, &GroupKind::new(kind.group(), kind.name())).await? {
            Some(served) => list_as(&served.api(self.client, self.namespace)).await,
            None => Ok(Vec::new()),
        }
    }

    /// Reads the pod's StatefulSet, if it has one.
    async fn stateful_set(&self, pod: &Pod, reads: &mut Reads) -> Option<Workload> {
        if pod.metadata.pod_controller() != Controller::StatefulSet {
            return None;
        }
        let owners = &pod.metadata.owner_references;
        let owner = owners.iter().find(|owner| owner.controller)?;

        let kind = RelatedKind::StatefulSet;
        let resource = v1_resource(kind.group(), kind.name());
        let api = Api::namespaced_with(self.client.clone(), self.namespace, &resource);
        match get(&api, &owner.name).await {
            Ok(set) => set,
            Err(error) => {
                let what = format!("{} {}", kind.name(), owner.name);
                reads.errors.push((what, error));
                None
            }
        }
    }
}
