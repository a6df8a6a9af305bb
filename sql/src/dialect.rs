//! Parses SQL, and closes some gaps between DataFusion and PostgreSQL.

use std::ops::ControlFlow;
use std::sync::LazyLock;

use datafusion::error::Result;
use datafusion::sql::sqlparser::ast::{
    DataType, ExactNumberInfo, Expr, Statement, visit_expressions_mut,
};
use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::{Token, Tokenizer};
use datafusion_postgres::datafusion_pg_catalog::sql::PostgresCompatibilityParser;
use net_sql_wire::ErrorKind;
use net_sql_wire::limits::MAX_QUERY_BYTES;

use crate::error::fail;

const OWN_TABLES: &str =
    "SELECT table_name FROM information_schema.tables WHERE table_schema = 'public' ORDER BY 1";

static CATALOG_PARSER: LazyLock<PostgresCompatibilityParser> =
    LazyLock::new(PostgresCompatibilityParser::new);

/// Whether a word shows that a driver asks about the database itself.
fn is_about_catalog(token: &Token) -> bool {
    let Token::Word(word) = token else { return false };
    let word = word.value.to_ascii_lowercase();
    let tables = datafusion_postgres::datafusion_pg_catalog::pg_catalog::PG_CATALOG_TABLES;
    let others = ["pg_catalog", "current_user", "session_user", "current_schema", "quote_ident"];
    tables.contains(&&*word) || others.contains(&&*word)
}

/// The statements of a text, and whether they need `pg_catalog`.
pub(crate) fn parse(sql: &str) -> Result<(Vec<Statement>, bool)> {
    if sql.len() > MAX_QUERY_BYTES {
        return fail(ErrorKind::Invalid, format!("a query has at most {MAX_QUERY_BYTES} bytes"));
    }
    let dialect = PostgreSqlDialect {};
    let tokens =
        Tokenizer::new(&dialect, sql).tokenize_with_location().map_err(ParserError::from)?;
    let needs_catalog = tokens.iter().any(|it| is_about_catalog(&it.token));
    // That parser replaces difficult subqueries by NULL, so it must not see queries about data.
    let mut statements = match needs_catalog {
        true => CATALOG_PARSER.parse(sql)?,
        false => Parser::new(&dialect).with_tokens_with_locations(tokens).parse_statements()?,
    };
    for statement in &mut statements {
        if matches!(statement, Statement::ShowTables { .. })
            && statement.to_string() == "SHOW TABLES"
        {
            *statement = Parser::new(&dialect).try_with_sql(OWN_TABLES)?.parse_statement()?;
        }
        let _ = visit_expressions_mut(statement, adapt);
    }
    Ok((statements, needs_catalog))
}

fn adapt(expression: &mut Expr) -> ControlFlow<()> {
    if let Expr::Cast { data_type, .. } = expression {
        match data_type {
            // DataFusion's has only 32 bits.
            DataType::Float(ExactNumberInfo::None) => *data_type = DataType::DoublePrecision,
            DataType::JSON | DataType::JSONB => *data_type = DataType::Text,
            _ => {}
        }
    }
    ControlFlow::Continue(())
}
