//! A label selector in the configuration.
//!
//! The Kubernetes type ignores unknown keys, so a typo would select more objects than intended. This type records them.

use std::collections::BTreeMap;

use belay_kube_rules::names::{is_label_key, is_label_value};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, LabelSelectorRequirement};
use kube::core::Selector;
use serde::Deserialize;
use serde_json::Value;

const LABEL_SYNTAX: &str =
    "use at most 63 letters, digits, '-', '_' or '.', starting and ending with a letter or digit";

/// A label selector that retains unknown keys.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StrictSelector {
    match_labels: Option<BTreeMap<String, String>>,
    match_expressions: Option<Vec<Requirement>>,
    #[serde(flatten)]
    unknown: BTreeMap<String, Value>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
struct Requirement {
    key: String,
    operator: String,
    values: Option<Vec<String>>,
    #[serde(flatten)]
    unknown: BTreeMap<String, Value>,
}

impl StrictSelector {
    /// Compiles the selector. Fails if it is invalid or would select every object. `field` names it in errors.
    pub(super) fn compile(&self, field: &str, kind: &str) -> Result<Selector, String> {
        let requirements = self
            .requirements()
            .map(Requirement::compile)
            .collect::<Result<_, _>>()
            .map_err(|problem| format!("{field}: {problem}"))?;

        let selector = LabelSelector {
            match_labels: self.match_labels.clone(),
            match_expressions: Some(requirements),
        };
        let selector = Selector::try_from(selector)
            .map_err(|error| format!("{field} is not a valid label selector: {error}"))?;

        if selector.selects_all() {
            let cause = self.mistakes(field).into_iter().next();
            return Err(
                cause.unwrap_or_else(|| format!("{field} is empty and would select every {kind}"))
            );
        }
        Ok(selector)
    }

    /// Returns a message for each ignored key, and for each label key or value that the API server would reject.
    pub(super) fn mistakes(&self, field: &str) -> Vec<String> {
        let mut mistakes = Vec::new();

        for key in self.unknown.keys() {
            mistakes.push(format!(
                "{field} has an unknown key {key}; valid keys are matchLabels and matchExpressions"
            ));
        }
        for requirement in self.requirements() {
            for key in requirement.unknown.keys() {
                mistakes.push(format!(
                    "{field}.matchExpressions has an unknown key {key}; valid keys are key, operator and values"
                ));
            }
        }

        for key in self.label_keys().filter(|key| !is_label_key(key)) {
            mistakes.push(format!(
                "{field}: {key:?} is not a valid label key: {LABEL_SYNTAX}, with an optional domain/ prefix"
            ));
        }
        for value in self.label_values().filter(|value| !is_label_value(value)) {
            mistakes.push(format!(
                "{field}: {value:?} is not a valid label value: {LABEL_SYNTAX}"
            ));
        }

        mistakes
    }

    fn requirements(&self) -> impl Iterator<Item = &Requirement> {
        self.match_expressions.iter().flatten()
    }

    fn label_keys(&self) -> impl Iterator<Item = &String> {
        let in_labels = self.match_labels.iter().flat_map(BTreeMap::keys);
        let in_expressions = self.requirements().map(|requirement| &requirement.key);
        in_labels.chain(in_expressions)
    }

    fn label_values(&self) -> impl Iterator<Item = &String> {
        let in_labels = self.match_labels.iter().flat_map(BTreeMap::values);
        let in_expressions = self
            .requirements()
            .flat_map(|requirement| requirement.values.iter().flatten());
        in_labels.chain(in_expressions)
    }
}

impl Requirement {
    fn compile(&self) -> Result<LabelSelectorRequirement, String> {
        let Self {
            key,
            operator,
            values,
            ..
        } = self.clone();
        let has_values = values.as_ref().is_some_and(|values| !values.is_empty());

        match (operator.as_str(), has_values) {
            ("In" | "NotIn", true) | ("Exists" | "DoesNotExist", false) => {
                Ok(LabelSelectorRequirement {
                    key,
                    operator,
                    values,
                })
            }
            ("In" | "NotIn", false) => Err(format!(
                "operator {operator} for key {key} has no values: add at least one"
            )),
            ("Exists" | "DoesNotExist", true) => Err(format!(
                "operator {operator} for key {key} does not accept values: remove them, or use In or NotIn"
            )),
            _ => Err(format!(
                "invalid operator {operator:?} for key {key}: use In, NotIn, Exists or DoesNotExist"
            )),
        }
    }
}
