//! The functions by which drivers learn about their server.

use std::sync::{Arc, Mutex};

use datafusion::DATAFUSION_VERSION;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::error::Result;
use datafusion::logical_expr::{ColumnarValue, ScalarUDF, Volatility, create_udf};
use datafusion::prelude::SessionContext;
use datafusion_postgres::pgwire::api::Type;
use net_sql_wire::ErrorKind;

use crate::error::fail;
use crate::lock;
use crate::session::DATABASE;
use crate::settings::{SERVER_VERSION, Settings};

/// The ids of PostgreSQL's built-in types lie below this.
const BUILT_IN_TYPES: u32 = 10_000;

pub(crate) fn register(context: &SessionContext, settings: Arc<Mutex<Settings>>) {
    let version = format!("PostgreSQL {SERVER_VERSION} (net-sql, DataFusion {DATAFUSION_VERSION})");
    for (name, text) in [("version", version), ("current_database", DATABASE.to_owned())] {
        let constant = move |_: &[ColumnarValue]| Ok(ScalarValue::from(&*text).into());
        context.register_udf(create_udf(
            name,
            vec![],
            DataType::Utf8,
            Volatility::Stable,
            Arc::new(constant),
        ));
    }
    // Pools call it before they reuse a connection. SQL takes no locks here.
    let nothing = Arc::new(|_: &[ColumnarValue]| Ok(ScalarValue::Utf8(None).into()));
    let name = "pg_advisory_unlock_all";
    context.register_udf(create_udf(name, vec![], DataType::Utf8, Volatility::Stable, nothing));
    context.register_udf(of_name("current_setting", DataType::Utf8, move |name| {
        Ok(lock(&settings).get(name)?.into())
    }));
    context.register_udf(of_name("to_regtype", DataType::Int32, |name| {
        let found = (0..BUILT_IN_TYPES).filter_map(Type::from_oid).find(|of| of.name() == name);
        Ok(found.map(|of| of.oid() as i32).into())
    }));
}

/// A function of one constant text.
fn of_name(
    function: &'static str,
    result: DataType,
    find: impl Fn(&str) -> Result<ScalarValue> + Send + Sync + 'static,
) -> ScalarUDF {
    let call = move |arguments: &[ColumnarValue]| match arguments {
        [ColumnarValue::Scalar(name)] => find(&name.to_string()).map(Into::into),
        _ => fail(ErrorKind::Invalid, format!("{function}() takes one text in quotes")),
    };
    create_udf(function, vec![DataType::Utf8], result, Volatility::Stable, Arc::new(call))
}
