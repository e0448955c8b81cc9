use super::*;

use serde_json::json;

use belay_cache::testing::REQUIRED_KEYS;
use belay_testing::TempDir;

const RULE: &str = "busyHints:
  enabled: true
  rules: [{name: one, podSelector: {matchLabels: {a: b}}, states: [{state: Busy, when: WHEN}]}]";

fn check(dir: &TempDir, extra_yaml: &str) -> (Result<(), String>, serde_json::Value) {
    let file = dir.write("config.yaml", &format!("{REQUIRED_KEYS}{extra_yaml}"));
    let result = Config::load(&file);
    let report = serde_json::to_value(Report::new(&file, result.as_ref().err())).unwrap();
    assert_eq!(report["file"], json!(file));
    (
        result.map(drop).map_err(|error| format!("{error:#}")),
        report,
    )
}

#[test]
fn busy_rules_are_validated() {
    let dir = TempDir::new();
    assert_eq!(
        check(&dir, &RULE.replace("WHEN", "has(pod.spec)")).0,
        Ok(())
    );
    let problem = check(&dir, &RULE.replace("WHEN", "has(owner.spec)"))
        .0
        .unwrap_err();
    assert!(
        problem.contains("config.yaml: busyHints.rules: rule one: states[0] (Busy)"),
        "{problem}"
    );
}

#[test]
fn json_reports_invalid_key_and_message() {
    let dir = TempDir::new();
    let (_, good) = check(&dir, "");
    assert_eq!((&good["good"], good.get("problem")), (&json!(true), None));
    let (_, wrong) = check(&dir, "writesPerSecond: 0");
    assert_eq!(wrong["good"], false);
    assert_eq!(
        wrong["problem"],
        json!({"key": "writesPerSecond", "message": "must be 1 or more"})
    );
    let (_, unknown) = check(&dir, "evictionHolds: {}");
    assert_eq!(unknown["problem"].get("key"), None);
    assert!(
        unknown["problem"]["message"]
            .as_str()
            .unwrap()
            .contains("evictionHolds"),
        "{unknown}"
    );
    let nowhere = Path::new("/nowhere/config.yaml");
    let missing = Report::new(nowhere, Config::load(nowhere).err().as_ref());
    assert!(
        missing
            .problem
            .is_some_and(|problem| problem.message.starts_with("cannot be read: "))
    );
}

#[test]
fn helm_values_are_validated() {
    let table = [
        (
            "image: {registry: a}\nbusyHints: {enabled: true, presets: [arc]}\ncerts: {mode: auto}",
            None,
        ),
        (
            "USER-SUPPLIED VALUES:\nevictionHold: {historyTTL: null}",
            None,
        ),
        ("enabled: true\nglobal: {a: b}", None),
        (
            "busyHints: {enabled: true, presets: [github]}",
            Some("unknown preset"),
        ),
        (
            "busyHints: {enabled: true, presets: [arc], presetOverrides: {ark: {}}}",
            Some("ark is not in"),
        ),
        (
            "apiVersion: v1\nkind: ConfigMap",
            Some("looks like a Kubernetes manifest"),
        ),
        (
            "image: {}\nevictionHold: {enabld: true}",
            Some("evictionHold.enabld"),
        ),
        ("evictionHolds: {}", Some("evictionHolds")),
        ("null", None),
        ("logLevel: info\n---\n", None),
        ("logLevel: info\nlogLevel: warn", None),
        ("logLevel: info\n---\nwritesPerSecond: 600.0", None),
        ("", None),
        ("busyHints: {preset: [arc]}", Some("presets")),
        (
            "busyHints: {presetOverrides: [arc]}",
            Some("expected a map"),
        ),
        (
            "admission: {namespaceSelector: {matchLabels: {a: true}}}",
            Some("admission.namespaceSelector"),
        ),
        (
            "webhookConfigurations: {validating: a, mutating: a}",
            Some("certs"),
        ),
    ];
    for (text, expected) in table {
        let error = parse(Path::new("values.yaml"), text)
            .err()
            .map(|error| error.to_string());
        assert_eq!(
            error
                .as_ref()
                .map(|error| error.contains(expected.unwrap_or_default())),
            expected.map(|_| true),
            "{text}: {error:?}"
        );
    }
}

#[test]
fn values_can_be_utf_16() {
    let directory = TempDir::new();
    let file = directory.write("values.yaml", "");
    std::fs::write(
        &file,
        "\u{feff}logLevel: info"
            .encode_utf16()
            .flat_map(u16::to_le_bytes)
            .collect::<Vec<_>>(),
    )
    .unwrap();
    assert_eq!(read(&file).unwrap(), "logLevel: info");
}

#[test]
fn file_can_be_empty_but_has_a_size_limit() {
    let directory = TempDir::new();
    let file = directory.write("values.yaml", "");
    assert_eq!(read(&file).unwrap(), "");
    std::fs::File::create(&file)
        .unwrap()
        .set_len(2 * MAX_OBJECT_BYTES as u64)
        .unwrap();
    let problem = Report::new(&file, read(&file).err().as_ref())
        .problem
        .unwrap();
    assert_eq!(
        problem.message,
        "cannot be read: it exceeds the limit of 64 MiB"
    );
}
