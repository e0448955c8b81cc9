use jiff::SignedDuration;

use super::*;
use crate::operators::Operator;

const NOW: Timestamp = Timestamp::UNIX_EPOCH;

#[test]
fn treatment_depends_on_the_clients_rules() {
    use Treatment::{Evicted, Protected, RemovedWithNode, Skipped};

    let web = PodState::running(Controller::ReplicaSet);
    let annotated = |pod, value| PodState {
        do_not_disrupt: Some(value),
        ..pod
    };
    let protected = |until| {
        Protected(Protection {
            marker: Marker::DoNotDisrupt,
            until,
        })
    };
    let later = NOW + SignedDuration::from_mins(1);
    let tolerating = PodState {
        tolerates_disruption: true,
        ..web
    };
    // The treatment by kubectl and by Karpenter.
    let table = [
        (web, Evicted, Evicted),
        (
            PodState::running(Controller::NodeOperator(Operator::Longhorn)),
            Evicted,
            Evicted,
        ),
        (PodState::running(Controller::DaemonSet), Skipped, Evicted),
        (PodState::running(Controller::Kubelet), Skipped, Skipped),
        (
            annotated(web, DoNotDisrupt::Always),
            Evicted,
            protected(None),
        ),
        (
            annotated(web, DoNotDisrupt::Until(later)),
            Evicted,
            protected(Some(later)),
        ),
        (annotated(web, DoNotDisrupt::Until(NOW)), Evicted, Evicted),
        (
            annotated(PodState::running(Controller::Kubelet), DoNotDisrupt::Always),
            Skipped,
            protected(None),
        ),
        (
            annotated(
                PodState {
                    is_terminating: true,
                    ..web
                },
                DoNotDisrupt::Always,
            ),
            Skipped,
            Skipped,
        ),
        (
            tolerating,
            Evicted,
            RemovedWithNode(Marker::DisruptionToleration),
        ),
        (
            annotated(tolerating, DoNotDisrupt::Always),
            Evicted,
            protected(None),
        ),
    ];
    for (pod, kubectl, karpenter) in table {
        assert_eq!(pod.treatment(ClientRules::DRAIN, NOW), kubectl, "{pod:?}");
        assert_eq!(
            pod.treatment(ClientRules::KARPENTER, NOW),
            karpenter,
            "{pod:?}"
        );
    }
}

#[test]
fn exhausted_or_multiple_budgets_block_eviction() {
    const EXHAUSTED: Option<Blocked> = Some(Blocked::Exhausted);
    const SEVERAL: Option<Blocked> = Some(Blocked::SeveralBudgets);

    let open = BudgetStatus::default();
    let exhausted = BudgetStatus {
        is_exhausted: true,
        ..open
    };
    let met = BudgetStatus {
        has_desired_healthy: true,
        ..exhausted
    };
    let lenient = BudgetStatus {
        always_allows_unready: true,
        ..exhausted
    };
    let ready = PodState::running(Controller::ReplicaSet);
    let unready = PodState {
        readiness: Readiness::NotReady,
        ..ready
    };
    // The decisions of the Eviction API and of Karpenter.
    let table: [(&[BudgetStatus], _, _, _); 10] = [
        (&[], ready, None, None),
        (&[open], ready, None, None),
        (&[exhausted], unready, EXHAUSTED, EXHAUSTED),
        (&[lenient], ready, EXHAUSTED, EXHAUSTED),
        (&[lenient], unready, None, None),
        (
            &[lenient],
            PodState {
                readiness: Readiness::Unknown,
                ..ready
            },
            None,
            EXHAUSTED,
        ),
        (&[met], unready, None, EXHAUSTED),
        (&[open, open], unready, SEVERAL, SEVERAL),
        (
            &[open, open],
            PodState::pending(Controller::ReplicaSet),
            None,
            SEVERAL,
        ),
        (
            &[open, open],
            PodState {
                is_terminating: true,
                ..ready
            },
            None,
            None,
        ),
    ];
    for (budgets, pod, api, karpenter) in table {
        let denial = |check| pod.budget_denial(check, budgets.iter().copied());
        assert_eq!(denial(BudgetCheck::EvictionApi), api, "{budgets:?} {pod:?}");
        assert_eq!(
            denial(BudgetCheck::Karpenter),
            karpenter,
            "{budgets:?} {pod:?}"
        );
    }
}
