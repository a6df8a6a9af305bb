//! What a server says about itself to those who run it.

use std::collections::BTreeMap;

use net_mcp::{HttpOptions, McpServer};
use net_tools::LocalTools;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

#[tokio::test]
async fn refused_requests_are_counted() {
    let server = McpServer::new(LocalTools::default(), "test", "1");
    let options = HttpOptions {
        port: 0,
        token: "secret".to_owned(),
        hosts: vec!["door.example".to_owned()],
        is_ready: None,
    };
    let listener = server.http(options).await.expect("a port is free");
    let addr = listener.url().replace("http://", "").replace("/mcp", "");
    let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    let serving = tokio::spawn(listener.serve(async move { drop(stopped.await) }));
    for (host, status) in
        [("evil.example", "403"), ("door.example", "401"), ("Door.Example", "401")]
    {
        let mut stream = TcpStream::connect(&addr).await.expect("it listens");
        let request = format!("GET /mcp HTTP/1.1\r\nhost: {host}\r\nconnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await.expect("it reads");
        let mut reply = String::new();
        stream.read_to_string(&mut reply).await.expect("it answers");
        assert_eq!(reply.get(9..12), Some(status), "{reply}");
    }
    drop(stop);
    serving.await.expect("it does not panic");
    let families = server.collector().collect();
    let refused =
        families.iter().find(|family| family.name() == "mcp_refused_total").expect("it counts");
    let rows = refused.get_metric().iter();
    let counts: BTreeMap<_, _> =
        rows.map(|row| (row.get_label()[0].value(), row.get_counter().get_value())).collect();
    assert_eq!(counts, BTreeMap::from([("foreign", 3.0), ("session", 0.0)]));
}
