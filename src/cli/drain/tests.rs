#[test]
fn exactly_one_selection_is_required_and_empty_values_are_rejected() {
    let table: [(&[&str], bool); _] = [
        (&["a", "b"], true),
        (&["--all", "--exec", "true", "--skip-handover", "Deployment/shop/web"], true),
        (&["--yes"], false),
        (&["a", "--all"], false),
        (&["--node-pool", "a", "-l", "a=b"], false),
        (&["--selector", " "], false),
        (&["a", "--exec", ""], false),
        (&["a", "--skip-handover", "web"], false),
    ];
    for (args, is_valid) in table {
        let result = crate::cli::command().try_get_matches_from([&["belay", "drain"], args].concat());
        assert_eq!(result.is_ok(), is_valid, "{args:?}");
    }
}
