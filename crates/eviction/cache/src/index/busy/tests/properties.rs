//! Property tests that compare the cache with a model that searches plain lists on every query.

use proptest::prelude::*;
use proptest::sample::select;

use super::*;
use belay_client::watch::Sink;

/// An index into [`kinds`].
type KindIndex = usize;

fn kinds() -> [GroupKind; 3] {
    [runner(), pool(), set()]
}

/// Returns the namespace for an object of this kind. Kind 1 (Pool) is cluster-scoped.
fn namespace_of(kind: KindIndex, namespace: &str) -> &str {
    if kind == 1 { "" } else { namespace }
}

/// Returns a UID for an object. `incarnation` distinguishes objects that are deleted and recreated with the same name.
fn uid_of(kind: KindIndex, namespace: &str, name: &str, incarnation: u8) -> String {
    format!(
        "{kind} {}/{name} {incarnation}",
        namespace_of(kind, namespace)
    )
}

fn controller_of(
    namespace: &str,
    reference: Option<&(KindIndex, &str, u8)>,
) -> Option<ControllerRef> {
    let (kind, name, incarnation) = reference?;
    let uid = uid_of(*kind, namespace, name, *incarnation).as_str().into();
    Some(ControllerRef {
        kind: kinds()[*kind].clone(),
        name: (*name).into(),
        uid,
    })
}

/// A watch event.
#[derive(Clone, Debug)]
enum WatchEvent<T> {
    Apply(T),
    Delete(T),
    Replace(Vec<T>),
}

/// A watch event for one sink. The first field, if any, selects the sink by rule index, owner kind or link label.
#[derive(Clone, Debug)]
#[expect(
    clippy::large_enum_variant,
    reason = "a test case has fewer than 60 changes, so their size does not matter"
)]
enum Change {
    Pods(usize, WatchEvent<BusyPod>),
    Owners(KindIndex, WatchEvent<Owner>),
    Linked(&'static str, WatchEvent<LinkedPod>),
    Holds(WatchEvent<HoldView>),
    Views(WatchEvent<PodView>),
}

/// The model's objects of one type, keyed by watch index, namespace and name.
///
/// The watch index is the rule's index for governed pods, an index into [`kinds`] for owners, and an index into
/// [`LABELS`] for linked pods. Holds and pod views have only one watch each, with index 0.
#[derive(Clone)]
struct List<T>(BTreeMap<(usize, String, String), T>);

impl<T> Default for List<T> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<T: Clone> List<T> {
    /// Applies an event, and returns the old and new objects under the names it affects.
    fn apply(
        &mut self,
        watch_index: usize,
        event: &WatchEvent<T>,
        name: impl Fn(&T) -> (&str, &str),
    ) -> Vec<T> {
        let key = |object: &T| {
            (
                watch_index,
                name(object).0.to_owned(),
                name(object).1.to_owned(),
            )
        };
        match event {
            WatchEvent::Apply(object) => self
                .0
                .insert(key(object), object.clone())
                .into_iter()
                .chain([object.clone()])
                .collect(),
            WatchEvent::Delete(object) => self
                .0
                .remove(&key(object))
                .into_iter()
                .chain([object.clone()])
                .collect(),
            WatchEvent::Replace(listed) => {
                let (replaced, kept) = std::mem::take(&mut self.0)
                    .into_iter()
                    .partition(|((index, ..), _)| *index == watch_index);
                let replaced: BTreeMap<_, _> = replaced;
                self.0 = kept;
                self.0
                    .extend(listed.iter().map(|object| (key(object), object.clone())));
                replaced
                    .into_values()
                    .chain(listed.iter().cloned())
                    .collect()
            }
        }
    }
}

const LABELS: [&str; 2] = ["job-of", "task-of"];

#[derive(Clone, Default)]
struct Model {
    pods: List<BusyPod>,
    owners: List<Owner>,
    linked: List<LinkedPod>,
    holds: List<HoldView>,
    views: List<PodView>,
}

impl Model {
    /// Applies a change, and returns the pods that it can affect.
    fn apply(&mut self, change: &Change) -> BTreeSet<String> {
        let before = self.clone();
        match change {
            Change::Pods(rule, event) => {
                let pods = self
                    .pods
                    .apply(*rule, event, |pod| (&pod.namespace, &pod.name));
                pods.iter()
                    .map(|pod| format!("{}/{}", pod.namespace, pod.name))
                    .collect()
            }
            Change::Owners(kind, event) => {
                let owners = self
                    .owners
                    .apply(*kind, event, |owner| (&owner.namespace, &owner.name));
                let uids: BTreeSet<_> = owners.into_iter().map(|owner| owner.uid).collect();
                before
                    .pods_owned_by(&uids)
                    .union(&self.pods_owned_by(&uids))
                    .cloned()
                    .collect()
            }
            Change::Linked(label, event) => {
                let label_index = LABELS.iter().position(|known| known == label).unwrap();
                let pods = self
                    .linked
                    .apply(label_index, event, |pod| (&pod.namespace, &pod.name));
                pods.iter()
                    .map(|pod| format!("{}/{}", pod.namespace, pod.to))
                    .collect()
            }
            Change::Holds(event) => {
                let holds = self
                    .holds
                    .apply(0, event, |hold| (&hold.namespace, &hold.name));
                let non_handover = holds
                    .iter()
                    .filter(|hold| hold.spec.reason != HoldReason::Handover);
                non_handover
                    .map(|hold| format!("{}/{}", hold.namespace, hold.spec.victim_name))
                    .collect()
            }
            Change::Views(event) => {
                let views = self
                    .views
                    .apply(0, event, |view| (&view.namespace, &view.name));
                let changed_pods = views
                    .iter()
                    .map(|view| format!("{}/{}", view.namespace, view.name));
                let held = self
                    .holds
                    .0
                    .values()
                    .filter(|_| matches!(event, WatchEvent::Replace(_)));
                changed_pods
                    .chain(held.map(|hold| format!("{}/{}", hold.namespace, hold.spec.victim_name)))
                    .collect()
            }
        }
    }

