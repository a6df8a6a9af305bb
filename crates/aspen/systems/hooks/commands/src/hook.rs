//! The `aspen hook` command: events that start a webhook, a job or a plugin. Defines the arguments, and the
//! request that each subcommand sends.

mod shown;

use std::path::PathBuf;
use std::time::Duration;

use aspen_api::SecretText;
use aspen_client::Client;
use aspen_command::members::addresses;
use aspen_command::show::shown_time;
use aspen_command::values::millis;
use aspen_command::{Failure, Outcome};
use aspen_hooks::limits::{MAX_HOOK_DATA_BYTES, MAX_HOOK_SCRIPT_BYTES};
use aspen_hooks::requests::{
    AddHook, CreateHookUrl, GetHook, ListHooks, PauseHook, Recipients, RemoveHook, RevokeHookUrl,
    RotateHookSecret, TriggerHooks,
};
use aspen_hooks::{EventType, Header, Hook, HookName, InvalidHook, Source, Target};
use aspen_jobs::JobType;
use clap::{ArgGroup, Args, Subcommand};
use net_commands::input::{confirm, parse_duration, read_file};
use serde_json::json;

#[derive(Debug, Subcommand)]
pub(crate) enum HookCommand {
    /// Create a hook: each event of a source starts a webhook, a job or a plugin.
    #[command(after_help = "\
Examples:
  aspen hook create deploy --on 'kv:app/config/*' --url https://ci.example.com/hook
  aspen hook create thumbnails --on 'blob:photos/*' --only blob_added --job resize
  aspen hook create alert --on 'job:*' --only job_failed --file alert.sh
  aspen hook create chat --on 'repo:team/*' --only patch_opened,run_finished --url https://chat.example.com/in
  aspen hook create audit --on members --plugin auditor

Sources and their events:
  kv:KEY, kv:PREFIX*       write_committed, delete_committed, ttl_expired
  members                  node_added, node_removed, leader_elected
  job:TYPE, job:PREFIX*    job_completed, job_failed, job_cancelled
  blob:NAME, blob:PREFIX*  blob_added, blob_deleted
  log:NAME                 log_appended
  repo:NAME, repo:PREFIX*  pushed, patch_opened, patch_updated, patch_approved, patch_merged, patch_closed,
                           issue_opened, issue_closed, commented, run_finished
  manual                   none; use \"hook trigger\" or \"hook create-url\"

With --url, the command prints the secret that signs the requests (Standard Webhooks).")]
    Create(Box<CreateArguments>),
    /// List hooks, and how they are doing.
    #[command(after_help = "Examples:\n  aspen hook ls\n  aspen --json hook ls")]
    Ls,
    /// Show a hook with its deliveries, its errors and its URLs.
    #[command(after_help = "\
Examples:
  aspen hook show deploy
  aspen hook show deploy --secret")]
    Show {
        /// The hook.
        name: HookName,
        /// Print only the secret that signs its webhooks.
        #[arg(long)]
        secret: bool,
    },
    /// Stop the calls of a hook's URL or plugin. The hook keeps its events until you resume it.
    #[command(after_help = "Example:\n  aspen hook pause deploy")]
    Pause {
        /// The hook.
        name: HookName,
    },
    /// Deliver the events of a paused hook.
    #[command(after_help = "Example:\n  aspen hook resume deploy")]
    Resume {
        /// The hook.
        name: HookName,
    },
    /// Give a webhook a new secret, and print it. Its pending events stay.
    #[command(after_help = "\
Examples:
  aspen hook rotate-secret deploy
  aspen hook rotate-secret deploy --overlap 0s    # the old secret has leaked")]
    RotateSecret {
        /// The hook.
        name: HookName,
        /// How long requests are signed with the old secret too, so that you can update the receiver.
        #[arg(long, value_name = "TIME", default_value = "24h", value_parser = parse_duration)]
        overlap: Duration,
    },
    /// Remove a hook with its URLs, and cancel the pending calls of its URL or plugin.
    #[command(after_help = "Example:\n  aspen hook rm deploy")]
    Rm {
        /// The hook.
        name: HookName,
        /// Do not ask for confirmation.
        #[arg(long, short)]
        yes: bool,
    },
    /// Start one hook now, or all hooks that watch a type of events.
    #[command(after_help = "\
Examples:
  aspen hook trigger deploy --data '{\"version\": \"1.2\"}'
  aspen hook trigger write_committed --data '{\"key\": \"app/config/db\"}'

The command prints the job of each hook. Follow it with \"aspen job show ID\".")]
    Trigger {
        /// A hook, or an event type such as write_committed.
        #[arg(value_name = "NAME|EVENT", value_parser = parse_recipients)]
        recipients: Recipients,
        /// The data of the event, as JSON.
        #[arg(long, value_name = "JSON", default_value = "{}", value_parser = parse_data)]
        data: String,
    },
    /// Create a URL that triggers one hook. Anyone who has the URL can POST to it.
    #[command(after_help = "\
