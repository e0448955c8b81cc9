use belay_decide::view::WorkloadKind;

use super::*;
use belay_cluster::project::object_ref;

#[test]
fn a_copy_that_is_taken_away_is_written_once_more_and_the_next_one_anew() {
    let (copies, key) = (Copies::default(), WorkloadKey::new("shop", "web"));
    let is_written = |label| {
        let (kind, workload) = (WorkloadKind::Deployment, object_ref(&kube::api::ObjectMeta::default()));
        let sequence = [Action::CopySurge { kind, workload, record: RaisedField::Minimum.read(Some(label), "", None) }];
        let is_due = !copies.is_given_up(&key, &sequence);
        if is_due {
            copies.succeeded(&key, &sequence);
        }
        is_due
    };
    let (one, next) = ("minimum.3.3.1.50", "minimum.3.3.1.90");
    assert_eq!([one, one, one, one, next, "none"].map(is_written), [true, true, false, false, true, true]);
}
