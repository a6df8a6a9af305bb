//! The JSON gateway as a program without any library calls it.

use std::net::SocketAddr;

use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

/// A stream of answers that takes further messages.
pub(crate) struct Stream(BufReader<TcpStream>);

/// The status and the answer of a call.
pub(crate) async fn ask(addr: SocketAddr, call: &str, request: &Value) -> (u16, Value) {
    let mut tcp = TcpStream::connect(addr).await.unwrap();
    let body = request.to_string();
    let head = format!(
        "POST /v3/{call} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: {}\r\n\r\n",
        body.len()
    );
    tcp.write_all((head + &body).as_bytes()).await.unwrap();
    let mut answer = String::new();
    tcp.read_to_string(&mut answer).await.unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    let status = head.split(' ').nth(1).unwrap().parse().unwrap();
    // JSON has no line breaks here, so every second line of a chunked body is data.
    let body = if head.contains("transfer-encoding: chunked") {
        body.split("\r\n").skip(1).step_by(2).collect()
    } else {
        body.to_owned()
    };
    (status, serde_json::from_str(&body).unwrap())
}

/// The answer to a gRPC call with one encoded message, behind its head. HTTP/1.0 sends it without framing.
pub(crate) async fn grpc(addr: SocketAddr, method: &str, message: &[u8]) -> BufReader<TcpStream> {
    let mut tcp = BufReader::new(TcpStream::connect(addr).await.unwrap());
    let frame = [&[0][..], &u32::try_from(message.len()).unwrap().to_be_bytes(), message].concat();
    let head = format!(
        "POST /{method} HTTP/1.0\r\nContent-Type: application/grpc\r\nContent-Length: {}\r\n\r\n",
        frame.len()
    );
    tcp.write_all(&[head.as_bytes(), &frame].concat()).await.unwrap();
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        assert_ne!(tcp.read_line(&mut head).await.unwrap(), 0, "{head}");
    }
    assert!(!head.contains("grpc-message"), "{head}");
    tcp
}

impl Stream {
    pub(crate) async fn open(addr: SocketAddr, call: &str, request: &Value) -> Self {
        let mut tcp = TcpStream::connect(addr).await.unwrap();
        let head = format!(
            "POST /v3/{call} HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n"
        );
        tcp.write_all(head.as_bytes()).await.unwrap();
        let mut stream = Self(BufReader::new(tcp));
        stream.send(request).await;
        stream
    }

    pub(crate) async fn send(&mut self, request: &Value) {
        let body = request.to_string();
        let chunk = format!("{:x}\r\n{body}\r\n", body.len());
        self.0.get_mut().write_all(chunk.as_bytes()).await.unwrap();
    }

    /// The next answer. Lines around it belong to HTTP.
    pub(crate) async fn next(&mut self) -> Value {
        loop {
            let mut line = String::new();
            assert_ne!(self.0.read_line(&mut line).await.unwrap(), 0, "the stream has ended");
            if line.starts_with('{') {
                return serde_json::from_str::<Value>(&line).unwrap()["result"].take();
            }
        }
    }
}
