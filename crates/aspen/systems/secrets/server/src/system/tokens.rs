//! The paths below `auth/token/`: tokens are listed, looked up, renewed and revoked.

use aspen_secrets::Operation;
use futures_util::{StreamExt, TryStreamExt, stream};
use serde_json::{Value, json};

use super::{Allowed, System, Task};
use crate::Failure;
use crate::failure::{invalid, unknown_path, unsupported};
use crate::identity::{Identity, TokenSelector};
use crate::listing::names;
use crate::reply::{Outcome, Secret};
use crate::rows::SealedTxn;
use crate::token::{Known, TOKENS, Token};

/// Tokens that a list checks at the same time.
const CHECKED_AT_ONCE: usize = 32;

impl System {
    pub(super) async fn tokens(
        &self,
        allowed: &Allowed<'_>,
        path: &[&str],
    ) -> Result<Outcome, Failure> {
        let task = allowed.task;
        // `None` is the token of the caller.
        let which = match (path, task.operation) {
            (["create"], Operation::Write) => return self.create(allowed, false, None).await,
            (["create", role], Operation::Write) => {
                return self.create(allowed, false, Some(role)).await;
            }
            (["roles", rest @ ..], _) => return self.token_roles(task, rest).await,
            (["create-orphan"], Operation::Write) => return self.create(allowed, true, None).await,
            (["revoke-orphan"], Operation::Write) => {
                return Err(invalid(
                    "revoke-orphan is not supported: a token always ends with its creator. Use \
                     create-orphan for tokens that must outlive it",
                ));
            }
            (["accessors"], Operation::List) => return self.accessors(task).await,
            (["lookup-self" | "renew-self" | "revoke-self"], _) | (["lookup"], Operation::Read) => {
                allowed.accept_own_token();
                None
            }
            (["lookup" | "renew" | "revoke"], _) => {
                Some(TokenSelector::Text(task.required("token")?))
            }
            (["lookup-accessor" | "renew-accessor" | "revoke-accessor"], _) => {
                Some(TokenSelector::Accessor(task.required("accessor")?))
            }
            _ => return Err(unknown_path(task.path)),
        };
        let verb = path.first().and_then(|name| name.split('-').next()).unwrap_or_default();
        let own = TokenSelector::Text(allowed.who.text.expose());
        match (verb, task.operation) {
            ("lookup", Operation::Read | Operation::Write) => self.look_up(allowed, which).await,
            ("renew", Operation::Write) => self.renew(allowed, which.unwrap_or(own)).await,
            ("revoke", Operation::Write) => self.revoke(which.unwrap_or(own)).await,
            _ => Err(unsupported()),
        }
    }

    /// Lists the tokens that work. The children of a revoked token keep their rows until their time is over.
    async fn accessors(&self, task: &Task<'_>) -> Result<Outcome, Failure> {
        let all = names(&self.rows, &TOKENS, &String::new(), None, None).await?;
        let check = |name: String| async move {
            self.live(&self.rows.begin(), TokenSelector::Accessor(&name), task.now_ms).await
        };
        let checked = stream::iter(all).map(check).buffered(CHECKED_AT_ONCE);
        let accessor = |known: Option<Known>| known.map(|known| known.accessor);
        let live: Vec<_> = checked.map_ok(accessor).try_collect().await?;
        Ok(Outcome::data(json!({ "keys": live.into_iter().flatten().collect::<Vec<_>>() })))
    }

    async fn look_up(
        &self,
        allowed: &Allowed<'_>,
        which: Option<TokenSelector<'_>>,
    ) -> Result<Outcome, Failure> {
        let who = allowed.who;
        let now_ms = allowed.task.now_ms;
        let shown = |known: &Known, text| known.token.shown(&known.accessor, text, now_ms);
        Ok(Outcome::data(match (which, &who.known) {
            // The row is gone already if this is the last call of the token.
            (None, Some(known)) => shown(known, who.text.expose()),
            (None, None) => capability(who, now_ms),
            (Some(which), _) => {
                let unknown = || match which {
                    TokenSelector::Text(_) => Failure { status: 403, text: "bad token".to_owned() },
                    TokenSelector::Accessor(_) => invalid("invalid accessor"),
                };
                let known = self.live(&self.rows.begin(), which, now_ms).await?;
                shown(&known.ok_or_else(unknown)?, text_of(which))
            }
        }))
    }

    async fn renew(
        &self,
        allowed: &Allowed<'_>,
        which: TokenSelector<'_>,
    ) -> Result<Outcome, Failure> {
        let task = allowed.task;
        let increment = task.arguments().seconds("increment")?;
        let now_ms = task.now_ms;
        if is_capability(which) {
            return Err(invalid("a capability token cannot be renewed: issue another one"));
        }
        let renew = |txn: SealedTxn| async move {
            let known = self.live(&txn, which, now_ms).await?;
            let mut known = known.ok_or_else(|| invalid("token not found"))?;
            if !known.token.is_renewable {
                return Err(invalid("lease is not renewable"));
            }
            let longest = self.follow_role(&mut known.token, allowed.view).await?;
            known.token.renew(increment, longest, now_ms);
            known.token.save(&txn, &known.accessor, now_ms)?;
            Ok(Outcome::Auth(Secret(known.token.auth(&known.accessor, text_of(which), now_ms))))
        };
        self.rows.update(renew).await
    }

    /// Revokes a token. It is no error if the token is gone already.
    async fn revoke(&self, which: TokenSelector<'_>) -> Result<Outcome, Failure> {
        if is_capability(which) {
            return Err(invalid("revoke a capability token with aspen token revoke"));
        }
        // Also a token that has ended by this clock: the clocks of other members may be behind.
        if let Some(known) = which.read(&self.rows.begin()).await? {
            self.rows.delete(&TOKENS, &known.accessor).await?;
        }
        Ok(Outcome::DONE)
    }
}

/// The text of a token; empty if the caller knows only its accessor.
fn text_of(which: TokenSelector<'_>) -> &str {
    match which {
        TokenSelector::Text(text) => text,
        TokenSelector::Accessor(_) => "",
    }
}

/// Whether a call names a capability token. Its accessor is its id, which has 64 digits.
fn is_capability(which: TokenSelector<'_>) -> bool {
    match which {
        TokenSelector::Text(text) => text.trim_start().starts_with("aspentoken"),
        TokenSelector::Accessor(id) => blake3::Hash::from_hex(id).is_ok(),
    }
}

/// What a look-up tells of a capability token.
fn capability(who: &Identity, now_ms: u64) -> Value {
    let (start, end) = who.valid;
    let token = Token {
        display_name: "capability token".to_owned(),
        ..Token::new(who.policies.clone(), end.saturating_sub(start), start.saturating_mul(1_000))
    };
    token.shown(&who.name, who.text.expose(), now_ms)
}
