//! The `aspen plugin key` command: authors whose plugins the cluster trusts.

use aspen_client::Client;
use aspen_command::{Columns, Failure, Outcome, columns};
use aspen_plugin_api::requests::{AddAuthor, Author, ListAuthors, RemoveAuthor};
use clap::Subcommand;
use serde_json::json;

const AUTHOR: Columns<Author> =
    columns!(|it| { name: it.name, added_at_ms: it.added_at_ms, key: it.key });

#[derive(Debug, Subcommand)]
pub(crate) enum PluginKeysCommand {
    /// Trust an author: nodes run what the author signs, also where they refuse other plugins.
    #[command(after_help = "\
Example:
  aspen plugin key create 8a88e3dd7409f195fd52db2d3cba5d72ca6709bf1d94121bf3748801b40f6f5c --name Ada

\"cargo aspen-plugin keygen\" prints the public key of an author.")]
    Create {
        /// The author's public key, 64 hexadecimal digits.
        key: String,
        /// A name for people.
        #[arg(long)]
        name: String,
    },
    /// List the trusted authors.
    #[command(after_help = "Example:\n  aspen plugin key ls")]
    Ls,
    /// Stop trusting an author. Nodes end the plugins that need this trust.
    #[command(after_help = "\
Example:
  aspen plugin key rm 8a88e3dd7409f195fd52db2d3cba5d72ca6709bf1d94121bf3748801b40f6f5c")]
    Rm {
        /// The author's public key.
        key: String,
    },
}

pub(super) async fn run(client: &Client, command: PluginKeysCommand) -> Result<Outcome, Failure> {
    match command {
        PluginKeysCommand::Create { key, name } => {
            client.send(AddAuthor { key: key.clone(), name: name.clone() }).await?;
            let json = json!({ "status": "success", "key": key, "name": name });
            Ok(Outcome::new(json, format!("the cluster trusts {name}")))
        }
        PluginKeysCommand::Ls => Ok(Outcome::list(
            &AUTHOR,
            client.send(ListAuthors {}).await?.authors,
            "no trusted authors",
        )),
        PluginKeysCommand::Rm { key } => {
            client.send(RemoveAuthor { key: key.clone() }).await?;
            Ok(Outcome::new(json!({ "status": "removed", "key": key }), "removed"))
        }
    }
}
