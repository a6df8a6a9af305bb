//! The `aspen s3` command: access keys for programs that speak S3.

use aspen_api::codec::Wire;
use aspen_api::kv::{KeyValue, ScanKeys};
use aspen_api::{ApiError, ErrorCode, KeyValueStore, SecretText};
use aspen_auth::Capability;
use aspen_auth::s3::{CreateS3Key, RevokeS3Key, S3Key, id_of, key_rows};
use aspen_client::Client;
use aspen_command::{Columns, Failure, Outcome, columns};
use clap::Subcommand;
use data_encoding::{BASE32_NOPAD, BASE64URL_NOPAD};
use rand_core::{OsRng, RngCore};
use serde_json::json;

const KEY: Columns<(String, S3Key)> = columns!(|(id, key)| {
    access_key_id: id,
    name: key.name,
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
        /// What the key is for. Keys and tokens with one name are one team, with one quota.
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
        KeyCommand::Show { id } => match all_keys(client).await?.iter().find(|key| key.0 == id) {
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

async fn all_keys(client: &Client) -> Result<Vec<(String, S3Key)>, Failure> {
    let prefix = key_rows().map_err(|error| Failure::usage(error.to_string()))?;
    let scan = ScanKeys { limit: Some(10_000), ..ScanKeys::newest(prefix) };
    let read = |KeyValue { key, item }| match (id_of(&key), S3Key::from_bytes(item.value)) {
        (Some(id), Ok(found)) => Ok((id.to_string(), found)),
        _ => {
            let text = format!("the access key {key} cannot be read");
            Err(ApiError::new(ErrorCode::InternalError, text).into())
        }
    };
    client.scan(scan).await?.entries.into_iter().map(read).collect()
}