    /// Returns the pods that these UIDs own, directly or through an intermediate owner.
    fn pods_owned_by(&self, uids: &BTreeSet<Box<str>>) -> BTreeSet<String> {
        let controlled = |controller: Option<&ControllerRef>, owner_uids: &BTreeSet<Box<str>>| {
            controller.is_some_and(|controller| owner_uids.contains(&controller.uid))
        };
        let intermediates = self
            .owners
            .0
            .values()
            .filter(|owner| controlled(owner.controller.as_ref(), uids));
        let controller_uids: BTreeSet<_> = intermediates
            .map(|owner| owner.uid.clone())
            .chain(uids.iter().cloned())
            .collect();
        let pods = self
            .pods
            .0
            .values()
            .filter(|pod| controlled(pod.controller.as_ref(), &controller_uids));
        pods.map(|pod| format!("{}/{}", pod.namespace, pod.name))
            .collect()
    }

    fn owner(
        &self,
        kind: &GroupKind,
        namespace: &str,
        controller: Option<&ControllerRef>,
    ) -> Option<&Owner> {
        let controller = controller?;
        let kind_index = kinds().iter().position(|known| known == kind)?;
        let namespace = namespace_of(kind_index, namespace);
        let owner = self.owners.0.get(&(
            kind_index,
            namespace.to_owned(),
            controller.name.to_string(),
        ))?;
        (controller.kind == *kind && owner.uid == controller.uid).then_some(owner)
    }

    fn query(&self, rules: &[Rule], namespace: &str, name: &str) -> QueryResult {
        let rule_matches = self
            .pods
            .0
            .iter()
            .filter(|((_, in_namespace, pod_name), _)| {
                (in_namespace.as_str(), pod_name.as_str()) == (namespace, name)
            });
        let governed = rule_matches
            .map(|((rule_index, ..), pod)| (&rules[*rule_index], pod))
            .next();
        let owner = governed.and_then(|(rule, pod)| {
            let owner_rule = rule.spec.owner.as_ref()?;
            let controller = match &owner_rule.through {
                None => pod.controller.as_ref(),
                Some(through) => self
                    .owner(through, namespace, pod.controller.as_ref())?
                    .controller
                    .as_ref(),
            };
            self.owner(&owner_rule.kind, namespace, controller)
        });
        let linked = governed.map(|(rule, pod)| {
            let label = LABELS
                .iter()
                .position(|label| rule.spec.linked_label.as_deref() == Some(label));
            let with_label = self
                .linked
                .0
                .iter()
                .filter(|((label_index, ..), _)| Some(*label_index) == label)
                .map(|(_, linked_pod)| linked_pod);
            let linked_to_pod = with_label.filter(|linked_pod| {
                *linked_pod.namespace == *namespace && *linked_pod.to == *name
            });
            let applies = |linked_pod: &&LinkedPod| {
                !linked_pod.finished
                    && linked_pod.created >= pod.created
                    && linked_pod.name != pod.name
            };
            linked_to_pod
                .filter(applies)
                .map(|linked_pod| linked_pod.object["is"].to_string())
                .collect()
        });
        let holds = self.holds.0.values().filter(|hold| {
            hold.spec.reason != HoldReason::Handover
                && hold.namespace == namespace
                && hold.spec.victim_name == name
        });
        QueryResult {
            governed: governed.map(|(rule, pod)| format!("{} {}", rule.spec.name, pod.uid)),
            owner: owner.map(|owner| owner.uid.to_string()),
            linked: linked.unwrap_or_default(),
            active_uid: self.active_uid(namespace, name),
            holds: holds.map(|hold| hold.name.clone()).collect(),
        }
    }

