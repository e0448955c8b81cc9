//! Selects the proxy for a server as kubectl does.
//!
//! The rules are those of `golang.org/x/net/http/httpproxy` in Go 1.26. hyper-util's matcher follows curl instead: it
//! ignores ports and `*.` in `NO_PROXY`, and proxies loopback addresses. kube 5.3 applies `NO_PROXY` to `proxy-url`,
//! and rejects a trailing comma in it (`config/file_loader.rs`).

use std::fmt;
use std::net::IpAddr;

use http::Uri;
use ipnet::IpNet;
use percent_encoding::percent_decode_str;
use thiserror::Error;

/// The proxy variables of a process.
#[derive(Clone, Default)]
pub struct ProxyEnvironment {
    https: Option<Variable>,
    http: Option<Variable>,
    no_proxy: String,
}

#[derive(Clone)]
struct Variable {
    name: &'static str,
    value: String,
}

impl ProxyEnvironment {
    /// Reads the variables of this process.
    pub fn from_process() -> Self {
        Self::from_fn(|name| std::env::var(name).ok())
    }

    /// The uppercase name takes precedence, and an empty variable is treated as unset.
    pub(super) fn from_fn(get: impl Fn(&str) -> Option<String>) -> Self {
        let first = |names: [&'static str; 2]| {
            names.into_iter().find_map(|name| {
                let value = get(name).filter(|value| !value.is_empty())?;
                Some(Variable { name, value })
            })
        };

        Self {
            https: first(["HTTPS_PROXY", "https_proxy"]),
            http: first(["HTTP_PROXY", "http_proxy"]),
            no_proxy: first(["NO_PROXY", "no_proxy"])
                .map(|variable| variable.value.to_lowercase())
                .unwrap_or_default(),
        }
    }

    /// Returns the proxy for `server`, or `None` to connect directly. A kubeconfig's `proxy_url` always applies.
    pub(super) fn select(
        &self,
        server: &Uri,
        proxy_url: Option<&str>,
    ) -> Result<Option<Proxy>, InvalidProxy> {
        if let Some(url) = proxy_url {
            return Proxy::parse(url, Setting::Kubeconfig).map(Some);
        }

        let variable = if server.scheme_str() == Some("http") {
            &self.http
        } else {
            &self.https
        };
        match variable {
            Some(variable) if !self.is_exempt(server) => {
                Proxy::parse(&variable.value, Setting::Variable(variable.name)).map(Some)
            }
            _ => Ok(None),
        }
    }

    fn is_exempt(&self, server: &Uri) -> bool {
        let host = server.host().unwrap_or_default().to_lowercase();
        let is_local = host == "localhost" || parse_ip(&host).is_some_and(|ip| ip.is_loopback());
        is_local
            || self
                .no_proxy
                .split(',')
                .any(|entry| entry_matches(entry.trim(), &host, port_of(server)))
    }
}

/// Returns whether one entry of `NO_PROXY` matches a server. Host names are not resolved.
fn entry_matches(entry: &str, host: &str, port: u16) -> bool {
    if entry == "*" {
        return true;
    }

    let ip = parse_ip(host);
    if let Ok(network) = entry.parse::<IpNet>() {
        return ip.is_some_and(|ip| network.contains(&ip));
    }

    // The colons of an IPv6 address do not start a port.
    let (pattern, only_port) = match entry.rsplit_once(':') {
        Some(parts) if parse_ip(entry).is_none() => parts,
        _ => (entry, ""),
    };
    let port_matches = only_port.is_empty() || only_port.parse() == Ok(port);
    if pattern.is_empty() || !port_matches {
        return false;
    }

    if ip.is_some() {
        return parse_ip(pattern) == ip;
    }
    domain_matches(pattern, host)
}

/// Returns whether a host is in a domain. A pattern that starts with `*.` or `.` matches only subdomains.
fn domain_matches(pattern: &str, host: &str) -> bool {
    let is_subdomain_of = |domain: &str| {
        host.strip_suffix(domain)
            .is_some_and(|prefix| prefix.ends_with('.'))
    };
    let parent = pattern
        .strip_prefix("*.")
        .or_else(|| pattern.strip_prefix('.'));

    match parent {
        Some(domain) => is_subdomain_of(domain),
        None => host == pattern || is_subdomain_of(pattern),
    }
}

