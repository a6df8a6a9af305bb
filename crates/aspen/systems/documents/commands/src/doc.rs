//! The `aspen doc` command: Automerge documents.

mod args;

use std::fs::File;
use std::io::Write;
use std::path::Path;

use aspen_api::{ApiError, ErrorCode};
use aspen_client::Client;
use aspen_command::{Columns, Failure, Outcome, Session, columns, input, list_pages, taken};
use aspen_documents::limits::{MAX_IMPORT_BYTES, MAX_WRITTEN_JSON_BYTES};
use aspen_documents::*;
use net_commands::input::confirm;
use net_commands::{Printer, Text};
use net_console::size;
use rand_core::{OsRng, RngCore};
use serde_json::{Value, json};

use self::args::At;
pub(crate) use self::args::DocCommand;

/// How long one request of `doc watch` waits.
const WAIT_MS: u64 = 20_000;

const DOCUMENT: Columns<Document> = columns!(|it| {
    name: it.name,
    url: it.id.url(),
    changes: it.changes,
    size_bytes: it.bytes,
    used_percent "USED %": it.used_percent,
    updated_at_ms: it.updated_at_ms,
    refused: it.refusal.as_ref().map(|refusal| refusal.cause.name());
    last_refusal_at_ms: it.refusal.as_ref().map(|refusal| refusal.at_ms),
    refusal_reason: it.refusal.as_ref().map(|refusal| &refusal.reason),
    created_at_ms: it.created_at_ms,
    heads: texts(&it.heads),
});

const CHANGE: Columns<ChangeInfo> = columns!(|it| {
    id "CHANGE": it.id.to_string(),
    time_ms: it.time_ms,
    actor: it.actor,
    message: it.message;
    operations: it.operations,
});

pub(super) async fn run(session: &Session, mut command: DocCommand) -> Result<Outcome, Failure> {
    let client = session.client()?;
    // No name has a colon.
    for url in command.existing_documents().into_iter().filter(|name| name.contains(':')) {
        *url = client.send(FindDocument { id: url.parse()? }).await?.name;
    }
    let edit = async |name, path, json, message: Option<String>| {
        let edit = EditDocument { name, path, json, message: message.unwrap_or_default() };
        Ok(Outcome::new(DOCUMENT.json(&client.send(edit).await?), "OK"))
    };
    match command {
        DocCommand::Create { name, content } => Ok(with_url(
            &client
                .send(CreateDocument { name, json: fitted(typed(content)?)? })
                .await
                .map_err(taken)?,
        )),
        DocCommand::Get { name, path, at } => {
            let at = resolve(client, &name, &at).await?.0;
            let found =
                client.send(GetDocument { name, path: path.unwrap_or_default(), at }).await?;
            let value = value_of(&found)?;
            let text = value.as_str().map_or_else(|| format!("{value:#}"), str::to_owned);
            Ok(Outcome::new(json!({ "value": value, "heads": texts(&found.heads) }), text))
        }
        DocCommand::Set { name, path, value, text, message } => {
            edit(name, path, Some(fitted(to_json(typed(value)?, text)?)?), message).await
        }
        DocCommand::Unset { name, path, message } => edit(name, path, None, message).await,
        DocCommand::Ls { prefix } => {
            let list = ListDocuments { prefix: prefix.unwrap_or_default(), after: None };
            list_pages(client, list, usize::MAX, &DOCUMENT, "no documents", |page| {
                (page.documents, 0)
            })
            .await
        }
        DocCommand::Show { name } => {
            let show = ShowDocument { name, known_heads: Vec::new(), wait_ms: 0 };
            Ok(Outcome::record(&DOCUMENT, &client.send(show).await?))
        }
        DocCommand::History { name, limit } => {
            let list = GetDocumentHistory { name, before: None };
            list_pages(client, list, limit.get(), &CHANGE, "no changes", |page| (page.changes, 0))
                .await
        }
        DocCommand::Restore { name, at } => restore(client, name, &at).await,
        DocCommand::Compact { name, at, yes } => {
            let at = resolve(client, &name, &at).await?.0;
            if !yes {
                confirm(&format!(
                    "Drop the history of {name}? It gets a new URL, and edits under the old URL are refused."
                ))?;
            }
            Ok(with_url(&client.send(CompactDocument { name, at }).await?))
        }
        DocCommand::Watch { name, path } => {
            watch(client, &session.printer(), name, path.unwrap_or_default()).await
        }
        DocCommand::Fork { source, name } => {
            let mut random = [0; 16];
            OsRng.fill_bytes(&mut random);
            let id = DocumentId::from_random(random);
            let file = download(client, source).await?;
            Ok(with_url(
                &upload(client, name, Some(id), IfAbsent::Create, file).await.map_err(taken)?,
            ))
        }
        DocCommand::Merge { name, from } => {
            let merged =
                upload(client, name, None, IfAbsent::Fail, download(client, from).await?).await?;
            Ok(Outcome::new(DOCUMENT.json(&merged), "merged"))
        }
        DocCommand::Export { name, file } => {
            export(client, name, &file, session.globals.json).await
        }
        DocCommand::Import { name, file, url } => {
            let file = input::read(&file, MAX_IMPORT_BYTES, "file")?;
            if file.is_empty() {
                return Err(Failure::usage("cannot import an empty file"));
            }
            Ok(with_url(&upload(client, name, url, IfAbsent::Restore, file).await?))
        }
        DocCommand::Rm { name, yes } => {
            if !yes {
                confirm(&format!("Remove the document {name} with its history?"))?;
            }
            let name = client.send(RemoveDocument { name }).await?.name;
            Ok(Outcome::new(json!({ "name": name, "was_deleted": true }), "removed"))
        }
    }
}

