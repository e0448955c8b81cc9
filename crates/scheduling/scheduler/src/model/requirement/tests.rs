use super::*;

fn expression(names: &mut Names, text: &str) -> Expression {
    let mut words = text.split(' ');
    let (key, operator) = (words.next().unwrap(), words.next().unwrap());
    Expression::new(
        names,
        key,
        operator,
        &words.map(str::to_owned).collect::<Vec<_>>(),
    )
}

#[test]
fn requirements_intersect_if_a_value_satisfies_both() {
    let table = [
        ("a In x y", "a In y z", true, "a In y"),
        ("a In x", "a In z", false, "a DoesNotExist"),
        ("a In x y", "a NotIn x", true, "a In y"),
        ("a NotIn x", "a NotIn y", true, "a NotIn x y"),
        ("a Exists", "a DoesNotExist", false, "a DoesNotExist"),
        ("a Gt 4", "a In 4 5 six", true, "a In 5"),
        ("a Gt 4", "a Lt 6", true, ""),
        ("a Gt 4", "a Lt 5", false, "a DoesNotExist"),
        ("a Gte 4", "a Lte 4", true, ""),
        ("a Gt 4", "a Exists", true, "a Gt 4"),
    ];
    for (one, other, should_intersect, intersection_text) in table {
        let mut names = Names::default();
        let [first, second] =
            [one, other].map(|text| Requirement::from_expression(&expression(&mut names, text)));
        assert_eq!(
            first.intersects(&names, &second),
            should_intersect,
            "{one} and {other}"
        );
        assert_eq!(
            second.intersects(&names, &first),
            should_intersect,
            "{other} and {one}"
        );
        if !intersection_text.is_empty() {
            let expected_intersection =
                Requirement::from_expression(&expression(&mut names, intersection_text));
            assert_eq!(
                first.intersection(&names, &second),
                expected_intersection,
                "{one} and {other}"
            );
            assert_eq!(
                second.intersection(&names, &first),
                expected_intersection,
                "{other} and {one}"
            );
        }
    }
}

#[test]
fn undefined_custom_label_is_treated_as_absent() {
    let table = [
        (&["zone In a b"][..], &["zone In b"][..], true),
        (&[], &["zone In b"], true),
        (&[], &["team In x"], false),
        (&[], &["team NotIn x"], true),
        (&[], &["team DoesNotExist"], true),
        (&["team In x y"], &["team In y"], true),
        (&["team NotIn x"], &["team DoesNotExist"], true),
        (&["team In x"], &["team DoesNotExist"], false),
    ];
    for (node, pod, allowed) in table {
        let mut names = Names::default();
        let [node_requirements, pod_requirements] = [node, pod].map(|texts| {
            let expressions: Vec<_> = texts
                .iter()
                .map(|text| expression(&mut names, text))
                .collect();
            let mut requirements = Requirements::default();
            for one in &expressions {
                requirements.add(&names, one.key, &Requirement::from_expression(one));
            }
            requirements
        });
        let zone = names.intern("zone");
        assert_eq!(
            node_requirements.is_compatible(&names, &pod_requirements, |key| key == zone),
            allowed,
            "{node:?} for {pod:?}"
        );
    }
}
