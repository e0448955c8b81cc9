use super::*;

#[test]
fn only_a_count_of_one_is_singular() {
    assert_eq!(
        [0, 1, 2].map(|count| counted(count, "node")),
        ["0 nodes", "1 node", "2 nodes"]
    );
}

#[test]
fn list_counts_the_omitted_names() {
    let names = ["a", "b", "c", "d", "e"];
    for (length, expected) in [
        (0, ""),
        (1, "a"),
        (3, "a, b, c"),
        (4, "a, b, c and 1 more"),
        (5, "a, b, c and 2 more"),
    ] {
        assert_eq!(abbreviated_list(&names[..length]), expected);
    }
}

#[test]
fn parser_error_loses_its_value() {
    let table = [
        (
            r#"invalid type: string "a, expected \"b", expected a map"#,
            "invalid type: string, expected a map",
        ),
        (
            "pin: invalid type: integer `1234`, expected a string",
            "pin: invalid type: integer, expected a string",
        ),
        (
            r#"invalid value: string "invalid type: a", expected 1Gi"#,
            "invalid value, expected 1Gi",
        ),
        (
            "unknown variant `a`, expected `b` or `c`",
            "invalid value, expected `b` or `c`",
        ),
        ("unknown variant `first line", "invalid value"),
        (
            "invalid type: map, expected a list",
            "invalid type: map, expected a list",
        ),
        ("missing field `name`", "missing field `name`"),
    ];
    for (message, expected) in table {
        assert_eq!(without_value(message), expected);
    }
}
