use crate::Config;
use crate::testing::REQUIRED_KEYS;

#[test]
fn invalid_value_error_includes_key_and_reason() {
    let table: &[(&str, &[&str])] = &[
        (
            "{scale: {abandonAfter: 4m29s}}",
            &[
                "evictionHold.scale.abandonAfter",
                "4m30s",
                "Cluster Autoscaler",
            ],
        ),
        ("{scale: {abandonAfter: 6}}", &["abandonAfter", "10m"]),
        (
            "{scale: {giveUpAfter: 6m}}",
            &["giveUpAfter", "abandonAfter"],
        ),
        (
            "{defaultPolicy: {surgeReplicas: 0}}",
            &["evictionHold.defaultPolicy.surgeReplicas", "from 1 to 100"],
        ),
        (
            "{defaultPolicy: {surgeReplicas: 101}}",
            &["evictionHold.defaultPolicy.surgeReplicas", "from 1 to 100"],
        ),
        ("{defaultPolicy: {trigger: OnWhim}}", &["trigger", "OnDoom"]),
    ];
    for (text, expected) in table {
        let parsed = Config::parse(
            "config.yaml".as_ref(),
            &format!("{REQUIRED_KEYS}evictionHold: {text}\n"),
        );
        let error = parsed.expect_err(text).to_string();
        for word in *expected {
            assert!(error.contains(word), "{text}: {error:?} lacks {word:?}");
        }
    }
}
