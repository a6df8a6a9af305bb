//! The CLI commands for queries, tables and indexes.

mod index;
mod table;

use aspen_command::{Entry, Failure, Outcome, Scope, Section, Session};
use net_commands::attach::Role;
use net_commands::query::{self, QueryOptions};

const EXAMPLES: &str = "\
Examples:
  aspen sql 'SHOW TABLES'
  aspen sql \"SELECT key FROM kv WHERE key LIKE 'app/%' AND value->>'owner' = 'billing'\"
  aspen sql \"SELECT log, avg((value->>'c')::float) FROM log('sensors/*') GROUP BY 1\"
  aspen sql --csv 'SELECT id, error FROM jobs WHERE status = $1' failed

A query has 30 seconds, unless --timeout allows more.";

/// The commands.
pub fn entries() -> Vec<Entry> {
    vec![
        Entry::arguments("sql", "Query keys, jobs, files, logs and more in SQL", sql)
            .section(Section::Data)
            .scope(Scope::Both)
            .examples(EXAMPLES),
        Entry::subcommands(
            "sql table",
            "Read jobs, repositories, objects and more as tables, without the SQL engine",
            async |session, command| table::run(session.client()?, command).await,
        ),
        Entry::subcommands(
            "sql index",
            "Let SQL find keys by their values without a scan",
            async |session, command| index::run(session.client()?, command).await,
        ),
    ]
}

async fn sql(session: &Session, options: QueryOptions) -> Result<Outcome, Failure> {
    if let Some(paths) = session.mesh(false)? {
        let work = async |mesh: &_, printer: &_| query::run(mesh, &options, printer).await;
        return session.in_mesh(&paths, Role::OBSERVER, work).await;
    }
    let client = session.client()?;
    let ask = async |query| aspen_sql::query(client, &query).await;
    query::run_with(ask, session.globals.timeout, &options, &session.printer()).await?;
    Ok(Outcome::written())
}
