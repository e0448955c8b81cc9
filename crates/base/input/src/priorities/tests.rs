use super::*;

#[test]
fn each_group_gets_its_highest_priority() {
    let groups = ["eks-spot-1", "eks-main-1"].map(|name| AutoscalerGroup {
        name: name.into(),
        ..Default::default()
    });
    let status = AutoscalerGroup::to_status(&groups);
    let cases = [
        ("9:\n  - .*\n50:\n  - .*spot.*\n", Some(vec![9, 50])),
        ("10: [main]", Some(vec![10])),
        ("10:\n- '('", None),
        ("high:\n- .*", None),
    ];
    for (text, expected) in cases {
        assert_eq!(
            by_group(text, &status).map(|found| found.into_values().collect()),
            expected,
            "{text}"
        );
    }
}