fn parse_ip(host: &str) -> Option<IpAddr> {
    let bare = host
        .strip_prefix('[')
        .and_then(|host| host.strip_suffix(']'))
        .unwrap_or(host);
    bare.parse::<IpAddr>().ok().map(|ip| ip.to_canonical())
}

/// Returns the port of a URL, or the default port of its scheme.
pub(super) fn port_of(url: &Uri) -> u16 {
    url.port_u16().unwrap_or(match url.scheme_str() {
        Some("http") => 80,
        Some("socks5" | "socks5h") => 1080,
        _ => 443,
    })
}

/// The setting that specifies a proxy.
#[derive(Clone, Copy, Debug)]
enum Setting {
    Kubeconfig,
    Variable(&'static str),
}

impl fmt::Display for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Kubeconfig => "proxy-url in the kubeconfig",
            Self::Variable(name) => name,
        })
    }
}

/// How a client communicates with a proxy.
#[derive(Clone, Copy, Debug)]
pub(super) enum Protocol {
    Http,
    Https,
    Socks5,
}

/// A proxy. It does not implement `Debug`, so that its password cannot be logged.
#[derive(Clone)]
pub(super) struct Proxy {
    pub(super) protocol: Protocol,
    /// Has a port and no credentials.
    pub(super) address: Uri,
    /// The user and the password.
    pub(super) credentials: Option<(String, String)>,
    setting: Setting,
}

impl Proxy {
    fn parse(url: &str, setting: Setting) -> Result<Self, InvalidProxy> {
        let invalid = |problem| InvalidProxy { setting, problem };
        let url = url.trim();

        let (scheme, rest) = url.split_once("://").unwrap_or(("http", url));
        let scheme = scheme.to_lowercase();
        let protocol = match scheme.as_str() {
            "http" => Protocol::Http,
            "https" => Protocol::Https,
            // With both schemes, the proxy resolves the server's name.
            "socks5" | "socks5h" => Protocol::Socks5,
            _ => return Err(invalid("its scheme is not http, https or socks5")),
        };

        let (credentials, host_and_port) = match rest.rsplit_once('@') {
            Some((user_info, host_and_port)) => (Some(parse_credentials(user_info)), host_and_port),
            None => (None, rest),
        };
        let address =
            address(&scheme, host_and_port).ok_or(invalid("its host or port is not valid"))?;

        Ok(Self {
            protocol,
            address,
            credentials,
            setting,
        })
    }

    /// Describes a failed request to `host` through this proxy.
    pub(super) fn error(&self, host: &str, cause: &str) -> ProxyError {
        let bypass = match self.setting {
            Setting::Kubeconfig => "remove proxy-url".to_owned(),
            Setting::Variable(_) => format!("add {host} to NO_PROXY"),
        };
        ProxyError(format!(
            "cannot reach {host} through the proxy {self}: {cause}; check the address and credentials in {} and that \
             the proxy allows this host, or {bypass} to connect directly",
            self.setting
        ))
    }
}

impl fmt::Display for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.address.to_string().trim_end_matches('/'))
    }
}

/// Returns the decoded user and password in `USER:PASSWORD` or `USER`.
fn parse_credentials(user_info: &str) -> (String, String) {
    let decode = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
    let (user, password) = user_info.split_once(':').unwrap_or((user_info, ""));
    (decode(user), decode(password))
}

/// Returns the URL with an explicit port and without a path.
fn address(scheme: &str, host_and_port: &str) -> Option<Uri> {
    let url: Uri = format!("{scheme}://{host_and_port}").parse().ok()?;
    let host = url.host().filter(|host| !host.is_empty())?;

    // `Uri` accepts any text as a port, and then reports that there is none.
    let has_valid_port =
        url.port().is_some() || url.authority()?.as_str().trim_end_matches(':') == host;
    if !has_valid_port {
        return None;
    }

    format!("{scheme}://{host}:{}", port_of(&url)).parse().ok()
}

/// A proxy URL that cannot be used. The message omits the URL, because it can contain a password.
#[derive(Debug, Error)]
#[error(
    "{setting} is not a valid proxy URL: {problem}; use the form http://USER:PASSWORD@HOST:PORT or http://HOST:PORT"
)]
pub struct InvalidProxy {
    setting: Setting,
    problem: &'static str,
}

/// A request through a proxy that got no response. The message includes the remedy.
#[derive(Debug, Error)]
#[error("{0}")]
pub(super) struct ProxyError(String);

#[cfg(test)]
mod tests;
