use std::collections::BTreeMap;

use serde::Deserialize;

use super::*;

#[derive(Debug, Deserialize, PartialEq)]
struct Workload {
    labels: Option<BTreeMap<String, String>>,
    containers: Vec<Container>,
}

#[derive(Debug, Deserialize, PartialEq)]
struct Container {
    name: String,
    port: Option<u16>,
    tty: Option<bool>,
    policy: Option<Policy>,
}

#[derive(Debug, Deserialize, PartialEq)]
enum Policy {
    Never,
    After { seconds: f64 },
}

#[test]
fn erased_parser_returns_the_same_values_and_errors_as_the_generic_one() {
    let deep = format!(
        "containers: []\nother: {}{}\n",
        "[".repeat(MAX_DEPTH + 1),
        "]".repeat(MAX_DEPTH + 1)
    );
    for text in [
        "labels: {version: 1.0, enabled: true, zip: 012}\ncontainers: [{name: 7, port: 80}]\n",
        "containers:\n- name: a\n- name: b\n  port: http\n",
        "containers:\n- name: a\n- port: 80\n",
        "containers:\n- name: a\n  name: b\n",
        "containers:\n- name: a\n- name: [b]\n",
        "containers:\n- name: a\n  port: 'x at line 9, column 1'\n",
        "containers:\n- name:\n",
        "containers:\n- name: a\n  tty: yes\n",
        "labels: {}\ncontainers: 3\n",
        "containers:\n- name: &n a\n- name: *n\n",
        "containers:\n- port: http\n- name: &n a\n- name: *n\n",
        "containers:\n- name: a\n- {name: b\n",
        "containers:\n- name: a\n\tport: 80\n",
        "containers:\n- name: a\n  port:\u{a0}80\n",
        "containers: []\n---\ncontainers: []\n",
        "containers: [{name: a, policy: Never}, {name: b, policy: {After: {seconds: 1.5}}, tty: null}]\n",
        "containers: []\nother: [!!binary AAEC, !custom a, 123456789012345678901234567890, .inf, {[a]: b}]\n",
        "labels:\ncontainers:\n7: a\n",
        &deep,
    ] {
        let seed = PhantomData::<Workload>;
        let comparable =
            |result: Result<Workload, Malformed>| result.map_err(|error| (error.line, error.flaw));
        assert_eq!(
            comparable(read_erased(text, seed)),
            comparable(read(text, seed)),
            "{text}"
        );
    }
}
