use super::*;

#[test]
fn sleep_has_a_duration_only_if_the_hook_declares_one() {
    let of_script = |script| sleep_seconds(None, ["/bin/sh", "-c", script].into_iter());

    assert_eq!(sleep_seconds(Some(20), std::iter::empty()), Some(20));
    assert_eq!(
        sleep_seconds(None, ["/bin/sleep", "20"].into_iter()),
        Some(20)
    );
    for script in [
        "sleep 120",
        "sleep 2m",
        "sleep 120.5s; stop",
        "sleep 120&&stop",
    ] {
        assert_eq!(of_script(script), Some(120), "{script}");
    }
    for script in [
        "sleep $DELAY",
        "sleep",
        "sleep -5",
        "sleep 5é",
        "stop; sleep 120",
    ] {
        assert_eq!(of_script(script), None, "{script}");
    }
}

#[test]
fn endless_sleep_uses_any_grace_period() {
    assert_eq!(
        sleep_seconds(None, ["sleep", "infinity"].into_iter()),
        Some(u32::MAX)
    );
}
