//! Abusive JSON, which every handler must survive.

/// A nesting depth that would overflow the stack of a recursive parser.
const NESTING_DEPTH: usize = 100_000;

pub fn nested() -> String {
    format!("{}{}", "[".repeat(NESTING_DEPTH), "]".repeat(NESTING_DEPTH))
}

pub fn nested_maps() -> String {
    format!(
        "{}1{}",
        r#"{"a":"#.repeat(NESTING_DEPTH),
        "}".repeat(NESTING_DEPTH)
    )
}

/// Returns values for the `object` of a request, each with its name.
pub fn unparsable_objects() -> [(&'static str, String); 8] {
    let huge = "x".repeat(1 << 20);
    [
        ("deep lists", nested()),
        ("deep maps", nested_maps()),
        (
            "a deep label",
            format!(
                r#"{{"metadata": {{"name": "web", "labels": {{"a": {}}}}}}}"#,
                nested()
            ),
        ),
        (
            "deep options",
            format!(r#"{{"deleteOptions": {}}}"#, nested_maps()),
        ),
        (
            "deep affinity",
            format!(r#"{{"spec": {{"affinity": {}}}}}"#, nested_maps()),
        ),
        (
            "a duplicate key",
            r#"{"metadata": {"name": "a"}, "metadata": {"name": "b"}}"#.to_owned(),
        ),
        (
            "a huge name",
            format!(r#"{{"metadata": {{"name": "{huge}", "namespace": "{huge}"}}}}"#),
        ),
        (
            "a huge target",
            format!(r#"{{"metadata": {{"name": "web"}}, "target": {{"name": "{huge}"}}}}"#),
        ),
    ]
}
