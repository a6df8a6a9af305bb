//! Converts HTTP requests to calls of the secrets system, and replies to HTTP responses.

use aspen_api::service::Services;
use aspen_api::{ApiError, ErrorCode, SecretText};
use aspen_secrets::{CheckToken, Operation, SecretsCall, SecretsReply};
use aspen_secrets_server::parse_seconds;
use axum::Router;
use axum::body::Body;
use axum::extract::{FromRequestParts, Path, RawQuery, State};
use axum::http::header::{AUTHORIZATION, CACHE_CONTROL, CONTENT_TYPE};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use bytes::Bytes;
use data_encoding::BASE64;
use net_listener::{BodyPermit, Client, has_large_body};
use serde_json::{Map, Value, json};

/// Maximum number of arguments in a query.
const MAX_QUERY_ARGUMENTS: usize = 1_000;

/// The routes below `/v1`.
pub(crate) fn routes() -> Router<Services> {
    Router::new().route("/{*path}", any(answer))
}

/// A request that is no call.
struct Invalid(StatusCode, &'static str);

/// A client whose body may be read.
struct Admitted {
    client: Client,
    _permit: BodyPermit,
}

impl FromRequestParts<Services> for Admitted {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, services: &Services) -> Result<Self, Response> {
        let unknown = || error(StatusCode::INTERNAL_SERVER_ERROR, "the request has no client");
        let client = parts.extensions.get::<Client>().cloned().ok_or_else(unknown)?;
        // Unauthenticated clients have little memory, so a token counts before a large body is read.
        if !client.is_known()
            && has_large_body(&parts.headers)
            && let Ok(Some(token)) = token(&parts.headers)
            && services.call(None, CheckToken { token }).await.is_ok()
        {
            client.prove();
        }
        match client.admit_body(&parts.headers) {
            Ok(_permit) => Ok(Self { client, _permit }),
            Err(full) => Err(error(StatusCode::SERVICE_UNAVAILABLE, &full.to_string())),
        }
    }
}

async fn answer(
    State(services): State<Services>,
    Admitted { client, _permit }: Admitted,
    Path(path): Path<String>,
    RawQuery(query): RawQuery,
    method: Method,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let call = match call(path, query.as_deref().unwrap_or_default(), &method, &headers, &body) {
        Ok(call) => SecretsCall { client: Some(client.peer().to_string()), ..call },
        Err(Invalid(status, text)) => return error(status, text),
    };
    match services.call(None, call).await {
        Ok(reply) => {
            if reply.is_authenticated {
                client.prove();
            }
            respond(reply)
        }
        Err(failure) => error(status(&failure), &failure.message),
    }
}

fn call(
    path: String,
    query: &str,
    method: &Method,
    headers: &HeaderMap,
    body: &Bytes,
) -> Result<SecretsCall, Invalid> {
    let mut query = arguments(query)?;
    check_headers(headers)?;
    let is_list = is_list(query.remove("list"))?;
    let operation = match method.as_str() {
        "GET" if is_list => Operation::List,
        "GET" | "HEAD" => Operation::Read,
        "LIST" => Operation::List,
        "POST" | "PUT" => Operation::Write,
        "PATCH" => Operation::Patch,
        "DELETE" => Operation::Delete,
        _ => return Err(Invalid(StatusCode::METHOD_NOT_ALLOWED, "unsupported method")),
    };
    let arguments = match operation {
        Operation::Write | Operation::Patch if !query.is_empty() => {
            let text = "a write takes its arguments in the body, and not in the query";
            return Err(Invalid(StatusCode::BAD_REQUEST, text));
        }
        Operation::Write | Operation::Patch => {
            let text = str::from_utf8(body);
            text.map_err(|_| Invalid(StatusCode::BAD_REQUEST, "the body is no text"))?.to_owned()
        }
        Operation::Read | Operation::List | Operation::Delete => Value::Object(query).to_string(),
    };
    Ok(SecretsCall {
        operation,
        path,
        token: token(headers)?,
        arguments: SecretText::new(arguments),
        wrap_seconds: wrap_seconds(headers)?,
        client: None,
    })
}

