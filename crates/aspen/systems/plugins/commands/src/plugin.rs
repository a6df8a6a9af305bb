//! The `aspen plugin` command: programs that extend the cluster. Defines the arguments, and the request that
//! each subcommand sends.

mod call;
mod install;
mod keys;
mod logs;
mod nodes;
mod show;

use aspen_api::Key;
use aspen_client::Client;
use aspen_command::{Failure, Outcome, Session};
use aspen_plugin_api::requests::{Change, ChangePlugin, Line, ListPlugins, ReloadPlugins};
use clap::{Args, Subcommand};
use serde_json::json;

use self::install::Install;

#[derive(Debug, Subcommand)]
pub(crate) enum PluginCommand {
    /// Install a plugin, or a new version of it, on all nodes.
    #[command(
        alias = "create",
        after_help = "\
Examples:
  aspen plugin install target/wasm32-unknown-unknown/release/aspen_my_plugin.wasm
  aspen plugin install my_plugin.wasm --approve    also if it asks for new permissions
  aspen plugin install my_plugin.wasm --name test --kv-prefixes test:

The manifest is plugin.json in this folder if that belongs to the plugin. Otherwise it is the \
manifest that the module was built with. Options replace fields of the manifest.

A new plugin gets the permissions that its manifest asks for. If a new version asks for more, the \
present version keeps running until \"aspen plugin approve\"."
    )]
    Install(Box<Install>),
    /// List the plugins of the cluster.
    #[command(after_help = "Example:\n  aspen plugin ls")]
    Ls,
    /// Show a plugin: its manifest, its permissions, and how it is on each node.
    #[command(after_help = "Example:\n  aspen plugin show my-plugin")]
    Show {
        /// The plugin.
        name: String,
    },
    /// Have all nodes run a plugin again.
    #[command(after_help = "Example:\n  aspen plugin enable my-plugin")]
    Enable {
        /// The plugin.
        name: String,
        #[command(flatten)]
        wait: Wait,
    },
    /// Have all nodes stop a plugin. It stays installed.
    #[command(after_help = "Example:\n  aspen plugin disable my-plugin")]
    Disable {
        /// The plugin.
        name: String,
    },
    /// Give a new version the permissions that it asks for, and run it.
    #[command(after_help = "\
Examples:
  aspen plugin show my-plugin       shows what it asks for
  aspen plugin approve my-plugin")]
    Approve {
        /// The plugin.
        name: String,
        #[command(flatten)]
        wait: Wait,
    },
    /// Go back to the version before the present one.
    #[command(after_help = "Example:\n  aspen plugin rollback my-plugin")]
    Rollback {
        /// The plugin.
        name: String,
        #[command(flatten)]
        wait: Wait,
    },
    /// Remove a plugin. Its keys stay.
    #[command(after_help = "\
Examples:
  aspen plugin rm my-plugin
  aspen plugin rm my-plugin --purge    with all keys under its prefixes; counts them and asks")]
    Rm {
        /// The plugin.
        name: String,
        /// Remove it even if other plugins need it.
        #[arg(long)]
        force: bool,
        /// Delete all keys under its prefixes, too, also those that it has not written.
        #[arg(long)]
        purge: bool,
        /// Do not ask before --purge deletes keys.
        #[arg(long, short)]
        yes: bool,
    },
    /// Have all nodes load a plugin again, or all plugins.
    #[command(after_help = "Example:\n  aspen plugin reload my-plugin")]
    Reload {
        /// The plugin.
        name: Option<String>,
        #[command(flatten)]
        wait: Wait,
    },
    /// Find plugins by name, description or tag.
    #[command(after_help = "\
Examples:
  aspen plugin search counter
  aspen plugin search --tag storage")]
    Search {
        /// Part of the name or the description.
        #[arg(default_value = "", hide_default_value = true)]
        query: String,
        /// Only plugins with this tag.
        #[arg(long)]
        tag: Option<String>,
    },
    /// Show what a plugin needs. Without a name, show the order in which plugins start.
    #[command(after_help = "\
Examples:
  aspen plugin deps
  aspen plugin deps my-plugin
  aspen plugin deps my-plugin --reverse    which plugins need it")]
    Deps {
        /// The plugin.
        name: Option<String>,
        /// Show the plugins that need it.
        #[arg(long, requires = "name")]
        reverse: bool,
    },
    /// Check that every plugin finds what it needs. Exit code 1 if one does not.
    #[command(after_help = "Example:\n  aspen plugin check")]
    Check,
    /// Ask a plugin, and print its answer.
    #[command(after_help = "\
Examples:
  aspen plugin call my-plugin Ping
  aspen plugin call my-plugin ReadKey '{\"key\": \"app:a\"}'
  aspen plugin call counter increment '{\"name\": \"visits\"}'    a request that only this plugin has
  aspen plugin call counter increment - < request.json

