//! Plans the joins that [`super::from`] has put in parentheses: `USING`, and functions such as
//! `json_array_elements` that give rows for each row before them.

use datafusion::common::{Column, JoinType, TableReference, UnnestOptions, plan_err};
use datafusion::error::Result;
use datafusion::functions::core::expr_fn::coalesce;
use datafusion::logical_expr::planner::{
    PlannedRelation, RelationPlanner, RelationPlannerContext, RelationPlanning,
};
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, ident};
use datafusion::sql::sqlparser::ast::{
    self, JoinConstraint, JoinOperator, TableAlias, TableFactor, TableFunctionArgs,
};
use datafusion_functions_json::udfs::{
    json_as_text_udf, json_get_array_udf, json_get_json_udf, json_object_keys_udf,
};

use super::calls::{name_of, values};
use super::names::folded;
use crate::error::refuse;
use crate::functions::Function;

/// The alias that marks a join whose pairs of columns are merged.
pub(super) const MERGED: &str = "merged columns";

/// The name of the column with the list, and later with its elements.
const ELEMENT: &str = "element of the list";

/// The name of a column, and its value for the argument of the function and an element of its list.
type Output = (&'static str, fn(Expr, Expr) -> Expr);

/// A call in `FROM` that gives a row for each element of a list.
pub(super) struct RowFunction<'t> {
    name: String,
    argument: &'t ast::Expr,
    alias: Option<&'t TableAlias>,
    /// Makes the list from the argument.
    list: fn(Expr) -> Expr,
    pub(super) columns: Vec<Output>,
}

impl<'t> RowFunction<'t> {
    pub(super) fn of(table: &'t TableFactor) -> Option<Self> {
        let (name, arguments, alias) = match table {
            TableFactor::Table {
                name, args: Some(TableFunctionArgs { args, .. }), alias, ..
            }
            | TableFactor::Function { name, args, alias, .. } => {
                (name_of(name), values(args)?, alias)
            }
            TableFactor::UNNEST { array_exprs, alias, with_offset: false, .. } => {
                ("unnest".to_owned(), array_exprs.iter().collect(), alias)
            }
            _ => return None,
        };
        let elements: fn(Expr) -> Expr = |json| json_get_array_udf().call(vec![json]);
        let keys: fn(Expr) -> Expr = |json| json_object_keys_udf().call(vec![json]);
        let key: Output = ("key", |_, key| key);
        let (list, columns): (fn(Expr) -> Expr, Vec<Output>) = match &*name {
            "unnest" => (|list| list, vec![("unnest", |_, it| it)]),
            "json_array_elements" => {
                (elements, vec![("value", |_, it| Function::MarkJson.of([it]))])
            }
            "json_array_elements_text" => {
                (elements, vec![("value", |_, it| json_as_text_udf().call(vec![it]))])
            }
            "json_object_keys" => (keys, vec![("json_object_keys", |_, key| key)]),
            "json_each" => {
                (keys, vec![key, ("value", |json, key| json_get_json_udf().call(vec![json, key]))])
            }
            "json_each_text" => {
                (keys, vec![key, ("value", |json, key| json_as_text_udf().call(vec![json, key]))])
            }
            _ => return None,
        };
        let [argument] = arguments[..] else { return None };
        Some(Self { name, argument, alias: alias.as_ref(), list, columns })
    }

