//! Admission webhook configurations.

use serde::{Deserialize, Deserializer, Serialize};

use crate::meta::{Meta, identity};
use crate::pod::Present;
use crate::pod_affinity::LabelSelector;
use crate::{is_default, or_default};

const PODS: &str = "pods";
const EVICTIONS: &str = "pods/eviction";
const ALL_SUBRESOURCES: &str = "pods/*";

/// A ValidatingWebhookConfiguration or a MutatingWebhookConfiguration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct WebhookConfiguration {
    #[serde(default, deserialize_with = "identity")]
    pub metadata: Meta,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_default"
    )]
    pub webhooks: Vec<Webhook>,
}

#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Webhook {
    pub name: String,
    /// Empty means `Fail`.
    failure_policy: String,
    /// `None` selects all namespaces.
    pub namespace_selector: Option<LabelSelector>,
    /// `None` selects all objects.
    pub object_selector: Option<LabelSelector>,
    /// One rule, which lists the resources of pods that the webhook matches for `CREATE`.
    #[serde_with(skip_apply)]
    #[serde(
        default,
        deserialize_with = "pod_rules",
        skip_serializing_if = "is_default"
    )]
    rules: Vec<Rule>,
    pub match_conditions: Vec<Present>,
    pub client_config: ClientConfig,
}

impl Webhook {
    pub fn fails_closed(&self) -> bool {
        self.failure_policy != "Ignore"
    }

    /// Returns whether a rule matches the creation of pods.
    pub fn admits_pods(&self) -> bool {
        self.matches(PODS)
    }

    /// Returns whether a rule matches evictions, by name or with a wildcard.
    pub fn receives_evictions(&self) -> bool {
        self.matches(EVICTIONS) || self.matches(ALL_SUBRESOURCES)
    }

    /// Returns whether a rule matches evictions by name.
    pub fn names_evictions(&self) -> bool {
        self.matches(EVICTIONS)
    }

    fn matches(&self, resource: &str) -> bool {
        self.rules
            .iter()
            .any(|rule| contains_any(&rule.resources, &[resource]))
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClientConfig {
    /// `None` if the webhook has a URL.
    #[serde(default, skip_serializing_if = "is_default")]
    pub service: Option<ServiceRef>,
}

/// The namespace and the name of a Service.
#[serde_with::apply(_ => #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_default")])]
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ServiceRef {
    pub namespace: String,
    pub name: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Rule {
    #[serde(default, deserialize_with = "or_default")]
    api_groups: Vec<String>,
    #[serde(default, deserialize_with = "or_default")]
    operations: Vec<String>,
    #[serde(default, deserialize_with = "or_default")]
    resources: Vec<String>,
    #[serde(default, deserialize_with = "or_default", skip_serializing)]
    scope: String,
}

impl Rule {
    /// Returns whether the rule matches the creation of namespaced objects in the core API group.
    fn matches_core_creation(&self) -> bool {
        contains_any(&self.operations, &["CREATE", "*"])
            && contains_any(&self.api_groups, &["", "*"])
            && self.scope != "Cluster"
    }
}

fn contains_any(list: &[String], names: &[&str]) -> bool {
    list.iter().any(|item| names.contains(&item.as_str()))
}

/// Deserializes `rules`, and reduces them to the single rule that [`Webhook::rules`] describes.
fn pod_rules<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Rule>, D::Error> {
    let mut rules: Vec<Rule> = or_default(deserializer)?;
    rules.retain(Rule::matches_core_creation);

    let patterns_by_resource: [(&str, &[&str]); 3] = [
        (PODS, &[PODS, ALL_SUBRESOURCES, "*", "*/*"]),
        (EVICTIONS, &[EVICTIONS, "*/eviction"]),
        (ALL_SUBRESOURCES, &[ALL_SUBRESOURCES, "*/*"]),
    ];
    let mut resources = Vec::new();
    for (resource, patterns) in patterns_by_resource {
        if rules
            .iter()
            .any(|rule| contains_any(&rule.resources, patterns))
        {
            resources.push(resource.to_owned());
        }
    }

    Ok(vec![Rule {
        api_groups: vec![String::new()],
        operations: vec!["CREATE".to_owned()],
        resources,
        scope: String::new(),
    }])
}
