//! The `aspen secret transit` command: encryption and signatures with keys that stay in the cluster.

use std::io::{Read, Write};

use aspen_command::{Columns, Exit, Failure, Outcome, Session, Text, columns};
use aspen_secrets::Operation;
use aspen_secrets::limits::{MAX_JSON_BYTES, MAX_PLAINTEXT_BYTES};
use clap::{Args, Subcommand, ValueEnum};
use data_encoding::BASE64;
use net_commands::input::confirm;
use serde_json::{Value, json};

use super::secrets_call::Secrets;

/// Which key.
#[derive(Debug, Args)]
pub(crate) struct KeyPath {
    /// The key's name.
    name: String,
    /// The mount: an engine "transit".
    #[arg(long, default_value = "transit")]
    mount: String,
}

impl KeyPath {
    fn under(&self, kind: &str) -> String {
        format!("{}/{kind}/{}", self.mount.trim_matches('/'), self.name)
    }
}

/// What belongs to a text without being part of it.
#[derive(Debug, Args)]
pub(crate) struct Bound {
    /// Derive the key from this text. Only for keys with --derived. Vault calls it the context.
    #[arg(long, value_name = "TEXT")]
    derive_from: Option<String>,
    /// Text that must be the same when the ciphertext is decrypted, such as the id of a row.
    #[arg(long, value_name = "TEXT")]
    associated_data: Option<String>,
}

impl Bound {
    fn add_to(&self, mut arguments: Value) -> Value {
        for (name, text) in
            [("context", &self.derive_from), ("associated_data", &self.associated_data)]
        {
            if let Some(text) = text {
                arguments[name] = json!(BASE64.encode(text.as_bytes()));
            }
        }
        arguments
    }
}

/// The types of keys.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum KeyType {
    #[value(name = "aes256-gcm96")]
    Aes256Gcm96,
    #[value(name = "chacha20-poly1305")]
    ChaCha20Poly1305,
    #[value(name = "xchacha20-poly1305")]
    XChaCha20Poly1305,
    #[value(name = "ed25519")]
    Ed25519,
    #[value(name = "ecdsa-p256")]
    EcdsaP256,
    #[value(name = "ecdsa-p384")]
    EcdsaP384,
    #[value(name = "ecdsa-p521")]
    EcdsaP521,
    #[value(name = "rsa-2048")]
    Rsa2048,
    #[value(name = "rsa-3072")]
    Rsa3072,
    #[value(name = "rsa-4096")]
    Rsa4096,
}

#[derive(Debug, Subcommand)]
pub(crate) enum TransitCommand {
    /// Create a key. One that exists stays as it is.
    #[command(after_help = "\
Examples:
  aspen secret transit create orders
  aspen secret transit create releases --type ed25519      signs")]
    Create {
        #[command(flatten)]
        key: KeyPath,
        /// The type: the last two sign, the others encrypt.
        #[arg(long = "type", value_enum, default_value = "aes256-gcm96")]
        kind: KeyType,
        /// Give each text of --derive-from a key of its own.
        #[arg(long)]
        derived: bool,
    },
    /// List keys.
    #[command(after_help = "Example:\n  aspen secret transit ls")]
    Ls {
        /// The mount: an engine "transit".
        #[arg(long, default_value = "transit")]
        mount: String,
    },
    /// Print a key's versions and settings, never the key itself.
    #[command(after_help = "Example:\n  aspen secret transit show orders")]
    Show {
        #[command(flatten)]
        key: KeyPath,
    },
    /// Erase a key with all its versions. Data that it has encrypted is lost.
    #[command(after_help = "Example:\n  aspen secret transit rm orders")]
    Rm {
        #[command(flatten)]
        key: KeyPath,
        /// Do not ask for confirmation.
        #[arg(long, short)]
        yes: bool,
    },
    /// Add a new version of a key. Older ones still decrypt and verify.
    #[command(after_help = "Example:\n  aspen secret transit rotate orders")]
    Rotate {
        #[command(flatten)]
        key: KeyPath,
    },
    /// Encrypt standard input, at most 32 KiB.
    #[command(after_help = "\
A missing key is created. Encrypt larger data yourself, with a key from \"secret transit datakey\".

Example:
  aspen secret transit encrypt orders < plain.txt > cipher.txt")]
    Encrypt {
        #[command(flatten)]
        key: KeyPath,
        #[command(flatten)]
        bound: Bound,
    },
    /// Decrypt standard input.
    #[command(after_help = "Example:\n  aspen secret transit decrypt orders < cipher.txt")]
    Decrypt {
        #[command(flatten)]
        key: KeyPath,
        #[command(flatten)]
        bound: Bound,
    },
    /// Encrypt a ciphertext on standard input again, with the newest version of its key.
    #[command(after_help = "Example:\n  aspen secret transit rewrap orders < cipher.txt > new.txt")]
    Rewrap {
        #[command(flatten)]
        key: KeyPath,
        #[command(flatten)]
        bound: Bound,
    },
    /// Sign standard input, at most 32 KiB.
    #[command(
        after_help = "Example:\n  aspen secret transit sign releases < SHA256SUMS > SHA256SUMS.sig"
    )]
    Sign {
        #[command(flatten)]
        key: KeyPath,
    },
    /// Verify a signature of standard input. Exit code 1 if it is invalid.
    #[command(after_help = "\
