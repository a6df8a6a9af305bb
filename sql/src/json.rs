//! Lets `->` and `->>` fail where the library would give `NULL`, as for a missing field, or another element:
//! for numbers that do not fit, for JSON beyond its parser's limits, and for a text as a position.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray};
use datafusion::arrow::buffer::NullBuffer;
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Field, Float64Type};
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::logical_expr::{
    ColumnarValue, Expr, LogicalPlan, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
};
use datafusion::optimizer::AnalyzerRule;
use datafusion::prelude::SessionContext;
use datafusion_functions_json::udfs::{
    json_as_text_udf, json_contains_udf, json_get_array_udf, json_get_bool_udf, json_get_float_udf,
    json_get_int_udf, json_get_json_udf, json_get_str_udf, json_get_udf, json_length_udf,
    json_object_keys_udf,
};
use net_sql_wire::ErrorKind;

use crate::error::fail;

/// The limits of the parser, `jiter`.
const MAX_DEPTH: usize = 200;
const MAX_DIGITS: usize = 4_300;

/// The functions that follow a path, among them those for `->`, for `->>` and for their casts.
fn unchecked() -> [Arc<ScalarUDF>; 11] {
    [
        json_get_udf(),
        json_get_int_udf(),
        json_get_float_udf(),
        json_get_bool_udf(),
        json_get_str_udf(),
        json_as_text_udf(),
        json_contains_udf(),
        json_get_array_udf(),
        json_get_json_udf(),
        json_length_udf(),
        json_object_keys_udf(),
    ]
}

