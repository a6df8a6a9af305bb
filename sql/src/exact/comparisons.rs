//! `BETWEEN`, `IN` and `CASE x WHEN`. DataFusion gives all their operands one type, and PostgreSQL types each
//! comparison: a float in one must not round the other, and beside a date, a text loses its hours.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::logical_expr::{Between, Case, Expr, ExprSchemable, not};

use super::parameters::rank;
use super::{Rewritten, prepare_value};
use crate::error::refuse;

pub(super) fn prepare(expression: Expr, inputs: &DFSchema) -> Rewritten<Expr> {
    let (tested, others): (&Expr, Vec<&Expr>) = match &expression {
        Expr::Between(test) => (&test.expr, vec![&test.low, &test.high]),
        // Items without columns share a type in PostgreSQL too.
        Expr::InList(test) if test.list.iter().any(may_vary) => {
            (&test.expr, test.list.iter().collect())
        }
        Expr::Case(Case { expr: Some(value), when_then_expr, .. }) => {
            (value, when_then_expr.iter().map(|(key, _)| &**key).collect())
        }
        _ => return Ok(Transformed::no(expression)),
    };
    let own = tested.get_type(inputs)?;
    let types: Vec<_> = others.iter().map(|it| it.get_type(inputs)).collect::<Result<_>>()?;
    // A float stays one in each comparison, and `reals` chooses its width.
    if own.is_floating() || !needs_several_types(&own, &types) {
        return Ok(Transformed::no(expression));
    }
    match expression {
        // A parameter would have the type of its first comparison, and a text in quotes that of each.
        Expr::Between(Between { expr, negated, low, high }) if !own.is_string() => {
            let above = prepare_value(expr.clone().gt_eq(*low), inputs)?.data;
            let both = above.and(prepare_value(expr.lt_eq(*high), inputs)?.data);
            Ok(Transformed::yes(if negated { not(both) } else { both }))
        }
        _ => refuse(
            "this comparison with several kinds of numbers, times or texts. Cast its operands to one type",
        ),
    }
}

fn may_vary(item: &Expr) -> bool {
    let varies = |part: &Expr| {
        Ok(matches!(
            part,
            Expr::Column(_) | Expr::ScalarSubquery(_) | Expr::Exists(_) | Expr::InSubquery(_)
        ))
    };
    item.exists(varies).unwrap_or(true)
}

fn needs_several_types(tested: &DataType, others: &[DataType]) -> bool {
    // Two texts are compared as texts, which have no rank.
    let common = |of: &DataType| {
        (!of.is_string() || !tested.is_string()).then(|| rank(of).max(rank(tested)))
    };
    let ranks = || others.iter().filter(|of| !of.is_null()).map(common);
    ranks().min() != ranks().max()
}
