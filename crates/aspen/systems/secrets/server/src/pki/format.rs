//! How an answer writes certificates, signing requests and private keys.

use aspen_secrets_keys::PrivateKey;
use serde_json::{Value, json};

use super::keys::Key;
use crate::failure::{internal, invalid};
use crate::key_bytes::pem;
use crate::{Arguments, Failure, Reply};

/// The argument `format`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Encoding {
    Pem,
    /// The main field also has the private key and the chain.
    Bundle,
    /// Base64 without lines.
    Der,
}

/// The arguments `format` and `private_key_format`.
#[derive(Clone, Copy)]
pub(super) struct Format {
    encoding: Encoding,
    /// Else RSA keys are PKCS #1, and ECDSA keys are SEC 1.
    is_pkcs8: bool,
}

impl Format {
    pub(super) fn read(arguments: Arguments) -> Result<Self, Failure> {
        // With der and pem, Vault writes the key as `format` says.
        arguments.only("private_key_format", &["pkcs8", "der", "pem"])?;
        let is_pkcs8 = arguments
            .text("private_key_format")?
            .is_some_and(|it| it.eq_ignore_ascii_case("pkcs8"));
        let encoding = match arguments.text("format")? {
            None | Some("" | "pem") => Encoding::Pem,
            Some("pem_bundle") => Encoding::Bundle,
            Some("der") => Encoding::Der,
            Some(_) => return Err(invalid("unsupported format: use pem, pem_bundle or der")),
        };
        Ok(Self { encoding, is_pkcs8 })
    }

    /// Rewrites an answer whose fields are in PEM, and adds a private key to it.
    pub(super) fn answer(self, mut answer: Value, key: Option<&Key>) -> Result<Reply, Failure> {
        if let Some(key) = key {
            let text = if self.is_pkcs8 || key.kind == "ed25519" {
                pem("PRIVATE KEY", key.pkcs8.expose())
            } else {
                let written =
                    PrivateKey::from_der(key.pkcs8.expose()).and_then(|key| key.traditional());
                let (label, bytes) =
                    written.map_err(|_| internal("a private key cannot be written"))?;
                pem(label, &bytes)
            };
            answer["private_key"] = json!(text.trim_end());
            answer["private_key_type"] = json!(key.kind);
        }
        Ok(self.encoding.rewrite(answer))
    }
}

impl Encoding {
    fn rewrite(self, mut answer: Value) -> Reply {
        let main = if answer.get("csr").is_some() { "csr" } else { "certificate" };
        match self {
            Self::Pem => {}
            Self::Bundle => {
                let above = answer["ca_chain"].as_array().into_iter().flatten();
                let parts = [&answer["private_key"], &answer[main]].into_iter().chain(above);
                let bundle = parts.filter_map(Value::as_str).collect::<Vec<_>>().join("\n");
                answer[main] = json!(bundle);
            }
            Self::Der => {
                for name in [main, "private_key", "issuing_ca", "ca_chain"] {
                    answer.get_mut(name).into_iter().for_each(to_der);
                }
            }
        }
        Reply::Data(answer)
    }
}

fn to_der(value: &mut Value) {
    match value {
        Value::String(pem) => *pem = pem.lines().filter(|line| !line.starts_with('-')).collect(),
        Value::Array(all) => all.iter_mut().for_each(to_der),
        _ => {}
    }
}
