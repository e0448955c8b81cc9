//! The parsers that run before Belay connects to a cluster. The paths, commands and URLs in the input are never used.

use std::path::Path;

use belay_client::connection::parsers;
use http::Uri;

use super::{assert_one_line, split_first_line, text, utf16};

/// Every credential in the seeds has this value.
const SECRET: &str = "hunter2";

/// Runs the parser that the first line selects. Returns the outcome if the parser accepts the input.
pub fn check(data: &[u8]) -> Option<&'static str> {
    match split_first_line(data)? {
        ("kubeconfig", bytes) => {
            if let Some(text) = text(bytes) {
                kubeconfig(&utf16(text));
            }
            kubeconfig(bytes)
        }
        ("proxy", bytes) => proxy(text(bytes)?),
        ("exec", bytes) => exec_output(bytes),
        _ => None,
    }
}

fn check_error(error: &str) {
    assert_one_line(error);
    assert!(!error.contains(SECRET), "{error}");
}

/// Checks that paths are resolved.
fn kubeconfig(bytes: &[u8]) -> Option<&'static str> {
    let dir = Path::new("/kube");
    let config = parsers::kubeconfig(bytes, dir)
        .inspect_err(|error| check_error(error))
        .ok()?;
    let clusters = config
        .clusters
        .iter()
        .filter_map(|named| named.cluster.as_ref());
    let users = config
        .auth_infos
        .iter()
        .filter_map(|named| named.auth_info.as_ref());
    let paths =
        users.flat_map(|user| [&user.token_file, &user.client_certificate, &user.client_key]);
    for path in paths
        .chain(clusters.map(|cluster| &cluster.certificate_authority))
        .flatten()
    {
        assert!(Path::new(path).has_root(), "{path:?}");
    }
    Some("kubeconfig")
}

/// Reads three lines: a server, a proxy URL and `NO_PROXY`. Checks that the entries of `NO_PROXY` are independent, and
/// that a proxy is shown as an equivalent URL with a port and without credentials.
fn proxy(text: &str) -> Option<&'static str> {
    let mut lines = text.splitn(3, '\n');
    let (server, url, no_proxy) = (
        lines.next()?.parse::<Uri>().ok()?,
        lines.next()?,
        lines.next()?,
    );
    let select =
        |url, no_proxy| parsers::proxy(&server, url, no_proxy).map_err(|error| error.to_string());
    let selected = select(url, no_proxy)
        .inspect_err(|error| check_error(error))
        .ok()?;
    assert_eq!(
        selected.is_none(),
        no_proxy
            .split(',')
            .any(|entry| select(url, entry) == Ok(None))
    );
    let Some(shown) = &selected else {
        return Some("direct");
    };
    assert!(
        !shown.contains('@') && shown.parse::<Uri>().is_ok_and(|url| url.port().is_some()),
        "{shown}"
    );
    assert_eq!(select(shown, no_proxy).as_ref(), Ok(&selected));
    Some("proxy")
}

/// Checks that an accepted ExecCredential has a credential.
fn exec_output(bytes: &[u8]) -> Option<&'static str> {
    let credential = parsers::exec_credential(bytes)
        .inspect_err(|error| check_error(error))
        .ok()?;
    assert!(credential.is_some_and(|credential| !credential.is_empty()));
    Some("exec")
}
