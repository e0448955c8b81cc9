use serde_json::json;

use super::SecurityLevel::{Baseline, Restricted};
use super::*;

#[test]
fn violation_has_the_least_strict_level_that_rejects_the_pod() {
    let compliant = json!({"hostPID": false, "hostUsers": true,
        "securityContext": {"runAsNonRoot": true, "runAsUser": 1, "seccompProfile": {"type": "RuntimeDefault"}},
        "containers": [{"name": "main", "securityContext": {"privileged": false, "allowPrivilegeEscalation": false,
            "runAsNonRoot": null, "capabilities": {"add": ["NET_BIND_SERVICE"], "drop": ["ALL"]}}}]});
    let table = [
        ("/hostUsers", json!(false), None),
        ("/hostPID", json!(true), Some(Baseline)),
        (
            "/containers/0/securityContext/privileged",
            json!(true),
            Some(Baseline),
        ),
        (
            "/containers/0/securityContext/capabilities/add/0",
            json!("NET_ADMIN"),
            Some(Baseline),
        ),
        (
            "/securityContext/seccompProfile/type",
            json!("Unconfined"),
            Some(Baseline),
        ),
        (
            "/containers/0/securityContext/capabilities/add/0",
            json!("CHOWN"),
            Some(Restricted),
        ),
        (
            "/containers/0/securityContext/capabilities/drop",
            json!([]),
            Some(Restricted),
        ),
        (
            "/containers/0/securityContext/runAsNonRoot",
            json!(false),
            Some(Restricted),
        ),
        (
            "/containers/0/securityContext",
            json!(null),
            Some(Restricted),
        ),
        ("/securityContext/runAsUser", json!(0), Some(Restricted)),
        (
            "/securityContext/seccompProfile",
            json!(null),
            Some(Restricted),
        ),
    ];
    for (pointer, value, expected) in table {
        let mut spec = compliant.clone();
        *spec.pointer_mut(pointer).unwrap() = value;
        let spec: PodSpec = serde_json::from_value(spec).unwrap();
        assert_eq!(
            spec.security_violation().map(|(level, _)| level),
            expected,
            "{pointer}"
        );
    }
}

#[test]
fn windows_pod_is_exempt_only_from_the_linux_checks() {
    let table = [
        ("windows", json!({"runAsNonRoot": true}), None),
        (
            "windows",
            json!({}),
            Some("does not set runAsNonRoot to true"),
        ),
        (
            "linux",
            json!({"runAsNonRoot": true}),
            Some("does not set allowPrivilegeEscalation to false"),
        ),
    ];
    for (os, context, expected) in table {
        let spec = json!({"os": {"name": os}, "securityContext": context, "containers": [{"name": "main"}]});
        let spec: PodSpec = serde_json::from_value(spec).unwrap();
        assert_eq!(
            spec.security_violation().map(|(_, cause)| cause),
            expected,
            "{os} {context}"
        );
    }
}
