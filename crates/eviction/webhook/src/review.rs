//! Parses AdmissionReview requests and encodes responses.
//!
//! Only the fields that decisions need are parsed. A typed round trip costs five times as
//! much and drops fields that are newer than the types. Parsing is lenient where servers and clients differ: policy/v1
//! and v1beta1 bodies, a missing `metadata.namespace`, and a missing `userInfo`.

use std::borrow::Cow;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use belay_busy_rules::eviction::ORIGINAL_POD_GONE;
use json_patch::PatchOperation;
use serde::de::Error as _;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::limits;

/// An incoming AdmissionReview. Its object stays unparsed, unless `O` is a type to parse it into in the same pass.
#[derive(Debug, Deserialize)]
#[serde(bound(deserialize = "O: Deserialize<'de>"))]
pub struct Review<'a, O = &'a RawValue> {
    /// Normally `admission.k8s.io/v1`. Echoed in the response.
    #[serde(borrow, default, rename = "apiVersion")]
    pub api_version: Option<Cow<'a, str>>,
    pub request: Option<Request<'a, O>>,
}

/// The `request` of an AdmissionReview.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase", bound(deserialize = "O: Deserialize<'de>"))]
pub struct Request<'a, O = &'a RawValue> {
    /// Echoed in the response. The API server discards a response without it.
    #[serde(borrow)]
    pub uid: Cow<'a, str>,
    /// Name of the object. `None` if the API server will generate it.
    #[serde(borrow, default)]
    pub name: Option<Cow<'a, str>>,
    #[serde(borrow, default)]
    pub namespace: Option<Cow<'a, str>>,
    /// Whether the request URL specifies a dry run.
    #[serde(default)]
    pub dry_run: Option<bool>,
    #[serde(borrow, default)]
    pub user_info: Option<UserInfo<'a>>,
    #[serde(default = "Option::default")]
    pub object: Option<O>,
}

/// The user who made the request.
#[derive(Debug, Default, Deserialize)]
pub struct UserInfo<'a> {
    #[serde(borrow, default)]
    pub username: Option<Cow<'a, str>>,
}

/// An Eviction, of policy/v1 or v1beta1.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Eviction<'a> {
    /// The pod's name, and optionally its namespace.
    #[serde(borrow, default)]
    pub metadata: Option<EvictionMeta<'a>>,
    #[serde(borrow, default)]
    pub delete_options: Option<DeleteOptions<'a>>,
}

/// `metadata` of an Eviction.
#[derive(Debug, Default, Deserialize)]
pub struct EvictionMeta<'a> {
    /// Name of the pod.
    #[serde(borrow, default)]
    pub name: Option<Cow<'a, str>>,
    /// Namespace of the pod.
    #[serde(borrow, default)]
    pub namespace: Option<Cow<'a, str>>,
}

/// `deleteOptions` of an Eviction.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DeleteOptions<'a> {
    /// Non-empty for a dry run. `kubectl drain --dry-run=server` sets only this field.
    #[serde(borrow, default)]
    pub dry_run: Option<Vec<Cow<'a, str>>>,
    #[serde(borrow, default)]
    pub preconditions: Option<UidPrecondition<'a>>,
    #[serde(default)]
    pub grace_period_seconds: Option<i64>,
}

/// `preconditions` of a deletion.
#[derive(Debug, Default, Deserialize)]
pub struct UidPrecondition<'a> {
    /// UID of the pod to evict.
    #[serde(borrow, default)]
    pub uid: Option<Cow<'a, str>>,
}

impl<'a> Review<'a> {
    /// Parses a request body.
    pub fn parse(body: &'a [u8]) -> Result<Self, serde_json::Error> {
        serde_json::from_slice(body).and_then(Self::check_echoed_fields)
    }
}

impl<O> Review<'_, O> {
    /// Rejects a review whose response would be large. The API server generates both fields, so it never sends one.
    fn check_echoed_fields(self) -> Result<Self, serde_json::Error> {
        let uid = self.request.as_ref().map(|request| &*request.uid);
        let echoed = [self.api_version.as_deref(), uid];
        if echoed.into_iter().flatten().all(limits::is_name) {
            Ok(self)
        } else {
            Err(serde_json::Error::custom("uid or apiVersion is too long"))
        }
    }
}

impl<'a, O: Deserialize<'a>> Review<'a, O> {
    /// Parses a body and its object in one pass, which halves the cost. Returns `None` if either is malformed, or
    /// exceeds the limits.
    pub fn parse_with_object(body: &'a [u8]) -> Option<Self> {
        if limits::has_too_many_values(body) {
            return None;
        }

        // The skipped parts must be valid UTF-8 too.
        let review: Self = serde_json::from_str(str::from_utf8(body).ok()?).ok()?;
        if review.request.as_ref().is_some_and(Request::has_long_name) {
            return None;
        }
        review.check_echoed_fields().ok()
    }
}

impl<'a> Request<'a> {
    /// Parses the request's object. Returns `None` if it is missing or malformed.
    pub fn parse_object<T: Deserialize<'a>>(&self) -> Option<T> {
        let object = self.object?;
        serde_json::from_str(object.get()).ok()
    }

    /// Returns whether the request is too large for a handler.
    pub(crate) fn exceeds_limits(&self) -> bool {
        let object = self.object.map(RawValue::get).unwrap_or_default();
        self.has_long_name() || limits::has_too_many_values(object.as_bytes())
    }
}

