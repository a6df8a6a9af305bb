//! Gives each action in the web console, and each refused login, one line in the cluster's audit.
//!
//! Invariants: a line has only fields that name things, and never the text of an error; an action that has a
//! line from its own system gets no second one; refusals, which cost a caller nothing, are limited.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use aspen_api::{ApiError, ErrorCode};
use aspen_part::Site;
use axum::extract::Request;
use axum::http::{Method, StatusCode};
use axum::response::Response;
use net_listener::Client;
use net_types::lock;
use tokio::task::JoinHandle;

use crate::limits::{
    ACTION_LINE_LIFE, AUDIT_TIMEOUT, MAX_AUDITED_FIELD_BYTES, MAX_REFUSED_ACTIONS,
    MAX_REFUSED_LOGINS, MAX_REFUSED_LOGINS_PER_NETWORK, REFUSAL_LINE_LIFE,
};
use crate::{Fields, Person};

/// The fields that say what an action touches. All other fields may hold values or secrets.
/// Before you add a name, check that no form of any page uses it for a value.
const NAMING_FIELDS: [&str; 16] = [
    "key", "name", "bucket", "mount", "new", "item", "path", "group", "id", "type", "tag", "hash",
    "branch", "base", "version", "paused",
];

/// What a handler has done so far.
#[derive(Default)]
pub(crate) struct Action {
    pub(crate) person: Option<Person>,
    pub(crate) form: Fields,
    /// Whether it has sent a write that the person's rights allow.
    pub(crate) has_written: bool,
    /// Whether it only asks for a confirmation.
    pub(crate) is_question: bool,
    /// Whether the audit has its line already.
    pub(crate) is_audited: bool,
}

pub(crate) type SharedAction = Arc<Mutex<Action>>;

/// The lines about refusals that this process has written in the current hour.
struct Refusals {
    hour: u64,
    counts: BTreeMap<String, u32>,
}

static REFUSALS: Mutex<Refusals> = Mutex::new(Refusals { hour: 0, counts: BTreeMap::new() });

impl Refusals {
    /// Counts a line against some limits, and returns its end. `None` if one of them is reached.
    fn admit(&mut self, now_ms: u64, limits: &[(&str, u32)]) -> Option<&'static str> {
        let hour = now_ms / 3_600_000;
        if hour != self.hour {
            *self = Self { hour, counts: BTreeMap::new() };
        }
        let left = limits
            .iter()
            .map(|(name, most)| most.saturating_sub(*self.counts.get(*name).unwrap_or(&0)));
        let left = left.min().filter(|left| *left > 0)?;
        for (name, _) in limits {
            *self.counts.entry((*name).to_owned()).or_default() += 1;
        }
        Some(if left == 1 { "; further such refusals in this hour are left out" } else { "" })
    }
}

fn cut(text: &str) -> &str {
    &text[..text.floor_char_boundary(MAX_AUDITED_FIELD_BYTES)]
}

/// Follows one request. It also writes a line if the browser hangs up during an action.
pub(crate) struct Recorder {
    site: Arc<Site>,
    action: SharedAction,
    path: String,
    query: Fields,
    client: Option<Client>,
    is_post: bool,
}

impl Recorder {
    pub(crate) fn attach(site: &Arc<Site>, address: &str, request: &mut Request) -> Self {
        let (path, query) = address.split_once('?').unwrap_or((address, ""));
        let action = SharedAction::default();
        request.extensions_mut().insert(action.clone());
        Self {
            site: site.clone(),
            action,
            path: cut(path).trim_start_matches('/').to_owned(),
            query: Fields::parse(query.as_bytes()).unwrap_or_default(),
            client: request.extensions().get().cloned(),
            is_post: request.method() == Method::POST,
        }
    }

    fn is_login(&self) -> bool {
        self.path.split('/').next() == Some("login")
    }

    pub(crate) async fn finish(self, status: StatusCode, error: Option<ErrorCode>) {
        let failure = match error {
            Some(ErrorCode::Timeout) => Some("TIMEOUT, and it may have taken effect".to_owned()),
            Some(code) => Some(code.to_string()),
            None => (status.as_u16() >= 400).then(|| format!("status {}", status.as_u16())),
        };
        let writing = if self.is_login() {
            self.note_login(status)
        } else {
            self.note_action(status.is_redirection(), failure.as_deref())
        };
        if let Some(writing) = writing {
            let _ = tokio::time::timeout(AUDIT_TIMEOUT, writing).await;
        }
    }

    fn note_login(&self, status: StatusCode) -> Option<JoinHandle<()>> {
        // The empty login form has the status 401 too.
        let is_attempt =
            self.is_post || self.path != "login" || !self.query.bytes("code").is_empty();
        let is_refused = matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN);
        let client = self.client.as_ref().filter(|_| is_attempt && is_refused)?;
        let network = format!("logins from {}", client.network());
        let limits =
            [("all logins", MAX_REFUSED_LOGINS), (&network, MAX_REFUSED_LOGINS_PER_NETWORK)];
        let end = lock(&REFUSALS).admit(self.site.member.wall().0, &limits)?;
        Some(self.write(
            String::new(),
            format!("log in on the console from {}{end}", client.peer().ip()),
            false,
        ))
    }

    /// An action ends with a redirect, or has sent a write. Other forms, such as a query, only read.
    fn note_action(&self, is_redirect: bool, failure: Option<&str>) -> Option<JoinHandle<()>> {
        let action = std::mem::take(&mut *lock(&self.action));
        let is_action = is_redirect || action.has_written || failure.is_some();
        if !self.is_post || self.is_login() || !is_action || action.is_question || action.is_audited
        {
            return None;
        }
        let person = action.person?;
        let by = match &person {
            Person::Anonymous => return None,
            Person::Trusted => "(the cluster)".to_owned(),
            Person::Holder(_, token) => token.holder.clone(),
        };
        let mut what = format!("console {}", self.path);
        for (fields, name) in
            [&action.form, &self.query].iter().flat_map(|it| NAMING_FIELDS.map(|name| (it, name)))
        {
            let value = fields.bytes(name);
            if !value.is_empty() {
                what +=
                    &format!(" {name}={}", cut(&format!("{:?}", String::from_utf8_lossy(&value))));
            }
        }
        if let Some(failure) = failure {
            what += &format!(": {failure}");
            // Else a person could use up the limit, and then hide a write by hanging up.
            if !action.has_written {
                let limit = [(person.team().unwrap_or_default(), MAX_REFUSED_ACTIONS)];
                what += lock(&REFUSALS).admit(self.site.member.wall().0, &limit)?;
            }
        }
        Some(self.write(by, what, failure.is_none()))
    }

    fn write(&self, by: String, what: String, is_done: bool) -> JoinHandle<()> {
        let line = (by, what, is_done);
        let life = if is_done { ACTION_LINE_LIFE } else { REFUSAL_LINE_LIFE };
        let writing = self.site.member.audit(vec![line.clone()], life);
        self.site.pool.spawn(async move {
            if let Err(error) = writing.await {
                tracing::warn!(?line, %error, "cannot store this line of the audit");
            }
        })
    }
}

impl Drop for Recorder {
    fn drop(&mut self) {
        self.note_action(false, Some("the browser hung up, and it may have taken effect"));
    }
}

/// The code of the error that a handler has ended with.
pub(crate) fn error_of(response: &Response) -> Option<ErrorCode> {
    response.extensions().get::<ApiError>().map(|error| error.code)
}
