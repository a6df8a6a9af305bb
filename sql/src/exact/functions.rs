//! The functions that fail on an overflow.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray};
use datafusion::arrow::compute::kernels::numeric;
use datafusion::arrow::compute::{CastOptions, cast_with_options};
use datafusion::arrow::datatypes::{
    DataType, Decimal128Type, Decimal256Type, Field, FieldRef, IntervalMonthDayNano,
    IntervalMonthDayNanoType, IntervalUnit,
};
use datafusion::arrow::error::ArrowError;
use datafusion::arrow::temporal_conversions::NANOSECONDS_IN_DAY;
use datafusion::arrow::util::display::FormatOptions;
use datafusion::common::internal_err;
use datafusion::error::{DataFusionError, Result};
use datafusion::logical_expr::{
    ColumnarValue, Expr, Operator, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl,
    Signature, Volatility, create_udf,
};
use datafusion::physical_expr_common::datum::apply;
use net_sql_wire::ErrorKind;

use crate::error::wrap;

const STRICT: CastOptions = CastOptions { safe: false, format_options: FormatOptions::new() };

fn overflow(of: &DataType) -> DataFusionError {
    let advice = match of {
        DataType::Decimal256(..) => "a numeric has overflowed. Cast its inputs to float",
        DataType::Duration(_) | DataType::Interval(_) => {
            "an interval has overflowed. Compute with extract(epoch FROM ..) of each time"
        }
        _ if of.is_decimal() => "a numeric has overflowed. Cast its inputs to numeric(76) or float",
        _ => "an integer has overflowed. Cast its inputs to numeric(38) or float",
    };
    wrap(ErrorKind::Invalid.error(advice))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Check {
    Add,
    Subtract,
    Multiply,
    Negate,
    /// Passes a decimal on, unless it has more digits than its type. Arrow would print it without the last ones.
    Digits,
    /// Splits a duration into days and a rest. `extract` counts each unit of a whole duration in 32 bits.
    Days,
}

impl Check {
    pub(super) fn operator(self) -> Option<Operator> {
        match self {
            Self::Add => Some(Operator::Plus),
            Self::Subtract => Some(Operator::Minus),
            Self::Multiply => Some(Operator::Multiply),
            Self::Negate | Self::Digits | Self::Days => None,
        }
    }

    pub(super) fn function(self) -> ScalarUDF {
        let operands = if self.operator().is_some() { 2 } else { 1 };
        Checked(self, Signature::any(operands, Volatility::Immutable)).into()
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Checked(Check, Signature);

impl ScalarUDFImpl for Checked {
    fn name(&self) -> &str {
        match self.0 {
            Check::Add => "checked_add",
            Check::Subtract => "checked_subtract",
            Check::Multiply => "checked_multiply",
            Check::Negate => "checked_negate",
            Check::Digits => "checked_digits",
            Check::Days => "checked_days",
        }
    }

    /// The name of the replaced expression, by which later steps of the plan find its column.
    fn schema_name(&self, operands: &[Expr]) -> Result<String> {
        let name = |operand: &Expr| operand.schema_name().to_string();
        Ok(match (self.0.operator(), operands) {
            (Some(operator), [left, right]) => format!("{} {operator} {}", name(left), name(right)),
            (None, [value]) if self.0 == Check::Negate => format!("(- {})", name(value)),
            _ => operands.iter().map(name).collect(),
        })
    }

    fn signature(&self) -> &Signature {
        &self.1
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        internal_err!("return_field_from_args gives the type")
    }

    fn return_field_from_args(&self, call: ReturnFieldArgs) -> Result<FieldRef> {
        let Some(first) = call.arg_fields.first() else { return internal_err!("no operand") };
        let is_nullable = call.arg_fields.iter().any(|field| field.is_nullable());
        let of = match self.0 {
            Check::Days => DataType::Interval(IntervalUnit::MonthDayNano),
            _ => first.data_type().clone(),
        };
        Ok(Field::new(self.name(), of, is_nullable).into())
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let unary = |value: &ColumnarValue, kernel: Kernel| -> Result<ColumnarValue> {
            Ok(kernel(&value.to_array(call.number_rows)?)?.into())
        };
        let result = match (self.0, &call.args[..]) {
            (Check::Add, [left, right]) => apply(left, right, numeric::add),
            (Check::Subtract, [left, right]) => apply(left, right, numeric::sub),
            (Check::Multiply, [left, right]) => apply(left, right, numeric::mul),
            (Check::Negate, [value]) => unary(value, |array| numeric::neg(array)),
            (Check::Digits, [value]) => unary(value, check_digits),
            (Check::Days, [value]) => unary(value, split_days),
            _ => return internal_err!("wrong number of operands"),
        };
        result.map_err(|_| overflow(call.return_type()))
    }
}

type Kernel = fn(&ArrayRef) -> Result<ArrayRef, ArrowError>;

fn check_digits(array: &ArrayRef) -> Result<ArrayRef, ArrowError> {
    match *array.data_type() {
        DataType::Decimal128(digits, _) => {
            array.as_primitive::<Decimal128Type>().validate_decimal_precision(digits)?;
        }
        DataType::Decimal256(digits, _) => {
            array.as_primitive::<Decimal256Type>().validate_decimal_precision(digits)?;
        }
        _ => {}
    }
    Ok(array.clone())
}

fn split_days(array: &ArrayRef) -> Result<ArrayRef, ArrowError> {
    let whole = cast_with_options(array, &DataType::Interval(IntervalUnit::MonthDayNano), &STRICT)?;
    let split = |IntervalMonthDayNano { nanoseconds, .. }| {
        let days = (nanoseconds / NANOSECONDS_IN_DAY) as i32;
        IntervalMonthDayNano::new(0, days, nanoseconds % NANOSECONDS_IN_DAY)
    };
    let whole = whole.as_primitive::<IntervalMonthDayNanoType>();
    Ok(Arc::new(whole.unary::<_, IntervalMonthDayNanoType>(split)))
}

/// A cast whose error names the overflow.
pub(super) fn narrowing(from: &DataType, to: DataType) -> ScalarUDF {
    let result = to.clone();
    let narrow = move |sums: &[ColumnarValue]| {
        let [sums] = &ColumnarValue::values_to_arrays(sums)?[..] else {
            return internal_err!("wrong number of operands");
        };
        let between = if matches!(to, DataType::Duration(_)) { &DataType::Int64 } else { &to };
        let sums = cast_with_options(sums, between, &STRICT).map_err(|_| overflow(&to))?;
        Ok(cast_with_options(&sums, &to, &STRICT)?.into())
    };
    create_udf("checked_sum", vec![from.clone()], result, Volatility::Immutable, Arc::new(narrow))
}