Example:
  aspen secret transit verify releases \"$(cat SHA256SUMS.sig)\" < SHA256SUMS")]
    Verify {
        #[command(flatten)]
        key: KeyPath,
        /// The signature that "secret transit sign" printed.
        signature: String,
    },
    /// Create a key for your own program, and print it in base64 and encrypted.
    #[command(after_help = "\
Encrypt your data with the first line, and store the second line with it. \"secret transit decrypt\" turns
the second line into the key again.

Example:
  aspen secret transit datakey orders")]
    Datakey {
        #[command(flatten)]
        key: KeyPath,
        #[command(flatten)]
        bound: Bound,
        /// Print only the encrypted key.
        #[arg(long)]
        wrapped: bool,
    },
}

pub(super) async fn run(session: &Session, command: TransitCommand) -> Result<Outcome, Failure> {
    let secrets = Secrets::of(session)?;
    match command {
        TransitCommand::Create { key, kind, derived } => {
            let kind = kind.to_possible_value().map(|value| value.get_name().to_owned());
            let arguments = json!({ "type": kind, "derived": derived });
            let about = secrets.call(Operation::Write, &key.under("keys"), arguments).await?;
            Ok(described(about))
        }
        TransitCommand::Ls { mount } => {
            let names = secrets.list(&format!("{}/keys", mount.trim_matches('/'))).await?;
            Ok(Outcome::plain_list("name", &names, "no keys"))
        }
        TransitCommand::Show { key } => {
            secrets.call(Operation::Read, &key.under("keys"), json!({})).await.map(described)
        }
        TransitCommand::Rm { key, yes } => remove(&secrets, &key, yes).await,
        TransitCommand::Rotate { key } => {
            let path = format!("{}/rotate", key.under("keys"));
            secrets.call(Operation::Write, &path, json!({})).await?;
            secrets.call(Operation::Read, &key.under("keys"), json!({})).await.map(described)
        }
        TransitCommand::Encrypt { key, bound } => {
            let arguments = json!({ "plaintext": plain_input()? });
            field(&secrets, &key.under("encrypt"), bound.add_to(arguments), "ciphertext").await
        }
        TransitCommand::Decrypt { key, bound } => decrypt(&secrets, &key, &bound).await,
        TransitCommand::Rewrap { key, bound } => {
            let arguments = json!({ "ciphertext": text_input()? });
            field(&secrets, &key.under("rewrap"), bound.add_to(arguments), "ciphertext").await
        }
        TransitCommand::Sign { key } => {
            let arguments = json!({ "input": plain_input()? });
            field(&secrets, &key.under("sign"), arguments, "signature").await
        }
        TransitCommand::Verify { key, signature } => {
            let arguments = json!({ "input": plain_input()?, "signature": signature.trim() });
            let answer = secrets.call(Operation::Write, &key.under("verify"), arguments).await?;
            match answer["valid"].as_bool() {
                Some(true) => Ok(Outcome::new(answer, "valid")),
                _ => Ok(Outcome::new(answer, "invalid").negative()),
            }
        }
        TransitCommand::Datakey { key, bound, wrapped } => {
            let word = if wrapped { "wrapped" } else { "plaintext" };
            let path = key.under(&format!("datakey/{word}"));
            let answer = secrets.call(Operation::Write, &path, bound.add_to(json!({}))).await?;
            let lines = ["plaintext", "ciphertext"].iter().filter_map(|name| answer[name].as_str());
            let lines: Vec<_> = lines.map(str::to_owned).collect();
            Ok(Outcome { text: Text::lines(&lines), ..Outcome::new(answer, "") })
        }
    }
}

