//! Prepares `FROM` for [`super::Joins`]. DataFusion shows a planner only single tables, so each join that we plan
//! ourselves is put in parentheses together with the tables before it.

use std::ops::ControlFlow::Continue;

use datafusion::sql::sqlparser::ast::{
    Expr, FunctionArg, FunctionArgExpr, Ident, Join, JoinConstraint, JoinOperator, TableAlias,
    TableAliasColumnDef, TableFactor, TableWithJoins,
};

use super::calls::name_of;
use super::joins::{MERGED, RowFunction};
use super::names::folded;
use super::{Translated, Translator, fill};

fn nested(tables: TableWithJoins, alias: Option<&str>) -> TableWithJoins {
    let alias = alias.map(|name| TableAlias {
        explicit: true,
        name: Ident::with_quote('"', name),
        columns: Vec::new(),
        at: None,
    });
    let relation = TableFactor::NestedJoin { table_with_joins: tables.into(), alias };
    TableWithJoins { relation, joins: Vec::new() }
}

impl Translator {
    /// `has_star` tells whether the query selects `*`.
    pub(super) fn nest_tables(&self, from: &mut Vec<TableWithJoins>, has_star: bool) {
        let has_function = |tables: &TableWithJoins| {
            let joined = tables.joins.iter().map(|join| &join.relation);
            joined.chain([&tables.relation]).any(|it| RowFunction::of(it).is_some())
        };
        // A function may read all tables before it, so commas become joins.
        if from.iter().any(has_function) {
            let joined = from.drain(..).reduce(|mut left, TableWithJoins { relation, joins }| {
                let join_operator = JoinOperator::CrossJoin(JoinConstraint::None);
                left.joins.push(Join { relation, global: false, join_operator });
                left.joins.extend(joins);
                left
            });
            from.extend(joined);
        }
        from.iter_mut().for_each(|tables| self.nest_joins(tables, has_star));
    }

    fn nest_joins(&self, tables: &mut TableWithJoins, has_star: bool) {
        for join in std::mem::take(&mut tables.joins) {
            let is_function = RowFunction::of(&join.relation).is_some();
            let merges = !is_function && self.merges_columns(&join.join_operator, has_star);
            tables.joins.push(join);
            if is_function || merges {
                *tables = nested(tables.clone(), merges.then_some(MERGED));
            }
        }
    }

    /// Whether to make one column of each pair in `USING`. DataFusion keeps both, which lets a query name either.
    /// But it gives the plain name to the left one, and `*` to any, so outer joins could show a wrong `NULL`.
    fn merges_columns(&self, join: &JoinOperator, has_star: bool) -> bool {
        use JoinOperator::{FullOuter, Inner, Left, LeftOuter, Right, RightOuter};
        let (constraint, may_keep_both) = match join {
            JoinOperator::Join(it) | Inner(it) => (it, true),
            Left(it) | LeftOuter(it) => (it, !has_star),
            Right(it) | RightOuter(it) | FullOuter(it) => (it, false),
            _ => return false,
        };
        match constraint {
            JoinConstraint::Using(keys) => {
                let mut names = keys.iter().filter_map(|key| key.0.last()?.as_ident());
                !(may_keep_both && names.any(|name| self.qualified.contains(&folded(name))))
            }
            other => *other == JoinConstraint::Natural,
        }
    }

    pub(super) fn adapt_table(&self, table: &mut TableFactor) -> Translated {
        let mut has_one_column = RowFunction::of(table).is_some_and(|it| it.columns.len() == 1);
        let alias = match table {
            TableFactor::NestedJoin { table_with_joins, .. } => {
                self.nest_joins(table_with_joins, true);
                return Continue(());
            }
            TableFactor::Table { name, args: Some(list), alias, .. } => {
                if name_of(name) == "generate_series" {
                    has_one_column = true;
                    unify_times(&mut list.args)?;
                }
                alias
            }
            TableFactor::Function { alias, .. } | TableFactor::UNNEST { alias, .. } => alias,
            _ => return Continue(()),
        };
        // In `generate_series(1, 3) n`, the query may use `n` as the name of the column.
        if let Some(TableAlias { name, columns, .. }) = alias
            && has_one_column
            && columns.is_empty()
            && self.bare.contains(&folded(name))
        {
            columns.push(TableAliasColumnDef { name: name.clone(), data_type: None });
        }
        Continue(())
    }
}

/// Gives both ends of a series of times one type. DataFusion does not cast the arguments of a function in `FROM`.
fn unify_times(arguments: &mut [FunctionArg]) -> Translated {
    use FunctionArg::Unnamed;
    use FunctionArgExpr::Expr as Plain;
    let [Unnamed(Plain(first)), Unnamed(Plain(last)), Unnamed(Plain(step))] = arguments else {
        return Continue(());
    };
    let is_text = matches!(step, Expr::Value(it) if it.value.clone().into_string().is_some());
    if is_text || step.to_string().contains("INTERVAL") {
        *first = fill("$1::timestamptz", &[first])?;
        *last = fill("$1::timestamptz", &[last])?;
        *step = fill("$1::interval", &[step])?;
    }
    Continue(())
}
