//! What the API server's refusals mean.

use thiserror::Error;

/// Why a write did not happen. The variant's name is the metric label.
#[derive(Debug, Error)]
pub enum ApplyError {
    /// Another replica leads now.
    #[error("not leading any more: {object} is left to the new leader")]
    NotLeading {
        /// What was to be written.
        object: String,
    },
    /// Somebody wrote in between; the next reconcile decides anew.
    #[error("{object} changed in the meantime, looking again")]
    Conflict {
        /// What was to be written.
        object: String,
    },
    /// The object is gone.
    #[error("{object} is gone")]
    Gone {
        /// What was to be written.
        object: String,
    },
    /// A right is missing, or admission says so.
    #[error("{}", forbidden(object, message))]
    Forbidden {
        /// What was to be written.
        object: String,
        /// The API server's words.
        message: String,
    },
    /// The API server refuses the object.
    #[error("the API server refuses the write of {object}: {message}")]
    Refused {
        /// What was to be written.
        object: String,
        /// The API server's words.
        message: String,
    },
    /// The API server is not reached, or asks for patience.
    #[error("cannot write {object} now: {message}")]
    Unreachable {
        /// What was to be written.
        object: String,
        /// What the client says.
        message: String,
    },
}

/// Admission answers 403 as well: a policy, a webhook, a quota, a namespace that is being deleted.
fn forbidden(object: &str, message: &str) -> String {
    if ["denied", "quota", "being terminated"].iter().any(|word| message.contains(word)) {
        format!("the API server refuses the write of {object}: {message}")
    } else {
        format!("missing right to write {object}: {message}; grant it in the chart's RBAC")
    }
}

impl ApplyError {
    /// The metric label.
    pub fn label(&self) -> &'static str {
        match self {
            Self::NotLeading { .. } => "NotLeading",
            Self::Conflict { .. } => "Conflict",
            Self::Gone { .. } => "Gone",
            Self::Forbidden { .. } => "Forbidden",
            Self::Refused { .. } => "Refused",
            Self::Unreachable { .. } => "Unreachable",
        }
    }

    /// Nothing is wrong; a fresher view decides anew.
    pub fn is_benign(&self) -> bool {
        matches!(self, Self::NotLeading { .. } | Self::Conflict { .. } | Self::Gone { .. })
    }

    /// Reads the client's error about an object.
    pub fn of(error: kube::Error, object: String) -> Self {
        match error {
            kube::Error::Api(status) => match status.code {
                // 410: of a list that goes on from a version that the API server does not have any more.
                409 | 410 => Self::Conflict { object },
                404 => Self::Gone { object },
                // Admission, in an API server that starts (`k8s.io/apiserver` `pkg/admission/handler.go`, `WaitForReady`).
                403 if status.message.contains("not yet ready to handle request") => {
                    Self::Unreachable { object, message: status.message.clone() }
                }
                401 | 403 => Self::Forbidden { object, message: status.message.clone() },
                // A merge patch whose `metadata.uid` is another object's is answered 422.
                422 if status.message.contains("metadata.uid") => Self::Gone { object },
                429 | 500.. => Self::Unreachable { object, message: status.message.clone() },
                _ => Self::Refused { object, message: status.message.clone() },
            },
            other => Self::Unreachable { object, message: crate::client::describe(&other) },
        }
    }
}
