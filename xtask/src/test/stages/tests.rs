use super::*;

fn selected(tier: Tier, only: &str, skip: &str) -> Result<Vec<&'static str>, String> {
    let list = |names: &str| names.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
    let stages = select(tier, &list(only), &list(skip)).map_err(|error| error.to_string())?;
    Ok(stages.iter().map(|stage| stage.name).collect())
}

#[test]
fn flags_select_stages() {
    assert_eq!(selected(Tier::Quick, "", "").unwrap(), ["format", "lint", "unit"]);
    assert_eq!(selected(Tier::Quick, "", "lint").unwrap(), ["format", "unit"]);
    assert_eq!(selected(Tier::Default, "soak unit unit", "").unwrap(), ["unit", "soak"]);
    let default = selected(Tier::Default, "", "").unwrap();
    let mut only_in_all = selected(Tier::All, "", "").unwrap();
    only_in_all.retain(|name| !default.contains(name));
    only_in_all.sort_unstable();
    assert_eq!(only_in_all, ["certificate-modes", "image", "rollouts", "soak", "timeouts", "upgrade-first"]);
}

#[test]
fn unknown_stage_and_empty_selection_are_errors() {
    for (only, skip, expected) in
        [("uint", "", "no stage \"uint\""), ("", "pages", "no stage \"pages\""), ("unit", "unit", "leaves no stage")]
    {
        let error = selected(Tier::Default, only, skip).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn test_belongs_to_stage_with_longest_prefix() {
    for (binary, test, expected) in [
        (SUITES, "setbacks::history::undo", Some("setbacks")),
        (SUITES, "setbacks::abandoned::drain", Some("timeouts")),
        (SUITES, "new_suite::test", None),
        ("chart", "plan::rbac", Some("chart")),
    ] {
        assert_eq!(stage_of(binary, test), expected, "{test}");
    }
}
