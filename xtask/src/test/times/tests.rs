use super::*;

fn step(stage: &'static str, start: Instant, [after, wall, cpu]: [u64; 3]) -> StepTime {
    let seconds = Duration::from_secs;
    StepTime {
        stage,
        started: start + seconds(after),
        wall: seconds(wall),
        cpu: seconds(cpu),
    }
}

#[test]
fn steps_of_a_stage_are_combined_and_only_an_excess_is_reported() {
    let (start, limit) = (Instant::now(), budget("faults").unwrap());
    let steps = [
        step("faults", start, [10, 50, limit]),
        step("faults", start, [0, 20, 1]),
        step(BUILD, start, [0, 5, BUILD_BUDGET]),
        step(PROGRAMS, start, [0, 7, 99_999]),
    ];
    let lines = summary(&steps)
        .lines()
        .map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "))
        .collect::<Vec<_>>();
    let expected = [
        "programs 7 99999 -".to_owned(),
        format!("build 5 {BUILD_BUDGET} {BUILD_BUDGET}"),
        format!("faults 60 {} {limit}", limit + 1),
        String::new(),
        format!(
            "over budget: faults used {} CPU-seconds, and its budget is {limit}",
            limit + 1
        ),
    ];
    assert_eq!(lines[2..], expected);
}

#[test]
fn table_has_the_ten_largest_stages() {
    let start = Instant::now();
    let steps: Vec<_> = (0..12)
        .zip(STAGES)
        .map(|(cpu, stage)| step(stage.name, start, [0, 1, cpu]))
        .collect();
    let text = summary(&steps);
    let names: Vec<&str> = text
        .trim()
        .lines()
        .skip(1)
        .filter_map(|line| line.split(' ').next())
        .collect();
    assert_eq!(
        names,
        STAGES[2..12]
            .iter()
            .rev()
            .map(|stage| stage.name)
            .collect::<Vec<_>>()
    );
}
