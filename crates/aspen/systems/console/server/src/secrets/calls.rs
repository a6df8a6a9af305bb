//! Calls the secrets system for the console. Its policies authorize each call.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Mutex;

use aspen_api::{ApiError, ErrorCode, Scope, SecretText, invalid};
use aspen_auth::Token;
use aspen_console_ui::{Fields, Form, Page, PageResult, Person, Stop, Visit, done, link};
use aspen_secrets::{Operation, ROOT_TOKEN_FILE, SecretsCall};
use maud::html;
use net_types::lock;
use serde_json::{Value, json};

use crate::limits::MAX_UNLOCKED_SESSIONS;
use crate::values::in_folders;

const OWN_RIGHTS: &str = "sys/capabilities-self";
const USUAL_MOUNT: &str = "secret";

/// A ticket alone opens no secrets. Sessions that have logged in with one keep a token here, by their hash.
static UNLOCKED: Mutex<VecDeque<(blake3::Hash, SecretText)>> = Mutex::new(VecDeque::new());

fn session_of(visit: &Visit) -> Option<blake3::Hash> {
    let session = visit.session.as_ref().filter(|_| matches!(visit.person, Person::Trusted))?;
    Some(blake3::hash(session.as_bytes()))
}

pub(super) async fn ask_for_token() -> PageResult {
    Page::new("Secrets").show(html! { form.card.stack.narrow method="post" action="/secrets/unlock" {
        p { "Secrets need a token, also where nothing else does. The first token is in the file " code { (ROOT_TOKEN_FILE) } ": in the data folder of the first node, or at the path that " code { "aspen dev" } " prints." }
        label { "Token" input type="password" name="token" required autofocus; }
        div { button.primary { "Open the secrets" } }
    } })
}

pub(super) async fn unlock(visit: Visit, form: Form) -> PageResult {
    let session = session_of(&visit).ok_or_else(|| invalid("your session has a token already"))?;
    let token = SecretText::new(form.text("token")?.trim().to_owned());
    call(&visit, &token, Operation::Read, "auth/token/lookup-self", json!({})).await?;
    let mut all = lock(&UNLOCKED);
    all.retain(|(known, _)| *known != session);
    all.push_front((session, token));
    all.truncate(MAX_UNLOCKED_SESSIONS);
    done("/secrets", "")
}

/// The `data` of the answer; `null` if the path has nothing.
async fn call(
    visit: &Visit,
    token: &SecretText,
    operation: Operation,
    path: &str,
    arguments: Value,
) -> Result<Value, ApiError> {
    let token = Some(token.clone());
    let arguments = SecretText::new(arguments.to_string());
    let reply = visit
        .ask(SecretsCall {
            operation,
            path: path.to_owned(),
            token,
            arguments,
            wrap_seconds: None,
            client: None,
        })
        .await?;
    // The secrets system reports its changes and its refusals itself.
    if path != OWN_RIGHTS
        && (reply.status >= 400 || !matches!(operation, Operation::Read | Operation::List))
    {
        visit.mark_audited();
    }
    let body: Value = serde_json::from_str(reply.body.expose()).unwrap_or_default();
    let errors = texts(&body["errors"]).join("; ");
    let (code, message) = match reply.status {
        200..300 => return Ok(body["data"].clone()),
        404 if errors.is_empty() && matches!(operation, Operation::Read | Operation::List) => {
            return Ok(Value::Null);
        }
        404 => (ErrorCode::NotFound, format!("there is nothing at {path}. {errors}")),
        400 if errors.contains("did not match") => return Err(changed()),
        401 | 403 => (ErrorCode::Forbidden, format!("the token does not allow {path}: {errors}")),
        429 | 500.. => (ErrorCode::ServiceUnavailable, errors),
        _ => (ErrorCode::InvalidRequest, errors),
    };
    Err(ApiError::new(code, message))
}

pub(super) fn changed() -> ApiError {
    ApiError::new(
        ErrorCode::Conflict,
        "the secret has a version that this page did not show. Open the secret again",
    )
}

pub(super) fn texts(list: &Value) -> Vec<&str> {
    list.as_array().into_iter().flatten().filter_map(Value::as_str).collect()
}

/// A secret or a folder, for one person.
pub(super) struct Secret<'v> {
    visit: &'v Visit,
    token: SecretText,
    pub(super) mount: String,
    pub(super) path: String,
}

