use super::*;

#[test]
fn unknown_values_are_not_exported() {
    let metrics = Metrics::default();
    let sample = |name: &str| {
        let text = metrics.encode().unwrap();
        text.lines()
            .find_map(|line| Some(line.strip_prefix(name)?.strip_prefix(' ')?.to_owned()))
    };
    let (reached, last_reached) = (
        "belay_probe_reached",
        "belay_probe_last_reached_timestamp_seconds",
    );
    let at = |second| Timestamp::from_second(second).unwrap();
    assert_eq!(
        (sample(reached), sample(last_reached)),
        (None, None),
        "before the first probe"
    );
    assert_eq!(
        sample("belay_probes_total{result=\"Refused\"}").as_deref(),
        Some("0")
    );
    metrics.probed("NotReached", Some(false), at(10));
    assert_eq!(
        (sample(reached).as_deref(), sample(last_reached)),
        (Some("0"), None)
    );
    metrics.probed("Reached", Some(true), at(20));
    assert_eq!(
        (sample(reached).as_deref(), sample(last_reached).as_deref()),
        (Some("1"), Some("20.0"))
    );
    metrics.probed("Refused", None, at(30));
    assert_eq!(
        (sample(reached), sample(last_reached).as_deref()),
        (None, Some("20.0"))
    );
    metrics.probed("NotReached", Some(false), at(40));
    assert_eq!(
        (sample(reached).as_deref(), sample(last_reached).as_deref()),
        (Some("0"), Some("20.0"))
    );
    metrics.clear_probe();
    assert_eq!(
        (sample(reached), sample(last_reached).as_deref()),
        (None, Some("20.0")),
        "another replica is the leader"
    );
    assert_eq!(
        sample("belay_probes_total{result=\"NotReached\"}").as_deref(),
        Some("2")
    );
}