impl<O> Request<'_, O> {
    fn has_long_name(&self) -> bool {
        let name = self.name.as_deref().unwrap_or_default();
        let namespace = self.namespace.as_deref().unwrap_or_default();
        ![name, namespace, self.user()]
            .into_iter()
            .all(limits::is_name)
    }

    /// Returns whether the request URL specifies a dry run.
    pub fn is_dry_run(&self) -> bool {
        self.dry_run == Some(true)
    }

    /// Returns the requester's user name, or an empty string if there is none.
    pub fn user(&self) -> &str {
        self.user_info
            .as_ref()
            .and_then(|user| user.username.as_deref())
            .unwrap_or_default()
    }
}

impl Eviction<'_> {
    /// Returns whether `deleteOptions` specifies a dry run.
    pub fn is_dry_run(&self) -> bool {
        self.delete_options
            .as_ref()
            .and_then(|options| options.dry_run.as_ref())
            .is_some_and(|dry_run| !dry_run.is_empty())
    }

    /// Returns the grace period that replaces the pod's own, if any.
    pub fn grace_period_seconds(&self) -> Option<i64> {
        self.delete_options.as_ref()?.grace_period_seconds
    }

    /// Returns the UID precondition, if any.
    pub fn uid(&self) -> Option<&str> {
        let preconditions = self.delete_options.as_ref()?.preconditions.as_ref()?;
        preconditions.uid.as_deref().filter(|uid| !uid.is_empty())
    }
}

/// The response to an AdmissionReview.
#[derive(Clone, Debug, Default)]
pub struct AdmissionResponse {
    /// The status to return to the client. `None` if the request is allowed.
    pub denial: Option<Denial>,
    /// Warnings for the client to print.
    pub warnings: Vec<String>,
    /// The JSON Patch, which is empty if the object is not modified.
    pub patch: Vec<PatchOperation>,
}

/// A denial with HTTP 429, like that of a PodDisruptionBudget. Most eviction clients retry on this status.
///
/// The cause [`ORIGINAL_POD_GONE`] is sent with HTTP 404 instead, which clients treat as a completed eviction.
#[derive(Clone, Debug)]
pub struct Denial {
    /// The `message` of the Status.
    pub message: String,
    /// Machine-readable cause, in CamelCase.
    pub cause: &'static str,
    /// What the hold is waiting for. Sent as the message of the cause.
    pub awaited: String,
    /// Seconds after which the client library retries automatically.
    pub retry_after_seconds: Option<i32>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct WireReview<'a> {
    api_version: &'a str,
    kind: &'static str,
    response: WireResponse<'a>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct WireResponse<'a> {
    uid: &'a str,
    allowed: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    status: Option<WireStatus<'a>>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    warnings: &'a [String],
    #[serde(skip_serializing_if = "Option::is_none")]
    patch_type: Option<&'static str>,
    /// In base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    patch: Option<String>,
}

#[derive(Serialize)]
struct WireStatus<'a> {
    status: &'static str,
    code: u16,
    reason: &'static str,
    message: &'a str,
    details: WireDetails<'a>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct WireDetails<'a> {
    causes: [WireCause<'a>; 1],
    #[serde(skip_serializing_if = "Option::is_none")]
    retry_after_seconds: Option<i32>,
}

#[derive(Serialize)]
struct WireCause<'a> {
    reason: &'a str,
    message: &'a str,
}

impl AdmissionResponse {
    /// Allows the request with a warning.
    pub fn allow_with_warning(warning: String) -> Self {
        Self {
            warnings: vec![warning],
            ..Self::default()
        }
    }

    /// Allows the request, and warns that Belay did not check it.
    pub(crate) fn allow_unchecked(reason: &str) -> Self {
        Self::allow_with_warning(format!("belay: {reason}; request allowed without checks"))
    }

    /// Allows the request, and modifies its object unless the patch is empty.
    pub fn allow_with_patch(patch: Vec<PatchOperation>) -> Self {
        Self {
            patch,
            ..Self::default()
        }
    }

    /// Encodes the response to the review with this UID. A patch above the size limit is replaced with a warning.
    pub fn encode(&self, api_version: Option<&str>, uid: &str) -> Vec<u8> {
        let patch = (!self.patch.is_empty()).then(|| to_json(&self.patch));
        if patch.as_ref().map_or(0, Vec::len) > limits::MAX_PATCH_BYTES {
            let answer = Self::allow_unchecked("the patch exceeds the webhook's size limits");
            return answer.encode(api_version, uid);
        }

        let review = WireReview {
            api_version: api_version.unwrap_or(V1),
            kind: "AdmissionReview",
            response: WireResponse {
                uid,
                allowed: self.denial.is_none(),
                status: self.denial.as_ref().map(Denial::status),
                warnings: &self.warnings,
                patch_type: patch.as_ref().map(|_| "JSONPatch"),
                patch: patch.map(|patch| BASE64_STANDARD.encode(patch)),
            },
        };
        to_json(&review)
    }
}

fn to_json(value: &impl Serialize) -> Vec<u8> {
    // Strings, numbers, JSON values and structs of them always serialize.
    serde_json::to_vec(value).unwrap_or_default()
}

impl Denial {
    fn status(&self) -> WireStatus<'_> {
        let (code, reason, retry_after_seconds) = match self.cause {
            ORIGINAL_POD_GONE => (404, "NotFound", None),
            _ => (429, "TooManyRequests", self.retry_after_seconds),
        };
        let cause = WireCause {
            reason: self.cause,
            message: &self.awaited,
        };

        WireStatus {
            status: "Failure",
            code,
            reason,
            message: &self.message,
            details: WireDetails {
                causes: [cause],
                retry_after_seconds,
            },
        }
    }
}

/// The AdmissionReview version that the webhook configurations request.
const V1: &str = "admission.k8s.io/v1";

#[cfg(test)]
mod tests;
