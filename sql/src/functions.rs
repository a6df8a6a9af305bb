//! The functions that DataFusion lacks. `translate` builds most of PostgreSQL's functions from these.

pub(crate) mod json;
pub(crate) mod server;
mod texts;
pub(crate) mod times;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, StringArray, UInt64Array};
use datafusion::arrow::compute::{CastOptions, cast_with_options, partition, take};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Float64Type, TimeUnit};
use datafusion::arrow::util::display::FormatOptions;
use datafusion::common::{internal_err, plan_err};
use datafusion::error::Result;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    Volatility,
};
use datafusion::prelude::SessionContext;
use datafusion_functions_json::json_field_metadata;
use strum::{EnumIter, IntoEnumIterator, IntoStaticStr};

use crate::settings::UTC;

/// Lets a cast fail instead of giving `NULL`.
pub(crate) const STRICT: CastOptions =
    CastOptions { safe: false, format_options: FormatOptions::new() };

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EnumIter, IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub(crate) enum Function {
    /// `::json`. `NULL` for a text that is no JSON.
    ParseJson,
    /// Marks a text that is known to be JSON.
    MarkJson,
    ToJson,
    JsonPretty,
    /// `@>`.
    JsonIncludes,
    /// `?`.
    JsonHas,
    /// The years, months and days between two local times.
    CalendarDifference,
    /// An interval times a number.
    ScaleInterval,
    /// An interval or a difference of times as days and a rest. A month has 30 days.
    IntervalLength,
    /// The pattern of strftime for one of `to_char`.
    TimePattern,
    /// Adds the seconds that `2026-12-01 00:00` lacks.
    WithSeconds,
    /// `to_timestamp` with a pattern, in UTC. DataFusion's result lacks the zone that it has announced.
    ToTimestampInUtc,
    /// A difference of times as nanoseconds. Other values stay as they are.
    SpanAsNumber,
    /// Undoes that, if the second operand is a difference of times.
    NumberAsSpan,
    Format,
    PgSizePretty,
    /// `percentile_disc` of a sorted list.
    PercentileOfList,
    /// `mode` of a sorted list.
    ModeOfList,
}

/// Plans that travel to logs name their functions, so replicas must know them.
pub(crate) fn register(context: &SessionContext) {
    Function::iter().for_each(|function| context.register_udf(function.definition()));
}

impl Function {
    fn name(self) -> &'static str {
        self.into()
    }

    fn definition(self) -> ScalarUDF {
        use Function::*;
        let signature = match self {
            Self::Format => Signature::variadic_any(Volatility::Immutable),
            JsonIncludes | JsonHas | CalendarDifference | ScaleInterval | PercentileOfList
            | ToTimestampInUtc | NumberAsSpan => Signature::any(2, Volatility::Immutable),
            _ => Signature::any(1, Volatility::Immutable),
        };
        Definition(self, signature).into()
    }

    pub(crate) fn of(self, operands: impl Into<Vec<Expr>>) -> Expr {
        self.definition().call(operands.into())
    }

    /// The first operand, if the expression calls this function.
    pub(crate) fn operand_in(self, expression: &Expr) -> Option<&Expr> {
        let Expr::ScalarFunction(call) = expression else { return None };
        call.args.first().filter(|_| call.name() == self.name())
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Definition(Function, Signature);

impl ScalarUDFImpl for Definition {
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
        use Function::*;
        let field = |of| Field::new(self.name(), of, true);
        let operand =
            |at: usize| call.arg_fields.get(at).map_or(DataType::Null, |it| it.data_type().clone());
        let result = match self.0 {
            SpanAsNumber if matches!(operand(0), DataType::Duration(_)) => field(DataType::Float64),
            NumberAsSpan if matches!(operand(1), DataType::Duration(_)) => field(operand(1)),
            SpanAsNumber | NumberAsSpan => field(operand(0)),
            ToTimestampInUtc => field(DataType::Timestamp(TimeUnit::Nanosecond, Some(UTC.into()))),
            ParseJson | MarkJson | ToJson => {
                field(DataType::Utf8).with_metadata(json_field_metadata())
            }
            JsonIncludes | JsonHas => field(DataType::Boolean),
            CalendarDifference | ScaleInterval | IntervalLength => field(times::INTERVAL),
            JsonPretty | TimePattern | WithSeconds | Format | PgSizePretty => field(DataType::Utf8),
            PercentileOfList | ModeOfList => match operand(0) {
                DataType::List(element) => field(element.data_type().clone()),
                _ => return plan_err!("{} takes an array", self.name()),
            },
        };
        Ok(result.into())
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let arrays = call.args.iter().map(|value| value.to_array(call.number_rows));
        let arrays = arrays.collect::<Result<Vec<_>>>()?;
        let result = match (self.0, &arrays[..]) {
            (Function::ParseJson, [text]) => map_texts(text, |it| Ok(json::validate(it))),
            (Function::MarkJson, [text]) => convert(text, &DataType::Utf8),
            (Function::JsonPretty, [text]) => map_texts(text, |it| Ok(json::indent(it))),
            (Function::ToTimestampInUtc, [_, _]) => times::parse(call),
            (Function::SpanAsNumber | Function::NumberAsSpan, [value, ..]) => {
                times::change_type(value, call.return_type())
            }
            (Function::ToJson, [value]) => json::encode(value),
            (Function::JsonIncludes, [whole, part]) => json::includes(whole, part),
            (Function::JsonHas, [value, key]) => json::has(value, key),
            (Function::CalendarDifference, [end, start]) => times::age(end, start),
            (Function::ScaleInterval, [span, factor]) => times::scale(span, factor),
            (Function::IntervalLength, [span]) => times::length(span),
            (Function::TimePattern, [text]) => map_texts(text, |it| times::pattern(it).map(Some)),
            (Function::WithSeconds, [text]) => {
                map_texts(text, |it| Ok(Some(times::with_seconds(it))))
            }
            (Function::Format, [template, values @ ..]) => texts::format(template, values),
            (Function::PgSizePretty, [bytes]) => texts::sizes(bytes),
            (Function::PercentileOfList, [lists, fraction]) => percentile(lists, fraction),
            (Function::ModeOfList, [lists]) => mode(lists),
            _ => internal_err!("wrong operands"),
        };
        result.map(Into::into)
    }
}

