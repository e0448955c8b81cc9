use super::*;

#[test]
fn belay_log_takes_precedence_over_rust_log() {
    let table = [
        (None, None, ("BELAY_LOG", "info")),
        (None, Some("warn"), ("RUST_LOG", "warn")),
        (Some("debug"), Some("warn"), ("BELAY_LOG", "debug")),
        (
            Some(""),
            Some("warn,belay_client=trace"),
            ("RUST_LOG", "warn,belay_client=trace"),
        ),
        (
            Some("info,belay[{object}]=debug"),
            Some(""),
            ("BELAY_LOG", "info,belay[{object}]=debug"),
        ),
    ];
    for (belay_log, rust_log, expected) in table {
        assert_eq!(select_filter(belay_log, rust_log), expected);
        assert!(filter(belay_log, rust_log).is_ok(), "{expected:?}");
    }
    for (invalid_belay_log, invalid_rust_log, name) in [
        (Some("belay=loud"), None, "BELAY_LOG"),
        (None, Some("belay=loud"), "RUST_LOG"),
    ] {
        let error = filter(invalid_belay_log, invalid_rust_log)
            .unwrap_err()
            .to_string();
        assert!(
            error.starts_with(&format!("{name}: \"belay=loud\" is not a log filter")),
            "{error}"
        );
    }
}

#[test]
fn unknown_level_does_not_disable_logging() {
    for (word, max_level) in [
        ("warning", LevelFilter::WARN),
        ("belay=Warning", LevelFilter::WARN),
        ("INFO", LevelFilter::INFO),
        ("error, belay", LevelFilter::TRACE),
    ] {
        assert_eq!(
            filter(Some(word), None).unwrap().max_level_hint(),
            Some(max_level),
            "{word}"
        );
    }
    for word in ["verbose", "fatal", "info.", "info,debgu"] {
        let error = filter(Some(word), None).unwrap_err().to_string();
        assert!(error.contains("is not a log filter"), "{error}");
        assert!(
            filter(None, Some(word)).is_ok(),
            "{word} may be another program's module"
        );
    }
}
