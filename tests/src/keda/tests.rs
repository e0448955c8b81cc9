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
        let made = autoscaler_of(&object);
        assert_eq!((&made["spec"]["minReplicas"], &made["spec"]["maxReplicas"]), (&json!(minimum), &json!(maximum)));
        assert_eq!(made["metadata"]["name"], "keda-hpa-web");
    }
}
