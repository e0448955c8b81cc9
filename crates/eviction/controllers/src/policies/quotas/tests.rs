use serde_json::json;

use super::*;

#[test]
fn members_are_rejected_only_if_they_exceed_the_quota_together() {
    let quota: ResourceQuota = serde_json::from_value(json!({
        "metadata": {"namespace": "shop", "name": "pods"},
        "spec": {"hard": {"pods": "5"}},
        "status": {"used": {"pods": "2"}},
    }))
    .unwrap();

    let table: [(&[u32], bool); 5] = [
        (&[], false),
        (&[3], false),
        (&[4], true),
        (&[2, 1], false),
        (&[2, 2], true),
    ];
    for (counts, is_rejected) in table {
        let members: Vec<_> = counts
            .iter()
            .map(|count| (PodSpec::default(), *count))
            .collect();
        let rejection = first_rejection(vec![quota.clone()], &members);
        assert_eq!(
            rejection.is_some(),
            is_rejected,
            "{counts:?}: {rejection:?}"
        );
    }
}

#[test]
fn extra_pod_is_rejected_only_by_a_quota_that_it_uses() {
    let quota: ResourceQuota = serde_json::from_value(json!({
        "metadata": {"namespace": "shop", "name": "gpus"},
        "spec": {"hard": {"requests.nvidia.com/gpu": "1"}},
        "status": {"used": {"requests.nvidia.com/gpu": "0"}},
    }))
    .unwrap();
    let with_gpu: PodSpec = serde_json::from_value(json!({
        "containers": [{"name": "model", "resources": {"requests": {"nvidia.com/gpu": "1"}}}],
    }))
    .unwrap();
    let members = [(with_gpu.clone(), 2)];

    assert!(rejection_after(vec![quota.clone()], &members, &with_gpu).is_some());
    assert_eq!(
        rejection_after(vec![quota], &members, &PodSpec::default()),
        None
    );
}
