use belay_holds::policy::{Mode, Trigger};

use super::*;
use crate::testing;

#[tokio::test(start_paused = true)]
async fn reload_changes_hold_settings_but_not_ranking() {
    let text = |hold: bool, cost: bool| {
        format!(
            "{}evictionHold: {{enabled: {hold}}}\ndeletionCost: {{enabled: {cost}}}\n",
            testing::REQUIRED_KEYS
        )
    };
    for ranked in [false, true] {
        let path = std::env::temp_dir().join(format!(
            "belay-settings-{}-{ranked}.yaml",
            std::process::id()
        ));
        std::fs::write(&path, text(true, ranked)).unwrap();
        let config = Config::load(&path).unwrap();
        let settings = Arc::new(ArcSwap::from_pointee(Settings::from_config(
            &config,
            "belay-system",
        )));
        assert_eq!(
            (
                settings.load().hold_enabled,
                settings.load().costs_are_ranked
            ),
            (true, ranked)
        );
        std::fs::write(&path, text(false, !ranked)).unwrap();
        let stop = CancellationToken::new();
        let stopping = stop.clone();
        reload_on_change(
            path.clone(),
            config,
            "belay-system".into(),
            Arc::clone(&settings),
            move || stopping.cancel(),
            stop,
        )
        .await;
        std::fs::remove_file(&path).unwrap();
        assert_eq!(
            (
                settings.load().hold_enabled,
                settings.load().costs_are_ranked
            ),
            (false, ranked)
        );
    }
}

#[test]
fn defaults_are_conservative() {
    let settings = Settings::from_config(&crate::testing::config(""), "belay-system");
    let default = settings.default_policy.settings;
    assert_eq!(
        (default.mode, default.trigger, default.surge_replicas),
        (Mode::Restart, Trigger::OnEviction, 1)
    );
    assert_eq!(settings.handovers.abandon_after.as_mins(), 6);
}

#[test]
fn configured_values_reach_settings() {
    let config = crate::testing::config(
        "evictionHold: {scale: {abandonAfter: 4m30s}, defaultPolicy: {handover: Scale, trigger: OnDoom, \
         surgeReplicas: 3}}",
    );
    let settings = Settings::from_config(&config, "belay-system");
    let default = settings.default_policy.settings;
    assert_eq!(
        (default.mode, default.trigger, default.surge_replicas),
        (Mode::Scale, Trigger::OnNodeRemoval, 3)
    );
    assert_eq!(settings.handovers.abandon_after.as_secs(), 270);
}
