//! Keeps the documentation of the values in sync. `docs/reference/values.md` is generated from the comments in
//! values.yaml, and the schema must describe every key.

use std::fmt::Write as _;

use belay_testing::generated::assert_generated;
use serde_json::Value;

use crate::chart;

/// The start of `docs/reference/values.md`.
const PAGE_HEADER: &str = "# Helm values

<!-- Generated from charts/belay/values.yaml by tests/chart/documentation.rs. Do not edit. -->

Defaults are in parentheses. A null value selects the default. For `resources`, `priorityClassName`, `nodeSelector`,
`topologySpreadConstraints`, the security contexts, `dashboard.labels` and their nested keys, null means none.
";

/// The values that the README's installation may need. They come first, instead of in their sections.
const FIRST: &[&str] = &[
    "evictionHold.defaultPolicy.enabled",
    "evictionHold.defaultPolicy.exclude",
    "evictionHold.defaultPolicy.jobWait",
    "evictionHold.defaultPolicy.readinessDeadlineSeconds",
    "evictionHold.defaultPolicy.preStopSeconds",
    "evictionHold.excludedNamespaces",
    "image.registry",
    "image.repository",
    "imagePullSecrets",
    "tolerations",
    "webhook.port",
    "webhook.hostNetwork",
    "podMonitor.enabled",
    "prometheusRule.enabled",
];

/// The first value and the heading of each section of the page.
const SECTIONS: &[(&str, &str)] = &[
    ("nameOverride", "General"),
    ("evictionHold.enabled", "Eviction holds"),
    ("busyHints.enabled", "Busy hints"),
    ("deletionCost.enabled", "Deletion costs"),
    ("consolidation.mode", "Consolidation"),
    ("forecast.enabled", "Forecast"),
    ("probe.enabled", "Self-probe and cleanup"),
    ("admission.annotations", "Admission"),
    ("certs.mode", "Certificates"),
    ("podSecurityContext", "Pods"),
    ("podMonitor.enabled", "Monitoring"),
    ("networkPolicy.enabled", "Network policies"),
];

/// Keys that only a parent chart sets, and that are therefore not in values.yaml.
const FOR_PARENT_CHARTS: &[&str] = &["enabled", "global"];

/// One documented value.
pub(crate) struct Row {
    /// Dotted path.
    pub(crate) path: String,
    pub(crate) default: Value,
    pub(crate) description: String,
}

/// Returns every key in values.yaml that has a comment directly above it, in file order.
///
/// A key without a comment is a section, and each of its keys must be documented. Everything nested under a documented
/// key is that key's default.
pub(crate) fn rows() -> Vec<Row> {
    let defaults = chart::read_yaml("values.yaml");
    let mut rows = Vec::new();
    let mut sections: Vec<String> = Vec::new();
    let mut comment = String::new();
    // The depth of the last documented key. Deeper lines belong to its default.
    let mut documented_depth: Option<usize> = None;
    for line in chart::read("values.yaml").lines() {
        let text = line.trim_start();
        let depth = (line.len() - text.len()) / 2;
        if text.is_empty() {
            comment.clear();
            continue;
        }
        if documented_depth.is_some_and(|documented| depth > documented) {
            continue;
        }
        documented_depth = None;
        if let Some(comment_line) = text.strip_prefix("# ") {
            if !comment.is_empty() {
                comment.push(' ');
            }
            comment.push_str(comment_line);
            continue;
        }
        let (key, rest) = text
            .split_once(':')
            .unwrap_or_else(|| panic!("not a key: {line}"));
        sections.truncate(depth);
        sections.push(key.to_owned());
        let path = sections.join(".");
        if comment.is_empty() {
            assert!(rest.is_empty(), "{path} has no comment in values.yaml");
            continue;
        }
        let default = defaults
            .pointer(&format!("/{}", sections.join("/")))
            .cloned();
        let default = default.unwrap_or_else(|| panic!("{path} is not in the parsed values.yaml"));
        rows.push(Row {
            path,
            default,
            description: std::mem::take(&mut comment),
        });
        documented_depth = Some(depth);
    }
    rows
}

fn render_page(rows: &[Row]) -> String {
    let find = |path: &str| {
        let row = rows.iter().find(|row| row.path == path);
        row.unwrap_or_else(|| panic!("{path} is not in values.yaml"))
    };
    let sections: Vec<_> = SECTIONS
        .iter()
        .map(|(first, heading)| (&find(first).path, heading))
        .collect();

    let mut page = format!("{PAGE_HEADER}\n## The default installation\n\n");
    page.extend(
        FIRST
            .iter()
            .filter_map(|path| render_item(find(path), rows)),
    );
    for row in rows {
        if let Some((_, heading)) = sections.iter().find(|(first, _)| **first == row.path) {
            let _ = writeln!(page, "\n## {heading}\n");
        }
        if !FIRST.contains(&row.path.as_str()) {
            page.extend(render_item(row, rows));
        }
    }
    page
}

