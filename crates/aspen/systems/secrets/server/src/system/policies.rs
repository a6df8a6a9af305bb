//! The paths for policies, and for what a token is allowed.

use aspen_api::NamedRight;
use aspen_auth::rights::Rights;
use aspen_auth::{Capability, Grant};
use aspen_secrets::Operation;
use serde_json::{Map, Value, json};

use super::{Allowed, System};
use crate::Failure;
use crate::failure::{invalid, missing, unknown_path, unsupported};
use crate::identity::TokenSelector;
use crate::policy::{self, Acl, Alias};
use crate::reply::Outcome;
use crate::state::set_policy;
use crate::token::ROOT;

/// Maximum size in bytes of the name of a policy.
const MAX_NAME_BYTES: usize = aspen_auth::limits::MAX_POLICY_NAME_BYTES;

impl System {
    pub(super) async fn policies(
        &self,
        allowed: &Allowed<'_>,
        path: &[&str],
    ) -> Result<Outcome, Failure> {
        let task = allowed.task;
        match (path, task.operation) {
            (["policy"], Operation::Read | Operation::List)
            | (["policies", "acl"], Operation::Read | Operation::List) => {
                let mut names: Vec<_> =
                    allowed.view.policies.texts.keys().map(String::as_str).collect();
                names.push(ROOT);
                names.sort_unstable();
                Ok(Outcome::data(json!({ "keys": names, "policies": names })))
            }
            (["policy", name] | ["policies", "acl", name], _) => {
                self.policy(allowed, name, path[0] == "policy").await
            }
            (["capabilities-self"], Operation::Write) => {
                allowed.accept_own_token();
                capabilities(
                    allowed,
                    &allowed.who.policies,
                    &allowed.who.granted,
                    allowed.who.alias(),
                )
            }
            (["capabilities"], Operation::Write) => {
                // `aspen can-i` asks about a name, whose token it lacks.
                if let Some(texts) = task.arguments().list("aspen_capabilities")? {
                    let all: Result<Vec<Capability>, _> =
                        texts.iter().map(|text| text.parse()).collect();
                    let grant =
                        Grant::of(Rights::of(all.map_err(|error| invalid(error.to_string()))?));
                    let (policies, granted) = crate::identity::rights_of(&grant);
                    return capabilities(allowed, &policies, &granted, None);
                }
                let text =
                    task.arguments().text("token")?.ok_or_else(|| invalid("missing token"))?;
                let known =
                    self.live(&self.rows.begin(), TokenSelector::Text(text), task.now_ms).await?;
                let token = known.ok_or_else(|| invalid("invalid token"))?.token;
                capabilities(allowed, &token.policies, &[], token.alias.as_ref())
            }
            _ => Err(unknown_path(task.path)),
        }
    }

    /// One policy. `is_old` is the older path, which names the text `rules`.
    async fn policy(
        &self,
        allowed: &Allowed<'_>,
        name: &str,
        is_old: bool,
    ) -> Result<Outcome, Failure> {
        let task = allowed.task;
        match task.operation {
            Operation::Read => {
                let text = match name {
                    ROOT => "",
                    name => allowed.view.policies.texts.get(name).ok_or_else(missing)?,
                };
                let field = if is_old { "rules" } else { "policy" };
                Ok(Outcome::data(json!({ "name": name, field: text })))
            }
            Operation::Write => {
                let arguments = task.arguments();
                arguments.reject_condition("cas")?;
                let text = arguments.text(arguments.either("policy", "rules")?)?;
                let text =
                    text.ok_or_else(|| invalid("'policy' parameter not supplied or empty"))?;
                // Some clients encode the text.
                let decoded = data_encoding::BASE64.decode(text.as_bytes()).ok();
                let decoded = decoded.and_then(|bytes| String::from_utf8(bytes).ok());
                let text = decoded.as_deref().unwrap_or(text);
                if name.is_empty() || name.len() > MAX_NAME_BYTES {
                    return Err(invalid(format!(
                        "a policy's name has 1 to {MAX_NAME_BYTES} bytes"
                    )));
                }
                policy::parse(text).map_err(invalid)?;
                // `aspen import vault --dry-run` asks whether a policy can move.
                if arguments.flag("dry_run")?.unwrap_or_default() {
                    return Ok(Outcome::DONE);
                }
                set_policy(&self.rows, name, Some(text)).await.map(|()| Outcome::DONE)
            }
            Operation::Delete => set_policy(&self.rows, name, None).await.map(|()| Outcome::DONE),
            Operation::Patch | Operation::List => Err(unsupported()),
        }
    }
}

/// Maximum number of paths that one call asks about. Each is compared with all rules.
const MAX_PATHS: usize = 100;

/// What policies allow with the paths in the arguments.
fn capabilities(
    allowed: &Allowed<'_>,
    policies: &[String],
    granted: &[NamedRight],
    alias: Option<&Alias>,
) -> Result<Outcome, Failure> {
    let arguments = allowed.task.arguments();
    let paths = arguments.list(arguments.either("paths", "path")?)?;
    let paths =
        paths.filter(|paths| !paths.is_empty()).ok_or_else(|| invalid("paths must be supplied"))?;
    if paths.len() > MAX_PATHS {
        return Err(invalid(format!("at most {MAX_PATHS} paths")));
    }
    let acl = Acl::new(&allowed.view.policies.rules, policies, alias).with(granted);
    let is_root = policies.iter().any(|name| name == ROOT);
    let names =
        |path: &str| if is_root { vec![ROOT] } else { acl.rights(&policy::path(path)).names() };
    let mut data: Map<String, Value> =
        paths.iter().map(|path| (path.clone(), json!(names(path)))).collect();
    if let [path] = &paths[..] {
        data.insert("capabilities".to_owned(), json!(names(path)));
    }
    Ok(Outcome::data(Value::Object(data)))
}
