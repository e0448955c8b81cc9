//! Tests that intact objects are used when other parts of the input are truncated or unreadable.

use belay_messages::WarningReason;
use belay_messages::WarningReason::{PartialInput, UnreadableObject};
use serde_json::{Value, json};

use super::written::{cluster, written};
use super::*;

pub(super) fn node(name: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name}})
}

fn bad_pod(name: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "namespace": "shop"},
        "spec": {"containers": [{"resources": {"requests": {"cpu": "many"}}}]}})
}

fn list(items: &[Value]) -> Value {
    json!({"apiVersion": "v1", "items": items, "kind": "List"})
}

fn yaml(value: &Value) -> String {
    serde_saphyr::to_string(value).unwrap()
}

pub(super) fn reasons(info: &InputInfo) -> Vec<WarningReason> {
    info.input_warnings()
        .iter()
        .map(|warning| warning.reason)
        .collect()
}

#[test]
fn damaged_input_gives_intact_objects_and_one_warning() {
    let (a, b) = (node("a"), node("b"));
    let both = list(&[a.clone(), b.clone()]);
    let with_bad = list(&[a.clone(), bad_pod("x"), b.clone()]);
    let log = "==== START logs for container c of pod shop/x ====\n{\"level\": ";
    let closing = "Cluster info dumped to standard output";
    let item =
        |name: &str| format!("- apiVersion: v1\n  kind: Node\n  metadata:\n    name: {name}\n");
    let yaml_list = |middle: &str| {
        format!(
            "apiVersion: v1\nitems:\n{}{middle}{}kind: List\n",
            item("a"),
            item("b")
        )
    };
    let table = [
        (
            format!("{both:#}\n{log}"),
            PartialInput,
            "1 file is truncated",
        ),
        (yaml(&both) + log, PartialInput, "1 file is truncated"),
        (
            format!("{both:#}\n{closing}"),
            PartialInput,
            "cluster-info dump",
        ),
        (
            format!("{}{closing}\n", yaml(&both)),
            PartialInput,
            "cluster-info dump",
        ),
        (
            format!("{}---\n{}", yaml(&a), yaml(&b).trim_end()),
            PartialInput,
            "does not end with a newline",
        ),
        (
            with_bad.to_string(),
            UnreadableObject,
            "line 1): spec.containers[0].resources.requests.cpu: invalid value, expected",
        ),
        (format!("{with_bad:#}"), UnreadableObject, "Pod shop/x ("),
        (yaml(&with_bad), UnreadableObject, "Pod shop/x ("),
        (
            format!("{a}\n{}\n{b}\n", bad_pod("x")),
            UnreadableObject,
            "Pod shop/x (",
        ),
        (
            format!("{a}\n{{\"kind\" 1}}\n{b}\n"),
            UnreadableObject,
            "f, line 2: invalid JSON",
        ),
        (
            format!("{}---\nmetadata: \"\n---\n{}", yaml(&a), yaml(&b)),
            UnreadableObject,
            "all or part of 1 file",
        ),
        (
            yaml_list(&(item("x") + "  status: \"\n")),
            UnreadableObject,
            "f, line 11): unclosed quote",
        ),
        (
            yaml_list("- metadata:\n    name: x\n"),
            UnreadableObject,
            "f, line 7): item has no `kind`",
        ),
        (
            format!("$ kubectl get nodes -o yaml\n{}", yaml(&both)),
            UnreadableObject,
            "f, line 1: this line is not",
        ),
        (
            yaml(&both) + "Error from server (Forbidden): pods is forbidden\n",
            UnreadableObject,
            "this line is not part of an object",
        ),
    ];
    for (text, reason, expected) in table {
        let (objects, info) =
            read_bytes("f", text.as_bytes()).unwrap_or_else(|error| panic!("{error}\n{text}"));
        assert_eq!(names(&objects), ["Node a", "Node b"], "{text}");
        let warnings = info.input_warnings();
        assert_eq!(reasons(&info), [reason], "{text}\n{warnings:?}");
        assert!(
            warnings[0].message.contains(expected),
            "{text}\n{warnings:?}"
        );
    }
}

#[test]
fn list_cut_at_any_byte_gives_only_whole_objects_and_a_warning() {
    let labelled = |name| json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name, "uid": "last"}});
    let full = list(&["a", "b", "c"].map(labelled));
    for text in [full.to_string(), format!("{full:#}"), yaml(&full)] {
        let expected = super::written::objects(Cluster::from_reader("f", text.as_bytes()).unwrap());
        let mut most = 0;
        for end in 0..text.rfind("kind").unwrap() {
            let Ok(cluster) = Cluster::from_reader("f", &text.as_bytes()[..end]) else {
                continue;
            };
            let warnings = reasons(&cluster.info);
            let objects = super::written::objects(cluster);
            assert!(
                expected.starts_with(&objects) && !objects.is_empty(),
                "{}",
                &text[..end]
            );
            assert_eq!(warnings, [PartialInput], "{}", &text[..end]);
            most = most.max(objects.len());
        }
        assert!(most >= 2, "{text}");
    }
}

