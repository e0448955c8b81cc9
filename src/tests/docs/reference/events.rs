//! Generates `docs/reference/events.md` from the `# Events` lists in module doc comments.
//!
//! The details of an item are the Event's type, its action and the object that it is about, separated by commas.

use super::lists::{self, Entry};
use super::{assert_page, list_item};

const INTRODUCTION: &str = "\
```sh
kubectl get events --all-namespaces --field-selector reason=HandoverFailed
```

Each entry shows the Event's reason, object and action. A *workload* is a Deployment or an Argo Rollout. The *leader* is
the active controller. Events on a Node or on the ConsolidationPlan are in the `default` namespace. The Event's
message has the cause or error. Normal Events need no response unless one is described. Belay retries a rejected write
(`…Refused`) every 15 seconds. [Reasons](reasons.md) explains the outcomes.";

/// Returns the type, action and object of an Event.
fn details(event: &Entry) -> [&str; 3] {
    let parts: Vec<_> = event.details.splitn(3, ", ").collect();
    let [kind @ ("Normal" | "Warning"), action, object] = parts[..] else {
        panic!(
            "the Event {} needs the details (Normal or Warning, action, object)",
            event.name
        )
    };
    [kind, action, object]
}

#[test]
fn page_is_up_to_date() {
    let mut blocks = vec![INTRODUCTION.to_owned()];
    let events = lists::entries("Events");
    for kind in ["Warning", "Normal"] {
        let items = events
            .iter()
            .filter(|event| details(event)[0] == kind)
            .map(|event| {
                let [_, action, object] = details(event);
                let mut description = event.description.replace('\n', " ");
                if kind == "Normal" {
                    description =
                        lists::summary(description.trim_end_matches(" No action is needed."));
                }
                list_item(&event.name, &format!("{object}, `{action}`"), &description)
            });
        blocks.push(format!("## {kind} Events"));
        blocks.push(items.collect::<Vec<_>>().join("\n"));
    }
    assert_page("events", "Events", &blocks);
}