/// Reads the argument `list`. Python writes `True`.
fn is_list(value: Option<Value>) -> Result<bool, Invalid> {
    let Some(value) = value else { return Ok(false) };
    match value.as_str().map(str::to_ascii_lowercase).as_deref() {
        Some("true" | "t" | "1") => Ok(true),
        Some("false" | "f" | "0" | "") => Ok(false),
        _ => Err(Invalid(StatusCode::BAD_REQUEST, "list must be true or false")),
    }
}

/// Rejects the headers of Vault that ask for something which the node would ignore.
fn check_headers(headers: &HeaderMap) -> Result<(), Invalid> {
    for (name, usual, text) in [
        ("x-vault-namespace", "root", "namespaces are not supported: unset VAULT_NAMESPACE"),
        ("x-vault-wrap-format", "uuid", "X-Vault-Wrap-Format is not supported: remove it"),
    ] {
        let value = header(headers, name)?.unwrap_or_default().trim_matches('/');
        if !value.is_empty() && value != usual {
            return Err(Invalid(StatusCode::BAD_REQUEST, text));
        }
    }
    Ok(())
}

/// The arguments in a query. An argument that occurs several times is a list.
fn arguments(query: &str) -> Result<Map<String, Value>, Invalid> {
    let mut arguments = Map::new();
    for (n, (name, value)) in form_urlencoded::parse(query.as_bytes()).enumerate() {
        if n >= MAX_QUERY_ARGUMENTS {
            return Err(Invalid(StatusCode::BAD_REQUEST, "the query has too many arguments"));
        }
        match arguments.get_mut(&*name) {
            None => {
                arguments.insert(name.into_owned(), json!(value));
            }
            Some(Value::Array(all)) => all.push(json!(value)),
            Some(first) => *first = json!([first.take(), value]),
        }
    }
    Ok(arguments)
}

fn header<'h>(headers: &'h HeaderMap, name: &str) -> Result<Option<&'h str>, Invalid> {
    let text = headers.get(name).map(HeaderValue::to_str).transpose();
    text.map_err(|_| Invalid(StatusCode::BAD_REQUEST, "a header is no text"))
}

fn token(headers: &HeaderMap) -> Result<Option<SecretText>, Invalid> {
    let bearer = || {
        let (scheme, token) = header(headers, AUTHORIZATION.as_str()).ok()??.split_once(' ')?;
        scheme.eq_ignore_ascii_case("bearer").then_some(token.trim())
    };
    let token = header(headers, "x-vault-token")?.or_else(bearer);
    Ok(token.map(|token| SecretText::new(token.to_owned())))
}

fn wrap_seconds(headers: &HeaderMap) -> Result<Option<u64>, Invalid> {
    let Some(text) = header(headers, "x-vault-wrap-ttl")?.filter(|text| !text.is_empty()) else {
        return Ok(None);
    };
    let wrong = Invalid(StatusCode::BAD_REQUEST, "X-Vault-Wrap-TTL must be a time such as 60s");
    // Without a time there is nothing to wrap.
    parse_seconds(text).map(|seconds| Some(seconds).filter(|seconds| *seconds > 0)).ok_or(wrong)
}

fn respond(reply: SecretsReply) -> Response {
    let status = u16::try_from(reply.status).ok();
    let status = status.and_then(|status| StatusCode::from_u16(status).ok());
    let status = status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let body = reply.body.expose();
    let body = if reply.is_base64 {
        BASE64.decode(body.as_bytes()).unwrap_or_default().into()
    } else {
        Body::from(body.to_owned())
    };
    let kind = reply.content_type.as_deref().unwrap_or("application/json");
    let kind = HeaderValue::from_str(kind).unwrap_or(HeaderValue::from_static("text/plain"));
    let mut response = (status, [(CACHE_CONTROL, "no-store")], body).into_response();
    match status {
        StatusCode::NO_CONTENT => response.headers_mut().remove(CONTENT_TYPE),
        _ => response.headers_mut().insert(CONTENT_TYPE, kind),
    };
    for header in reply.headers {
        if let (Ok(name), Ok(value)) = (HeaderName::try_from(header.name), header.value.parse()) {
            response.headers_mut().append(name, value);
        }
    }
    response
}

