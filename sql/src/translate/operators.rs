//! Plans the operators of JSON, and arithmetic with intervals.

use datafusion::arrow::datatypes::DataType::{self, Date32, Duration, Float64, Int64, Interval};
use datafusion::common::DFSchema;
use datafusion::error::Result;
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawBinaryExpr};
use datafusion::logical_expr::{Expr, ExprSchemable, ScalarUDF, cast, lit};
use datafusion::sql::sqlparser::ast::BinaryOperator::{
    Arrow, ArrowAt, AtArrow, Divide, HashArrow, HashLongArrow, LongArrow, Minus, Modulo, Multiply,
    Plus, Question, StringConcat,
};
use datafusion_functions_json::udfs::{json_as_text_udf, json_get_json_udf};

use crate::error::refuse;
use crate::functions::Function;
use crate::functions::json::is_json;
use crate::functions::times::LOCAL_TIME;

#[derive(Debug)]
pub(crate) struct Operators;

impl ExprPlanner for Operators {
    fn plan_binary_op(
        &self,
        both: RawBinaryExpr,
        inputs: &DFSchema,
    ) -> Result<PlannerResult<RawBinaryExpr>> {
        let RawBinaryExpr { op, left, right } = both;
        Ok(PlannerResult::Planned(match op {
            Arrow => follow(&json_get_json_udf(), left, vec![right]),
            LongArrow => follow(&json_as_text_udf(), left, vec![right]),
            HashArrow => follow(&json_get_json_udf(), left, path(right)),
            HashLongArrow => follow(&json_as_text_udf(), left, path(right)),
            Question => Function::JsonHas.of([text_of(left), right]),
            AtArrow => Function::JsonIncludes.of([text_of(left), text_of(right)]),
            ArrowAt => Function::JsonIncludes.of([text_of(right), text_of(left)]),
            StringConcat if is_json(&left, inputs) => {
                return refuse("|| of JSON. Use ->> for a text, or json_build_object");
            }
            Plus | Minus | Multiply | Divide | Modulo => {
                return Ok(arithmetic(RawBinaryExpr { op, left, right }, inputs));
            }
            _ => return Ok(PlannerResult::Original(RawBinaryExpr { op, left, right })),
        }))
    }
}

/// The text below `::json`. The operators check it themselves, and an index knows only the plain column.
fn text_of(json: Expr) -> Expr {
    Function::ParseJson.operand_in(&json).cloned().unwrap_or(json)
}

/// Joins the constant steps of `a->'b'->>'c'`, so that the text is read once.
fn follow(function: &ScalarUDF, json: Expr, steps: Vec<Expr>) -> Expr {
    let are_constant = |steps: &[Expr]| steps.iter().all(|it| it.as_literal().is_some());
    let start = match text_of(json) {
        Expr::ScalarFunction(call)
            if call.func == json_get_json_udf()
                && call.args.get(1..).is_some_and(are_constant)
                && are_constant(&steps) =>
        {
            call.args
        }
        other => vec![other],
    };
    function.call([start, steps].concat())
}

/// The steps of `'{tags,0}'`. The library reads an array itself.
fn path(steps: Expr) -> Vec<Expr> {
    let text = steps.as_literal().and_then(|it| it.try_as_str()?);
    let Some(list) = text.and_then(|it| it.strip_prefix('{')?.strip_suffix('}')) else {
        return vec![steps];
    };
    let step = |step: &str| step.parse::<i64>().map_or_else(|_| lit(step.trim_matches('"')), lit);
    list.split(',').map(str::trim).filter(|it| !it.is_empty()).map(step).collect()
}

fn arithmetic(both: RawBinaryExpr, inputs: &DFSchema) -> PlannerResult<RawBinaryExpr> {
    let RawBinaryExpr { op, left, right } = both;
    // DataFusion reports an unknown column later.
    let [of_left, of_right] =
        [&left, &right].map(|it| it.get_type(inputs).unwrap_or(DataType::Null));
    let is_span = |of: &DataType| matches!(of, Interval(_) | Duration(_));
    let scale = |span, factor| PlannerResult::Planned(Function::ScaleInterval.of([span, factor]));
    let prepare = |value: Expr, of: &DataType, other: &DataType| match of {
        // DataFusion would drop the hours that are added to a date.
        Date32 if is_span(other) => cast(value, LOCAL_TIME),
        // Ranks are unsigned. Beside another integer they would become numerics, and divide like those.
        _ if of.is_unsigned_integer() && value.as_literal().is_none() => cast(value, Int64),
        _ => value,
    };
    match (&op, is_span(&of_left), is_span(&of_right)) {
        (Multiply, true, false) => scale(left, cast(right, Float64)),
        (Multiply, false, true) => scale(right, cast(left, Float64)),
        (Divide, true, false) => scale(left, lit(1.0) / cast(right, Float64)),
        _ => PlannerResult::Original(RawBinaryExpr {
            op,
            left: prepare(left, &of_left, &of_right),
            right: prepare(right, &of_right, &of_left),
        }),
    }
}
