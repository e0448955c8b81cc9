//! A busy rule, which specifies the objects to read for a pod and the expressions that determine its state.
//!
//! A rule is fully validated when it is loaded. After that, it can only fail because of the objects that it reads.

use std::collections::BTreeMap;

use belay_kube_rules::names::{is_dns_label, is_label_key};
use jiff::SignedDuration;
use serde::Deserialize;
use thiserror::Error;

use super::expression::{CompileError, Expression, VARIABLES};
use super::fields::Fields;
use super::members;
use belay_holds::view::GroupKind;

/// Maximum `maxBusy`. GitHub terminates a self-hosted runner's job after five days, which is the longest limit of any
/// known system.
pub const MAX_BUSY_LIMIT: SignedDuration = SignedDuration::from_hours(120);

/// The name of the default policy's rules. No configured rule can have it.
pub const DEFAULT_POLICY: &str = "defaultPolicy";

/// Maximum number of states in a rule.
const MAX_STATES: usize = 16;

/// Maximum length of a rule name. The name must be a DNS label, because `<name>.busy.belay.dev` is a webhook name.
const MAX_NAME: usize = 40;

/// Maximum length of a state's message, which appears in denials, Events and the status of holds.
const MAX_MESSAGE: usize = 200;

/// The work state of a pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, strum::IntoStaticStr)]
pub enum State {
    /// The job has finished, or the pod has succeeded or failed. Belay allows the eviction.
    Done,
    /// The pod is running a job, or waits for a recovery. Belay holds the eviction.
    Busy,
    /// The pod is about to run a job, is idle within `startupGrace`, or is less than 30 seconds old and its owner is
    /// not visible yet. Belay holds the eviction once the pod is running.
    Starting,
    /// The pod has no job. Belay confirms that with a live read, and then allows the eviction or deletes the pod's
    /// owner.
    Idle,
}

impl State {
    /// Returns the name used in the configuration.
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

/// The state to assume if a pod's state cannot be determined.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
pub enum OnUnknown {
    /// Protect the pod.
    #[default]
    Busy,
    /// Allow the pod's removal.
    Idle,
}

/// The owner that a rule reads for a pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnerRule {
    pub kind: GroupKind,
    /// The kind of the pod's controller, if the owner controls the pod indirectly through it.
    pub through: Option<GroupKind>,
    /// Fields that describe one pod's job. If they were last written before the pod was created, they describe a
    /// previous pod and are treated as absent.
    pub job_fields: Vec<String>,
}

/// The objects that a rule reads as `related`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RelatedRule {
    pub kind: GroupKind,
    /// `None` means the pod's namespace. It is ignored if the kind is cluster-scoped.
    pub namespace: Option<String>,
}

impl RelatedRule {
    /// Returns the namespace of the objects that are related to a pod.
    pub fn namespace_for<'a>(&'a self, pod_namespace: &'a str) -> &'a str {
        self.namespace.as_deref().unwrap_or(pod_namespace)
    }
}

/// What the hold of a busy pod waits for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
pub enum WaitFor {
    /// The pod's own job.
    #[default]
    Job,
    /// The recovery of other pods or of volumes. The pod gets no hints, and is held only while it is ready.
    Recovery,
    /// Like `Recovery`. If no expression is true, the pod also waits for the other [`members`] of its StatefulSet.
    StatefulSet,
}

impl WaitFor {
    pub fn is_recovery(self) -> bool {
        self != Self::Job
    }
}

/// The `safe-to-evict` values to write for Cluster Autoscaler.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
pub enum AutoscalerHint {
    None,
    /// `true` and `false`.
    #[default]
    SafeToEvict,
    /// Also `on-completion`, which versions before 1.36 ignore.
    OnCompletion,
}

/// The hints to set on a rule's pods.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each field is an independent configuration option"
)]
pub struct HintSwitches {
    /// Annotation `cluster-autoscaler.kubernetes.io/safe-to-evict`.
    pub cluster_autoscaler: AutoscalerHint,
    /// Annotation `karpenter.sh/do-not-disrupt`.
    pub karpenter: bool,
    /// Label `belay.dev/busy`.
    pub busy_label: bool,
    /// Annotation `descheduler.alpha.kubernetes.io/prefer-no-eviction`.
    pub descheduler: bool,
    /// Label `autoscaling.cast.ai/removal-disabled`.
    pub cast_ai: bool,
    /// Label `spotinst.io/restrict-scale-down`.
    pub spot_ocean: bool,
    /// Annotation `controller.kubernetes.io/pod-deletion-cost`.
    pub deletion_cost: bool,
    /// Whether nodes are ranked. If so, ranking manages the deletion cost unless `deletion_cost` is enabled.
    #[serde(skip)]
    pub costs_are_ranked: bool,
}

