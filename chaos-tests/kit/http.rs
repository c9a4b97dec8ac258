//! HTTP requests, each on a new connection, without retries and redirects.

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::Result;
use reqwest::{
    Client, Method, RequestBuilder,
    header::{CONNECTION, CONTENT_TYPE},
    redirect, retry,
};

/// HTTP response.
#[derive(Clone, Debug)]
pub struct Answer {
    /// HTTP status code.
    pub status: u16,
    /// Response body.
    pub body: String,
}

/// Destination of a request.
#[derive(Clone, Debug)]
pub enum Endpoint {
    /// TCP address.
    Tcp(SocketAddr),
    /// Path of a Unix socket.
    Local(PathBuf),
}

impl Endpoint {
    /// Prepares a request whose complete response must arrive within `limit`.
    pub fn request(
        &self,
        method: Method,
        path: &str,
        limit: Duration,
    ) -> reqwest::Result<RequestBuilder> {
        let client = Client::builder()
            // Loading the system's certificates would take longer than the request.
            .tls_certs_only([])
            .no_proxy()
            .redirect(redirect::Policy::none())
            .retry(retry::never())
            .timeout(limit);
        let (client, url) = match self {
            Self::Tcp(server) => (client, format!("http://{server}{path}")),
            Self::Local(socket) => {
                (client.unix_socket(socket.as_path()), format!("http://local{path}"))
            }
        };
        let request = client.build()?.request(method, url);
        Ok(request.header(CONNECTION, "close"))
    }
}

/// Sends a request and reads the whole response.
pub async fn send(request: RequestBuilder) -> reqwest::Result<Answer> {
    let response = request.send().await?;
    Ok(Answer { status: response.status().as_u16(), body: response.text().await? })
}

/// Sends one GET request.
pub async fn get(server: SocketAddr, path: &str, limit: Duration) -> Result<Answer> {
    Ok(send(Endpoint::Tcp(server).request(Method::GET, path, limit)?).await?)
}

/// Sends one GET request to a Unix socket.
pub async fn get_local(socket: &Path, path: &str, limit: Duration) -> Result<Answer> {
    let to = Endpoint::Local(socket.to_owned());
    Ok(send(to.request(Method::GET, path, limit)?).await?)
}

/// Sends one POST request with a JSON body.
pub async fn post(to: &Endpoint, path: &str, body: &str, limit: Duration) -> Result<Answer> {
    let request = to.request(Method::POST, path, limit)?.header(CONTENT_TYPE, "application/json");
    Ok(send(request.body(body.to_owned())).await?)
}

#[cfg(test)]
mod tests {
    use tokio::{
        io::{AsyncReadExt as _, AsyncWriteExt as _},
        net::TcpListener,
    };

    use super::*;

    const LIMIT: Duration = Duration::from_secs(20);

    /// Starts a server that answers one request without a body, and then closes the connection.
    async fn serve_once(response: &'static str) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move {
            let (mut wire, _) = listener.accept().await.unwrap();
            let mut head = Vec::new();
            while !head.ends_with(b"\r\n\r\n") {
                head.push(wire.read_u8().await.unwrap());
            }
            wire.write_all(response.as_bytes()).await.unwrap();
        });
        address
    }

    #[tokio::test]
    async fn an_answer_cut_off_before_its_length_is_no_answer() {
        let server = serve_once("HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhell").await;
        assert!(get(server, "/", LIMIT).await.is_err());
        let server = serve_once("HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello").await;
        let whole = get(server, "/", LIMIT).await.unwrap();
        assert_eq!((whole.status, whole.body.as_str()), (200, "hello"));
    }
}