Example:
  url=$(aspen hook create-url deploy --expires 30d)
  curl -d '{\"version\": \"1.2\"}' \"$url\"

The cluster cannot show the URL again. Its path works at the HTTP port of every node.")]
    CreateUrl {
        /// The hook.
        name: HookName,
        /// How long the URL works.
        #[arg(long, value_name = "TIME", default_value = "24h", value_parser = parse_duration)]
        expires: Duration,
    },
    /// End a URL of "hook create-url" before it expires.
    #[command(after_help = "Example:\n  aspen hook revoke-url deploy 3f9c0a7e51b2d486")]
    RevokeUrl {
        /// The hook.
        name: HookName,
        /// The id of the URL, as "hook show" lists it.
        id: String,
    },
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("target").required(true).multiple(true))]
pub(crate) struct CreateArguments {
    /// The name of the hook.
    name: HookName,
    /// What the hook watches; see the list below.
    #[arg(long, value_name = "SOURCE", default_value = "manual")]
    on: Source,
    /// Only these events of the source, separated by commas.
    #[arg(long, value_name = "EVENT", value_delimiter = ',')]
    only: Vec<EventType>,
    /// POST each event to this URL.
    #[arg(long, group = "target", conflicts_with_all = ["job", "file", "plugin", "retries", "request"])]
    url: Option<String>,
    /// A header for each request, such as 'Authorization: Bearer TOKEN'; can be repeated. No command shows its
    /// value, but backups contain it.
    #[arg(long = "header", value_name = "NAME: VALUE", requires = "url", value_parser = parse_header)]
    headers: Vec<Header>,
    /// Submit a job of this type, with the event as its data.
    #[arg(long, group = "target", value_name = "TYPE")]
    job: Option<JobType>,
    /// Run this script as a shell job. It reads the event from its standard input.
    #[arg(long, group = "target", value_name = "SCRIPT")]
    file: Option<PathBuf>,
    /// How often a failed job is retried [default: what its worker says]
    #[arg(long, value_name = "NUMBER")]
    retries: Option<u32>,
    /// Send each event to this plugin, as a custom request.
    #[arg(long, group = "target", value_name = "NAME", conflicts_with_all = ["job", "file", "retries"])]
    plugin: Option<String>,
    /// The name of that request [default: hook]
    #[arg(long, value_name = "NAME", conflicts_with_all = ["job", "file"])]
    request: Option<String>,
    /// Replace a hook with this name. Its secret, its URLs and its pending deliveries stay.
    #[arg(long)]
    force: bool,
}

fn parse_recipients(text: &str) -> Result<Recipients, InvalidHook> {
    match text.parse() {
        Ok(event) => Ok(Recipients::Watching { event }),
        Err(_) => Ok(Recipients::Named { name: text.parse()? }),
    }
}

fn parse_header(text: &str) -> Result<Header, &'static str> {
    let (name, value) = text.split_once(':').ok_or("expected NAME: VALUE")?;
    Ok(Header { name: name.to_owned(), value: SecretText::new(value.trim().to_owned()) })
}

fn parse_data(text: &str) -> Result<String, String> {
    if text.len() > MAX_HOOK_DATA_BYTES {
        return Err(format!("expected at most {MAX_HOOK_DATA_BYTES} bytes"));
    }
    let checked = serde_json::from_str::<serde_json::Value>(text);
    checked.map(|_| text.to_owned()).map_err(|error| format!("expected JSON: {error}"))
}

