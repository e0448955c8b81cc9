use belay_decide::policy::{Mode, Trigger};

use crate::config::Config;
use crate::settings::Settings;
use crate::testing::{NEEDED, config};

#[test]
fn what_is_left_out_is_the_cautious_way() {
    let settings = Settings::of(&config(""), "belay-system");
    let default = settings.default_policy.settings;
    assert_eq!((default.mode, default.trigger, default.surge_replicas), (Mode::Restart, Trigger::OnEviction, 1));
    assert_eq!(settings.handovers.abandon_after.as_mins(), 6);
}

#[test]
fn what_is_said_reaches_decisions() {
    let config = config(
        "evictionHold: {scale: {abandonAfter: 4m30s}, defaultPolicy: {handover: Scale, trigger: OnDoom, \
         surgeReplicas: 3}}",
    );
    let settings = Settings::of(&config, "belay-system");
    let default = settings.default_policy.settings;
    assert_eq!((default.mode, default.trigger, default.surge_replicas), (Mode::Scale, Trigger::OnNodeRemoval, 3));
    assert_eq!(settings.handovers.abandon_after.as_secs(), 270);
}

#[test]
fn a_wrong_value_is_told_by_key_and_reason() {
    let table: &[(&str, &[&str])] = &[
        ("{scale: {abandonAfter: 4m29s}}", &["evictionHold.scale.abandonAfter", "4m30s", "Cluster Autoscaler"]),
        ("{scale: {abandonAfter: 6}}", &["6", "10m"]),
        ("{scale: {giveUpAfter: 6m}}", &["giveUpAfter", "abandonAfter"]),
        ("{defaultPolicy: {surgeReplicas: 0}}", &["evictionHold.defaultPolicy.surgeReplicas", "from 1 to 100"]),
        ("{defaultPolicy: {surgeReplicas: 101}}", &["evictionHold.defaultPolicy.surgeReplicas", "from 1 to 100"]),
        ("{defaultPolicy: {trigger: OnWhim}}", &["OnWhim", "OnDoom"]),
    ];
    for (text, expected) in table {
        let parsed = Config::parse("config.yaml".as_ref(), &format!("{NEEDED}evictionHold: {text}\n"));
        let error = parsed.expect_err(text).to_string();
        for word in *expected {
            assert!(error.contains(word), "{text}: {error:?} lacks {word:?}");
        }
    }
}
