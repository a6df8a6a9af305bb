//! The Arrow kernels behind the functions of [`super::functions`].

use std::borrow::Cow;
use std::ops::RangeInclusive;
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, BooleanArray, StringArray};
use datafusion::arrow::compute::{CastOptions, binary, cast_with_options};
use datafusion::arrow::datatypes::{
    DataType, Decimal128Type, Decimal256Type, Float64Type, Int64Type, IntervalMonthDayNano,
    IntervalMonthDayNanoType, IntervalUnit, TimeUnit,
};
use datafusion::arrow::error::ArrowError;
use datafusion::arrow::temporal_conversions::{
    MICROSECONDS, MILLISECONDS, NANOSECONDS, NANOSECONDS_IN_DAY, SECONDS_IN_DAY,
};
use datafusion::arrow::util::display::FormatOptions;
use datafusion::common::ScalarValue;
use datafusion::error::Result;
use net_sql_wire::ErrorKind;

use crate::error::fail;

pub(super) const INTERVAL: DataType = DataType::Interval(IntervalUnit::MonthDayNano);
pub(super) const STRICT: CastOptions =
    CastOptions { safe: false, format_options: FormatOptions::new() };

/// The years 1 to 9999, in days since 1970.
const DAYS: RangeInclusive<i64> = -719_162..=2_932_896;

pub(super) type Kernel = fn(&ArrayRef) -> Result<ArrayRef, ArrowError>;

pub(super) fn check_digits(array: &ArrayRef) -> Result<ArrayRef, ArrowError> {
    match *array.data_type() {
        DataType::Decimal128(digits, _) => {
            array.as_primitive::<Decimal128Type>().validate_decimal_precision(digits)?;
        }
        DataType::Decimal256(digits, _) => {
            array.as_primitive::<Decimal256Type>().validate_decimal_precision(digits)?;
        }
        DataType::Date32 => ensure_known_years(array, 1)?,
        DataType::Timestamp(unit, _) => {
            let per_second = match unit {
                TimeUnit::Second => 1,
                TimeUnit::Millisecond => MILLISECONDS,
                TimeUnit::Microsecond => MICROSECONDS,
                TimeUnit::Nanosecond => NANOSECONDS,
            };
            ensure_known_years(array, per_second * SECONDS_IN_DAY)?;
        }
        _ => {}
    }
    Ok(array.clone())
}

/// Arrow has a year 0, and PostgreSQL has none. A cast from a float stops at the ends of the range of ticks.
fn ensure_known_years(times: &ArrayRef, ticks_per_day: i64) -> Result<(), ArrowError> {
    let ticks = cast_with_options(times, &DataType::Int64, &STRICT)?;
    let is_known = |tick: i64| {
        tick != i64::MIN && tick != i64::MAX && DAYS.contains(&tick.div_euclid(ticks_per_day))
    };
    if ticks.as_primitive::<Int64Type>().iter().flatten().all(is_known) {
        Ok(())
    } else {
        Err(ArrowError::ArithmeticOverflow("time".into()))
    }
}

/// Fails if a cast to the type would round a value.
pub(super) fn ensure_fits(values: &ArrayRef, to: &DataType) -> Result<()> {
    let from = values.data_type();
    let cast = |array, to| cast_with_options(array, to, &STRICT);
    let most = match *to {
        _ if from == to || from.is_integer() && *to != DataType::Float64 => return Ok(()),
        DataType::List(ref element) if let Some(lists) = values.as_list_opt::<i32>() => {
            return ensure_fits(lists.values(), element.data_type());
        }
        DataType::Decimal128(_, scale) | DataType::Decimal256(_, scale) => scale,
        _ if to.is_integer() => 0,
        _ if (from.is_integer() || from.is_floating() || from.is_temporal())
            && *cast_with_options(&cast(values, to)?, from, &CastOptions::default())?
                != **values =>
        {
            let text = "a value does not fit the type beside it. Cast both to a wider type";
            return fail(ErrorKind::Invalid, text);
        }
        _ => return Ok(()),
    };
    for text in cast(values, &DataType::Utf8)?.as_string::<i32>().iter().flatten() {
        if let ScalarValue::Decimal128(.., scale) | ScalarValue::Decimal256(.., scale) =
            crate::numeric::parse(text)?
            && scale > most
        {
            let text = format!(
                "{text} has more decimals than the type beside it. Cast both to a wider numeric, or to float"
            );
            return fail(ErrorKind::Invalid, text);
        }
    }
    Ok(())
}

