//! Generates `docs/reference/events.md` from the `# Events` lists in module doc comments.
//!
//! The details of an item are the Event's type, its action and the object that it is about, separated by commas.

use super::lists::{self, Entry};
use super::{assert_page, escape};

const INTRODUCTION: &str = "\
Belay's controller publishes these Kubernetes Events. `kubectl describe` shows the Events of one object. To find an
Event in all namespaces, select it by reason:

```sh
kubectl get events --all-namespaces --field-selector reason=HandoverFailed
```

A *workload* is a Deployment or an Argo Rollout. The *leader's pod* is the controller pod that holds the leader Lease,
in Belay's namespace. Events on a Node or on the ConsolidationPlan are in the `default` namespace. [Reasons](reasons.md)
describes the outcomes and reasons that appear in Event messages.";

/// Returns the type, action and object of an Event.
fn details(event: &Entry) -> [&str; 3] {
    let parts: Vec<_> = event.details.splitn(3, ", ").collect();
    let [kind @ ("Normal" | "Warning"), action, object] = parts[..] else {
        panic!("the Event {} needs the details (Normal or Warning, action, object)", event.name)
    };
    [kind, action, object]
}

/// Returns the reasons and actions of all Events.
pub(super) fn names() -> Vec<String> {
    let events = lists::entries("Events");
    events.iter().flat_map(|event| [event.name.clone(), details(event)[1].to_owned()]).collect()
}

#[test]
fn page_is_up_to_date() {
    let mut blocks = vec![INTRODUCTION.to_owned()];
    for events in lists::entries("Events").chunk_by(|first, second| first.name == second.name) {
        blocks.push(format!("## {}", events[0].name));
        for event in events {
            let [kind, action, object] = details(event);
            blocks.push(format!("**{kind}**, on the {object}, with the action `{action}`."));
            blocks.push(escape(&event.description));
        }
    }
    assert_page("events", "Events", &blocks);
}
