//! Karpenter: `karpenter.sh/do-not-disrupt` and its own drain.
//!
//! Source: kubernetes-sigs/karpenter `pkg/utils/pod/scheduling.go` (`IsDisruptable`, `IsEvictable`, `IsDrainable`,
//! `IsDoNotDisruptActive`, `parseDoNotDisrupt`), `pkg/controllers/state/statenode.go` (`ValidatePodsDisruptable`),
//! `pkg/controllers/node/termination/terminator/eviction.go`, `pkg/controllers/nodeclaim/expiration/controller.go`.
//! Durations are read since 1.12; before, they say nothing.

use belay_core::do_not_disrupt::{DO_NOT_DISRUPT, DoNotDisrupt};
use jiff::Timestamp;

use super::{Draft, PodFacts, Prediction, Stage, Verdict};
use crate::evictors::KARPENTER;

const TOLERATES: &str =
    "it tolerates the taint karpenter.sh/disrupted, so it is neither evicted nor waited for and ends with its node";

pub(super) fn prediction(pod: &PodFacts<'_>, now: Timestamp) -> Prediction {
    draft(pod, now).by(KARPENTER.name)
}

fn draft(pod: &PodFacts<'_>, now: Timestamp) -> Draft {
    match pod.stage {
        Stage::Terminating => return Draft::new(Verdict::Ignored, "it is being deleted already"),
        Stage::Finished => {
            return Draft::new(Verdict::Ignored, "it has finished, and is neither evicted nor waited for");
        }
        Stage::Active => {}
    }
    let hint = hint(pod, now);
    if let Hint::Active(why) = hint {
        // Of static and DaemonSet pods, too: the annotation is looked at before anything else.
        let drain = if pod.tolerates_disruption { TOLERATES } else { "a drain that has begun waits for it, too" };
        return Draft::new(Verdict::Stays, why).and(format!(
            "expiry (expireAfter) begins a drain all the same, and so does drift where the NodeClaim has a \
             terminationGracePeriod, after which it is deleted; {drain}"
        ));
    }
    let draft = match pod.out_of_reach() {
        Some(why) => Draft::new(Verdict::Ignored, why),
        None if pod.tolerates_disruption => Draft::new(Verdict::Goes, TOLERATES),
        None => Draft::eviction(pod, &KARPENTER),
    };
    match hint {
        Hint::Over(why) => draft.first(why),
        Hint::Absent | Hint::Active(_) => draft,
    }
}

/// What the annotation comes to.
enum Hint {
    Absent,
    Active(String),
    Over(String),
}

fn hint(pod: &PodFacts<'_>, now: Timestamp) -> Hint {
    let Some(value) = pod.annotation(DO_NOT_DISRUPT) else { return Hint::Absent };
    let practically_for_ever = || format!("do-not-disrupt is {value:?} from its start, which is practically for ever");
    match DoNotDisrupt::read(value, pod.started, now) {
        DoNotDisrupt::Always if value == "true" => Hint::Active("do-not-disrupt is \"true\"".to_owned()),
        DoNotDisrupt::Always => Hint::Active(practically_for_ever()),
        DoNotDisrupt::Unreadable => Hint::Over(format!(
            "do-not-disrupt is {value:?}, which is neither \"true\" nor a positive duration: it says nothing, and \
             Karpenter warns of it (InvalidDoNotDisruptAnnotation)"
        )),
        DoNotDisrupt::NotStarted => {
            Hint::Active(format!("do-not-disrupt is {value:?} from its start, which is not known yet"))
        }
        DoNotDisrupt::Over => Hint::Over(format!("do-not-disrupt was {value:?} from its start and is over")),
        DoNotDisrupt::Until(until) => {
            Hint::Active(format!("do-not-disrupt is {value:?} from its start, until {}", in_seconds(until)))
        }
    }
}

fn in_seconds(at: Timestamp) -> Timestamp {
    Timestamp::from_second(at.as_second()).unwrap_or(at)
}
