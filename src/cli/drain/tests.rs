#[test]
fn exactly_one_selection_is_required_and_empty_values_are_rejected() {
    let table: [(&[&str], bool); _] = [
        (&["a", "b"], true),
        (
            &[
                "--all",
                "--exec",
                "true",
                "--skip-handover",
                "Deployment/shop/web",
            ],
            true,
        ),
        (
            &[
                "a",
                "--ignore-daemonsets",
                "--delete-emptydir-data",
                "--force",
                "--grace-period",
                "-1",
            ],
            true,
        ),
        (
            &[
                "--ignore-daemonsets",
                "a",
                "--force=true",
                "--dry-run=server",
                "--pod-selector=",
                "--timeout=0s",
            ],
            true,
        ),
        (&["a", "--chunk-size=500"], true),
        (
            &[
                "a",
                "--skip-wait-for-delete-timeout=60",
                "--pod-selector",
                "app notin (belay)",
            ],
            true,
        ),
        (
            &[
                "--all",
                "--parallel",
                "25%",
                "--accept",
                "restarts,shop/db",
                "--skip-handover",
                "*",
            ],
            true,
        ),
        (&["a", "--delete-emptydir-data=false"], true),
        (&["a", "--ignore-daemonsets=false"], false),
        (&["a", "--accept", "restart"], false),
        (&["a", "--accept", "shop/"], false),
        (&["a", "--parallel", "0"], false),
        (&["--yes"], false),
        (&["a", "--all"], false),
        (&["--node-pool", "a", "-l", "a=b"], false),
        (&["--selector", " "], false),
        (&["a", "--exec", ""], false),
        (&["a", "--skip-handover", "web"], false),
    ];
    for (args, is_valid) in table {
        let result =
            crate::cli::command().try_get_matches_from([&["belay", "drain"], args].concat());
        assert_eq!(result.is_ok(), is_valid, "{args:?}");
    }
}
