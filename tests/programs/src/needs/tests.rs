use std::process::Command;

use super::*;
use crate::{REMOVAL_ORDER, promql, released, scaled_objects};

#[test]
fn undeclared_programs_are_denied() {
    let declared = Need::list(&[Need::Karpenter, Need::Descheduler]);
    // Only a new process can get another environment without unsafe code.
    if std::env::var(NEEDS).as_ref() != Ok(&declared) {
        let mut command = Command::new(std::env::current_exe().unwrap());
        let output = command
            .args(["--exact", std::thread::current().name().unwrap()])
            .env(NEEDS, declared)
            .output();
        let report = String::from_utf8(output.unwrap().stdout).unwrap();
        assert!(report.contains("ok. 1 passed"), "{report}");
        return;
    }
    Need::Descheduler.ensure_allowed("the descheduler").unwrap();
    for (result, subject, need) in [
        (
            promql().map(drop),
            "the Go program promql",
            "Need::ChartOracles",
        ),
        (
            REMOVAL_ORDER.ensure().map(drop),
            "the Go program removal-order",
            "Need::Oracles",
        ),
        (
            scaled_objects().map(drop),
            "the Go module github.com/kedacore/keda/v2",
            "Need::KedaCrd",
        ),
        (
            released::binary().map(drop),
            "the commit ",
            "Need::LatestRelease",
        ),
    ] {
        let error = result.unwrap_err().to_string();
        assert!(error.contains(subject) && error.contains(need), "{error}");
    }
}
