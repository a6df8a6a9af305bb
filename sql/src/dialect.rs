//! Parses SQL.

use std::ops::ControlFlow;
use std::sync::LazyLock;

use datafusion::error::Result;
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Expr, Statement, VisitMut, visit_expressions_mut,
};
use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan, Tokenizer};
use datafusion_postgres::datafusion_pg_catalog::sql::PostgresCompatibilityParser;
use net_sql_wire::ErrorKind;
use net_sql_wire::limits::MAX_QUERY_BYTES;

use crate::error::{fail, refuse};
use crate::translate::translate;
use crate::{catalog, guards};

const OWN_TABLES: &str =
    "SELECT table_name FROM information_schema.tables WHERE table_schema = 'public' ORDER BY 1";

static CATALOG_PARSER: LazyLock<PostgresCompatibilityParser> =
    LazyLock::new(PostgresCompatibilityParser::new);

/// The statements of a text, and whether they need `pg_catalog`. `is_data` knows the names of the other tables.
pub(crate) fn parse(sql: &str, is_data: impl Fn(&str) -> bool) -> Result<(Vec<Statement>, bool)> {
    if sql.len() > MAX_QUERY_BYTES {
        return fail(ErrorKind::Invalid, format!("a query has at most {MAX_QUERY_BYTES} bytes"));
    }
    let dialect = PostgreSqlDialect {};
    let mut tokens =
        Tokenizer::new(&dialect, sql).tokenize_with_location().map_err(ParserError::from)?;
    // The parser does not know this other name of `ROLLBACK`.
    if let Some(TokenWithSpan { token, .. }) = tokens.first_mut()
        && matches!(token, Token::Word(word) if word.keyword == Keyword::ABORT)
    {
        *token = Token::make_keyword("ROLLBACK");
    }
    let needs_catalog = tokens.iter().any(|it| catalog::is_named_by(&it.token));
    let has_distinct = tokens
        .iter()
        .any(|it| matches!(&it.token, Token::Word(word) if word.keyword == Keyword::DISTINCT));
    let plain = Parser::new(&dialect)
        .with_tokens_with_locations(tokens.into_iter().flat_map(split_sign).collect())
        .parse_statements();
    let mut statements = if needs_catalog {
        let mut rewritten = CATALOG_PARSER.parse(sql)?;
        rewritten.iter_mut().for_each(catalog::compare_functions_by_name);
        if let ControlFlow::Break(error) =
            VisitMut::visit(&mut rewritten, &mut catalog::MissingViews)
        {
            return Err(error.into());
        }
        // The rewritten ones may have lost a subquery.
        plain
            .as_ref()
            .unwrap_or(&rewritten)
            .iter()
            .try_for_each(|it| catalog::check(it, &is_data))?;
        rewritten
    } else {
        plain?
    };
    for statement in &mut statements {
        if matches!(statement, Statement::ShowTables { .. })
            && statement.to_string() == "SHOW TABLES"
        {
            *statement = Parser::new(&dialect).try_with_sql(OWN_TABLES)?.parse_statement()?;
        }
        if let Some(original) = has_distinct.then(|| statement.clone())
            && end_distinctions(statement)
        {
            let again = |it: &Statement| {
                Parser::new(&dialect).try_with_sql(&it.to_string())?.parse_statement()
            };
            // The printer loses some quotes, and a text could then be read as SQL.
            if again(&original).ok() != Some(original) {
                return refuse(
                    "IS DISTINCT FROM before AND or OR in this query. Put it in parentheses",
                );
            }
            *statement = again(statement)?;
        }
        guards::syntax::check(statement)?;
        translate(statement)?;
    }
    Ok((statements, needs_catalog))
}

/// The parser reads `a IS DISTINCT FROM b AND c` as `a IS DISTINCT FROM (b AND c)`. This puts the comparison in
/// parentheses. Returns whether it did: the operators around it then need another parse.
fn end_distinctions(statement: &mut Statement) -> bool {
    use BinaryOperator::{And, Or};
    let mut is_changed = false;
    let _ = visit_expressions_mut(statement, |test| {
        let (compare, left, right): (fn(_, _) -> Expr, _, _) = match test {
            Expr::IsDistinctFrom(left, right) => (Expr::IsDistinctFrom, left, right),
            Expr::IsNotDistinctFrom(left, right) => (Expr::IsNotDistinctFrom, left, right),
            _ => return ControlFlow::<()>::Continue(()),
        };
        if matches!(**right, Expr::BinaryOp { op: And | Or, .. }) {
            let mut all = (**right).clone();
            let mut first = &mut all;
            while let Expr::BinaryOp { op: And | Or, left, .. } = first {
                first = left;
            }
            *first = Expr::Nested(compare(left.clone(), first.clone().into()).into());
            (*test, is_changed) = (all, true);
        }
        ControlFlow::Continue(())
    });
    is_changed
}

/// The tokenizer takes the `>-` of `seq>-1` for one operator.
fn split_sign(TokenWithSpan { token, span }: TokenWithSpan) -> impl Iterator<Item = TokenWithSpan> {
    let is_meant = |it: &Token| matches!(&token, Token::CustomBinaryOperator(text) if *text == format!("{it}-"));
    let comparison =
        [Token::Gt, Token::GtEq, Token::Lt, Token::LtEq, Token::Neq].into_iter().find(is_meant);
    let last = if comparison.is_some() { Token::Minus } else { token };
    comparison.into_iter().chain([last]).map(move |token| TokenWithSpan { token, span })
}
