use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use proptest::test_runner::Config;
use serde::Deserialize;
use serde_json::{Value, json};

use super::*;

/// A struct with one field of each type that is read from a review.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Few<'a> {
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
    Few { name: "name", flag: "flag", owners: "owners", whole: "whole" }
    Owner { kind: "kind" }
}

impl<'a> Skim<'a> for Vec<Owner<'a>> {
    fn skim(&mut self, json: &mut Json<'a>) -> Option<()> {
        json.list(|owner| self.push(owner))
    }
}

/// Formats the result for comparison, because `RawValue` does not implement `PartialEq`.
fn said(few: Option<Few<'_>>) -> Option<String> {
    few.map(|few| format!("{few:?}"))
}

fn length(level: Level, json: &str) -> Option<usize> {
    Json { rest: json.as_bytes(), level }.value().map(<[u8]>::len)
}

/// Returns every SIMD level that this CPU supports.
fn levels() -> Vec<Level> {
    let best = Level::new();
    #[cfg(target_arch = "x86_64")]
    let between = [best.as_sse4_2().map(Level::Sse4_2), best.as_avx2().map(Level::Avx2)];
    #[cfg(not(target_arch = "x86_64"))]
    let between = [None];
    between.into_iter().flatten().chain([Level::baseline(), best]).collect()
}

/// Generates strings that consist mostly of delimiters and are long enough to cross blocks.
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
    fn a_value_ends_where_it_ends_whatever_follows(value in any_json(), follows in text()) {
        let json = value.to_string();
        for level in levels() {
            prop_assert_eq!(length(level, &format!("{json},{follows}")), Some(json.len()));
            prop_assert_eq!(length(level, &json), Some(json.len()));
        }
    }

    #[test]
    fn json_is_read_as_serde_json_reads_it(json in few_among_many()) {
        for level in levels() {
            prop_assert_eq!(said(read_at(level, json.as_bytes())), said(Some(serde_json::from_str(&json).unwrap())));
        }
    }

    #[test]
    fn so_is_what_is_json_still_after_a_slip(json in few_among_many(), at in any::<prop::sample::Index>()) {
        for slip in br#" ",:\{}[]n"# {
            let mut json = json.clone().into_bytes();
            json.insert(at.index(json.len()), *slip);
            let read = said(from_slice(&json));
            if let Some(expected) = said(serde_json::from_slice(&json).ok()) {
                prop_assert_eq!(read, Some(expected));
            }
        }
    }

    #[test]
    fn what_breaks_off_is_not_read(json in few_among_many(), cut in any::<prop::sample::Index>()) {
        let json = json.trim_end();
        prop_assert!(from_slice::<Few<'_>>(&json.as_bytes()[..cut.index(json.len())]).is_none());
    }
}

#[test]
fn an_escape_may_stand_at_any_place_of_a_block() {
    for before in 0..200 {
        for escape in [r#"\""#, r"\\", r#"\\\""#, r"\\\\"] {
            // Test both with and without a bracket in the same block.
            for after in [String::new(), format!(r#","{}""#, "x".repeat(200))] {
                let json = format!(r#"["{}{escape}"{after},"]"]"#, "x".repeat(before));
                for level in levels() {
                    assert_eq!(length(level, &format!("{json}]")), Some(json.len()), "{json}");
                }
            }
        }
    }
}

#[test]
fn a_field_is_found_however_it_and_those_before_it_are_written() {
    for json in [r#"{"n\u0061me":"a"}"#, r#"{"o\"":1,"name":"a"}"#, r#"{"o":1 ,"p" :2,"q": 3, "name":"a"}"#] {
        assert_eq!(from_slice::<Few<'_>>(json.as_bytes()).unwrap().name, "a", "{json}");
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
        assert!(from_slice::<Few<'_>>(json.as_bytes()).is_none(), "{json}");
    }
    assert!(from_slice::<Few<'_>>(b"{\"name\":\"\xff\"}").is_none(), "parsed strings must be valid UTF-8");
}
