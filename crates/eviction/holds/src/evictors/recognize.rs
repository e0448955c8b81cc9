//! Identifies an eviction client by its user name or its taint.

use super::evictor::{Evictor, User};
use super::table::KNOWN;

/// Returns the known eviction client for a user name (`userInfo.username` of the AdmissionReview).
pub fn recognize(username: &str) -> Option<&'static Evictor> {
    let account = username
        .strip_prefix("system:serviceaccount:")
        .and_then(|rest| rest.split_once(':'));
    let is_match = |user: &User| match *user {
        User::Exact(name) => username == name,
        User::ServiceAccount(name) => {
            account.is_some_and(|(_, account)| is_or_ends_with(account, name))
        }
        User::ServiceAccountIn { namespace, name } => account == Some((namespace, name)),
    };

    KNOWN
        .iter()
        .find(|evictor| evictor.users.iter().any(is_match))
}

/// Returns the client with this user name, or otherwise the client that tainted the pod's node. The user of a managed
/// autoscaler is often undocumented.
pub fn identify(username: &str, tainted_by: Option<&'static Evictor>) -> Option<&'static Evictor> {
    recognize(username).or(tainted_by)
}

/// Returns whether `account` is `name` or `<Helm release>-<name>`.
fn is_or_ends_with(account: &str, name: &str) -> bool {
    account
        .strip_suffix(name)
        .is_some_and(|release| release.is_empty() || (release.len() > 1 && release.ends_with('-')))
}
