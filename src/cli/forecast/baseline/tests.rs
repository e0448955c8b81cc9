use super::*;

#[test]
fn comment_lines_are_ignored() {
    let table = [
        ("# accepted in March\n{\"findings\": []}", None),
        ("{\"findings\": [\r\n  // none yet\r\n]}", None),
        (
            "# comment\n{\"findings\": \"planted\"}",
            Some("invalid type: string, expected a sequence at line 2"),
        ),
        ("\n", Some("input is empty")),
    ];
    for (text, expected) in table {
        let error = parse(text).err().map(|error| error.to_string());
        assert_eq!(error.is_some(), expected.is_some(), "{text}: {error:?}");
        assert!(
            error
                .unwrap_or_default()
                .starts_with(expected.unwrap_or_default()),
            "{text}"
        );
    }
}
