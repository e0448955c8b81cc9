use std::collections::BTreeMap;

use belay_objects::{LenientText, Quantity};
use proptest::prelude::*;
use serde::Deserialize;
use serde_json::{Value, json};
use serde_saphyr::options::DuplicateKeyPolicy;

use super::*;

/// A struct with one field of each supported type.
#[derive(Debug, Default, PartialEq, Deserialize)]
struct Thing {
    text: Option<String>,
    number: Option<i32>,
    #[serde(default)]
    flag: bool,
    amount: Option<Quantity>,
    #[serde(default)]
    labels: BTreeMap<String, String>,
    #[serde(default)]
    things: Vec<Thing>,
    inner: Option<Box<Thing>>,
}

fn parse_fast(text: &str) -> Option<Thing> {
    read(text, std::marker::PhantomData::<Thing>).ok()
}

/// Parses with the full parser and strict indentation. Many parsers, including ours by default, accept under-indented
/// continuation lines in quoted strings, but no tool generates them.
fn parse_full(text: &str) -> Option<Thing> {
    let strict = serde_saphyr::options! { strict_indentation: true, duplicate_keys: DuplicateKeyPolicy::PassThrough };
    serde_saphyr::from_str_with_options(text, strict).ok()
}

#[test]
fn generated_yaml_uses_fast_parser() {
    let table = [
        "text: a b\nnumber: 7\nflag: true\namount: 250m\n",
        "text: \"a: \\\"b\\\"\\n\"\nlabels:\n  a.b/c: 'it''s'\n  \"on\": \"1\"\n",
        "things:\n- text: a\n  ignored:\n  - b: c\n  - d\n- inner:\n    things: []\n    labels: {}\nnumber: -1\n",
        "things:\n  - ignored: 'long text that\n      goes on'\n    text: a\n",
        "ignored: |\n  - a: \"\n\n  # no comment\n\ntext: |-\n  a\n\n    b\n\ninner: null\namount: 10\n",
        "ignored:\ntext: http://a:1/#b\r\nlabels:\r\n  a: 1.10\r\n",
        "# a comment\n\nthings:\n  # another\n  - {}\n  -\n    text: b\n",
    ];
    for text in table {
        let thing = parse_fast(text);
        assert!(thing.is_some(), "{text}");
        assert_eq!(thing, parse_full(text), "{text}");
    }
}

#[test]
fn unsupported_syntax_needs_full_parser() {
    let table = [
        "text: a\n  b\n",
        "text: 'a\n  b'\n",
        "text: &a b\n",
        "text: *a\n",
        "text: !!str a\n",
        "text: >\n  a\n",
        "text: a # b\n",
        "text: {a: b}\n",
        "labels: {a: b}\n",
        "\ttext: a\n",
        "text:\ta\n",
        "number: 0x10\n",
        "flag: yes\n",
        "text: a\n---\ntext: b\n",
        "<<: {text: a}\n",
        "? text\n: a\n",
        "text: null\n",
        "number: a\n",
        "text: a: b\n",
        "text: a\n number: 1\n",
        "ignored: \"a\nb\"\n",
        "ignored: [a,\n  b]\n",
    ];
    for text in table {
        assert_eq!(
            parse_fast(text).filter(|thing| thing.text.is_some()),
            None,
            "{text}"
        );
    }
}

#[derive(Debug, PartialEq, Deserialize)]
struct Variable {
    value: LenientText,
    name: String,
}

fn variables(value: &str) -> String {
    format!("- value: {value}\n  name: a\n")
}

