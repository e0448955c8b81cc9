//! Classification of API errors.

use kube::core::Status;
use thiserror::Error;

/// A failed API call. The variant name is the metric label.
///
/// `object` identifies the target of the call, and `message` is the error from the API server or the client.
#[derive(Debug, Error, strum::IntoStaticStr)]
pub enum ApplyError {
    /// This replica is no longer the leader.
    #[error("skipped the write to {object}: this replica is no longer the leader")]
    NotLeading { object: String },
    /// Another client wrote first, or a list's continue token expired. The next reconcile decides again.
    #[error("{object} was modified concurrently")]
    Conflict { object: String },
    /// The object was deleted, or replaced by one with a different UID.
    #[error("{object} no longer exists")]
    Gone { object: String },
    /// Authentication failed, a permission is missing, or admission denied the request.
    #[error("{}", forbidden(object, message))]
    Forbidden { object: String, message: String },
    /// The API server rejected the request.
    #[error("the API server rejected the request for {object}: {message}")]
    Refused { object: String, message: String },
    /// The API server is unreachable, overloaded or failing, or still has the previous revision's policy.
    #[error("the API request for {object} failed: {message}")]
    Unreachable { object: String, message: String },
}

/// Formats a 401 or 403 error. RBAC is not the only cause: admission policies, webhooks, quotas and terminating
/// namespaces also return 403.
fn forbidden(object: &str, message: &str) -> String {
    let has_other_cause = ["denied", "quota", "being terminated"]
        .iter()
        .any(|word| message.contains(word));
    if has_other_cause {
        format!("the API server rejected the request for {object}: {message}")
    } else {
        format!("missing permission for {object}: {message}; grant it in the chart's RBAC")
    }
}

/// Returns the metric label for the result of a write.
pub fn result_label<T>(result: &Result<T, ApplyError>) -> &'static str {
    match result {
        Ok(_) => "Ok",
        Err(error) => error.label(),
    }
}

impl ApplyError {
    /// Returns the metric label.
    pub fn label(&self) -> &'static str {
        self.into()
    }

    /// Returns whether the error is expected in normal operation and the next reconcile resolves it.
    pub fn is_benign(&self) -> bool {
        matches!(
            self,
            Self::NotLeading { .. } | Self::Conflict { .. } | Self::Gone { .. }
        )
    }

    /// Returns whether a request failed authorization (`forbiddenMessage` in the API server's `responsewriters/errors.go`) or
    /// authentication. An admission denial has a different message.
    pub fn is_missing_permission(&self) -> bool {
        let Self::Forbidden { message, .. } = self else {
            return false;
        };

        let verbs = [
            "get", "list", "watch", "create", "update", "patch", "delete",
        ];
        let is_denied_by_rbac = verbs
            .iter()
            .any(|verb| message.contains(&format!(" cannot {verb} resource")));
        is_denied_by_rbac || message.contains("Unauthorized")
    }

    /// Returns whether the `NamespaceLifecycle` admission plugin denied the request.
    pub fn is_namespace_terminating(&self) -> bool {
        matches!(self, Self::Forbidden { message, .. } if message.contains("being terminated"))
    }

    /// Describes the error of a request with a user's credentials, for which the chart's RBAC is irrelevant.
    pub fn for_user(self) -> String {
        match self {
            Self::Forbidden { object, message } => Self::Refused { object, message }.to_string(),
            other => other.to_string(),
        }
    }

    /// Makes a denial by the chart's policy transient, so that the write is retried and its handover or command continues.
    #[must_use]
    pub fn during_upgrade(self) -> Self {
        match self {
            Self::Forbidden { object, message }
                if message.contains("denied request: Belay may") =>
            {
                Self::Unreachable { object, message }
            }
            other => other,
        }
    }

    /// Classifies a client error by its status code and message. An error without a status is `Unreachable`.
    pub fn from_kube(error: kube::Error, object: String) -> Self {
        let kube::Error::Api(status) = error else {
            let message = crate::connection::describe(&error);
            return Self::Unreachable { object, message };
        };

        let Status { code, message, .. } = *status;
        match code {
            // 410 means that the continue token of a paginated list has expired.
            409 | 410 => Self::Conflict { object },
            404 => Self::Gone { object },
            // Returned by admission during API server startup (`k8s.io/apiserver`, `pkg/admission/handler.go`,
            // `WaitForReady`).
            403 if message.contains("not yet ready to handle request") => {
                Self::Unreachable { object, message }
            }
            401 | 403 => Self::Forbidden { object, message },
            // A merge patch whose `metadata.uid` does not match the object returns 422.
            422 if message.contains("metadata.uid") => Self::Gone { object },
            429 | 500.. => Self::Unreachable { object, message },
            _ => Self::Refused { object, message },
        }
    }
}
