use super::*;

#[test]
fn kubectl_type_names_are_accepted() {
    let table: [(&[&str], Kind); 4] = [
        (&["pod", "pods", "po", "Pod", "PODS"], Kind::Pod),
        (&["node", "nodes", "no", "Node"], Kind::Node),
        (
            &[
                "workload",
                "deployment",
                "deployments",
                "deploy",
                "Deployment",
                "deployments.apps",
                "deployments.v1.apps",
            ],
            Kind::Workload,
        ),
        (
            &[
                "rollout",
                "ro",
                "rollout.argoproj.io",
                "rollouts.argoproj.io",
                "rollouts.v1alpha1.argoproj.io",
            ],
            Kind::Rollout,
        ),
    ];
    for (names, kind) in table {
        for name in names {
            assert_eq!(
                Subject::parse(name),
                Some(Subject { kind, name: None }),
                "{name}"
            );
            let with_name = Subject {
                kind,
                name: Some("x".to_owned()),
            };
            assert_eq!(
                Subject::parse(&format!("{name}/x")),
                Some(with_name),
                "{name}"
            );
        }
    }
    for name in ["", "statefulset", "pods.v1", "p", "/x"] {
        assert_eq!(Subject::parse(name), None, "{name}");
    }
}

#[test]
fn name_and_namespace_are_parsed_in_every_form() {
    let table = [
        ("pod", Some("w"), None, Ok((None, "w"))),
        ("pod/w", None, None, Ok((None, "w"))),
        ("pod", Some("w"), Some("ci"), Ok((Some("ci"), "w"))),
        ("pod", Some("ci/w"), None, Ok((Some("ci"), "w"))),
        ("pod/ci/w", None, Some("ci"), Ok((Some("ci"), "w"))),
        ("node", Some("n"), Some("ci"), Ok((Some("ci"), "n"))),
        (
            "pod",
            Some("ci/w"),
            Some("other"),
            Err("does not match --namespace \"other\""),
        ),
        ("pod", None, None, Err("missing pod name")),
        ("pod/w", Some("w"), None, Err("name specified twice")),
        ("pod/", None, None, Err("not a valid pod name")),
        ("pod", Some("/w"), None, Err("not a valid pod name")),
        (
            "deploy",
            Some("a/b/c"),
            None,
            Err("not a valid workload name"),
        ),
        ("node", Some("ci/n"), None, Err("not a valid node name")),
    ];
    for (subject, name, namespace, expected) in table {
        let parsed = Subject::parse(subject).unwrap();
        match (parsed.resolve(name, namespace), expected) {
            (Ok(object), Ok((namespace, name))) => {
                assert_eq!(object, Object { namespace, name }, "{subject} {name}");
            }
            (Err(error), Err(expected_text)) => {
                assert!(error.to_string().contains(expected_text), "{error}");
            }
            (actual, _) => panic!("{subject} {name:?}: {actual:?}"),
        }
    }
}
