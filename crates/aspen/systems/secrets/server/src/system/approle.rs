//! The paths of AppRole: a program logs in with the id of its role and a secret id.
//!
//! A role has the policies of the tokens that it gives out. Secret ids are stored as hashes.

use aspen_secrets::Operation;
use serde_json::json;
use zeroize::Zeroizing;

use super::login::{Login, Method, User};
use super::role::{ROLE_IDS, ROLES, Role, SECRET_IDS, SecretId, shorter};
use super::{System, Task, new_token};
use crate::failure::{invalid, missing, unknown_path, unsupported};
use crate::listing::list;
use crate::networks::Networks;
use crate::random::{hash, uuid};
use crate::reply::Outcome;
use crate::rows::{Name, SealedTxn};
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
async fn save(txn: &SealedTxn, key: &Name, mut role: Role, id: &str) -> Result<(), Failure> {
    let (mount, name) = key;
    let by_id = |id: &str| (mount.clone(), hash(id));
    if id.is_empty() || id.len() > MAX_NAME_BYTES {
        return Err(invalid(format!("role_id must have 1 to {MAX_NAME_BYTES} bytes")));
    }
    if txn.get(&ROLE_IDS, &by_id(id)).await?.is_some_and(|owner| owner != *name) {
        return Err(invalid("role_id already in use"));
    }
    txn.delete(&ROLE_IDS, &by_id(&role.role_id));
    txn.set(&ROLE_IDS, &by_id(id), name)?;
    id.clone_into(&mut role.role_id);
    txn.set(&ROLES, key, &role)
}

/// The key of a secret id of a role.
fn secret_key((mount, role): &Name, accessor: &str) -> Name {
    (mount.clone(), format!("{role}/{accessor}"))
}

fn refused() -> Failure {
    invalid("invalid role or secret ID")
}

impl System {
    pub(super) async fn approle(
        &self,
        task: &Task<'_>,
        method: Method<'_>,
        path: &[&str],
    ) -> Result<Outcome, Failure> {
        let arguments = task.arguments();
        let (key, rest) = match path {
            ["role"] if task.operation == Operation::List => {
                return list(&self.rows, &ROLES, method.key(""), arguments)
                    .await
                    .map(Outcome::Reply);
            }
            ["role", name, rest @ ..] => (method.key(&role_name(name)?), rest),
            _ => return Err(unknown_path(task.path)),
        };
        match (rest, task.operation) {
            ([], _) => self.role(task, &key).await,
            (["role-id"], _) => self.role_id(task, &key).await,
            (["secret-id"], Operation::List) => {
                list(&self.rows, &SECRET_IDS, key, arguments).await.map(Outcome::Reply)
            }
            (["secret-id"], Operation::Write) => {
                self.new_secret_id(task, &key, &Zeroizing::new(uuid())).await
            }
            (["custom-secret-id"], Operation::Write) => {
                self.new_secret_id(task, &key, task.required("secret_id")?).await
            }
            ([kind @ ("secret-id" | "secret-id-accessor"), verb], _) => {
                let role = self.load_role(&key).await?;
                let accessor = match *kind {
                    "secret-id" => role.accessor_of(task.required("secret_id")?),
                    _ => task.required("secret_id_accessor")?.to_owned(),
                };
                self.known_secret_id(task, &key, &accessor, verb).await
            }
            (["secret-id" | "custom-secret-id"], _) => Err(unsupported()),
            _ => Err(unknown_path(task.path)),
        }
    }

    async fn role(&self, task: &Task<'_>, key: &Name) -> Result<Outcome, Failure> {
        match task.operation {
            Operation::Read => return Ok(Outcome::data(self.load_role(key).await?.shown())),
            Operation::Write => {
                let write = |txn: SealedTxn| async move {
                    let mut role = txn.get(&ROLES, key).await?.unwrap_or_else(Role::new);
                    role.update(task.arguments())?;
                    let id = task.arguments().text("role_id")?.filter(|id| !id.is_empty());
                    let id = id.unwrap_or(&role.role_id).to_owned();
                    save(&txn, key, role, &id).await
                };
                self.rows.update(write).await?;
            }
            Operation::Delete => {
                let delete = |txn: SealedTxn| async move {
                    let Some(role) = txn.get(&ROLES, key).await? else { return Ok(false) };
                    txn.delete(&ROLES, key);
                    txn.delete(&ROLE_IDS, &(key.0.clone(), hash(&role.role_id)));
                    Ok(true)
                };
                if self.rows.update(delete).await? {
                    self.rows.clear(SECRET_IDS.scan().starting_like(&secret_key(key, ""))).await?;
                }
            }
            Operation::Patch | Operation::List => return Err(unsupported()),
        }
        Ok(Outcome::DONE)
    }

    async fn load_role(&self, key: &Name) -> Result<Role, Failure> {
        self.rows.get(&ROLES, key).await?.ok_or_else(missing)
    }

    async fn role_id(&self, task: &Task<'_>, key: &Name) -> Result<Outcome, Failure> {
        let write = |txn: SealedTxn| async move {
            let role = txn.get(&ROLES, key).await?.ok_or_else(missing)?;
            save(&txn, key, role, task.arguments().text("role_id")?.unwrap_or_default()).await
        };
        match task.operation {
            Operation::Read => {
                Ok(Outcome::data(json!({ "role_id": self.load_role(key).await?.role_id })))
            }
            Operation::Write => self.rows.update(write).await.map(|()| Outcome::DONE),
            _ => Err(unsupported()),
        }
    }

