//! Exports Transit keys that allow it.

use data_encoding::BASE64;
use serde_json::{Map, json};

use super::key::{Key, Version, load};
use super::manage::load_exportable;
use crate::failure::{invalid, missing};
use crate::{Failure, Reply, Rows};

/// Shows the keys of all versions, or of one.
pub(super) async fn export(
    rows: &Rows,
    name: &str,
    word: &str,
    version: Option<&str>,
) -> Result<Reply, Failure> {
    let key = match word {
        "public-key" => load(rows, name).await?,
        _ => load_exportable(rows, name).await?,
    };
    let wanted = match version {
        None => None,
        Some("latest") => Some(key.latest()),
        Some(number) => Some(number.parse().map_err(|_| invalid("invalid key version"))?),
    };
    let mut keys = Map::new();
    for (number, version) in key.versions.range(key.min_decryption..) {
        if wanted.is_none_or(|wanted| wanted == *number) {
            keys.insert(number.to_string(), json!(exported(&key, version, word)?));
        }
    }
    if keys.is_empty() {
        Err(missing())
    } else {
        Ok(Reply::Data(json!({ "name": name, "type": key.kind.name(), "keys": keys })))
    }
}

fn exported(key: &Key, version: &Version, word: &str) -> Result<String, Failure> {
    let kind = key.kind;
    match word {
        "hmac-key" => Ok(BASE64.encode(version.hmac.expose())),
        "signing-key" if kind.can_sign() => kind.export(&version.secret),
        "encryption-key" if kind.can_encrypt() => kind.export(&version.secret),
        "public-key" if kind.can_sign() && !key.is_derived => kind.public(&version.secret),
        _ => Err(invalid(format!("a key of the type {} has no {word}", kind.name()))),
    }
}
