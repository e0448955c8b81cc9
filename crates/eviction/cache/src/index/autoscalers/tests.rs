use serde_json::json;

use super::*;
use crate::project::autoscaler::{horizontal, scaled_object};

#[test]
fn scaled_object_shows_the_minimum_of_its_generated_autoscaler() {
    let target = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"});
    let object = json!({"metadata": {"namespace": "shop", "name": "web"}, "spec": {"scaleTargetRef": target}});
    let object = scaled_object(&serde_json::from_value(object).unwrap());
    let generated = |minimum: i32| {
        let owner = json!({"apiVersion": "keda.sh/v1alpha1", "kind": "ScaledObject", "name": "web", "uid": "s", "controller": true});
        let object = json!({"metadata": {"namespace": "shop", "name": "keda-hpa-web", "ownerReferences": [owner]},
            "spec": {"scaleTargetRef": target, "minReplicas": minimum, "maxReplicas": 9}});
        horizontal(&serde_json::from_value(object).unwrap())
    };
    let key = WorkloadKey::new("shop", "web");
    let minimum = |all: &Autoscalers| all.governing(&key).map(|view| view.generated_minimum);

    let mut all = Autoscalers::default();
    all.put(generated(4));
    assert_eq!(
        minimum(&all),
        None,
        "a generated autoscaler governs nothing"
    );
    all.put(object);
    assert_eq!(minimum(&all), Some(Some(4)));
    all.put(generated(3));
    assert_eq!(minimum(&all), Some(Some(3)));
    all.take(ScalerKind::HorizontalPodAutoscaler, "shop", "keda-hpa-web");
    assert_eq!(minimum(&all), Some(None));
    all.take(ScalerKind::ScaledObject, "shop", "web");
    assert!(all.is_empty());
}