async fn remove(secrets: &Secrets<'_>, key: &KeyPath, yes: bool) -> Result<Outcome, Failure> {
    let name = &key.name;
    if !yes {
        confirm(&format!("Erase the key {name}? Its ciphertexts can then never be decrypted."))?;
    }
    // The engine erases a key only after this setting.
    let path = key.under("keys");
    let allowed = json!({ "deletion_allowed": true });
    secrets.call(Operation::Write, &format!("{path}/config"), allowed).await?;
    secrets.call(Operation::Delete, &path, json!({})).await?;
    Ok(Outcome::new(json!({ "name": name, "was_deleted": true }), "erased"))
}

/// A key with its public keys. Its JSON is the document of Vault.
fn described(about: Value) -> Outcome {
    const KEY: Columns<Value> = columns!(|it| {
        name: it["name"],
        type: it["type"],
        latest_version: it["latest_version"],
    });
    let publics = about["keys"].as_object().into_iter().flatten();
    let publics = publics.filter_map(|(number, key)| {
        let public = key["public_key"].as_str().filter(|key| !key.is_empty())?;
        Some(format!("public key of version {number}:\n{}", public.trim_end()))
    });
    let outcome = Outcome::record(&KEY, &about).with_sections(&[], publics);
    Outcome { json: about, ..outcome }
}

/// Prints one field of an answer.
async fn field(
    secrets: &Secrets<'_>,
    path: &str,
    arguments: Value,
    name: &str,
) -> Result<Outcome, Failure> {
    let answer = secrets.call(Operation::Write, path, arguments).await?;
    let text = super::secret::shown(&answer[name]);
    Ok(Outcome::new(answer, text))
}

async fn decrypt(secrets: &Secrets<'_>, key: &KeyPath, bound: &Bound) -> Result<Outcome, Failure> {
    let arguments = bound.add_to(json!({ "ciphertext": text_input()? }));
    let answer = secrets.call(Operation::Write, &key.under("decrypt"), arguments).await?;
    let plaintext = answer["plaintext"].as_str().unwrap_or_default();
    let bytes = BASE64.decode(plaintext.as_bytes()).map_err(|_| Failure {
        exit: Exit::Failed,
        code: "INTERNAL_ERROR",
        message: "the node's answer cannot be read".to_owned(),
    })?;
    Ok(Outcome { text: Text::Raw(bytes), ..Outcome::new(answer, "") })
}

/// Standard input in base64.
fn plain_input() -> Result<String, Failure> {
    input(MAX_PLAINTEXT_BYTES).map(|bytes| BASE64.encode(&bytes))
}

/// Standard input as one line.
fn text_input() -> Result<String, Failure> {
    let text = String::from_utf8(input(MAX_JSON_BYTES)?);
    let text = text.map_err(|_| Failure::usage("standard input is no ciphertext"))?;
    Ok(text.trim().to_owned())
}

fn input(limit: usize) -> Result<Vec<u8>, Failure> {
    let stdin = std::io::stdin();
    if std::io::IsTerminal::is_terminal(&stdin) {
        // People who forgot "<" wonder why nothing happens.
        let _ = writeln!(std::io::stderr(), "reading standard input until Ctrl-D");
    }
    let mut bytes = Vec::new();
    let read = stdin.lock().take(limit as u64 + 1).read_to_end(&mut bytes);
    read.map_err(|error| Failure::usage(format!("cannot read standard input: {error}")))?;
    if bytes.len() <= limit {
        Ok(bytes)
    } else {
        Err(Failure::usage(format!("standard input has more than {limit} bytes")))
    }
}
