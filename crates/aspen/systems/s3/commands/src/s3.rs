//! The `aspen s3` command: access keys for programs that speak S3.

use aspen_api::codec::Wire;
use aspen_auth::Capability;
use aspen_auth::s3::{CreateS3Key, ListS3Keys, ListedS3Key, RevokeS3Key};
use aspen_client::Client;
use aspen_command::{Columns, Failure, Outcome, columns};
use clap::Subcommand;
use rand_core::{OsRng, RngCore};
use serde_json::json;

const KEY: Columns<ListedS3Key> = columns!(|key| {
    access_key_id: key.id,
    name: key.name,
    owner: key.owner,
    capabilities: Vec::from_iter(key.capabilities.iter().map(Capability::to_string)),
    created_ms: key.created_ms,
});

#[derive(Debug, Subcommand)]
pub(crate) enum S3Command {
    /// Manage access keys.
    #[command(subcommand)]
    Key(KeyCommand),
}

#[derive(Debug, Subcommand)]
pub(crate) enum KeyCommand {
    /// Create an access key, and print it as variables that S3 programs read.
    #[command(after_help = "\
Examples:
  export $(aspen s3 key create)
  aspen s3 key create --name backups --capability full:backups/
  aspen s3 key create --name viewer --capability read:films/2024/ --capability read:music/")]
    Create {
        /// What the key is for. An administrator's key uses the quota of the team with this name.
        #[arg(long, default_value = "")]
        name: String,
        /// What the key allows: read:PREFIX, write:PREFIX, delete:PREFIX or full:PREFIX, where names begin
        /// with the bucket; can be repeated. By default all that you may do.
        #[arg(long = "capability", value_name = "CAPABILITY")]
        capabilities: Vec<Capability>,
    },
    /// List your access keys, without their secrets. Administrators see all.
    #[command(after_help = "Example:\n  aspen s3 key ls")]
    Ls,
    /// Show an access key, without its secret.
    #[command(after_help = "Example:\n  aspen s3 key show ASPENMFRGGZDFMZTWQ2LK")]
    Show {
        /// The access key's id.
        id: String,
    },
    /// Revoke an access key.
    #[command(alias = "rm", after_help = "Example:\n  aspen s3 key revoke ASPENMFRGGZDFMZTWQ2LK")]
    Revoke {
        /// The access key's id.
        id: String,
    },
}

pub(super) async fn run(client: &Client, command: S3Command) -> Result<Outcome, Failure> {
    let S3Command::Key(command) = command;
    match command {
        KeyCommand::Create { name, capabilities } => create(client, name, capabilities).await,
        KeyCommand::Ls => Ok(Outcome::list(&KEY, all_keys(client).await?, "no access keys")),
        KeyCommand::Show { id } => match all_keys(client).await?.iter().find(|key| key.id == id) {
            Some(key) => Ok(Outcome::record(&KEY, key)),
            None => Err(Failure::not_found(format!("there is no access key {id}"))),
        },
        KeyCommand::Revoke { id } => {
            let deleted = client.send(RevokeS3Key { id: id.clone() }).await?.was_deleted;
            let json = json!({ "status": "success", "access_key_id": id, "was_deleted": deleted });
            Ok(Outcome::new(json, if deleted { "revoked" } else { "was not there" }))
        }
    }
}

async fn create(
    client: &Client,
    name: String,
    capabilities: Vec<Capability>,
) -> Result<Outcome, Failure> {
    let mut random = [0; 40];
    OsRng.fill_bytes(&mut random);
    let key = CreateS3Key::new(&random, name, capabilities);
    key.check().map_err(|error| Failure::usage(error.to_string()))?;
    client.send(key.clone()).await?;
    let secret = key.secret.expose();
    let json = json!({ "status": "success", "access_key_id": key.id, "secret_access_key": secret });
    Ok(Outcome::new(json, key.variables()))
}

async fn all_keys(client: &Client) -> Result<Vec<ListedS3Key>, Failure> {
    let mut page = client.send(ListS3Keys { after: None }).await?;
    let mut keys = page.keys;
    while page.next.is_some() {
        page = client.send(ListS3Keys { after: page.next }).await?;
        keys.extend(page.keys);
    }
    Ok(keys)
}