#[test]
fn lenient_text_is_read_like_the_full_parser_reads_it() {
    for value in [
        "info",
        "8080",
        "true",
        "",
        "null",
        "a # b",
        "a\tb",
        "'it''s'",
        "\"\\u00e9\"",
        "-Xa -Xb\n    -Xc",
        "\"a \\\n    \\ b\"",
        "'a\n\n    b'",
        "|\n    a\n\n    \tb",
        "|2-\n      a",
        ">-\n    a\n    b",
        "\n    a",
        "\n  - a",
        "\n    a: b",
        "{{ NAME }}",
        "[a,\n    b]",
        "&a b",
        "!!str a",
    ] {
        let text = variables(value);
        let seed = std::marker::PhantomData::<Vec<Variable>>;
        let full = crate::full_yaml::read_erased(&text, seed).unwrap();
        assert_eq!(read(&text, seed).ok(), Some(full), "{text}");
    }
}

#[test]
fn invalid_lenient_text_is_skipped() {
    let deep = format!("\n    {}a", "- ".repeat(30_000));
    for value in ["%X%", "@x", "a: b", "{{ A }}-b", "'a' b", &deep] {
        let read = read(&variables(value), std::marker::PhantomData::<Vec<Variable>>);
        let expected = Variable {
            value: LenientText(None),
            name: "a".to_owned(),
        };
        assert_eq!(read.ok(), Some(vec![expected]), "{value}");
    }
}

#[test]
fn both_parsers_have_the_same_depth_limit() {
    for (depth, is_read) in [(MAX_DEPTH, true), (MAX_DEPTH + 1, false), (30_000, false)] {
        let text = format!("{}1\n", "- ".repeat(depth));
        let seed = std::marker::PhantomData::<Value>;
        assert_eq!(read(&text, seed).is_ok(), is_read, "{depth}");
        assert_eq!(
            crate::full_yaml::read_erased(&text, seed).is_ok(),
            is_read,
            "{depth}"
        );
    }
}

fn word() -> impl Strategy<Value = String> {
    prop_oneof![
        "[a-z]{1,8}",
        "[ -~]{0,12}",
        "[-?:,\\[\\]{}#&*!|>'\"%@` a\n]{0,6}",
        ".{0,6}",
        prop::sample::select(vec![
            "null",
            "~",
            "true",
            "no",
            "1.10",
            "0x1",
            "1e3",
            "2026-12-24",
            "---",
            "a: b",
            "<<",
            "=",
            "a\n\n b\n"
        ])
        .prop_map(str::to_owned),
    ]
}

fn thing() -> impl Strategy<Value = Value> {
    let amount = prop::sample::select(vec!["250m", "1Gi", "2", "0.5"]);
    let labels = prop::collection::btree_map(word(), word(), 0..3);
    let leaf = (word(), any::<i32>(), any::<bool>(), amount, labels).prop_map(|(text, number, flag, amount, labels)| {
        json!({"text": text, "number": number, "flag": flag, "amount": amount, "labels": labels, "ignored": text})
    });
    leaf.prop_recursive(3, 12, 3, |inner| {
        (prop::collection::vec(inner.clone(), 0..3), inner.clone(), inner).prop_map(|(things, thing, ignored)| {
            json!({"things": things, "inner": thing, "ignored": {"list": [ignored, "a"], "text": "b"}, "text": "c"})
        })
    })
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(2000) })]

    #[test]
    fn fast_parser_never_disagrees_with_full_parser(
        thing in thing(),
        edits in prop::collection::vec((any::<prop::sample::Index>(), 0..3_u8, "[-a:#'\"|>{}\\[\\] \n\r\t]"), 0..4),
    ) {
        let mut text = serde_saphyr::to_string(&thing).unwrap();
        for (position, edit, symbol) in edits {
            let mut letters: Vec<char> = text.chars().collect();
            let start = position.index(letters.len().max(1));
            let end = (start + usize::from(edit > 0)).min(letters.len());
            letters.splice(start..end, symbol.chars().filter(|_| edit < 2));
            text = letters.into_iter().collect();
        }
        if let Some(fast) = parse_fast(&text) {
            // The fast parser does not validate ignored values.
            let full = parse_full(&text);
            prop_assert!(full.is_none() || full.as_ref() == Some(&fast), "{text}\n{fast:?}\n{full:?}");
        }
    }
}
