//! Keeps the cluster's DNS records in memory as they change, so that DNS queries do not wait for the store.

use std::sync::{PoisonError, RwLock};

use aspen_api::Prefix;
use aspen_api::kv::Consistency;
use aspen_dns::{Answer, DNS_PREFIX, Domain, Names, Wanted};
use aspen_table::{AnyStore, Update, Watch};

/// The names as this node has applied them; none until they were read once.
#[derive(Default)]
pub(crate) struct Mirror(RwLock<Option<Names>>);

impl Mirror {
    /// Resolves a name. `None` if the records were not read yet.
    pub(crate) fn look_up(&self, name: &Domain, wanted: Wanted) -> Option<Answer> {
        let names = self.0.read().unwrap_or_else(PoisonError::into_inner);
        names.as_ref().map(|names| names.look_up(name, wanted))
    }

    /// Follows the store. Never returns.
    pub(crate) async fn follow(&self, store: &AnyStore) {
        let rows = Prefix::new(DNS_PREFIX).expect("the prefix is a short text");
        let watch = Watch::new(store.clone(), rows.into(), |key, item| Some((key, item)));
        let mut watch = watch.consistency(Consistency::Stale);
        // While all rows are read again, queries get the last known names.
        let mut fresh = None;
        loop {
            let update = watch.next().await;
            let mut known = self.0.write().unwrap_or_else(PoisonError::into_inner);
            match update {
                Update::Reset => fresh = Some(Names::default()),
                Update::Rows(rows) => {
                    let Some(names) = fresh.as_mut().or(known.as_mut()) else { continue };
                    rows.into_iter().for_each(|(key, item)| names.apply(&key, item));
                }
                Update::Current(_) => *known = fresh.take().or(known.take()),
                Update::Failed(error) => {
                    tracing::debug!(%error, "cannot read DNS records; retrying");
                }
            }
        }
    }
}
