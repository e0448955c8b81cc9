//! A minimal HTTP client that sends one GET per connection. Used for probes, metrics and the load generator.

use std::net::SocketAddr;

use bytes::Bytes;
use http::{HeaderName, HeaderValue, Request, StatusCode, header};
use http_body_util::{BodyExt as _, Empty};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;

/// Connects, sends a GET and reads the full response.
///
/// # Errors
/// If the connection is refused or closes early.
pub async fn get(address: SocketAddr, path: &str) -> anyhow::Result<(StatusCode, Bytes)> {
    exchange(TcpStream::connect(address).await?, address, path, &[]).await
}

/// Sends a GET on a newly opened connection and reads the full response.
///
/// # Errors
/// If the connection closes early or the response is not HTTP.
pub async fn exchange(
    stream: TcpStream,
    address: SocketAddr,
    path: &str,
    headers: &[(HeaderName, HeaderValue)],
) -> anyhow::Result<(StatusCode, Bytes)> {
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    let mut request = Request::get(path)
        .header(header::HOST, address.to_string())
        .header(header::CONNECTION, "close");
    for (name, value) in headers {
        request = request.header(name, value);
    }
    let request = request.body(Empty::<Bytes>::new())?;
    let result = async {
        let response = sender.send_request(request).await?;
        let status = response.status();
        let body = response.into_body().collect().await?;
        anyhow::Ok((status, body.to_bytes()))
    };
    // `Connection: close` makes the connection finish after the response.
    let (result, _) = tokio::join!(result, connection);
    result
}