impl<'v> Secret<'v> {
    pub(super) async fn of(visit: &'v Visit, fields: &Fields) -> Result<Self, Stop> {
        let token = match visit.person.token() {
            Some(record) => Token::decode(record.clone()).ok().map(|token| token.to_text()),
            None => session_of(visit)
                .and_then(|own| Some(lock(&UNLOCKED).iter().find(|it| it.0 == own)?.1.clone())),
        };
        let Some(token) = token else {
            return Err(Stop::Response(Box::new(ask_for_token().await?)));
        };
        let mount = fields
            .optional::<String>("mount")?
            .as_deref()
            .unwrap_or(USUAL_MOUNT)
            .trim_matches('/')
            .to_owned();
        // A link must not turn these pages on another engine, or on a path inside a mount.
        if mount != USUAL_MOUNT {
            let found = call(
                visit,
                &token,
                Operation::Read,
                &format!("sys/internal/ui/mounts/{mount}"),
                json!({}),
            )
            .await?;
            if found["path"] != format!("{mount}/") || found["options"]["version"] != "2" {
                return Err(
                    invalid(format!("{mount} is no mount of the engine kv, version 2")).into()
                );
            }
        }
        Ok(Self {
            visit,
            token,
            mount,
            path: fields.text("path")?.trim_start_matches('/').to_owned(),
        })
    }

    fn under(&self, kind: &str) -> String {
        format!("{}/{kind}/{}", self.mount, self.path)
    }

    pub(super) async fn call(
        &self,
        operation: Operation,
        kind: &str,
        arguments: Value,
    ) -> Result<Value, ApiError> {
        self.call_path(operation, &self.under(kind), arguments).await
    }

    /// Calls any path with the person's token.
    pub(super) async fn call_path(
        &self,
        operation: Operation,
        path: &str,
        arguments: Value,
    ) -> Result<Value, ApiError> {
        call(self.visit, &self.token, operation, path, arguments).await
    }

    /// The names in this folder that lead to the person's own prefixes, such as that of `secret-read:shop/`.
    pub(super) fn granted_names(&self) -> BTreeSet<String> {
        let Person::Holder(_, token) = &self.visit.person else { return BTreeSet::new() };
        let rights =
            token.grant.named_rights().filter(|_| self.mount == USUAL_MOUNT).unwrap_or_default();
        let below = rights
            .iter()
            .filter(|it| it.scope == Scope::Secrets)
            .filter_map(|it| it.prefix.strip_prefix(&self.path));
        below.filter_map(|rest| rest.split_inclusive('/').next()).map(str::to_owned).collect()
    }

    /// The secrets among some names of this folder that the person may list, but not open.
    pub(super) async fn closed(&self, names: &[&str]) -> BTreeSet<String> {
        let paths_of = |name: &str| ["data", "metadata"].map(|kind| self.under(kind) + name);
        let secrets: Vec<_> = names.iter().filter(|name| !name.ends_with('/')).collect();
        if secrets.is_empty() {
            return BTreeSet::new();
        }
        let paths: Vec<_> = secrets.iter().flat_map(|name| paths_of(name)).collect();
        let known =
            self.call_path(Operation::Write, OWN_RIGHTS, json!({ "paths": paths })).await.ok();
        let may_read = |path: &String| {
            known
                .as_ref()
                .is_none_or(|all| texts(&all[path]).iter().any(|it| ["read", "root"].contains(it)))
        };
        secrets
            .into_iter()
            .filter(|name| !paths_of(name).iter().any(may_read))
            .map(ToString::to_string)
            .collect()
    }

    pub(super) async fn read(&self, kind: &str, version: Option<u64>) -> Result<Value, ApiError> {
        let arguments = version.map_or(json!({}), |version| json!({ "version": version }));
        let found =
            Some(self.call(Operation::Read, kind, arguments).await?).filter(|it| !it.is_null());
        found.ok_or_else(|| {
            ApiError::new(
                ErrorCode::NotFound,
                format!("there is no secret {}, or this version is deleted", self.path),
            )
        })
    }

    /// Tells whether the policies give a capability, such as `update`, for a kind of path, such as `data`.
    /// A token that may not ask about itself gets all buttons.
    pub(super) async fn rights(&self) -> impl Fn(&str, &str) -> bool {
        let paths = json!({ "paths": (["data", "metadata", "delete", "undelete"].map(|kind| self.under(kind))) });
        let known = call(self.visit, &self.token, Operation::Write, OWN_RIGHTS, paths).await.ok();
        move |wanted, kind| {
            known.as_ref().is_none_or(|all| {
                texts(&all[self.under(kind)]).iter().any(|it| [wanted, "root"].contains(it))
            })
        }
    }

    /// The address of a page for a path of the same mount.
    pub(super) fn link(&self, page: &str, path: impl AsRef<[u8]>) -> String {
        link(
            &format!("/secrets{page}"),
            &[("mount", self.mount.as_bytes()), ("path", path.as_ref())],
        )
    }

    pub(super) fn page(&self) -> Page {
        in_folders("Secrets", self.path.as_bytes(), |folder| self.link("", folder))
    }

    pub(super) fn with_command(&self, page: Page, verb: &str, more: &[&str]) -> Page {
        // The command ignores a leading slash.
        let path = format!("{}{}", if self.path.starts_with('-') { "/" } else { "" }, self.path);
        let mount = ["--mount", &self.mount].into_iter().filter(|_| self.mount != USUAL_MOUNT);
        page.command(
            ["secret", verb, &path]
                .into_iter()
                .filter(|word| !word.is_empty())
                .chain(more.iter().copied())
                .chain(mount),
        )
    }
}
