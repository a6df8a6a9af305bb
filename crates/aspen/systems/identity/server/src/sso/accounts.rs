//! Gives each account of the provider a name, and that name the roles of the account's groups.

use std::sync::Arc;

use aspen_api::cluster::Done;
use aspen_api::kv::{Lifetime, WriteOperation};
use aspen_api::service::Caller;
use aspen_api::{ApiError, ErrorCode, KeyValueStore, invalid};
use aspen_auth::Capability;
use aspen_auth::rights::role_names;
use aspen_identity::limits::{MAX_NAMES, PERSON_INVITATION_LIFE};
use aspen_identity::sso::{LinkName, SsoSettings};
use aspen_identity::{Principal, RightsChange};
use aspen_table::Txn;

use super::profile::Profile;
use super::{ACCOUNTS, Account, SSO};
use crate::roles::{apply, note_change};
use crate::rows::NAMES;
use crate::service::Identities;

/// Stores the roles of an account, and adds the name `new` if it is absent. Returns the name, and its former
/// rights. Rights that no group has given stay.
async fn store(
    txn: Txn,
    new: &Principal,
    wanted: &Account,
) -> Result<(Principal, Vec<Capability>), ApiError> {
    let name = &new.name;
    // An account without a role does not claim a linked name.
    let is_ours = |it: &Account| {
        it.subject.is_none() && !wanted.roles.is_empty() || it.subject == wanted.subject
    };
    let (mut owner, account) = match (txn.get(&NAMES, name).await?, txn.get(&ACCOUNTS, name).await?)
    {
        (Some(owner), Some(account)) if is_ours(&account) => (owner, account),
        _ if wanted.roles.is_empty() => return Ok((new.clone(), Vec::new())),
        (None, _) => (new.clone(), Account::default()),
        (Some(_), _) => {
            let text = format!(
                "the name {name} is taken. If it is yours, ask an administrator to run: aspen sso link {name}"
            );
            return Err(ApiError::new(ErrorCode::Forbidden, text));
        }
    };
    let before = owner.capabilities.clone();
    let lost = account.roles.iter().filter(|it| before.contains(it) && !wanted.roles.contains(it));
    let change = RightsChange { grant: wanted.roles.clone(), revoke: lost.cloned().collect() };
    apply(name, &mut owner.capabilities, &change)?;
    if account != *wanted {
        txn.set(&ACCOUNTS, name, wanted);
    }
    if owner.capabilities != before {
        txn.set(&NAMES, name, &owner);
        note_change(&txn);
    }
    Ok((owner, before))
}

impl Identities {
    pub(crate) async fn link_name(
        self: Arc<Self>,
        _: Caller,
        LinkName { name }: LinkName,
    ) -> Result<Done, ApiError> {
        let _adding = self.adding.lock().await;
        let owner = self.named(&name).await?;
        if !owner.is_person {
            return Err(invalid(format!("{name} is a program, and only people log in")));
        }
        let linked = ACCOUNTS.scan().keys(&self.site.store, MAX_NAMES).await?;
        let mut admins = self.names().await?;
        admins.retain(|it| {
            it.capabilities.contains(&Capability::ClusterAdmin {}) && !linked.contains(&it.name)
        });
        if admins == [owner.clone()] {
            let text = format!(
                "{name} is the last administrator who does not depend on the provider. Create another one first"
            );
            return Err(ApiError::new(ErrorCode::Conflict, text));
        }
        // From the first login on, the groups decide on all roles.
        let roles = owner.capabilities.into_iter().filter(|it| it.role_name().is_some()).collect();
        let row = WriteOperation::Set {
            key: ACCOUNTS.key(&name)?,
            value: ACCOUNTS.encode(&Account { subject: None, roles })?,
            lifetime: Lifetime::Ttl { ttl_ms: PERSON_INVITATION_LIFE.as_millis() as u64 },
        };
        self.site.store.write(vec![row]).await.map(|_| Done {})
    }

    /// The name of an account. It stays when the person is renamed at the provider.
    pub(super) async fn name_of(
        &self,
        profile: &Profile,
        settings: &SsoSettings,
    ) -> Result<String, ApiError> {
        let accounts = ACCOUNTS.scan().all(&self.site.store).await?.complete()?;
        if let Some(row) =
            accounts.into_iter().find(|row| row.value.subject.as_ref() == Some(&profile.subject))
        {
            return Ok(row.key);
        }
        let new = self.principal(&Caller::process(), profile.name(settings)?, Vec::new());
        self.check_new(&new, |_| true).await?;
        Ok(new.name)
    }

    /// Gives a name the roles of its groups. `FORBIDDEN` if there are none, or if the name is another
    /// person's. The caller holds [`Identities::adding`].
    pub(super) async fn follow_groups(
        &self,
        name: &str,
        profile: &Profile,
        settings: &SsoSettings,
    ) -> Result<Principal, ApiError> {
        let account =
            Account { subject: Some(profile.subject.clone()), roles: profile.roles(settings) };
        let new = self.principal(&Caller::process(), name.to_owned(), Vec::new());
        let (owner, before) = self.site.transactor().run(|txn| store(txn, &new, &account)).await?;
        if owner.capabilities != before {
            let roles = role_names(&owner.capabilities).unwrap_or_else(|| "none".to_owned());
            self.note(SSO, format!("set the roles of {name}: {roles}"), true).await;
        }
        let admin = Capability::ClusterAdmin {};
        if before.contains(&admin) && !owner.capabilities.contains(&admin) {
            self.end_invitations(owner.id).await?;
        }
        if account.roles.is_empty() {
            let text = format!(
                "no group of {name} has a role in this cluster. The claim {:?} has: {:.1000}. Ask an administrator",
                settings.groups_claim,
                format!("{:?}", profile.groups(settings))
            );
            return Err(ApiError::new(ErrorCode::Forbidden, text));
        }
        Ok(owner)
    }
}
