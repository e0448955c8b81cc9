use std::collections::BTreeMap;

use belay_client::watch::Sink as _;
use belay_holds::policy::BudgetLimit;
use proptest::collection::{btree_map, btree_set, vec};
use proptest::prelude::*;
use serde_json::json;

use super::*;
use crate::index::IndexSink;
use crate::project;

fn budget(name: &str, selector: Selector) -> SelectingBudget {
    SelectingBudget {
        namespace: "n".into(),
        name: name.into(),
        selector: Some(selector),
        budget: Budget {
            limit: BudgetLimit::new(None, None),
            expected_pods: 0,
        },
    }
}

fn workload(labels: &BTreeMap<String, String>) -> DeploymentView {
    let object = json!({"metadata": {"namespace": "n", "name": "web"},
        "spec": {"template": {"metadata": {"labels": labels}}}});
    project::deployment(&serde_json::from_value(object).unwrap())
}

fn candidates<'a>(budgets: &'a Budgets, workload: &DeploymentView) -> Vec<&'a IndexedBudget> {
    let labels = workload
        .pod_labels
        .iter()
        .map(|(key, value)| (&**key, &**value));
    budgets.candidates(&workload.namespace, labels)
}

#[test]
fn workload_checks_few_of_a_thousand_budgets_with_shared_labels() {
    let labels = |number: usize| {
        BTreeMap::from([
            ("instance".to_owned(), "shop".to_owned()),
            ("name".to_owned(), format!("app-{number}")),
            ("part-of".to_owned(), "shop".to_owned()),
        ])
    };
    let index = Index::default();
    let budgets =
        (0..1000).map(|number| budget(&number.to_string(), labels(number).into_iter().collect()));
    IndexSink(index.clone()).replace(budgets.collect());

    let state = index.state.read();
    for number in 0..1000 {
        // Its own budget, and at most one for each shared label.
        let checked = candidates(&state.budgets, &workload(&labels(number))).len();
        assert!((1..=3).contains(&checked), "{checked}");
    }
}

fn expressions() -> impl Strategy<Value = Expression> {
    let values = || btree_set("[xyz]", 0..3);
    prop_oneof![
        ("[ab]", "[xyz]").prop_map(|(key, value)| Expression::Equal(key, value)),
        ("[ab]", "[xyz]").prop_map(|(key, value)| Expression::NotEqual(key, value)),
        ("[ab]", values()).prop_map(|(key, values)| Expression::In(key, values)),
        ("[ab]", values()).prop_map(|(key, values)| Expression::NotIn(key, values)),
        "[ab]".prop_map(Expression::Exists),
        "[ab]".prop_map(Expression::DoesNotExist),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn each_selecting_budget_is_found_once_after_any_changes(
        changes in vec(("[1-4]", proptest::option::of(vec(expressions(), 0..3))), 1..20),
        labels in btree_map("[ab]", "[xyz]", 0..3),
    ) {
        let index = Index::default();
        let mut sink = IndexSink(index.clone());
        let mut selectors = BTreeMap::new();
        for (name, expressions) in changes {
            if let Some(expressions) = expressions {
                let selector = Selector::from_iter(expressions);
                sink.apply(budget(&name, selector.clone()));
                selectors.insert(name, selector);
            } else {
                sink.delete(budget(&name, Selector::default()));
                selectors.remove(&name);
            }
        }

        let expected = selectors.values().filter(|selector| selector.matches(&labels)).count();
        let state = index.state.read();
        let candidates = candidates(&state.budgets, &workload(&labels));
        let found = candidates.iter().filter(|found| found.selector.matches(&labels)).count();
        prop_assert_eq!(found, expected);
        drop(state);

        for name in selectors.keys() {
            sink.delete(budget(name, Selector::default()));
        }
        prop_assert!(index.is_empty());
    }
}
