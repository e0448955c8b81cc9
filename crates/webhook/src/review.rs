//! AdmissionReviews: what is read of a request, and the answer's bytes.
//!
//! Only the fields that decisions read are parsed, borrowed from the body: a typed round trip costs five times as
//! much and drops fields that are newer than the types. Parsing is lenient where servers and clients differ
//! (policy/v1 and v1beta1 bodies, absent `metadata.namespace`, absent `userInfo`).

use std::borrow::Cow;
use std::sync::LazyLock;

use base64::Engine as _;
use base64::engine::Simd;
use base64::engine::general_purpose::PAD;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::skim::{self, Json, Skim, skim_fields};

/// A review as it comes in, its object unparsed, or read in the same go where one knows what it has to be.
#[derive(Debug, Deserialize)]
#[serde(bound(deserialize = "O: Deserialize<'de>"))]
pub struct Review<'a, O = &'a RawValue> {
    /// `admission.k8s.io/v1`; echoed.
    #[serde(borrow, default, rename = "apiVersion")]
    pub api_version: Option<Cow<'a, str>>,
    /// The request.
    pub request: Option<Request<'a, O>>,
}

/// The request of a review.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase", bound(deserialize = "O: Deserialize<'de>"))]
pub struct Request<'a, O = &'a RawValue> {
    /// Echoed in the answer; an answer without it is thrown away by the API server.
    #[serde(borrow)]
    pub uid: Cow<'a, str>,
    /// Name of the object; absent where the server is to make one up.
    #[serde(borrow, default)]
    pub name: Option<Cow<'a, str>>,
    /// Namespace of the object.
    #[serde(borrow, default)]
    pub namespace: Option<Cow<'a, str>>,
    /// The request changes nothing, by its URL.
    #[serde(default)]
    pub dry_run: Option<bool>,
    /// Who asks.
    #[serde(borrow, default)]
    pub user_info: Option<UserInfo<'a>>,
    /// The object.
    #[serde(default = "Option::default")]
    pub object: Option<O>,
}

/// Who asks.
#[derive(Debug, Default, Deserialize)]
pub struct UserInfo<'a> {
    /// User name.
    #[serde(borrow, default)]
    pub username: Option<Cow<'a, str>>,
}

/// An Eviction, of policy/v1 or v1beta1.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Eviction<'a> {
    /// Name and perhaps namespace of the pod.
    #[serde(borrow, default)]
    pub metadata: Option<EvictionMeta<'a>>,
    /// How to delete.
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
    /// Non-empty: nothing is to be changed. `kubectl drain --dry-run=server` says it here alone.
    #[serde(borrow, default)]
    pub dry_run: Option<Vec<Cow<'a, str>>>,
    /// Which pod is meant.
    #[serde(borrow, default)]
    pub preconditions: Option<UidPrecondition<'a>>,
}

/// `preconditions` of a deletion.
#[derive(Debug, Default, Deserialize)]
pub struct UidPrecondition<'a> {
    /// UID of the pod that is meant.
    #[serde(borrow, default)]
    pub uid: Option<Cow<'a, str>>,
}

impl<'a> Review<'a> {
    /// Reads a body.
    pub fn parse(body: &'a [u8]) -> Result<Self, serde_json::Error> {
        // Only serde_json says where something is wrong.
        Self::parse_whole(body).map_or_else(|| serde_json::from_slice(body), Ok)
    }
}

impl<'a, O> Review<'a, O>
where
    Option<O>: Skim<'a>,
{
    /// Reads a body with its object, which a second time would cost as much again; absent where either is odd.
    pub fn parse_whole(body: &'a [u8]) -> Option<Self> {
        // All of it is text, what is passed over, too.
        simdutf8::basic::from_utf8(body).ok()?;
        skim::from_slice(body)
    }
}

impl<O> Default for Review<'_, O> {
    fn default() -> Self {
        Self { api_version: None, request: None }
    }
}

impl<O> Default for Request<'_, O> {
    fn default() -> Self {
        Self { uid: Cow::Borrowed(""), name: None, namespace: None, dry_run: None, user_info: None, object: None }
    }
}

impl<'a, O> Skim<'a> for Review<'a, O>
where
    Option<O>: Skim<'a>,
{
    fn skim(&mut self, json: &mut Json<'a>) -> Option<()> {
        let Self { api_version, request } = self;
        json.object(&mut [("apiVersion", api_version), ("request", request)])
    }
}

