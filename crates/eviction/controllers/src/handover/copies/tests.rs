use belay_holds::view::WorkloadKind;

use super::*;
use belay_cache::project::object_ref;

#[test]
fn removed_copy_is_rewritten_once_per_record() {
    let (copies, key) = (SurgeCopies::default(), WorkloadKey::new("shop", "web"));
    let is_written = |label| {
        let (kind, workload) = (
            WorkloadKind::Deployment,
            object_ref(&kube::api::ObjectMeta::default()),
        );
        let sequence = [Action::CopySurge {
            kind,
            workload,
            record: RaisedField::Minimum.parse_label(Some(label), "", None),
        }];
        let is_allowed = !copies.exceeds_write_limit(&key, &sequence);
        if is_allowed {
            copies.record_success(&key, &sequence);
        }
        is_allowed
    };
    let (first, second) = ("minimum.3.3.1.50", "minimum.3.3.1.90");
    assert_eq!(
        [first, first, first, first, second, "none"].map(is_written),
        [true, true, false, false, true, true]
    );
}
