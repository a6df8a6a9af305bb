//! Lets the users of an application in: short tokens, and grants that change while they are connected.

use std::time::Duration;

use aspen_api::NamedRight;
use aspen_auth::Capability;
use aspen_identity::app_users::{ChangeGrants, GetGrants, SignUserToken};
use aspen_identity::limits::MAX_USER_TOKEN_LIFE;
use net_sdk::Error;

use crate::Cluster;
use crate::cluster::invalid;

impl Cluster {
    /// A token for a user of this program, with capabilities such as `doc-write:notes/alice/` and with the
    /// user's grants. It lasts for `ttl`, by default and at most an hour, and ends with this program's token.
    #[net_task::boxed]
    pub async fn user_token(
        &self,
        user: &str,
        capabilities: &[&str],
        ttl: Option<Duration>,
    ) -> Result<String, Error> {
        let capabilities: Result<Vec<_>, _> =
            capabilities.iter().map(|text| text.parse::<Capability>()).collect();
        let request = SignUserToken {
            user: user.to_owned(),
            capabilities: capabilities.map_err(|error| invalid(error.to_string()))?,
            ttl_seconds: ttl.unwrap_or(MAX_USER_TOKEN_LIFE).as_secs(),
        };
        Ok(self.answer(self.client().send(request)).await?.token.expose().to_owned())
    }

    /// Gives a user rights to documents or channels. Each replaces the user's grant for the same name.
    #[net_task::boxed]
    pub async fn grant(&self, user: &str, capabilities: &[&str]) -> Result<(), Error> {
        self.answer(self.client().send(change(user, capabilities, false)?)).await.map(drop)
    }

    /// Removes a user's grants for these documents or channels, whichever role they give.
    #[net_task::boxed]
    pub async fn revoke(&self, user: &str, capabilities: &[&str]) -> Result<(), Error> {
        self.answer(self.client().send(change(user, capabilities, true)?)).await.map(drop)
    }

    /// The grants of a user, the oldest first.
    #[net_task::boxed]
    pub async fn grants(&self, user: &str) -> Result<Vec<String>, Error> {
        let found = self.answer(self.client().send(GetGrants { user: user.to_owned() })).await?;
        Ok(found.rights.iter().map(ToString::to_string).collect())
    }
}

fn change(user: &str, capabilities: &[&str], is_revoked: bool) -> Result<ChangeGrants, Error> {
    let parse = |text: &&str| {
        NamedRight::parse(text).ok_or_else(|| {
            invalid(format!("{text:?} is no grant. Write doc-read:NAME, doc-write:NAME, publish:PREFIX or subscribe:PREFIX"))
        })
    };
    let rights = capabilities.iter().map(parse).collect::<Result<_, _>>()?;
    Ok(ChangeGrants { user: user.to_owned(), rights, is_revoked })
}

/// The arguments of a binding, as the methods above take them.
pub(crate) fn texts(all: &[String]) -> Vec<&str> {
    all.iter().map(String::as_str).collect()
}
