//! Pijul's HTTP remote: `/pijul/TEAM/NAME` for the channel `main`, and `/pijul/TEAM/NAME/CHANNEL` for others.
//! The client appends `/.pijul`, and its query says what it wants.
//!
//! An upload does not name its channel, even with `--to-channel`. So the address must, and the reads before a
//! push fail if they ask for another channel.
//!
//! Invariant: rights are checked before a body is read, and before `pijul` starts.

use std::str::FromStr;
use std::sync::Arc;

use aspen_api::team::{TeamName, scope};
use aspen_api::{ApiError, ErrorCode};
use aspen_forge::{Branch, InvalidName, PijulHash, RepoName, Role};
use aspen_listener::{Access, Web};
use axum::Router;
use axum::body::Body;
use axum::extract::{Path, RawQuery, State};
use axum::http::header;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use net_listener::Client;
use tokio::time::Instant;

use super::{Channel, password};
use crate::limits::{FORGE_RETRY_TIME, MAX_PIJUL_CHANGE_BYTES};
use crate::rows::{self, PIJUL_CHANGES};
use crate::{ApiResult, Forge, PasswordRefusal, Person, invalid, not_found, to_the_end, too_large};

/// An id that no channel has. A client knows no states for it, so it asks for the list of changes next.
const NO_ID: &str = "AAAAAAAAAAAAAAAAAAAAAAAAAA";

type Named = Path<(String, String, String)>;

pub(crate) fn page(forge: Arc<Forge>) -> Web {
    let routes = Router::new()
        .route("/{team}/{name}", get(crate::http::browse))
        .route("/{team}/{name}/{*rest}", get(read).post(push))
        .fallback(async || PasswordRefusal(no_such_address()));
    Web::new("/pijul", routes.with_state(forge)).open_to(Access::Everyone)
}

fn no_such_address() -> ApiError {
    not_found("Pijul repositories are at /pijul/TEAM/NAME, and only pijul can clone them")
}

fn parse<T: FromStr<Err = InvalidName>>(text: &str) -> ApiResult<T> {
    text.parse().map_err(|error: InvalidName| invalid(error.to_string()))
}

fn position(text: &str) -> ApiResult<u64> {
    text.parse().map_err(|_| invalid("a position in a channel must be a number"))
}

struct Query(Vec<(String, String)>);

impl Query {
    fn new(RawQuery(text): RawQuery) -> Self {
        Self(form_urlencoded::parse(text.unwrap_or_default().as_bytes()).into_owned().collect())
    }

    fn all(&self, wanted: &'static str) -> impl Iterator<Item = &str> {
        self.0.iter().filter(move |(name, _)| name == wanted).map(|(_, value)| value.as_str())
    }

    fn get(&self, wanted: &'static str) -> Option<&str> {
        self.all(wanted).next()
    }

    /// The paths of a partial clone, as a session takes them.
    fn paths(&self) -> ApiResult<String> {
        let is_special = |one: char| one.is_control() || "\"\\".contains(one);
        let quote = |path: &str| {
            if path.contains(is_special) {
                Err(invalid("--path takes no quotes, backslashes or control characters"))
            } else {
                Ok(format!(" \"{path}\""))
            }
        };
        self.all("path").map(quote).collect()
    }
}

/// The repository of a request and its caller, who has a role there.
async fn admit(
    forge: &Forge,
    path: &Named,
    request: &Parts,
    role: Role,
) -> ApiResult<(RepoName, Person)> {
    let Path((team, name, _)) = path;
    let repo: RepoName = parse(&format!("{team}/{name}"))?;
    let person = forge.pijul_visitor(&request.headers, &repo).await?;
    if matches!(person, Person::Visitor) && role == Role::Write {
        return Err(password::missing(&repo));
    }
    // The listener recognizes only tokens.
    if let (Person::Holder(..), Some(client)) = (&person, request.extensions.get::<Client>()) {
        client.prove();
    }
    person.ensure(role, &repo)?;
    Ok((repo, person))
}

/// The channel that the rest of an address names.
async fn channel(
    forge: Arc<Forge>,
    repo: RepoName,
    rest: &str,
    query: &Query,
) -> ApiResult<Channel> {
    let name: Branch = match rest.trim_start_matches('/') {
        ".pijul" => parse("main")?,
        rest => parse(rest.strip_suffix("/.pijul").ok_or_else(no_such_address)?)?,
    };
    let (row, _) = forge.row(&repo, Instant::now() + FORGE_RETRY_TIME).await?;
    row.ensure_pijul()?;
    forge.program.pijul().await?;
    let mut asked = query.all("channel").chain(query.all("to_channel"));
    if let Some(other) = asked.find(|asked| *asked != name.as_str()) {
        let other: Branch = parse(other)?;
        return Err(invalid(format!(
            "this address is for the channel {name}, and pijul asks for {other}. Use the address \
             /pijul/{repo}/{other}, or name {name} with --channel, --from-channel or --to-channel"
        )));
    }
    Ok(Channel { forge, repo: row.repo, name })
}

