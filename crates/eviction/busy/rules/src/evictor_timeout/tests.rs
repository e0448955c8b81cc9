use super::*;
use belay_holds::evictors::recognize;

#[test]
fn warns_only_for_known_shorter_timeout() {
    let autoscaler = recognize("system:serviceaccount:kube-system:cluster-autoscaler");
    let warning = evictor_timeout_warning(autoscaler, SignedDuration::from_hours(6))
        .expect("a six-hour hold needs a warning");
    assert!(
        warning.starts_with("Cluster Autoscaler waits up to 2 min"),
        "{warning}"
    );
    assert_eq!(
        evictor_timeout_warning(autoscaler, SignedDuration::from_secs(30)),
        None
    );
    assert_eq!(
        evictor_timeout_warning(recognize("kubernetes-admin"), SignedDuration::from_hours(6)),
        None
    );
}
