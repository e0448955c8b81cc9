use serde_json::{Value, json};

use super::*;

fn term(field: &str, requirements: &[(&str, &str, &str)]) -> Value {
    let requirements = requirements.iter().map(|(key, operator, values)| json!({"key": key, "operator": operator, "values": values.split(',').collect::<Vec<_>>()}));
    json!({field: requirements.collect::<Vec<_>>()})
}

fn selector(terms: &[Value]) -> NodeSelector {
    serde_json::from_value(json!({"nodeSelectorTerms": terms})).unwrap()
}

#[test]
fn label_is_required_only_if_every_term_lists_its_values() {
    let labels = |requirements: &[_]| term("matchExpressions", requirements);
    let (host, ssd, nvme) = (
        ("host", "In", "a"),
        ("disk", "In", "ssd"),
        ("disk", "In", "nvme"),
    );
    for (terms, expected) in [
        (vec![], json!({})),
        (
            vec![labels(&[("host", "In", "a,b"), ("host", "In", "a,c")])],
            json!({"host": ["a"]}),
        ),
        (
            vec![labels(&[host, ssd])],
            json!({"host": ["a"], "disk": ["ssd"]}),
        ),
        (
            vec![labels(&[host, ssd]), labels(&[nvme, host])],
            json!({"host": ["a"], "disk": ["nvme", "ssd"]}),
        ),
        (
            vec![labels(&[host, ssd]), labels(&[ssd])],
            json!({"disk": ["ssd"]}),
        ),
        (
            vec![labels(&[host]), labels(&[("host", "NotIn", "a")])],
            json!({}),
        ),
    ] {
        assert_eq!(
            json!(selector(&terms).required_labels()),
            expected,
            "{terms:?}"
        );
    }
}

#[test]
fn name_is_required_only_if_every_term_specifies_it() {
    let name = |operator, node| term("matchFields", &[("metadata.name", operator, node)]);
    for (terms, expected) in [
        (vec![], false),
        (vec![name("In", "a")], true),
        (vec![name("In", "a"), name("In", "a")], true),
        (vec![name("In", "a"), name("In", "b")], false),
        (vec![name("NotIn", "a")], false),
    ] {
        assert_eq!(
            selector(&terms).required_name() == Some("a"),
            expected,
            "{terms:?}"
        );
    }
}

#[test]
fn selecting_only_linux_pins_no_pod() {
    for (selector, can_pin) in [
        (json!({OS: "linux"}), false),
        (json!({OS: "windows"}), true),
        (json!({OS: "linux", "pool": "gpu"}), true),
    ] {
        let labels = serde_json::from_value(selector.clone()).unwrap();
        let constraint = NodeConstraint::new(&labels, &Affinity::default());
        assert_eq!(constraint.can_pin(false), can_pin, "{selector}");
    }
}
