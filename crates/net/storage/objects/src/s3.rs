//! Objects on an S3 server. Each request is a URL with a signature of version 4, and can be repeated.

use std::io::Read;
use std::ops::Range;
use std::time::Duration;

use net_types::Backoff;
use rusty_s3::actions::ListObjectsV2;
use rusty_s3::{Bucket, Credentials, S3Action, UrlStyle};
use ureq::http::Response;
use ureq::{Agent, Body};
use url::Url;

use crate::{Backend, Listed, ObjectsError, Result};

pub(crate) const SCHEME: &str = "s3://";
/// The settings of an S3 server, as Amazon's tools name them. The first two are required. Without an endpoint,
/// the server is Amazon's.
pub const VARIABLES: [&str; 5] = [
    "AWS_ACCESS_KEY_ID",
    "AWS_SECRET_ACCESS_KEY",
    "AWS_SESSION_TOKEN",
    "AWS_ENDPOINT_URL",
    "AWS_REGION",
];

/// Attempts of a request, and the first and the longest pause between them.
const ATTEMPTS: usize = 6;
const BACKOFF_RANGE: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(5));
/// Time to connect, for the head of an answer, and for all of one attempt.
const TIMEOUTS: [Duration; 3] =
    [Duration::from_secs(10), Duration::from_secs(60), Duration::from_secs(600)];
/// Life of a signature.
const SIGNATURE_LIFETIME: Duration = Duration::from_secs(3_600);
/// Maximum size in bytes of a page of a list, and of an error.
const MAX_TEXT_BYTES: u64 = 8 << 20;
/// Idle connections that stay open.
const CONNECTIONS: usize = 32;

pub(crate) struct Server {
    bucket: Bucket,
    /// Empty, or with a slash at its end.
    prefix: String,
    credentials: Credentials,
    agent: Agent,
}

/// The status of an answer, and its body.
type Reply = (u16, Vec<u8>);

fn agent(has_tls: bool) -> Agent {
    let config = Agent::config_builder()
        .tls_config(crate::client_tls((!has_tls).then(Vec::new)))
        .http_status_as_error(false)
        .max_redirects(0)
        .max_idle_connections(CONNECTIONS)
        .max_idle_connections_per_host(CONNECTIONS)
        .timeout_connect(Some(TIMEOUTS[0]))
        .timeout_recv_response(Some(TIMEOUTS[1]))
        .timeout_global(Some(TIMEOUTS[2]));
    config.build().into()
}

/// The code in the body of an error, such as `NoSuchKey`. The rest may repeat the request with its signature.
fn code_of(body: &[u8]) -> String {
    let text = String::from_utf8_lossy(body);
    let code = text.split_once("<Code>").map_or("", |(_, rest)| rest);
    code.chars().take_while(char::is_ascii_alphanumeric).take(64).collect()
}

impl Server {
    pub(crate) fn new(path: &str, setting: &dyn Fn(&str) -> Option<String>) -> Result<Self> {
        let invalid =
            |why: &str| ObjectsError::Invalid(format!("cannot use {SCHEME}{path}: {why}"));
        let trimmed = path.trim_end_matches('/');
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
        if trimmed.split('/').any(|it| it.trim_matches('.').is_empty() || !it.chars().all(is_plain))
        {
            return Err(invalid(
                "write s3://BUCKET/PREFIX, with letters, digits and the characters - _ . /",
            ));
        }
        let (name, prefix) = trimmed.split_once('/').unwrap_or((trimmed, ""));
        let [key, secret, token, endpoint, region] =
            VARIABLES.map(|name| setting(name).filter(|value| !value.is_empty()));
        let (Some(key), Some(secret)) = (key, secret) else {
            return Err(invalid(
                "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and AWS_ENDPOINT_URL unless the server is Amazon's",
            ));
        };
        let region = region.unwrap_or_else(|| "us-east-1".to_owned());
        // Amazon's certificates do not cover the host of a bucket with a dot.
        let has_host = endpoint.is_none() && !name.contains('.');
        let style = if has_host { UrlStyle::VirtualHost } else { UrlStyle::Path };
        let endpoint = endpoint.unwrap_or_else(|| format!("https://s3.{region}.amazonaws.com"));
        let bad = || invalid("AWS_ENDPOINT_URL must be like https://HOST or http://HOST:PORT");
        let endpoint: Url = endpoint.parse().map_err(|_| bad())?;
        let agent = agent(endpoint.scheme() == "https");
        Ok(Self {
            bucket: Bucket::new(endpoint, style, name.to_owned(), region).map_err(|_| bad())?,
            prefix: if prefix.is_empty() { String::new() } else { format!("{prefix}/") },
            credentials: match token {
                Some(token) => Credentials::new_with_token(key, secret, token),
                None => Credentials::new(key, secret),
            },
            agent,
        })
    }

