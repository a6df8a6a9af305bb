//! How the web console titles the columns of tables, and which cells link to the page of the thing they name.

use aspen_console_ui::{Visit, encode, link};
use aspen_table::requests::{Cell, ColumnInfo, ColumnType};

/// Such as `Created` for `created_at_ms`. A unit stays only if the cells do not show it.
pub(super) fn heading(column: &ColumnInfo) -> String {
    let name = column.name.trim_start_matches("is_").trim_end_matches("_bytes");
    let name = if column.column_type == ColumnType::Date {
        name.trim_end_matches("_ms").trim_end_matches("_at")
    } else {
        name
    };
    let word = |word: &str| match word {
        "id" | "uid" | "gid" | "url" | "ttl" | "nar" => word.to_uppercase(),
        "ms" | "seconds" => format!("({word})"),
        "at" => "time".to_owned(),
        "bytes" => "size".to_owned(),
        _ => word.to_owned(),
    };
    let mut text = name.split('_').map(word).collect::<Vec<_>>().join(" ");
    text.get_mut(..1).into_iter().for_each(str::make_ascii_uppercase);
    text
}

/// The page of the thing that a cell names. A table has the same readers as the pages of its system.
pub(super) fn page_of(
    visit: &Visit,
    table: &str,
    columns: &[ColumnInfo],
    cells: &[Cell],
    at: usize,
) -> Option<String> {
    let cell =
        |name: &str| Some(cells.get(columns.iter().position(|it| it.name == name)?)?.to_string());
    let text = cells.get(at).map(Cell::to_string).filter(|text| !text.is_empty())?;
    let with = |path, field| link(path, &[(field, text.as_bytes())]);
    Some(match (table, &*columns.get(at)?.name) {
        ("s3_buckets", "name") | ("s3_objects" | "s3_uploads", "bucket") => {
            with("/buckets/bucket", "name")
        }
        ("volumes", "name") => with("/volumes/volume", "name"),
        ("schedules", "name") => with("/schedules/schedule", "name"),
        ("hooks", "name") => with("/event-hooks/hook", "name"),
        ("roles", "name") => with("/roles/role", "name"),
        ("names" | "issued_tokens", "name") => with("/people/person", "name"),
        ("audit", "by") => with("/audit", "who"),
        ("dns_zones", "name") => with("/dns", "zone"),
        ("dns_records", "name") => {
            format!("{}&type={}", with("/dns/record", "name"), encode(cell("record_type")?))
        }
        ("log_names", "name") if crate::mesh::to_read(visit, &text).is_ok() => {
            with("/logs/log", "name")
        }
        ("repos", "name") | ("runs", "repo") => format!("/repos/{}", encode(&text)),
        ("runs", "number") => format!("/repos/{}/runs/{}", encode(cell("repo")?), encode(&text)),
        ("job_types" | "schedules", "type") => with("/jobs", "type"),
        (_, "type") if table.ends_with("_jobs") => with("/jobs", "type"),
        (_, "id") if table.ends_with("_jobs") => with("/jobs/job", "id"),
        _ => return None,
    })
}
