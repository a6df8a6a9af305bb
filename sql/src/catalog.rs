//! Keeps the imitation of `pg_catalog` away from data. Its parser replaces difficult subqueries by `NULL` and drops
//! `COLLATE`, and its functions answer only well enough for drivers.

use std::ops::ControlFlow::{Break, Continue};

use datafusion::error::Result;
use datafusion::sql::sqlparser::ast::{
    Expr, FunctionArguments, Statement, visit_expressions, visit_relations,
};
use datafusion::sql::sqlparser::tokenizer::Token;

use crate::error::refuse;

const FUNCTIONS: [&str; 9] = [
    "array_lower",
    "array_upper",
    "current_schema",
    "current_schemas",
    "current_user",
    "format_type",
    "parse_ident",
    "quote_ident",
    "session_user",
];

/// Whether a word shows that a driver asks about the database itself.
pub(crate) fn is_named_by(token: &Token) -> bool {
    let Token::Word(word) = token else { return false };
    let word = word.value.to_ascii_lowercase();
    word.starts_with("pg_") || word.ends_with("_privilege") || FUNCTIONS.contains(&&*word)
}

/// Lets a statement read the catalogue alone, or ask for a plain value such as `current_user`.
pub(crate) fn check(statement: &Statement, is_data: impl Fn(&str) -> bool) -> Result<()> {
    let (mut reads_catalog, mut reads_data) = (false, false);
    let _ = visit_relations(statement, |table| {
        for part in table.0.iter().filter_map(|it| it.as_ident()) {
            let name = part.value.to_ascii_lowercase();
            reads_catalog |= name.starts_with("pg_") || name == "information_schema";
            reads_data |= is_data(&name);
        }
        Continue::<()>(())
    });
    let computes =
        visit_expressions(statement, |it| if is_plain(it) { Continue(()) } else { Break(()) });
    match reads_data || !reads_catalog && computes.is_break() {
        true => refuse(
            "a name of the catalogue, such as pg_class, current_user or quote_ident, beside other tables or in a \
             computation. Ask in a query of its own",
        ),
        false => Ok(()),
    }
}

fn is_plain(value: &Expr) -> bool {
    match value {
        Expr::Function(call) if let FunctionArguments::List(list) = &call.args => {
            list.args.is_empty()
                || call.name.to_string().to_ascii_lowercase().ends_with("current_setting")
        }
        other => matches!(other, Expr::Function(_) | Expr::Identifier(_) | Expr::Value(_)),
    }
}
