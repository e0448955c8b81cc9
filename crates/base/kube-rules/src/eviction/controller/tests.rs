use std::collections::BTreeMap;

use super::*;

/// A pod with these entries as both its labels and its annotations.
fn pod(entries: &BTreeMap<String, String>) -> PodIdentity<'_> {
    PodIdentity {
        namespace: "shop",
        name: "web",
        labels: entries,
        annotations: entries,
    }
}

#[test]
fn guard_pod_of_openshift_belongs_to_its_node() {
    let labels = BTreeMap::from([("app".to_owned(), "guard".to_owned())]);
    let guard = PodIdentity {
        namespace: "openshift-etcd",
        name: "etcd-guard-master-0",
        ..pod(&labels)
    };
    assert_eq!(
        Controller::new(&guard, []),
        Controller::NodeOperator(Operator::OpenShift)
    );

    let no_labels = BTreeMap::new();
    for other in [
        PodIdentity {
            namespace: "shop",
            ..guard
        },
        PodIdentity {
            name: "debug",
            ..guard
        },
        PodIdentity {
            labels: &no_labels,
            ..guard
        },
    ] {
        assert_eq!(Controller::new(&other, []), Controller::None, "{other:?}");
    }
}

#[test]
fn pod_is_classified_by_its_owners() {
    let longhorn = Controller::NodeOperator(Operator::Longhorn);
    let table: [(&[_], _); 15] = [
        (&[], Controller::None),
        (&[("v1", "ConfigMap", false)], Controller::None),
        (&[("apps/v1", "ReplicaSet", false)], Controller::None),
        (
            &[("v1", "ConfigMap", false), ("apps/v1", "ReplicaSet", true)],
            Controller::ReplicaSet,
        ),
        (
            &[
                ("v1", "ReplicationController", true),
                ("v1", "ConfigMap", false),
            ],
            Controller::ReplicaSet,
        ),
        (&[("apps/v1", "StatefulSet", true)], Controller::StatefulSet),
        (&[("batch/v1", "Job", true)], Controller::Job),
        (
            &[("batch.volcano.sh/v1alpha1", "Job", true)],
            Controller::Custom,
        ),
        (&[("apps/v1", "DaemonSet", true)], Controller::DaemonSet),
        (
            &[("apps.kruise.io/v1alpha1", "DaemonSet", true)],
            Controller::CustomDaemonSet,
        ),
        (&[("apps/v1", "Deployment", true)], Controller::Detached),
        (&[("v1", "Node", true)], Controller::Kubelet),
        (
            &[("longhorn.io/v1beta2", "InstanceManager", true)],
            longhorn,
        ),
        (
            &[("longhorn.io/v1beta1", "InstanceManager", false)],
            longhorn,
        ),
        (
            &[("longhorn.io/v1beta2", "ShareManager", true)],
            Controller::Custom,
        ),
    ];
    for (owners, expected) in table {
        let references = owners
            .iter()
            .map(|&(api_version, kind, is_controller)| OwnerRef {
                api_version,
                kind,
                is_controller,
            });
        assert_eq!(
            Controller::new(&pod(&BTreeMap::new()), references),
            expected,
            "{owners:?}"
        );
    }
    let mirror = BTreeMap::from([(MIRROR.to_owned(), "hash".to_owned())]);
    assert_eq!(Controller::new(&pod(&mirror), []), Controller::Kubelet);
}
