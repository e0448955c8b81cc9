//! Adds a remedy to API errors of CLI commands.

use anyhow::anyhow;
use belay_cluster::client::describe;

/// An error of a request, with what the person who made it can do about it. The API server's own words name the right
/// that is missing: verb, resource and namespace.
pub(crate) fn with_advice(error: &kube::Error) -> anyhow::Error {
    let what = describe(error);
    match error {
        kube::Error::Api(status) if status.code == 403 => {
            anyhow!("{what}; ask for that right, or act as somebody who has it (--context, --as)")
        }
        kube::Error::Api(status) if status.code == 401 => {
            anyhow!("the API server does not know who asks ({what}); log in again, or choose another --context")
        }
        kube::Error::Api(_) => anyhow!(what),
        _ => anyhow!("{what}; is it the right cluster (--context)?"),
    }
}

#[cfg(test)]
mod tests;
