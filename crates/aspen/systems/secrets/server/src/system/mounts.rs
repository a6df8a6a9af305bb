//! The paths for mounts: they are listed, enabled, tuned and disabled.

use aspen_secrets::Operation;
use aspen_table::Only;
use serde_json::{Map, Value, json};

use super::{Allowed, System};
use crate::Failure;
use crate::arguments::Arguments;
use crate::failure::{invalid, unknown_path, unsupported};
use crate::identity::denied;
use crate::mounts::{Mount, Mounts};
use crate::reply::Outcome;
use crate::state::MOUNTS;

/// Maximum size of a description in bytes.
const MAX_DESCRIPTION_BYTES: usize = 1 << 10;

impl System {
    pub(super) async fn mounts(
        &self,
        allowed: &Allowed<'_>,
        path: &[&str],
    ) -> Result<Outcome, Failure> {
        let task = allowed.task;
        match (path, task.operation) {
            (["mounts"], Operation::Read | Operation::List) => {
                Ok(Outcome::data(shown(&allowed.view.mounts)))
            }
            (["mounts", at @ .., "tune"], operation) if !at.is_empty() => {
                self.tune(allowed, &format!("{}/", at.join("/")), operation).await
            }
            (["mounts", at @ ..], Operation::Read) => {
                let mount = allowed.view.mounts.all.get(&format!("{}/", at.join("/")));
                let mount = mount.ok_or_else(|| invalid("No secret engine mount at that path"))?;
                Ok(Outcome::data(mount.shown()))
            }
            (["mounts", at @ ..], Operation::Write) => {
                self.enable(task.arguments(), &format!("{}/", at.join("/"))).await
            }
            (["mounts", at @ ..], Operation::Delete) => {
                self.disable(&format!("{}/", at.join("/"))).await
            }
            (["internal", "ui", "mounts"], Operation::Read) => Ok(Outcome::data(
                json!({ "auth": auth_methods(&allowed.view.mounts), "secret": shown(&allowed.view.mounts) }),
            )),
            (["internal", "ui", "mounts", at @ ..], Operation::Read) => {
                near(allowed, &at.join("/"))
            }
            (["auth"], Operation::Read | Operation::List) => {
                Ok(Outcome::data(auth_methods(&allowed.view.mounts)))
            }
            (["auth", name], Operation::Write) => self.enable_auth(task.arguments(), name).await,
            _ => Err(unknown_path(task.path)),
        }
    }

    async fn enable(&self, arguments: Arguments<'_>, path: &str) -> Result<Outcome, Failure> {
        let mount = wanted(arguments)?;
        let Some(engine) = self.engine(&mount.kind) else {
            return Err(invalid(format!("there is no secrets engine {:?}", mount.kind)));
        };
        if mount.kind != "kv" && !mount.options.is_empty() {
            return Err(invalid(format!("the secrets engine {} has no options", mount.kind)));
        }
        // A script may enable a mount that a new cluster has. That is fine while the mount has no rows.
        let unused = match self.view().await?.mounts.all.get(path) {
            Some(own) if own.kind == mount.kind && own.options == mount.options => {
                let rows = self.rows.of_mount(&own.id);
                rows.is_empty(engine.tables()).await?.then(|| own.id.clone())
            }
            _ => None,
        };
        self.rows
            .edit(&MOUNTS, &Only, |mounts| {
                match mounts.all.get_mut(path) {
                    Some(own) if Some(&own.id) == unused.as_ref() => {
                        own.config.extend(mount.config.clone());
                        if !mount.description.is_empty() {
                            own.description.clone_from(&mount.description);
                        }
                    }
                    _ => {
                        mounts.check_free(path)?;
                        mounts.all.insert(path.to_owned(), mount.clone());
                    }
                }
                Ok(Outcome::DONE)
            })
            .await
    }

