use super::*;

#[test]
fn values_are_counted_only_outside_strings() {
    let table = [
        ("1", 0),
        ("[1,2,3]", 3),
        (r#"{"a":{"b":[1]},"c":2}"#, 4),
        (r#"["{[,"]"#, 1),
        (r#"["\",,,",1]"#, 2),
        (r#"["\\",1,2]"#, 3),
    ];
    for (json, expected) in table {
        assert_eq!(count_values(json.as_bytes()), expected, "{json}");
        assert!(count_values_roughly(json.as_bytes()) >= expected, "{json}");
    }
    assert_eq!(count_values_roughly(&[b'['; 1000]), 1000);
}
