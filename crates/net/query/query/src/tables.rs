//! The tables of the mesh. They have no revision, and show the state when they are read.

use std::sync::Arc;

use async_trait::async_trait;
use net_blobs::{BlobHash, Blobs};
use net_daemons::{DaemonInfo, Daemons};
use net_node::NodeId;
use net_operators::describe::{AuditDescription, PlainIds};
use net_operators::{AdminLog, MeshKey, Notes};
use net_sql_wire::ColumnType::{self, Flag, Integer, Text, Time};
use net_sql_wire::{Cell, Notice, PageWriter, QueryResult, TableSchema};

use crate::limits::LOG_READ_TIMEOUT;
use crate::{Cursor, Queries, Resource, View, query_error};

#[derive(Clone, Copy)]
enum Table {
    Nodes,
    Logs,
    Daemons,
    Lineage,
    /// Continues after a hash.
    Blobs(Option<BlobHash>),
    Audit,
}

type Declaration = (Table, &'static str, &'static [(&'static str, ColumnType)]);

#[rustfmt::skip]
const TABLES: [Declaration; 6] = [
    (Table::Nodes, "nodes", &[("node", Text), ("machine", Text), ("hops", Integer), ("latency_us", Integer)]),
    (Table::Logs, "logs", &[
        ("name", Text), ("events", Integer), ("first_seq", Integer), ("next_seq", Integer), ("replicas", Integer),
        ("leader", Text), ("team", Text), ("created_at", Time),
    ]),
    (Table::Daemons, "daemons", &[
        ("name", Text), ("state", Text), ("node", Text), ("program", Text), ("inputs", Text), ("output", Text),
        ("lag", Integer), ("parent", Text), ("reason", Text),
    ]),
    (Table::Lineage, "lineage", &[
        ("daemon", Text), ("depth", Integer), ("ancestor", Text), ("forked_at_seq", Text), ("is_present", Flag),
        ("is_proven", Flag),
    ]),
    (Table::Blobs(None), "blobs", &[
        ("hash", Text), ("bytes", Integer), ("is_folder", Flag), ("names", Text), ("copies", Integer),
        ("damaged_copies", Integer), ("team", Text), ("cold_location", Text),
    ]),
    (Table::Audit, "audit", &[("time", Time), ("by", Text), ("what", Text), ("effect", Text)]),
];

fn visible(view: &dyn View) -> impl Iterator<Item = Declaration> {
    let operates = view.may_read(Resource::Operations);
    let has_tables = view.has_mesh_tables();
    TABLES
        .into_iter()
        .filter(move |_| has_tables)
        .filter(move |(table, ..)| operates || !matches!(table, Table::Blobs(_) | Table::Audit))
}

pub(crate) fn schemas(view: &dyn View) -> Vec<TableSchema> {
    visible(view).map(|(_, name, columns)| TableSchema::new(name, columns)).collect()
}

pub(crate) fn open(queries: &Queries, view: &Arc<dyn View>, name: &str) -> Option<Box<dyn Cursor>> {
    let (table, ..) = visible(&**view).find(|(_, known, _)| *known == name)?;
    Some(Box::new(MeshCursor { queries: queries.clone(), view: view.clone(), table }))
}

struct MeshCursor {
    queries: Queries,
    view: Arc<dyn View>,
    table: Table,
}

#[async_trait]
impl Cursor for MeshCursor {
    async fn fill(&mut self, page: &mut PageWriter<'_>) -> QueryResult<bool> {
        match self.table {
            Table::Nodes => self.nodes(page),
            Table::Logs => self.logs(page).await?,
            Table::Daemons => self.daemons(page).await?,
            Table::Lineage => self.lineage(page).await?,
            Table::Blobs(after) => self.table = Table::Blobs(self.blobs(after, page).await?),
            Table::Audit => {
                if let Err(error) = self.audit(page).await {
                    page.notice(Notice::Missing(format!("the audit of the mesh: {error}")));
                }
            }
        }
        Ok(matches!(self.table, Table::Blobs(Some(_))))
    }
}

fn node_text(node: Option<u64>) -> Option<String> {
    node.map(|id| NodeId(id).to_string())
}

fn count<T>(list: &[T]) -> Cell<'static> {
    (list.len() as u64).into()
}

impl MeshCursor {
    fn nodes(&self, page: &mut PageWriter<'_>) {
        let machines = self.queries.node.machines();
        for (id, member) in self.queries.node.members() {
            let [hops, latency] =
                [member.hops.into(), member.time.as_micros() as u64].map(Cell::from);
            page.row(&[Cell::Text(&id.to_string()), machines.get(&id).into(), hops, latency]);
        }
    }

    async fn logs(&self, page: &mut PageWriter<'_>) -> QueryResult<()> {
        let logs = self.queries.list_logs(&mut |notice| page.notice(notice)).await?;
        for log in logs.iter().filter(|log| self.view.may_read(Resource::Log(&log.manifest.name))) {
            if log.leader.is_none() {
                page.notice(Notice::Warning(
                    "some logs have no leader, so their counts are unknown and NULL".into(),
                ));
            }
            let [events, first, next] =
                [log.events, log.first, log.next].map(|it| log.leader.and(Some(it)).into());
            page.row(&[
                Cell::Text(&log.manifest.name),
                events,
                first,
                next,
                count(&log.manifest.members),
                node_text(log.leader).as_ref().into(),
                log.manifest.team.as_ref().into(),
                Some(log.manifest.created_ms).filter(|ms| *ms > 0).into(),
            ]);
        }
        Ok(())
    }

    async fn list_daemons(&self) -> QueryResult<(Daemons, Vec<DaemonInfo>)> {
        let daemons = Daemons::through(&self.queries.node, self.queries.node.node_id());
        let mut all = daemons.list().await.map_err(query_error)?;
        all.retain(|daemon| self.view.may_read(Resource::Daemon(&daemon.name)));
        Ok((daemons, all))
    }

    async fn daemons(&self, page: &mut PageWriter<'_>) -> QueryResult<()> {
        for daemon in self.list_daemons().await?.1 {
            page.row(&[
                Cell::Text(&daemon.name),
                Cell::Text(&daemon.phase),
                node_text(daemon.host).as_ref().into(),
                Cell::Text(&daemon.program),
                Cell::Text(&daemon.settings.inputs.join(",")),
                daemon.settings.output.as_ref().into(),
                daemon.lag.into(),
                daemon.parent.as_ref().into(),
                daemon.reason.as_ref().into(),
            ]);
        }
        Ok(())
    }

    async fn lineage(&self, page: &mut PageWriter<'_>) -> QueryResult<()> {
        let (daemons, all) = self.list_daemons().await?;
        // A daemon whose history cannot be read has no identity, and may be a fork.
        for DaemonInfo { name, .. } in
            all.iter().filter(|it| it.parent.is_some() || it.identity.is_empty())
        {
            let ancestors = daemons.lineage(name).await.unwrap_or_else(|error| {
                page.notice(Notice::Missing(format!("the lineage of {name}: {error}")));
                Vec::new()
            });
            for (depth, ancestor) in (1..).zip(ancestors) {
                let events: Vec<_> = ancestor.forked_at.iter().map(u64::to_string).collect();
                page.row(&[
                    name.into(),
                    Cell::Integer(depth),
                    Cell::Text(&ancestor.name),
                    Cell::Text(&events.join(",")),
                    ancestor.is_present.map(Cell::Flag).into(),
                    Cell::Flag(ancestor.fault.is_none()),
                ]);
            }
        }
        Ok(())
    }

    async fn blobs(
        &self,
        after: Option<BlobHash>,
        page: &mut PageWriter<'_>,
    ) -> QueryResult<Option<BlobHash>> {
        let blobs = Blobs::through(&self.queries.node, self.queries.node.node_id());
        let listed = blobs.list_page(after).await.map_err(query_error)?;
        for node in listed.silent {
            page.notice(Notice::Missing(format!(
                "the blobs of node {}: it does not answer",
                NodeId(node)
            )));
        }
        for blob in listed.blobs {
            page.row(&[
                Cell::Text(&blob.hash.to_string()),
                blob.bytes.into(),
                Cell::Flag(blob.is_folder),
                Cell::Text(&blob.names.into_keys().collect::<Vec<_>>().join(",")),
                count(&blob.nodes),
                count(&blob.damaged),
                blob.team.as_ref().into(),
                blob.cold.as_ref().into(),
            ]);
        }
        Ok(listed.next)
    }

    async fn audit(&self, page: &mut PageWriter<'_>) -> Result<(), net_redex::LogsError> {
        let Queries { node, logs, .. } = &self.queries;
        let (mut log, mut notes) = tokio::try_join!(
            AdminLog::open(MeshKey::of(node), logs, LOG_READ_TIMEOUT),
            Notes::open(logs, LOG_READ_TIMEOUT)
        )?;
        let add = |entry| {
            let AuditDescription { at_ms, by, what, effect } =
                AuditDescription::with_reason(&entry, &PlainIds);
            page.row(&[at_ms.into(), Cell::Text(&by), Cell::Text(&what), Cell::Text(effect)]);
        };
        log.audit(Some(&mut notes), add).await
    }
}
