//! The functions that take the place of inexact operations.

use std::borrow::Cow;
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, StringArray};
use datafusion::arrow::compute::kernels::numeric;
use datafusion::arrow::compute::{CastOptions, cast_with_options};
use datafusion::arrow::datatypes::{
    DataType, Decimal128Type, Decimal256Type, Field, FieldRef, Int64Type, IntervalMonthDayNano,
    IntervalMonthDayNanoType, IntervalUnit,
};
use datafusion::arrow::error::ArrowError;
use datafusion::arrow::temporal_conversions::NANOSECONDS_IN_DAY;
use datafusion::arrow::util::display::FormatOptions;
use datafusion::common::{ScalarValue, internal_err};
use datafusion::error::{DataFusionError, Result};
use datafusion::logical_expr::{
    ColumnarValue, Expr, Operator, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl,
    Signature, Volatility, create_udf,
};
use datafusion::physical_expr_common::datum::apply;
use net_sql_wire::ErrorKind;

use crate::error::{fail, wrap};

const INTERVAL: DataType = DataType::Interval(IntervalUnit::MonthDayNano);
const STRICT: CastOptions = CastOptions { safe: false, format_options: FormatOptions::new() };

fn overflow(of: &DataType) -> DataFusionError {
    let advice = match of {
        DataType::Decimal256(..) => "a numeric has overflowed. Cast its inputs to float",
        DataType::Duration(_) | DataType::Interval(_) => {
            "an interval has overflowed. Compute with extract(epoch FROM ..) of each time"
        }
        DataType::Timestamp(..) => "a time has overflowed. Its year must lie between 1678 and 2261",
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
    /// Passes a value on, unless it is a decimal with more digits than its type, or a time cut to its range.
    Digits,
    /// Passes a text on, unless it has more decimals than the second operand says.
    Decimals,
    /// Writes a float or a text as a number without an exponent. A float gets its shortest form: 8.03, not 8.0299.
    Plain,
    /// Splits a duration into days and a rest, as PostgreSQL does.
    Days,
    /// Gives intervals of the same length the same form. A month has 30 days.
    Length,
    /// Passes its first operand on. A random second one hides from the optimiser that it is constant or sorted.
    Opaque,
}

impl Check {
    pub(super) const ALL: [Self; 10] = {
        use Check::{
            Add, Days, Decimals, Digits, Length, Multiply, Negate, Opaque, Plain, Subtract,
        };
        [Add, Subtract, Multiply, Negate, Digits, Decimals, Plain, Days, Length, Opaque]
    };

    fn name(self) -> &'static str {
        match self {
            Self::Add => "checked_add",
            Self::Subtract => "checked_subtract",
            Self::Multiply => "checked_multiply",
            Self::Negate => "checked_negate",
            Self::Digits => "checked_digits",
            Self::Decimals => "checked_decimals",
            Self::Plain => "checked_plain",
            Self::Days => "checked_days",
            Self::Length => "checked_length",
            Self::Opaque => "opaque",
        }
    }

    fn operator(self) -> Option<Operator> {
        match self {
            Self::Add => Some(Operator::Plus),
            Self::Subtract => Some(Operator::Minus),
            Self::Multiply => Some(Operator::Multiply),
            _ => None,
        }
    }

    pub(super) fn instead_of(operator: Operator) -> Option<Self> {
        Self::ALL.into_iter().find(|check| check.operator() == Some(operator))
    }

    pub(super) fn function(self) -> ScalarUDF {
        let operands = if self.operator().is_some() || matches!(self, Self::Decimals | Self::Opaque)
        {
            2
        } else {
            1
        };
        Checked(self, Signature::any(operands, Volatility::Immutable)).into()
    }

    pub(super) fn of(self, operands: impl Into<Vec<Expr>>) -> Expr {
        self.function().call(operands.into())
    }

    pub(super) fn is(self, expression: &Expr) -> bool {
        matches!(expression, Expr::ScalarFunction(call) if call.name() == self.name())
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Checked(Check, Signature);

impl ScalarUDFImpl for Checked {
    fn name(&self) -> &str {
        self.0.name()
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
            Check::Plain => DataType::Utf8,
            Check::Days | Check::Length => INTERVAL,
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
            (Check::Opaque, [value, _]) => Ok(value.clone()),
            (Check::Plain, [value]) => unary(value, plain),
            (Check::Length, [value]) => unary(value, normalize),
            (Check::Decimals, [text, ColumnarValue::Scalar(ScalarValue::Int8(Some(most)))]) => {
                return check_decimals(&text.to_array(call.number_rows)?, *most)
                    .map(|()| text.clone());
            }
            _ => return internal_err!("wrong operands"),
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
        // A cast from a float stops at the ends of the range.
        DataType::Timestamp(..) => {
            let ticks = cast_with_options(array, &DataType::Int64, &STRICT)?;
            let mut ticks = ticks.as_primitive::<Int64Type>().iter().flatten();
            if ticks.any(|tick| tick == i64::MIN || tick == i64::MAX) {
                return Err(ArrowError::ArithmeticOverflow("time".into()));
            }
        }
        _ => {}
    }
    Ok(array.clone())
}

fn check_decimals(texts: &ArrayRef, most: i8) -> Result<()> {
    let texts = cast_with_options(texts, &DataType::Utf8, &STRICT)?;
    for text in texts.as_string::<i32>().iter().flatten() {
        if let ScalarValue::Decimal128(.., scale) | ScalarValue::Decimal256(.., scale) =
            crate::numeric::parse(text)?
            && scale > most
        {
            let text = format!(
                "'{text}' has more decimals than the numeric beside it. Cast it to a wider numeric"
            );
            return fail(ErrorKind::Invalid, text);
        }
    }
    Ok(())
}

fn plain(array: &ArrayRef) -> Result<ArrayRef, ArrowError> {
    let texts = cast_with_options(array, &DataType::Utf8, &STRICT)?;
    // A float with more than 76 decimals is no numeric, but it can be rounded to one.
    let expand =
        |text: &str| match crate::numeric::parse(text).and_then(|it| it.cast_to(&DataType::Utf8)) {
            Ok(number) => number.to_string(),
            Err(_) => text.parse::<f64>().map_or(text.to_owned(), |float| float.to_string()),
        };
    let texts = texts.as_string::<i32>().iter().map(|text| {
        text.map(
            |text| if text.contains(['e', 'E']) { Cow::Owned(expand(text)) } else { text.into() },
        )
    });
    Ok(Arc::new(texts.collect::<StringArray>()))
}

fn normalize(array: &ArrayRef) -> Result<ArrayRef, ArrowError> {
    let intervals = cast_with_options(array, &INTERVAL, &STRICT)?;
    let normalize = |IntervalMonthDayNano { months, days, nanoseconds }| {
        let days =
            30 * i64::from(months) + i64::from(days) + nanoseconds.div_euclid(NANOSECONDS_IN_DAY);
        let days = days.try_into().map_err(|_| ArrowError::ArithmeticOverflow("days".into()))?;
        Ok::<_, ArrowError>(IntervalMonthDayNano::new(
            0,
            days,
            nanoseconds.rem_euclid(NANOSECONDS_IN_DAY),
        ))
    };
    let intervals = intervals.as_primitive::<IntervalMonthDayNanoType>();
    Ok(Arc::new(intervals.try_unary::<_, IntervalMonthDayNanoType, _>(normalize)?))
}

fn split_days(array: &ArrayRef) -> Result<ArrayRef, ArrowError> {
    let whole = cast_with_options(array, &INTERVAL, &STRICT)?;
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
