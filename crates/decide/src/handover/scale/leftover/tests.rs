use super::*;
use crate::testing::START;
use crate::view::ObjectRef;
use crate::view::ScalerKind;
use crate::view::surge::SurgeRecord;

fn raised(minimum: Option<i32>, surge: Option<i32>) -> AutoscalerView {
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
    let words = |autoscaler: &AutoscalerView| {
        let plan = crate::handover::Plan { sequences: vec![leftover(autoscaler)], ..Default::default() };
        crate::testing::describe_plan(&plan).concat()
    };
    let back = ["HorizontalPodAutoscaler: 2, no record", "event: SurgeEnded"];
    assert_eq!(words(&raised(Some(4), Some(1))), back);
    let record_alone = ["HorizontalPodAutoscaler: no record"];
    assert_eq!(words(&raised(Some(5), Some(1))), record_alone, "another client set the minimum to 5");
    assert_eq!(words(&raised(Some(2), Some(0))), record_alone, "the minimum is already restored");
    assert_eq!(leftover(&raised(Some(4), None)), [], "there is no surge");
}
