use super::*;

#[test]
fn kubectl_type_names_are_accepted() {
    let table: [(&[&str], Kind); 7] = [
        (&["pod", "pods", "po", "Pod", "PODS"], Kind::Pod),
        (&["node", "nodes", "no", "Node"], Kind::Node),
        (&["workload"], Kind::AnyWorkload),
        (
            &["sts", "statefulsets.apps"],
            Kind::Workload(workload::Kind::StatefulSet),
        ),
        (
            &["cj", "cronjobs.batch"],
            Kind::Workload(workload::Kind::CronJob),
        ),
        (
            &[
                "deployment",
                "deployments",
                "deploy",
                "Deployment",
                "deployments.apps",
                "deployments.v1.apps",
            ],
            Kind::Workload(workload::Kind::Deployment),
        ),
        (
            &[
                "rollout",
                "ro",
                "rollout.argoproj.io",
                "rollouts.argoproj.io",
                "rollouts.v1alpha1.argoproj.io",
            ],
            Kind::Workload(workload::Kind::Rollout),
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
    for name in ["", "daemonset", "pods.v1", "p", "/x"] {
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
        ("workload", Some("job/w"), Some("ci"), Ok((Some("ci"), "w"))),
        ("workload", Some("job/w"), None, Ok((Some("job"), "w"))),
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
            Err("not a valid deployment name"),
        ),
        ("node", Some("ci/n"), None, Err("not a valid node name")),
    ];
    for (subject, name, namespace, expected) in table {
        let parsed = Subject::parse(subject).unwrap();
        match (parsed.resolve(name, namespace), expected) {
            (Ok(object), Ok((namespace, name))) => {
                assert_eq!(
                    (object.namespace, object.name),
                    (namespace, name),
                    "{subject} {name}"
                );
            }
            (Err(error), Err(expected_text)) => {
                assert!(error.to_string().contains(expected_text), "{error}");
            }
            (actual, _) => panic!("{subject} {name:?}: {actual:?}"),
        }
    }
}

#[test]
fn workload_can_be_named_as_the_list_shows_it() {
    let subject = Subject::parse("workload").unwrap();
    let object = Object {
        kind: Kind::Workload(workload::Kind::Job),
        namespace: Some("ci"),
        name: "w",
    };

    assert_eq!(subject.resolve(Some("Job/ci/w"), None).unwrap(), object);
    assert!(subject.resolve(Some("Node/ci/w"), None).is_err());
}
