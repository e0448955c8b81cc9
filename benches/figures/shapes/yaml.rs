//! Rewrites a dump as `kubectl get -o yaml` prints it, and gives its pods environment variables.

use std::fmt::Write as _;

use serde_json::{Value, json};

use crate::process::TempDir;

/// kubectl folds a string at the first space after this column.
const WIDTH: usize = 80;

/// Variables of the usual forms. kubectl quotes only the number and the boolean.
const VARIABLES: [(&str, &str); 8] = [
    ("LOG_LEVEL", "info"),
    ("PORT", "8080"),
    ("TRACING", "true"),
    ("TIMEOUT", "30s"),
    ("REGION", "us-east-1"),
    ("CONFIG_FILE", "/etc/server/config.yaml"),
    ("DATABASE_URL", "postgres://orders.team0.svc:5432/orders"),
    (
        "JAVA_TOOL_OPTIONS",
        "-XX:MaxRAMPercentage=75 -XX:+UseG1GC -XX:+ExitOnOutOfMemoryError -Dfile.encoding=UTF-8 -Duser.timezone=UTC",
    ),
];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Quotes {
    LikeKubectl,
    AroundEnvironmentValues,
}

/// Writes the objects of `dump.json` to the file `name`.
pub(super) fn write(directory: &TempDir, name: &str, quotes: Quotes) -> anyhow::Result<()> {
    let variables =
        Value::from_iter(VARIABLES.map(|(name, value)| json!({"name": name, "value": value})));
    let mut items = Vec::new();
    for line in std::fs::read_to_string(directory.path().join("dump.json"))?.lines() {
        let mut object: Value = serde_json::from_str(line)?;
        if object["kind"] == "Pod" {
            object["spec"]["containers"][0]["env"] = variables.clone();
        }
        items.push(object);
    }

    let mut writer = Writer {
        text: String::new(),
        quotes,
    };
    writer.map(
        &json!({"apiVersion": "v1", "items": items, "kind": "List"}),
        0,
    )?;
    directory.write(name, writer.text)?;
    Ok(())
}

struct Writer {
    text: String,
    quotes: Quotes,
}

impl Writer {
    /// Writes a map. The first line is already indented.
    fn map(&mut self, map: &Value, indent: usize) -> std::fmt::Result {
        for (index, (key, value)) in map.as_object().into_iter().flatten().enumerate() {
            if index > 0 {
                self.indent(indent);
            }
            write!(self.text, "{key}:")?;
            match value {
                Value::Object(_) => {
                    self.text.push('\n');
                    self.indent(indent + 2);
                    self.map(value, indent + 2)?;
                }
                Value::Array(items) => self.list(items, indent)?,
                _ if key == "value" && self.quotes == Quotes::AroundEnvironmentValues => {
                    self.folded(&value.to_string(), indent + 2);
                }
                _ => self.folded(&scalar(value), indent + 2),
            }
        }
        Ok(())
    }

    fn list(&mut self, items: &[Value], indent: usize) -> std::fmt::Result {
        self.text.push('\n');
        for item in items {
            self.indent(indent);
            self.text.push('-');
            if item.is_object() {
                self.text.push(' ');
                self.map(item, indent + 2)?;
            } else {
                self.folded(&scalar(item), indent + 2);
            }
        }
        Ok(())
    }

    /// Writes the rest of a line, and continues it on further lines if it is too long.
    fn folded(&mut self, text: &str, indent: usize) {
        for word in text.split(' ') {
            let line = self.text.rsplit('\n').next().unwrap_or_default();
            if line.len() > WIDTH {
                self.text.push('\n');
                self.indent(indent);
            } else {
                self.text.push(' ');
            }
            self.text.push_str(word);
        }
        self.text.push('\n');
    }

    fn indent(&mut self, width: usize) {
        self.text.push_str(&" ".repeat(width));
    }
}

/// Quotes a string only if YAML would read it as another type.
fn scalar(value: &Value) -> String {
    let is_ambiguous = |text: &str| {
        text.parse::<f64>().is_ok()
            || text.parse::<jiff::Timestamp>().is_ok()
            || matches!(text, "true" | "True")
    };
    match value.as_str() {
        Some(text) if !is_ambiguous(text) => text.to_owned(),
        _ => value.to_string(),
    }
}
