//! The `aspen secret` command: named secrets with versions.

mod fields;

use aspen_command::{Failure, Outcome, Session};
use aspen_secrets::Operation;
use clap::{Args, Subcommand};
pub(super) use fields::shown;
use net_commands::input::confirm;
use serde_json::{Map, Value, json};

use super::secrets_call::{Secrets, SecretsResponse};

/// Which secret.
#[derive(Debug, Args)]
pub(crate) struct SecretPath {
    /// The secret's path, such as app/db.
    path: String,
    /// The mount: an engine "kv" of version 2.
    #[arg(long, default_value = "secret")]
    mount: String,
}

impl SecretPath {
    fn under(&self, kind: &str) -> String {
        under(&self.mount, kind, &self.path)
    }
}

/// A path of the engine.
pub(super) fn under(mount: &str, kind: &str, path: &str) -> String {
    format!("{}/{kind}/{}", mount.trim_matches('/'), path.trim_start_matches('/'))
}

/// What to write.
#[derive(Debug, Args)]
pub(crate) struct Fields {
    /// FIELD=TEXT, FIELD=@FILE or FIELD=- for standard input; or only @FILE or - for a JSON object.
    #[arg(required = true, value_name = "FIELD=VALUE")]
    fields: Vec<String>,
    /// Write only if this is the newest version; 0 if the secret must not exist.
    #[arg(long, value_name = "VERSION")]
    if_version: Option<u64>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum SecretCommand {
    /// Write a secret: a new version with these fields alone.
    #[command(
        alias = "create",
        after_help = "\
Others on this machine can see what you type as arguments. Files and standard input stay private.
If a file has one line, its line end is left out. Write FIELD=\\@TEXT for a text that starts with @.

Examples:
  aspen secret put app/db user=app password=@password.txt
  pwgen 32 1 | aspen secret put app/db user=app password=-
  aspen secret put app/db @db.json
  aspen secret put app/db user=app --if-version 0      only if there is no such secret"
    )]
    Put {
        #[command(flatten)]
        secret_path: SecretPath,
        #[command(flatten)]
        fields: Fields,
    },
    /// Write a new version of a secret that differs in these fields.
    #[command(after_help = "Example:\n  aspen secret patch app/db password=@password.txt")]
    Patch {
        #[command(flatten)]
        secret_path: SecretPath,
        #[command(flatten)]
        fields: Fields,
    },
    /// Print a secret.
    #[command(
        alias = "show",
        after_help = "\
Examples:
  aspen secret get app/db
  aspen secret get app/db --version 1
  export PGPASSWORD=$(aspen secret get app/db --field password)"
    )]
    Get {
        #[command(flatten)]
        secret_path: SecretPath,
        /// Print this version [default: the newest]
        #[arg(long)]
        version: Option<u64>,
        /// Print only the value of this field.
        #[arg(long)]
        field: Option<String>,
    },
    /// List secrets. Folders end with "/".
    #[command(after_help = "Examples:\n  aspen secret ls\n  aspen secret ls app")]
    Ls {
        /// The folder [default: the whole mount]
        #[arg(default_value = "", hide_default_value = true)]
        folder: String,
        /// The mount: an engine "kv" of version 2.
        #[arg(long, default_value = "secret")]
        mount: String,
    },
    /// Delete versions, so that they can be undeleted.
    #[command(after_help = "\
Examples:
  aspen secret delete app/db                   the newest version
  aspen secret delete app/db --versions 1,2")]
    Delete {
        #[command(flatten)]
        secret_path: SecretPath,
        /// Versions [default: the newest]
        #[arg(long, value_delimiter = ',')]
        versions: Vec<u64>,
    },
    /// Restore deleted versions.
    #[command(after_help = "Example:\n  aspen secret undelete app/db --versions 1")]
    Undelete {
        #[command(flatten)]
        secret_path: SecretPath,
        /// Versions.
        #[arg(long, value_delimiter = ',', required = true)]
        versions: Vec<u64>,
    },
    /// Erase versions. This cannot be undone, and later backups do not have them.
    #[command(after_help = "Example:\n  aspen secret destroy app/db --versions 1")]
    Destroy {
        #[command(flatten)]
        secret_path: SecretPath,
        /// Versions.
        #[arg(long, value_delimiter = ',', required = true)]
        versions: Vec<u64>,
        /// Do not ask for confirmation.
        #[arg(long, short)]
        yes: bool,
    },
    /// Erase a secret with all its versions. This cannot be undone, and later backups do not have it.
    #[command(after_help = "Example:\n  aspen secret rm app/db")]
    Rm {
        #[command(flatten)]
        secret_path: SecretPath,
        /// Do not ask for confirmation.
        #[arg(long, short)]
        yes: bool,
    },
    /// Print the versions of a secret and its settings, or change them.
    #[command(after_help = "\
