//! Checks that each label, annotation, taint and API version is defined once, so that no copy can be misspelled.

use std::collections::{BTreeMap, BTreeSet};

use belay_testing::repository;

use super::sources::{product_crates, sources};

/// The keys without a prefix, which their form does not distinguish from other text.
const BARE_KEYS: [&str; 5] = [
    "DeletionCandidateOfClusterAutoscaler",
    "ToBeDeletedByClusterAutoscaler",
    "controller-revision-hash",
    "pod-template-hash",
    "rollouts-pod-template-hash",
];

/// The API groups whose names are not domains.
const BARE_GROUPS: [&str; 4] = ["apps", "autoscaling", "batch", "policy"];

fn is_key(text: &str) -> bool {
    let Some((prefix, name)) = text.split_once('/') else {
        return BARE_KEYS.contains(&text);
    };
    let is_word = |word: &str| {
        word.starts_with(char::is_alphanumeric)
            && word.ends_with(char::is_alphanumeric)
            && word
                .chars()
                .all(|letter| letter.is_ascii_alphanumeric() || "-_.".contains(letter))
    };
    let is_version = name
        .strip_prefix('v')
        .is_some_and(|rest| rest.starts_with(char::is_numeric));
    is_word(prefix)
        && is_word(name)
        && (prefix.contains('.') || (BARE_GROUPS.contains(&prefix) && is_version))
}

/// Returns the string literals that are exactly a key. The quotes in a raw string do not delimit literals.
fn keys(source: &str) -> impl Iterator<Item = &str> {
    let code = source
        .lines()
        .filter(|line| !line.trim_start().starts_with("//") && !line.contains("r#\""));
    code.flat_map(|line| line.split('"').skip(1))
        .filter(|text| is_key(text))
}

#[test]
fn each_key_is_spelled_in_one_file() {
    let mut files_by_key = BTreeMap::<String, BTreeSet<_>>::new();
    for file in product_crates()
        .iter()
        .flat_map(|directory| sources(&directory.join("src")))
    {
        let path = file.strip_prefix(repository()).unwrap();
        for key in keys(&std::fs::read_to_string(&file).unwrap()) {
            files_by_key
                .entry(key.to_owned())
                .or_default()
                .insert(path.to_owned());
        }
    }
    assert!(
        files_by_key.contains_key(belay_core::labels::HOSTNAME),
        "the search missed a known key"
    );
    files_by_key.retain(|_, files| files.len() > 1);
    assert!(
        files_by_key.is_empty(),
        "define each of these once, usually in crates/core: {files_by_key:#?}"
    );
}

#[test]
fn only_whole_literals_are_keys() {
    for (source, expected) in [
        (
            r#"const A: [&str; 2] = ["karpenter.sh/nodepool", "pod-template-hash"];"#,
            "karpenter.sh/nodepool pod-template-hash",
        ),
        (
            r#"json!({"apiVersion": "apps/v1", "kind": "Deployment"})"#,
            "apps/v1",
        ),
        (
            r#"key.starts_with("karpenter.sh/") || key.starts_with("karpenter.k8s.aws/instance-")"#,
            "",
        ),
        (
            r#"["pods/eviction", "application/json", "set belay.dev/handover"]"#,
            "",
        ),
        (r#"    // See "belay.dev/handover"."#, ""),
    ] {
        assert_eq!(
            keys(source).collect::<Vec<_>>().join(" "),
            expected,
            "{source}"
        );
    }
}
