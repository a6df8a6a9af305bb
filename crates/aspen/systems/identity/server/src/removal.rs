//! Removes a name, and ends its credentials or hands them over.
//!
//! Invariant: the row of the name is deleted last, so a repetition finishes an interrupted removal.

use std::sync::Arc;

use aspen_api::cluster::EndedCredentials;
use aspen_api::codec::Wire;
use aspen_api::kv::Consistency;
use aspen_api::service::Caller;
use aspen_api::{ApiError, ErrorCode, KeyValueStore, Lineage, invalid};
use aspen_auth::limits::MAX_PREDECESSORS;
use aspen_auth::{has_ended, key_revocation};
use aspen_identity::invitations::INVITATIONS;
use aspen_identity::{Dependents, Principal, RemoveName, RemovedName};
use aspen_table::{AnyTable, Txn, end_credentials};
use net_types::EntityId;

use crate::people::WELCOMES;
use crate::roles::note_change;
use crate::rows::{NAMES, TOKENS};
use crate::service::Identities;
use crate::sso::ACCOUNTS;

/// The credentials that always end with their name.
const PERSONAL: &[&dyn AnyTable] = &[&TOKENS, &INVITATIONS, &WELCOMES];

fn conflict(text: String) -> ApiError {
    ApiError::new(ErrorCode::Conflict, text)
}

/// The sponsors of the credentials that a name owns.
fn ids(owner: &Principal) -> Vec<EntityId> {
    [&[owner.id], &owner.predecessors[..]].concat()
}

fn refusal(name: &str, dependents: &[EndedCredentials]) -> ApiError {
    let kinds: Vec<_> = dependents.iter().map(|it| format!("{} ({})", it.kind, it.count)).collect();
    conflict(format!(
        "programs may depend on what {name} has created: {}. Keep it with --hand-over NAME, or end it with \
         --revoke-all. --dry-run lists it",
        kinds.join(", ")
    ))
}

impl Identities {
    pub(crate) async fn remove_name(
        self: Arc<Self>,
        caller: Caller,
        RemoveName { name, is_dry_run, dependents: choice }: RemoveName,
    ) -> Result<RemovedName, ApiError> {
        if name.is_empty() {
            return Err(invalid("the name is empty"));
        }
        let _adding = self.adding.lock().await;
        let owner = self.named(&name).await?;
        if self.token_of(&caller).await?.is_some_and(|own| own.sponsors.has(owner.id)) {
            return Err(conflict(format!(
                "{name} is your own name. Ask another administrator to remove it"
            )));
        }
        let store = &self.site.store;
        let ids = ids(&owner);
        let owns =
            |lineage: &Lineage| lineage.sponsors.iter().find(|it| ids.contains(&it.key)).cloned();
        let all = self.site.tables.all();
        let mut dependents = end_credentials(store, all, &owns, true).await?;
        dependents.retain(|it| PERSONAL.iter().all(|own| own.credential_kind() != Some(&it.kind)));
        let heir = match &choice {
            Dependents::HandOver { heir } => Some(self.heir(&owner, heir).await?),
            Dependents::Refuse {} if !is_dry_run && !dependents.is_empty() => {
                return Err(refusal(&name, &dependents));
            }
            Dependents::Refuse {} | Dependents::Revoke {} => None,
        };
        let heir = heir.filter(|_| !dependents.is_empty());
        for id in ids.iter().filter(|_| !is_dry_run && heir.is_none()) {
            store.set(key_revocation(id), 0_u64.to_bytes()).await?;
        }
        // A token ends with its row. The tokens for secrets that it has created would also end with a
        // revocation.
        let tables = if heir.is_some() { PERSONAL } else { all };
        let ended = end_credentials(store, tables, &owns, is_dry_run).await?;
        let mut issued = self.tokens().await?;
        issued.retain(|token| token.issued_by == name && token.holder != name);
        if !is_dry_run {
            self.site.transactor().run(|txn| finish(txn, &owner, heir.as_ref())).await?;
        }
        Ok(RemovedName { ended, dependents, issued })
    }

    /// The name that can take over the credentials of `owner`.
    async fn heir(&self, owner: &Principal, name: &str) -> Result<Principal, ApiError> {
        let heir = self.named(name).await?;
        if heir.id == owner.id {
            return Err(invalid("hand the credentials over to another name"));
        }
        if heir.predecessors.len() + ids(owner).len() > MAX_PREDECESSORS {
            return Err(conflict(format!(
                "a name takes over from at most {MAX_PREDECESSORS} others"
            )));
        }
        let both = Lineage::default().bound_to(owner.id).bound_to(heir.id);
        if has_ended(&both, &self.site.store, Consistency::Linearizable).await? {
            let owner = &owner.name;
            return Err(conflict(format!(
                "the removal of {owner} or {name} has begun. Finish it with --revoke-all"
            )));
        }
        Ok(heir)
    }
}

async fn finish(txn: Txn, owner: &Principal, heir: Option<&Principal>) -> Result<(), ApiError> {
    if let Some(Principal { name, id, .. }) = heir {
        let heir = txn.get(&NAMES, name).await?.filter(|now| now.id == *id);
        let mut heir = heir.ok_or_else(|| conflict(format!("{name} has just been removed")))?;
        heir.predecessors.extend(ids(owner));
        txn.set(&NAMES, name, &heir);
        note_change(&txn);
    }
    txn.delete(&ACCOUNTS, &owner.name);
    txn.delete(&NAMES, &owner.name);
    Ok(())
}
