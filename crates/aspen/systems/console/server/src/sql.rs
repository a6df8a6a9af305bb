//! The web console's SQL page: runs a query on this member, with the user's token. A link only fills the form,
//! since a query can be costly.

use aspen_api::service::Services;
use aspen_api::{ApiError, invalid};
use aspen_console_ui::text::{count, visible};
use aspen_console_ui::{Form, Page, PageResult, Visit, alert, link, notice, table};
use axum::Router;
use axum::routing::get;
use maud::{Markup, html};
use net_query::wire::Query;
use net_types::Failure;
use serde_json::Value;

use crate::limits::{MAX_SHOWN_SQL_BYTES, MAX_SHOWN_SQL_ROWS, SQL_PAGE_TIME_MS};

const EXAMPLES: [(&str, &str); 4] = [
    (
        "Keys by prefix",
        "SELECT split_part(key, '/', 1) AS prefix, count(*) AS keys, sum(bytes) AS bytes FROM kv GROUP BY 1 ORDER BY 3 DESC",
    ),
    (
        "Recent changes",
        "SELECT time, change, key FROM kv_history WHERE time > now() - interval '10 minutes'",
    ),
    ("Failed jobs", "SELECT type, count(*) AS jobs FROM jobs WHERE status = 'failed' GROUP BY 1"),
    ("All tables", "SHOW TABLES"),
];

pub(crate) fn routes() -> Router<Services> {
    let form = async |visit: Visit| page(&visit.query.text("query")?, html! {});
    Router::new().route("/", get(form).post(run))
}

fn page(sql: &str, result: Markup) -> PageResult {
    Page::new("SQL").command(["sql", "--", if sql.is_empty() { EXAMPLES[3].1 } else { sql }]).show(html! {
        form.card.stack method="post" action="/sql" {
            label { "Query" textarea name="query" rows="5" required autofocus spellcheck="false" placeholder="SELECT key, value FROM kv LIMIT 10" { (sql) } }
            div.bar {
                button.primary { "Run" }
                small {
                    "Queries only read. Examples"
                    @for (title, sql) in EXAMPLES { " · " a href=(link("/sql", &[("query", sql.as_bytes())])) { (title) } }
                }
            }
        }
        (result)
    })
}

async fn run(visit: Visit, form: Form) -> PageResult {
    let sql = form.lines("query")?;
    let result = Box::pin(result(&visit, sql.clone())).await;
    let result: Result<_, ApiError> = result.map_err(|failure| invalid(failure.message));
    page(&sql, result.unwrap_or_else(|error| alert(&error)))
}

fn cell(value: &Value) -> Markup {
    match value {
        Value::Null => html! { td.soft { i { "NULL" } } },
        Value::Number(number) => html! { td.number { (number) } },
        Value::String(text) => {
            html! { td.exact.wrap[text.len() > 40] { (text.split('\n').map(visible).collect::<Vec<_>>().join("\n")) } }
        }
        other => html! { td.wrap[!other.is_boolean()] { (visible(other.to_string())) } },
    }
}

async fn result(visit: &Visit, sql: String) -> Result<Markup, Failure> {
    let query = Query {
        sql,
        parameters: "[]".to_owned(),
        allows_partial: false,
        timeout_ms: SQL_PAGE_TIME_MS,
    };
    let mesh = &visit.site.mesh;
    let mut answer =
        net_query::Answer::ask(mesh, mesh.node_id(), visit.person.token(), &query).await?;
    let mut rows = Vec::new();
    let mut bytes = 0;
    let mut is_cut = false;
    let mut numbers = vec![false; answer.columns.len()];
    while !is_cut && let Some(batch) = answer.next_rows().await? {
        for values in batch {
            let row = html! { tr { @for value in &values { (cell(value)) } } };
            bytes += row.0.len();
            is_cut = rows.len() == MAX_SHOWN_SQL_ROWS || bytes > MAX_SHOWN_SQL_BYTES;
            if is_cut {
                break;
            }
            numbers
                .iter_mut()
                .zip(&values)
                .for_each(|(is_number, value)| *is_number |= value.is_number());
            rows.push(row);
        }
    }
    let titles = answer.columns.iter().zip(numbers);
    let titles: Vec<_> = titles
        .map(|((name, _), is_number)| " ".repeat(is_number.into()) + &visible(name))
        .collect();
    Ok(html! {
        h2 { @if is_cut { "The first " } (count(rows.len() as u64, "row")) }
        @if is_cut { (notice(html! { "The result has more rows. Narrow the query, or use the command below." })) }
        @for warning in &answer.warnings { (notice(html! { (visible(warning)) })) }
        (table(&titles.iter().map(String::as_str).collect::<Vec<_>>(), html! { @for row in rows { (row) } }))
    })
}
