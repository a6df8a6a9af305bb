//! `COPY .. TO STDOUT` ("File Formats" of `COPY` in PostgreSQL's manual).
//!
//! The library's encoder writes an empty text like `NULL` in CSV, and its sender reports an error with a message
//! that only clients may send.

use std::fmt::Debug;

use bytes::{Buf, BufMut};
use datafusion::error::Result;
use datafusion::sql::sqlparser::ast::{
    CopyLegacyCsvOption, CopyLegacyOption, CopyOption, CopySource, CopyTarget, Statement,
};
use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
use datafusion::sql::sqlparser::parser::Parser;
use datafusion_postgres::pgwire;
use futures_util::{Sink, SinkExt, TryStreamExt};
use net_sql_wire::ErrorKind;
use pgwire::api::portal::Format;
use pgwire::api::query::send_execution_response;
use pgwire::api::results::{QueryResponse, Tag};
use pgwire::error::{PgWireError, PgWireResult};
use pgwire::messages::PgWireBackendMessage as Backend;
use pgwire::messages::copy::{CopyData, CopyDone, CopyOutResponse};

use super::Delivery;
use crate::error::{fail, refuse};

/// The signature, no flags, and no extension.
const BINARY_HEADER: &[u8] = b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0";

#[derive(Clone, Copy, Debug, Default, PartialEq)]
enum Kind {
    #[default]
    Text,
    Csv,
    Binary,
}

#[derive(Clone, Debug, Default)]
pub(super) struct CopyFormat {
    kind: Kind,
    has_header: bool,
    delimiter: Option<u8>,
    null: Option<String>,
}

/// The query of `COPY`, and its format.
pub(super) fn split(copy: Statement) -> Result<(Statement, Delivery)> {
    let Statement::Copy {
        source,
        to: true,
        target: CopyTarget::Stdout,
        options,
        legacy_options,
        ..
    } = copy
    else {
        let text =
            r"queries only read, and reach no file: use COPY .. TO STDOUT, or \copy .. TO in psql";
        return fail(ErrorKind::ReadOnly, text);
    };
    let mut format = CopyFormat::default();
    options.iter().try_for_each(|option| format.set(option))?;
    legacy_options.iter().try_for_each(|option| format.set_legacy(option))?;
    let query = match source {
        CopySource::Query(query) => query,
        CopySource::Table { table_name, columns } => {
            let list = columns.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
            let text =
                format!("SELECT {} FROM {table_name}", if list.is_empty() { "*" } else { &list });
            Parser::new(&PostgreSqlDialect {}).try_with_sql(&text)?.parse_query()?
        }
    };
    Ok((Statement::Query(query), Delivery::Copy(format)))
}

fn refuse_option(option: &dyn std::fmt::Display) -> Result<()> {
    refuse(&format!("{option} in COPY. Use FORMAT text, csv or binary, HEADER, DELIMITER and NULL"))
}

impl CopyFormat {
    fn set(&mut self, option: &CopyOption) -> Result<()> {
        match option {
            CopyOption::Format(name) => match &*name.value.to_lowercase() {
                "text" => self.kind = Kind::Text,
                "csv" => self.kind = Kind::Csv,
                "binary" => self.kind = Kind::Binary,
                _ => return refuse_option(option),
            },
            CopyOption::Header(has_header) => self.has_header = *has_header,
            CopyOption::Delimiter(it) if *it == '\t' || " !#$%&'*+,-/:;=@^|~".contains(*it) => {
                self.delimiter = Some(*it as u8);
            }
            CopyOption::Null(text) => self.null = Some(text.clone()),
            CopyOption::Quote('"') | CopyOption::Escape('"') => {}
            CopyOption::Encoding(name) if name.replace('-', "").eq_ignore_ascii_case("utf8") => {}
            _ => return refuse_option(option),
        }
        Ok(())
    }

