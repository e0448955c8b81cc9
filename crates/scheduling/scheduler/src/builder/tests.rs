use std::ptr;

use belay_objects::ResourceSlice;
use serde_json::{Value, json};

use super::Purpose;
use crate::testing::{Scene, now};

fn slice(node: &str) -> Value {
    json!({"kind": "ResourceSlice", "metadata": {"name": node}, "spec": {
        "driver": "gpu.example.com", "nodeName": node, "pool": {"name": node, "resourceSliceCount": 1},
        "devices": [{"name": "gpu-0", "attributes": {"model": {"string": "H100"}}}]}})
}

#[test]
fn slices_share_equal_parts_and_a_cloned_builder_shares_the_slices() {
    let with_node =
        |scene: Scene, node| scene.group_node(node, "gpu", &json!({})).with(slice(node));
    let scene = ["a", "b"]
        .into_iter()
        .fold(Scene::with_classes(), with_node);
    let builder = scene.builder();
    let [one, other] = [builder.clone(), builder].map(|builder| {
        let (_, input) = builder.finish_for(Purpose::Plan, now(), scene.options.clone());
        input.devices.slices
    });
    let expected: ResourceSlice = serde_json::from_value(slice("b")).unwrap();
    assert_eq!(one["b"], expected);
    assert_eq!(
        one["b"].spec.devices.as_ptr(),
        other["b"].spec.devices.as_ptr()
    );
    let model = |node: &str| {
        ptr::from_ref(
            one[node].spec.devices[0]
                .attributes
                .values()
                .next()
                .unwrap(),
        )
    };
    assert_eq!(model("a"), model("b"));
}
