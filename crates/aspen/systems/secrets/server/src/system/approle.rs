//! The paths below `auth/approle/`: a program logs in with the id of its role and a secret id.
//!
//! A role has the policies of the tokens that it gives out. Secret ids are stored as hashes.

use std::future::ready;

use aspen_secrets::Operation;
use serde_json::json;

use super::role::{ROLE_IDS, ROLES, Role, SECRET_IDS, SecretId, shorter};
use super::{Allowed, System, Task, new_token};
use crate::failure::{invalid, missing, unknown_path, unsupported};
use crate::listing::list;
use crate::networks::Networks;
use crate::random::{Ticket, hash};
use crate::reply::Outcome;
use crate::rows::SealedTxn;
use crate::{Arguments, Failure};

/// Maximum size in bytes of the name or the id of a role.
const MAX_NAME_BYTES: usize = 128;

/// Checks the name of a role.
pub(super) fn role_name(name: &str) -> Result<String, Failure> {
    if name.is_empty() || name.len() > MAX_NAME_BYTES {
        Err(invalid(format!("a role's name has 1 to {MAX_NAME_BYTES} bytes")))
    } else {
        Ok(name.to_owned())
    }
}

/// Reads the networks of a secret id, which must lie within the networks of its role.
fn networks(arguments: Arguments, name: &str, of_role: &Networks) -> Result<Networks, Failure> {
    let networks = Networks::read(arguments, name)?.unwrap_or_default();
    if of_role.cover(&networks) {
        Ok(networks)
    } else {
        Err(invalid(format!("{name} must lie within the networks of the role")))
    }
}

/// Stores a role with the id that a caller chose, and the row that leads from the id to the role.
async fn save(txn: &SealedTxn, name: &String, mut role: Role, id: &str) -> Result<(), Failure> {
    if id.is_empty() || id.len() > MAX_NAME_BYTES {
        return Err(invalid(format!("role_id must have 1 to {MAX_NAME_BYTES} bytes")));
    }
    if txn.get(&ROLE_IDS, &hash(id)).await?.is_some_and(|owner| owner != *name) {
        return Err(invalid("role_id already in use"));
    }
    txn.delete(&ROLE_IDS, &hash(&role.role_id));
    txn.set(&ROLE_IDS, &hash(id), name)?;
    id.clone_into(&mut role.role_id);
    txn.set(&ROLES, name, &role)
}

impl System {
    pub(super) async fn roles(
        &self,
        allowed: &Allowed<'_>,
        path: &[&str],
    ) -> Result<Outcome, Failure> {
        let task = allowed.task;
        match path {
            ["role"] if task.operation == Operation::List => {
                list(&self.rows, &ROLES, String::new(), task.arguments()).await.map(Outcome::Reply)
            }
            ["role", name] => self.role(task, name).await,
            ["role", name, "role-id"] => self.role_id(task, name).await,
            ["role", name, "secret-id"] => match task.operation {
                Operation::List => {
                    let all = ((*name).to_owned(), String::new());
                    list(&self.rows, &SECRET_IDS, all, task.arguments()).await.map(Outcome::Reply)
                }
                Operation::Write => self.new_secret_id(task, name).await,
                _ => Err(unsupported()),
            },
            [
                "role",
                name,
                kind @ ("secret-id" | "secret-id-accessor"),
                verb @ ("lookup" | "destroy"),
            ] => {
                let is_end = *verb == "destroy";
                if task.operation != Operation::Write
                    && !(is_end && task.operation == Operation::Delete)
                {
                    return Err(unsupported());
                }
                let arguments = task.arguments();
                let accessor = match *kind {
                    "secret-id" => {
                        arguments.text("secret_id")?.and_then(|text| Ticket::accessor_of("", text))
                    }
                    _ => arguments.text("secret_id_accessor")?,
                };
                let accessor =
                    accessor.ok_or_else(|| invalid("missing secret_id or secret_id_accessor"))?;
                self.known_secret_id(task, name, accessor, is_end).await
            }
            _ => Err(unknown_path(task.path)),
        }
    }

