//! Configures how a node authenticates clients: by the mesh secret alone, or also by capability tokens.

use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::Arc;

use aspen_auth::{Audience, Capability, Claims, Token};
use aspen_cluster::{Authorizer, CheckTokens, TrustMesh};
use aspen_part::{TokenPolicy, write_private};
use net_crypto::EntityKeypair;
use net_types::EntityId;

/// Life of a root token, seconds: a year.
const ROOT_TOKEN_LIFE: u64 = 365 * 24 * 3_600;

/// What the settings say about tokens.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct TokenSettings {
    /// Whether tokens are checked; otherwise every holder of the mesh's secret is trusted.
    pub(crate) is_enabled: bool,
    /// Whether a request without a token is refused.
    pub(crate) is_required: bool,
    /// Whether the operator has chosen `is_required`; otherwise it has its default.
    pub(crate) is_explicit: bool,
    /// Issuers that are trusted; none means the keys of the cluster.
    pub(crate) roots: Vec<EntityId>,
    /// Where a root token is to be written, once.
    pub(crate) root_token: Option<PathBuf>,
}

impl TokenSettings {
    /// Who decides.
    pub(crate) fn authorizer(&self) -> Arc<dyn Authorizer> {
        if self.is_enabled {
            Arc::new(CheckTokens::new(self.roots.clone(), self.is_required))
        } else {
            Arc::new(TrustMesh)
        }
    }

    /// Which callers on the node's machine need a token.
    pub(crate) fn policy(&self) -> TokenPolicy {
        match (self.is_enabled, self.is_required) {
            (false, _) => TokenPolicy::Ignored,
            (true, false) => TokenPolicy::Optional,
            (true, true) => TokenPolicy::Required,
        }
    }

    /// Writes a token with which its bearer may do everything, unless the file is there already.
    pub(crate) fn write_root_token(&self, keypair: &EntityKeypair) -> io::Result<()> {
        let Some(path) = &self.root_token else { return Ok(()) };
        if path.try_exists()? {
            tracing::info!(path = %path.display(), "the root token file exists and stays unchanged");
            return Ok(());
        }
        if !self.roots.is_empty() && !self.roots.contains(&keypair.entity_id()) {
            let text = "this node's key is not among --trusted-root-key";
            return Err(io::Error::new(ErrorKind::InvalidInput, text));
        }
        let now = net_clock::now().seconds();
        let claims = Claims::root(
            keypair.entity_id(),
            Audience::Bearer {},
            vec![Capability::ClusterAdmin {}],
            now,
            now.saturating_add(ROOT_TOKEN_LIFE),
        );
        let token = Token::sign(keypair, claims).map_err(io::Error::other)?;
        write_private(path, &format!("{}\n", token.to_text().expose()))?;
        tracing::info!(path = %path.display(), "root token written");
        Ok(())
    }
}
