//! Writes functions of PostgreSQL in terms of DataFusion's functions and ours.

use std::ops::ControlFlow::{Break, Continue};

use datafusion::sql::sqlparser::ast::{
    DuplicateTreatment, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgumentClause,
    FunctionArguments, Ident, ObjectName,
};

use super::names::folded;
use super::{Translated, fill};

/// The name of a function, the number of its arguments, and its definition.
#[rustfmt::skip]
const DEFINITIONS: &[(&str, usize, &str)] = &[
    ("age", 1, "calendar_difference(current_date, $1::timestamp)"),
    ("age", 2, "calendar_difference($1::timestamp, $2::timestamp)"),
    ("ceiling", 1, "ceil($1)"),
    ("date", 1, "$1::date"),
    ("json_array_elements", 1, "mark_json(unnest(json_get_array($1)))"),
    ("json_array_elements_text", 1, "json_as_text(unnest(json_get_array($1)))"),
    ("json_array_length", 1, "json_length($1)::bigint"),
    ("json_object_keys", 1, "unnest(json_object_keys($1))"),
    ("json_pretty", 1, "json_pretty($1)"),
    ("json_typeof", 1,
        "CASE left(btrim($1, E' \\t\\r\\n'), 1) WHEN '{' THEN 'object' WHEN '[' THEN 'array' WHEN '\"' THEN 'string' \
         WHEN 't' THEN 'boolean' WHEN 'f' THEN 'boolean' WHEN 'n' THEN 'null' \
         ELSE CASE WHEN $1 IS NOT NULL THEN 'number' END END"),
    ("mod", 2, "$1 % $2"),
    ("sign", 1, "signum($1)"),
    ("to_char", 2, "to_char($1, time_pattern($2))"),
    ("to_date", 2, "to_date($1, time_pattern($2))"),
    ("to_json", 1, "to_json($1)"),
    ("to_timestamp", 2, "to_timestamp_in_utc($1, time_pattern($2))::timestamptz"),
    ("width_bucket", 4,
        "CASE WHEN ($1::float8 - $2) / ($3 - $2) < 0 THEN 0 WHEN ($1::float8 - $2) / ($3 - $2) >= 1 THEN $4 + 1 \
         ELSE floor(($1::float8 - $2) * $4 / ($3 - $2))::bigint + 1 END"),
];

/// The name of a function. Those for `jsonb` are those for `json`.
pub(super) fn name_of(name: &ObjectName) -> String {
    match &name.0[..] {
        [only] => only.as_ident().map(folded).unwrap_or_default().replace("jsonb", "json"),
        _ => String::new(),
    }
}

/// `None` if one of them has a name, or is a star.
pub(super) fn values(arguments: &[FunctionArg]) -> Option<Vec<&Expr>> {
    let values = arguments.iter().map(|argument| match argument {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) => Some(value),
        _ => None,
    });
    values.collect()
}

fn arguments(call: &Function) -> Option<Vec<&Expr>> {
    let FunctionArguments::List(list) = &call.args else { return None };
    values(&list.args)
}

