//! Replaces a kubeconfig's token file, exec plugin or OIDC provider with the static credentials that it provides now.
//!
//! kube 5.3 would panic if a token is not a valid header value, reject a token file that ends with a newline, and never
//! renew a plugin's client certificate (`client/auth/mod.rs`). Its OIDC provider discards a rotated refresh token, which
//! logs the user out of kubectl.

use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine as _};
use http::HeaderValue;
use jiff::{SignedDuration, Timestamp};
use kube::config::{AuthInfo, AuthProviderConfig};
use serde_json::{Value, json};

use super::exec;
use crate::clock::Clock;

/// How often a token file is read, as in client-go (`transport/token_source.go`).
const FILE_LIFETIME: SignedDuration = SignedDuration::from_mins(1);

const RENEW_OIDC: &str =
    "run any kubectl command to refresh it, or use an exec plugin such as kubelogin";

/// Makes the user's credentials static, and returns when they expire. A provider takes precedence over the token file,
/// the file over the token, and any other credentials over the plugin (client-go, `exec.go`, `UpdateTransportConfig`).
pub(super) fn resolve(user: &mut AuthInfo) -> Result<Option<Timestamp>, String> {
    let inline_token = json!(user)["token"].as_str().map(str::to_owned);
    let token_file = user.token_file.take();
    let plugin = user.exec.take();

    if let Some(provider) = user
        .auth_provider
        .take_if(|provider| provider.name == "oidc")
    {
        return use_id_token(user, &provider);
    }
    if let Some(provider) = &user.auth_provider {
        check_provider(provider)?;
        return Ok(None);
    }

    if let Some(file) = token_file {
        // The error omits the path, which is the token itself if the user confused two fields.
        let token = std::fs::read_to_string(file).or_else(|error| {
            inline_token.ok_or(format!("cannot read the token file in tokenFile: {error}"))
        })?;
        set_token(user, &token)?;
        return Ok(next_file_read());
    }
    if let Some(token) = inline_token {
        set_token(user, &token)?;
        return Ok(None);
    }

    let has_others =
        user.username.is_some() || user.client_key.is_some() || user.client_key_data.is_some();
    match plugin {
        Some(plugin) if !has_others => use_plugin_output(user, exec::run(&plugin)?),
        _ => Ok(None),
    }
}

/// Returns when a token file that was just read must be read again.
pub(super) fn next_file_read() -> Option<Timestamp> {
    Clock::wall().checked_add(FILE_LIFETIME).ok()
}

fn set_token(user: &mut AuthInfo, token: &str) -> Result<(), String> {
    let token = token.trim();
    if HeaderValue::from_str(token).is_err() {
        return Err("the token contains a line break or another control character".to_owned());
    }
    user.token = Some(token.into());
    Ok(())
}

fn use_plugin_output(
    user: &mut AuthInfo,
    status: exec::Status,
) -> Result<Option<Timestamp>, String> {
    if let Some(token) = &status.token {
        set_token(user, token)?;
    }

    let encode = |pem: String| BASE64_STANDARD.encode(pem);
    user.client_certificate_data = status.client_certificate_data.map(encode);
    user.client_key_data = status.client_key_data.map(encode).map(Into::into);
    Ok(status.expiration_timestamp)
}

fn use_id_token(
    user: &mut AuthInfo,
    provider: &AuthProviderConfig,
) -> Result<Option<Timestamp>, String> {
    let Some(token) = provider
        .config
        .get("id-token")
        .filter(|token| !token.is_empty())
    else {
        return Err(format!("the auth-provider has no id-token ({RENEW_OIDC})"));
    };

    let expires = expiry(token);
    if expires.is_some_and(|expires| expires <= Clock::wall()) {
        return Err(format!(
            "the id-token of the auth-provider has expired ({RENEW_OIDC})"
        ));
    }
    set_token(user, token)?;
    Ok(expires)
}

/// Returns the `exp` claim of a JSON Web Token (RFC 7519).
fn expiry(token: &str) -> Option<Timestamp> {
    let payload = token.split('.').nth(1)?.trim_end_matches('=');
    let claims: Value =
        serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(payload).ok()?).ok()?;
    Timestamp::from_second(claims["exp"].as_f64()? as i64).ok()
}

/// Rejects the settings of the `gcp` provider with which kube would use a token with a line break, and panic.
fn check_provider(provider: &AuthProviderConfig) -> Result<(), String> {
    if provider.name != "gcp" {
        return Ok(());
    }

    let config = &provider.config;
    let uses_raw_output = config.contains_key("cmd-path") && !config.contains_key("token-key");
    let would_panic = match config.get("id-token") {
        Some(token) => HeaderValue::from_str(token).is_err(),
        None => uses_raw_output,
    };
    if would_panic {
        return Err(
            "the gcp auth-provider needs token-key or a valid id-token (or use gke-gcloud-auth-plugin)".to_owned()
        );
    }
    Ok(())
}
