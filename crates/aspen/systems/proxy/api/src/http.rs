//! An HTTP/1.1 forward proxy (RFC 9110, 9.3.6 and 7.6): `CONNECT`, and requests with a whole URL.

use std::io;

use bytes::Bytes;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::limits::MAX_PROXY_HEAD_BYTES;

use aspen_api::ErrorCode;

use crate::forward::{ForwardError, Forwarder};

/// What a client asks a proxy for.
#[derive(Debug, PartialEq, Eq)]
struct ProxyRequest {
    target: String,
    /// The head to send to the target; `None` for `CONNECT`.
    head: Option<String>,
}

impl Forwarder {
    /// Serves HTTP clients that use this process as their proxy, until the listener fails.
    #[net_task::boxed]
    pub async fn serve_http(&self, listener: TcpListener) {
        self.each(listener, serve).await;
    }
}

async fn serve(forwarder: Forwarder, mut connection: TcpStream) -> io::Result<()> {
    let Some((head, rest)) = read_head(&mut connection).await? else {
        return refuse(connection, "400 Bad Request", "the request has no end or is too long")
            .await;
    };
    let Some(asked) = parse(&head) else {
        let text = "send CONNECT HOST:PORT, or a request with a whole http:// URL";
        return refuse(connection, "400 Bad Request", text).await;
    };
    let mut tunnel = match forwarder.connect(&asked.target).await {
        Ok(tunnel) => tunnel,
        Err(error) => return refuse(connection, status(&error), &error.to_string()).await,
    };
    match asked.head {
        None => connection.write_all(b"HTTP/1.1 200 Connection established\r\n\r\n").await?,
        Some(head) => tunnel.send(head.into()).await?,
    }
    if !rest.is_empty() {
        tunnel.send(rest).await?;
    }
    tunnel.carry(connection).await
}

fn status(error: &ForwardError) -> &'static str {
    match error {
        ForwardError::Refused(error) => match error.code {
            ErrorCode::Forbidden | ErrorCode::Unauthorized | ErrorCode::FeatureDisabled => {
                "403 Forbidden"
            }
            ErrorCode::InvalidRequest => "400 Bad Request",
            _ => "502 Bad Gateway",
        },
        ForwardError::Call(_) => "502 Bad Gateway",
    }
}

async fn refuse(mut connection: TcpStream, status: &str, text: &str) -> io::Result<()> {
    let head = format!(
        "HTTP/1.1 {status}\r\nContent-Type: text/plain\r\nContent-Length: {}\r\nConnection: close\r\n\r\n",
        text.len() + 1
    );
    connection.write_all(format!("{head}{text}\n").as_bytes()).await?;
    connection.shutdown().await
}

/// The head of a request, and the bytes behind it that came with it.
async fn read_head(connection: &mut TcpStream) -> io::Result<Option<(String, Bytes)>> {
    let mut read = Vec::new();
    loop {
        if let Some(end) = read.windows(4).position(|part| part == b"\r\n\r\n") {
            let rest = Bytes::copy_from_slice(&read[end + 4..]);
            read.truncate(end + 4);
            return Ok(String::from_utf8(read).ok().map(|head| (head, rest)));
        }
        if read.len() >= MAX_PROXY_HEAD_BYTES || connection.read_buf(&mut read).await? == 0 {
            return Ok(None);
        }
    }
}

fn parse(head: &str) -> Option<ProxyRequest> {
    let (line, headers) = head.split_once("\r\n")?;
    let mut words = line.split(' ');
    let method = words.next()?;
    let url = words.next()?;
    let version = words.next()?;
    if method == "CONNECT" {
        return url.contains(':').then(|| ProxyRequest { target: url.to_owned(), head: None });
    }
    let rest = url.strip_prefix("http://")?;
    let (host, path) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
    let host = host.rsplit('@').next()?;
    let has_port = host.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
    let target = if has_port { host.to_owned() } else { format!("{host}:80") };
    // The connection belongs to one target, so the target is told to close it after its answer.
    let is_kept = |header: &&str| {
        let name = header.split(':').next().unwrap_or_default().to_ascii_lowercase();
        !matches!(&name[..], "connection" | "keep-alive") && !name.starts_with("proxy-")
    };
    let kept: Vec<_> = headers.trim_end().split("\r\n").filter(is_kept).collect();
    let slash = if path.starts_with('/') { "" } else { "/" };
    let head = format!(
        "{method} {slash}{path} {version}\r\n{}\r\nConnection: close\r\n\r\n",
        kept.join("\r\n")
    );
    (!host.is_empty()).then_some(ProxyRequest { target, head: Some(head) })
}

/// Parses the head of a request to the proxy, for fuzzing: no input may panic.
pub fn decode_anything(head: &str) {
    let _ = parse(head);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_names_its_target() {
        let connect = parse("CONNECT db:5432 HTTP/1.1\r\nHost: db:5432\r\n\r\n");
        assert_eq!(connect, Some(ProxyRequest { target: "db:5432".into(), head: None }));
        let get =
            "GET http://web/a?b HTTP/1.1\r\nHost: web\r\nProxy-Connection: keep-alive\r\n\r\n";
        let head = "GET /a?b HTTP/1.1\r\nHost: web\r\nConnection: close\r\n\r\n";
        assert_eq!(
            parse(get),
            Some(ProxyRequest { target: "web:80".into(), head: Some(head.into()) })
        );
        let port = parse("GET http://[::1]:8080 HTTP/1.1\r\nHost: x\r\n\r\n").unwrap();
        assert_eq!(port.target, "[::1]:8080");
        assert!(port.head.unwrap().starts_with("GET / HTTP/1.1\r\n"));
        for bad in ["GET / HTTP/1.1\r\n\r\n", "CONNECT db HTTP/1.1\r\n\r\n", "nonsense\r\n\r\n"] {
            assert_eq!(parse(bad), None, "{bad}");
        }
    }
}
