use std::borrow::Cow;
use std::collections::BTreeMap;

use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};
use serde_json::{Value, json};

use super::*;

/// One of each kind of thing that is read of a review.
#[derive(Debug, PartialEq, Deserialize)]
struct Few<'a> {
    #[serde(borrow)]
    name: Cow<'a, str>,
    flag: Option<bool>,
    labels: Option<BTreeMap<String, String>>,
    #[serde(borrow, default)]
    owners: Vec<Owner<'a>>,
    whole: Option<Value>,
}

#[derive(Debug, PartialEq, Deserialize)]
struct Owner<'a> {
    #[serde(borrow)]
    kind: Cow<'a, str>,
}

/// Mostly what could be taken for the end of something, and long enough to cross blocks.
fn text() -> impl Strategy<Value = String> {
    prop_oneof![r#"[\\"{}\[\],: aé\n]{0,80}"#, r"[\\]{0,70}", "[a-z]{0,40}"]
}

fn any_json() -> impl Strategy<Value = Value> {
    let numbers = prop_oneof![any::<i64>().prop_map(Value::from), Just(json!(-1.5e+300))];
    let leaves =
        prop_oneof![Just(Value::Null), any::<bool>().prop_map(Value::from), numbers, text().prop_map(Value::from)];
    leaves.prop_recursive(4, 24, 4, |inner| {
        prop_oneof![
            vec(inner.clone(), 0..4).prop_map(Value::from),
            btree_map(text(), inner, 0..4).prop_map(|map| json!(map))
        ]
    })
}

prop_compose! {
    fn few_among_many()(
        name in text(), flag in any::<Option<bool>>(), labels in proptest::option::of(btree_map(text(), text(), 0..3)),
        [a, b, c, whole] in proptest::array::uniform4(any_json()), is_pretty in any::<bool>(),
    ) -> String {
        let all = json!({"a": a, "flag": flag, "labels": labels, "m": b, "name": name, "whole": whole,
            "owners": [{"b": c, "kind": name}, {"kind": ""}]});
        if is_pretty { format!(" {all:#}\r\n") } else { all.to_string() }
    }
}

proptest! {
    #![proptest_config(Config { failure_persistence: None, rng_seed: RngSeed::Fixed(1), ..Config::with_cases(400) })]

    #[test]
    fn a_value_ends_where_it_ends_whatever_follows(value in any_json(), follows in text()) {
        let json = value.to_string();
        prop_assert_eq!(skip::value(format!("{json},{follows}").as_bytes()), Some(json.len()));
        prop_assert_eq!(skip::value(json.as_bytes()), Some(json.len()));
    }

    #[test]
    fn json_is_read_as_serde_json_reads_it(json in few_among_many()) {
        prop_assert_eq!(from_str::<Few<'_>>(&json).unwrap(), serde_json::from_str::<Few<'_>>(&json).unwrap());
    }

    #[test]
    fn what_breaks_off_is_not_read(json in few_among_many(), cut in any::<prop::sample::Index>()) {
        let json = json.trim_end();
        prop_assert!(from_str::<Few<'_>>(&json[..json.floor_char_boundary(cut.index(json.len()))]).is_err());
    }
}

#[test]
fn an_escape_may_stand_at_any_place_of_a_block() {
    for before in 0..200 {
        for escape in [r#"\""#, r"\\", r#"\\\""#, r"\\\\"] {
            // With a bracket in its block, and far from any.
            for after in [String::new(), format!(r#","{}""#, "x".repeat(200))] {
                let json = format!(r#"["{}{escape}"{after},"]"]"#, "x".repeat(before));
                assert_eq!(skip::value(format!("{json}]").as_bytes()), Some(json.len()), "{json}");
            }
        }
    }
}

#[test]
fn what_is_walked_has_to_be_json() {
    for json in [
        r#"{"name":"a",}"#,
        r#"{,"name":"a"}"#,
        r#"{"name" "a"}"#,
        r#"{"name":"a" "flag":true}"#,
        r#"{name:"a"}"#,
        r#"{"name":"a","other":}"#,
        r#"{"name":"a","flag":nul}"#,
        r#"{"name":"a","flag":truer}"#,
        r#"{"name":"a","owners":[{"kind":""},]}"#,
        r#"{"name":"\ud800"}"#,
        r#"{"name":"a"}{}"#,
    ] {
        assert!(from_str::<Few<'_>>(json).is_err(), "{json}");
    }
}
