//! The HTTP connections to one server: TCP, the proxy, TLS and timeouts.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use http::{HeaderValue, Request, Response, Uri};
use hyper::body::Incoming;
use hyper_rustls::MaybeHttpsStream;
use hyper_timeout::TimeoutConnector;
use hyper_util::client::legacy;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::proxy::{SocksV5, Tunnel};
use hyper_util::rt::{TokioExecutor, TokioIo};
use kube::Config;
use kube::client::{Body, ConfigExt as _};
use tokio::net::TcpStream;
use tower::util::BoxCloneSyncService;
use tower::{BoxError, ServiceExt as _};

use super::error::root_cause;
use super::proxy::{Protocol, Proxy, port_of};
use super::retry::is_connection_lost;

/// Sends requests that have an absolute URL.
pub(super) type Transport = BoxCloneSyncService<Request<Body>, Response<Incoming>, BoxError>;

/// Opens a byte stream to a server. The stream is encrypted only if it passes through an HTTPS proxy.
type Dialer = BoxCloneSyncService<Uri, MaybeHttpsStream<TokioIo<TcpStream>>, BoxError>;

/// The socket and pool options, which kube's builder does not offer.
#[derive(Clone)]
pub(super) struct Connections {
    pub(super) tcp: HttpConnector,
    pub(super) pool: legacy::Builder,
}

impl Default for Connections {
    fn default() -> Self {
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        Self {
            tcp,
            pool: legacy::Builder::new(TokioExecutor::new()),
        }
    }
}

impl Connections {
    /// Creates a transport to the server of `config`.
    pub(super) fn transport(
        self,
        config: &Config,
        proxy: Option<Proxy>,
    ) -> kube::Result<Transport> {
        let dialer = match &proxy {
            None => plain_dialer(self.tcp),
            Some(proxy) => {
                Dialer::new(proxy_dialer(self.tcp, config, proxy)?.map_request(with_port))
            }
        };

        let mut connector =
            TimeoutConnector::new(config.rustls_https_connector_with_connector(dialer)?);
        connector.set_connect_timeout(config.connect_timeout);
        connector.set_read_timeout(config.read_timeout);
        connector.set_write_timeout(config.write_timeout);
        connector.set_reset_reader_on_write(config.reset_reader_on_write);

        let host = config.cluster_url.host().unwrap_or_default().to_owned();
        let client = self.pool.build::<_, Body>(connector);
        let service = client.map_err(move |error| request_error(error, proxy.as_ref(), &host));
        Ok(Transport::new(service))
    }
}

/// Attributes the failure of a request to the proxy, if there is one, unless an established connection was lost.
fn request_error(error: legacy::Error, proxy: Option<&Proxy>, host: &str) -> BoxError {
    match proxy {
        // The error of a lost connection is not wrapped, so that `RetriedReads` recognizes it and retries the read.
        Some(proxy) if error.is_connect() || !is_connection_lost(&error) => {
            BoxError::from(proxy.error(host, &root_cause(&error)))
        }
        _ => BoxError::from(error),
    }
}

/// Returns a dialer that opens TCP connections without TLS.
fn plain_dialer(tcp: HttpConnector) -> Dialer {
    Dialer::new(
        tcp.map_response(MaybeHttpsStream::Http)
            .map_err(BoxError::from),
    )
}

fn proxy_dialer(tcp: HttpConnector, config: &Config, proxy: &Proxy) -> kube::Result<Dialer> {
    let to_proxy = match proxy.protocol {
        // As in kubectl, the server's TLS settings also apply to the proxy.
        Protocol::Https => Dialer::new(config.rustls_https_connector_with_connector(tcp)?),
        Protocol::Http | Protocol::Socks5 => plain_dialer(tcp),
    };

    if let Protocol::Socks5 = proxy.protocol {
        let mut socks = SocksV5::new(proxy.address.clone(), to_proxy);
        if let Some((user, password)) = proxy.credentials.clone() {
            socks = socks.with_auth(user, password);
        }
        return Ok(Dialer::new(socks.map_err(BoxError::from)));
    }

    let mut tunnel = Tunnel::new(proxy.address.clone(), to_proxy);
    if let Some((user, password)) = &proxy.credentials {
        tunnel = tunnel.with_auth(basic_auth(user, password).map_err(kube::Error::HttpError)?);
    }
    Ok(Dialer::new(tunnel.map_err(BoxError::from)))
}

/// Adds the default port. hyper-util's proxy connectors would assume 443 for an `http` URL too.
fn with_port(server: Uri) -> Uri {
    let scheme = server.scheme_str().unwrap_or("https");
    let host = server.host().unwrap_or_default();
    format!("{scheme}://{host}:{}", port_of(&server))
        .parse()
        .unwrap_or(server)
}

/// Returns the header value for basic authentication (RFC 7617).
fn basic_auth(user: &str, password: &str) -> http::Result<HeaderValue> {
    let encoded = BASE64_STANDARD.encode(format!("{user}:{password}"));
    let mut value = HeaderValue::try_from(format!("Basic {encoded}"))?;
    value.set_sensitive(true);
    Ok(value)
}