    /// Repeats each row of the input for each of the function's rows.
    fn plan(
        &self,
        input: LogicalPlan,
        options: UnnestOptions,
        context: &mut dyn RelationPlannerContext,
    ) -> Result<LogicalPlan> {
        let argument = context.sql_to_expr(self.argument.clone(), input.schema())?;
        let table = self.alias.map_or(self.name.clone(), |alias| folded(&alias.name));
        let names = self.alias.map_or(&[][..], |alias| &alias.columns);
        if names.len() > self.columns.len() {
            return plan_err!("{} has fewer columns than {table} names", self.name);
        }
        let own = self.columns.iter().enumerate().map(|(at, (name, compute))| {
            let name = names.get(at).map_or((*name).to_owned(), |it| folded(&it.name));
            compute(argument.clone(), ident(ELEMENT))
                .alias_qualified(Some(TableReference::bare(&*table)), name)
        });
        let before: Vec<_> = input.schema().iter().map(Expr::from).collect();
        let list = (self.list)(argument.clone()).alias(ELEMENT);
        LogicalPlanBuilder::from(input)
            .project(before.iter().cloned().chain([list]))?
            .unnest_column_with_options(Column::new_unqualified(ELEMENT), options)?
            .project(before.into_iter().chain(own))?
            .build()
    }
}

#[derive(Debug)]
pub(crate) struct Joins;

impl RelationPlanner for Joins {
    fn plan_relation(
        &self,
        table: TableFactor,
        context: &mut dyn RelationPlannerContext,
    ) -> Result<RelationPlanning> {
        let inner = UnnestOptions::new().with_preserve_nulls(false);
        let plan = match &table {
            TableFactor::NestedJoin { table_with_joins, alias: Some(alias) }
                if alias.name.value == MERGED =>
            {
                let table_with_joins = table_with_joins.clone();
                merge(context.plan(TableFactor::NestedJoin { table_with_joins, alias: None })?)?
            }
            TableFactor::NestedJoin { table_with_joins, alias: None }
                if let Some(last) = table_with_joins.joins.last()
                    && let Some(function) = RowFunction::of(&last.relation) =>
            {
                let mut table_with_joins = table_with_joins.clone();
                table_with_joins.joins.pop();
                let input =
                    context.plan(TableFactor::NestedJoin { table_with_joins, alias: None })?;
                function.plan(input, options_of(&last.join_operator, inner)?, context)?
            }
            other => match RowFunction::of(other) {
                Some(function) => {
                    function.plan(LogicalPlanBuilder::empty(true).build()?, inner, context)?
                }
                None => return Ok(RelationPlanning::Original(table.into())),
            },
        };
        Ok(RelationPlanning::Planned(PlannedRelation::new(plan, None).into()))
    }
}

fn options_of(join: &JoinOperator, inner: UnnestOptions) -> Result<UnnestOptions> {
    use JoinOperator::{CrossJoin, Inner, Join, Left, LeftOuter};
    use datafusion::common::NullHandling::PreserveAndExpandEmpty;
    let is_true =
        |on: &JoinConstraint| matches!(on, JoinConstraint::On(it) if it.to_string() == "true");
    match join {
        CrossJoin(_) => Ok(inner),
        Join(on) | Inner(on) if is_true(on) => Ok(inner),
        Left(on) | LeftOuter(on) if is_true(on) => {
            Ok(inner.with_null_handling(PreserveAndExpandEmpty))
        }
        _ => refuse(
            "this join with a function. Write a comma or LEFT JOIN .. ON true, and filter in WHERE",
        ),
    }
}

/// Makes one column of each pair of keys. These columns come first.
fn merge(plan: LogicalPlan) -> Result<LogicalPlan> {
    let LogicalPlan::Join(join) = &plan else { return Ok(plan) };
    let keys = join.on.iter().map(|(left, right)| match (join.join_type, left) {
        (JoinType::Right, _) => right.clone(),
        (JoinType::Full, Expr::Column(key)) => {
            coalesce(vec![left.clone(), right.clone()]).alias(&key.name)
        }
        _ => left.clone(),
    });
    let is_key =
        |column: &Expr| join.on.iter().any(|(left, right)| [left, right].contains(&column));
    let others = plan.schema().iter().map(Expr::from).filter(|it| !is_key(it));
    let columns: Vec<_> = keys.chain(others).collect();
    LogicalPlanBuilder::from(plan).project(columns)?.build()
}
