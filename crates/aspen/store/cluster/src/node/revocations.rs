//! Wakes long-polling requests when a token is revoked, so that they are authorized again. They share one
//! watch.

use aspen_api::Prefix;
use aspen_api::kv::Consistency;
use aspen_auth::REVOCATIONS;
use aspen_table::{AnyStore, Watch};

use super::ClusterNode;

impl ClusterNode {
    /// Ends the waits of revoked tokens at once. Never returns.
    #[net_task::boxed]
    pub async fn follow_revocations(self) {
        let all = Prefix::new(REVOCATIONS).expect("shorter than a key");
        // A row that ends revokes nothing.
        let watch = Watch::new(AnyStore::new(self.store()), all.into(), |_, item| item.map(drop));
        let mut watch = watch.consistency(Consistency::Stale);
        let mut is_news = false;
        loop {
            watch.changed().await;
            self.0.revocations.send_replace(());
            // The log learns of a commit only with its next entry. Without a checkpoint, a member that restarts
            // without a quorum would accept the token again for stale reads.
            if std::mem::replace(&mut is_news, true) {
                self.0.consensus.applied.checkpoint.announce();
            }
        }
    }
}
