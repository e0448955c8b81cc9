//! Requests evictions, and checks the responses.
//!
//! A test's watch can be ahead of a webhook replica's cache, and an eviction cannot be repeated. A test therefore waits
//! with dry runs, which change nothing, until every replica has seen the state that the test has prepared.

use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use k8s_openapi::api::core::v1::Pod;
use kube::api::EvictParams;

use super::belay::Belay;
use super::namespace::Namespace;
use super::replica::ReplicaClient;

/// Timeout for the webhook's caches to catch up, which normally takes milliseconds.
const SEEN_WITHIN: Duration = Duration::from_mins(1);

/// The text with which Belay reports that a live read took too long. It then treats the pod as busy.
pub const SLOW_READ: &str = "the API server did not respond in time";

/// The texts with which Belay reports that it does not know a pod's state: a read was slow, or its cache is out of date.
const INCONCLUSIVE: [&str; 4] = [
    SLOW_READ,
    "waiting for the webhook's cache to sync",
    // The same in the first two releases, which the upgrade tests run.
    "the API server did not answer in time",
    "this replica is about to see it",
];

/// The text with which a dry run's warning reports that the real eviction would be denied.
const WOULD_BE_HELD: &str = "would be held: ";

/// The response that a test expects to an eviction.
#[derive(Clone, Copy, Debug)]
pub enum Expected<'a> {
    /// The pod is evicted.
    Allowed,
    /// The pod is evicted, and the warning of a dry run contains this text, such as the reason `(Paused)`.
    AllowedWith(&'a str),
    /// The pod is evicted, or it does not exist. A handover can remove a pod without an eviction.
    AllowedOrNotFound,
    /// The eviction is denied, for any reason.
    Held,
    /// The eviction is denied, and the hold waits for something whose description contains this text.
    HeldWith(&'a str),
    /// Like [`Expected::HeldWith`], and the denial has this reason. A dry run reports only the text.
    HeldAs { reason: &'a str, text: &'a str },
}

/// The API server's response to an eviction.
#[derive(Debug)]
pub enum Response {
    Allowed,
    NotFound,
    Denied(Denial),
}

/// A denied eviction.
#[derive(Debug)]
pub struct Denial {
    /// The reason in the status details, such as `PodBusy`.
    pub reason: String,
    /// The message that an eviction client prints.
    pub message: String,
}

impl Namespace {
    /// Waits until a dry run on every webhook replica gives the expected response. Then requests the pod's eviction,
    /// without cordoning its node, and checks the response.
    ///
    /// # Errors
    /// If a replica keeps giving another response, or the real request gets another one.
    pub async fn evict(&self, pod: &str, expected: Expected<'_>) -> anyhow::Result<()> {
        self.wait_for_dry_runs(pod, expected, SEEN_WITHIN).await?;

        let response = self.request_eviction(pod).await?;
        response
            .check(expected)
            .with_context(|| format!("the eviction of {pod} differs from its dry runs"))
    }

    /// The first step of [`Namespace::evict`]. Use it before another client, such as kubectl, requests the eviction.
    ///
    /// # Errors
    /// If a replica does not give the expected response `within` the timeout.
    pub async fn wait_for_dry_runs(
        &self,
        pod: &str,
        expected: Expected<'_>,
        within: Duration,
    ) -> anyhow::Result<()> {
        let what =
            format!("every webhook replica responds to a dry run of {pod} with {expected:?}");
        self.eventually(&what, within, async || {
            self.check_dry_runs(pod, expected).await
        })
        .await
    }

    async fn check_dry_runs(&self, pod: &str, expected: Expected<'_>) -> anyhow::Result<()> {
        let client = ReplicaClient::from_ca_bundle(self).await?;
        for replica in Belay::in_cluster(self.cluster()).replicas(self).await? {
            let review = client.review_eviction(replica, self, pod, true).await?;
            expected
                .check_dry_run(&review)
                .with_context(|| format!("{replica} responded: {review}"))?;
        }
        Ok(())
    }

    /// The second step of [`Namespace::evict`]. Use it alone to retry as an eviction client does, if no request may get
    /// another response, or if the test is about a replica that is out of date or does not respond.
    ///
    /// Belay limits the time of its live reads, so any request can be inconclusive on a busy machine. Only such a
    /// request is repeated.
    ///
    /// # Errors
    /// If the request fails with a status other than 404 and 429, or remains inconclusive.
    pub async fn request_eviction(&self, pod: &str) -> anyhow::Result<Response> {
        let what = format!("the webhook knows the state of {pod}");
        self.eventually(&what, SEEN_WITHIN, async || {
            let response = self.send_eviction(pod).await;
            if let Ok(Response::Denied(denial)) = &response {
                ensure!(is_conclusive(&denial.message), "{denial:?}");
            }
            Ok(response)
        })
        .await?
    }

    async fn send_eviction(&self, pod: &str) -> anyhow::Result<Response> {
        match self.api::<Pod>().evict(pod, &EvictParams::default()).await {
            Ok(_) => Ok(Response::Allowed),
            Err(kube::Error::Api(status)) if status.code == 404 => Ok(Response::NotFound),
            Err(kube::Error::Api(status)) if status.code == 429 => {
                let mut causes = status.details.iter().flat_map(|details| &details.causes);
                let reason = causes.next().map(|cause| cause.reason.clone());
                Ok(Response::Denied(Denial {
                    reason: reason.unwrap_or_default(),
                    message: status.message.clone(),
                }))
            }
            Err(error) => Err(error).with_context(|| format!("cannot evict {pod}")),
        }
    }
}

impl Response {
    /// Checks that this is the expected response.
    ///
    /// # Errors
    /// If it is not.
    pub fn check(&self, expected: Expected<'_>) -> anyhow::Result<()> {
        let is_expected = match (self, expected) {
            (
                Self::Allowed,
                Expected::Allowed | Expected::AllowedWith(_) | Expected::AllowedOrNotFound,
            )
            | (Self::NotFound, Expected::AllowedOrNotFound)
            | (Self::Denied(_), Expected::Held) => true,
            (Self::Denied(denial), Expected::HeldWith(text)) => denial.message.contains(text),
            (Self::Denied(denial), Expected::HeldAs { reason, text }) => {
                denial.reason == reason && denial.message.contains(text)
            }
            _ => false,
        };
        ensure!(is_expected, "expected {expected:?}, got {self:?}");
        Ok(())
    }

    /// Returns the denial.
    ///
    /// # Errors
    /// If the eviction was not denied.
    pub fn into_denial(self) -> anyhow::Result<Denial> {
        match self {
            Self::Denied(denial) => Ok(denial),
            other => bail!("expected the eviction to be denied, got {other:?}"),
        }
    }
}

impl Expected<'_> {
    /// Checks a replica's HTTP response to a dry run.
    fn check_dry_run(self, review: &str) -> anyhow::Result<()> {
        // Belay allows every dry run, so any other response is a failure and says nothing about the pod.
        ensure!(review.contains(r#""allowed":true"#), "the review failed");
        ensure!(is_conclusive(review), "the pod's state is unknown");

        let (is_held, text) = match self {
            Self::Allowed | Self::AllowedOrNotFound => (false, ""),
            Self::AllowedWith(text) => (false, text),
            Self::Held => (true, ""),
            Self::HeldWith(text) | Self::HeldAs { text, .. } => (true, text),
        };
        ensure!(
            review.contains(WOULD_BE_HELD) == is_held,
            "the result differs"
        );
        ensure!(review.contains(text), "the warning differs");
        Ok(())
    }
}

/// Returns whether a response is based on the pod's state, as opposed to Belay not knowing that state.
fn is_conclusive(message: &str) -> bool {
    !INCONCLUSIVE.iter().any(|text| message.contains(text))
}

#[cfg(test)]
mod tests;