Examples:
  aspen secret metadata app/db
  aspen secret metadata app/db --max-versions 3 --set owner=web --delete-after 720h")]
    Metadata {
        #[command(flatten)]
        secret_path: SecretPath,
        #[command(flatten)]
        changes: MetadataChanges,
    },
}

/// Changes of what is known about a secret.
#[derive(Debug, Args)]
pub(crate) struct MetadataChanges {
    /// Keep so many versions.
    #[arg(long, value_name = "NUMBER")]
    max_versions: Option<u64>,
    /// Delete new versions after this time, such as 720h.
    #[arg(long, value_name = "TIME")]
    delete_after: Option<String>,
    /// Whether each write must name the newest version.
    #[arg(long, value_name = "BOOL")]
    cas_required: Option<bool>,
    /// Set a remark: KEY=TEXT. Everyone who may list secrets can read remarks.
    #[arg(long, value_name = "KEY=TEXT")]
    set: Vec<String>,
}

impl MetadataChanges {
    fn arguments(&self) -> Result<Map<String, Value>, Failure> {
        let mut arguments = Map::new();
        let mut add = |name: &str, value: Option<Value>| {
            arguments.extend(value.map(|value| (name.to_owned(), value)));
        };
        add("max_versions", self.max_versions.map(Value::from));
        add("delete_version_after", self.delete_after.clone().map(Value::from));
        add("cas_required", self.cas_required.map(Value::from));
        let pairs = self.set.iter().map(|pair| {
            let (key, text) = pair.split_once('=').ok_or_else(|| {
                Failure::usage(format!("--set needs KEY=TEXT, but {pair:?} has no \"=\""))
            })?;
            Ok((key.to_owned(), Value::from(text)))
        });
        let pairs = pairs.collect::<Result<Map<_, _>, Failure>>()?;
        add("custom_metadata", (!pairs.is_empty()).then_some(Value::Object(pairs)));
        Ok(arguments)
    }
}

/// The prefixes that the caller's capabilities name, for a caller that may not list all secrets.
async fn own_folders(session: &Session) -> Option<Vec<String>> {
    let rights =
        aspen_command::rights::grant_of(session.client().ok()?, None).await.ok()?.named_rights()?;
    let own =
        rights.iter().filter(|it| it.scope == aspen_api::Scope::Secrets && !it.prefix.is_empty());
    let names: std::collections::BTreeSet<_> = own.map(|it| it.prefix.clone()).collect();
    (!names.is_empty()).then(|| names.into_iter().collect())
}

pub(super) async fn run(session: &Session, command: SecretCommand) -> Result<Outcome, Failure> {
    let secrets = Secrets::of(session)?;
    match command {
        SecretCommand::Put { secret_path, fields } => {
            write(&secrets, Operation::Write, &secret_path, &fields).await
        }
        SecretCommand::Patch { secret_path, fields } => {
            write(&secrets, Operation::Patch, &secret_path, &fields).await
        }
        SecretCommand::Get { secret_path, version, field } => {
            let found = read(&secrets, &secret_path.mount, &secret_path.path, version).await?;
            fields::print(&secret_path.path, found, field.as_deref())
        }
        SecretCommand::Ls { folder, mount } => {
            let names = match secrets.list(&under(&mount, "metadata", &folder)).await {
                Err(failure)
                    if failure.code == "FORBIDDEN" && folder.is_empty() && mount == "secret" =>
                {
                    own_folders(session).await.ok_or(failure)?
                }
                names => names?,
            };
            Ok(Outcome::plain_list("name", &names, "no secrets"))
        }
        SecretCommand::Delete { secret_path, versions } if versions.is_empty() => {
            check_exists(&secrets, &secret_path).await?;
            secrets.call(Operation::Delete, &secret_path.under("data"), json!({})).await?;
            Ok(done(&secret_path, "deleted"))
        }
        SecretCommand::Delete { secret_path, versions } => {
            change(&secrets, &secret_path, "delete", &versions, "deleted").await
        }
        SecretCommand::Undelete { secret_path, versions } => {
            change(&secrets, &secret_path, "undelete", &versions, "restored").await
        }
        SecretCommand::Destroy { secret_path, versions, yes } => {
            if !yes {
                confirm(&format!("Erase the versions {versions:?} of {}?", secret_path.path))?;
            }
            Ok(change(&secrets, &secret_path, "destroy", &versions, "erased")
                .await?
                .with_note(COPIES))
        }
        SecretCommand::Rm { secret_path, yes } => {
            check_exists(&secrets, &secret_path).await?;
            if !yes {
                confirm(&format!("Erase the secret {} with all its versions?", secret_path.path))?;
            }
            secrets.call(Operation::Delete, &secret_path.under("metadata"), json!({})).await?;
            Ok(done(&secret_path, "erased").with_note(COPIES))
        }
        SecretCommand::Metadata { secret_path, changes } => {
            metadata(&secrets, &secret_path, &changes).await
        }
    }
}

