//! A value that is empty is the default, or is refused by its name; where Kubernetes knows a "none", it is that.

use serde_json::{Value, json};

use crate::chart::{self, Objects};
use crate::documentation::rows;

/// Empty, these mean none, as does a key within them.
const NONE: [&str; 7] = [
    "podSecurityContext",
    "securityContext",
    "dashboard.labels",
    "resources",
    "priorityClassName",
    "nodeSelector",
    "topologySpreadConstraints",
];

/// So many that nearly every template reads its values.
fn switched_on() -> Value {
    let on = json!({"enabled": true});
    json!({"image": {"registry": "registry.example.com"}, "deletionCost": on, "admissionPolicy": on, "podMonitor": on,
        "prometheusRule": on, "dashboard": on, "networkPolicy": on, "busyHints": {"enabled": true, "presets": ["arc"]}})
}

/// Every key of values.yaml, sections too, with its default.
fn keys() -> Vec<(String, Value)> {
    let defaults = chart::read_yaml("values.yaml");
    let paths = rows().into_iter().flat_map(|row| {
        let ends = row.path.match_indices('.').map(|(at, _)| at).chain([row.path.len()]);
        ends.map(|end| row.path[..end].to_owned()).collect::<Vec<_>>()
    });
    let paths: std::collections::BTreeSet<String> = paths.collect();
    let default = |path: &str| path.split('.').fold(&defaults, |section, key| &section[key]).clone();
    paths.into_iter().map(|path| (path.clone(), default(&path))).collect()
}

fn with(path: &str, value: &Value) -> Value {
    let mut values = switched_on();
    *path.split('.').fold(&mut values, |section, key| &mut section[key]) = value.clone();
    values
}

fn render(values: &Value) -> Result<String, String> {
    // An upgrade, which needs no registry.
    chart::template_as_given(&chart::folder(), values, &["--is-upgrade"])
}

/// Tries each key with each of these empty values, on both cores.
fn try_each(empty: &[Value]) {
    let (base, keys) = (switched_on(), keys());
    let plain = render(&base);
    let check = |(path, default): &(String, Value)| {
        let is_set = path.split('.').try_fold(&base, |section, key| section.get(key)).is_some();
        let key = path.rsplit('.').next().unwrap_or_default();
        let has_none = path.contains('.') && NONE.contains(&key) || NONE.contains(&path.as_str());
        // Where the default is none, both readings are one.
        let means_none = has_none && *default != json!({});
        for empty in empty.iter().filter(|empty| *empty != default) {
            match render(&with(path, empty)) {
                Err(error) if error.contains(path) || error.contains(&path.replace('.', "/")) => {
                    assert!(
                        !error.contains("nil pointer") && !error.contains("wrong type"),
                        "{path}: {empty}: {error}"
                    );
                    assert!(!empty.is_null() || is_set, "{path} without a value is refused: {error}");
                }
                Err(error) => panic!("{path}: {empty} is refused, and not by its name: {error}"),
                Ok(manifest) if means_none => {
                    assert!(Ok(manifest) != plain || *empty == json!({}), "{path}: {empty} is not none");
                }
                Ok(manifest) => {
                    // Keys that are there already stay beside an empty `{}`, but not in `with`.
                    let expected = if is_set { render(&with(path, default)) } else { plain.clone() };
                    assert!(Ok(manifest) == expected, "{path}: {empty} is not the default");
                }
            }
        }
    };
    std::thread::scope(|scope| {
        for half in keys.chunks(keys.len().div_ceil(2)) {
            scope.spawn(|| half.iter().for_each(check));
        }
    });
}

#[test]
fn the_defaults_that_templates_read_are_those_of_the_values() {
    let json = serde_json::to_string_pretty(&chart::read_yaml("values.yaml")).expect("it was read as JSON");
    chart::assert_generated(&chart::folder().join("files/defaults.json"), &format!("{json}\n"));
}

/// To YAML a key without a value, `null` and a section whose contents are commented out are the same.
#[test]
fn each_key_without_a_value_is_its_default() {
    try_each(&[Value::Null]);
}

#[test]
fn each_key_with_an_empty_text_or_section_is_its_default_or_refused_by_its_name() {
    try_each(&[json!(""), json!({})]);
}

#[test]
fn an_empty_failure_policy_fails_open() {
    let blank =
        chart::parse("eviction: {failurePolicy: }\npodCreation:\n  # failurePolicy: Fail\nbinding: {failurePolicy: }");
    let objects = Objects::render(&json!({"deletionCost": {"enabled": true}, "admission": blank[0]}));
    let policies: Vec<_> = objects.webhooks().iter().map(|entry| entry["failurePolicy"].clone()).collect();
    assert_eq!(policies, vec![json!("Ignore"); 6]);
}

#[test]
fn what_meant_none_goes_on_meaning_that() {
    let webhook = json!({"priorityClassName": "", "topologySpreadConstraints": [], "resources": {"limits": null}});
    let controller =
        json!({"priorityClassName": null, "topologySpreadConstraints": null, "resources": null, "nodeSelector": null});
    let objects = Objects::render(
        &json!({"webhook": webhook, "controller": controller, "podSecurityContext": null, "securityContext": null}),
    );
    let pod = |name: &str| objects.get("Deployment", name)["spec"]["template"]["spec"].clone();
    let (webhook, controller) = (pod("belay-webhook"), pod("belay-controller"));
    for key in ["priorityClassName", "topologySpreadConstraints", "securityContext"] {
        assert_eq!((webhook.get(key), controller.get(key)), (None, None), "{key}");
    }
    assert_eq!(webhook["containers"][0]["resources"], json!({"requests": {"cpu": "20m", "memory": "48Mi"}}));
    assert_eq!(webhook["containers"][0].get("securityContext"), None);
    assert_eq!((controller["containers"][0].get("resources"), controller.get("nodeSelector")), (None, None));
}
