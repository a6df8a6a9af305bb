//! Functions whose order DataFusion derives from the range of their operand. It cannot plan a window or an
//! aggregate that sorts by one unless it knows that range, so ours claim no order.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::error::Result;
use datafusion::functions::math::{abs, acos, acosh, asin, atanh, cosh, ln, log2, log10, sqrt};
use datafusion::logical_expr::{
    ColumnarValue, Documentation, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
};

pub(super) fn functions() -> [ScalarUDF; 10] {
    [abs, acos, acosh, asin, atanh, cosh, ln, log2, log10, sqrt].map(|it| Unordered(it()).into())
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Unordered(Arc<ScalarUDF>);

impl ScalarUDFImpl for Unordered {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn signature(&self) -> &Signature {
        self.0.signature()
    }

    fn return_type(&self, arguments: &[DataType]) -> Result<DataType> {
        self.0.return_type(arguments)
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        self.0.invoke_with_args(call)
    }

    fn documentation(&self) -> Option<&Documentation> {
        self.0.documentation()
    }
}
