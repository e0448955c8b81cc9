//! Servers and proxies on the loopback interface for the tests of the client.

use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use belay_testing::TempDir;
use http::{Request, Response};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use kube::Client;
use parking_lot::Mutex;
use rcgen::{CertifiedKey, KeyPair};
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::{ServerConfig, crypto::aws_lc_rs, pki_types::PrivateKeyDer};

use super::{ClientConfig, ProxyEnvironment, describe};

/// A name for the loopback interface (RFC 6761) that is not exempt from proxies.
pub(super) const PROXIED_HOST: &str = "server.localhost";

static IDENTITY: LazyLock<CertifiedKey<KeyPair>> = LazyLock::new(|| {
    rcgen::generate_simple_self_signed(["127.0.0.1".to_owned(), PROXIED_HOST.to_owned()]).unwrap()
});

/// Returns the PEM certificate of all servers.
pub(super) fn ca() -> String {
    IDENTITY.cert.pem()
}

pub(super) fn ca_data() -> String {
    BASE64_STANDARD.encode(ca())
}

pub(super) fn environment(variables: &[(&str, &str)]) -> ProxyEnvironment {
    ProxyEnvironment::from_fn(|name| {
        variables
            .iter()
            .find(|(key, _)| *key == name)
            .map(|(_, value)| (*value).into())
    })
}

/// Writes a kubeconfig with one context.
pub(super) fn write_kubeconfig(dir: &TempDir, cluster: &Value, user: &Value) -> PathBuf {
    let kubeconfig = json!({
        "current-context": "test",
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "me", "namespace": "no"}}],
        "clusters": [{"name": "test", "cluster": cluster}],
        "users": [{"name": "other", "user": {"tokenFile": "relative/token"}}, {"name": "me", "user": user}],
    });
    dir.write("config", &kubeconfig.to_string())
}

pub(super) fn load(file: &Path) -> ClientConfig {
    ClientConfig::load(Some(file), None).unwrap()
}

/// Sends a request, and returns the body of the response or the description of the error.
pub(super) async fn send(client: &Client, method: &str) -> Result<String, String> {
    let request = Request::builder()
        .method(method)
        .uri("/version")
        .body(Vec::new())
        .unwrap();
    client
        .request_text(request)
        .await
        .map_err(|error| describe(&error))
}

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// A listener that records one line for each request.
pub(super) struct Mock {
    pub(super) port: u16,
    log: Arc<Mutex<Vec<String>>>,
}

impl Mock {
    pub(super) fn take_log(&self) -> Vec<String> {
        std::mem::take(&mut self.log.lock())
    }

    /// Returns the kubeconfig entry for this server.
    pub(super) fn cluster(&self) -> Value {
        json!({"server": format!("https://127.0.0.1:{}", self.port), "certificate-authority-data": ca_data()})
    }

