//! `s3`: access keys for programs that speak S3.

use aspen_api::codec::Wire;
use aspen_api::kv::{Consistency, Order, ScanKeys};
use aspen_api::{KeyRange, KeyValueStore, SecretText};
use aspen_auth::Capability;
use aspen_auth::s3::{CreateS3Key, RevokeS3Key, S3Key, id_of, key_rows};
use aspen_client::Client;
use aspen_command::{Exit, Failure, Outcome, Text};
use clap::Subcommand;
use data_encoding::{BASE32_NOPAD, BASE64URL_NOPAD};
use rand_core::{OsRng, RngCore};
use serde_json::json;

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
        /// What the key is for. Keys and tokens with one name have one share of the room for blobs.
        #[arg(long, default_value = "")]
        name: String,
        /// What the key allows: read:PREFIX, write:PREFIX, delete:PREFIX or full:PREFIX, where names begin
        /// with the bucket; can be repeated. By default everything.
        #[arg(long = "capability", value_name = "CAPABILITY", default_value = "full:")]
        capabilities: Vec<Capability>,
    },
    /// List access keys, without their secrets.
    #[command(after_help = "Example:\n  aspen s3 key ls")]
    Ls,
    /// Revoke an access key.
    #[command(after_help = "Example:\n  aspen s3 key revoke ASPENMFRGGZDFMZTWQ2LK")]
    Revoke {
        /// The access key's id.
        id: String,
    },
}

pub(super) async fn run(client: &Client, command: S3Command) -> Result<Outcome, Failure> {
    let S3Command::Key(command) = command;
    match command {
        KeyCommand::Create { name, capabilities } => create(client, name, capabilities).await,
        KeyCommand::Ls => list(client).await,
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
    let mut id = [0; 10];
    let mut secret = [0; 30];
    OsRng.fill_bytes(&mut id);
    OsRng.fill_bytes(&mut secret);
    let id = format!("ASPEN{}", BASE32_NOPAD.encode(&id));
    let secret = BASE64URL_NOPAD.encode(&secret);
    let key =
        CreateS3Key { id: id.clone(), secret: SecretText::new(secret.clone()), name, capabilities };
    key.check().map_err(|error| Failure::usage(error.to_string()))?;
    client.send(key).await?;
    let json = json!({ "status": "success", "access_key_id": id, "secret_access_key": secret });
    Ok(Outcome::new(json, format!("AWS_ACCESS_KEY_ID={id}\nAWS_SECRET_ACCESS_KEY={secret}")))
}

async fn list(client: &Client) -> Result<Outcome, Failure> {
    let prefix = key_rows().map_err(|error| Failure::usage(error.to_string()))?;
    let scan = ScanKeys {
        range: KeyRange::from(prefix),
        order: Order::Ascending,
        is_keys_only: false,
        limit: Some(10_000),
        continuation_token: None,
        consistency: Consistency::Linearizable,
        revision: None,
    };
    let found = client.scan(scan).await?.entries;
    let mut keys = Vec::new();
    let mut lines = Vec::new();
    for entry in &found {
        let (Some(id), Ok(key)) = (id_of(&entry.key), S3Key::from_bytes(entry.item.value.clone()))
        else {
            return Err(Failure {
                exit: Exit::Failed,
                code: "INTERNAL_ERROR",
                message: format!("the access key {} cannot be read", entry.key),
            });
        };
        let capabilities: Vec<String> =
            key.capabilities.iter().map(Capability::to_string).collect();
        lines.push(format!("{id}\t{}\t{}", capabilities.join(" "), key.name));
        keys.push(json!({
            "access_key_id": id,
            "name": key.name,
            "capabilities": capabilities,
            "created_ms": key.created_ms,
        }));
    }
    let outcome = Outcome::new(json!({ "count": keys.len(), "keys": keys }), "");
    Ok(Outcome { text: Text::lines(&lines), ..outcome })
}
