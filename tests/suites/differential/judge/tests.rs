use super::*;
use crate::differential::upgrade::{Drain, Measurement, Outcome, Step};

type Change = fn(&mut Case, &mut Outcome);

fn outcome(outages: [u64; 2]) -> Outcome {
    let drains = vec![Drain {
        is_finished: true,
        duration: Duration::ZERO,
    }];
    let measurement = |seconds| Measurement {
        outage: Duration::from_secs(seconds),
        fewest_ready: 1,
        finally_ready: 2,
        ..Measurement::default()
    };
    let steps = vec![Step {
        drains,
        outage: Duration::ZERO,
    }];
    Outcome {
        steps,
        workloads: outages.map(measurement).to_vec(),
        ..Outcome::default()
    }
}

#[test]
fn each_way_of_being_worse_is_reported() {
    let longer = Some("db had a much longer outage");
    let fail_drain: Change = |_, belay| belay.steps[0].drains[0].is_finished = false;
    let recreate: Change = |case, _| case.workloads[1].traits.push(Trait::Recreate);
    let cancel: Change = |case, belay| {
        case.limit = Limit::Cancel(20);
        belay.steps[0].drains[0].is_finished = false;
    };
    let stall: Change = |_, belay| belay.stalled = ["web".to_owned()].into();
    let stall_on_lock: Change = |case, belay| {
        case.workloads[0].traits.push(Trait::FileLock);
        belay.stalled = ["web".to_owned()].into();
    };
    // Without Belay, the outages are 500 and 10 seconds.
    let table: [([u64; 2], Change, Option<&str>); 13] = [
        ([0, 100], |_, _| (), None),
        ([0, 101], |_, _| (), longer),
        ([0, 130], recreate, None),
        ([0, 131], recreate, longer),
        ([500, 10], |_, _| (), Some("the summed outage is not lower")),
        ([0, 0], fail_drain, Some("the drain of node 1 failed")),
        ([0, 0], cancel, None),
        (
            [0, 0],
            stall,
            Some("web stopped the drain, although its replacement can become ready"),
        ),
        ([0, 0], stall_on_lock, None),
        (
            [0, 0],
            |_, it| it.workloads[1].fewest_ready = 0,
            Some("db had fewer ready pods during the upgrade"),
        ),
        (
            [0, 0],
            |_, it| it.workloads[0].finally_ready = 1,
            Some("web has fewer ready pods at the end"),
        ),
        (
            [0, 0],
            |_, it| it.leftover = Some("a detached pod".to_owned()),
            Some("a detached pod"),
        ),
        (
            [0, 0],
            |_, it| it.failed_writes.push("a conflict".to_owned()),
            Some("a conflict"),
        ),
    ];
    for (row, (outages, change, expected)) in table.into_iter().enumerate() {
        let workloads = ["web", "db"].map(|name| Workload {
            shutdown: 120,
            ..Workload::new(name, &[0, 1], &[])
        });
        let mut case = Case {
            is_generated: true,
            ..Case::new("case", 2, workloads.to_vec())
        };
        let mut belay = outcome(outages);
        change(&mut case, &mut belay);
        let found = violations(
            &case,
            Protection::Installed,
            &Pair {
                plain: outcome([500, 10]),
                belay,
            },
        );
        assert_eq!(found, Vec::from_iter(expected), "row {row}");
    }
}
