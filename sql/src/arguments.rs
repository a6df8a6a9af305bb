//! The arguments of a function in `FROM`. DataFusion computes them while it plans, so `exact` does not see
//! them.

use std::ops::ControlFlow;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use datafusion::error::Result;
use datafusion::execution::SessionState;
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::{self, LogicalPlan, LogicalPlanBuilder, Operator, binary_expr};
use datafusion::optimizer::simplify_expressions::ExprSimplifier;
use datafusion::sql::sqlparser::ast::{
    self, Expr, ExprWithAlias, FunctionArg, FunctionArgExpr, Statement, TableFactor,
    TableFunctionArgs, TimezoneInfo, Visit, Visitor, VisitorMut,
};

use crate::error::refuse;
use crate::{exact, gaps};

/// The arguments that are no literals. They may depend on the time of planning.
pub(crate) fn computed(statement: &Statement) -> Vec<Expr> {
    let mut found = Computed(Vec::new());
    let _ = statement.visit(&mut found);
    found.0
}

struct Computed(Vec<Expr>);

impl Visitor for Computed {
    type Break = ();

    fn pre_visit_table_factor(&mut self, table: &TableFactor) -> ControlFlow<()> {
        let arguments = match table {
            TableFactor::Table { args: Some(list), .. } => &list.args[..],
            TableFactor::Function { args, .. } => args,
            _ => &[],
        };
        for argument in arguments {
            if let FunctionArg::Unnamed(FunctionArgExpr::Expr(value))
            | FunctionArg::Named { arg: FunctionArgExpr::Expr(value), .. } = argument
                && !matches!(value, Expr::Value(_))
            {
                self.0.push(value.clone());
            }
        }
        ControlFlow::Continue(())
    }
}

/// Casts the ends of a series to `timestamptz` where PostgreSQL does.
pub(crate) fn add_zones(statement: &mut Statement, state: &SessionState) {
    let _ = ast::VisitMut::visit(statement, &mut Zones(state));
}

struct Zones<'s>(&'s SessionState);

impl VisitorMut for Zones<'_> {
    type Break = ();

    fn pre_visit_table_factor(&mut self, table: &mut TableFactor) -> ControlFlow<()> {
        use FunctionArg::Unnamed;
        if let TableFactor::Table { args: Some(TableFunctionArgs { args, .. }), .. }
        | TableFactor::Function { args, .. } = table
            && let [Unnamed(FunctionArgExpr::Expr(first)), Unnamed(FunctionArgExpr::Expr(last)), _] =
                &mut args[..]
            && self.needs_zone([first, last])
        {
            for end in [first, last] {
                *end = gaps::cast(end.clone(), ast::DataType::Timestamp(None, TimezoneInfo::Tz));
            }
        }
        ControlFlow::Continue(())
    }
}

impl Zones<'_> {
    fn needs_zone(&self, ends: [&Expr; 2]) -> bool {
        let type_of = |end: &Expr| true_type(plan(end.clone(), self.0).ok()?, self.0).ok();
        let types: Vec<_> = ends.into_iter().filter_map(type_of).collect();
        matches!(exact::preferred_type(&types), Some(DataType::Timestamp(_, Some(_))))
    }
}

fn plan(expr: Expr, state: &SessionState) -> Result<logical_expr::Expr> {
    state.create_logical_expr_from_sql_expr(ExprWithAlias { expr, alias: None }, &DFSchema::empty())
}

/// The type that a constant would have in a `SELECT`.
fn true_type(value: logical_expr::Expr, state: &SessionState) -> Result<DataType> {
    let exact = state.optimize(&LogicalPlanBuilder::empty(true).project([value])?.build()?)?;
    Ok(exact.schema().field(0).data_type().clone())
}

/// Refuses an argument whose value would be another one in a `SELECT`.
pub(crate) fn check(statement: &Statement, state: &SessionState) -> Result<()> {
    for expr in computed(statement) {
        let context = SimplifyContext::builder()
            .with_config_options(state.config_options().clone())
            .with_query_execution_start_time(state.execution_props().query_execution_start_time);
        let simplifier = ExprSimplifier::new(context.build());
        let none = DFSchema::empty();
        // The planner explains arguments that are no constants.
        let Ok(value) = plan(expr, state) else { continue };
        let early = simplifier.simplify(simplifier.coerce(value.clone(), &none)?)?;
        if early.as_literal().is_none() {
            continue;
        }
        if true_type(value.clone(), state)?.is_decimal() {
            return refuse("a numeric as an argument in FROM. Cast it to bigint");
        }
        let differs = binary_expr(value, Operator::IsDistinctFrom, early);
        let test = state.optimize(&LogicalPlanBuilder::empty(true).filter(differs)?.build()?)?;
        if !matches!(test, LogicalPlan::EmptyRelation(rows) if !rows.produce_one_row) {
            return refuse(
                "an argument in FROM that overflows, is rounded, or adds hours to a date. Write its value, or cast the date to timestamp",
            );
        }
    }
    Ok(())
}
