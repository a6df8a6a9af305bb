//! Answers and errors in ACME's format (RFC 8555, 6.7).

use serde_json::{Value, json};

use crate::engine::HttpReply;
use crate::{Failure, Reply};

/// Why a request or a challenge has failed.
pub(super) struct Problem {
    status: u16,
    /// The last part of its type.
    kind: &'static str,
    detail: String,
}

impl Problem {
    pub(super) fn new(status: u16, kind: &'static str, detail: impl Into<String>) -> Self {
        Self { status, kind, detail: detail.into() }
    }

    pub(super) fn malformed(detail: impl Into<String>) -> Self {
        Self::new(400, "malformed", detail)
    }

    pub(super) fn unauthorized(detail: impl Into<String>) -> Self {
        Self::new(403, "unauthorized", detail)
    }

    pub(super) fn not_found() -> Self {
        Self::new(404, "malformed", "this account has nothing at the URL, or it has expired")
    }

    pub(super) fn json(&self) -> Value {
        let kind = format!("urn:ietf:params:acme:error:{}", self.kind);
        json!({ "type": kind, "detail": self.detail, "status": self.status })
    }
}

/// A quota is used up.
pub(super) fn rate_limited(why: &str) -> Failure {
    Failure { status: 429, text: format!("{why}: try again later") }
}

impl From<Failure> for Problem {
    fn from(Failure { status, text }: Failure) -> Self {
        match status {
            404 => Self::not_found(),
            429 => Self::new(status, "rateLimited", text),
            ..500 => Self::malformed(text),
            _ => Self::new(status, "serverInternal", text),
        }
    }
}

pub(super) struct Response(HttpReply);

impl Response {
    pub(super) fn text(content_type: &'static str, body: String) -> Self {
        Self(HttpReply { status: 200, content_type, headers: Vec::new(), body })
    }

    pub(super) fn json(status: u16, body: &Value) -> Self {
        Self(HttpReply { status, ..Self::text("application/json", body.to_string()).0 })
    }

    pub(super) fn header(mut self, name: &'static str, value: String) -> Self {
        self.0.headers.push((name, value));
        self
    }

    pub(super) fn link(self, url: &str, relation: &str) -> Self {
        self.header("link", format!("<{url}>;rel=\"{relation}\""))
    }
}

impl From<Problem> for Response {
    fn from(problem: Problem) -> Self {
        let Self(reply) = Self::json(problem.status, &problem.json());
        Self(HttpReply { content_type: "application/problem+json", ..reply })
    }
}

impl From<Response> for Reply {
    fn from(response: Response) -> Self {
        Self::Http(response.0)
    }
}
