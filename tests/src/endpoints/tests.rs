use super::*;
use serde_json::json;

fn slice(conditions: &[serde_json::Value]) -> EndpointSlice {
    let endpoints: Vec<_> = conditions
        .iter()
        .enumerate()
        .map(|(index, conditions)| {
            json!({ "addresses": [format!("10.1.1.{index}")], "conditions": conditions,
                    "targetRef": { "kind": "Pod", "name": format!("pod-{index}") } })
        })
        .collect();
    serde_json::from_value(json!({
        "metadata": {}, "addressType": "IPv4", "endpoints": endpoints,
        "ports": [{ "name": "http", "port": 8080 }],
    }))
    .unwrap()
}

#[test]
fn prefers_ready_endpoints_over_serving_terminating_ones() {
    let ready = json!({ "ready": true, "serving": true, "terminating": false });
    let unready = json!({ "ready": false, "serving": false, "terminating": false });
    let terminating = json!({ "ready": false, "serving": true, "terminating": true });
    let stopped = json!({ "ready": false, "serving": false, "terminating": true });
    for (case, conditions, expected) in [
        ("no endpoints", vec![], vec![]),
        (
            "no endpoint is ready or serving",
            vec![unready.clone(), stopped.clone()],
            vec![],
        ),
        (
            "one endpoint is ready",
            vec![terminating.clone(), ready.clone(), unready.clone()],
            vec!["pod-1"],
        ),
        (
            "only a terminating endpoint is serving",
            vec![unready, terminating, stopped],
            vec!["pod-1"],
        ),
        (
            "an endpoint without conditions is ready",
            vec![json!({}), ready],
            vec!["pod-0", "pod-1"],
        ),
    ] {
        let slices = [slice(&conditions)];
        let endpoints = from_slices(slices.iter(), "http");
        let mut chosen: Vec<&str> = (0..4)
            .filter_map(|turn| choose(&endpoints, turn))
            .map(|endpoint| endpoint.pod.as_str())
            .collect();
        chosen.sort_unstable();
        chosen.dedup();
        assert_eq!(chosen, expected, "{case}");
    }
}

#[test]
fn port_is_selected_by_name() {
    let slices = [slice(&[json!({})])];
    assert_eq!(from_slices(slices.iter(), "http")[0].port, 8080);
    assert_eq!(from_slices(slices.iter(), "metrics"), []);
}