/// Values with the same default and description share the item of the first one, as most pod settings do.
fn render_item(row: &Row, rows: &[Row]) -> Option<String> {
    let alike = rows
        .iter()
        .filter(|other| other.default == row.default && other.description == row.description);
    let names: Vec<_> = alike.map(|other| other.path.as_str()).collect();
    if names[0] != row.path {
        return None;
    }

    let json = row.default.to_string();
    let default = if json.len() > 60 {
        "see values.yaml".to_owned()
    } else {
        format!("`{json}`")
    };
    let names = names.join("`, `");
    Some(format!("- `{names}` ({default}): {}\n", row.description))
}

#[test]
fn values_reference_is_up_to_date() {
    let page = belay_testing::repository().join("docs/reference/values.md");
    assert_generated(page, &render_page(&rows()));
}

#[test]
fn every_value_is_documented() {
    fn collect_undocumented(
        value: &Value,
        path: &str,
        documented: &[String],
        missing: &mut Vec<String>,
    ) {
        if documented.iter().any(|row| row == path) {
            return;
        }
        match value.as_object().filter(|map| !map.is_empty()) {
            Some(map) => {
                for (key, value) in map {
                    let path = if path.is_empty() {
                        key.clone()
                    } else {
                        format!("{path}.{key}")
                    };
                    collect_undocumented(value, &path, documented, missing);
                }
            }
            None => missing.push(path.to_owned()),
        }
    }
    let documented: Vec<String> = rows().into_iter().map(|row| row.path).collect();
    let mut missing = Vec::new();
    collect_undocumented(
        &chart::read_yaml("values.yaml"),
        "",
        &documented,
        &mut missing,
    );
    assert_eq!(missing, Vec::<String>::new());
    assert!(
        documented.len() > 60,
        "only {} values were found",
        documented.len()
    );
}

/// A node of the JSON schema, with the root for resolving `$ref`.
struct Schema<'a> {
    root: &'a Value,
    node: &'a Value,
}

impl<'a> Schema<'a> {
    fn resolved(&self) -> &'a Value {
        match self.node["$ref"]
            .as_str()
            .and_then(|reference| reference.strip_prefix('#'))
        {
            Some(pointer) => self
                .root
                .pointer(pointer)
                .unwrap_or_else(|| panic!("{pointer} is not in the schema")),
            None => self.node,
        }
    }

    fn property(&self, key: &str) -> Option<Self> {
        let node = self.resolved()["properties"].get(key)?;
        Some(Self {
            root: self.root,
            node,
        })
    }

    fn has_description(&self) -> bool {
        self.node["description"].is_string() || self.resolved()["description"].is_string()
    }
}

#[test]
fn schema_has_exactly_the_keys_of_the_values() {
    fn check(schema: &Schema<'_>, value: &Value, path: &str, documented: &[String]) {
        assert!(
            path.is_empty() || schema.has_description(),
            "{path} has no description in the schema"
        );
        if documented.iter().any(|row| row == path) {
            return;
        }
        assert_eq!(
            schema.resolved()["additionalProperties"],
            false,
            "the schema allows unknown keys in `{path}`"
        );
        let known = schema.resolved()["properties"]
            .as_object()
            .unwrap_or_else(|| panic!("{path} has no properties"));
        let values = value
            .as_object()
            .unwrap_or_else(|| panic!("{path} is not an object"));
        for key in known.keys() {
            let allowed = path.is_empty() && FOR_PARENT_CHARTS.contains(&key.as_str());
            assert!(
                allowed || values.contains_key(key),
                "the schema has {path}.{key}, values.yaml does not"
            );
        }
        for (key, value) in values {
            let child_path = if path.is_empty() {
                key.clone()
            } else {
                format!("{path}.{key}")
            };
            let property = schema
                .property(key)
                .unwrap_or_else(|| panic!("{child_path} is not in the schema"));
            check(&property, value, &child_path, documented);
        }
    }
    let text = chart::read("values.schema.json");
    let root: Value = serde_json::from_str(&text).expect("the schema is JSON");
    let documented: Vec<String> = rows().into_iter().map(|row| row.path).collect();
    check(
        &Schema {
            root: &root,
            node: &root,
        },
        &chart::read_yaml("values.yaml"),
        "",
        &documented,
    );
}
