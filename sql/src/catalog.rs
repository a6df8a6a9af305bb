//! Keeps the imitation of `pg_catalog` away from data. Its parser replaces difficult subqueries by `NULL` and
//! drops `COLLATE`, and its functions answer only well enough for drivers.

use std::ops::ControlFlow::{self, Continue};

use datafusion::error::Result;
use datafusion::sql::sqlparser::ast::{
    Expr, FunctionArguments, Query, Statement, TableFactor, Value, Visit, Visitor, VisitorMut,
    visit_expressions_mut,
};
use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::Token;

use crate::error::refuse;
use crate::translate::column;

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

/// These are ours, so they work beside data.
const OWN_FUNCTIONS: [&str; 2] = ["pg_advisory_unlock_all", "pg_size_pretty"];

/// Whether a word shows that a driver asks about the database itself.
pub(crate) fn is_named_by(token: &Token) -> bool {
    let Token::Word(word) = token else { return false };
    let word = word.value.to_ascii_lowercase();
    let is_system = word.starts_with("pg_") && !OWN_FUNCTIONS.contains(&&*word);
    is_system || word.ends_with("_privilege") || FUNCTIONS.contains(&&*word)
}

/// Lets a statement read the catalogue alone, or ask for a plain value such as `current_user`.
pub(crate) fn check(statement: &Statement, is_data: impl Fn(&str) -> bool) -> Result<()> {
    let mut found = Uses::default();
    let _ = statement.visit(&mut found);
    let reads_catalog = found.tables.iter().any(|it| is_catalog(it));
    let reads_data = found.tables.iter().any(|it| is_data(it));
    if reads_data || found.hides_catalog || !reads_catalog && found.computes {
        refuse(
            "a name of the catalogue, such as pg_class, current_user or quote_ident, beside other tables or in a \
             computation. Ask in a query of its own",
        )
    } else {
        Ok(())
    }
}

/// The catalogue has the names of functions where PostgreSQL has their ids, and `-` for the id 0. ADBC asks for
/// the types with such functions when it connects.
pub(crate) fn compare_functions_by_name(statement: &mut Statement) {
    let _ = visit_expressions_mut(statement, |test| {
        if let Expr::BinaryOp { left, right, .. } = test
            && column(left).is_some_and(|name| name == "typreceive" || name == "typsend")
            && right.to_string() == "0"
        {
            **right = Expr::value(Value::SingleQuotedString("-".into()));
        }
        Continue::<()>(())
    });
}

/// Stands in for `pg_indexes`, which DuckDB reads when it attaches.
const NO_INDEXES: &str = "(SELECT '' AS schemaname, '' AS tablename, '' AS indexname, '' AS indexdef WHERE false) pg_indexes";

/// Adds the views that the library lacks.
pub(crate) struct MissingViews;

impl VisitorMut for MissingViews {
    type Break = ParserError;

    fn post_visit_table_factor(&mut self, table: &mut TableFactor) -> ControlFlow<ParserError> {
        if matches!(table, TableFactor::Table { name, alias: None, .. } if name.to_string().ends_with("pg_indexes"))
        {
            let parser = Parser::new(&PostgreSqlDialect {}).try_with_sql(NO_INDEXES);
            match parser.and_then(|mut it| it.parse_table_factor()) {
                Ok(empty) => *table = empty,
                Err(error) => return ControlFlow::Break(error),
            }
        }
        Continue(())
    }
}

fn is_catalog(name: &str) -> bool {
    name.starts_with("pg_") || name == "information_schema"
}

#[derive(Default)]
struct Uses {
    /// The names of tables and their schemas, and of functions in `FROM`.
    tables: Vec<String>,
    /// Whether `WITH` defines a name of the catalogue.
    hides_catalog: bool,
    computes: bool,
}

impl Visitor for Uses {
    type Break = ();

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<()> {
        let mut own = query.with.iter().flat_map(|with| &with.cte_tables);
        self.hides_catalog |= own.any(|it| is_catalog(&it.alias.name.value.to_ascii_lowercase()));
        Continue(())
    }

    fn pre_visit_table_factor(&mut self, table: &TableFactor) -> ControlFlow<()> {
        let names = match table {
            TableFactor::Table { name, args: None, .. } => &name.0[..],
            // The parser would drop the schema of a function.
            TableFactor::Table { name, .. } | TableFactor::Function { name, .. } => {
                &name.0[name.0.len().saturating_sub(1)..]
            }
            _ => &[],
        };
        self.tables
            .extend(names.iter().filter_map(|it| Some(it.as_ident()?.value.to_ascii_lowercase())));
        Continue(())
    }

    fn pre_visit_expr(&mut self, value: &Expr) -> ControlFlow<()> {
        self.computes |= !is_plain(value);
        Continue(())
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
