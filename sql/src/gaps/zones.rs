//! Handles `AT TIME ZONE`.

use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::internal_err;
use datafusion::error::Result;
use datafusion::functions::datetime::expr_fn::to_local_time;
use datafusion::logical_expr::simplify::{ExprSimplifyResult, SimplifyContext};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDFImpl, Signature, Volatility, cast,
};

use crate::error::refuse;
use crate::exact::with_known_rules;
use crate::tables::UTC;

/// With its own zone, an instant would show that zone's hours to `extract` and `date_trunc`.
fn instant() -> DataType {
    DataType::Timestamp(TimeUnit::Nanosecond, Some(UTC.into()))
}

/// Takes a time, and DataFusion's result of `AT TIME ZONE` for it. That is right for a local time. An instant
/// must become a local time instead.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) struct AtTimeZone(Signature);

impl AtTimeZone {
    pub(super) const NAME: &str = "at_time_zone";

    pub(crate) fn new() -> Self {
        Self(Signature::any(2, Volatility::Immutable))
    }
}

impl ScalarUDFImpl for AtTimeZone {
    fn name(&self) -> &str {
        Self::NAME
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, arguments: &[DataType]) -> Result<DataType> {
        match arguments {
            // PostgreSQL counts them westwards.
            [_, DataType::Timestamp(_, Some(zone))]
                if zone.starts_with(['+', '-']) && **zone != *UTC =>
            {
                refuse("an offset as a time zone. Use a name, such as 'Europe/Berlin'")
            }
            [DataType::Timestamp(_, None), _] => Ok(instant()),
            [DataType::Timestamp(..), _] => Ok(DataType::Timestamp(TimeUnit::Nanosecond, None)),
            _ => refuse("AT TIME ZONE for this type. Cast the value to timestamp or timestamptz"),
        }
    }

    fn simplify(
        &self,
        mut arguments: Vec<Expr>,
        context: &SimplifyContext,
    ) -> Result<ExprSimplifyResult> {
        let (Some(zoned), [time]) = (arguments.pop(), &arguments[..]) else {
            return refuse(Self::NAME);
        };
        let zoned = match context.get_data_type(&zoned)? {
            DataType::Timestamp(_, Some(zone)) if *zone != *UTC => with_known_rules(zoned),
            _ => zoned,
        };
        Ok(ExprSimplifyResult::Simplified(match context.get_data_type(time)? {
            DataType::Timestamp(_, None) => cast(zoned, instant()),
            _ => to_local_time(vec![zoned]),
        }))
    }

    fn invoke_with_args(&self, _: ScalarFunctionArgs) -> Result<ColumnarValue> {
        internal_err!("AT TIME ZONE was not simplified")
    }
}