#[test]
fn many_unreadable_objects_give_one_short_warning() {
    let items: Vec<Value> = (0..10_000)
        .map(|index| bad_pod(&format!("p{index}")))
        .chain([node("a")])
        .collect();
    let cluster = Cluster::from_reader("f", list(&items).to_string().as_bytes()).unwrap();
    let [warning] = cluster.info.input_warnings().try_into().unwrap();
    assert!(
        warning.message.contains("skipped 10000 objects") && warning.message.len() < 600,
        "{warning:?}"
    );
    assert_eq!(
        (warning.objects.len(), &*warning.objects[0]),
        (20, "Pod shop/p0")
    );
}

#[test]
fn source_without_readable_objects_is_rejected() {
    let dir = TempDir::new();
    let nodes = dir.write("nodes.json", &node("a").to_string());
    let bad = dir.write("bad.json", &bad_pod("x").to_string());
    let failed = dir.write(
        "failed.yaml",
        "error: You must be logged in to the server\n",
    );
    assert!(
        read_paths(&[&bad])
            .unwrap_err()
            .contains("bad.json, line 1: spec.containers[0].resources.requests.cpu: invalid value")
    );
    assert!(
        read_paths(&[&nodes, &failed])
            .unwrap_err()
            .contains("failed.yaml, line 1: input contains an error")
    );
    assert_eq!(
        reasons(&read_paths(&[&nodes, &bad]).unwrap().1),
        [UnreadableObject]
    );
    std::fs::remove_file(nodes).unwrap();
    assert!(read_paths(&[dir.path()]).is_err());
}

#[test]
fn objects_without_kind_are_recognized_by_their_fields() {
    let table = [
        (Some("Pod"), json!({"spec": {"containers": []}})),
        (
            Some("Node"),
            json!({"status": {"allocatable": {"cpu": "1"}}}),
        ),
        (
            Some("DaemonSet"),
            json!({"spec": {"selector": {}}, "status": {"desiredNumberScheduled": 0}}),
        ),
        (
            Some("PodDisruptionBudget"),
            json!({"spec": {"selector": {}, "minAvailable": 1}}),
        ),
        (
            Some("PersistentVolume"),
            json!({"spec": {"accessModes": [], "capacity": {}}}),
        ),
        (
            Some("PersistentVolumeClaim"),
            json!({"spec": {"accessModes": [], "resources": {}}}),
        ),
        (
            Some("StorageClass"),
            json!({"provisioner": "ebs.csi.aws.com"}),
        ),
        (Some("LimitRange"), json!({"spec": {"limits": []}})),
        (Some("ResourceQuota"), json!({"spec": {"hard": {}}})),
        (
            Some("Namespace"),
            json!({"spec": {"finalizers": ["kubernetes"]}}),
        ),
        (
            None,
            json!({"spec": {"selector": {}, "replicas": 1, "template": {"spec": {"containers": []}}}}),
        ),
        (None, json!({"spec": "text"})),
    ];
    for (kind, mut object) in table {
        object["metadata"] = json!({"name": "x"});
        let array = json!([object]);
        for text in [
            object.to_string(),
            array.to_string(),
            yaml(&object),
            yaml(&array),
        ] {
            let found = read_bytes("f", text.as_bytes())
                .ok()
                .map(|(objects, _)| names(&objects));
            assert_eq!(found, kind.map(|kind| vec![format!("{kind} x")]), "{text}");
        }
    }
}

#[test]
fn old_karpenter_objects_and_budgets_give_no_warning() {
    let object = |version: &str, kind: &str, spec: Value| json!({"apiVersion": version, "kind": kind, "metadata": {"name": "old"}, "spec": spec});
    let class = json!({"apiVersion": "karpenter.k8s.aws/v1beta1", "kind": "EC2NodeClass", "name": "default"});
    let pool = json!({"limits": {"cpu": 1000}, "template": {"spec": {"nodeClassRef": class, "kubelet": {"maxPods": 9}}},
        "disruption": {"consolidationPolicy": "WhenEmpty", "consolidateAfter": "30s", "expireAfter": "Never"}});
    let items = [
        object(
            "karpenter.sh/v1alpha5",
            "Provisioner",
            json!({"limits": {"resources": {"cpu": 1}}}),
        ),
        object(
            "karpenter.sh/v1alpha5",
            "Machine",
            json!({"machineTemplateRef": {"name": "default"}}),
        ),
        object("karpenter.sh/v1beta1", "NodePool", pool),
        object(
            "karpenter.sh/v1beta1",
            "NodeClaim",
            json!({"nodeClassRef": class}),
        ),
        object(
            "policy/v1beta1",
            "PodDisruptionBudget",
            json!({"minAvailable": "50%"}),
        ),
    ];
    let (objects, info) = read_bytes("f", yaml(&list(&items)).as_bytes()).unwrap();
    assert_eq!(
        names(&objects),
        ["NodePool old", "NodeClaim old", "PodDisruptionBudget old"]
    );
    assert_eq!(info.input_warnings(), []);
}

