//! The tables and rows that a token may read.

use std::sync::{Arc, LazyLock};

use aspen_api::cluster::GetMembers;
use aspen_api::kv::Consistency;
use aspen_api::service::{Caller, Origin};
use aspen_api::{Action, ErrorCode, KeyRange, Role, Scope};
use aspen_auth::Verified;
use aspen_part::{Site, TokenPolicy};
use async_trait::async_trait;
use net_query::wire::ColumnType::{self, Flag, Integer, Text};
use net_query::wire::{Cell, ErrorKind, PageWriter, QueryResult, RangeSet, Scan, TableSchema};
use net_query::{Catalog, Credentials, Cursor, Resource, View, query_error};
use net_types::{EntityId, NodeId};
use tokio::sync::OnceCell;

use crate::indexes::Indexes;
use crate::snapshot::{Snapshot, range_of};
use crate::{history, keys, tables};

const MEMBERS: &[(&str, ColumnType)] = &[
    ("id", Integer),
    ("node", Text),
    ("machine", Text),
    ("address", Text),
    ("is_voter", Flag),
    ("is_leader", Flag),
];

/// All keys but the rows of systems, which have secrets. Not even an administrator finds those in `kv`.
pub(crate) static USER_KEYS: LazyLock<RangeSet> =
    LazyLock::new(|| KeyRange::ALL.visible_parts().iter().map(range_of).collect());

#[derive(Clone)]
pub(crate) struct Cluster {
    pub(crate) site: Arc<Site>,
    pub(crate) indexes: Indexes,
}

#[async_trait]
impl Catalog for Cluster {
    async fn view(&self, caller: &Credentials) -> QueryResult<Arc<dyn View>> {
        let origin =
            caller.entity.map_or(Origin::Listener("sql"), |entity| Origin::Mesh(EntityId(entity)));
        let mut view = ClusterView {
            cluster: self.clone(),
            caller: Caller::process(),
            keys: RangeSet::all(),
            snapshot: OnceCell::new(),
        };
        match &caller.token {
            Some(token) => match (self.site.check_token)(origin, token.clone()).await {
                Ok(token) if token.app_user.is_some() => {
                    return Err(
                        ErrorKind::Denied.error("SQL is not for the users of an application")
                    );
                }
                Ok(token) => view.limit_to(origin, token),
                Err(error) if error.code == ErrorCode::Unauthorized => {
                    return Err(ErrorKind::Denied.error(error.message));
                }
                Err(error) => return Err(query_error(error)),
            },
            None if self.site.ports.tokens == TokenPolicy::Required => {
                return Err(ErrorKind::Denied
                    .error("queries need a token; pass it with --token or ASPEN_TOKEN"));
            }
            None => {}
        }
        Ok(Arc::new(view))
    }

    fn is_member(&self, node: NodeId) -> bool {
        self.site.member.member_nodes().contains(&node)
    }
}

struct ClusterView {
    cluster: Cluster,
    caller: Caller,
    /// The keys that the token's capabilities name.
    keys: RangeSet,
    /// Taken at the first read, so that queries over logs need no leader of the store.
    snapshot: OnceCell<Arc<Snapshot>>,
}

impl ClusterView {
    fn limit_to(&mut self, origin: Origin, Verified { grant, team, .. }: Verified) {
        if !grant.is_admin() {
            self.caller =
                Caller { origin, rights: grant.named_rights(), team, ..Caller::process() };
            self.keys =
                grant.keys(Action::Read).clone().into_ranges().iter().map(range_of).collect();
        }
    }

    async fn snapshot(&self) -> QueryResult<Arc<Snapshot>> {
        let take =
            async || Snapshot::take(&self.cluster, Consistency::Linearizable).await.map(Arc::new);
        self.snapshot.get_or_try_init(take).await.cloned()
    }
}

#[async_trait]
impl View for ClusterView {
    fn team(&self) -> Option<String> {
        self.caller.team.clone()
    }

    fn may_read(&self, resource: Resource<'_>) -> bool {
        match resource {
            _ if self.caller.rights.is_none() => true,
            Resource::Operations => false,
            Resource::Daemon(name) => self.caller.may(Role::Read, Scope::Daemons, name),
            Resource::Log(name) => match name.strip_prefix("daemon/") {
                Some(daemon) => self.may_read(Resource::Daemon(daemon)),
                None => !name.starts_with("sys/") && self.caller.may(Role::Read, Scope::Logs, name),
            },
        }
    }

    fn tables(&self) -> Vec<TableSchema> {
        let own = [("kv", keys::COLUMNS), ("kv_history", history::COLUMNS), ("members", MEMBERS)];
        let declared = self
            .cluster
            .site
            .tables
            .all()
            .iter()
            .flat_map(|table| tables::schemas(*table, &self.caller));
        declared.chain(own.map(|(name, columns)| TableSchema::new(name, columns))).collect()
    }

    async fn open(self: Arc<Self>, scan: &Scan) -> QueryResult<Vec<Box<dyn Cursor>>> {
        let site = &self.cluster.site;
        let mut cursors = Vec::new();
        let wanted = || scan.conditions.texts("key").and(&self.keys);
        match &*scan.table {
            "kv" => {
                cursors
                    .push(keys::open(self.snapshot().await?, &wanted(), &USER_KEYS, scan).await?);
            }
            "kv_history" => {
                cursors.push(history::open(self.snapshot().await?, &wanted(), scan).await?);
            }
            "members" => cursors.push(Box::new(Members(site.clone()))),
            name => {
                for table in site.tables.all() {
                    let is_meant = table.name() == name || table.union() == Some(name);
                    if is_meant && table.info().is_open_to(&self.caller) {
                        cursors.push(tables::open(
                            self.snapshot().await?,
                            *table,
                            &self.caller,
                            scan,
                        ));
                    }
                }
            }
        }
        Ok(cursors)
    }
}

struct Members(Arc<Site>);

#[async_trait]
impl Cursor for Members {
    async fn fill(&mut self, page: &mut PageWriter<'_>) -> QueryResult<bool> {
        let told = self.0.others.ask(&GetMembers { asker: None }).await.map_err(query_error)?;
        for member in &told.state.nodes {
            let machine = told.machines.iter().find(|machine| machine.node_id == member.node_id);
            page.row(&[
                member.node_id.0.into(),
                Cell::Text(&member.addr.entity_id.node_id().to_string()),
                machine.map(|machine| &machine.name).into(),
                member.addr.addrs.first().map(ToString::to_string).as_ref().into(),
                Cell::Flag(member.is_voter),
                Cell::Flag(member.is_leader),
            ]);
        }
        Ok(false)
    }
}