    fn active_uid(&self, namespace: &str, name: &str) -> Option<String> {
        let view = self
            .views
            .0
            .get(&(0, namespace.to_owned(), name.to_owned()))?;
        (!view.terminating && !view.is_finished()).then(|| view.uid.to_string())
    }

    fn has_busy_hints(&self, namespace: &str, name: &str) -> bool {
        self.views
            .0
            .get(&(0, namespace.to_owned(), name.to_owned()))
            .is_some_and(|view| view.has_busy_hints)
    }
}

const NAMESPACES: [&str; 2] = ["ci", "other"];
const NAMES: [&str; 3] = ["u", "v", "w"];

fn namespaces() -> impl Strategy<Value = &'static str> {
    select(NAMESPACES.to_vec())
}

fn names() -> impl Strategy<Value = &'static str> {
    select(NAMES.to_vec())
}

fn references() -> impl Strategy<Value = Option<(KindIndex, &'static str, u8)>> {
    proptest::option::weighted(0.8, (0..3_usize, names(), 0..2_u8))
}

fn pods() -> impl Strategy<Value = BusyPod> {
    (namespaces(), names(), 0..2_u8, references(), 0..3_i64).prop_map(
        |(namespace, name, incarnation, owner, created)| BusyPod {
            namespace: namespace.into(),
            controller: controller_of(namespace, owner.as_ref()),
            ..pod(name, &incarnation.to_string(), created)
        },
    )
}

fn owners(kind: KindIndex) -> impl Strategy<Value = Owner> {
    (namespaces(), names(), 0..2_u8, references(), any::<bool>()).prop_map(
        move |(namespace, name, incarnation, parent, flag)| Owner {
            // A cluster-scoped object can only have a cluster-scoped controller.
            controller: controller_of(
                namespace,
                parent
                    .as_ref()
                    .filter(|(parent_kind, ..)| kind != 1 || *parent_kind == 1),
            ),
            object: json!({ "says": flag }),
            ..owner(
                namespace_of(kind, namespace),
                name,
                &uid_of(kind, namespace, name, incarnation),
            )
        },
    )
}

fn links() -> impl Strategy<Value = LinkedPod> {
    (namespaces(), names(), names(), 0..3_i64, any::<bool>()).prop_map(
        |(namespace, name, to, created, finished)| LinkedPod {
            namespace: namespace.into(),
            finished,
            ..linked(name, to, created)
        },
    )
}

fn holds() -> impl Strategy<Value = HoldView> {
    (
        namespaces(),
        select(vec!["h", "i"]),
        select(HoldReason::ALL.to_vec()),
        names(),
        names(),
    )
        .prop_map(|(namespace, name, reason, victim, workload)| HoldView {
            namespace: namespace.into(),
            ..hold(name, reason, victim, workload)
        })
}

fn views() -> impl Strategy<Value = PodView> {
    (namespaces(), names(), 0..2_u8, any::<bool>(), any::<bool>()).prop_map(
        |(namespace, name, incarnation, terminating, has_busy_hints)| PodView {
            namespace: namespace.into(),
            uid: incarnation.to_string().as_str().into(),
            terminating,
            ..view(name, has_busy_hints)
        },
    )
}

/// Generates watch events. The object in a delete event can differ from the cached one.
fn watch_events<T: Clone + std::fmt::Debug + 'static>(
    objects: impl Strategy<Value = T> + Clone + 'static,
) -> BoxedStrategy<WatchEvent<T>> {
    prop_oneof![
        5 => objects.clone().prop_map(WatchEvent::Apply),
        2 => objects.clone().prop_map(WatchEvent::Delete),
        1 => proptest::collection::vec(objects, 0..5).prop_map(WatchEvent::Replace),
    ]
    .boxed()
}

fn changes() -> impl Strategy<Value = Change> {
    prop_oneof![
        4 => (0..4_usize, watch_events(pods().boxed())).prop_map(|(rule, event)| Change::Pods(rule, event)),
        4 => (0..3_usize).prop_flat_map(|kind| {
            watch_events(owners(kind).boxed()).prop_map(move |event| Change::Owners(kind, event))
        }),
        2 => (select(LABELS.to_vec()), watch_events(links().boxed())).prop_map(|(label, event)| Change::Linked(label, event)),
        1 => watch_events(holds().boxed()).prop_map(Change::Holds),
        1 => watch_events(views().boxed()).prop_map(Change::Views),
    ]
}

