use super::*;

#[test]
fn chart_crds_match_rust_types() {
    let directory = belay_testing::repository().join("charts/belay/files/crds");
    for crd in crds() {
        let file = directory.join(format!("{}.yaml", crd.spec.names.plural));
        belay_testing::generated::assert_generated(file, &crd_yaml(&crd).unwrap());
    }
}

/// The API server rejects a CRD that has types or descriptions inside these keywords.
#[test]
fn plan_schema_is_structural() {
    let yaml = crd_yaml(&ConsolidationPlan::crd()).unwrap();
    for keyword in ["anyOf:", "oneOf:", "allOf:", "$ref:"] {
        assert!(!yaml.contains(keyword), "{keyword} in {yaml}");
    }
}