/// Plans that travel to logs name their functions, so the checked ones keep their names.
pub(crate) fn register(context: &SessionContext) {
    unchecked().into_iter().for_each(|function| context.register_udf(Checked(function).into()));
    context.add_analyzer_rule(Arc::new(AddChecks));
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Checked(Arc<ScalarUDF>);

impl ScalarUDFImpl for Checked {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn signature(&self) -> &Signature {
        self.0.signature()
    }

    fn return_type(&self, arguments: &[DataType]) -> Result<DataType> {
        self.0.return_type(arguments)
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let values = self.0.invoke_with_args(call.clone())?;
        let fields = values.to_array(call.number_rows)?;
        ensure_no_position(&call)?;
        ensure_within_limits(&call, &fields)?;
        if [json_get_udf(), json_get_int_udf()].contains(&self.0) {
            ensure_finite(&fields)?;
            ensure_no_lost_number(call, &fields)?;
        }
        Ok(values)
    }
}

/// Fails if a field that seems to be missing is a number.
fn ensure_no_lost_number(call: ScalarFunctionArgs, fields: &ArrayRef) -> Result<()> {
    let Some(found) = fields.logical_nulls().filter(|it| it.null_count() > 0) else {
        return Ok(());
    };
    let types: Vec<_> = call.args.iter().map(ColumnarValue::data_type).collect();
    let return_field = Field::new("", json_as_text_udf().return_type(&types)?, true).into();
    let texts = json_as_text_udf().invoke_with_args(ScalarFunctionArgs { return_field, ..call })?;
    let texts = cast(&texts.to_array(fields.len())?, &DataType::Utf8)?;
    let is_number = |text: &str| {
        text.ends_with(|last: char| last.is_ascii_digit()) && text.parse::<f64>().is_ok()
    };
    let mut both = found.iter().zip(texts.as_string::<i32>());
    if both.any(|(is_found, text)| !is_found && text.is_some_and(is_number)) {
        fail(
            ErrorKind::Invalid,
            "-> cannot read this number as a bigint. Use ->>, and cast to numeric or float",
        )
    } else {
        Ok(())
    }
}

/// Fails if the parser may have given up before a field that seems to be missing.
fn ensure_within_limits(call: &ScalarFunctionArgs, fields: &ArrayRef) -> Result<()> {
    let (Some(texts), Some(found)) =
        (call.args.first().filter(|it| it.data_type().is_string()), present(fields))
    else {
        return Ok(());
    };
    let texts = cast(&texts.to_array(call.number_rows)?, &DataType::Utf8)?;
    let mut both = found.iter().zip(texts.as_string::<i32>());
    if both.any(|(is_found, text)| !is_found && text.is_some_and(exceeds_limits)) {
        fail(
            ErrorKind::Invalid,
            format!(
                "-> and ->> read JSON of up to {MAX_DEPTH} levels, and numbers of up to {MAX_DIGITS} digits. Leave out this row"
            ),
        )
    } else {
        Ok(())
    }
}

/// The rows with a result. `json_contains` gives false for the others.
fn present(fields: &ArrayRef) -> Option<NullBuffer> {
    let tests = fields.as_boolean_opt().map(|it| NullBuffer::new(it.values().clone()));
    NullBuffer::union(tests.as_ref(), fields.logical_nulls().as_ref())
}

fn exceeds_limits(text: &str) -> bool {
    if text.len() <= 2 * MAX_DEPTH {
        return false;
    }
    // Both counts use vector instructions, and spare most texts the loop.
    let count = |test: fn(&u8) -> bool| text.bytes().filter(test).count();
    if count(|it| matches!(it, b'[' | b'{')) <= MAX_DEPTH && count(u8::is_ascii_digit) <= MAX_DIGITS
    {
        return false;
    }
    let mut bytes = text.bytes();
    let mut is_quoted = false;
    let mut depth = 0_usize;
    let mut digits = 0;
    while let Some(byte) = bytes.next() {
        digits = if !is_quoted && byte.is_ascii_digit() { digits + 1 } else { 0 };
        match byte {
            b'"' => is_quoted = !is_quoted,
            b'\\' => _ = bytes.next(),
            b'[' | b'{' if !is_quoted => depth += 1,
            b']' | b'}' if !is_quoted => depth = depth.saturating_sub(1),
            _ => {}
        }
        if depth > MAX_DEPTH || digits > MAX_DIGITS {
            return text.trim_start().starts_with(['[', '{']);
        }
    }
    false
}

/// JSON has no infinity, so the library would print `1e400` as `null`.
fn ensure_finite(fields: &ArrayRef) -> Result<()> {
    let (Some(fields), DataType::Union(kinds, _)) = (fields.as_union_opt(), fields.data_type())
    else {
        return Ok(());
    };
    let floats =
        kinds.iter().filter_map(|(kind, _)| fields.child(kind).as_primitive_opt::<Float64Type>());
    if floats.flatten().flatten().all(f64::is_finite) {
        Ok(())
    } else {
        fail(ErrorKind::Invalid, "-> cannot read this number as a float. Use ->>")
    }
}

/// Fails if a key that spells a number meets an array.
fn ensure_no_position(call: &ScalarFunctionArgs) -> Result<()> {
    let is_number = |key: Option<&str>| key.is_some_and(|it| it.parse::<i64>().is_ok());
    for (at, key) in
        call.args.iter().enumerate().skip(1).filter(|(_, key)| key.data_type().is_string())
    {
        if matches!(key, ColumnarValue::Scalar(key) if !is_number(key.try_as_str().flatten())) {
            continue;
        }
        let args = [&call.args[..at], &[ScalarValue::Int64(Some(0)).into()]].concat();
        let return_field = Field::new("", DataType::Boolean, true).into();
        let arrays = json_contains_udf().invoke_with_args(ScalarFunctionArgs {
            args,
            return_field,
            ..call.clone()
        })?;
        let arrays = arrays.to_array(call.number_rows)?;
        let keys = key.to_array(call.number_rows)?;
        let arrays = cast(&arrays, &DataType::Boolean)?;
        let keys = cast(&keys, &DataType::Utf8)?;
        if arrays
            .as_boolean()
            .iter()
            .zip(keys.as_string::<i32>())
            .any(|(is_array, key)| is_array == Some(true) && is_number(key))
        {
            return fail(
                ErrorKind::Invalid,
                "a position in an array of JSON is an integer. Write ->>1, not ->>'1'",
            );
        }
    }
    Ok(())
}

/// Runs after the library has joined the steps of each path.
#[derive(Debug)]
struct AddChecks;

impl AnalyzerRule for AddChecks {
    fn name(&self) -> &str {
        "check_json_integers"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        let replace = |expression| match expression {
            Expr::ScalarFunction(call) if unchecked().contains(&call.func) => {
                Ok(Transformed::yes(ScalarUDF::from(Checked(call.func)).call(call.args)))
            }
            other => Ok(Transformed::no(other)),
        };
        plan.transform_up_with_subqueries(|node| {
            node.map_expressions(|it| it.transform_up(replace))
        })
        .data()
    }
}
