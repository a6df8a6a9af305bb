//! Subscripts and calls that DataFusion rewrites while it plans.

use std::ops::ControlFlow::{self, Break, Continue};

use datafusion::sql::sqlparser::ast::{
    AccessExpr, DataType, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Subscript,
};

use super::{cast, fill};

pub(super) fn adapt(expression: &mut Expr) -> ControlFlow<&'static str> {
    match expression {
        Expr::CompoundFieldAccess { root, access_chain } => {
            // It would make `nth_value` of `(array_agg(..))[n]`, and lose `DISTINCT`.
            if root.to_string().to_ascii_lowercase().contains("array_agg") {
                hide(root)?;
            }
            let mut subscripts = access_chain.iter_mut().filter_map(|step| match step {
                AccessExpr::Subscript(subscript) => Some(subscript),
                AccessExpr::Dot(_) => None,
            });
            subscripts.next().into_iter().for_each(sign);
            if subscripts.next().is_some() {
                return Break("an array with several dimensions");
            }
        }
        // It makes the same calls of `||`, which reads a literal as an array.
        Expr::Function(call)
            if matches!(
                &*call.name.to_string().to_ascii_lowercase(),
                "array_append" | "array_prepend"
            ) =>
        {
            let FunctionArguments::List(list) = &mut call.args else { return Continue(()) };
            for argument in &mut list.args {
                if let FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) = argument {
                    hide(value)?;
                }
            }
        }
        _ => {}
    }
    Continue(())
}

/// Encloses a value in a call that returns it.
fn hide(value: &mut Expr) -> ControlFlow<&'static str> {
    let Some(call) = fill("coalesce($1)", &[value]) else { return Break("this array") };
    *value = call;
    Continue(())
}

/// Lengths and ranks are unsigned, and a position must not be.
fn sign(subscript: &mut Subscript) {
    let positions = match subscript {
        Subscript::Index { index } => vec![index],
        Subscript::Slice { lower_bound, upper_bound, .. } => {
            lower_bound.iter_mut().chain(upper_bound).collect()
        }
    };
    for position in positions.into_iter().filter(|it| !matches!(it, Expr::Value(_))) {
        *position = cast(position.clone(), DataType::BigInt(None));
    }
}