/// `None` if DataFusion gets the call as it is.
pub(super) fn translate(call: &Function) -> Translated<Option<Expr>> {
    let Some(arguments) = arguments(call) else { return Continue(None) };
    let name = name_of(&call.name);
    let element = |at: usize| format!("coalesce(to_json(${at}), 'null')");
    let field = |at: usize| format!("to_json(${at}::text), ': ', {}", element(at + 1));
    let all = 1..=arguments.len();
    let translated = match (&*name, &arguments[..]) {
        ("json_build_array", _) => fill(&enclose('[', all.map(element), ']'), &arguments)?,
        ("json_build_object", pairs) if pairs.len() % 2 == 0 => {
            fill(&enclose('{', all.step_by(2).map(field), '}'), &arguments)?
        }
        ("json_build_object", _) => return Break("json_build_object without a value for each key"),
        ("json_extract_path", _) => with_arguments(call, "json_get_json", &arguments),
        ("json_extract_path_text", _) => with_arguments(call, "json_as_text", &arguments),
        // With `DISTINCT`, DataFusion needs the argument as the key of the order.
        ("json_agg", [_]) if is_distinct(call) => {
            fill("to_json($1)", &[&with_arguments(call, "array_agg", &arguments)])?
        }
        ("json_agg", [_]) => join_rows(call, '[', &fill(&element(1), &arguments)?, ']')?,
        ("json_object_agg", [_, _]) => {
            join_rows(call, '{', &fill(&format!("concat({})", field(1)), &arguments)?, '}')?
        }
        ("percentile_disc", [fraction]) => {
            fill("percentile_of_list($1, $2)", &[&sorted_list(call)?, fraction])?
        }
        ("percentile_cont" | "approx_percentile_cont", [_])
            if let [key] = &call.within_group[..]
                && may_be_span(&key.expr) =>
        {
            let mut of_numbers = call.clone();
            of_numbers.within_group[0].expr = fill("span_as_number($1)", &[&key.expr])?;
            let unordered = Function { within_group: Vec::new(), ..call.clone() };
            let sample = with_arguments(&unordered, "min", &[&key.expr]);
            fill("number_as_span($1, $2)", &[&Expr::Function(of_numbers), &sample])?
        }
        // It would lose the mark of JSON.
        ("coalesce", _)
            if arguments.iter().any(|it| is_call_of(it, &["mark_json", "parse_json"])) =>
        {
            fill("mark_json($1)", &[&Expr::Function(call.clone())])?
        }
        ("mode", []) => fill("mode_of_list($1)", &[&sorted_list(call)?])?,
        _ => match DEFINITIONS.iter().find(|it| it.0 == name && it.1 == arguments.len()) {
            Some((.., definition)) => fill(definition, &arguments)?,
            None => return Continue(None),
        },
    };
    Continue(Some(translated))
}

/// Whether a value may be a difference of times. DataFusion has no percentiles of those.
fn may_be_span(value: &Expr) -> bool {
    !matches!(value, Expr::Cast { .. } | Expr::Extract { .. })
}

fn is_call_of(value: &Expr, names: &[&str]) -> bool {
    matches!(value, Expr::Function(call) if names.contains(&&*name_of(&call.name)))
}

/// DataFusion averages differences of times, but no intervals.
pub(super) fn average_of_ages(expression: &mut Expr) -> Translated {
    if let Expr::Function(call) = expression
        && name_of(&call.name) == "avg"
        && let Some([Expr::Function(inner)]) = arguments(call).as_deref()
        && name_of(&inner.name) == "age"
        && let Some(times @ [_, _]) = arguments(inner).as_deref()
    {
        *expression = with_arguments(call, "avg", &[&fill("$1 - $2", times)?]);
    }
    Continue(())
}

/// The template for a JSON array or object with these parts.
fn enclose(open: char, parts: impl Iterator<Item = String>, close: char) -> String {
    let parts: Vec<_> = parts.collect();
    let inner = if parts.is_empty() { "''".to_owned() } else { parts.join(", ', ', ") };
    format!("mark_json(concat('{open}', {inner}, '{close}'))")
}

/// A JSON array or object with one part for each row.
fn join_rows(call: &Function, open: char, part: &Expr, close: char) -> Translated<Expr> {
    let parts = with_arguments(call, "string_agg", &[part, &fill("', '", &[])?]);
    fill(&format!("mark_json('{open}' || $1::text || '{close}')"), &[&parts])
}

fn is_distinct(call: &Function) -> bool {
    let FunctionArguments::List(list) = &call.args else { return false };
    list.duplicate_treatment == Some(DuplicateTreatment::Distinct)
}

/// The values of `WITHIN GROUP (ORDER BY x)` as a list in that order.
fn sorted_list(call: &Function) -> Translated<Expr> {
    let mut call = call.clone();
    let order = std::mem::take(&mut call.within_group);
    let ([key], FunctionArguments::List(list)) = (&order[..], &mut call.args) else {
        return Break("this call without WITHIN GROUP (ORDER BY x)");
    };
    list.clauses = vec![FunctionArgumentClause::OrderBy(order.clone())];
    Continue(with_arguments(&call, "array_agg", &[&key.expr]))
}

/// Another call with the same `DISTINCT`, `ORDER BY`, `FILTER` and `OVER`.
fn with_arguments(call: &Function, name: &str, arguments: &[&Expr]) -> Expr {
    let mut call = Function { name: vec![Ident::new(name)].into(), ..call.clone() };
    if let FunctionArguments::List(list) = &mut call.args {
        let argument = |value: &&Expr| FunctionArg::Unnamed((*value).clone().into());
        list.args = arguments.iter().map(argument).collect();
    }
    Expr::Function(call)
}