pub(super) fn plain(array: &ArrayRef) -> Result<ArrayRef, ArrowError> {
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

/// A quotient of two logarithms may miss a whole result, and `floor` would then be one too low.
pub(super) fn logarithm(bases: &ArrayRef, values: &ArrayRef) -> Result<ArrayRef, ArrowError> {
    let [bases, values] =
        [bases, values].map(|it| cast_with_options(it, &DataType::Float64, &STRICT));
    let bases = bases?;
    let values = values?;
    let logarithm = |base: f64, value: f64| {
        let near = value.log10() / base.log10();
        if near.is_finite() && base.powf(near.round()) == value { near.round() } else { near }
    };
    let bases = bases.as_primitive::<Float64Type>();
    let values = values.as_primitive::<Float64Type>();
    Ok(Arc::new(binary::<_, _, _, Float64Type>(bases, values, logarithm)?))
}

pub(super) fn normalize(array: &ArrayRef) -> Result<ArrayRef, ArrowError> {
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

pub(super) fn split_days(array: &ArrayRef) -> Result<ArrayRef, ArrowError> {
    let whole = cast_with_options(array, &INTERVAL, &STRICT)?;
    let split = |IntervalMonthDayNano { nanoseconds, .. }| {
        let days = (nanoseconds / NANOSECONDS_IN_DAY) as i32;
        IntervalMonthDayNano::new(0, days, nanoseconds % NANOSECONDS_IN_DAY)
    };
    let whole = whole.as_primitive::<IntervalMonthDayNanoType>();
    Ok(Arc::new(whole.unary::<_, IntervalMonthDayNanoType>(split)))
}

pub(super) fn years_as_days(array: &ArrayRef) -> Result<ArrayRef, ArrowError> {
    let intervals = cast_with_options(array, &INTERVAL, &STRICT)?;
    let convert = |interval: IntervalMonthDayNano| {
        let years = interval.months / 12;
        let rest = i64::from(years % 4) * NANOSECONDS_IN_DAY / 4;
        let days = years.checked_mul(365).and_then(|days| days.checked_add(years / 4));
        days.and_then(|days| {
            interval.checked_add(IntervalMonthDayNano::new(-12 * years, days, rest))
        })
        .ok_or(ArrowError::ArithmeticOverflow("days".into()))
    };
    let intervals = intervals.as_primitive::<IntervalMonthDayNanoType>();
    Ok(Arc::new(intervals.try_unary::<_, IntervalMonthDayNanoType, _>(convert)?))
}

pub(super) fn nanoseconds(array: &ArrayRef) -> Result<ArrayRef, ArrowError> {
    let intervals = cast_with_options(array, &INTERVAL, &STRICT)?;
    let intervals = intervals.as_primitive::<IntervalMonthDayNanoType>();
    Ok(Arc::new(intervals.unary::<_, Int64Type>(|it| it.nanoseconds % (60 * NANOSECONDS))))
}

pub(super) fn unknown(lists: &ArrayRef) -> Result<ArrayRef, ArrowError> {
    let lists = lists.as_list_opt::<i32>().ok_or(ArrowError::CastError("no list".into()))?;
    let is_unknown = |list: Option<ArrayRef>| (list?.logical_null_count() == 0).then_some(false);
    Ok(Arc::new(lists.iter().map(is_unknown).collect::<BooleanArray>()))
}

/// Whether a result is missing although its row has all operands.
pub(super) fn is_lost(results: &dyn Array, operands: &[ArrayRef]) -> bool {
    (0..results.len()).any(|row| results.is_null(row) && operands.iter().all(|it| it.is_valid(row)))
}
