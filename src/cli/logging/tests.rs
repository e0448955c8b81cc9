use super::*;

#[test]
fn belay_log_takes_precedence_over_rust_log() {
    let table = [
        (None, None, ("BELAY_LOG", "info")),
        (None, Some("warn"), ("RUST_LOG", "warn")),
        (Some("debug"), Some("warn"), ("BELAY_LOG", "debug")),
        (
            Some(""),
            Some("warn,belay::cluster=trace"),
            ("RUST_LOG", "warn,belay::cluster=trace"),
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

#[test]
fn webhook_level_applies_to_webhook_server() {
    for (text, expected) in [
        ("off,belay::webhook=debug", true),
        ("belay::webhook=debug,belay=warn", true),
        ("belay::cluster=debug", false),
    ] {
        assert_eq!(
            filter(Some(text), None)
                .unwrap()
                .to_string()
                .contains("webhook_server=debug"),
            expected,
            "{text}"
        );
    }
}

#[test]
fn filters_for_modules_that_moved_to_other_crates_still_apply() {
    for (text, directive) in [
        ("belay::webhook=debug", "belay_webhook=debug"),
        (
            "belay::webhook::recorder=warn",
            "belay_webhook::recorder=warn",
        ),
        (
            "belay::webhook::server::accept",
            "webhook_server::accept=trace",
        ),
        ("belay::cluster::watch=error", "belay_cluster::watch=error"),
        (
            "belay::controllers[{object}]=debug",
            "belay_controllers[{object}]=debug",
        ),
        (
            "belay::controllers::mistakes=warn",
            "belay_controllers::config_check=warn",
        ),
        ("belay::settings=off", "belay_cluster::settings=off"),
        ("belay::cli::cleanup=debug", "belay_cleanup=debug"),
        ("belay::cleanup=debug", "belay_cleanup=debug"),
    ] {
        let filter = filter(Some(text), None).unwrap().to_string();
        assert!(
            filter.split(',').any(|actual| actual == directive),
            "{text}: {filter}"
        );
    }
}