/// The status of a call that the node did not carry out.
fn status(error: &ApiError) -> StatusCode {
    match error.code {
        ErrorCode::InvalidRequest | ErrorCode::TooLarge => StatusCode::BAD_REQUEST,
        ErrorCode::InternalError => StatusCode::INTERNAL_SERVER_ERROR,
        ErrorCode::QuotaExceeded => StatusCode::INSUFFICIENT_STORAGE,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    }
}

fn error(status: StatusCode, text: &str) -> Response {
    let body = json!({ "errors": [text] }).to_string();
    (status, [(CONTENT_TYPE, "application/json")], body).into_response()
}

/// Converts a request to a call, for fuzzing: no input may panic.
pub fn decode_anything(request: &axum::http::Request<Bytes>) {
    let path = request.uri().path().to_owned();
    let query = request.uri().query().unwrap_or_default();
    let _ = call(path, query, request.method(), request.headers(), request.body());
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    fn call_of(method: &str, query: &str, headers: &[(&'static str, &str)]) -> Option<SecretsCall> {
        let method = Method::from_bytes(method.as_bytes()).unwrap();
        let mut all = HeaderMap::new();
        for (name, value) in headers {
            all.insert(*name, value.parse().unwrap());
        }
        call("secret/a".to_owned(), query, &method, &all, &Bytes::from_static(b"{}")).ok()
    }

    #[test]
    fn a_method_is_an_operation() {
        let operation = |method, query| call_of(method, query, &[]).map(|call| call.operation);
        assert_eq!(operation("GET", ""), Some(Operation::Read));
        assert_eq!(operation("GET", "list=true"), Some(Operation::List));
        assert_eq!(operation("GET", "list=True"), Some(Operation::List));
        assert_eq!(operation("GET", "list=false"), Some(Operation::Read));
        assert_eq!(operation("LIST", ""), Some(Operation::List));
        assert_eq!(operation("PUT", ""), Some(Operation::Write));
        assert_eq!(operation("DELETE", ""), Some(Operation::Delete));
        assert_eq!(operation("BREW", ""), None);
        let call = call_of("GET", "version=2&a=1&a=2", &[]).unwrap();
        assert_eq!(call.arguments.expose(), r#"{"a":["1","2"],"version":"2"}"#);
    }

    #[test]
    fn what_the_node_would_ignore_is_rejected() {
        assert!(
            call_of("GET", "list=maybe", &[]).is_none() && call_of("PUT", "ttl=1h", &[]).is_none()
        );
        let is_served = |name| call_of("GET", "", &[("x-vault-namespace", name)]).is_some();
        assert_eq!(["", "root/", "team"].map(is_served), [true, true, false]);
    }

    #[test]
    fn headers_have_the_token_and_the_time_of_a_wrapped_answer() {
        let token =
            |headers| call_of("GET", "", headers).unwrap().token.map(|t| t.expose().to_owned());
        assert_eq!(token(&[("x-vault-token", "a")]), Some("a".to_owned()));
        assert_eq!(token(&[("authorization", "Bearer b")]), Some("b".to_owned()));
        assert_eq!((token(&[("authorization", "Basic b")]), token(&[])), (None, None));
        let seconds =
            |text| call_of("GET", "", &[("x-vault-wrap-ttl", text)]).map(|c| c.wrap_seconds);
        assert_eq!((seconds("1h30m"), seconds("60")), (Some(Some(5_400)), Some(Some(60))));
        assert_eq!((seconds("0"), seconds("soon")), (Some(None), None));
        assert_eq!(seconds("500ms"), Some(Some(1)));
    }
}
