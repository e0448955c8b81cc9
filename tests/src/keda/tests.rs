use super::*;

#[test]
fn the_autoscaler_has_the_bounds_of_its_scaled_object() {
    for (spec, minimum, maximum) in [
        (json!({}), 1, 100),
        (json!({ "minReplicaCount": 0 }), 1, 100),
        (json!({ "minReplicaCount": 3, "maxReplicaCount": 4 }), 3, 4),
    ] {
        let mut object = DynamicObject::new("web", &scaled_objects());
        object.data = json!({ "spec": spec });
        let autoscaler = autoscaler_of(&object);
        assert_eq!(
            (
                &autoscaler["spec"]["minReplicas"],
                &autoscaler["spec"]["maxReplicas"]
            ),
            (&json!(minimum), &json!(maximum))
        );
        assert_eq!(autoscaler["metadata"]["name"], "keda-hpa-web");
    }
}