    /// The options without parentheses, as in `CSV HEADER`.
    fn set_legacy(&mut self, option: &CopyLegacyOption) -> Result<()> {
        match option {
            CopyLegacyOption::Binary => self.kind = Kind::Binary,
            CopyLegacyOption::Csv(more)
                if more.iter().all(|it| *it == CopyLegacyCsvOption::Header) =>
            {
                self.kind = Kind::Csv;
                self.has_header |= !more.is_empty();
            }
            CopyLegacyOption::Header => self.has_header = true,
            CopyLegacyOption::Delimiter(it) => self.set(&CopyOption::Delimiter(*it))?,
            CopyLegacyOption::Null(text) => self.null = Some(text.clone()),
            _ => return refuse_option(option),
        }
        Ok(())
    }

    pub(super) fn of_fields(&self) -> Format {
        if self.kind == Kind::Binary { Format::UnifiedBinary } else { Format::UnifiedText }
    }

    /// Sends a message for each row. Drivers expect the binary header in one message with the first row.
    pub(super) async fn send<C>(&self, client: &mut C, mut rows: QueryResponse) -> PgWireResult<()>
    where
        C: Sink<Backend> + Unpin,
        C::Error: Debug,
        PgWireError: From<C::Error>,
    {
        let fields = rows.row_schema();
        let is_binary = self.kind == Kind::Binary;
        let formats = vec![is_binary.into(); fields.len()];
        let start = CopyOutResponse::new(is_binary.into(), fields.len() as i16, formats);
        client.feed(Backend::CopyOutResponse(start)).await?;
        let data = |bytes: Vec<u8>| Backend::CopyData(CopyData::new(bytes.into()));
        let mut message = if is_binary { BINARY_HEADER.to_vec() } else { Vec::new() };
        if self.has_header && !is_binary {
            let names = self.line(fields.iter().map(|it| Some(it.name().as_bytes())));
            client.feed(data(names)).await?;
        }
        let mut count = 0;
        while let Some(row) = rows.data_rows().try_next().await? {
            if is_binary {
                message.put_i16(row.field_count);
                message.put_slice(&row.data);
            } else {
                message = self.line(values(&row.data));
            }
            client.feed(data(std::mem::take(&mut message))).await?;
            count += 1;
        }
        if is_binary {
            message.put_i16(-1);
            client.feed(data(message)).await?;
        }
        client.feed(Backend::CopyDone(CopyDone::new())).await?;
        send_execution_response(client, Tag::new("COPY").with_rows(count)).await
    }

    fn line<'v>(&self, values: impl Iterator<Item = Option<&'v [u8]>>) -> Vec<u8> {
        let is_csv = self.kind == Kind::Csv;
        let delimiter = self.delimiter.unwrap_or(if is_csv { b',' } else { b'\t' });
        let null = self.null.as_deref().unwrap_or(if is_csv { "" } else { r"\N" }).as_bytes();
        let mut line = Vec::new();
        for (at, value) in values.enumerate() {
            line.extend((at > 0).then_some(delimiter));
            match value {
                None => line.put_slice(null),
                Some(value) if is_csv => put_csv(&mut line, value, delimiter, null),
                Some(value) => put_text(&mut line, value, delimiter),
            }
        }
        line.push(b'\n');
        line
    }
}

/// The fields of a row of the protocol. Each has a length, which is negative for `NULL`.
fn values(mut row: &[u8]) -> impl Iterator<Item = Option<&[u8]>> {
    std::iter::from_fn(move || {
        let length = usize::try_from(row.try_get_i32().ok()?).ok();
        Some(length.and_then(|length| row.split_off(..length)))
    })
}

fn put_csv(line: &mut Vec<u8>, value: &[u8], delimiter: u8, null: &[u8]) {
    let is_special = |byte: &u8| [delimiter, b'"', b'\n', b'\r'].contains(byte);
    // A line with only `\.` would end the data.
    if value != null && value != br"\." && !value.iter().any(is_special) {
        return line.put_slice(value);
    }
    line.push(b'"');
    for &byte in value {
        line.extend((byte == b'"').then_some(byte));
        line.push(byte);
    }
    line.push(b'"');
}

fn put_text(line: &mut Vec<u8>, value: &[u8], delimiter: u8) {
    for &byte in value {
        match byte {
            b'\n' => line.put_slice(br"\n"),
            b'\r' => line.put_slice(br"\r"),
            b'\t' => line.put_slice(br"\t"),
            _ if byte == b'\\' || byte == delimiter => line.put_slice(&[b'\\', byte]),
            _ => line.push(byte),
        }
    }
}
