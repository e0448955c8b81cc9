//! Exposes the client's parsers to the fuzz targets. No function accesses a file, a process or the network.

use std::path::Path;

use http::Uri;
use kube::config::Kubeconfig;

use super::proxy::{InvalidProxy, ProxyEnvironment};

/// Parses a kubeconfig, and resolves its relative paths against `dir`.
pub fn kubeconfig(bytes: &[u8], dir: &Path) -> Result<Kubeconfig, String> {
    super::kubeconfig::parse(bytes, dir)
}

/// Returns the token or the client key in an exec plugin's output.
pub fn exec_credential(output: &[u8]) -> Result<Option<String>, String> {
    super::exec::parse_output("plugin", output)
        .map(|status| status.token.or(status.client_key_data))
}

/// Returns the proxy for `server` as messages show it. `url` is the value of `HTTPS_PROXY` and `HTTP_PROXY`.
pub fn proxy(server: &Uri, url: &str, no_proxy: &str) -> Result<Option<String>, InvalidProxy> {
    let environment = ProxyEnvironment::from_fn(|name| match name {
        "HTTPS_PROXY" | "HTTP_PROXY" => Some(url.to_owned()),
        "NO_PROXY" => Some(no_proxy.to_owned()),
        _ => None,
    });
    Ok(environment
        .select(server, None)?
        .map(|proxy| proxy.to_string()))
}
