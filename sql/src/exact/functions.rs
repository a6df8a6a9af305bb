//! The checked functions that replace inexact operations.

use std::sync::Arc;

use datafusion::arrow::compute::cast_with_options;
use datafusion::arrow::compute::kernels::numeric;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::{ScalarValue, internal_err};
use datafusion::error::{DataFusionError, Result};
use datafusion::logical_expr::{
    ColumnarValue, Expr, Operator, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl,
    Signature, Volatility, create_udf, lit,
};
use datafusion::physical_expr_common::datum::apply;
use net_sql_wire::ErrorKind;
use strum::{EnumIter, IntoEnumIterator, IntoStaticStr};

use super::kernels::{self, INTERVAL, Kernel, STRICT};
use super::{aggregates, bytes, quotients, signs, texts, zones};
use crate::error::{fail, wrap};
use crate::spelling;

pub(super) fn overflow(of: &DataType) -> DataFusionError {
    let advice = match of {
        DataType::Decimal256(..) => "a numeric has overflowed. Cast its inputs to float",
        DataType::Duration(_) | DataType::Interval(_) => {
            "an interval has overflowed. Compute with extract(epoch FROM ..) of each time"
        }
        DataType::Date32 => "a date has overflowed. Its year must lie between 1 and 9999",
        DataType::Timestamp(..) => "a time has overflowed. Its year must lie between 1678 and 2261",
        _ if of.is_decimal() => "a numeric has overflowed. Cast its inputs to numeric(76) or float",
        _ => "an integer has overflowed. Cast its inputs to numeric(38) or float",
    };
    wrap(ErrorKind::Invalid.error(advice))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EnumIter, IntoStaticStr)]
#[strum(prefix = "exact_", serialize_all = "snake_case")]
pub(crate) enum Check {
    Add,
    Subtract,
    Multiply,
    Negate,
    /// Passes a value on, unless it is a decimal with more digits than its type, or a time beyond its range.
    Digits,
    /// Passes a value on, unless a cast to the type of the second operand would round it.
    Fits,
    /// Passes the result of `date_bin` on, unless it is `NULL` and its operands, which follow, are not.
    Bin,
    /// `NULL` for a list that holds one, and otherwise false.
    Unknown,
    /// Writes a float or a text as a number without an exponent. A float gets its shortest form: 8.03, not
    /// 8.0299.
    Plain,
    /// Splits a duration into days and a rest, as PostgreSQL does.
    Days,
    /// Gives intervals of the same length the same form. A month has 30 days.
    Length,
    /// Turns the whole years of an interval into 365.25 days each.
    Years,
    /// The part of an interval that is shorter than a minute.
    Nanoseconds,
    /// Passes its first operand on. A random second one hides from the optimiser that it is constant or sorted.
    Opaque,
    /// Passes a condition on, and keeps the optimiser from merging it with another.
    Unmerged,
    /// Passes a value on, and says that it may be `NULL`.
    Nullable,
    /// Removes the sign of zero and NaN, also in a list.
    Unsigned,
    /// Passes a value on, unless it is NaN or too large for statistics.
    Finite,
    /// Writes a value, or the elements of a list, as PostgreSQL does.
    Text,
    /// Divides its second operand by its third. Both are numerics, and the first gives the type of the result.
    Quotient,
    /// Reads a text as PostgreSQL reads a `bytea`.
    Bytes,
    /// The logarithm of its second operand to the base of its first. It is whole for a power of the base.
    Logarithm,
    /// Passes a time on, or a text with one, unless the rules of its zone differ from those in PostgreSQL.
    Zone,
    /// Passes a text on, unless a cast to the type of the second operand would misread it.
    Spelling,
}

impl Check {
    fn name(self) -> &'static str {
        self.into()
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
        Self::iter().find(|check| check.operator() == Some(operator))
    }

    pub(super) fn function(self) -> ScalarUDF {
        Checked(self, Signature::variadic_any(Volatility::Immutable)).into()
    }

    pub(super) fn of(self, operands: impl Into<Vec<Expr>>) -> Expr {
        self.function().call(operands.into())
    }

    pub(crate) fn is(self, expression: &Expr) -> bool {
        matches!(expression, Expr::ScalarFunction(call) if call.name() == self.name())
    }
}

/// The value, or an error if a cast to the type would round it.
pub(super) fn fitting(value: Expr, to: &DataType) -> Result<Expr> {
    Ok(Check::Fits.of([value, lit(ScalarValue::try_from(to)?)]))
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
        let is_nullable = match self.0 {
            Check::Fits | Check::Spelling => first.is_nullable(),
            Check::Unknown | Check::Nullable => true,
            _ => call.arg_fields.iter().any(|field| field.is_nullable()),
        };
        let of = match self.0 {
            Check::Plain => DataType::Utf8,
            Check::Bytes => DataType::Binary,
            Check::Text => texts::result_type(first.data_type()),
            Check::Unknown => DataType::Boolean,
            Check::Nanoseconds => DataType::Int64,
            Check::Days | Check::Length | Check::Years => INTERVAL,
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
            (Check::Digits, [value]) => unary(value, kernels::check_digits),
            (Check::Unsigned, [value]) => unary(value, signs::unsign),
            (Check::Days, [value]) => unary(value, kernels::split_days),
            (Check::Opaque | Check::Unmerged | Check::Nullable, [value, ..]) => Ok(value.clone()),
            (Check::Plain, [value]) => unary(value, kernels::plain),
            (Check::Length, [value]) => unary(value, kernels::normalize),
            (Check::Years, [value]) => unary(value, kernels::years_as_days),
            (Check::Nanoseconds, [value]) => unary(value, kernels::nanoseconds),
            (Check::Unknown, [list]) => unary(list, kernels::unknown),
            (Check::Text, [value]) => return unary(value, texts::as_texts),
            (Check::Quotient, [_, left, right]) => {
                let [left, right] = [left, right].map(|it| it.to_array(call.number_rows));
                return Ok(quotients::compute(&left?, &right?, call.return_type())?.into());
            }
            (Check::Bytes, [text]) => {
                return Ok(bytes::read(&text.to_array(call.number_rows)?)?.into());
            }
            (Check::Logarithm, [base, value]) => Ok(kernels::logarithm(
                &base.to_array(call.number_rows)?,
                &value.to_array(call.number_rows)?,
            )?
            .into()),
            (Check::Fits, [value, like]) => {
                kernels::ensure_fits(&value.to_array(call.number_rows)?, &like.data_type())?;
                Ok(value.clone())
            }
            (Check::Spelling, [text, like]) => {
                spelling::ensure_plain(&text.to_array(call.number_rows)?, &like.data_type())?;
                Ok(text.clone())
            }
            (Check::Zone, [time]) => {
                zones::ensure_known_rules(&time.to_array(call.number_rows)?)?;
                Ok(time.clone())
            }
            (Check::Finite, [value]) => {
                aggregates::ensure_finite(&value.to_array(call.number_rows)?)?;
                Ok(value.clone())
            }
            (Check::Bin, all @ [bins, ..]) => {
                let arrays = ColumnarValue::values_to_arrays(all)?;
                if kernels::is_lost(&arrays[0], &arrays[1..]) {
                    let text =
                        "date_bin has overflowed. Choose an origin within 292 years of each time";
                    return fail(ErrorKind::Invalid, text);
                }
                Ok(bins.clone())
            }
            _ => return internal_err!("wrong operands"),
        };
        result.map_err(|_| overflow(call.return_type()))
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
