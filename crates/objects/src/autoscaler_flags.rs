//! Extracts the flags of Cluster Autoscaler and Karpenter from a container.
//!
//! Commands, arguments and environment variables can contain secrets, and snapshots are shared. So only the flags that
//! the planner reads are retained, only for these two programs, and only if their values have the expected form. Each
//! is stored as `--name=value`. Karpenter's environment variables are stored as the equivalent flags.

use serde::Deserialize;

use crate::lenient_text::LenientText;
use crate::service_references::config_maps::{ConfigMapUse, ValueSource};
use crate::version::KubernetesVersion;

/// The retained image name of a Cluster Autoscaler container. A tag such as `:1.34` follows if the version is known.
pub const CLUSTER_AUTOSCALER: &str = "cluster-autoscaler";

/// The retained image name of a Karpenter container. A tag such as `:1.15` follows if the version is known.
pub const KARPENTER: &str = "karpenter";

pub const SPOT_TO_SPOT: &str = "SpotToSpotConsolidation";

/// Replaces a value that does not have the expected form, such as `$(THRESHOLD)`.
pub const UNREADABLE: &str = "?";

/// Source: Cluster Autoscaler, `expander/expander.go`.
const EXPANDERS: [&str; 7] = [
    "grpc",
    "least-nodes",
    "least-waste",
    "most-pods",
    "price",
    "priority",
    "random",
];

/// The form of a flag's value.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    Bool,
    Number,
    Duration,
    /// `MIN:MAX:NAME`.
    Group,
    /// A comma-separated list of [`EXPANDERS`].
    Expanders,
    FeatureGates,
    PreferencePolicy,
}

/// Source: kubernetes/autoscaler, `cluster-autoscaler/config/flags/flags.go`.
const CLUSTER_AUTOSCALER_FLAGS: [(&str, Form); 16] = [
    ("blocking-system-pod-distruption-timeout", Form::Duration),
    ("enable-dynamic-resource-allocation", Form::Bool),
    ("expander", Form::Expanders),
    ("expendable-pods-priority-cutoff", Form::Number),
    ("ignore-daemonsets-utilization", Form::Bool),
    ("ignore-mirror-pods-utilization", Form::Bool),
    ("nodes", Form::Group),
    ("scale-down-enabled", Form::Bool),
    ("scale-down-gpu-utilization-threshold", Form::Number),
    ("scale-down-unneeded-time", Form::Duration),
    ("scale-down-unready-enabled", Form::Bool),
    ("scale-down-unready-time", Form::Duration),
    ("scale-down-utilization-threshold", Form::Number),
    ("skip-nodes-with-custom-controller-pods", Form::Bool),
    ("skip-nodes-with-local-storage", Form::Bool),
    ("skip-nodes-with-system-pods", Form::Bool),
];

/// Source: Karpenter, `pkg/operator/options/options.go`.
const KARPENTER_FLAGS: [(&str, Form); 2] = [
    ("feature-gates", Form::FeatureGates),
    ("preference-policy", Form::PreferencePolicy),
];

/// The fields of a container that identify an autoscaler and its settings.
pub(crate) struct CommandLine<'a> {
    pub(crate) name: &'a str,
    pub(crate) image: Option<&'a str>,
    pub(crate) command: &'a [Option<String>],
    pub(crate) args: &'a [Option<String>],
    pub(crate) env: &'a [Option<EnvVar>],
}

impl CommandLine<'_> {
    /// Returns the image name and flags to retain, or `None` if the container is not an autoscaler.
    pub(crate) fn autoscaler(&self) -> Option<(String, Vec<String>)> {
        let image = self
            .image
            .and_then(|image| image.split('@').next()?.rsplit('/').next());
        let (image, tag) = image.map_or(("", ""), |image| {
            image.split_once(':').unwrap_or((image, ""))
        });
        let program = self
            .command
            .first()
            .and_then(|path| path.as_ref()?.rsplit('/').next())
            .unwrap_or_default();
        // A flag overrides its environment variable, so it comes later.
        let variables: Vec<String> = self.env.iter().flatten().filter_map(EnvVar::flag).collect();
        let words = || {
            variables
                .iter()
                .chain(self.command.iter().chain(self.args).flatten())
        };
        let image_without_arch = image.trim_end_matches("-amd64").trim_end_matches("-arm64");
        if [image_without_arch, program, self.name]
            .iter()
            .any(|name| name.ends_with(CLUSTER_AUTOSCALER))
        {
            let image = match tag.parse::<KubernetesVersion>() {
                Ok(version) if image.contains(CLUSTER_AUTOSCALER) => {
                    format!("{CLUSTER_AUTOSCALER}:{version}")
                }
                _ => CLUSTER_AUTOSCALER.to_owned(),
            };
            return Some((image, flags(words(), &CLUSTER_AUTOSCALER_FLAGS)));
        }
        // Karpenter's image and container are both named `controller`, so only its settings identify it.
        // A snapshot has the retained image name, which still identifies it if the settings are unreadable.
        let is_karpenter = self
            .image
            .is_some_and(|image| image.split(':').next() == Some(KARPENTER))
            || words()
                .any(|word| word.contains(SPOT_TO_SPOT) || word.starts_with("--preference-policy"));
        let image = || match tag.parse::<KubernetesVersion>() {
            Ok(version) => format!("{KARPENTER}:{version}"),
            Err(_) => KARPENTER.to_owned(),
        };
        is_karpenter
            .then(|| (image(), flags(words(), &KARPENTER_FLAGS)))
            .filter(|(_, flags)| !flags.is_empty())
    }
}

