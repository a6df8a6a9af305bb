//! Logins with AppRole, and what a role means for the tokens of earlier logins.

use aspen_api::team::TeamName;

use super::role::{LOGIN, ROLE_IDS, ROLE_NAME, ROLES, SECRET_IDS};
use super::{System, Task, jwt};
use crate::failure::invalid;
use crate::random::{Ticket, hash};
use crate::reply::Outcome;
use crate::rows::SealedTxn;
use crate::token::Token;
use crate::{Failure, policy};

fn refused() -> Failure {
    invalid("invalid role or secret ID")
}

impl System {
    /// Gives a token for the id of a role and a secret id.
    pub(super) async fn log_in(&self, task: &Task<'_>) -> Result<Outcome, Failure> {
        let arguments = task.arguments();
        let role_id = arguments.text("role_id")?.ok_or_else(|| invalid("missing role_id"))?;
        let text = arguments.text("secret_id")?.ok_or_else(|| invalid("missing secret_id"))?;
        let name = self.rows.get(&ROLE_IDS, &hash(role_id)).await?.ok_or_else(refused)?;
        task.trail().name_role(&name);
        // No path leads to a role whose stored name has capitals, so it could not be deleted.
        if name != policy::name(&name) {
            return Err(refused());
        }
        let role = self.rows.get(&ROLES, &name).await?.ok_or_else(refused)?;
        let key = (name.clone(), Ticket::accessor_of("", text).ok_or_else(refused)?.to_owned());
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
        if !role.tokens.token_bound_cidrs.cover(&secret.token_networks) {
            return Err(invalid(
                "the secret ID has token_bound_cidrs that its role does not allow",
            ));
        }
        if secret.uses > 0 {
            self.count_login(&key, task.now_ms).await?;
        }
        self.issue_login(role.token(&name, secret, task.now_ms), &name, task).await
    }

    /// Stores the token of a login with the role `name`.
    pub(super) async fn issue_login(
        &self,
        token: Token,
        name: &str,
        task: &Task<'_>,
    ) -> Result<Outcome, Failure> {
        // Logins have a quota of their own, so that a team with too many secrets can log in and delete some.
        task.team.get_or_init(|| Some(TeamName::new(&format!("of the logins of {name}"))));
        task.within_quota(self.issue(token, task)).await
    }

    /// Counts a use of a secret id. The last use deletes it.
    async fn count_login(&self, key: &(String, String), now_ms: u64) -> Result<(), Failure> {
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

    /// Gives the token of a login the period that its role has now, and returns the longest life that the role
    /// allows now; 0 is none. Fails if the role was deleted.
    pub(super) async fn follow_role(&self, token: &mut Token) -> Result<u64, Failure> {
        let (name, role) =
            match (&*token.path, token.meta.get(ROLE_NAME), token.meta.get(jwt::ROLE)) {
                (LOGIN, Some(name), _) => {
                    (name, self.rows.get(&ROLES, name).await?.map(|it| it.tokens))
                }
                (jwt::LOGIN, _, Some(name)) => {
                    (name, self.rows.get(&jwt::ROLES, name).await?.map(|it| it.settings.tokens))
                }
                _ => return Ok(0),
            };
        let gone = || invalid(format!("role {name:?} does not exist during renewal"));
        let (period, longest) = role.ok_or_else(gone)?.token_times();
        token.period = period;
        Ok(longest)
    }
}