    async fn role(&self, task: &Task<'_>, name: &str) -> Result<Outcome, Failure> {
        let name = &role_name(name)?;
        match task.operation {
            Operation::Read => return Ok(Outcome::data(self.load_role(name).await?.shown())),
            Operation::Write => {
                let write = |txn: SealedTxn| async move {
                    let mut role = txn.get(&ROLES, name).await?.unwrap_or_else(Role::new);
                    role.update(task.arguments())?;
                    let id = task.arguments().text("role_id")?.filter(|id| !id.is_empty());
                    let id = id.unwrap_or(&role.role_id).to_owned();
                    save(&txn, name, role, &id).await
                };
                self.rows.update(write).await?;
            }
            Operation::Delete => {
                let delete = |txn: SealedTxn| async move {
                    let Some(role) = txn.get(&ROLES, name).await? else { return Ok(false) };
                    txn.delete(&ROLES, name);
                    txn.delete(&ROLE_IDS, &hash(&role.role_id));
                    Ok(true)
                };
                // A role of the same name that is made later must not take over secret ids.
                if self.rows.update(delete).await? {
                    self.rows.clear(SECRET_IDS.scan().under(name)).await?;
                }
            }
            Operation::Patch | Operation::List => return Err(unsupported()),
        }
        Ok(Outcome::DONE)
    }

    async fn load_role(&self, name: &str) -> Result<Role, Failure> {
        self.rows.get(&ROLES, &name.to_owned()).await?.ok_or_else(missing)
    }

    async fn role_id(&self, task: &Task<'_>, name: &str) -> Result<Outcome, Failure> {
        let name = &name.to_owned();
        let write = |txn: SealedTxn| async move {
            let role = txn.get(&ROLES, name).await?.ok_or_else(missing)?;
            save(&txn, name, role, task.arguments().text("role_id")?.unwrap_or_default()).await
        };
        match task.operation {
            Operation::Read => {
                Ok(Outcome::data(json!({ "role_id": self.load_role(name).await?.role_id })))
            }
            Operation::Write => self.rows.update(write).await.map(|()| Outcome::DONE),
            _ => Err(unsupported()),
        }
    }

    async fn new_secret_id(&self, task: &Task<'_>, name: &str) -> Result<Outcome, Failure> {
        let role = self.load_role(name).await?;
        let arguments = task.arguments();
        let ticket = Ticket::new("");
        let ttl = shorter(arguments.seconds("ttl")?.unwrap_or(0), role.secret_id_ttl);
        let uses = shorter(arguments.number("num_uses")?.unwrap_or(0), role.secret_id_num_uses);
        let mut secret = SecretId::new(&ticket.text, ttl, task.lineage()?, task.now_ms);
        (secret.uses, secret.meta) = (uses, new_token::meta(arguments)?);
        secret.networks = networks(arguments, "cidr_list", &role.secret_id_bound_cidrs)?;
        secret.token_networks =
            networks(arguments, "token_bound_cidrs", &role.tokens.token_bound_cidrs)?;
        let key = (name.to_owned(), ticket.accessor.clone());
        let insert = |txn: SealedTxn| {
            txn.expect_absent(&SECRET_IDS, &key);
            ready(secret.save(&txn, &key, task.now_ms))
        };
        self.rows.update(insert).await?;
        Ok(Outcome::data(json!({
            "secret_id": *ticket.text,
            "secret_id_accessor": ticket.accessor,
            "secret_id_num_uses": uses,
            "secret_id_ttl": ttl,
        })))
    }

    async fn known_secret_id(
        &self,
        task: &Task<'_>,
        name: &str,
        accessor: &str,
        is_end: bool,
    ) -> Result<Outcome, Failure> {
        let key = (name.to_owned(), accessor.to_owned());
        let known = self.rows.get(&SECRET_IDS, &key).await?;
        if !is_end {
            let known = known.filter(|known| known.is_alive(task.now_ms)).ok_or_else(missing)?;
            return Ok(Outcome::data(known.shown(accessor)));
        }
        match known {
            Some(_) => self.rows.delete(&SECRET_IDS, &key).await?,
            // It is no error if the secret id is gone already. A misspelled role is one.
            None => drop(self.load_role(name).await?),
        }
        Ok(Outcome::DONE)
    }
}