/// The heads of the version that `--at` names. For a time, also when that version was stored.
async fn resolve(
    client: &Client,
    name: &str,
    at: &[At],
) -> Result<(Vec<ChangeId>, Option<u64>), Failure> {
    if let [At::Time(at_ms)] = *at {
        let version = client.send(FindDocumentVersion { name: name.to_owned(), at_ms }).await?;
        return Ok((version.heads, Some(version.stored_at_ms)));
    }
    let changes = at.iter().map(|at| match at {
        At::Change(id) => Ok(*id),
        At::Time(_) => Err(Failure::usage("--at takes one time, or one or more changes")),
    });
    Ok((changes.collect::<Result<_, _>>()?, None))
}

async fn restore(client: &Client, name: String, at: &[At]) -> Result<Outcome, Failure> {
    const RESTORED: Columns<(Document, Vec<ChangeId>, Option<u64>)> = columns!(|it| {
        name: it.0.name,
        restored_version: texts(&it.1),
        version_stored_at_ms: it.2;
        heads: texts(&it.0.heads),
    });
    let (at, stored_at_ms) = resolve(client, &name, at).await?;
    let document = client.send(RestoreDocument { name, at: at.clone() }).await?;
    Ok(Outcome::record(&RESTORED, &(document, at, stored_at_ms)))
}

/// An argument, or stdin.
fn typed(argument: String) -> Result<String, Failure> {
    if argument != "-" {
        return Ok(argument);
    }
    let bytes = input::read(Path::new("-"), MAX_IMPORT_BYTES, "value")?;
    String::from_utf8(bytes).map_err(|_| Failure::usage("the value is not UTF-8"))
}

/// Removes the indentation of JSON that is too large with it.
fn fitted(mut json: String) -> Result<String, Failure> {
    if json.len() > MAX_WRITTEN_JSON_BYTES
        && let Ok(value) = parse_json(&json)
    {
        json = value.to_string();
    }
    if json.len() > MAX_WRITTEN_JSON_BYTES {
        let most = MAX_WRITTEN_JSON_BYTES >> 20;
        let text = format!(
            "one command writes at most {most} MiB of JSON. Write it in parts with `doc set`"
        );
        return Err(ApiError::new(ErrorCode::TooLarge, text).into());
    }
    Ok(json)
}

fn to_json(value: String, is_text: bool) -> Result<String, Failure> {
    match serde_json::from_str::<Value>(&value) {
        Ok(_) if !is_text => Ok(value),
        Err(error) if !is_text && value.trim_start().starts_with(['{', '[']) => {
            Err(Failure::usage(format!("invalid JSON: {error}. To store a text, add --text")))
        }
        _ => Ok(json!(value).to_string()),
    }
}

fn value_of(found: &DocumentValue) -> Result<Value, Failure> {
    parse_json(&found.json)
        .map_err(|error| Failure::other(format!("the node sent invalid JSON: {error}")))
}

fn texts(heads: &[ChangeId]) -> Vec<String> {
    heads.iter().map(ToString::to_string).collect()
}

fn with_url(document: &Document) -> Outcome {
    Outcome::new(DOCUMENT.json(document), document.id.url())
}

async fn watch(
    client: &Client,
    printer: &Printer,
    name: String,
    path: String,
) -> Result<Outcome, Failure> {
    let get = GetDocument { name: name.clone(), path, at: Vec::new() };
    let mut wait = ShowDocument { name, known_heads: Vec::new(), wait_ms: WAIT_MS };
    let mut last = None;
    loop {
        let heads = client.send(wait.clone()).await?.heads;
        if heads == wait.known_heads {
            continue;
        }
        let (value, heads) = match client.send(get.clone()).await {
            Ok(found) => (value_of(&found)?, found.heads),
            Err(error) if error.code == ErrorCode::NotFound => (Value::Null, heads),
            Err(error) => return Err(error.into()),
        };
        let line = value.to_string();
        let event = json!({ "value": value, "heads": texts(&heads) });
        if last.as_ref() != Some(&line) && !printer.event(line.as_bytes(), &event)? {
            return Ok(Outcome::written());
        }
        (wait.known_heads, last) = (heads, Some(line));
    }
}

async fn download(client: &Client, name: String) -> Result<Vec<u8>, Failure> {
    let mut pages = client.pages(ExportDocument { name, from: None });
    let mut file = Vec::new();
    while let Some(page) = pages.next().await {
        file.extend_from_slice(&page?.bytes);
    }
    Ok(file)
}

async fn upload(
    client: &Client,
    name: String,
    id: Option<DocumentId>,
    if_absent: IfAbsent,
    file: Vec<u8>,
) -> Result<Document, ApiError> {
    let mut import = ImportDocument { name, id, if_absent, staged: None, bytes: file.into() };
    for piece in import.split(OsRng.next_u64())? {
        client.send(piece).await?;
    }
    client.send(import).await
}

async fn export(
    client: &Client,
    name: String,
    path: &Path,
    json: bool,
) -> Result<Outcome, Failure> {
    let is_stdout = path == Path::new("-");
    if is_stdout && json {
        return Err(Failure::usage("with --json, name a file for the document"));
    }
    let bytes = download(client, name.clone()).await?;
    let text = format!("wrote {}", size(bytes.len() as u64));
    let outcome = Outcome::new(json!({ "name": name, "size_bytes": bytes.len() }), text);
    if is_stdout {
        return Ok(Outcome { text: Text::Raw(bytes), ..outcome });
    }
    let unusable = |error| Failure::usage(format!("cannot create {}: {error}", path.display()));
    File::create_new(path).map_err(unusable)?.write_all(&bytes).map_err(Failure::output)?;
    Ok(outcome)
}
