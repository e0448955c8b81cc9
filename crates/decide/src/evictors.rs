//! Who asks for evictions, and for how long each goes on asking.
//!
//! A hold helps only as long as the drainer waits. A job may need hours where Cluster Autoscaler gives a pod two
//! minutes, and then it is better to say so at the drainer and in an Event than to let somebody find out. So what is
//! known of each evictor stands in one table, with where it is known from.
//!
//! An AdmissionReview carries the user's name and nothing else that would tell the program: the `User-Agent` it comes
//! with is the API server's own. Service accounts are recognised by name; their namespace is the operator's choice, and
//! a Helm release may put its own name before. An evictor that acts as an ordinary user (kubectl, Cluster API), or
//! whose user no public source names (the upgraders of AKS and GKE), is in the table for what it does, but is never
//! recognised: a guess would put wrong limits into messages.

pub mod pace;
mod table;

use std::time::Duration;

pub use table::{
    AKS_UPGRADE, AWS_NODE_TERMINATION_HANDLER, CAST_AI, CLUSTER_API, CLUSTER_AUTOSCALER, DESCHEDULER, EKS_NODE_GROUP,
    GKE_UPGRADE, KARPENTER, KUBECTL, KURED,
};

/// A program that evicts pods.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Evictor {
    /// What people call it.
    pub name: &'static str,
    /// Under which users it comes; empty where that cannot be told from a name.
    pub users: &'static [User],
    /// It restarts or resizes pods, wherever they are; it does not empty nodes.
    pub restarts: bool,
    /// How long it goes on asking for one pod.
    pub limit: Limit,
    /// What it does when it is refused with 429, as a sentence without its end.
    pub when_refused: &'static str,
    /// Where this is known from: repository and file, or document.
    pub source: &'static str,
}

/// How an evictor's user is recognised.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum User {
    /// The whole user name.
    Exact(&'static str),
    /// A service account of that name in any namespace; a Helm release may put its own name and a hyphen before.
    ServiceAccount(&'static str),
    /// The service account of that name in that namespace only, where the name alone is no proof.
    ServiceAccountIn {
        /// Its namespace.
        namespace: &'static str,
        /// Its name.
        name: &'static str,
    },
}

/// How long an evictor goes on asking for one pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    /// That long, unless its operator set something else.
    Fixed {
        /// The default.
        limit: Duration,
        /// The setting that changes it, where there is one.
        setting: Option<&'static str>,
    },
    /// It asks once and does not wait; a later pass of its own may ask again.
    Once,
    /// As long as it takes.
    Unlimited,
    /// As long as it takes, or as a setting says that the cluster does not show with the request.
    Told(&'static str),
    /// Nobody says.
    Unknown,
}

impl Limit {
    /// The longest wait that can be counted on not to be exceeded; absent where there is none or none is known.
    pub fn at_most(&self) -> Option<Duration> {
        match self {
            Self::Fixed { limit, .. } => Some(*limit),
            Self::Once => Some(Duration::ZERO),
            Self::Unlimited | Self::Told(_) | Self::Unknown => None,
        }
    }
}

impl Evictor {
    /// It is known to give up before `wait` has passed.
    pub fn gives_up_before(&self, wait: Duration) -> bool {
        self.limit.at_most().is_some_and(|limit| limit < wait)
    }

    /// How long it waits, for people: `waits up to 2 min (--max-pod-eviction-time)`.
    pub fn patience(&self) -> String {
        match self.limit {
            Limit::Fixed { limit, setting: Some(setting) } => format!("waits up to {} ({setting})", in_words(limit)),
            Limit::Fixed { limit, setting: None } => format!("waits up to {}", in_words(limit)),
            Limit::Once => "asks once a pass and does not wait".to_owned(),
            Limit::Unlimited => "waits for as long as it takes".to_owned(),
            Limit::Told(setting) => format!("waits for as long as it takes, or as told ({setting})"),
            Limit::Unknown => "waits for an unknown time".to_owned(),
        }
    }
}

/// The evictor that comes under this user (`userInfo.username` of the review), where that can be told.
pub fn recognise(username: &str) -> Option<&'static Evictor> {
    let account = username.strip_prefix("system:serviceaccount:").and_then(|rest| rest.split_once(':'));
    known().iter().find(|evictor| {
        evictor.users.iter().any(|user| match *user {
            User::Exact(name) => username == name,
            User::ServiceAccount(name) => account.is_some_and(|(_, account)| is_or_ends_with(account, name)),
            User::ServiceAccountIn { namespace, name } => account == Some((namespace, name)),
        })
    })
}

/// Everything that is known, in a fixed order.
pub fn known() -> &'static [Evictor] {
    table::KNOWN
}

/// `account` is `name`, or a Helm release's name, a hyphen and `name`.
fn is_or_ends_with(account: &str, name: &str) -> bool {
    account
        .strip_suffix(name)
        .is_some_and(|release| release.is_empty() || (release.len() > 1 && release.ends_with('-')))
}

fn in_words(limit: Duration) -> String {
    let seconds = limit.as_secs();
    match (seconds / 3600, seconds / 60 % 60, seconds % 60) {
        (0, 0, seconds) => format!("{seconds} s"),
        (0, minutes, 0) => format!("{minutes} min"),
        (0, minutes, seconds) => format!("{minutes} min {seconds} s"),
        (hours, 0, _) => format!("{hours} h"),
        (hours, minutes, _) => format!("{hours} h {minutes} min"),
    }
}

#[cfg(test)]
mod tests;