#[test]
fn snapshot_keeps_warnings_and_anonymised_snapshot_omits_their_names() {
    let (_dir, cluster) = cluster(&format!(
        "{}\n{{\"items\": [",
        list(&[node("a"), bad_pod("secret")])
    ));
    let warnings = cluster.info.input_warnings();
    assert_eq!(reasons(&cluster.info), [PartialInput, UnreadableObject]);
    let text = written(&cluster);
    let reread = Cluster::from_reader("snapshot", text.as_bytes()).unwrap();
    assert_eq!(
        (reread.info.input_warnings(), written(&reread)),
        (warnings, text)
    );

    let text = written(&reread.anonymised().unwrap());
    assert!(
        ["secret", "shop", "many", "cluster.yaml"]
            .iter()
            .all(|name| !text.contains(name)),
        "{text}"
    );
    let reread = Cluster::from_reader("snapshot", text.as_bytes()).unwrap();
    assert_eq!(reasons(&reread.info), [PartialInput, UnreadableObject]);
}

#[test]
fn autoscaler_status_is_read_from_any_namespace_and_kept_in_snapshot() {
    let config_map = |name: &str, status: &str| {
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, "namespace": "scaling"},
            "data": {"status": status}})
    };
    let status = "autoscalerStatus: Running\nnodeGroups: []\n";
    let (_dir, cluster) = cluster(&yaml(&list(&[
        config_map(AUTOSCALER_STATUS, status),
        config_map("other", "x"),
    ])));
    let reread = Cluster::from_reader("snapshot", written(&cluster).as_bytes()).unwrap();
    assert_eq!(reread.info.autoscaler_status.as_deref(), Some(status));
}

#[test]
fn anonymised_snapshot_still_warns_about_platform_pods() {
    let pod = |namespace| json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a", "namespace": namespace}});
    let table = [
        (["openshift-dns", "kube-system"], 1),
        (["openshift-dns", "shop"], 0),
        (["kube-system"; 2], 0),
    ];
    for (namespaces, warnings) in table {
        let (_dir, mut cluster) = cluster(&yaml(&list(&namespaces.map(pod))));
        cluster.store_namespace_warnings();
        let reread = Cluster::from_reader(
            "snapshot",
            written(&cluster.anonymised().unwrap()).as_bytes(),
        )
        .unwrap();
        assert_eq!(
            reasons(&reread.info),
            vec![PartialInput; warnings],
            "{namespaces:?}"
        );
    }
}

#[test]
fn plan_reports_old_snapshot_and_ignores_manifest_without_namespace() {
    use belay_scheduler::assessment::{Answer, assess};
    let header = |forecast| json!({"apiVersion": "belay.dev/v1alpha1", "kind": "ClusterSnapshot", "format": 1, "forecast": forecast});
    let pod = |namespace, node| json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web", "namespace": namespace}, "spec": {"nodeName": node}});
    let table = [
        (header(Value::Null), "emptyDir", true),
        (header(json!({})), "emptyDir", false),
        (pod("", ""), "pods from kube-system.", true),
        (pod("", "a"), "pods from default and kube-system.", true),
    ];
    for (item, text, expected) in table {
        let (objects, info) = read_bytes(
            "f",
            list(&[item, node("a"), pod("kube-system", "a")])
                .to_string()
                .as_bytes(),
        )
        .unwrap();
        let mut builder = belay_scheduler::Builder::default();
        builder.set_context(info.context());
        for object in objects {
            builder.add_object(object);
        }
        let cluster = builder.finish(jiff::Timestamp::UNIX_EPOCH, info.options());
        let gaps = assess(&cluster, Answer::Plan { evicts_pods: false }).gaps;
        assert_eq!(gaps.concat().contains(text), expected, "{gaps:?}");
    }
}

#[test]
fn input_that_ends_after_a_dash_is_truncated() {
    for end in ["-", "---\n-", "---\n  -", "--- -"] {
        assert!(
            read_bytes("f", end.as_bytes())
                .unwrap_err()
                .contains("unexpected end of input"),
            "{end}"
        );
        let (objects, info) = read_bytes("f", format!("{}\n{end}", node("a")).as_bytes()).unwrap();
        assert_eq!(names(&objects), ["Node a"], "{end}");
        assert!(
            info.input_warnings()[0]
                .message
                .contains("1 file is truncated"),
            "{end}"
        );
    }
}

#[test]
fn document_on_the_line_of_its_marker_is_not_skipped() {
    for end in ["", "\n", " \r\n"] {
        let (objects, info) =
            read_bytes("f", format!("--- {}{end}", node("a")).as_bytes()).unwrap();
        assert_eq!(names(&objects), ["Node a"], "{end:?}");
        assert!(info.input_warnings().is_empty(), "{end:?}");
    }
}