    fn key(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    /// Sends a request until the server neither fails nor asks for a retry.
    fn send(
        &self,
        what: &str,
        limit: u64,
        request: impl Fn() -> core::result::Result<Response<Body>, ureq::Error>,
    ) -> Result<Reply> {
        let attempt = || -> core::result::Result<Reply, ureq::Error> {
            let response = request()?;
            let mut body = Vec::new();
            let status = response.status();
            let limit = if status.is_success() { limit } else { MAX_TEXT_BYTES };
            response.into_body().into_reader().take(limit).read_to_end(&mut body)?;
            Ok((status.as_u16(), body))
        };
        let mut backoff = Backoff::new(BACKOFF_RANGE);
        let mut reply = attempt();
        for _ in 1..ATTEMPTS {
            if reply.as_ref().is_ok_and(|(status, _)| !matches!(status, 408 | 429 | 500..)) {
                break;
            }
            std::thread::sleep(backoff.pause());
            reply = attempt();
        }
        let host = self.bucket.base_url().authority().rsplit('@').next().unwrap_or_default();
        reply.map_err(|error| ObjectsError::Failed(format!("cannot {what} at {host}: {error}")))
    }

    fn title(&self, verb: &str, key: &str) -> String {
        format!("{verb} {SCHEME}{}/{key}", self.bucket.name())
    }

    fn refusal(what: &str, (status, body): &Reply) -> ObjectsError {
        let text = format!("cannot {what}: the server answers {status} {}", code_of(body));
        match status {
            301 | 307 | 400 => {
                ObjectsError::Failed(format!("{text}. Check AWS_REGION and AWS_ENDPOINT_URL"))
            }
            401 | 403 => ObjectsError::Denied(format!(
                "{text}. Check the access key, its rights, and the clock"
            )),
            404 => ObjectsError::Missing(format!("{text}. Create the bucket first")),
            _ => ObjectsError::Failed(text),
        }
    }
}

impl Backend for Server {
    fn create(&self) -> Result<()> {
        self.list("", 1).map(drop)
    }

    fn put(&self, name: &str, bytes: &[u8]) -> Result<()> {
        let key = self.key(name);
        let action = self.bucket.put_object(Some(&self.credentials), &key);
        let what = self.title("write", &key);
        match self.send(&what, MAX_TEXT_BYTES, || {
            self.agent.put(action.sign(SIGNATURE_LIFETIME).as_str()).send(bytes)
        })? {
            (200..300, _) => Ok(()),
            reply => Err(Self::refusal(&what, &reply)),
        }
    }

    fn get(&self, name: &str, range: Range<u64>) -> Result<Option<Vec<u8>>> {
        let key = self.key(name);
        let action = self.bucket.get_object(Some(&self.credentials), &key);
        let what = self.title("read", &key);
        let wanted = format!("bytes={}-{}", range.start, range.end.saturating_sub(1));
        let request = || {
            self.agent.get(action.sign(SIGNATURE_LIFETIME).as_str()).header("range", &wanted).call()
        };
        match self.send(&what, range.end, request)? {
            (206, bytes) => Ok(Some(bytes)),
            // A server may ignore the range.
            (200, mut bytes) => Ok(Some(bytes.split_off(bytes.len().min(range.start as usize)))),
            (416, _) => Ok(Some(Vec::new())),
            (404, body) if code_of(&body) == "NoSuchKey" => Ok(None),
            reply => Err(Self::refusal(&what, &reply)),
        }
    }

    fn list(&self, folder: &str, limit: usize) -> Result<Vec<Listed>> {
        let prefix = if folder.is_empty() { self.key("") } else { self.key(folder) + "/" };
        let what = self.title("list", &prefix);
        let mut all = Vec::new();
        let mut token = None::<String>;
        loop {
            let mut action = self.bucket.list_objects_v2(Some(&self.credentials));
            action.with_prefix(prefix.as_str());
            // Our names need no encoding, and servers differ in it.
            action.query_mut().remove("encoding-type");
            token.iter().for_each(|token| action.with_continuation_token(token.clone()));
            let reply = self.send(&what, MAX_TEXT_BYTES, || {
                self.agent.get(action.sign(SIGNATURE_LIFETIME).as_str()).call()
            })?;
            let (200, body) = reply else { return Err(Self::refusal(&what, &reply)) };
            let page =
                ListObjectsV2::parse_response(&String::from_utf8_lossy(&body)).map_err(|_| {
                    ObjectsError::Failed(format!("cannot {what}: the answer is no list of S3"))
                })?;
            all.extend(page.contents.iter().filter(|it| !it.key.ends_with('/')).filter_map(|it| {
                Some(Listed {
                    name: it.key.strip_prefix(&self.prefix)?.to_owned(),
                    bytes: it.size?,
                })
            }));
            token = page.next_continuation_token.filter(|token| !token.is_empty());
            if token.is_none() || all.len() >= limit {
                return Ok(all);
            }
        }
    }

    fn delete(&self, name: &str) -> Result<()> {
        let key = self.key(name);
        let action = self.bucket.delete_object(Some(&self.credentials), &key);
        let what = self.title("delete", &key);
        match self.send(&what, MAX_TEXT_BYTES, || {
            self.agent.delete(action.sign(SIGNATURE_LIFETIME).as_str()).call()
        })? {
            (200..300 | 404, _) => Ok(()),
            reply => Err(Self::refusal(&what, &reply)),
        }
    }
}
