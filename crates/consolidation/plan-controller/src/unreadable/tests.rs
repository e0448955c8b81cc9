use super::*;

fn skipped(kinds: &[Kind], error: &str) -> UnreadableObjects {
    let mut unreadable = UnreadableObjects::default();
    for kind in kinds {
        assert_eq!(
            unreadable.parse(&Entry::unreadable(*kind, "shop", "web", error)),
            None
        );
    }
    unreadable
}

#[test]
fn every_kind_is_a_warning_and_some_stop_commands() {
    let table = [
        (Kind::Pod, true),
        (Kind::PodDisruptionBudget, true),
        (Kind::Node, true),
        (Kind::NodePool, true),
        (Kind::NodeClaim, true),
        (Kind::Event, false),
        (Kind::DaemonSet, true),
        (Kind::CsiNode, true),
    ];
    for (kind, stops_commands) in table {
        let (unreadable, object) = (
            skipped(&[kind], "invalid quantity"),
            format!("{} shop/web", kind.name()),
        );
        let warning = unreadable.warning().unwrap();
        assert_eq!(
            warning.message,
            format!("{object} cannot be parsed and was skipped: invalid quantity.")
        );
        assert_eq!(
            unreadable
                .refusal()
                .map(|message| message.contains(&object)),
            stops_commands.then_some(true)
        );
    }
    assert_eq!(
        (skipped(&[], "").warning(), skipped(&[], "").refusal()),
        (None, None)
    );
}

#[test]
fn refusal_names_the_object_that_matters_and_is_short() {
    let unreadable = skipped(&[Kind::Event, Kind::NodePool], &"€".repeat(10_000));
    let (warning, refusal) = (unreadable.warning().unwrap(), unreadable.refusal().unwrap());
    assert_eq!(warning.objects, ["Event shop/web", "NodePool shop/web"]);
    assert!(
        warning.message.starts_with("2 objects"),
        "{}",
        warning.message
    );
    assert!(
        refusal.contains("NodePool shop/web") && refusal.len() < 400,
        "{refusal}"
    );
}
