//! How an answer writes certificates, signing requests and private keys.

use serde_json::{Value, json};

use crate::failure::invalid;
use crate::{Arguments, Failure, Reply};

/// The argument `format`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    Pem,
    /// The main field also has the private key and the chain.
    Bundle,
    /// Base64 without lines.
    Der,
}

impl Format {
    pub(super) fn read(arguments: Arguments) -> Result<Self, Failure> {
        // With der and pem, Vault writes the key as `format` says. Keys are always PKCS #8 here.
        arguments.only("private_key_format", &["pkcs8", "der", "pem"])?;
        match arguments.text("format")? {
            None | Some("" | "pem") => Ok(Self::Pem),
            Some("pem_bundle") => Ok(Self::Bundle),
            Some("der") => Ok(Self::Der),
            Some(_) => Err(invalid("unsupported format: use pem, pem_bundle or der")),
        }
    }

    /// Rewrites an answer whose fields are in PEM.
    pub(super) fn answer(self, mut answer: Value) -> Reply {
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
