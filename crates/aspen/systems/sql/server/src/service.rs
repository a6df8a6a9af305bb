//! Adds SQL to a node: its settings, request handlers and background tasks.

use std::sync::Arc;

use aspen_api::cluster::HealthReason;
use aspen_api::service::{Caller, Family, Routes, Service, Tier};
use aspen_api::{ApiError, ErrorCode, KeyRange, RESERVED_PREFIXES, family, invalid};
use aspen_listener::WebPart;
use aspen_part::{InvalidSetting, Part, Site};
use aspen_sql::limits::MAX_INDEXES;
use aspen_sql::{CreateIndex, Done, IndexList, IndexSpec, ListIndexes, OpenSql, RemoveIndex};
use aspen_table::{Column, Only, Table};
use clap::Args;
use net_query::Queries;
use tokio::sync::SetOnce;

use crate::indexes::Indexes;
use crate::listener::SqlListener;
use crate::view::Cluster;

pub(crate) const INDEXES: Table<String, IndexSpec> =
    Table::<String, IndexSpec>::new("indexes", "_sys:index/spec/{}").key_columns(1).columns(&[
        Column::text("name", |name, _| name.clone()),
        Column::text("prefix", |_, spec| spec.prefix.to_string()),
        Column::text("expression", |_, spec| spec.on.to_string()),
    ]);
/// The number of indexes, since a transaction does not compare a scan.
const COUNT: Table<Only, u64> = Table::new("index_count", "_sys:index/count");

/// The settings of SQL.
#[derive(Clone, Debug, Default, Args)]
#[group(skip)]
#[command(next_help_heading = "SQL")]
pub struct Settings {
    /// Answer PostgreSQL clients at this TCP port, such as 5433, at the address of the HTTP port.
    #[arg(long, env = "ASPEN_SQL_PORT", value_name = "PORT")]
    pub sql_port: Option<u16>,
}

/// SQL as a part of a node.
pub fn part(site: &Site, settings: Settings) -> Result<WebPart, InvalidSetting> {
    let sql = Sql {
        cluster: Cluster { site: Arc::new(site.clone()), indexes: Indexes::default() },
        queries: Arc::default(),
    };
    let part = Part::service(sql.clone()).tables(&[&INDEXES, &COUNT]);
    let part = WebPart::from(
        part.work(sql.cluster.indexes.clone().follow(site.store.clone())).work(sql.clone().serve()),
    );
    let Some(port) = settings.sql_port else { return Ok(part) };
    net_query::find_engine().map_err(|error| InvalidSetting::new("--sql-port", error.message))?;
    let text = "beyond loopback SQL clients need access tokens: add --enable-token-auth";
    let tokens = site
        .ports
        .tokens
        .at(site.ports.host)
        .ok_or_else(|| InvalidSetting::new("--sql-port", text))?;
    Ok(part.listener(port, move |opening| SqlListener::new(sql, tokens, opening)))
}

#[derive(Clone)]
pub(crate) struct Sql {
    pub(crate) cluster: Cluster,
    /// Set once the node has opened its logs.
    pub(crate) queries: Arc<SetOnce<Queries>>,
}

impl Sql {
    pub(crate) fn started(&self) -> Result<&Queries, ApiError> {
        let starting =
            || ApiError::new(ErrorCode::ServiceUnavailable, "the node starts; try again");
        self.queries.get().ok_or_else(starting)
    }

    async fn serve(self) {
        let site = &self.cluster.site;
        let queries =
            Queries::new(&site.mesh, site.logs.wait().await, Arc::new(self.cluster.clone()));
        match queries.serve() {
            Ok(_served) => {
                // Only this task sets it.
                let _ = self.queries.set(queries);
                core::future::pending::<()>().await;
            }
            Err(error) => tracing::error!(%error, "cannot answer queries"),
        }
    }
}

impl Service for Sql {
    fn family(&self) -> Family {
        Family { number: family::SQL, name: "sql", tier: Tier::Native }
    }

    fn routes(self: Arc<Self>) -> Routes {
        let site = &self.cluster.site;
        Routes::default()
            .on(&self, open)
            .on(&self, list)
            .on(site, create)
            .on(site, remove)
            .on(&self, crate::confined::query)
    }

    fn health_problems(&self) -> Vec<HealthReason> {
        let problem = |name| HealthReason {
            prevents: None,
            text: format!(
                "the index {name} is too large, so queries scan. Remove it with: aspen sql index rm"
            ),
        };
        self.cluster.indexes.too_large().into_iter().map(problem).collect()
    }
}

async fn open(sql: Arc<Sql>, _: Caller, _: OpenSql) -> Result<Done, ApiError> {
    sql.started().map(|_| Done {})
}

async fn list(sql: Arc<Sql>, _: Caller, _: ListIndexes) -> Result<IndexList, ApiError> {
    let rows = INDEXES.scan().all(&sql.cluster.site.store).await?.complete()?;
    Ok(IndexList {
        indexes: rows.into_iter().map(|row| sql.cluster.indexes.status(row.value)).collect(),
    })
}

async fn create(site: Arc<Site>, caller: Caller, create: CreateIndex) -> Result<Done, ApiError> {
    let spec @ IndexSpec { name, prefix, .. } = &create.spec;
    if name.is_empty() || !name.chars().all(|it| it.is_ascii_alphanumeric() || "_-".contains(it)) {
        return Err(invalid("the name of an index consists of letters, digits, _ and -"));
    }
    if RESERVED_PREFIXES
        .iter()
        .any(|reserved| KeyRange::from(prefix).is_within(reserved.as_bytes()))
    {
        return Err(invalid(format!(
            "the keys under {prefix} belong to a system, and are not in the table kv"
        )));
    }
    site.update(caller.request_id, |txn| async move {
        let conflict = |text| Err(ApiError::new(ErrorCode::Conflict, text));
        let count = txn.get(&COUNT, &Only).await?.unwrap_or(0);
        match txn.get(&INDEXES, name).await? {
            Some(known) if known == *spec => Ok(Done {}),
            Some(_) => conflict(format!(
                "the index {name} has another definition. First: aspen sql index rm {name}"
            )),
            None if count >= MAX_INDEXES as u64 => {
                conflict(format!("a cluster has at most {MAX_INDEXES} indexes"))
            }
            None => {
                txn.set(&INDEXES, name, spec);
                txn.set(&COUNT, &Only, &(count + 1));
                Ok(Done {})
            }
        }
    })
    .await
}

async fn remove(site: Arc<Site>, caller: Caller, remove: RemoveIndex) -> Result<Done, ApiError> {
    let name = &remove.name;
    site.update(caller.request_id, |txn| async move {
        let text = format!("no index {name:?}. List indexes with: aspen sql index ls");
        txn.get(&INDEXES, name).await?.ok_or(ApiError::new(ErrorCode::NotFound, text))?;
        txn.delete(&INDEXES, name);
        let count = txn.get(&COUNT, &Only).await?.unwrap_or(0);
        txn.set(&COUNT, &Only, &count.saturating_sub(1));
        Ok(Done {})
    })
    .await
}