/// Where an erased value may still be.
const COPIES: &str = "later backups will not have the value. Earlier backups keep it encrypted, and so do old files \
                      in the data folders until the nodes replace them. If it has leaked, change it at its source";

fn done(secret_path: &SecretPath, what: &str) -> Outcome {
    Outcome::new(json!({ "status": "success", "path": secret_path.path }), what)
}

async fn write(
    secrets: &Secrets<'_>,
    operation: Operation,
    secret_path: &SecretPath,
    fields: &Fields,
) -> Result<Outcome, Failure> {
    let mut arguments = json!({ "data": fields::parse(&fields.fields)? });
    if let Some(version) = fields.if_version {
        arguments["options"] = json!({ "cas": version });
    }
    let written = secrets.call(operation, &secret_path.under("data"), arguments).await?;
    let version = &written["version"];
    let json = json!({ "status": "success", "path": secret_path.path, "version": version });
    Ok(Outcome::new(json, format!("version {version}")))
}

/// Reads a version of a secret, or the newest one.
pub(super) async fn read(
    secrets: &Secrets<'_>,
    mount: &str,
    path: &str,
    version: Option<u64>,
) -> Result<Value, Failure> {
    let arguments = version.map_or(json!({}), |version| json!({ "version": version }));
    let answer = secrets.ask(Operation::Read, &under(mount, "data", path), arguments).await?;
    match (answer.is_success(), &answer.data["metadata"]) {
        (true, _) => Ok(answer.data),
        (false, Value::Null) => Err(refusal(&answer, path)),
        (false, about) => {
            let number = &about["version"];
            Err(Failure::not_found(match about["destroyed"].as_bool() {
                Some(true) => format!("version {number} of {path} was erased"),
                _ => format!(
                    "version {number} of {path} is deleted; restore it with \"aspen secret undelete {path} \
                     --versions {number}\""
                ),
            }))
        }
    }
}

fn refusal(answer: &SecretsResponse, path: &str) -> Failure {
    if answer.is_missing() {
        Failure::not_found(format!("there is no secret {path}, or no such version"))
    } else {
        answer.failure(path)
    }
}

/// Fails if there is no such secret, which a change alone does not tell. A token that may not read metadata
/// skips this check.
async fn check_exists(secrets: &Secrets<'_>, secret_path: &SecretPath) -> Result<(), Failure> {
    let about = secrets.ask(Operation::Read, &secret_path.under("metadata"), json!({})).await?;
    if about.is_missing() {
        Err(Failure::not_found(format!("there is no secret {}", secret_path.path)))
    } else {
        Ok(())
    }
}

async fn change(
    secrets: &Secrets<'_>,
    secret_path: &SecretPath,
    kind: &str,
    versions: &[u64],
    what: &str,
) -> Result<Outcome, Failure> {
    check_exists(secrets, secret_path).await?;
    let arguments = json!({ "versions": versions });
    secrets.call(Operation::Write, &secret_path.under(kind), arguments).await?;
    Ok(done(secret_path, what))
}

async fn metadata(
    secrets: &Secrets<'_>,
    secret_path: &SecretPath,
    changes: &MetadataChanges,
) -> Result<Outcome, Failure> {
    let path = secret_path.under("metadata");
    let changes = changes.arguments()?;
    if !changes.is_empty() {
        secrets.call(Operation::Patch, &path, changes.into()).await?;
        return Ok(done(secret_path, "changed"));
    }
    let about = secrets.call(Operation::Read, &path, json!({})).await?;
    let text = fields::metadata_text(&about);
    Ok(Outcome::new(about, text))
}
