//! Carries the node's errors through DataFusion, and explains DataFusion's own.

use datafusion::error::{DataFusionError, Result};
use net_sql_wire::limits::MAX_OPERATOR_BYTES;
use net_sql_wire::{ErrorKind, QueryError};

/// Maximum size of a message in bytes. DataFusion quotes whole values.
const MAX_MESSAGE_BYTES: usize = 2_000;

pub(crate) fn wrap(error: QueryError) -> DataFusionError {
    DataFusionError::External(Box::new(error))
}

pub(crate) fn fail<T>(kind: ErrorKind, message: impl Into<String>) -> Result<T> {
    Err(wrap(kind.error(message)))
}

pub(crate) fn refuse<T>(what: &str) -> Result<T> {
    fail(ErrorKind::Unsupported, format!("not supported: {what}"))
}

pub(crate) fn unexpected_reply<T>() -> Result<T> {
    fail(ErrorKind::Failed, "the node sent an unexpected reply")
}

pub(crate) fn explain(error: DataFusionError) -> QueryError {
    use DataFusionError::{External, NotImplemented, Plan, ResourcesExhausted, SQL, SchemaError};
    let root = error.find_root();
    let mut text = root.message().into_owned();
    text.truncate(text.floor_char_boundary(MAX_MESSAGE_BYTES));
    match root {
        External(inner) => inner.downcast_ref().cloned().unwrap_or(ErrorKind::Failed.error(text)),
        SQL(syntax, _) => ErrorKind::Invalid.error(syntax.to_string()),
        Plan(_) if text.starts_with("table ") && text.ends_with("not found") => {
            let text = text.replace("aspen.public.", "");
            ErrorKind::NotFound.error(format!("{text}. List the tables that you may read with SHOW TABLES"))
        }
        Plan(_) | SchemaError(..) => ErrorKind::Invalid.error(text),
        NotImplemented(_) => ErrorKind::Unsupported.error(format!("not supported: {text}")),
        ResourcesExhausted(_) => ErrorKind::TooLarge.error(format!(
            "the query needs more than {} MiB to sort, join or group. Add a condition or a LIMIT, or select fewer \
             columns",
            MAX_OPERATOR_BYTES >> 20
        )),
        _ => ErrorKind::Failed.error(text),
    }
}