    /// AppRole and JWT are there always, so that scripts may enable them.
    async fn enable_auth(&self, arguments: Arguments<'_>, name: &str) -> Result<Outcome, Failure> {
        if arguments.text("type")? != Some(name) || !["approle", "jwt"].contains(&name) {
            return Err(invalid(
                "the only login methods are approle at auth/approle, and jwt at auth/jwt",
            ));
        }
        let Some(description) = description(arguments)?.filter(|text| !text.is_empty()) else {
            return Ok(Outcome::DONE);
        };
        self.rows
            .edit(&MOUNTS, &Only, |mounts| {
                let field = if name == "jwt" {
                    &mut mounts.jwt_description
                } else {
                    &mut mounts.approle_description
                };
                *field = Some(description.clone());
                Ok(Outcome::DONE)
            })
            .await
    }

    async fn disable(&self, path: &str) -> Result<Outcome, Failure> {
        self.rows
            .edit(&MOUNTS, &Only, |mounts| {
                if let Some(mount) = mounts.all.remove(path) {
                    mounts.removed.push(mount.id);
                }
                Ok(())
            })
            .await?;
        self.clear_removed().await?;
        Ok(Outcome::DONE)
    }

    /// Deletes the rows of mounts that were removed.
    pub(crate) async fn clear_removed(&self) -> Result<(), Failure> {
        for id in &self.view().await?.mounts.removed {
            for engine in self.engines.iter() {
                self.rows.of_mount(id).clear_mount(engine.tables()).await?;
            }
            self.rows
                .edit(&MOUNTS, &Only, |mounts| {
                    mounts.removed.retain(|removed| removed != id);
                    Ok(())
                })
                .await?;
        }
        Ok(())
    }

    /// What an operator must know about the mounts.
    pub(crate) async fn warnings(&self, now_ms: u64) -> Result<Vec<String>, Failure> {
        let mut warnings = Vec::new();
        for (path, mount) in &self.view().await?.mounts.all {
            for engine in self.engines.iter().filter(|engine| engine.kind() == mount.kind) {
                let warning = engine.warning(&self.rows.of_mount(&mount.id), now_ms).await?;
                warnings.extend(warning.map(|text| format!("the mount {path} {text}")));
            }
        }
        Ok(warnings)
    }

    async fn tune(
        &self,
        allowed: &Allowed<'_>,
        path: &str,
        operation: Operation,
    ) -> Result<Outcome, Failure> {
        let unknown = || invalid(format!("there is no mount at {path}"));
        let arguments = allowed.task.arguments();
        let mount = allowed.view.mounts.all.get(path).ok_or_else(unknown)?;
        match operation {
            Operation::Read => {
                let mut shown = mount.shown();
                let mut data = shown["config"].take();
                data["description"] = json!(mount.description);
                data["options"] = shown["options"].take();
                Ok(Outcome::data(data))
            }
            Operation::Write => {
                let tuned = wanted_config(arguments)?;
                let options = options(arguments)?;
                let description = description(arguments)?;
                if !options.is_empty() && options != mount.options {
                    let engine = self.engine(&mount.kind).ok_or_else(unknown)?;
                    let rows = self.rows.of_mount(&mount.id);
                    engine.convert(&rows, &options, allowed.task.now_ms).await?;
                }
                self.rows
                    .edit(&MOUNTS, &Only, |mounts| {
                        let found = mounts.all.get_mut(path).filter(|found| found.id == mount.id);
                        let mount = found.ok_or_else(unknown)?;
                        mount.config.extend(tuned.clone());
                        mount.options.extend(options.clone());
                        if let Some(description) = &description {
                            mount.description.clone_from(description);
                        }
                        Ok(Outcome::DONE)
                    })
                    .await
            }
            _ => Err(unsupported()),
        }
    }
}

