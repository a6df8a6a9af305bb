//! Webhooks against receivers on this machine.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::pki_types::PrivatePkcs8KeyDer;

use super::*;

/// The test vector of the reference libraries of Standard Webhooks.
const MESSAGE: Message<'_> = Message {
    id: "msg_p5jXN8AQM9LWM0D4loKWxJek",
    seconds: 1_614_265_330,
    headers: &[],
    body: br#"{"test": 2432232314}"#,
};

fn clock() -> Arc<dyn TimeProvider> {
    Arc::new(tokio_rustls::rustls::time_provider::DefaultTimeProvider)
}

fn secret() -> Secret {
    Secret(BASE64.decode(b"MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw").unwrap().into())
}

async fn listen() -> (TcpListener, u16) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    (listener, port)
}

/// Reads the request, and sends a response.
async fn respond(mut stream: impl AsyncRead + AsyncWrite + Unpin, response: &str) -> String {
    let mut request = Vec::new();
    while !request.ends_with(MESSAGE.body) {
        assert!(stream.read_buf(&mut request).await.unwrap() > 0);
    }
    let _ = stream.write_all(response.as_bytes()).await;
    let _ = stream.shutdown().await;
    String::from_utf8(request).unwrap()
}

/// What a call comes to that gets a response, and the request.
async fn answered(response: &str) -> (Result<(), Failure>, String) {
    let (listener, port) = listen().await;
    let webhooks = Webhooks::new(vec![Allowed::Loopback], clock());
    let url = format!("http://127.0.0.1:{port}/hidden path?a=\r\nb#c");
    let secrets = [secret()];
    let receiver = async { respond(listener.accept().await.unwrap().0, response).await };
    tokio::join!(webhooks.post(&url, &secrets, &MESSAGE), receiver)
}

#[tokio::test]
async fn a_request_is_signed_like_the_vector_of_standard_webhooks() {
    assert_eq!(secret().text().expose(), "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw");
    let (outcome, request) = answered("HTTP/1.1 103 Hints\r\n\r\nHTTP/1.1 204 OK\r\n\r\n").await;
    assert_eq!(outcome, Ok(()));
    assert!(
        request.starts_with("POST /hidden%20path?a=b HTTP/1.1\r\nhost: 127.0.0.1:"),
        "{request}"
    );
    let signed = "webhook-id: msg_p5jXN8AQM9LWM0D4loKWxJek\r\nwebhook-timestamp: 1614265330\r\n\
        webhook-signature: v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=\r\n\r\n";
    assert!(request.contains(signed), "{request}");
}

#[tokio::test]
async fn a_failure_shows_nothing_of_the_response_and_follows_no_redirect() {
    let endless = format!("HTTP/1.1 200 OK\r\nhidden: {}", "a".repeat(MAX_WEBHOOK_RESPONSE_BYTES));
    for (response, expected) in [
        ("HTTP/1.1 500 hidden\r\nhidden: a\r\n\r\nhidden", "status 500"),
        ("HTTP/1.1 302 Found\r\nlocation: http://169.254.169.254/hidden\r\n\r\n", "no redirects"),
        ("SSH-2.0-hidden\r\n", "not HTTP"),
        ("HTTP/1.1 100 Continue\r\n\r\n", "without a response"),
        (&endless, "too long"),
    ] {
        let error = answered(response).await.0.unwrap_err().text;
        assert!(error.contains(expected) && !error.contains("hidden"), "{error}");
    }
}

#[tokio::test]
async fn private_hosts_are_refused_in_every_spelling_and_at_every_call() {
    let webhooks = Webhooks::new(vec!["10.0.0.0/8".parse().unwrap()], clock());
    for host in ["localhost", "0x7f.1", "2130706433", "0", "[::1]", "[::ffff:169.254.169.254]"] {
        let url = format!("http://{host}:9/");
        let refusal = webhooks.accept(&url).await.unwrap_err();
        assert_eq!(refusal.code, ErrorCode::Forbidden, "{host}");
        assert!(refusal.message.contains("--webhook-allow "), "{refusal}");
        assert_eq!(webhooks.post(&url, &[secret()], &MESSAGE).await, Err(refusal.message.into()));
    }
    assert_eq!(webhooks.accept("HTTP://10.1:80").await.unwrap(), "http://10.0.0.1/");
    let mixed = ["1.1.1.1:80".parse().unwrap(), "192.168.0.1:80".parse().unwrap()];
    assert!(webhooks.check("a", &mixed).is_err(), "one private address is enough");
    for url in ["example.com", "file:///etc/passwd", "ftp://1.1.1.1", "https://a:b@1.1.1.1/"] {
        assert_eq!(
            webhooks.accept(url).await.unwrap_err().code,
            ErrorCode::InvalidRequest,
            "{url}"
        );
    }
}

#[tokio::test]
async fn https_needs_a_trusted_certificate_with_the_name_of_the_host() {
    let issue = || rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let own = issue();
    let other = issue();
    let key = PrivatePkcs8KeyDer::from(own.signing_key.serialize_der());
    let config = ServerConfig::builder_with_provider(Arc::new(crypto::ring::default_provider()));
    let config = config.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let config = config.with_single_cert(vec![own.cert.der().clone()], key.into()).unwrap();
    let acceptor = TlsAcceptor::from(Arc::new(config));
    let (listener, port) = listen().await;
    for (trusted, host, is_sent) in
        [(&own, "localhost", true), (&other, "localhost", false), (&own, "127.0.0.1", false)]
    {
        let tls = tls(vec![trusted.cert.der().clone()], clock()).unwrap().into();
        let webhooks = Webhooks { allowed: vec![Allowed::Loopback], tls, clock: clock() };
        let receiver = async {
            let stream = acceptor.accept(listener.accept().await.unwrap().0).await.ok()?;
            Some(respond(stream, "HTTP/1.1 200 OK\r\n\r\n").await)
        };
        let url = format!("https://{host}:{port}/");
        let secrets = [secret()];
        let (outcome, request) = tokio::join!(webhooks.post(&url, &secrets, &MESSAGE), receiver);
        assert_eq!((outcome.is_ok(), request.is_some()), (is_sent, is_sent), "{host}: {outcome:?}");
    }
}

#[tokio::test]
async fn a_receiver_can_ask_for_a_pause_or_for_no_retry() {
    let hour = Duration::from_secs(3_600);
    for (head, expected) in [
        ("429 Slow\r\nRetry-After: 3600", Some(hour)),
        ("503 Later\r\nretry-after: Thu, 25 Feb 2021 16:02:10 GMT", Some(hour)),
        ("429 Slow\r\nRetry-After: 99999999999", Some(MAX_WEBHOOK_RETRY_AFTER)),
        ("429 Slow\r\nRetry-After: soon", Some(Duration::ZERO)),
        ("410 Gone", None),
    ] {
        let failure = answered(&format!("HTTP/1.1 {head}\r\n\r\n")).await.0.unwrap_err();
        assert_eq!(failure.retry_after, expected, "{head}");
    }
}

#[test]
fn a_header_cannot_change_the_rest_of_a_request() {
    let check = |name: &str, value: &str| {
        let header = Header { name: name.to_owned(), value: SecretText::new(value.to_owned()) };
        check_headers(&Target::Webhook { url: String::new() }, &[header])
    };
    assert!(check("Authorization", "Bearer a").is_ok());
    for (name, value) in [
        ("a", "b\r\nhost: c"),
        ("a: b", "c"),
        ("", ""),
        ("Content-Length", "0"),
        ("Webhook-Id", "1"),
    ] {
        assert!(check(name, value).is_err(), "{name}");
    }
}
