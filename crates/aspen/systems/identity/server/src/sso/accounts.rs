//! Gives each account of the provider a name, and that name the roles of the account's groups.

use std::collections::BTreeSet;
use std::sync::Arc;

use aspen_api::cluster::Done;
use aspen_api::kv::{Lifetime, WriteOperation};
use aspen_api::service::Caller;
use aspen_api::{ApiError, ErrorCode, KeyValueStore, invalid};
use aspen_auth::Capability;
use aspen_auth::rights::role_names;
use aspen_identity::limits::{MAX_NAMES, PERSON_INVITATION_LIFE};
use aspen_identity::sso::{EVERYONE, LinkName, SsoSettings};
use aspen_identity::{Principal, RightsChange};
use aspen_table::Txn;

use super::profile::Profile;
use super::{ACCOUNTS, Account, SSO};
use crate::people::WELCOMES;
use crate::roles::{apply, note_change};
use crate::rows::NAMES;
use crate::service::Identities;

impl Account {
    /// An account with the roles of some groups, each once.
    fn new(subject: String, groups: &[&str], settings: &SsoSettings) -> Self {
        let mut rules = settings.roles.clone();
        rules.retain(|it| it.group == EVERYONE || groups.contains(&it.group.as_str()));
        let names: BTreeSet<_> = rules.iter().map(|rule| rule.role.as_str()).collect();
        let roles = names.into_iter().filter_map(Capability::role).collect();
        Self { subject: Some(subject), roles, groups: rules }
    }
}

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
        LinkName { name, is_forced }: LinkName,
    ) -> Result<Done, ApiError> {
        let _adding = self.adding.lock().await;
        let owner = self.named(&name).await?;
        if !owner.is_person {
            return Err(invalid(format!("{name} is a program, and only people log in")));
        }
        let account = ACCOUNTS.get(&self.site.store, &name).await?;
        if let Some(subject) = account.and_then(|row| row.value.subject).filter(|_| !is_forced) {
            let text =
                format!("{name} belongs to the account {subject}. --force gives it to another one");
            return Err(ApiError::new(ErrorCode::Conflict, text));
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
            value: ACCOUNTS.encode(&Account { subject: None, roles, groups: Vec::new() })?,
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

    /// Applies changed rules to all accounts, also to those without a session.
    pub(super) async fn follow_rules(&self, settings: &SsoSettings) -> Result<(), ApiError> {
        let _adding = self.adding.lock().await;
        for row in ACCOUNTS.scan().all(&self.site.store).await?.complete()? {
            let Some(subject) = row.value.subject.clone() else { continue };
            let groups: Vec<_> = row.value.groups.iter().map(|rule| rule.group.as_str()).collect();
            let account = Account::new(subject, &groups, settings);
            if account.roles != row.value.roles {
                self.set_account(&row.key, &account).await?;
            }
        }
        Ok(())
    }

    async fn set_account(&self, name: &str, account: &Account) -> Result<Principal, ApiError> {
        let new = self.principal(&Caller::process(), name.to_owned(), Vec::new());
        let (owner, before) = self.site.transactor().run(|txn| store(txn, &new, account)).await?;
        if owner.capabilities != before {
            let roles = role_names(&owner.capabilities).unwrap_or_else(|| "none".to_owned());
            self.note(SSO, format!("set the roles of {name}: {roles}"), true).await;
        }
        let admin = Capability::ClusterAdmin {};
        if before.contains(&admin) && !owner.capabilities.contains(&admin) {
            self.end_invitations(owner.id).await?;
        }
        Ok(owner)
    }

    /// Gives a name the roles of its groups. `FORBIDDEN` if there are none, or if the name is another
    /// person's. The caller holds [`Identities::adding`].
    pub(super) async fn follow_groups(
        &self,
        name: &str,
        profile: &Profile,
        settings: &SsoSettings,
    ) -> Result<Principal, ApiError> {
        let account = Account::new(profile.subject.clone(), &profile.groups(settings), settings);
        let old = ACCOUNTS.get(&self.site.store, &name.to_owned()).await?;
        // The provider cannot end these logins, so they must not get the roles of its groups.
        if old.is_some_and(|row| row.value.subject.is_none()) && !account.roles.is_empty() {
            self.site.store.write(vec![WELCOMES.delete(&name.to_owned())?]).await?;
            let mut older = self.tokens().await?;
            older.retain(|token| token.holder == name && token.follows_name);
            for token in &older {
                self.end_token(token).await?;
            }
        }
        let owner = self.set_account(name, &account).await?;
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