impl Default for HintSwitches {
    /// Enables the hints that any cluster may read and that are harmless if nothing reads them.
    fn default() -> Self {
        Self {
            cluster_autoscaler: AutoscalerHint::default(),
            karpenter: true,
            busy_label: true,
            descheduler: true,
            cast_ai: false,
            spot_ocean: false,
            deletion_cost: false,
            costs_are_ranked: false,
        }
    }
}

/// The response to the eviction of a busy pod.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
pub enum OnBusy {
    #[default]
    Hold,
    Allow,
}

/// The response to the eviction of an idle pod.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
pub enum OnIdle {
    #[default]
    Allow,
    /// Hold the eviction and delete the owner, whose finalizer ensures that no job is lost.
    DeleteOwner,
}

/// An unvalidated rule from the configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RuleSpec {
    /// A unique DNS label.
    pub name: String,
    /// The owner to read, or `None` if the rule reads no owner.
    pub owner: Option<OwnerRule>,
    /// The label key of linked pods. Its value is the name of the selected pod.
    pub linked_label: Option<String>,
    pub related: Option<RelatedRule>,
    pub wait_for: WaitFor,
    /// The states and their expressions, in evaluation order.
    pub states: Vec<(State, String)>,
    /// The texts for eviction clients, by index in `states`.
    pub messages: BTreeMap<usize, String>,
    pub on_unknown: OnUnknown,
    /// How long an idle pod is treated as starting after it becomes ready.
    pub startup_grace: SignedDuration,
    /// How long a pod must be idle before its hints change from busy to idle.
    pub idle_debounce: SignedDuration,
    /// Maximum duration of a job and of a hold.
    pub max_busy: SignedDuration,
    pub hints: HintSwitches,
    pub on_busy: OnBusy,
    pub on_idle: OnIdle,
}

/// The reason why a rule is rejected.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum RuleError {
    /// The name is invalid.
    #[error(
        "invalid rule name {0:?}: must consist of lowercase letters, digits and '-', start and end with a letter or \
         digit, and be at most {MAX_NAME} characters"
    )]
    Name(String),
    #[error("duplicate rule name {0:?}")]
    Duplicate(String),
    /// The rule has no states or too many.
    #[error("rule {rule}: states must have 1 to {MAX_STATES} entries, but has {count}")]
    States { rule: String, count: usize },
    /// An expression does not compile.
    #[error("rule {rule}: states[{index}] ({state}): {error}")]
    Expression {
        rule: String,
        /// The 0-based index in `states`.
        index: usize,
        state: &'static str,
        error: CompileError,
    },
    /// A field has an invalid value.
    #[error("rule {rule}: {key} {problem}")]
    Value {
        rule: String,
        key: &'static str,
        /// What is wrong and how to fix it.
        problem: String,
    },
}

/// A validated and compiled rule.
#[derive(Debug)]
pub struct Rule {
    pub spec: RuleSpec,
    /// The rule is one of the default policy, and not from the configuration.
    pub is_default: bool,
    /// The states and their expressions, in evaluation order.
    pub states: Vec<(State, Expression)>,
    /// The fields to cache for a selected pod.
    pub pod_fields: Fields,
    /// The fields to cache for an owner.
    pub owner_fields: Fields,
    /// The fields to cache for a linked pod.
    pub linked_fields: Fields,
    /// The fields to cache for a related object.
    pub related_fields: Fields,
}

impl Rule {
    /// Validates a rule, compiles its expressions, and finds the fields that the caches must keep for it.
    pub fn compile(mut spec: RuleSpec) -> Result<Self, RuleError> {
        // A recovery rule sets no hints, so its pods remain subject to node ranking.
        if spec.wait_for.is_recovery() {
            spec.hints.deletion_cost = false;
        }

        validate(&spec)?;
        let states = compile_states(&spec)?;

        let pod_fields = fields_read(&states, "pod");
        let linked_fields = fields_read(&states, "linked").into_element();
        let related_fields = fields_read(&states, "related").into_element();
        let mut owner_fields = fields_read(&states, "owner");
        for field in spec.owner.iter().flat_map(|owner| &owner.job_fields) {
            owner_fields.keep(&field.split('.').collect::<Vec<_>>());
        }
        if spec.wait_for == WaitFor::StatefulSet {
            members::keep_owner_fields(&mut owner_fields);
        }

        Ok(Self {
            spec,
            is_default: false,
            states,
            pod_fields,
            owner_fields,
            linked_fields,
            related_fields,
        })
    }

