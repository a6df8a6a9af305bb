//! Receives the browser's redirect from the identity provider on loopback (RFC 8252, 7.3).

use std::collections::HashMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::{Duration, Instant};

use aspen_command::Failure;
use aspen_identity::limits::SIGN_ON_TIME;
use net_types::visible;

/// The port is fixed, since many providers compare it.
pub(crate) const REDIRECT_URI: &str = "http://127.0.0.1:8250/callback";
const ADDRESS: &str = "127.0.0.1:8250";
/// Bytes of the head of a request.
const LONGEST_HEAD: u64 = 64 << 10;
/// Browsers also open connections that they never use.
const READ_TIME: Duration = Duration::from_secs(2);
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

pub(super) struct Redirect(TcpListener);

fn query(stream: &TcpStream) -> Option<HashMap<String, String>> {
    stream.set_nonblocking(false).and_then(|()| stream.set_read_timeout(Some(READ_TIME))).ok()?;
    let lines = BufReader::new(stream.take(LONGEST_HEAD)).lines().map_while(Result::ok);
    let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
    let query = head.first()?.strip_prefix("GET /callback?")?.split(' ').next()?;
    Some(url::form_urlencoded::parse(query.as_bytes()).into_owned().collect())
}

fn reply(mut stream: TcpStream, text: &str) {
    let head = "HTTP/1.1 200 OK\r\ncontent-type: text/plain; charset=utf-8\r\nconnection: close";
    // The terminal has the result too.
    let _ = write!(stream, "{head}\r\ncontent-length: {}\r\n\r\n{text}", text.len());
}

impl Redirect {
    pub(super) fn listen() -> Result<Self, Failure> {
        let listener =
            TcpListener::bind(ADDRESS).and_then(|it| it.set_nonblocking(true).map(|()| it));
        listener.map(Self).map_err(|error| {
            Failure::other(format!(
                "cannot listen on {ADDRESS}: {error}. End the other login, or pass --device"
            ))
        })
    }

    /// Waits for the redirect with this state, and gives its code to `finish`.
    pub(super) fn receive<T>(
        self,
        state: &str,
        finish: impl FnOnce(String) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let start = Instant::now();
        while start.elapsed() < SIGN_ON_TIME {
            let Ok((stream, _)) = self.0.accept() else {
                std::thread::sleep(ACCEPT_PAUSE);
                continue;
            };
            let Some(mut fields) = query(&stream) else { continue };
            if fields.get("state").is_none_or(|it| it != state) {
                reply(
                    stream,
                    "This page belongs to an earlier login. Open the newest link of your terminal.",
                );
                continue;
            }
            let why = fields
                .remove("error_description")
                .or_else(|| fields.remove("error"))
                .unwrap_or_default();
            let refusal =
                || Failure::other(format!("the identity provider refuses: {}", visible(&why)));
            let result = fields.remove("code").ok_or_else(refusal).and_then(finish);
            match &result {
                Ok(_) => reply(stream, "You are logged in to Aspen. You can close this page."),
                Err(failure) => {
                    reply(stream, &format!("The login has failed: {}", failure.message));
                }
            }
            return result;
        }
        Err(super::too_late())
    }
}
