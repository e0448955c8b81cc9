use super::*;

use serde_json::json;

use belay_cluster::testing::NEEDED;
use belay_testing::Folder;

const RULE: &str = "busyHints:
  enabled: true
  rules: [{name: one, podSelector: {matchLabels: {a: b}}, states: [{state: Busy, when: WHEN}]}]";

fn checked(folder: &Folder, more: &str) -> (Result<(), String>, serde_json::Value) {
    let file = folder.write("config.yaml", &format!("{NEEDED}{more}"));
    let result = Config::load(&file);
    let report = serde_json::to_value(Report::of(&file, result.as_ref().err())).unwrap();
    assert_eq!(report["file"], json!(file));
    (result.map(drop).map_err(|error| format!("{error:#}")), report)
}

#[test]
fn busy_rules_are_checked_as_the_servers_check_them() {
    let folder = Folder::new();
    assert_eq!(checked(&folder, &RULE.replace("WHEN", "has(pod.spec)")).0, Ok(()));
    let problem = checked(&folder, &RULE.replace("WHEN", "has(owner.spec)")).0.unwrap_err();
    assert!(problem.contains("config.yaml: busyHints.rules: rule one: states[0] (Busy)"), "{problem}");
}

#[test]
fn programs_are_told_the_key_and_what_is_wrong_with_it() {
    let folder = Folder::new();
    let (_, good) = checked(&folder, "");
    assert_eq!((&good["good"], good.get("problem")), (&json!(true), None));
    let (_, wrong) = checked(&folder, "writesPerSecond: 0");
    assert_eq!(wrong["good"], false);
    assert_eq!(wrong["problem"], json!({"key": "writesPerSecond", "message": "must be 1 or more"}));
    let (_, unknown) = checked(&folder, "evictionHolds: {}");
    assert_eq!(unknown["problem"].get("key"), None);
    assert!(unknown["problem"]["message"].as_str().unwrap().contains("evictionHolds"), "{unknown}");
    let nowhere = Path::new("/nowhere/config.yaml");
    let missing = Report::of(nowhere, Config::load(nowhere).err().as_ref());
    assert!(missing.problem.is_some_and(|problem| problem.message.starts_with("cannot be read: ")));
}
