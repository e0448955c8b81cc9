use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::*;

fn rewritten<T: DeserializeOwned + serde::Serialize>(json: &Value) -> Value {
    serde_json::to_value(serde_json::from_str::<T>(&json.to_string()).unwrap()).unwrap()
}

#[test]
fn v1beta1_device_is_serialized_as_v1() {
    let v1 = json!({"driver": "gpu.example.com", "devices": [
        {"name": "gpu-0", "attributes": {"index": {"int": 0}}, "capacity": {"memory": {"value": "80"}}},
    ]});
    let v1beta1 = json!({"driver": "gpu.example.com", "nodeName": null, "devices": [
        {"name": "gpu-0", "basic": {"attributes": {"index": {"int": 0}}, "capacity": {"memory": {"value": 80}}}},
    ]});
    assert_eq!(rewritten::<ResourceSliceSpec>(&v1beta1), v1);
    assert_eq!(rewritten::<ResourceSliceSpec>(&v1), v1);
}

#[test]
fn device_fields_are_read_in_any_order_and_may_be_null() {
    let expected = json!({"driver": "d", "devices": [{"name": "a", "attributes": {"x": {"int": 1}, "y": {"int": 2}}}]});
    let attributes = r#""attributes": {"y": {"int": 2}, "x": {"int": 1}}"#;
    for fields in [
        format!(
            r#""name": "a", {attributes}, "capacity": null, "consumesCounters": null, "unknown": [1]"#
        ),
        format!(r#""basic": null, {attributes}, "name": "a""#),
        format!(r#""basic": {{{attributes}}}, "name": "a""#),
        format!(r#""name": "a", "basic": {{{attributes}}}"#),
    ] {
        let text = format!(r#"{{"driver": "d", "devices": [{{{fields}}}]}}"#);
        let spec: ResourceSliceSpec = serde_json::from_str(&text).unwrap();
        assert_eq!(
            spec.devices[0]
                .attributes
                .get("y")
                .and_then(|value| value.int),
            Some(2),
            "{fields}"
        );
        assert_eq!(serde_json::to_value(spec).unwrap(), expected, "{fields}");
    }
    assert_eq!(
        rewritten::<ResourceSliceSpec>(&json!({"driver": "d", "devices": null})),
        json!({"driver": "d"})
    );
}

#[test]
fn slice_with_too_many_devices_is_rejected() {
    let text = format!(
        r#"{{"driver": "d", "devices": [{}{{}}]}}"#,
        "{},".repeat(slice::device_list::MAX_SLICE_DEVICES)
    );
    let error = serde_json::from_str::<ResourceSliceSpec>(&text)
        .unwrap_err()
        .to_string();
    assert!(
        error.contains("exceeds the limit of 100000 devices per ResourceSlice"),
        "{error}"
    );
}

#[test]
fn modifying_a_clone_does_not_modify_the_original() {
    let written =
        json!({"driver": "d", "devices": [{"attributes": {"x": {"int": 1}, "y": {"int": 2}}}]});
    let original: ResourceSliceSpec = serde_json::from_value(written.clone()).unwrap();
    let mut modified = original.clone();
    modified.devices[0]
        .attributes
        .update(|name| name == "y", |value| value.int = Some(3));
    let values: Vec<_> = modified.devices[0]
        .attributes
        .values()
        .map(|value| value.int)
        .collect();
    assert_eq!(values, [Some(1), Some(3)]);
    assert_eq!(serde_json::to_value(original).unwrap(), written);
}

#[test]
fn v1beta1_request_is_serialized_as_v1_without_config() {
    let either =
        json!({"name": "nic", "firstAvailable": [{"name": "fast", "deviceClassName": "nic"}]});
    let v1 = json!({"devices": {"requests": [
        {"name": "gpu", "exactly": {"deviceClassName": "gpu", "count": 2, "adminAccess": false}}, either,
    ]}});
    let v1beta1 = json!({"devices": {
        "requests": [{"name": "gpu", "deviceClassName": "gpu", "count": 2, "adminAccess": false}, either],
        "config": [{"opaque": {"driver": "gpu.example.com", "parameters": {"token": "secret"}}}],
    }});
    assert_eq!(rewritten::<ResourceClaimSpec>(&v1beta1), v1);
    assert_eq!(rewritten::<ResourceClaimSpec>(&v1), v1);
}

#[test]
fn meaningful_empty_objects_are_preserved() {
    let (allocated, taints_all) = (
        json!({"allocation": {}}),
        json!({"deviceSelector": {}, "taint": {"key": "a", "effect": "None"}}),
    );
    assert_eq!(rewritten::<ResourceClaimStatus>(&allocated), allocated);
    assert_eq!(rewritten::<DeviceTaintRuleSpec>(&taints_all), taints_all);
}
