//! The paths for mounts of engines and of login methods: they are listed, enabled, tuned and disabled.

use aspen_secrets::Operation;
use aspen_table::Only;
use serde_json::{Value, json};

use super::mount_settings::{description, options, wanted, wanted_config};
use super::token_settings::too_long;
use super::{Allowed, System, login};
use crate::Failure;
use crate::arguments::Arguments;
use crate::failure::{invalid, unknown_path, unsupported};
use crate::identity::denied;
use crate::limits::MAX_TOKEN_SECONDS;
use crate::mounts::{AUTH, LOGIN_KINDS, Mounts, TOKEN_MOUNT};
use crate::reply::Outcome;
use crate::rows::Tables;
use crate::state::MOUNTS;

impl System {
    pub(super) async fn mounts(
        &self,
        allowed: &Allowed<'_>,
        path: &[&str],
    ) -> Result<Outcome, Failure> {
        let task = allowed.task;
        let mounts = &allowed.view.mounts;
        match (path, task.operation) {
            (["mounts"], Operation::Read | Operation::List) => Ok(Outcome::data(shown(mounts))),
            (["auth"], Operation::Read | Operation::List) => {
                Ok(Outcome::data(auth_methods(mounts)))
            }
            (["internal", "ui", "mounts"], Operation::Read) => {
                Ok(Outcome::data(json!({ "auth": auth_methods(mounts), "secret": shown(mounts) })))
            }
            (["internal", "ui", "mounts", at @ ..], Operation::Read) => {
                near(allowed, &at.join("/"))
            }
            (["mounts", at @ ..] | at @ ["auth", ..], _) => self.mount(allowed, at).await,
            _ => Err(unknown_path(task.path)),
        }
    }

    /// The calls about one mount. The path of a login method starts with `auth`.
    async fn mount(&self, allowed: &Allowed<'_>, parts: &[&str]) -> Result<Outcome, Failure> {
        let task = allowed.task;
        let path = format!("{}/", parts.join("/"));
        if let Some(path) = path.strip_suffix("/tune/") {
            return self.tune(allowed, &format!("{path}/"), task.operation).await;
        }
        let is_auth = task.path.starts_with("sys/auth/");
        match task.operation {
            Operation::Read => {
                // By these words Terraform knows that a mount is gone.
                let kind = if is_auth { "auth engine" } else { "secret engine mount" };
                let mount = allowed.view.mounts.all.get(&path);
                Ok(Outcome::data(
                    mount.ok_or_else(|| invalid(format!("No {kind} at {path}")))?.shown(),
                ))
            }
            // Rights to `sys/mounts` must not let a caller decide who can log in.
            _ if path.starts_with(AUTH) && !is_auth => {
                Err(invalid("enable and disable login methods at sys/auth/PATH"))
            }
            Operation::Write => self.enable(task.arguments(), &path).await,
            Operation::Delete if path == TOKEN_MOUNT => Err(invalid("tokens cannot be disabled")),
            Operation::Delete => self.disable(&path).await,
            Operation::Patch | Operation::List => Err(unsupported()),
        }
    }

    async fn enable(&self, arguments: Arguments<'_>, path: &str) -> Result<Outcome, Failure> {
        let mount = wanted(arguments)?;
        let tables = self.tables_for(path, &mount.kind)?;
        if mount.kind != "kv" && !mount.options.is_empty() {
            return Err(invalid(format!("the type {} has no options", mount.kind)));
        }
        // A script may enable a mount that a new cluster has. That is fine while the mount has no rows.
        let unused = match self.view().await?.mounts.all.get(path) {
            Some(own) if own.kind == mount.kind && own.options == mount.options => {
                let rows = self.rows.of_mount(&own.id);
                rows.is_empty(tables).await?.then(|| own.id.clone())
            }
            _ => None,
        };
        self.rows
            .edit(&MOUNTS, &Only, |mounts| {
                match mounts.all.get_mut(path) {
                    Some(own) if Some(&own.id) == unused.as_ref() => {
                        own.config.extend(mount.config.clone());
                        own.local = mount.local;
                        own.seal_wrap = mount.seal_wrap;
                        // Terraform would see the description of a built-in engine as a change.
                        if !mount.description.is_empty() || !mount.is_login() {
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

    /// The tables of a new mount. Fails unless its type exists, and fits its path.
    fn tables_for(&self, path: &str, kind: &str) -> Result<Tables, Failure> {
        if !path.starts_with(AUTH) {
            let tables = self.engine(kind).map(|engine| engine.tables());
            tables.ok_or_else(|| invalid(format!("there is no secrets engine {kind:?}")))
        } else if LOGIN_KINDS.contains(&kind) {
            Ok(login::TABLES)
        } else {
            let all = LOGIN_KINDS.join(", ");
            Err(invalid(format!("there is no login method {kind:?}: use one of {all}")))
        }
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
            self.rows.of_mount(id).clear_mount(login::TABLES).await?;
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
                for name in ["default_lease_ttl", "max_lease_ttl"] {
                    if mount.is_login() && data[name] == 0 {
                        data[name] = json!(MAX_TOKEN_SECONDS);
                    }
                }
                data["description"] = json!(mount.description);
                data["options"] = shown["options"].take();
                Ok(Outcome::data(data))
            }
            Operation::Write => {
                let tuned = wanted_config(arguments)?;
                if mount.is_login()
                    && tuned.values().any(|it| it.as_u64() > Some(MAX_TOKEN_SECONDS))
                {
                    arguments.warn(too_long());
                }
                let options = options(arguments)?;
                let description = description(arguments)?;
                // KV without options has version 1.
                let stays_plain = mount.kind == "kv"
                    && mount.options.is_empty()
                    && options.values().all(|version| version == "1");
                if !options.is_empty() && options != mount.options && !stays_plain {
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

fn shown(mounts: &Mounts) -> Value {
    let engines = mounts.all.iter().filter(|(_, mount)| !mount.is_login());
    let mounts = engines.map(|(path, mount)| (path.clone(), mount.shown()));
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

/// The login methods, by their paths below `auth/`.
fn auth_methods(mounts: &Mounts) -> Value {
    let all = mounts.all.iter();
    all.filter_map(|(path, mount)| Some((path.strip_prefix(AUTH)?, mount.shown()))).collect()
}
