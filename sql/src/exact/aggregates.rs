//! Aggregates of floats without two shortcuts of DataFusion.
//!
//! A moving window subtracts the rows that leave it, which keeps their rounding errors, and NaN forever. `min`
//! and `max` of groups start from the largest finite float, and lose their result at a NaN. Statistics such as
//! `var_pop` may turn NaN or infinity into an ordinary number, so they refuse both.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray};
use datafusion::arrow::compute::concat;
use datafusion::arrow::datatypes::{DataType, FieldRef, Float64Type};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, ScalarValue, internal_err};
use datafusion::error::Result;
use datafusion::functions_aggregate::min_max::{max_udaf, min_udaf};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, Expr, ExprSchemable, Signature,
    WindowFunctionDefinition,
};

use super::Rewritten;
use super::functions::Check;
use crate::error::refuse;

/// The fourth power of a larger value could overflow in a sum.
const MAX_OF_STATISTICS: f64 = 1e70;

/// The functions that may travel to the replica of a log.
pub(super) fn extremes() -> [AggregateUDF; 2] {
    [plain(&min_udaf()), plain(&max_udaf())]
}

fn plain(inner: &Arc<AggregateUDF>) -> AggregateUDF {
    Plain { name: format!("float_{}", inner.name()), inner: inner.clone() }.into()
}

pub(super) fn check(mut expression: Expr, inputs: &DFSchema) -> Rewritten<Expr> {
    let is_call = matches!(expression, Expr::AggregateFunction(_) | Expr::WindowFunction(_));
    if !is_call || !expression.get_type(inputs)?.is_floating() {
        return Ok(Transformed::no(expression));
    }
    let has_changed = require_finite(&mut expression);
    let is_extreme = |function: &AggregateUDF| matches!(function.name(), "min" | "max");
    let function = match &mut expression {
        Expr::AggregateFunction(call) => Some(&mut call.func).filter(|it| is_extreme(it)),
        Expr::WindowFunction(call) => match &mut call.fun {
            WindowFunctionDefinition::AggregateUDF(it) => Some(it).filter(|it| !is_extreme(it)),
            WindowFunctionDefinition::WindowUDF(_) => None,
        },
        _ => None,
    };
    let Some(function) = function else {
        return Ok(Transformed::new_transformed(expression, has_changed));
    };
    *function = Arc::new(plain(function));
    Ok(Transformed::yes(expression))
}

/// Checks the arguments of a statistic; whether the call is one.
fn require_finite(call: &mut Expr) -> bool {
    let (name, arguments) = match call {
        Expr::AggregateFunction(call) => (call.func.name(), &mut call.params.args),
        Expr::WindowFunction(call) => (call.fun.name(), &mut call.params.args),
        _ => return false,
    };
    let is_statistic =
        ["var", "stddev", "corr", "covar", "regr"].iter().any(|it| name.starts_with(it));
    for argument in arguments.iter_mut().filter(|_| is_statistic) {
        *argument = Check::Finite.of([std::mem::take(argument)]);
    }
    is_statistic
}

pub(super) fn ensure_finite(values: &ArrayRef) -> Result<()> {
    let mut floats = values.as_primitive_opt::<Float64Type>().into_iter().flatten().flatten();
    if floats.all(|float| float.abs() <= MAX_OF_STATISTICS) {
        Ok(())
    } else {
        refuse(
            "a variance, correlation or regression of NaN or of a value beyond 1e70. Use nullif or WHERE",
        )
    }
}

/// An aggregate that uses only its plain accumulator.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Plain {
    name: String,
    inner: Arc<AggregateUDF>,
}

impl AggregateUDFImpl for Plain {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        self.inner.signature()
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        self.inner.coerce_types(types)
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        self.inner.return_type(types)
    }

    fn state_fields(&self, call: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        self.inner.state_fields(call)
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        self.inner.order_sensitivity()
    }

    fn accumulator(&self, call: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        self.inner.accumulator(call)
    }

    fn create_sliding_accumulator(&self, call: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        let AccumulatorArgs { return_field, ignore_nulls, is_reversed, is_distinct, .. } = call;
        let inner = self.inner.clone();
        let schema = call.schema.clone();
        let name = call.name.to_owned();
        let lists = (call.order_bys.to_vec(), call.exprs.to_vec(), call.expr_fields.to_vec());
        let begin = move || {
            inner.accumulator(AccumulatorArgs {
                return_field: return_field.clone(),
                schema: &schema,
                name: &name,
                order_bys: &lists.0,
                exprs: &lists.1,
                expr_fields: &lists.2,
                ignore_nulls,
                is_reversed,
                is_distinct,
            })
        };
        Ok(Box::new(Frame { columns: Vec::new(), begin: Box::new(begin) }))
    }
}

/// The rows of a moving window. As in PostgreSQL, each result is computed from all of them.
struct Frame {
    columns: Vec<ArrayRef>,
    begin: Box<dyn Fn() -> Result<Box<dyn Accumulator>> + Send + Sync>,
}

impl std::fmt::Debug for Frame {
    fn fmt(&self, out: &mut std::fmt::Formatter) -> std::fmt::Result {
        out.debug_struct("Frame").finish_non_exhaustive()
    }
}

impl Accumulator for Frame {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        if self.columns.is_empty() {
            self.columns = values.to_vec();
            return Ok(());
        }
        for (column, new) in self.columns.iter_mut().zip(values) {
            *column = concat(&[column.as_ref(), new.as_ref()])?;
        }
        Ok(())
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        for (column, gone) in self.columns.iter_mut().zip(values) {
            let Some(rest) = column.len().checked_sub(gone.len()) else {
                return internal_err!("more rows leave a window than it has");
            };
            *column = column.slice(gone.len(), rest);
        }
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let mut all = (self.begin)()?;
        if !self.columns.is_empty() {
            all.update_batch(&self.columns)?;
        }
        all.evaluate()
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.columns.iter().map(|it| it.get_array_memory_size()).sum::<usize>()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        internal_err!("a window has no partial results")
    }

    fn merge_batch(&mut self, _: &[ArrayRef]) -> Result<()> {
        internal_err!("a window has no partial results")
    }
}
