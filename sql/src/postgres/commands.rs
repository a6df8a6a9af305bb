//! Statements that change or show the state of a connection: settings, transactions and cursors.
//!
//! Nothing is written, so savepoints hold no state. A transaction that keeps one snapshot is serializable too.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::error::Result;
use datafusion::sql::sqlparser::ast::{
    CloseCursor, ContextModifier, DiscardObject, Expr, Ident, Reset, Set, Statement,
    TransactionIsolationLevel, TransactionMode,
};
use datafusion_postgres::pgwire::api::portal::Format;
use datafusion_postgres::pgwire::api::results::{DataRowEncoder, QueryResponse, Response, Tag};
use datafusion_postgres::pgwire::error::PgWireResult;
use futures_util::stream::iter;
use net_sql_wire::ErrorKind;

use super::cursors::Cursors;
use super::{Connection, State, failed, types};
use crate::error::fail;
use crate::lock;
use crate::settings::Settings;
use crate::statement::Snapshot;
use crate::translate::folded;

fn tag(statement: &Statement) -> Option<&'static str> {
    Some(match statement {
        Statement::StartTransaction { .. } => "BEGIN",
        Statement::Commit { chain: false, .. } => "COMMIT",
        Statement::Rollback { chain: false, .. } => "ROLLBACK",
        Statement::Savepoint { .. } => "SAVEPOINT",
        Statement::ReleaseSavepoint { .. } => "RELEASE",
        Statement::Deallocate { .. } => "DEALLOCATE",
        Statement::Discard { object_type: DiscardObject::ALL } => "DISCARD ALL",
        Statement::Set(_) => "SET",
        Statement::Reset(_) => "RESET",
        Statement::ShowVariable { .. } => "SHOW",
        Statement::Fetch { into: None, .. } => "FETCH",
        Statement::Close { .. } => "CLOSE CURSOR",
        Statement::UNLISTEN { .. } => "UNLISTEN",
        _ => return None,
    })
}

pub(super) fn is_command(statement: &Statement) -> bool {
    tag(statement).is_some()
}

fn setting_name(words: &[Ident]) -> String {
    words.iter().map(|word| &*word.value).collect::<Vec<_>>().join(" ")
}

impl Connection {
    pub(super) fn columns_of_command(&self, statement: &Statement) -> Result<SchemaRef> {
        Ok(match statement {
            Statement::ShowVariable { variable } => {
                Schema::new(vec![Field::new(setting_name(variable), DataType::Utf8, true)]).into()
            }
            Statement::Fetch { name, .. } => {
                lock(&self.state).cursors.get(&folded(name))?.columns.clone()
            }
            _ => Schema::empty().into(),
        })
    }

    /// The snapshot for the next query.
    pub(super) fn snapshot(&self) -> Arc<Snapshot> {
        let new = || Snapshot::new(&self.session.link);
        if lock(&self.session.settings).transaction_repeats_reads == Some(true) {
            lock(&self.state).snapshot.get_or_insert_with(new).clone()
        } else {
            new()
        }
    }

    pub(super) fn run_command(
        &self,
        statement: &Statement,
        columns: SchemaRef,
        format: &Format,
    ) -> PgWireResult<Response> {
        apply(statement, &mut lock(&self.session.settings), &mut lock(&self.state))
            .map_err(failed)?;
        let tag = tag(statement).unwrap_or_default();
        Ok(match statement {
            Statement::ShowVariable { variable } => {
                let value = lock(&self.session.settings).get(&setting_name(variable));
                let fields = Arc::new(types::fields(&columns, format)?);
                let mut row = DataRowEncoder::new(fields.clone());
                row.encode_field(&value.map_err(failed)?)?;
                Response::Query(QueryResponse::new(fields, iter([Ok(row.take_row())])))
            }
            Statement::Fetch { name, direction, .. } => {
                let cursor = lock(&self.state).cursors.get(&folded(name)).map_err(failed)?;
                // The statement may have been prepared for an earlier cursor with this name.
                if cursor.columns != columns {
                    let text = "the cursor has other columns now. Prepare this FETCH again";
                    return fail(ErrorKind::Invalid, text).map_err(failed);
                }
                let query = cursor.statement.clone();
                let mut rows =
                    self.rows(query, cursor.fetch(direction).map_err(failed)?, columns, format)?;
                rows.set_command_tag(tag);
                Response::Query(rows)
            }
            Statement::StartTransaction { .. } | Statement::Rollback { savepoint: Some(_), .. } => {
                Response::TransactionStart(Tag::new(tag))
            }
            Statement::Commit { .. } | Statement::Rollback { .. } => {
                Response::TransactionEnd(Tag::new(tag))
            }
            _ => Response::Execution(Tag::new(tag)),
        })
    }
}

/// Whether the modes keep one snapshot. `None` if they name no isolation level.
fn repeats_reads(modes: &[TransactionMode]) -> Option<bool> {
    use TransactionIsolationLevel::{ReadCommitted, ReadUncommitted};
    modes.iter().find_map(|mode| match mode {
        TransactionMode::IsolationLevel(it) => Some(!matches!(it, ReadCommitted | ReadUncommitted)),
        TransactionMode::AccessMode(_) => None,
    })
}

fn apply(statement: &Statement, settings: &mut Settings, state: &mut State) -> Result<()> {
    let current = settings.transaction_repeats_reads;
    match statement {
        Statement::StartTransaction { modes, .. } => {
            let level = repeats_reads(modes).or(current).unwrap_or(settings.repeats_reads);
            settings.transaction_repeats_reads = Some(level);
        }
        Statement::Commit { .. } | Statement::Rollback { savepoint: None, .. } => {
            settings.transaction_repeats_reads = None;
            state.snapshot = None;
            state.cursors.end_transaction();
        }
        Statement::Close { cursor: CloseCursor::All } => state.cursors = Cursors::default(),
        Statement::Close { cursor: CloseCursor::Specific { name } } => {
            state.cursors.close(&folded(name))?;
        }
        Statement::Set(change) => set(change, settings)?,
        Statement::Reset(reset) if let Reset::ConfigurationParameter(name) = &reset.reset => {
            let name = name.to_string();
            settings.set(&name, &state.first_settings.get(&name)?)?;
        }
        Statement::Reset(_) | Statement::Discard { .. } => {
            *settings = state.first_settings.clone();
            settings.transaction_repeats_reads = current;
            if matches!(statement, Statement::Discard { .. }) {
                state.cursors = Cursors::default();
            }
        }
        _ => {}
    }
    Ok(())
}

fn set(change: &Set, settings: &mut Settings) -> Result<()> {
    let text = |value: &Expr| value.to_string().trim_matches(['\'', '"']).to_owned();
    match change {
        Set::SetTransaction { modes, snapshot: None, session } => {
            let level = if *session {
                Some(&mut settings.repeats_reads)
            } else {
                settings.transaction_repeats_reads.as_mut()
            };
            if let Some((level, new)) = level.zip(repeats_reads(modes)) {
                *level = new;
            }
            Ok(())
        }
        Set::SingleAssignment {
            scope: None | Some(ContextModifier::Session),
            variable,
            values,
            ..
        } => {
            let value = values.iter().map(text).collect::<Vec<_>>().join(", ");
            settings.set(&variable.to_string(), &value)
        }
        Set::SetTimeZone { local: false, value } => settings.set("timezone", &text(value)),
        _ => fail(ErrorKind::Unsupported, "only SET name = value is supported"),
    }
}
