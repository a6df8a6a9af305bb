//! Keeps the types of parameters and results as the client was told, whatever values it binds.

use std::ops::ControlFlow;
use std::sync::Arc;

use datafusion::arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::arrow::compute::{CastOptions, cast_with_options};
use datafusion::arrow::datatypes::{DataType, Schema, SchemaRef};
use datafusion::error::Result;
use datafusion::logical_expr::LogicalPlan;
use datafusion::sql::sqlparser::ast::BinaryOperator::{Arrow, LongArrow};
use datafusion::sql::sqlparser::ast::{
    self, ArrayElemTypeDef, CastKind, Expr, Statement, Value, visit_expressions_mut,
};
use datafusion_postgres::pgwire::api::Type;

/// The position of a parameter, from 0.
fn position(expression: &Expr) -> Option<usize> {
    let Expr::Value(value) = expression else { return None };
    let Value::Placeholder(name) = &value.value else { return None };
    name.strip_prefix('$')?.parse::<u16>().ok()?.checked_sub(1).map(usize::from)
}

fn sql_type(of: &Type) -> Option<ast::DataType> {
    let array = |of| {
        Some(ast::DataType::Array(ArrayElemTypeDef::SquareBracket(sql_type(of)?.into(), None)))
    };
    match *of {
        Type::BOOL => Some(ast::DataType::Boolean),
        Type::INT2 | Type::INT4 | Type::INT8 => Some(ast::DataType::BigInt(None)),
        Type::FLOAT4 | Type::FLOAT8 => Some(ast::DataType::DoublePrecision),
        Type::TEXT | Type::VARCHAR => Some(ast::DataType::Text),
        Type::BYTEA => Some(ast::DataType::Bytea),
        Type::DATE => Some(ast::DataType::Date),
        Type::TIMESTAMP => Some(ast::DataType::Timestamp(Some(6), ast::TimezoneInfo::None)),
        Type::TIMESTAMPTZ => Some(ast::DataType::Timestamp(Some(6), ast::TimezoneInfo::Tz)),
        Type::INT2_ARRAY | Type::INT4_ARRAY | Type::INT8_ARRAY => array(&Type::INT8),
        Type::TEXT_ARRAY | Type::VARCHAR_ARRAY => array(&Type::TEXT),
        _ => None,
    }
}

/// The client's types, and those that DataFusion does not infer: of `ANY($1)` and of `value->>$1`.
pub(super) fn complete(statement: &Statement, declared: &[Option<Type>]) -> Vec<Option<Type>> {
    let mut types = declared.to_vec();
    let _ = ast::visit_expressions(statement, |expression| {
        let found = match expression {
            Expr::AnyOp { right, .. } | Expr::AllOp { right, .. } => {
                position(right).zip(Some(Type::TEXT_ARRAY))
            }
            Expr::BinaryOp { op: Arrow | LongArrow, right, .. } => {
                position(right).zip(Some(Type::TEXT))
            }
            _ => None,
        };
        if let Some((at, of)) = found {
            types.resize(types.len().max(at + 1), None);
            types[at].get_or_insert(of);
        }
        ControlFlow::<()>::Continue(())
    });
    types
}

/// Casts parameters to their declared types.
pub(super) fn declare(mut statement: Statement, declared: &[Option<Type>]) -> Statement {
    let type_of = |expression: &Expr| sql_type(declared.get(position(expression)?)?.as_ref()?);
    let _ = visit_expressions_mut(&mut statement, |expression| {
        if let Some(data_type) = type_of(expression) {
            let expr = Box::new(expression.clone());
            *expression =
                Expr::Cast { kind: CastKind::Cast, expr, data_type, array: false, format: None };
        }
        ControlFlow::<()>::Continue(())
    });
    statement
}

/// The columns of a plan, in types that PostgreSQL would give.
pub(super) fn described(plan: &LogicalPlan) -> SchemaRef {
    let fields = plan.schema().fields().iter().map(|field| {
        let of = match field.data_type() {
            // The library cannot send decimals of 256 bits.
            DataType::Null | DataType::Decimal256(..) => DataType::Utf8,
            DataType::UInt64 => DataType::Int64,
            other => other.clone(),
        };
        (**field).clone().with_data_type(of).with_nullable(true)
    });
    Arc::new(Schema::new(fields.collect::<Vec<_>>()))
}

pub(super) fn as_described(batch: &RecordBatch, schema: &SchemaRef) -> Result<RecordBatch> {
    let strict = CastOptions { safe: false, ..CastOptions::default() };
    let columns = batch.columns().iter().zip(schema.fields());
    let columns =
        columns.map(|(array, field)| cast_with_options(array, field.data_type(), &strict));
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
    Ok(RecordBatch::try_new_with_options(
        schema.clone(),
        columns.collect::<Result<_, _>>()?,
        &options,
    )?)
}
