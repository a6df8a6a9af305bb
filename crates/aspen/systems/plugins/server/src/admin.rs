//! Handlers for the requests that install and manage plugins.
//!
//! A request reads the catalog, decides on a copy of it in memory (`install.rs`, `change.rs`, `trust.rs`), and
//! writes what differs in one transaction, unless another change came first.
//!
//! Invariants: a decision rests on the newest catalog; a repeated request gets the answer of the first one and
//! changes nothing; no handler needs the runtime of plugins.

mod change;
mod install;
pub(crate) mod purge;
mod rules;
#[cfg(test)]
mod tests;
mod trust;

use std::sync::Arc;

use aspen_api::codec::Wire;
use aspen_api::kv::Consistency;
use aspen_api::service::Caller;
use aspen_api::{ApiError, RequestId};
use aspen_plugin_api::requests::{
    AddAuthor, Authors, Change, ChangePlugin, InstallPlugin, ListAuthors, ListPlugins,
    PluginChanged, PluginDone, PluginInstalled, PluginsListed, ReloadPlugins, RemoveAuthor,
};
use aspen_table::{AnyStore, Transactor, Txn};

use crate::catalog::Catalog;
use crate::site::Shared;

/// Pages of 1,000 keys of removed plugins that a request deletes.
const PURGED_PAGES: usize = 50;

/// The stores that administrators change.
pub(crate) struct Stores {
    /// For the catalog, and for the replies to requests.
    own: AnyStore,
    /// For the keys of plugins.
    guarded: AnyStore,
}

impl Stores {
    pub(crate) fn of(site: &Shared) -> Self {
        Self { own: site.own_store.clone(), guarded: site.node.store.clone() }
    }
}

/// Changes the catalog as `decide` changes a copy of it.
async fn commit<R: Wire + Send>(
    stores: &Stores,
    request_id: Option<RequestId>,
    decide: impl Fn(&mut Catalog) -> Result<R, ApiError> + Send + Sync,
) -> Result<R, ApiError> {
    let decide = &decide;
    let change = |txn: Txn| async move {
        let old = Catalog::read(&stores.own, Consistency::Linearizable).await?;
        let mut new = old.clone();
        let reply = decide(&mut new)?;
        new.write(&txn, &old);
        Ok(reply)
    };
    Transactor::new(stores.own.clone()).once(request_id, change).await
}

/// Deletes the keys of removed plugins, as far as that is done soon. The leader does the rest later; until then
/// no plugin can have those prefixes.
async fn finish_purges(stores: &Stores) {
    if let Err(error) = purge::finish(stores, PURGED_PAGES).await {
        tracing::warn!(%error, "keys of removed plugins are left; trying again");
    }
}

pub(crate) async fn install(
    stores: Arc<Stores>,
    caller: Caller,
    request: InstallPlugin,
) -> Result<PluginInstalled, ApiError> {
    finish_purges(&stores).await;
    commit(&stores, caller.request_id, |catalog| install::install(catalog, &request)).await
}

pub(crate) async fn change(
    stores: Arc<Stores>,
    caller: Caller,
    request: ChangePlugin,
) -> Result<PluginChanged, ApiError> {
    if let Change::Enable {} | Change::Approve {} | Change::Rollback {} = request.change {
        finish_purges(&stores).await;
    }
    let decide = |catalog: &mut Catalog| change::change(catalog, &request);
    let changed = commit(&stores, caller.request_id, decide).await?;
    tracing::info!(name = request.name, change = ?request.change, "a plugin was changed");
    if let Change::Remove { should_purge: true, .. } = request.change {
        finish_purges(&stores).await;
    }
    Ok(changed)
}

pub(crate) async fn list(
    stores: Arc<Stores>,
    _: Caller,
    _: ListPlugins,
) -> Result<PluginsListed, ApiError> {
    change::list(&Catalog::read(&stores.own, Consistency::Linearizable).await?)
}

pub(crate) async fn reload(
    stores: Arc<Stores>,
    caller: Caller,
    request: ReloadPlugins,
) -> Result<PluginDone, ApiError> {
    let decide = |catalog: &mut Catalog| change::reload(catalog, request.name.as_deref());
    commit(&stores, caller.request_id, decide).await
}

pub(crate) async fn add_author(
    stores: Arc<Stores>,
    caller: Caller,
    request: AddAuthor,
) -> Result<PluginDone, ApiError> {
    let now_ms = net_node::wall_clock().0;
    commit(&stores, caller.request_id, |catalog| trust::add(catalog, &request, now_ms)).await
}

pub(crate) async fn remove_author(
    stores: Arc<Stores>,
    caller: Caller,
    request: RemoveAuthor,
) -> Result<PluginDone, ApiError> {
    commit(&stores, caller.request_id, |catalog| trust::remove(catalog, &request)).await
}

pub(crate) async fn authors(
    stores: Arc<Stores>,
    _: Caller,
    _: ListAuthors,
) -> Result<Authors, ApiError> {
    Ok(trust::list(&Catalog::read(&stores.own, Consistency::Linearizable).await?))
}
