//! Keeps the types of parameters and results as the client was told, whatever values it binds.

use std::ops::ControlFlow;
use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BinaryArray, ListArray, RecordBatch, StringArray,
};
use datafusion::arrow::compute::{CastOptions, cast_with_options};
use datafusion::arrow::datatypes::{DECIMAL128_MAX_PRECISION, DataType, Field, Schema, SchemaRef};
use datafusion::common::metadata::ScalarAndMetadata;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::error::Result;
use datafusion::sql::sqlparser::ast::BinaryOperator::{Arrow, LongArrow};
use datafusion::sql::sqlparser::ast::{
    self, ArrayElemTypeDef, ExactNumberInfo, Expr, FunctionArg, FunctionArgExpr, FunctionArguments,
    Statement, Visit, Visitor, visit_expressions_mut,
};
use datafusion_postgres::arrow_pg::datatypes::arrow_schema_to_pg_fields;
use datafusion_postgres::arrow_pg::encoder::encode_value;
use datafusion_postgres::pgwire::api::Type;
use datafusion_postgres::pgwire::api::portal::Format;
use datafusion_postgres::pgwire::api::results::{DataRowEncoder, FieldFormat, FieldInfo};
use datafusion_postgres::pgwire::error::PgWireResult;
use datafusion_postgres::pgwire::messages::data::DataRow;
use net_sql_wire::ErrorKind;

use crate::error::{fail, refuse};
use crate::functions::STRICT;
use crate::functions::json::is_marked;
use crate::numeric;
use crate::settings::UTC;
use crate::translate::{cast, position};

fn sql_type(of: &Type) -> Option<ast::DataType> {
    let array = |of| {
        Some(ast::DataType::Array(ArrayElemTypeDef::SquareBracket(sql_type(of)?.into(), None)))
    };
    match *of {
        Type::BOOL => Some(ast::DataType::Boolean),
        Type::INT2 | Type::INT4 | Type::INT8 => Some(ast::DataType::BigInt(None)),
        Type::FLOAT4 => Some(ast::DataType::Real),
        Type::FLOAT8 => Some(ast::DataType::DoublePrecision),
        Type::TEXT | Type::VARCHAR | Type::JSON | Type::JSONB => Some(ast::DataType::Text),
        Type::BYTEA => Some(ast::DataType::Bytea),
        Type::DATE => Some(ast::DataType::Date),
        Type::TIME => Some(ast::DataType::Time(None, ast::TimezoneInfo::None)),
        Type::TIMESTAMP => Some(ast::DataType::Timestamp(Some(6), ast::TimezoneInfo::None)),
        Type::TIMESTAMPTZ => Some(ast::DataType::Timestamp(Some(6), ast::TimezoneInfo::Tz)),
        Type::INTERVAL => Some(ast::DataType::Interval { fields: None, precision: None }),
        Type::INT2_ARRAY | Type::INT4_ARRAY | Type::INT8_ARRAY => array(&Type::INT8),
        Type::BOOL_ARRAY => array(&Type::BOOL),
        Type::FLOAT4_ARRAY => array(&Type::FLOAT4),
        Type::FLOAT8_ARRAY => array(&Type::FLOAT8),
        Type::INTERVAL_ARRAY => array(&Type::INTERVAL),
        Type::TEXT_ARRAY | Type::VARCHAR_ARRAY => array(&Type::TEXT),
        _ => None,
    }
}

/// Refuses the types that we do not know. The library would misread some, such as `char` and `oid`.
pub(super) fn check(declared: &[Option<Type>]) -> Result<()> {
    let is_known = |of: &Type| {
        sql_type(of).is_some() || [Type::NUMERIC, Type::NUMERIC_ARRAY, Type::UNKNOWN].contains(of)
    };
    match declared.iter().flatten().find(|of| !is_known(of)) {
        Some(of) => refuse(&format!("the type {of} for a parameter. Pass a text, and cast it")),
        None => Ok(()),
    }
}

