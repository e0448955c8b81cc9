use super::*;

#[test]
fn manager_is_the_tool_that_would_revert_a_change() {
    let helm = [(MANAGED_BY, "Helm"), ("app.kubernetes.io/instance", "db")];
    let argo = [
        helm[0],
        helm[1],
        (ARGO_CD_TRACKING_ID, "shop:apps/Deployment:shop/web"),
    ];
    let flux = [(HELM_RELEASE_NAME, "db"), (FLUX_HELM_RELEASE, "data")];
    let table: [(&str, &[(&str, &str)], _, _); 9] = [
        ("shop", &helm[1..], None, None),
        ("shop", &helm, None, Some("Helm release db")),
        ("shop", &helm[..1], None, Some("Helm")),
        ("shop", &argo, None, Some("Argo CD Application shop")),
        ("shop", &flux, None, Some("Flux HelmRelease data")),
        (
            "shop",
            &helm,
            Some(("Prometheus", "main")),
            Some("Prometheus main"),
        ),
        (
            "openshift-dns",
            &[],
            Some(("DNS", "default")),
            Some("OpenShift"),
        ),
        (
            "kube-system",
            &[(ADD_ON_MODE, "Reconcile")],
            None,
            Some("the provider's add-on manager"),
        ),
        ("kube-system", &[(ADD_ON_MODE, "EnsureExists")], None, None),
    ];
    for (namespace, keys, owner, expected) in table {
        let value_of = |key: &str| {
            keys.iter()
                .find(|(name, _)| *name == key)
                .map(|(_, value)| *value)
        };
        let owner = owner.map(|(kind, name)| Owner {
            kind,
            name,
            is_controller: false,
        });
        let found = Manager::find(namespace, value_of, owner);
        assert_eq!(
            found.as_ref().map(|manager| manager.name.as_str()),
            expected,
            "{keys:?}"
        );
    }
}

#[test]
fn controller_takes_precedence_over_other_owners() {
    let owner = |name, is_controller| Owner {
        kind: "App",
        name,
        is_controller,
    };
    for (is_controller, expected) in [(true, "App b"), (false, "App a")] {
        let found = Manager::find(
            "shop",
            |_| None,
            [owner("a", false), owner("b", is_controller)],
        );
        assert_eq!(found.unwrap().name, expected);
    }
}
