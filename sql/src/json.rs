//! Makes `->` fail for an integer beyond 64 bits. The library's `json_get` gives `NULL`, as for a missing field.

use std::sync::Arc;

use datafusion::arrow::array::Array;
use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::logical_expr::{
    ColumnarValue, Expr, LogicalPlan, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    Volatility,
};
use datafusion::optimizer::AnalyzerRule;
use datafusion_functions_json::udfs::{json_as_text_udf, json_get_udf};
use net_sql_wire::ErrorKind;

use crate::error::fail;

/// Takes the place of `json_get`, after the library has joined the steps of each path.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) struct CheckedGet(Signature);

impl CheckedGet {
    pub(crate) fn new() -> Self {
        Self(Signature::variadic_any(Volatility::Immutable))
    }
}

impl ScalarUDFImpl for CheckedGet {
    fn name(&self) -> &str {
        "json_get"
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, arguments: &[DataType]) -> Result<DataType> {
        json_get_udf().return_type(arguments)
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let (values, rows) = (json_get_udf().invoke_with_args(call.clone())?, call.number_rows);
        let nulls = values.to_array(rows)?.logical_null_count();
        if nulls > 0 {
            let types: Vec<_> = call.args.iter().map(ColumnarValue::data_type).collect();
            let return_field = Field::new("", json_as_text_udf().return_type(&types)?, true).into();
            let texts =
                json_as_text_udf().invoke_with_args(ScalarFunctionArgs { return_field, ..call })?;
            if texts.to_array(rows)?.logical_null_count() < nulls {
                let text = "-> cannot read an integer that is too large for bigint. Use ->>";
                return fail(ErrorKind::Invalid, text);
            }
        }
        Ok(values)
    }
}

impl AnalyzerRule for CheckedGet {
    fn name(&self) -> &str {
        "checked_json_get"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        let checked = Arc::new(ScalarUDF::from(Self::new()));
        let replace = |expression| match expression {
            Expr::ScalarFunction(call) if call.func == json_get_udf() => {
                Ok(Transformed::yes(checked.call(call.args)))
            }
            other => Ok(Transformed::no(other)),
        };
        plan.transform_up_with_subqueries(|node| {
            node.map_expressions(|it| it.transform_up(replace))
        })
        .data()
    }
}
