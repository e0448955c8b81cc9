use prometheus_client::metrics::gauge::Gauge;

use super::*;

#[test]
fn what_is_logged_is_asked_for_by_our_variable_or_else_by_that_of_every_program() {
    let table = [
        (None, None, ("BELAY_LOG", "info")),
        (None, Some("warn"), ("RUST_LOG", "warn")),
        (Some("debug"), Some("warn"), ("BELAY_LOG", "debug")),
        (Some(""), Some("warn,belay::cluster=trace"), ("RUST_LOG", "warn,belay::cluster=trace")),
        (Some("info,belay[{object}]=debug"), Some(""), ("BELAY_LOG", "info,belay[{object}]=debug")),
    ];
    for (ours, of_all, expected) in table {
        assert_eq!(chosen(ours, of_all), expected);
        assert!(filter(ours, of_all).is_ok(), "{expected:?}");
    }
    for (ours, of_all, name) in [(Some("belay=loud"), None, "BELAY_LOG"), (None, Some("belay=loud"), "RUST_LOG")] {
        let error = filter(ours, of_all).unwrap_err().to_string();
        assert!(error.starts_with(&format!("{name}: \"belay=loud\" is not a log filter")), "{error}");
    }
}

#[test]
fn no_word_switches_the_log_off_by_mistake() {
    for (word, most) in [
        ("warning", LevelFilter::WARN),
        ("belay=Warning", LevelFilter::WARN),
        ("INFO", LevelFilter::INFO),
        ("error, belay", LevelFilter::TRACE),
    ] {
        assert_eq!(filter(Some(word), None).unwrap().max_level_hint(), Some(most), "{word}");
    }
    for word in ["verbose", "fatal", "info.", "info,debgu"] {
        let error = filter(Some(word), None).unwrap_err().to_string();
        assert!(error.contains("is not a log filter"), "{error}");
        assert!(filter(None, Some(word)).is_ok(), "{word} may be another program's module");
    }
}

#[test]
fn a_level_for_the_webhook_holds_for_its_server() {
    for (text, holds) in
        [("off,belay::webhook=debug", true), ("belay::webhook=debug,belay=warn", true), ("belay::cluster=debug", false)]
    {
        assert_eq!(filter(Some(text), None).unwrap().to_string().contains("webhook_server=debug"), holds, "{text}");
    }
}

#[test]
fn a_server_is_ready_without_what_cannot_be_seen_but_not_without_what_is_only_late() {
    let health = || Health::new("objects", Gauge::default());
    let (cache, governing, late, denied) = (health(), health(), health(), health());
    let asked = vec![vec![late.clone()], vec![denied.clone()]];
    let rule_health = RuleHealth { pods: vec![governing.clone()], inputs: asked };
    let terminate = CancellationToken::new();
    let conditions = conditions(&terminate, vec![cache.clone()], &rule_health, None, None);
    let missing = || conditions.iter().filter(|(_, condition)| condition().is_err()).count();
    assert_eq!(missing(), 4);
    for health in [&cache, &governing, &late, &denied] {
        health.note("connection refused", false);
    }
    assert_eq!(missing(), 4, "trouble that may pass by itself");
    for health in [&cache, &governing, &denied] {
        health.note("missing right", true);
    }
    assert_eq!(missing(), 3, "one rule's is known to last, the others' would blind every rule");
    for health in [&cache, &governing, &late] {
        health.absent();
    }
    assert_eq!(missing(), 0);
    terminate.cancel();
    assert_eq!(missing(), 1, "shutting down");
}