fn convert(values: &ArrayRef, to: &DataType) -> Result<ArrayRef> {
    Ok(cast_with_options(values, to, &STRICT)?)
}

fn as_texts(values: &ArrayRef) -> Result<StringArray> {
    Ok(convert(values, &DataType::Utf8)?.as_string().clone())
}

fn map_texts(texts: &ArrayRef, map: fn(&str) -> Result<Option<String>>) -> Result<ArrayRef> {
    let texts = as_texts(texts)?;
    let results = texts.iter().map(|text| text.map_or(Ok(None), map));
    Ok(std::sync::Arc::new(results.collect::<Result<StringArray>>()?))
}

/// Takes one element of each list. `choose` gets the row and its list, and returns a position in that list.
fn pick(
    lists: &ArrayRef,
    choose: impl Fn(usize, ArrayRef) -> Result<Option<usize>>,
) -> Result<ArrayRef> {
    let Some(lists) = lists.as_list_opt::<i32>() else { return internal_err!("no lists") };
    let positions =
        lists.iter().zip(lists.value_offsets()).enumerate().map(|(row, (list, start))| {
            let at = list.map_or(Ok(None), |list| choose(row, list))?;
            Ok(at.map(|at| *start as u64 + at as u64))
        });
    Ok(take(lists.values(), &positions.collect::<Result<UInt64Array>>()?, None)?)
}

fn percentile(lists: &ArrayRef, fractions: &ArrayRef) -> Result<ArrayRef> {
    let fractions = convert(fractions, &DataType::Float64)?;
    let fractions = fractions.as_primitive::<Float64Type>();
    pick(lists, |row, list| {
        let fraction = fractions.value(row);
        if fractions.is_null(row) {
            return Ok(None);
        } else if !(0.0..=1.0).contains(&fraction) {
            return plan_err!("percentile_disc takes a fraction between 0 and 1, not {fraction}");
        }
        let rank = (fraction * (list.len() - list.null_count()) as f64).ceil() as usize;
        Ok((0..list.len()).filter(|at| list.is_valid(*at)).nth(rank.saturating_sub(1)))
    })
}

fn mode(lists: &ArrayRef) -> Result<ArrayRef> {
    pick(lists, |_, list| {
        let runs = partition(std::slice::from_ref(&list))?.ranges();
        // Of equally long runs, the first wins.
        let runs = runs.into_iter().rev().filter(|run| list.is_valid(run.start));
        Ok(runs.max_by_key(|run| run.len()).map(|run| run.start))
    })
}
