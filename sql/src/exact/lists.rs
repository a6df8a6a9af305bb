//! `IN` of a list, and `ANY` and `ALL` of an array.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use datafusion::common::tree_node::Transformed;
use datafusion::functions_nested::expr_fn::{array_empty, array_has};
use datafusion::logical_expr::{Expr, ExprSchemable, Operator, cast};

use super::Rewritten;
use super::casts::maximize_precision;
use super::functions::Check;
use crate::error::refuse;

/// Runs before DataFusion adds its casts.
pub(super) fn prepare(expression: Expr, inputs: &DFSchema) -> Rewritten<Expr> {
    match &expression {
        // `= ANY` is NULL if only a NULL in the list could match, and false for an empty list. For a constant
        // list the optimiser removes both additions, so that the condition still narrows a scan.
        Expr::ScalarFunction(call)
            if let ("array_has", [list, value]) = (call.name(), &call.args[..])
                && let DataType::List(element) = list.get_type(inputs)? =>
        {
            let of = value.get_type(inputs)?;
            let element = element.data_type();
            let mut value = value.clone();
            maximize_precision(&mut value, inputs)?;
            let is_found =
                search((list, element), (&value, &of)).or(Check::Unknown.of([list.clone()]));
            return Ok(Transformed::yes(is_found.and(!array_empty(list.clone()))));
        }
        // The other operators compare with the least or greatest element, and '10' is less than '9'.
        Expr::BinaryExpr(both) => {
            for (end, other) in [(&both.left, &both.right), (&both.right, &both.left)] {
                if matches!(&**end, Expr::ScalarFunction(it) if matches!(it.name(), "array_min" | "array_max"))
                    && end.get_type(inputs)?.is_string()
                    && !matches!(other.get_type(inputs)?, of if of.is_string() || of.is_null())
                {
                    return refuse("this ANY or ALL of texts beside another type. Cast the array");
                }
            }
        }
        _ => {}
    }
    Ok(Transformed::no(expression))
}

/// Whether an array has a value. Both come with their types.
fn search((list, element): (&Expr, &DataType), (value, of): (&Expr, &DataType)) -> Expr {
    let cast_all = |list, to| cast(list, DataType::new_list(to, true));
    let texts = || cast_all(list.clone(), DataType::Utf8);
    if element.is_floating() && of.is_numeric() || of.is_floating() && element.is_numeric() {
        // Arrow reads a text as the nearest float, but not a long numeric.
        let list =
            cast_all(if element.is_decimal() { texts() } else { list.clone() }, DataType::Float64);
        return array_has(list, cast(value.clone(), DataType::Float64));
    }
    // DataFusion finds no common type for a numeric and other numbers, but it reads texts.
    let needs_texts = of.is_decimal() && element.is_integer();
    array_has(if needs_texts { texts() } else { list.clone() }, value.clone())
}

/// `IN` takes an item for a constant if it gives a single value for no rows, as a `CASE` does. A check gives
/// none.
pub(super) fn keep_variable(mut expression: Expr) -> Rewritten<Expr> {
    let items = match &mut expression {
        Expr::InList(test) => &mut test.list,
        // The optimiser makes an `IN` of its search.
        Expr::ScalarFunction(call) if call.name() == "make_array" => &mut call.args,
        _ => return Ok(Transformed::no(expression)),
    };
    for item in items.iter_mut().filter(|it| it.as_literal().is_none()) {
        *item = Check::Digits.of([std::mem::take(item)]);
    }
    Ok(Transformed::yes(expression))
}

/// The optimiser intersects two lists for the same value by the texts of their items, and forgets `NULL`. It
/// also makes such lists from arrays, and from `x = 1 OR x = 2`.
pub(super) fn keep_apart(mut expression: Expr) -> Rewritten<Expr> {
    let list = match &mut expression {
        Expr::BinaryExpr(either)
            if either.op == Operator::Or
                && matches!(&*either.right, Expr::BinaryExpr(test) if test.op == Operator::Eq) =>
        {
            &mut *either.right
        }
        Expr::InList(_) => &mut expression,
        Expr::ScalarFunction(call) if call.name() == "array_has" => &mut expression,
        _ => return Ok(Transformed::no(expression)),
    };
    *list = Check::Unmerged.of([std::mem::take(list)]);
    Ok(Transformed::yes(expression))
}
