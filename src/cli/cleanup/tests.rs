use super::*;

#[test]
fn scope_needs_valid_names_and_something_to_keep() {
    for (flag, scope, expected) in [
        ("--keep-handovers", "shop,billing", true),
        ("--as-hook", "shop", true),
        ("--dry-run", "shop", false),
        ("--keep-handovers", "shop, billing", false),
        ("--keep-handovers", "", false),
        ("--keep-handovers", "*", false),
    ] {
        let parsed = CleanupArgs::augment_args(clap::Command::new("cleanup"))
            .try_get_matches_from(["cleanup", flag, "--scope", scope]);
        assert_eq!(parsed.is_ok(), expected, "{flag} {scope:?}");
    }
}
