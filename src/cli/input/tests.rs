use clap::Parser;

use super::*;

#[derive(Parser)]
struct Program {
    #[command(flatten)]
    input: InputArgs,
}

#[test]
fn only_ignored_gates_cause_warning() {
    let table = [
        ("SpotToSpotConsolidation=true,DRAAdminAccess=false", None),
        (
            "DRAAdminAccess=true,DRAAdminAcess=true,NodeRepair=false",
            Some("ignoring DRAAdminAcess, NodeRepair; the"),
        ),
    ];
    for (gates, expected) in table {
        let warning = Program::parse_from(["belay", "--feature-gates", gates])
            .input
            .ignored_gates_warning();
        assert_eq!(warning.is_some(), expected.is_some(), "{warning:?}");
        assert!(
            warning
                .unwrap_or_default()
                .contains(expected.unwrap_or_default()),
            "{gates}"
        );
    }
}

#[test]
fn prices_and_instance_types_exclude_each_other() {
    assert!(Program::try_parse_from(["belay", "--prices", "a.csv"]).is_ok());
    assert!(
        Program::try_parse_from(["belay", "--prices", "a.csv", "--instance-types", "b.json"])
            .is_err()
    );
}
