//! Pods that share a disk.

use super::*;

/// Creates three nodes. Two pods on `n3` share a disk, and each of the other nodes has capacity for only one of them.
fn shared_disk() -> Scene {
    let volume = json!({"name": "data", "persistentVolumeClaim": {"claimName": "data"}});
    let user = json!({"spec": {"volumes": [volume]}});
    pool(&json!({}), 2, "2500m")
        .node("n3", "a", &json!({}))
        .pod("uploader-1", "n3", "1", &user)
        .pod("encoder-1", "n3", "1", &user)
        .with(json!({"kind": "PersistentVolumeClaim", "metadata": {"name": "data", "namespace": "shop"},
            "spec": {"volumeName": "pv", "accessModes": ["ReadWriteOnce"]}, "status": {"phase": "Bound"}}))
        .with(json!({"kind": "PersistentVolume", "metadata": {"name": "pv"},
            "spec": {"csi": {"driver": "disk.example.com"}}}))
}

#[test]
fn no_search_splits_a_shared_disk_but_karpenter_is_predicted_to() {
    for search in [Search::Full, Search::Prefixes] {
        let options = PlanOptions {
            search,
            ..PlanOptions::default()
        };
        let savings = run_with(&shared_disk(), &options);
        assert_eq!(savings.target.nodes.after, 3, "{search:?}");

        let node = savings.nodes.iter().find(|node| node.name == "n3").unwrap();
        assert_eq!(node.reason, Some(Reason::VolumeAffinity), "{search:?}");
        let karpenter = node.autoscaler.as_ref().unwrap();
        assert!(karpenter.removes, "{search:?}: {karpenter:?}");
    }
}