fn feed<T>(mut sink: impl Sink<T>, event: WatchEvent<T>) {
    match event {
        WatchEvent::Apply(object) => sink.apply(object),
        WatchEvent::Delete(object) => sink.delete(object),
        WatchEvent::Replace(listed) => sink.replace(listed),
    }
}

impl Cluster {
    fn apply(&self, change: Change) {
        match change {
            Change::Pods(rule, event) => feed(self.pods(rule), event),
            Change::Owners(kind, event) => feed(self.owners(kinds()[kind].clone()), event),
            Change::Linked(label, event) => feed(self.linked(label), event),
            // One sink, `IndexSink`, accepts both holds and pod views.
            Change::Holds(event) => feed(self.views(), event),
            Change::Views(event) => feed(self.views(), event),
        }
    }

    /// Returns the query result of every pod, and whether the pod has Belay's hints.
    fn query_all(&self) -> BTreeMap<String, (QueryResult, bool)> {
        query_each_pod(|namespace, name| {
            (
                self.query(namespace, name),
                self.index.has_busy_hints(&PodKey::new(namespace, name)),
            )
        })
    }
}

fn query_each_pod<V>(query: impl Fn(&str, &str) -> V) -> BTreeMap<String, V> {
    let keys = NAMESPACES
        .into_iter()
        .flat_map(|namespace| NAMES.map(|name| (namespace, name)));
    keys.map(|(namespace, name)| (format!("{namespace}/{name}"), query(namespace, name)))
        .collect()
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn cache_matches_model_and_enqueues_changed_pods(
        changes in proptest::collection::vec(changes(), 1..60),
    ) {
        let (cluster, mut model) = (Cluster::new(), Model::default());
        let mut before = cluster.query_all();
        for change in changes {
            let affected = model.apply(&change);
            cluster.apply(change.clone());
            let results = cluster.query_all();
            let expected = query_each_pod(|namespace, name| {
                (model.query(cluster.index.rules(), namespace, name), model.has_busy_hints(namespace, name))
            });
            prop_assert_eq!(&results, &expected, "after {:?}", change);
            let enqueued: BTreeSet<_> = cluster.take_enqueued().into_iter().collect();
            for (key, result) in &results {
                // A pod whose result changed must be enqueued. The exception is a change of only `active_uid` in a pod without
                // holds, so for such a pod the new `active_uid` is copied into the previous result before comparing.
                let adjusted_before = (before[key].0.holds.is_empty() && result.0.holds.is_empty())
                    .then(|| (QueryResult { active_uid: result.0.active_uid.clone(), ..before[key].0.clone() }, before[key].1));
                let is_unchanged = adjusted_before.as_ref().unwrap_or(&before[key]) == result;
                prop_assert!(is_unchanged || enqueued.contains(key), "{} changed but was not enqueued after {:?}", key, change);
            }
            prop_assert!(
                enqueued.is_subset(&affected),
                "enqueued {:?}, but only {:?} can be affected by {:?}", enqueued, affected, change
            );
            before = results;
        }
        for rule in 0..4 {
            cluster.apply(Change::Pods(rule, WatchEvent::Replace(Vec::new())));
        }
        for kind in 0..3 {
            cluster.apply(Change::Owners(kind, WatchEvent::Replace(Vec::new())));
        }
        for label in LABELS {
            cluster.apply(Change::Linked(label, WatchEvent::Replace(Vec::new())));
        }
        cluster.apply(Change::Holds(WatchEvent::Replace(Vec::new())));
        cluster.apply(Change::Views(WatchEvent::Replace(Vec::new())));
        prop_assert!(cluster.index.is_empty(), "the cache still has entries for deleted objects");
    }

    #[test]
    fn deleting_each_object_empties_cache(changes in proptest::collection::vec(changes(), 1..60)) {
        let (cluster, mut model) = (Cluster::new(), Model::default());
        for change in changes {
            model.apply(&change);
            cluster.apply(change);
        }
        for ((rule, ..), pod) in model.pods.0 {
            cluster.apply(Change::Pods(rule, WatchEvent::Delete(pod)));
        }
        for ((kind, ..), owner) in model.owners.0 {
            cluster.apply(Change::Owners(kind, WatchEvent::Delete(owner)));
        }
        for ((label, ..), linked) in model.linked.0 {
            cluster.apply(Change::Linked(LABELS[label], WatchEvent::Delete(linked)));
        }
        for hold in model.holds.0.into_values() {
            cluster.apply(Change::Holds(WatchEvent::Delete(hold)));
        }
        for view in model.views.0.into_values() {
            cluster.apply(Change::Views(WatchEvent::Delete(view)));
        }
        prop_assert!(cluster.index.is_empty(), "the cache still has entries for deleted objects");
    }
}
