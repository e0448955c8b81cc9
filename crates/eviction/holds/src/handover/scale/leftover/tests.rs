use super::*;
use crate::view::surge::SurgeRecord;
use crate::view::{ObjectRef, ScalerKind};
use belay_testing::START;

fn raised_autoscaler(minimum: Option<i32>, surge: Option<i32>) -> AutoscalerView {
    AutoscalerView {
        scaler_kind: ScalerKind::HorizontalPodAutoscaler,
        object: ObjectRef {
            namespace: "shop".into(),
            name: "web".into(),
            uid: "h".into(),
            resource_version: "7".into(),
        },
        target: "web".into(),
        minimum,
        generated_minimum: None,
        maximum: 9,
        paused: false,
        surge: surge.map(|surge| SurgeRecord {
            workload: "gone".into(),
            original: Some(2),
            base: 3,
            floor: 3,
            surge,
            awaited: Vec::new(),
            released: Vec::new(),
            since: START,
            renewed: false,
            revision: None,
        }),
    }
}

#[test]
fn leftover_minimum_is_restored_unless_changed_externally() {
    let describe_actions = |autoscaler: &AutoscalerView| {
        let plan = crate::handover::Plan {
            sequences: vec![leftover(autoscaler)],
            ..Default::default()
        };
        crate::testing::describe_plan(&plan).concat()
    };
    let restored = ["HorizontalPodAutoscaler: 2, no record", "event: SurgeEnded"];
    assert_eq!(
        describe_actions(&raised_autoscaler(Some(4), Some(1))),
        restored
    );
    let only_record_removed = ["HorizontalPodAutoscaler: no record"];
    assert_eq!(
        describe_actions(&raised_autoscaler(Some(5), Some(1))),
        only_record_removed,
        "another client set the minimum to 5"
    );
    assert_eq!(
        describe_actions(&raised_autoscaler(Some(2), Some(0))),
        only_record_removed,
        "the minimum is already restored"
    );
    assert_eq!(
        leftover(&raised_autoscaler(Some(4), None)),
        [],
        "there is no surge"
    );
}