/// The client's types, and those that DataFusion does not infer: of `ANY($1)`, `value->>$1`, `round(x, $1)` and
/// `LIMIT $1`.
pub(super) fn complete(statement: &Statement, declared: &[Option<Type>]) -> Vec<Option<Type>> {
    let mut types =
        Completed(declared.iter().map(|of| of.clone().filter(|of| *of != Type::UNKNOWN)).collect());
    let _ = statement.visit(&mut types);
    types.0
}

struct Completed(Vec<Option<Type>>);

impl Completed {
    fn suggest(&mut self, value: &Expr, of: Type) {
        if let Some(at) = position(value) {
            self.0.resize(self.0.len().max(at + 1), None);
            self.0[at].get_or_insert(of);
        }
    }
}

impl Visitor for Completed {
    type Break = ();

    fn pre_visit_query(&mut self, query: &ast::Query) -> ControlFlow<()> {
        if let Some(ast::LimitClause::LimitOffset { limit, offset, .. }) = &query.limit_clause {
            let counts = limit.iter().chain(offset.iter().map(|offset| &offset.value));
            for count in counts {
                if let Expr::Cast { expr, data_type: ast::DataType::BigInt(_), .. } = count {
                    self.suggest(expr, Type::INT8);
                }
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expression: &Expr) -> ControlFlow<()> {
        match expression {
            Expr::AnyOp { right, .. } | Expr::AllOp { right, .. } => {
                self.suggest(right, Type::TEXT_ARRAY)
            }
            Expr::BinaryOp { op: Arrow | LongArrow, right, .. } => self.suggest(right, Type::TEXT),
            Expr::Function(ast::Function { name, args: FunctionArguments::List(list), .. })
                if let [_, FunctionArg::Unnamed(FunctionArgExpr::Expr(digits))] =
                    &list.args[..]
                    && matches!(&*name.to_string().to_lowercase(), "round" | "trunc") =>
            {
                self.suggest(digits, Type::INT8);
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }
}

/// Casts parameters to their declared types. Each numeric has digits of its own, so it gets the type of its
/// value.
pub(super) fn declare(
    mut statement: Statement,
    declared: &[Option<Type>],
    values: &[ScalarAndMetadata],
) -> Statement {
    let numeric = |at: usize| {
        let (digits, scale) = match values.get(at).map(|value| value.value()) {
            Some(
                &(ScalarValue::Decimal128(_, digits, scale)
                | ScalarValue::Decimal256(_, digits, scale)),
            ) => (digits, scale),
            _ => (1, 0),
        };
        ast::DataType::Numeric(ExactNumberInfo::PrecisionAndScale(digits.into(), scale.into()))
    };
    let type_of = |expression: &Expr| {
        let at = position(expression)?;
        let of = declared.get(at)?.as_ref()?;
        if *of == Type::NUMERIC { Some(numeric(at)) } else { sql_type(of) }
    };
    let _ = visit_expressions_mut(&mut statement, |expression| {
        if let Some(data_type) = type_of(expression) {
            *expression = cast(expression.clone(), data_type);
        }
        ControlFlow::<()>::Continue(())
    });
    statement
}

/// The value of a parameter of the type `numeric`.
pub(super) fn numeric_parameter(bytes: &[u8], format: FieldFormat) -> Result<ScalarValue> {
    match format {
        FieldFormat::Text => numeric::parse(&String::from_utf8_lossy(bytes)),
        FieldFormat::Binary => {
            numeric::parse(numeric::decode(bytes).as_deref().unwrap_or("a parameter"))
        }
    }
}

fn announced(of: &DataType) -> DataType {
    match of {
        DataType::Null => DataType::Utf8,
        DataType::UInt64 => DataType::Int64,
        DataType::List(element) if element.data_type().is_decimal() => {
            DataType::new_list(announced(element.data_type()), true)
        }
        // Clients are told no digits.
        of if of.is_decimal() => DataType::Decimal128(DECIMAL128_MAX_PRECISION, 0),
        other => other.clone(),
    }
}

/// Columns in types that PostgreSQL would give.
pub(super) fn described(columns: &DFSchema) -> SchemaRef {
    let fields = columns.fields().iter().map(|field| {
        (**field).clone().with_data_type(announced(field.data_type())).with_nullable(true)
    });
    Arc::new(Schema::new(fields.collect::<Vec<_>>()))
}

/// The description of columns for a client.
pub(super) fn fields(columns: &Schema, format: &Format) -> PgWireResult<Vec<FieldInfo>> {
    let mut fields = arrow_schema_to_pg_fields(columns, format, None)?;
    for (field, _) in fields.iter_mut().zip(columns.fields()).filter(|(_, it)| is_marked(it)) {
        *field = FieldInfo::new(field.name().to_owned(), None, None, Type::JSON, field.format());
    }
    Ok(fields)
}

/// The rows of a batch as the client expects them. Fails if that would change a value.
pub(super) fn rows(
    batch: &RecordBatch,
    schema: &Schema,
    formats: Arc<Vec<FieldInfo>>,
) -> Result<impl Iterator<Item = PgWireResult<DataRow>> + use<>> {
    let mut columns = Vec::new();
    for ((array, field), wire) in batch.columns().iter().zip(schema.fields()).zip(formats.iter()) {
        let array = convert(array, field.data_type(), wire.format())?;
        columns.push(((**field).clone().with_data_type(array.data_type().clone()), array));
    }
    let mut encoder = DataRowEncoder::new(formats.clone());
    Ok((0..batch.num_rows()).map(move |row| {
        for ((field, array), wire) in columns.iter().zip(formats.iter()) {
            if array.is_null(row) {
                // The library would send a missing interval as zero.
                encoder.encode_field_with_type_and_format(
                    &None::<&str>,
                    wire.datatype(),
                    wire.format(),
                    wire.format_options(),
                )?
            } else {
                encode_value(&mut encoder, array, row, field, wire)?
            }
        }
        Ok(encoder.take_row())
    }))
}

pub(super) fn misfit<T>() -> Result<T> {
    let text = "a result does not fit the type that the query has announced. Cast its parameters or that column";
    fail(ErrorKind::Invalid, text)
}

fn convert(array: &ArrayRef, to: &DataType, format: FieldFormat) -> Result<ArrayRef> {
    let from = array.data_type();
    let cast = |array, to| cast_with_options(array, to, &STRICT);
    if to.is_decimal() && (from.is_decimal() || from.is_integer() || from.is_null()) {
        let texts = cast(array, &DataType::Utf8)?;
        let binary = || texts.as_string::<i32>().iter().map(|text| text.map(numeric::encode));
        return Ok(match format {
            FieldFormat::Text => texts,
            FieldFormat::Binary => Arc::new(binary().collect::<BinaryArray>()),
        });
    }
    if let (Some(list), DataType::List(element)) = (array.as_list_opt::<i32>(), to) {
        let (_, offsets, values, nulls) = list.clone().into_parts();
        let values = convert(&values, element.data_type(), format)?;
        let element = Field::new_list_field(values.data_type().clone(), true);
        return Ok(Arc::new(ListArray::try_new(element.into(), offsets, values, nulls)?));
    }
    let converted = cast(array, to)?;
    let may_round = from != to && (from.is_numeric() || from.is_temporal());
    // A column without a type was announced as text, but the value of a parameter may give it another.
    let is_no_text = to.is_string()
        && !from.is_string()
        && !matches!(from, DataType::Null | DataType::Dictionary(..));
    if is_no_text || to.is_decimal() || may_round && *cast(&converted, from)? != **array {
        return misfit();
    }
    match to {
        _ if format == FieldFormat::Binary => Ok(converted),
        // The library would write `inf`, which clients in JavaScript read as NaN.
        _ if to.is_floating() => {
            let texts = cast(&converted, &DataType::Utf8)?;
            let texts = texts.as_string::<i32>().iter();
            let spell = |text: &str| text.trim_end_matches(".0").replace("inf", "Infinity");
            Ok(Arc::new(texts.map(|text| text.map(spell)).collect::<StringArray>()))
        }
        // The library would drop the minutes of an offset such as India's.
        DataType::Timestamp(_, Some(zone)) if **zone != *UTC => {
            let format_options =
                STRICT.format_options.with_timestamp_tz_format(Some("%F %T%.6f%:z"));
            let options = CastOptions { safe: false, format_options };
            Ok(cast_with_options(&converted, &DataType::Utf8, &options)?)
        }
        _ => Ok(converted),
    }
}