async fn read(
    State(forge): State<Arc<Forge>>,
    path: Named,
    query: RawQuery,
    request: Parts,
) -> Result<Response, PasswordRefusal> {
    let (repo, person) = admit(&forge, &path, &request, Role::Read).await?;
    let query = Query::new(query);
    let answered = match channel(forge, repo, &path.2, &query).await {
        Ok(channel) => answer(channel, &person, &query).await,
        Err(error) => Err(error),
    };
    let response = answered.or_else(|error| explain(error, &query))?;
    Ok(([(header::CACHE_CONTROL, "no-cache")], response).into_response())
}

/// Pijul prints only the status of a failed read. Where that says too little, the reason goes into the list of
/// changes: Pijul prints a line that starts with `error:`, and fails at a line that it cannot parse.
fn explain(error: ApiError, query: &Query) -> ApiResult<Response> {
    let is_unclear = matches!(error.code, ErrorCode::InvalidRequest | ErrorCode::FeatureDisabled);
    if is_unclear && query.get("id").is_some() {
        Ok(NO_ID.into_response())
    } else if is_unclear && query.get("changelist").is_some() {
        Ok(format!("error: {}\nrefused\n", error.message).into_response())
    } else {
        Err(error)
    }
}

async fn answer(channel: Channel, person: &Person, query: &Query) -> ApiResult<Response> {
    let (verb, arguments, if_missing) = if let Some(from) = query.get("changelist") {
        let note =
            format!("error: the channel {} is new, and has no changes yet\n\n", channel.name);
        ("changelist", format!("{}{}", position(from)?, query.paths()?), note)
    } else if let Some(at) = query.get("state") {
        let at = if at.is_empty() { String::new() } else { position(at)?.to_string() };
        ("state", at, "-\n".to_owned())
    } else if let Some(change) = query.get("change") {
        return download(&channel, person, parse(change)?).await;
    } else if query.get("id").is_some() {
        return Ok(channel.id().into_response());
    } else if query.get("identities").is_some() {
        // Pushes over HTTP bring no identities.
        return Ok(r#"{"id":[],"rev":0}"#.into_response());
    } else {
        return Err(ApiError::new(
            ErrorCode::Unsupported,
            "only clone, pull and push are supported",
        ));
    };
    let permit = channel.forge.program.fetch_permit(person.quota_name()).await?;
    let answer = to_the_end(async move {
        let _permit = permit;
        channel.ask(verb, &arguments).await
    });
    Ok(answer.await?.unwrap_or(if_missing.into()).into_response())
}

async fn download(channel: &Channel, person: &Person, change: PijulHash) -> ApiResult<Response> {
    let keys = [(channel.repo.content_id, change)];
    let mut found = rows::values(&channel.forge.site.store, (&PIJUL_CHANGES, &keys), None).await?;
    let data =
        found.pop().flatten().ok_or_else(|| not_found("the repository has no such change"))?;
    channel.forge.send_blob(data, person).await
}

fn checked_size(bytes: u64) -> ApiResult<u64> {
    if bytes <= MAX_PIJUL_CHANGE_BYTES {
        Ok(bytes)
    } else {
        Err(too_large(format!(
            "a change has at most {} MiB; record several smaller ones",
            MAX_PIJUL_CHANGE_BYTES >> 20
        )))
    }
}

/// Takes one change. Once it has arrived, it is decided even if the client leaves.
async fn push(
    State(forge): State<Arc<Forge>>,
    path: Named,
    query: RawQuery,
    request: Parts,
    body: Body,
) -> Result<(), PasswordRefusal> {
    let (repo, person) = admit(&forge, &path, &request, Role::Write).await?;
    let query = Query::new(query);
    let channel = channel(forge.clone(), repo, &path.2, &query).await?;
    let change = query.get("apply").ok_or_else(|| invalid("only changes can be pushed"))?;
    let change: PijulHash = parse(change)?;
    let permit = forge.program.push_permit(person.quota_name()).await?;
    let (data, hold) = forge.receive_blob(body, &person, checked_size, None).await?;
    let decided = to_the_end(async move {
        let _permit = permit;
        let team = person.team().map(TeamName::new);
        let applied = scope(team, Box::pin(channel.apply(&change, data, person.holder()?))).await;
        // After a timeout the row may still be written, so the blob stays until its hold expires.
        if !applied.as_ref().is_err_and(|error| error.code == ErrorCode::Timeout) {
            hold.end().await;
        }
        applied
    });
    Ok(decided.await?)
}
