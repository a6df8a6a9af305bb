//! `doc`: Automerge documents.

mod args;

use std::fs::File;
use std::io::Write;
use std::path::Path;

use aspen_api::{ApiError, ErrorCode};
use aspen_client::Client;
use aspen_command::show::shown_time as date;
use aspen_command::{Failure, Outcome, input, taken};
use aspen_documents::limits::{MAX_IMPORT_BYTES, MAX_WRITTEN_JSON_BYTES};
use aspen_documents::*;
use net_commands::{Printer, Text};
use net_console::{Number, Table, size};
use rand_core::{OsRng, RngCore};
use serde_json::{Value, json};

pub(crate) use self::args::DocCommand;

/// How long one request of `doc watch` waits.
const WAIT_MS: u64 = 20_000;

pub(super) async fn run(client: &Client, command: DocCommand) -> Result<Outcome, Failure> {
    let edit = async |name, path, json, message: Option<String>| {
        let edit = EditDocument { name, path, json, message: message.unwrap_or_default() };
        Ok(Outcome::new(as_json(&client.send(edit).await?), "OK"))
    };
    match command {
        DocCommand::Create { name, content } => Ok(with_url(
            &client
                .send(CreateDocument { name, json: fitted(typed(content)?)? })
                .await
                .map_err(taken)?,
        )),
        DocCommand::Get { name, path, at } => {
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
        DocCommand::Ls { prefix } => list(client, prefix.unwrap_or_default()).await,
        DocCommand::Show { name } => show(client, name).await,
        DocCommand::History { name, limit } => history(client, name, limit.get()).await,
        DocCommand::Watch { name, path, json } => {
            watch(client, name, path.unwrap_or_default(), json).await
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
            Ok(Outcome::new(as_json(&merged), "merged"))
        }
        DocCommand::Export { name, file, json } => export(client, name, &file, json).await,
        DocCommand::Import { name, file, url } => {
            let file = input::read(&file, MAX_IMPORT_BYTES, "file")?;
            if file.is_empty() {
                return Err(Failure::usage("cannot import an empty file"));
            }
            Ok(with_url(&upload(client, name, url, IfAbsent::Restore, file).await?))
        }
        DocCommand::Rm { name } => {
            let name = client.send(RemoveDocument { name }).await?.name;
            Ok(Outcome::new(json!({ "name": name, "was_deleted": true }), "removed"))
        }
    }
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

fn as_json(it: &Document) -> Value {
    json!({
        "name": it.name, "url": it.id.url(), "heads": texts(&it.heads), "changes": it.changes,
        "size_bytes": it.bytes, "created_at_ms": it.created_at_ms, "updated_at_ms": it.updated_at_ms,
    })
}

fn with_url(document: &Document) -> Outcome {
    Outcome::new(as_json(document), document.id.url())
}

async fn show(client: &Client, name: String) -> Result<Outcome, Failure> {
    let it = client.send(ShowDocument { name, known_heads: Vec::new(), wait_ms: 0 }).await?;
    let lines = [
        ("name", it.name.clone()),
        ("url", it.id.url()),
        ("changes", Number(it.changes).to_string()),
        ("size", size(it.bytes)),
        ("created", date(it.created_at_ms)),
        ("updated", date(it.updated_at_ms)),
        ("heads", texts(&it.heads).join(" ")),
    ];
    Ok(Outcome::new(as_json(&it), lines.map(|(name, value)| format!("{name:9}{value}")).join("\n")))
}

async fn list(client: &Client, prefix: String) -> Result<Outcome, Failure> {
    let mut pages = client.pages(ListDocuments { prefix, after: None });
    let mut all = Vec::new();
    let mut table = Table::new(&["NAME", "URL", " CHANGES", " SIZE", "UPDATED"]);
    while let Some(page) = pages.next().await {
        for it in page?.documents {
            all.push(as_json(&it));
            table.row([
                it.name,
                it.id.url(),
                Number(it.changes).to_string(),
                size(it.bytes),
                date(it.updated_at_ms),
            ]);
        }
    }
    Ok(Outcome::new(
        json!({ "count": all.len(), "documents": all }),
        table.lines(usize::MAX).join("\n"),
    ))
}

async fn history(client: &Client, name: String, limit: usize) -> Result<Outcome, Failure> {
    let mut pages = client.pages(GetDocumentHistory { name, before: None });
    let mut changes = Vec::new();
    while changes.len() <= limit
        && let Some(page) = pages.next().await
    {
        changes.extend(page?.changes);
    }
    let is_truncated = changes.len() > limit;
    let mut all = Vec::new();
    let mut table = Table::new(&["CHANGE", "TIME", "ACTOR", "MESSAGE"]);
    for ChangeInfo { id, actor, time_ms, operations, message } in changes.into_iter().take(limit) {
        let id = id.to_string();
        let time = time_ms.map(date).unwrap_or_default();
        all.push(json!({ "id": id, "actor": actor, "time_ms": time_ms, "operations": operations, "message": message }));
        table.row([
            id,
            time,
            actor.chars().take(8).collect(),
            message.replace(char::is_control, " "),
        ]);
    }
    let json = json!({ "count": all.len(), "changes": all, "is_truncated": is_truncated });
    let outcome = Outcome::new(json, table.lines(usize::MAX).join("\n"));
    Ok(if is_truncated {
        outcome.with_note("there are older changes; raise --limit")
    } else {
        outcome
    })
}

async fn watch(
    client: &Client,
    name: String,
    path: String,
    json: bool,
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
        if last.as_ref() != Some(&line) && !Printer::new(json).event(line.as_bytes(), &event)? {
            return Ok(Outcome { text: Text::Written, ..Outcome::new(Value::Null, "") });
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