/// Returns the minor version in a retained image name of Karpenter 1.x.
pub fn karpenter_minor(image: &str) -> Option<u16> {
    image
        .strip_prefix(KARPENTER)?
        .strip_prefix(":1.")?
        .parse()
        .ok()
}

/// Returns the `known` flags. Arguments are split at whitespace, because they can be a script for `sh -c`.
fn flags<'a>(arguments: impl Iterator<Item = &'a String>, known: &[(&str, Form)]) -> Vec<String> {
    let quotes = ['"', '\''];
    let arguments: Vec<String> = arguments
        .map(|argument| argument.replace(", ", ","))
        .collect();
    let mut words = arguments
        .iter()
        .flat_map(|argument| argument.split_whitespace())
        .map(|word| word.trim_matches(quotes));
    let mut flags = Vec::new();
    while let Some(word) = words.next() {
        let Some(flag) = word.strip_prefix("--") else {
            continue;
        };
        let (name, value) = flag
            .split_once('=')
            .map_or((flag, None), |(name, value)| (name, Some(value)));
        let Some((_, form)) = known.iter().find(|(other, _)| *other == name) else {
            continue;
        };
        // Go's flag packages never take the value of a boolean flag from the next argument.
        let value = value.or_else(|| {
            if *form == Form::Bool {
                Some("true")
            } else {
                words.next()
            }
        });
        let value = value.and_then(|value| form.normalize(value.trim_matches(quotes)));
        flags.push(format!(
            "--{name}={}",
            value.as_deref().unwrap_or(UNREADABLE)
        ));
    }
    flags
}

impl Form {
    /// Returns the part of a value that the planner reads, or `None` if the value does not have this form.
    fn normalize(self, value: &str) -> Option<String> {
        let is_valid = match self {
            Self::Bool => return parse_bool(value).map(|is_on| is_on.to_string()),
            Self::Number => value.parse::<f64>().is_ok_and(f64::is_finite),
            Self::Duration => belay_core::duration::parse(value).is_some(),
            Self::Expanders => value.split(',').all(|name| EXPANDERS.contains(&name)),
            Self::PreferencePolicy => matches!(value, "Respect" | "Ignore"),
            Self::Group => {
                let (min, rest) = value.split_once(':')?;
                let (max, rest) = rest.split_once(':')?;
                // Hetzner has the server type and location before the name. On GCE, the name is a URL.
                let name = if rest.contains("://") {
                    rest
                } else {
                    rest.rsplit(':').next()?
                };
                return Some(format!(
                    "{}:{}:{name}",
                    min.parse::<usize>().ok()?,
                    max.parse::<usize>().ok()?
                ));
            }
            Self::FeatureGates => {
                let gate = value
                    .rsplit(',')
                    .find_map(|gate| gate.strip_prefix(SPOT_TO_SPOT)?.strip_prefix('='))?;
                return Some(format!("{SPOT_TO_SPOT}={}", parse_bool(gate)?));
            }
        };
        is_valid.then(|| value.to_owned())
    }
}

/// Parses a boolean like Go's `strconv.ParseBool`.
fn parse_bool(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "True" | "TRUE" => Some(true),
        "0" | "f" | "F" | "false" | "False" | "FALSE" => Some(false),
        _ => None,
    }
}

/// An entry of `env`. It exists only while its container is read.
#[derive(Deserialize)]
#[serde(expecting = "an environment variable")]
pub(crate) struct EnvVar {
    name: Option<String>,
    #[serde(default)]
    value: LenientText,
    #[serde(rename = "valueFrom")]
    value_from: Option<ValueSource>,
}

impl EnvVar {
    /// Returns the name and the value, unless the value is in another object.
    pub(crate) fn literal(&self) -> Option<(&str, &str)> {
        Some((self.name.as_deref()?, self.value.0.as_deref()?))
    }

    /// Returns the key of a ConfigMap that has the value, if it can be an address.
    pub(crate) fn config_map(&self) -> Option<ConfigMapUse> {
        self.value_from.as_ref()?.config_map(self.name.as_deref()?)
    }

    /// Returns the equivalent flag, if Karpenter reads the variable.
    fn flag(&self) -> Option<String> {
        match self.literal()? {
            ("FEATURE_GATES", value) => Some(format!("--feature-gates={value}")),
            ("PREFERENCE_POLICY", value) => Some(format!("--preference-policy={value}")),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests;