pub(super) async fn run(client: &Client, command: HookCommand) -> Result<Outcome, Failure> {
    match command {
        HookCommand::Create(arguments) => create(client, *arguments).await,
        HookCommand::Ls => {
            Ok(Outcome::list(&shown::HOOK, client.send(ListHooks {}).await?.hooks, "no hooks"))
        }
        HookCommand::Show { name, secret } => {
            let details = client.send(GetHook { name, should_include_secret: secret }).await?;
            match details.secret.as_ref().map(|secret| secret.expose()) {
                Some(secret) => Ok(Outcome::new(json!({ "secret": secret }), secret)),
                None if secret => Err(Failure::usage("only a hook with --url has a secret")),
                None => Ok(shown::details(&details)),
            }
        }
        HookCommand::Pause { name } => pause(client, name, true).await,
        HookCommand::Resume { name } => pause(client, name, false).await,
        HookCommand::RotateSecret { name, overlap } => {
            let rotated =
                client.send(RotateHookSecret { name, overlap_ms: millis(overlap) }).await?;
            let secret = rotated.secret.as_ref().map(|secret| secret.expose());
            Ok(Outcome::new(json!({ "secret": secret }), secret.unwrap_or_default()))
        }
        HookCommand::Rm { name, yes } => {
            if !yes {
                confirm(&format!(
                    "Remove the hook {name} with its secret and its pending events?"
                ))?;
            }
            let missing = format!("no hook is called {name}");
            Ok(removed(client.send(RemoveHook { name }).await?.was_deleted, "removed", &missing))
        }
        HookCommand::Trigger { recipients, data } => {
            Ok(shown::dispatches(&client.send(TriggerHooks { recipients, data }).await?.dispatches))
        }
        HookCommand::CreateUrl { name, expires } => create_url(client, name, expires).await,
        HookCommand::RevokeUrl { name, id } => {
            let missing = format!("the hook {name} has no URL with the id {id}");
            Ok(removed(
                client.send(RevokeHookUrl { name, id }).await?.was_deleted,
                "revoked",
                &missing,
            ))
        }
    }
}

async fn pause(client: &Client, name: HookName, is_paused: bool) -> Result<Outcome, Failure> {
    client.send(PauseHook { name, is_paused }).await?;
    Ok(Outcome::new(
        json!({ "is_paused": is_paused }),
        if is_paused { "paused" } else { "resumed" },
    ))
}

fn removed(was_deleted: bool, done: &str, missing: &str) -> Outcome {
    Outcome::new(json!({ "was_deleted": was_deleted }), if was_deleted { done } else { missing })
}

async fn create(client: &Client, arguments: CreateArguments) -> Result<Outcome, Failure> {
    let CreateArguments {
        name,
        on,
        mut only,
        url,
        headers,
        job,
        file,
        retries,
        plugin,
        request,
        force,
    } = arguments;
    let target = match (url, plugin) {
        (Some(url), _) => Target::Webhook { url },
        (_, Some(plugin)) => {
            Target::Plugin { plugin, request: request.unwrap_or_else(|| "hook".into()) }
        }
        (None, None) => Target::Job { job_type: job.unwrap_or_else(JobType::shell), retries },
    };
    let script = file.map(|file| read_file(&file, MAX_HOOK_SCRIPT_BYTES)).transpose()?;
    only.sort_unstable();
    only.dedup();
    let hook = Hook { name: name.clone(), source: on, events: only, target };
    let add =
        AddHook { hook, script: script.unwrap_or_default().into(), should_replace: force, headers };
    let added = client.send(add).await?;
    let secret = added.secret.as_ref().map(|secret| secret.expose());
    let json = json!({ "status": "success", "name": name.as_str(), "secret": secret });
    Ok(match secret {
        Some(secret) => Outcome::new(json, secret).with_note(format!(
            "created the hook {name}; its receiver verifies requests with this secret"
        )),
        None => Outcome::new(json, "created"),
    })
}

async fn create_url(
    client: &Client,
    name: HookName,
    expires: Duration,
) -> Result<Outcome, Failure> {
    // The addresses come first, so that a failure leaves no URL behind.
    let addresses = addresses(client).await?;
    let created =
        client.send(CreateHookUrl { name: name.clone(), ttl_ms: millis(expires) }).await?;
    let path = created.path.expose();
    let id = created.url.id;
    let expires_ms = created.url.expires_ms;
    let urls: Vec<String> = addresses.iter().map(|address| format!("{address}{path}")).collect();
    let json = json!({ "id": id, "url": urls.first(), "urls": urls, "path": path, "expires_ms": expires_ms });
    Ok(Outcome::new(json, urls.first().map_or(path, String::as_str)).with_note(format!(
        "works at the HTTP port of every node until {}; end it earlier with \"aspen hook revoke-url {name} {id}\"",
        shown_time(expires_ms)
    )))
}
