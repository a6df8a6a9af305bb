//! The functions that guards add to a plan.

use std::ops::RangeInclusive;
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray};
use datafusion::arrow::compute::cast_with_options;
use datafusion::arrow::compute::kernels::numeric;
use datafusion::arrow::datatypes::{
    DataType, Decimal128Type, Decimal256Type, Field, FieldRef, Int64Type, TimeUnit,
};
use datafusion::arrow::error::ArrowError;
use datafusion::arrow::temporal_conversions::{
    MICROSECONDS_IN_DAY, MILLISECONDS_IN_DAY, NANOSECONDS_IN_DAY, SECONDS_IN_DAY,
};
use datafusion::common::internal_err;
use datafusion::error::{DataFusionError, Result};
use datafusion::logical_expr::{
    ColumnarValue, Expr, Operator, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl,
    Signature, Volatility, create_udf,
};
use datafusion::physical_expr_common::datum::apply;
use net_sql_wire::ErrorKind;
use strum::{EnumIter, IntoStaticStr};

use crate::error::wrap;
use crate::functions::STRICT;

/// The years 1 to 9999, in days since 1970.
const DAYS: RangeInclusive<i64> = -719_162..=2_932_896;

pub(crate) fn overflow(of: &DataType) -> DataFusionError {
    let advice = match of {
        DataType::Duration(_) | DataType::Interval(_) => {
            "an interval has overflowed. Compute with extract(epoch FROM ..) of each time"
        }
        DataType::Date32 => "a date has overflowed. Its year must lie between 1 and 9999",
        DataType::Timestamp(..) => "a time has overflowed. Its year must lie between 1678 and 2261",
        _ if of.is_decimal() => "a numeric has overflowed. Cast its inputs to float",
        _ => "an integer has overflowed. Cast its inputs to numeric(38) or float",
    };
    wrap(ErrorKind::Invalid.error(advice))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EnumIter, IntoStaticStr)]
#[strum(prefix = "checked_", serialize_all = "snake_case")]
pub(super) enum Check {
    Add,
    Subtract,
    Multiply,
    Negate,
    /// Passes a value on, unless it is a decimal with more digits than its type, or a time beyond its range.
    Range,
    /// Passes its first operand on, and hides it from the optimiser. With a random second operand, it seems
    /// neither constant nor sorted.
    Opaque,
}

impl Check {
    pub(super) fn instead_of(operator: Operator) -> Option<Self> {
        match operator {
            Operator::Plus => Some(Self::Add),
            Operator::Minus => Some(Self::Subtract),
            Operator::Multiply => Some(Self::Multiply),
            _ => None,
        }
    }

    pub(super) fn function(self) -> ScalarUDF {
        Checked(self, Signature::variadic_any(Volatility::Immutable)).into()
    }

    pub(super) fn of(self, operands: impl Into<Vec<Expr>>) -> Expr {
        self.function().call(operands.into())
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Checked(Check, Signature);

impl ScalarUDFImpl for Checked {
    fn name(&self) -> &str {
        self.0.into()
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
        let field = Field::new(self.name(), first.data_type().clone(), is_nullable);
        Ok(field.with_metadata(first.metadata().clone()).into())
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let result = match (self.0, &call.args[..]) {
            (Check::Add, [left, right]) => apply(left, right, numeric::add),
            (Check::Subtract, [left, right]) => apply(left, right, numeric::sub),
            (Check::Multiply, [left, right]) => apply(left, right, numeric::mul),
            (Check::Negate, [value]) => {
                numeric::neg(&value.to_array(call.number_rows)?).map(Into::into).map_err(Into::into)
            }
            (Check::Range, [value]) => ensure_in_range(&value.to_array(call.number_rows)?)
                .map(|()| value.clone())
                .map_err(Into::into),
            (Check::Opaque, [value, ..]) => Ok(value.clone()),
            _ => return internal_err!("wrong operands"),
        };
        result.map_err(|_| overflow(call.return_type()))
    }
}

fn ensure_in_range(values: &ArrayRef) -> Result<(), ArrowError> {
    let ticks_per_day = match *values.data_type() {
        DataType::Decimal128(digits, _) => {
            return values.as_primitive::<Decimal128Type>().validate_decimal_precision(digits);
        }
        DataType::Decimal256(digits, _) => {
            return values.as_primitive::<Decimal256Type>().validate_decimal_precision(digits);
        }
        DataType::Date32 => 1,
        DataType::Timestamp(TimeUnit::Second, _) => SECONDS_IN_DAY,
        DataType::Timestamp(TimeUnit::Millisecond, _) => MILLISECONDS_IN_DAY,
        DataType::Timestamp(TimeUnit::Microsecond, _) => MICROSECONDS_IN_DAY,
        DataType::Timestamp(TimeUnit::Nanosecond, _) => NANOSECONDS_IN_DAY,
        _ => return Ok(()),
    };
    let ticks = cast_with_options(values, &DataType::Int64, &STRICT)?;
    let is_known = |tick: i64| DAYS.contains(&tick.div_euclid(ticks_per_day));
    if ticks.as_primitive::<Int64Type>().iter().flatten().all(is_known) {
        Ok(())
    } else {
        Err(ArrowError::ArithmeticOverflow("time".into()))
    }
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