    /// Returns a rule of the default policy. It has no expressions.
    pub(super) fn of_default_policy(wait_for: WaitFor, max_busy: SignedDuration) -> Self {
        let spec = RuleSpec {
            name: DEFAULT_POLICY.to_owned(),
            owner: None,
            linked_label: None,
            related: None,
            wait_for,
            states: Vec::new(),
            messages: BTreeMap::new(),
            on_unknown: OnUnknown::Idle,
            startup_grace: SignedDuration::ZERO,
            idle_debounce: SignedDuration::ZERO,
            max_busy,
            hints: HintSwitches::default(),
            on_busy: OnBusy::Hold,
            on_idle: OnIdle::Allow,
        };
        Self {
            spec,
            is_default: true,
            states: Vec::new(),
            pod_fields: Fields::default(),
            owner_fields: Fields::default(),
            linked_fields: Fields::default(),
            related_fields: Fields::default(),
        }
    }

    /// Returns how messages refer to the rule.
    pub(super) fn title(&self) -> String {
        if self.is_default {
            "default policy".to_owned()
        } else {
            format!("busy rule {}", self.spec.name)
        }
    }

    /// Validates and compiles all rules. Rejects duplicate names.
    pub fn compile_all(specs: Vec<RuleSpec>) -> Result<Vec<Self>, RuleError> {
        let mut rules: Vec<Self> = Vec::with_capacity(specs.len());
        for spec in specs {
            if rules.iter().any(|rule| rule.spec.name == spec.name) {
                return Err(RuleError::Duplicate(spec.name));
            }
            rules.push(Self::compile(spec)?);
        }
        Ok(rules)
    }

    /// Returns whether an expression reads `now`, so that the state can change without a watch event.
    pub fn reads_time(&self) -> bool {
        self.reads("now")
    }

    /// Returns whether any expression reads `variable`.
    pub fn reads(&self, variable: &str) -> bool {
        self.states
            .iter()
            .any(|(_, expression)| expression.reads(variable))
    }

    /// Returns the owner's fields whose last write time the rule needs.
    pub fn timed_owner_fields(&self) -> impl Iterator<Item = String> {
        let pod_count = (self.spec.wait_for == WaitFor::StatefulSet)
            .then(|| members::POD_COUNT_FIELD.to_owned());
        self.spec
            .owner
            .iter()
            .flat_map(|owner| &owner.job_fields)
            .cloned()
            .chain(pod_count)
    }

    /// Returns the kinds that the rule reads for a pod: the intermediate controller, if any, and the owner.
    pub fn owner_kinds(&self) -> impl Iterator<Item = &GroupKind> {
        self.spec
            .owner
            .iter()
            .flat_map(|owner| owner.through.iter().chain([&owner.kind]))
    }
}

/// Validates a rule, except its expressions.
fn validate(spec: &RuleSpec) -> Result<(), RuleError> {
    if !is_valid_name(&spec.name) {
        return Err(RuleError::Name(spec.name.clone()));
    }

    let lacks_states = spec.states.is_empty() && spec.wait_for != WaitFor::StatefulSet;
    if lacks_states || spec.states.len() > MAX_STATES {
        return Err(RuleError::States {
            rule: spec.name.clone(),
            count: spec.states.len(),
        });
    }

    if !spec.max_busy.is_positive() || spec.max_busy > MAX_BUSY_LIMIT {
        return Err(invalid(
            spec,
            "maxBusy",
            "must be greater than 0s and at most 120h",
        ));
    }

    check_on_idle(spec)?;
    check_linked_label(spec)?;
    check_owner(spec)?;
    check_wait_for(spec)?;
    check_related(spec)?;
    check_messages(spec)
}

/// Returns the error for an invalid value at `key`.
fn invalid(spec: &RuleSpec, key: &'static str, problem: &str) -> RuleError {
    RuleError::Value {
        rule: spec.name.clone(),
        key,
        problem: problem.to_owned(),
    }
}

fn check_on_idle(spec: &RuleSpec) -> Result<(), RuleError> {
    if spec.on_idle != OnIdle::DeleteOwner {
        return Ok(());
    }

    let Some(owner) = &spec.owner else {
        let problem = "is DeleteOwner, which requires owner to be set";
        return Err(invalid(spec, "eviction.idle", problem));
    };
    if owner.through.is_some() {
        let problem = "cannot be DeleteOwner if owner.through is set, because an indirect owner may have other pods";
        return Err(invalid(spec, "eviction.idle", problem));
    }
    Ok(())
}