impl<'a, O> Skim<'a> for Request<'a, O>
where
    Option<O>: Skim<'a>,
{
    fn skim(&mut self, json: &mut Json<'a>) -> Option<()> {
        let Self { uid, name, namespace, dry_run, user_info, object } = self;
        let mut given_uid: Option<Cow<'a, str>> = None;
        json.object(&mut [
            ("uid", &mut given_uid),
            ("name", name),
            ("namespace", namespace),
            ("dryRun", dry_run),
            ("userInfo", user_info),
            ("object", object),
        ])?;
        *uid = given_uid?;
        Some(())
    }
}

skim_fields! { UserInfo { username: "username" } }

impl<O> Request<'_, O> {
    /// User name of who asks; empty where absent.
    pub fn user(&self) -> &str {
        self.user_info.as_ref().and_then(|user| user.username.as_deref()).unwrap_or_default()
    }
}

impl Eviction<'_> {
    /// The body asks for a dry run.
    pub fn is_dry_run(&self) -> bool {
        let options = self.delete_options.as_ref();
        options.and_then(|options| options.dry_run.as_ref()).is_some_and(|dry_run| !dry_run.is_empty())
    }

    /// The UID that the client insists on.
    pub fn uid(&self) -> Option<&str> {
        let preconditions = self.delete_options.as_ref()?.preconditions.as_ref()?;
        preconditions.uid.as_deref().filter(|uid| !uid.is_empty())
    }
}

/// The answer to a review.
#[derive(Clone, Debug, Default)]
pub struct Answer {
    /// Refused, with the status that the client gets; absent where allowed.
    pub refusal: Option<Refusal>,
    /// Printed by the client.
    pub warnings: Vec<String>,
    /// JSON Patch operations, serialised; absent where nothing is changed.
    pub patch: Option<Vec<u8>>,
}

/// A refusal like a PodDisruptionBudget's: HTTP 429, which every drainer takes for "not yet".
#[derive(Clone, Debug)]
pub struct Refusal {
    /// The whole message.
    pub message: String,
    /// Machine-readable cause, in CamelCase.
    pub cause: &'static str,
    /// What is awaited.
    pub awaited: String,
    /// Seconds after which the client's library asks again by itself.
    pub retry_after_seconds: Option<i32>,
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

impl Answer {
    /// Lets the request through with a word to the client.
    pub fn allow_with(warning: String) -> Self {
        Self { warnings: vec![warning], ..Self::default() }
    }

    /// The bytes of the answer to the review with this UID. What every answer says is written as it stands here: to serialise
    /// it costs as much as to decide it.
    pub fn encode(&self, api_version: Option<&str>, uid: &str) -> Vec<u8> {
        static BASE64: LazyLock<Simd> = LazyLock::new(|| Simd::standard(PAD));
        let mut json = Vec::with_capacity(USUAL_BYTES);
        match api_version.filter(|version| *version != V1) {
            Some(version) => append(&mut json, r#"{"apiVersion":"#, version),
            None => [r#"{"apiVersion":""#, V1, r#"""#].iter().for_each(|text| json.extend_from_slice(text.as_bytes())),
        }
        append(&mut json, r#","kind":"AdmissionReview","response":{"uid":"#, uid);
        match &self.refusal {
            Some(refusal) => append(&mut json, r#","allowed":false,"status":"#, &refusal.status()),
            None => json.extend_from_slice(br#","allowed":true"#),
        }
        if !self.warnings.is_empty() {
            append(&mut json, r#","warnings":"#, &self.warnings);
        }
        if let Some(patch) = &self.patch {
            json.extend_from_slice(br#","patchType":"JSONPatch","patch":""#);
            let start = json.len();
            json.resize(start + patch.len().div_ceil(3) * 4, 0);
            // There is room for it.
            let _ = BASE64.encode_slice(patch, &mut json[start..]);
            json.push(b'"');
        }
        json.extend_from_slice(b"}}");
        json
    }
}

impl Refusal {
    fn status(&self) -> WireStatus<'_> {
        let causes = [WireCause { reason: self.cause, message: &self.awaited }];
        let details = WireDetails { causes, retry_after_seconds: self.retry_after_seconds };
        WireStatus { status: "Failure", code: 429, reason: "TooManyRequests", message: &self.message, details }
    }
}

/// The version that is asked for.
const V1: &str = "admission.k8s.io/v1";

/// Most answers and patches are shorter, and so are written without being moved.
pub(super) const USUAL_BYTES: usize = 1024;

/// Writes what is JSON already, and then a value.
pub(super) fn append(json: &mut Vec<u8>, before: &str, value: &(impl Serialize + ?Sized)) {
    json.extend_from_slice(before.as_bytes());
    // Strings, numbers and what is made of them always serialise.
    let _ = serde_json::to_writer(json, value);
}

#[cfg(test)]
mod tests;
