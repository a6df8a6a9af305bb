//! Statements that drivers send unasked.
//!
//! Nothing is written, and each query has a revision of its own. So transactions and savepoints hold no state,
//! and their isolation level is `READ COMMITTED`.

use std::sync::Arc;

use datafusion::error::Result;
use datafusion::sql::sqlparser::ast::{
    ContextModifier, DiscardObject, Expr, Ident, Reset, Set, Statement, TransactionIsolationLevel,
    TransactionMode,
};
use datafusion_postgres::pgwire::api::results::{
    DataRowEncoder, FieldInfo, QueryResponse, Response, Tag,
};
use datafusion_postgres::pgwire::error::PgWireResult;
use futures_util::stream::iter;
use net_sql_wire::ErrorKind;

use super::failed;
use crate::error::fail;
use crate::settings::Settings;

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
        _ => return None,
    })
}

pub(super) fn is_command(statement: &Statement) -> bool {
    tag(statement).is_some()
}

pub(super) fn setting_name(words: &[Ident]) -> String {
    words.iter().map(|word| &*word.value).collect::<Vec<_>>().join(" ")
}

pub(super) fn run(
    statement: &Statement,
    settings: &mut Settings,
    fields: Arc<Vec<FieldInfo>>,
) -> PgWireResult<Response> {
    apply(statement, settings).map_err(failed)?;
    let tag = Tag::new(tag(statement).unwrap_or_default());
    Ok(match statement {
        Statement::ShowVariable { variable } => {
            let mut row = DataRowEncoder::new(fields.clone());
            row.encode_field(&settings.get(&setting_name(variable)).map_err(failed)?)?;
            Response::Query(QueryResponse::new(fields, iter([Ok(row.take_row())])))
        }
        Statement::StartTransaction { .. } | Statement::Rollback { savepoint: Some(_), .. } => {
            Response::TransactionStart(tag)
        }
        Statement::Commit { .. } | Statement::Rollback { .. } => Response::TransactionEnd(tag),
        _ => Response::Execution(tag),
    })
}

fn apply(statement: &Statement, settings: &mut Settings) -> Result<()> {
    use TransactionIsolationLevel::{ReadCommitted, ReadUncommitted};
    let text = |value: &Expr| value.to_string().trim_matches(['\'', '"']).to_owned();
    match statement {
        Statement::StartTransaction { modes, .. }
        | Statement::Set(Set::SetTransaction { modes, snapshot: None, .. }) => {
            for mode in modes {
                if let TransactionMode::IsolationLevel(level) = mode
                    && ![ReadCommitted, ReadUncommitted].contains(level)
                {
                    return fail(
                        ErrorKind::Unsupported,
                        "each query reads its own revision: use READ COMMITTED",
                    );
                }
            }
        }
        Statement::Set(Set::SingleAssignment {
            scope: None | Some(ContextModifier::Session),
            variable,
            values,
            ..
        }) => {
            settings.set(
                &variable.to_string(),
                &values.iter().map(text).collect::<Vec<_>>().join(", "),
            )?;
        }
        Statement::Set(Set::SetTimeZone { value, .. }) => settings.set("timezone", &text(value))?,
        Statement::Set(_) => {
            return fail(ErrorKind::Unsupported, "only SET name = value is supported");
        }
        Statement::Reset(reset) => match &reset.reset {
            Reset::ConfigurationParameter(name) => settings.set(&name.to_string(), "default")?,
            Reset::ALL => *settings = Settings::default(),
        },
        Statement::Discard { .. } => *settings = Settings::default(),
        _ => {}
    }
    Ok(())
}
