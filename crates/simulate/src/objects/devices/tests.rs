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
fn v1beta1_request_is_serialized_as_v1_without_config() {
    let either = json!({"name": "nic", "firstAvailable": [{"name": "fast", "deviceClassName": "nic"}]});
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
    let (allocated, taints_all) =
        (json!({"allocation": {}}), json!({"deviceSelector": {}, "taint": {"key": "a", "effect": "None"}}));
    assert_eq!(rewritten::<ResourceClaimStatus>(&allocated), allocated);
    assert_eq!(rewritten::<DeviceTaintRuleSpec>(&taints_all), taints_all);
}