    /// Starts an HTTPS server. It records the method, path, `Authorization` header and body.
    pub(super) async fn server<B: Into<hyper::body::Bytes> + 'static>(
        respond: impl Fn(&Request<String>) -> Response<B> + Send + Sync + 'static,
    ) -> Self {
        let respond = Arc::new(respond);
        Self::listen(true, move |stream, log| {
            let respond = respond.clone();
            let service = hyper::service::service_fn(move |request: Request<Incoming>| {
                let (respond, log) = (respond.clone(), log.clone());
                async move {
                    let (head, body) = request.into_parts();
                    let body =
                        String::from_utf8(body.collect().await?.to_bytes().to_vec()).unwrap();
                    let authorization = head
                        .headers
                        .get("authorization")
                        .map_or("-", |value| value.to_str().unwrap());
                    log.lock().push(
                        format!("{} {} {authorization} {body}", head.method, head.uri)
                            .trim_end()
                            .into(),
                    );
                    Ok::<_, hyper::Error>(
                        respond(&Request::from_parts(head, body))
                            .map(|body| http_body_util::Full::new(body.into())),
                    )
                }
            });
            let connection = hyper::server::conn::http1::Builder::new()
                .serve_connection(TokioIo::new(stream), service);
            async { connection.await.map_err(std::io::Error::other) }
        })
        .await
    }

    /// Starts an HTTPS server that responds with `ok`.
    pub(super) async fn api_server() -> Self {
        Self::server(|_| Response::new("ok".to_owned())).await
    }

    /// Starts a proxy that responds to CONNECT with `status`, and forwards to `server` if that is 200. It records the
    /// target and the credentials.
    pub(super) async fn connect_proxy(server: &Self, has_tls: bool, status: u16) -> Self {
        let port = server.port;
        Self::listen(has_tls, move |mut stream, log| async move {
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") {
                head.push(stream.read_u8().await?.into());
            }
            let target = head
                .strip_prefix("CONNECT ")
                .unwrap()
                .split(' ')
                .next()
                .unwrap();
            let credentials = head
                .lines()
                .find_map(|line| line.strip_prefix("Proxy-Authorization: Basic "));
            let credentials = BASE64_STANDARD
                .decode(credentials.unwrap_or_default())
                .unwrap();
            log.lock().push(format!(
                "{target} {}",
                String::from_utf8(credentials).unwrap()
            ));
            stream
                .write_all(format!("HTTP/1.1 {status} Status\r\n\r\n").as_bytes())
                .await?;
            if status == 200 {
                forward(stream, port).await
            } else {
                Ok(())
            }
        })
        .await
    }

    /// Starts a SOCKS5 proxy (RFC 1928) that requires a password (RFC 1929) and an IPv4 target.
    pub(super) async fn socks_proxy(server: &Self) -> Self {
        async fn read_field(stream: &mut Box<dyn Stream>) -> std::io::Result<String> {
            let mut field = vec![0; stream.read_u8().await?.into()];
            stream.read_exact(&mut field).await?;
            Ok(String::from_utf8(field).unwrap())
        }
        let port = server.port;
        Self::listen(false, move |mut stream, log| async move {
            assert_eq!(
                (
                    stream.read_u8().await?,
                    read_field(&mut stream).await?.as_str()
                ),
                (5, "\x02")
            );
            stream.write_all(&[5, 2]).await?;
            assert_eq!(stream.read_u8().await?, 1);
            let (user, password) = (
                read_field(&mut stream).await?,
                read_field(&mut stream).await?,
            );
            stream.write_all(&[1, 0]).await?;
            assert_eq!(stream.read_u32().await?.to_be_bytes(), [5, 1, 0, 1]);
            let target = (
                std::net::Ipv4Addr::from(stream.read_u32().await?),
                stream.read_u16().await?,
            );
            log.lock()
                .push(format!("{}:{} {user}:{password}", target.0, target.1));
            stream.write_all(&[5, 0, 0, 1, 0, 0, 0, 0, 0, 0]).await?;
            forward(stream, port).await
        })
        .await
    }

    async fn listen<F: Future<Output = std::io::Result<()>> + Send + 'static>(
        has_tls: bool,
        serve: impl Fn(Box<dyn Stream>, Arc<Mutex<Vec<String>>>) -> F + Send + 'static,
    ) -> Self {
        // `main` does this for the binary. It fails if another test was first.
        let _ = aws_lc_rs::default_provider().install_default();
        let key = PrivateKeyDer::Pkcs8(IDENTITY.signing_key.serialize_der().into());
        let tls = ServerConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![IDENTITY.cert.der().clone()], key);
        let tls = TlsAcceptor::from(Arc::new(tls.unwrap()));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mock = Self {
            port: listener.local_addr().unwrap().port(),
            log: Arc::default(),
        };
        let log = mock.log.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                if !has_tls {
                    tokio::spawn(serve(Box::new(stream), log.clone()));
                } else if let Ok(stream) = tls.accept(stream).await {
                    tokio::spawn(serve(Box::new(stream), log.clone()));
                }
            }
        });
        mock
    }
}

async fn forward(mut stream: Box<dyn Stream>, port: u16) -> std::io::Result<()> {
    let mut server = TcpStream::connect(("127.0.0.1", port)).await?;
    tokio::io::copy_bidirectional(&mut stream, &mut server)
        .await
        .map(drop)
}