fn check_linked_label(spec: &RuleSpec) -> Result<(), RuleError> {
    if let Some(key) = &spec.linked_label
        && !is_label_key(key)
    {
        let problem = format!("{key:?} is not a valid label key");
        return Err(invalid(spec, "linkedPods.labelKey", &problem));
    }
    Ok(())
}

fn check_owner(spec: &RuleSpec) -> Result<(), RuleError> {
    let Some(owner) = &spec.owner else {
        return Ok(());
    };

    if owner.kind.kind.is_empty() {
        return Err(invalid(spec, "owner.kind", "must not be empty"));
    }
    if let Some(through) = &owner.through
        && through.kind.is_empty()
    {
        return Err(invalid(spec, "owner.through.kind", "must not be empty"));
    }
    for field in &owner.job_fields {
        if field.split('.').any(str::is_empty) {
            let problem =
                format!("entry {field:?} is not a valid field path, such as status.jobId");
            return Err(invalid(spec, "owner.jobFields", &problem));
        }
    }
    Ok(())
}

fn check_wait_for(spec: &RuleSpec) -> Result<(), RuleError> {
    let is_stateful_set = |owner: &OwnerRule| {
        owner.kind == GroupKind::new("apps", "StatefulSet") && owner.through.is_none()
    };
    if spec.wait_for == WaitFor::StatefulSet && !spec.owner.as_ref().is_some_and(is_stateful_set) {
        let problem = "is StatefulSet, which requires owner: {group: apps, kind: StatefulSet}";
        return Err(invalid(spec, "waitFor", problem));
    }

    if spec.wait_for.is_recovery() && spec.on_idle == OnIdle::DeleteOwner {
        let problem = "is DeleteOwner, which requires waitFor: Job";
        return Err(invalid(spec, "eviction.idle", problem));
    }
    Ok(())
}

fn check_related(spec: &RuleSpec) -> Result<(), RuleError> {
    let Some(RelatedRule { kind, namespace }) = &spec.related else {
        return Ok(());
    };

    if kind.kind.is_empty() {
        return Err(invalid(spec, "related.kind", "must not be empty"));
    }
    if kind.group.is_empty() && kind.kind.eq_ignore_ascii_case("Secret") {
        let problem = "cannot be Secret, because eviction responses could reveal its data";
        return Err(invalid(spec, "related.kind", problem));
    }
    if let Some(namespace) = namespace
        && !is_dns_label(namespace)
    {
        let problem = "is not a valid namespace name; omit it to use the pod's namespace";
        return Err(invalid(spec, "related.namespace", problem));
    }
    Ok(())
}

fn check_messages(spec: &RuleSpec) -> Result<(), RuleError> {
    if !spec
        .messages
        .values()
        .all(|message| is_valid_message(message))
    {
        let problem = format!("must be one line of 1 to {MAX_MESSAGE} characters");
        return Err(invalid(spec, "states[].message", &problem));
    }
    Ok(())
}

fn is_valid_message(message: &str) -> bool {
    (1..=MAX_MESSAGE).contains(&message.chars().count()) && !message.contains(char::is_control)
}

fn is_valid_name(name: &str) -> bool {
    is_dns_label(name) && name.len() <= MAX_NAME
}

/// Compiles each state's expression. Fails if an expression reads a variable that is not available in this rule.
fn compile_states(spec: &RuleSpec) -> Result<Vec<(State, Expression)>, RuleError> {
    let known: Vec<_> = VARIABLES
        .into_iter()
        .filter(|name| match *name {
            "owner" => spec.owner.is_some(),
            "linked" => spec.linked_label.is_some(),
            "related" => spec.related.is_some(),
            "maxBusy" => spec.wait_for.is_recovery(),
            _ => true,
        })
        .collect();

    let mut states = Vec::with_capacity(spec.states.len());
    for (index, (state, text)) in spec.states.iter().enumerate() {
        let expression =
            Expression::compile(text, &known).map_err(|error| RuleError::Expression {
                rule: spec.name.clone(),
                index,
                state: state.as_str(),
                error,
            })?;
        states.push((*state, expression));
    }
    Ok(states)
}

/// Returns the fields of `variable` that any of the expressions reads.
fn fields_read(states: &[(State, Expression)], variable: &str) -> Fields {
    let mut fields = Fields::default();
    for (_, expression) in states {
        expression.add_fields(variable, &mut fields);
    }
    fields
}
