//! Invites people, trades their invitations for logins, and logs them out.

use std::sync::Arc;

use aspen_api::cluster::Done;
use aspen_api::kv::{Consistency, Lifetime};
use aspen_api::service::Caller;
use aspen_api::{ApiError, ErrorCode, Lineage, record};
use aspen_auth::has_ended;
use aspen_identity::invitations::CreatedInvitation;
use aspen_identity::limits::PERSON_INVITATION_LIFE;
use aspen_identity::people::{AcceptInvitation, InvitePerson, LogOut, WELCOME};
use aspen_identity::{IssuedToken, Principal};
use aspen_table::{Column, Table, Txn};
use data_encoding::HEXLOWER;
use rand_core::{OsRng, RngCore};

use crate::rows::{NAMES, TOKENS};
use crate::service::{Identities, guest_ticket};
use crate::tokens::{Terms, check};

/// The open invitations of people, by name.
pub(crate) const WELCOMES: Table<String, Welcome> =
    Table::<String, Welcome>::new("invited_people", "_sys:access/invited/{}")
        .key_columns(1)
        .columns(&[
            Column::text("name", |name, _| name.clone()),
            Column::date("expires_ms", |_, row| Some(row.expires_ms)),
        ])
        .credentials("invitation of a person", |name, row| (name.to_owned(), row.lineage));

record! {
    /// The invitation of a person.
    pub struct Welcome {
        /// The hash of its secret.
        pub hash: String [64],
        /// It ends with the person, and with its creator, who has seen it.
        pub lineage: Lineage,
        /// When it ends, in Unix milliseconds.
        pub expires_ms: u64,
        /// The life of the login.
        pub ttl_seconds: u64,
    }
}

fn hash(secret: &str) -> String {
    blake3::hash(secret.as_bytes()).to_string()
}

fn spent() -> ApiError {
    let text = "the invitation was used already, or has ended. An administrator creates another one with \
                \"aspen user invite NAME\"";
    ApiError::new(ErrorCode::Unauthorized, text)
}

pub(crate) fn no_logins() -> ApiError {
    let text =
        "this cluster requires no tokens, so it has no logins. Begin a cluster with \"aspen init\"";
    ApiError::new(ErrorCode::FeatureDisabled, text)
}

impl Welcome {
    /// Deletes the invitation, and fails if another request has done that.
    pub(crate) async fn spend(&self, txn: &Txn, name: &String) -> Result<(), ApiError> {
        txn.get(&WELCOMES, name).await?.filter(|stored| stored == self).ok_or_else(spent)?;
        txn.delete(&WELCOMES, name);
        Ok(())
    }
}

impl Identities {
    pub(crate) async fn invite_person(
        self: Arc<Self>,
        caller: Caller,
        request: InvitePerson,
    ) -> Result<CreatedInvitation, ApiError> {
        let InvitePerson { name, capabilities, ttl_seconds } = request;
        let ticket = guest_ticket(&self.site).await?.ok_or_else(no_logins)?;
        let _adding = self.adding.lock().await;
        let new = self.principal(&caller, name, capabilities);
        let is_repeated = |known: &Principal| new.request != 0 && known.request == new.request;
        let known = &if new.capabilities.is_empty() {
            Some(self.named(&new.name).await?)
        } else {
            self.check_new(&new, is_repeated).await?
        };
        let owner = known.as_ref().unwrap_or(&new);
        // The administrator hears now of all that would prevent the login.
        check(&owner.capabilities, ttl_seconds)?;
        self.ensure_roles_exist(&owner.capabilities).await?;
        let claims = self.claims(&owner.name, owner.capabilities.clone(), ttl_seconds)?;
        self.ensure_trusted(&self.sign(claims)?).await?;

        let mut secret = [0; 16];
        OsRng.fill_bytes(&mut secret);
        let secret = HEXLOWER.encode(&secret);
        let ttl_ms = PERSON_INVITATION_LIFE.as_millis() as u64;
        let expires_ms = self.site.member.wall().0 + ttl_ms;
        let lineage = self.site.lineage(&caller).await?.bound_to(owner.id);
        let row = &Welcome { hash: hash(&secret), lineage, expires_ms, ttl_seconds };
        let store = |txn: Txn| async move {
            if txn.get(&NAMES, &owner.name).await? != *known {
                return Err(ApiError::new(
                    ErrorCode::Conflict,
                    "the name has just changed; try again",
                ));
            }
            txn.allow_on_full_disk();
            txn.set(&NAMES, &owner.name, owner);
            txn.set_with_lifetime(&WELCOMES, &owner.name, row, Lifetime::Ttl { ttl_ms });
            Ok(())
        };
        self.site.transactor().run(store).await?;
        let text = ticket.with_credential(WELCOME, &format!("{}-{secret}", owner.name));
        Ok(CreatedInvitation { text, expires_ms })
    }

    pub(crate) async fn accept_invitation(
        self: Arc<Self>,
        _: Caller,
        AcceptInvitation { name, secret }: AcceptInvitation,
    ) -> Result<IssuedToken, ApiError> {
        let store = &self.site.store;
        let row = WELCOMES.get(store, &name).await?.ok_or_else(spent)?.value;
        if row.hash != hash(secret.expose())
            || row.expires_ms <= self.site.member.latest_wall().0
            || has_ended(&row.lineage, store, Consistency::Linearizable).await?
        {
            return Err(spent());
        }
        let _adding = self.adding.lock().await;
        let owner =
            Some(self.named(&name).await?).filter(|it| row.lineage.has(it.id)).ok_or_else(spent)?;
        let issued = self
            .issue(&Caller::process(), (&owner, false), Terms::Invited(&row), row.ttl_seconds)
            .await?;
        self.note(&name, "accept the invitation".to_owned(), true).await;
        Ok(issued)
    }

    pub(crate) async fn log_out(
        self: Arc<Self>,
        caller: Caller,
        _: LogOut,
    ) -> Result<Done, ApiError> {
        let unlisted = || {
            let text = "the cluster does not list your token. An administrator ends it with \"aspen token revoke\"";
            ApiError::new(ErrorCode::NotFound, text)
        };
        let id = self.token_of(&caller).await?.ok_or_else(unlisted)?.id.to_string();
        let row = TOKENS.get(&self.site.store, &id).await?.ok_or_else(unlisted)?;
        self.end_token(&row.value).await.map(|()| Done {})
    }
}