    async fn new_secret_id(
        &self,
        task: &Task<'_>,
        role_key: &Name,
        text: &str,
    ) -> Result<Outcome, Failure> {
        let role = self.load_role(role_key).await?;
        let arguments = task.arguments();
        let ttl = shorter(arguments.seconds("ttl")?.unwrap_or(0), role.secret_id_ttl);
        let uses = shorter(arguments.number("num_uses")?.unwrap_or(0), role.secret_id_num_uses);
        let mut secret = SecretId::new(text, ttl, task.lineage()?, task.now_ms);
        (secret.uses, secret.meta) = (uses, new_token::meta(arguments)?);
        secret.networks = networks(arguments, "cidr_list", &role.secret_id_bound_cidrs)?;
        secret.token_networks =
            networks(arguments, "token_bound_cidrs", &role.tokens.token_bound_cidrs)?;
        let accessor = role.accessor_of(text);
        let key = &secret_key(role_key, &accessor);
        let secret = &secret;
        let insert = |txn: SealedTxn| async move {
            if txn.get(&SECRET_IDS, key).await?.is_some_and(|old| old.is_alive(task.now_ms)) {
                return Err(invalid("the secret ID is already registered"));
            }
            secret.save(&txn, key, task.now_ms)
        };
        self.rows.update(insert).await?;
        Ok(Outcome::data(json!({
            "secret_id": text,
            "secret_id_accessor": accessor,
            "secret_id_num_uses": uses,
            "secret_id_ttl": ttl,
        })))
    }

    async fn known_secret_id(
        &self,
        task: &Task<'_>,
        role_key: &Name,
        accessor: &str,
        verb: &str,
    ) -> Result<Outcome, Failure> {
        let key = secret_key(role_key, accessor);
        match (verb, task.operation) {
            ("lookup", Operation::Write) => {
                // By these words Terraform knows that a secret id is gone.
                let gone = || Failure { text: "failed to find accessor entry".into(), ..missing() };
                let known = self.rows.get(&SECRET_IDS, &key).await?;
                let known = known.filter(|known| known.is_alive(task.now_ms)).ok_or_else(gone)?;
                Ok(Outcome::data(known.shown(accessor)))
            }
            ("destroy", Operation::Write | Operation::Delete) => {
                self.rows.delete(&SECRET_IDS, &key).await.map(|()| Outcome::DONE)
            }
            ("lookup" | "destroy", _) => Err(unsupported()),
            _ => Err(unknown_path(task.path)),
        }
    }

    /// Checks the id of a role and a secret id.
    pub(super) async fn approle_login(
        &self,
        task: &Task<'_>,
        method: Method<'_>,
    ) -> Result<Login, Failure> {
        let by_id = method.key(&hash(task.required("role_id")?));
        let text = task.required("secret_id")?;
        let name = self.rows.get(&ROLE_IDS, &by_id).await?.ok_or_else(refused)?;
        task.trail().name_role(&name);
        let role = self.rows.get(&ROLES, &method.key(&name)).await?.ok_or_else(refused)?;
        let key = secret_key(&method.key(&name), &role.accessor_of(text));
        let secret = self.rows.get(&SECRET_IDS, &key).await?;
        let secret = secret.filter(|secret| secret.is_valid(text, self.latest_ms(task.now_ms)));
        let secret = secret.ok_or_else(refused)?;
        if self.rows.has_ended(&secret.lineage).await? {
            return Err(refused());
        }
        self.sponsor(task, &secret.lineage);
        // Before the use is counted, so that a thief elsewhere cannot use the secret id up.
        let address = task.trail().address;
        if !role.secret_id_bound_cidrs.allow(address) || !secret.networks.allow(address) {
            return Err(invalid(
                "source address unauthorized by CIDR restrictions on the role or the secret ID",
            ));
        }
        // The role may have become stricter since the secret id was created.
        let mut tokens = role.tokens;
        if !tokens.token_bound_cidrs.cover(&secret.token_networks) {
            return Err(invalid(
                "the secret ID has token_bound_cidrs that its role does not allow",
            ));
        }
        if secret.uses > 0 {
            self.count_login(&key, task.now_ms).await?;
        }
        let SecretId { mut meta, token_networks, lineage, .. } = secret;
        if !token_networks.is_empty() {
            tokens.token_bound_cidrs = token_networks;
        }
        meta.insert("role_name".to_owned(), name.clone());
        let user = User { alias: role.role_id, display_name: String::new(), meta };
        Ok(Login { role: name, tokens, user, lineage })
    }

    /// Counts a use of a secret id. The last use deletes it.
    async fn count_login(&self, key: &Name, now_ms: u64) -> Result<(), Failure> {
        let count = |txn: SealedTxn| async move {
            let mut secret = txn.get(&SECRET_IDS, key).await?.ok_or_else(refused)?;
            secret.uses = secret.uses.saturating_sub(1);
            match secret.uses {
                0 => txn.delete(&SECRET_IDS, key),
                _ => secret.save(&txn, key, now_ms)?,
            }
            Ok(())
        };
        self.rows.update(count).await
    }
}
