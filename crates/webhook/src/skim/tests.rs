use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use proptest::test_runner::Config;
use serde::Deserialize;
use serde_json::{Value, json};

use super::*;

/// A struct with one field of each type that is read from a review.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Sample<'a> {
    name: Cow<'a, str>,
    flag: Option<bool>,
    owners: Vec<Owner<'a>>,
    #[serde(borrow)]
    whole: Option<&'a RawValue>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Owner<'a> {
    kind: Cow<'a, str>,
}

skim_fields! {
    Sample { name: "name", flag: "flag", owners: "owners", whole: "whole" }
    Owner { kind: "kind" }
}

impl<'a> Skim<'a> for Vec<Owner<'a>> {
    fn skim(&mut self, json: &mut Json<'a>) -> Option<()> {
        json.list(|owner| self.push(owner))
    }
}

/// Formats the result for comparison, because `RawValue` does not implement `PartialEq`.
fn debug_string(sample: Option<Sample<'_>>) -> Option<String> {
    sample.map(|sample| format!("{sample:?}"))
}

fn length(level: Level, json: &str) -> Option<usize> {
    Json {
        rest: json.as_bytes(),
        level,
    }
    .value()
    .map(<[u8]>::len)
}

/// Returns every SIMD level that this CPU supports.
fn levels() -> Vec<Level> {
    let best = Level::new();
    #[cfg(target_arch = "x86_64")]
    let between = [
        best.as_sse4_2().map(Level::Sse4_2),
        best.as_avx2().map(Level::Avx2),
    ];
    #[cfg(not(target_arch = "x86_64"))]
    let between = [None];
    between
        .into_iter()
        .flatten()
        .chain([Level::baseline(), best])
        .collect()
}

/// Generates strings that consist mostly of delimiters and are long enough to cross blocks.
fn text() -> impl Strategy<Value = String> {
    prop_oneof![r#"[\\"{}\[\],: aé\n]{0,80}"#, r"[\\]{0,70}", "[a-z]{0,40}"]
}

fn any_json() -> impl Strategy<Value = Value> {
    let numbers = prop_oneof![any::<i64>().prop_map(Value::from), Just(json!(-1.5e+300))];
    let leaves = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        numbers,
        text().prop_map(Value::from)
    ];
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
        [a, b, c, whole] in proptest::array::uniform4(any_json()), key in text(), is_pretty in any::<bool>(),
    ) -> String {
        let all = json!({"a": a, "flag": flag, "labels": labels, "m": b, "name": name, "whole": whole,
            "owners": [{format!("_{key}"): c, "kind": name}, {"kind": ""}]});
        if is_pretty { format!(" {all:#}\r\n") } else { all.to_string() }
    }
}

proptest! {
    #![proptest_config(Config { failure_persistence: None, ..Config::with_cases(400) })]

    #[test]
    fn value_length_ignores_trailing_input(value in any_json(), follows in text()) {
        let json = value.to_string();
        for level in levels() {
            prop_assert_eq!(length(level, &format!("{json},{follows}")), Some(json.len()));
            prop_assert_eq!(length(level, &json), Some(json.len()));
        }
    }

    #[test]
    fn valid_json_matches_serde_json(json in few_among_many()) {
        for level in levels() {
            prop_assert_eq!(debug_string(from_slice_with_level(level, json.as_bytes())), debug_string(Some(serde_json::from_str(&json).unwrap())));
        }
    }

    #[test]
    fn mutated_valid_json_matches_serde_json(json in few_among_many(), at in any::<prop::sample::Index>()) {
        for slip in br#" ",:\{}[]n"# {
            let mut json = json.clone().into_bytes();
            json.insert(at.index(json.len()), *slip);
            let read = debug_string(from_slice(&json));
            if let Some(expected) = debug_string(serde_json::from_slice(&json).ok()) {
                prop_assert_eq!(read, Some(expected));
            }
        }
    }

    #[test]
    fn truncated_json_is_rejected(json in few_among_many(), cut in any::<prop::sample::Index>()) {
        let json = json.trim_end();
        prop_assert!(from_slice::<Sample<'_>>(&json.as_bytes()[..cut.index(json.len())]).is_none());
    }
}

#[test]
fn escape_is_handled_at_any_block_offset() {
    for prefix_length in 0..200 {
        for escape in [r#"\""#, r"\\", r#"\\\""#, r"\\\\"] {
            // Test both with and without a bracket in the same block.
            for suffix in [String::new(), format!(r#","{}""#, "x".repeat(200))] {
                let json = format!(r#"["{}{escape}"{suffix},"]"]"#, "x".repeat(prefix_length));
                for level in levels() {
                    assert_eq!(
                        length(level, &format!("{json}]")),
                        Some(json.len()),
                        "{json}"
                    );
                }
            }
        }
    }
}

#[test]
fn field_is_found_despite_escapes_and_whitespace() {
    for json in [
        r#"{"n\u0061me":"a"}"#,
        r#"{"o\"":1,"name":"a"}"#,
        r#"{"o":1 ,"p" :2,"q": 3, "name":"a"}"#,
    ] {
        assert_eq!(
            from_slice::<Sample<'_>>(json.as_bytes()).unwrap().name,
            "a",
            "{json}"
        );
    }
}

#[test]
fn invalid_json_outside_skipped_values_is_rejected() {
    for json in [
        r#"{"name":"a",}"#,
        r#"{,"name":"a"}"#,
        r#"{"name" "a"}"#,
        r#"{"name":"a" "flag":true}"#,
        r#"{name:"a"}"#,
        r#"{"other":1"name":"a"}"#,
        r#"{"other"1,"name":"a"}"#,
        r#"{"other":1,,"name":"a"}"#,
        r#"{"name":"a","other":1,}"#,
        r#"{"name":"a","name":"b"}"#,
        r#"{"name":"a","other":}"#,
        r#"{"name":"a","flag":nul}"#,
        r#"{"name":"a","flag":truer}"#,
        r#"{"name":"a","owners":[{"kind":""},]}"#,
        r#"{"name":"a","owners":[,{"kind":""}]}"#,
        r#"{"name":"a","owners":[{}{}]}"#,
        r#"{"name":"a","whole":[}]}"#,
        r#"{"name":"\ud800"}"#,
        r#"{"name":"a"}{}"#,
    ] {
        assert!(
            from_slice::<Sample<'_>>(json.as_bytes()).is_none(),
            "{json}"
        );
    }
    assert!(
        from_slice::<Sample<'_>>(b"{\"name\":\"\xff\"}").is_none(),
        "parsed strings must be valid UTF-8"
    );
}
