//! Loads and caches the mounts and policies of the secrets system.
//!
//! Each call reads the rows. Their contents are decoded again only when they have changed.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use aspen_api::{Key, Revision};
use aspen_secrets::DEFAULT_POLICY;
use aspen_table::Only;
use serde::de::DeserializeOwned;

use crate::failure::invalid;
use crate::limits::MAX_POLICIES_BYTES;
use crate::mounts::Mounts;
use crate::policy::{self, Rule};
use crate::rows::{SealedTable, SealedTxn, sealed};
use crate::token::{DEFAULT, ROOT};
use crate::{Failure, Rows};

pub(crate) const MOUNTS: SealedTable<Only, Mounts> =
    sealed("secret_mounts", "__secrets:system/mounts");
pub(crate) const POLICIES: SealedTable<Only, Texts> =
    sealed("secret_policies", "__secrets:system/policies");

/// Where the guides put the credentials of backups, pipelines, the cold tier and Nix's builders.
const CLOSED_FOLDERS: [&str; 4] = ["backup", "ci", "cold", "nix"];
const DEVELOPER_POLICY: &str = r#"# Developers read and write secrets, but destroy no version.
path "secret/data/*" { capabilities = ["create", "read", "update", "patch", "delete"] }
path "secret/delete/*" { capabilities = ["update"] }
path "secret/undelete/*" { capabilities = ["update"] }
path "secret/metadata/*" { capabilities = ["read", "list"] }

# They only see the names of the cluster's own credentials. Unlike "deny", this lets another role add more.
"#;

const VIEWER_POLICY: &str = r#"# Viewers see the names and versions of secrets, but no values.
path "secret/metadata/*" { capabilities = ["read", "list"] }
"#;

/// The texts of the policies by their names.
pub(crate) type Texts = BTreeMap<String, String>;

/// The policies.
#[derive(Debug, Default)]
pub(crate) struct Policies {
    pub(crate) texts: Texts,
    pub(crate) rules: BTreeMap<String, Vec<Rule>>,
}

impl Policies {
    fn new(texts: Texts) -> Self {
        let rules = texts.iter().filter_map(|(name, text)| {
            // A policy that this version cannot read allows nothing.
            Some((name.clone(), policy::parse(text).ok()?))
        });
        Self { rules: rules.collect(), texts }
    }
}

/// The policies of a new cluster.
pub(crate) fn initial_policies() -> Texts {
    let mut developer = DEVELOPER_POLICY.to_owned();
    for folder in CLOSED_FOLDERS {
        for kind in ["data", "delete", "undelete"] {
            developer +=
                &format!("path \"secret/{kind}/{folder}/*\" {{ capabilities = [\"list\"] }}\n");
        }
    }
    // The prefix keeps them apart from the policies that teams bring from Vault.
    let all = [
        (DEFAULT, DEFAULT_POLICY),
        ("aspen-developer", &developer),
        ("aspen-viewer", VIEWER_POLICY),
    ];
    all.map(|(name, text)| (name.to_owned(), text.to_owned())).into()
}

/// Sets a policy, or deletes it.
pub(crate) async fn set_policy(rows: &Rows, name: &str, text: Option<&str>) -> Result<(), Failure> {
    if name == ROOT || (name == DEFAULT && text.is_none()) {
        return Err(invalid(format!("cannot change the policy {name:?}")));
    }
    rows.edit(&POLICIES, &Only, |texts| {
        match text {
            Some(text) => texts.insert(name.to_owned(), text.to_owned()),
            None => texts.remove(name),
        };
        let bytes: usize = texts.iter().map(|(name, text)| name.len() + text.len()).sum();
        if bytes > MAX_POLICIES_BYTES {
            Err(invalid(format!("all policies together have at most {MAX_POLICIES_BYTES} bytes")))
        } else {
            Ok(())
        }
    })
    .await
}

/// What a row had when it was last decoded, and its revision then.
#[derive(Default)]
struct Cache<T>(Mutex<Option<(Revision, Arc<T>)>>);

impl<T: Default> Cache<T> {
    /// The value of a row that `txn` has loaded.
    async fn get<V: DeserializeOwned + Default>(
        &self,
        txn: &SealedTxn,
        table: &SealedTable<Only, V>,
        make: impl FnOnce(V) -> T,
    ) -> Result<Arc<T>, Failure> {
        let Some(revision) = txn.written(table, &Only) else { return Ok(Arc::default()) };
        if let Some((known, value)) = &*net_types::lock(&self.0)
            && *known == revision
        {
            return Ok(value.clone());
        }
        let value = Arc::new(make(txn.get(table, &Only).await?.unwrap_or_default()));
        *net_types::lock(&self.0) = Some((revision, value.clone()));
        Ok(value)
    }
}

/// The cached mounts and policies.
#[derive(Default)]
pub(crate) struct State {
    mounts: Cache<Mounts>,
    policies: Cache<Policies>,
}

/// The state at the time of a call.
pub(crate) struct View {
    pub(crate) mounts: Arc<Mounts>,
    pub(crate) policies: Arc<Policies>,
}

impl State {
    /// Reads the state. The same request loads the row `more` into `txn`.
    pub(crate) async fn view(&self, txn: &SealedTxn, more: Option<Key>) -> Result<View, Failure> {
        let keys = [MOUNTS.key(&Only)?, POLICIES.key(&Only)?];
        txn.load(keys.into_iter().chain(more).collect()).await?;
        Ok(View {
            mounts: self.mounts.get(txn, &MOUNTS, |mounts| mounts).await?,
            policies: self.policies.get(txn, &POLICIES, Policies::new).await?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_policy_is_one() {
        assert!(policy::parse(DEFAULT_POLICY).is_ok_and(|rules| rules.len() == 7));
    }
}