Bytes that are no text are written as {\"base64\": \"...\"}.")]
    Call {
        /// The plugin.
        name: Key,
        /// The request, such as ReadKey, or the name of one of the plugin's own.
        request: String,
        /// The fields of the request as JSON; - reads standard input.
        #[arg(value_name = "JSON")]
        fields: Option<String>,
    },
    /// Show what each node has counted: requests, errors, times.
    #[command(after_help = "\
Examples:
  aspen plugin metrics my-plugin
  aspen plugin metrics | grep error_count")]
    Metrics {
        /// The plugin [default: all]
        name: Option<String>,
    },
    /// Show what a plugin has logged, on all nodes.
    #[command(after_help = "\
Examples:
  aspen plugin logs my-plugin
  aspen plugin logs my-plugin --follow")]
    Logs(logs::Logs),
}

/// Whether to wait for the nodes.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct Wait {
    /// Wait until all nodes run the plugin: 30 s, or 5 minutes while they compile it. This is the default.
    #[arg(long, overrides_with = "no_wait")]
    wait: bool,
    /// Do not wait for the nodes.
    #[arg(long)]
    no_wait: bool,
}

const NO_WAIT: Wait = Wait { wait: false, no_wait: true };

pub(super) async fn run(session: &Session, command: PluginCommand) -> Result<Outcome, Failure> {
    // An invalid module is rejected without a connection.
    if let PluginCommand::Install(install) = &command {
        install.check()?;
    }
    let client = session.client()?;
    match command {
        PluginCommand::Install(install) => install::run(client, *install).await,
        PluginCommand::Ls => Ok(show::list(&plugins(client).await?)),
        PluginCommand::Show { name } => show::info(client, &name).await,
        PluginCommand::Enable { name, wait } => change(client, name, Change::Enable {}, wait).await,
        PluginCommand::Disable { name } => change(client, name, Change::Disable {}, NO_WAIT).await,
        PluginCommand::Approve { name, wait } => {
            change(client, name, Change::Approve {}, wait).await
        }
        PluginCommand::Rollback { name, wait } => {
            change(client, name, Change::Rollback {}, wait).await
        }
        PluginCommand::Rm { name, force, purge, yes } => {
            if purge && !yes {
                keys::confirm_purge(client, &name).await?;
            }
            let change = Change::Remove { is_forced: force, should_purge: purge };
            self::change(client, name, change, NO_WAIT).await
        }
        PluginCommand::Reload { name, wait } => {
            client.send(ReloadPlugins { name: name.clone() }).await?;
            let outcome = Outcome::new(json!({ "status": "success" }), "told all nodes to reload");
            nodes::finish(client, name.as_deref(), wait, outcome).await
        }
        PluginCommand::Search { query, tag } => {
            Ok(show::search(&plugins(client).await?, &query, tag.as_deref()))
        }
        PluginCommand::Deps { name, reverse } => {
            show::dependencies(&plugins(client).await?, name.as_deref(), reverse)
        }
        PluginCommand::Check => Ok(show::check(&plugins(client).await?)),
        PluginCommand::Call { name, request, fields } => {
            call::run(client, name, &request, fields).await
        }
        PluginCommand::Metrics { name } => show::metrics(client, name.as_deref()).await,
        PluginCommand::Logs(logs) => logs::run(client, logs, session.globals.json).await,
    }
}

async fn plugins(client: &Client) -> Result<Vec<show::Listed>, Failure> {
    client.send(ListPlugins {}).await?.plugins.iter().map(show::Listed::try_from).collect()
}

/// Changes an installed plugin, and tells how its nodes take it.
async fn change(
    client: &Client,
    name: String,
    change: Change,
    wait: Wait,
) -> Result<Outcome, Failure> {
    let request = ChangePlugin { name: name.clone(), change: change.clone() };
    let changed = client.send(request).await?;
    let version = &changed.version;
    let (json, text) = match change {
        Change::Enable {} => (json!({ "name": name, "enabled": true }), format!("enabled {name}")),
        Change::Disable {} => {
            (json!({ "name": name, "enabled": false }), format!("disabled {name}"))
        }
        Change::Approve {} | Change::Rollback {} => (
            json!({ "status": "success", "name": name, "version": version }),
            format!("{name} has version {version} now"),
        ),
        Change::Remove { .. } => {
            (json!({ "status": "removed", "name": name }), format!("removed {name}"))
        }
    };
    let notes = texts(&changed.warnings).into_iter().map(str::to_owned);
    let outcome = noted(Outcome::new(json, text), notes);
    nodes::finish(client, Some(&name), wait, outcome).await
}

fn texts(lines: &[Line]) -> Vec<&str> {
    lines.iter().map(|line| line.text.as_str()).collect()
}

/// An outcome with more remarks.
fn noted(mut outcome: Outcome, notes: impl IntoIterator<Item = String>) -> Outcome {
    let notes: Vec<_> = outcome.note.take().into_iter().chain(notes).collect();
    Outcome { note: (!notes.is_empty()).then(|| notes.join("\n")), ..outcome }
}