/// The mount that the arguments describe.
fn wanted(arguments: Arguments<'_>) -> Result<Mount, Failure> {
    let kind = arguments.text("type")?.filter(|kind| !kind.is_empty());
    let kind = kind.ok_or_else(|| invalid("backend type must be specified as a string"))?;
    let mut options = options(arguments)?;
    // The type may name the version of KV.
    let (kind, version) = match kind {
        "kv-v2" => ("kv", Some("2")),
        "kv-v1" | "generic" => ("kv", Some("1")),
        "kv" if !options.contains_key("version") => ("kv", Some("1")),
        other => (other, None),
    };
    if let Some(version) = version
        && options.insert("version".to_owned(), json!(version)).is_some_and(|own| own != version)
    {
        return Err(invalid("type and options name different versions: use the type kv"));
    }
    let mut mount = Mount::new(kind, &description(arguments)?.unwrap_or_default(), options);
    if let Some(config) = arguments.object("config")? {
        mount.config = wanted_config(config)?;
        mount.config.retain(|_, seconds| *seconds != 0);
    }
    Ok(mount)
}

fn description(arguments: Arguments<'_>) -> Result<Option<String>, Failure> {
    match arguments.text("description")? {
        Some(text) if text.len() > MAX_DESCRIPTION_BYTES => {
            Err(invalid(format!("a description has at most {MAX_DESCRIPTION_BYTES} bytes")))
        }
        text => Ok(text.map(str::to_owned)),
    }
}

/// The options of a mount. Only KV has one.
fn options(arguments: Arguments<'_>) -> Result<Map<String, Value>, Failure> {
    let Some(options) = arguments.object("options")? else { return Ok(Map::new()) };
    match options.number("version")? {
        None | Some(0) => Ok(Map::new()),
        Some(version @ 1..=2) => {
            Ok(Map::from_iter([("version".to_owned(), json!(version.to_string()))]))
        }
        Some(_) => Err(invalid("options: version must be 1 or 2")),
    }
}

/// The times of a mount in seconds; 0 is the default. They limit certificates.
fn wanted_config(arguments: Arguments<'_>) -> Result<Map<String, Value>, Failure> {
    // Rows are never cached, and no mount is listed to callers without a token.
    arguments.accept(&["force_no_cache"]);
    arguments.only("listing_visibility", &["hidden"])?;
    let mut config = Map::new();
    for name in ["default_lease_ttl", "max_lease_ttl"] {
        let seconds = match arguments.value(name).and_then(Value::as_str) {
            // Vault's client sends it for a time that stays as it is.
            Some("") => None,
            Some("system") => Some(0),
            _ => arguments.seconds(name)?,
        };
        config.extend(seconds.map(|seconds| (name.to_owned(), json!(seconds))));
    }
    Ok(config)
}

fn shown(mounts: &Mounts) -> Value {
    let mounts = mounts.all.iter().map(|(path, mount)| (path.clone(), mount.shown()));
    let system = json!({ "type": "system", "description": "system endpoints", "options": null, "config": {} });
    Value::Object(mounts.chain([("sys/".to_owned(), system)]).collect())
}

/// The mount to which a path belongs, for clients that must know its version. A caller without rights there
/// learns nothing.
fn near(allowed: &Allowed<'_>, path: &str) -> Result<Outcome, Failure> {
    let (at, mount, _) = allowed.view.mounts.find(path).ok_or_else(denied)?;
    let acl = allowed.who.acl(allowed.view);
    if !allowed.who.is_root() && !acl.reaches(at) {
        return Err(denied());
    }
    let mut shown = mount.shown();
    shown["path"] = json!(at);
    Ok(Outcome::data(shown))
}

/// The ways to log in. They are the same in each cluster.
fn auth_methods(mounts: &Mounts) -> Value {
    let method = |kind: &str, description: &str| {
        json!({
            "accessor": format!("auth_{kind}"),
            "config": { "default_lease_ttl": 0, "max_lease_ttl": 0 },
            "description": description,
            "local": false,
            "options": null,
            "type": kind,
        })
    };
    json!({
        "approle/": method("approle", mounts.approle_description.as_deref().unwrap_or("roles of programs")),
        "jwt/": method("jwt", mounts.jwt_description.as_deref().unwrap_or("tokens of an outside issuer")),
        "token/": method("token", "token based credentials"),
    })
}
