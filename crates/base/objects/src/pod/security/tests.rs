use serde_json::json;

use super::SecurityLevel::{Baseline, Restricted};
use super::*;

fn latest(level: SecurityLevel) -> SecurityPolicy {
    SecurityPolicy {
        level,
        version: None,
    }
}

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
        let rejects = |level: &SecurityLevel| {
            spec.security_violations()
                .rejection(latest(*level))
                .is_some()
        };
        assert_eq!(
            [Baseline, Restricted].into_iter().find(rejects),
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
            spec.security_violations().rejection(latest(Restricted)),
            expected,
            "{os} {context}"
        );
    }
}

#[test]
fn rules_are_those_of_the_enforced_version() {
    struct Case {
        pod: serde_json::Value,
        allowed_by: &'static str,
        rejected_by: &'static [&'static str],
    }
    let pod = |context: serde_json::Value| json!({"containers": [{"name": "main", "securityContext": context}]});
    let profile = json!({"type": "RuntimeDefault"});
    let mut windows = pod(json!({"runAsNonRoot": true}));
    windows["os"] = json!({"name": "windows"});
    let mut isolated = pod(
        json!({"allowPrivilegeEscalation": false, "seccompProfile": profile,
        "capabilities": {"drop": ["ALL"]}}),
    );
    isolated["hostUsers"] = json!(false);

    let cases = [
        Case {
            pod: pod(json!({"runAsNonRoot": true})),
            allowed_by: "v1.7",
            rejected_by: &["v1.8"],
        },
        Case {
            pod: pod(json!({"runAsNonRoot": true, "allowPrivilegeEscalation": false})),
            allowed_by: "v1.18",
            rejected_by: &["v1.19"],
        },
        Case {
            pod: pod(
                json!({"runAsNonRoot": true, "allowPrivilegeEscalation": false, "seccompProfile": profile}),
            ),
            allowed_by: "v1.21",
            rejected_by: &["v1.22", "latest", "1.21", "v1.21.3", ""],
        },
        Case {
            pod: windows,
            allowed_by: "v1.25",
            rejected_by: &["v1.24"],
        },
        Case {
            pod: isolated,
            allowed_by: "v1.35",
            rejected_by: &["v1.34"],
        },
    ];
    for case in cases {
        let spec: PodSpec = serde_json::from_value(case.pod).unwrap();
        let rejection = |version: &str| {
            let labels = json!({"pod-security.kubernetes.io/enforce": "restricted",
                "pod-security.kubernetes.io/enforce-version": version});
            let namespace = serde_json::from_value(json!({"labels": labels})).unwrap();
            spec.security_violations()
                .rejection(SecurityPolicy::enforced_in(&namespace).unwrap())
        };
        assert_eq!(rejection(case.allowed_by), None, "{}", case.allowed_by);
        for version in case.rejected_by {
            assert!(rejection(version).is_some(), "{version}");
        }
    }
}
