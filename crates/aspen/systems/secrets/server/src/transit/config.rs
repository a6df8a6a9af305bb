//! The settings of a mount, which limit the creation of keys.

use aspen_secrets::Operation;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::failure::{invalid, unsupported};
use crate::rows::{SealedTable, sealed};
use crate::{Call, Failure, Reply, Rows};

pub(super) const CONFIGS: SealedTable<String, Config> =
    sealed("transit_configs", "__secrets:transit/config/{}");

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Config {
    /// `encrypt` creates no missing key.
    disable_upsert: bool,
    /// Keys that an import will bring. A new key of such a name could not decrypt their data.
    reserved_names: Vec<String>,
}

pub(super) async fn call(rows: &Rows, call: Call<'_>) -> Result<Reply, Failure> {
    let change = |config: &mut Config| {
        config.disable_upsert =
            call.arguments.flag("disable_upsert")?.unwrap_or(config.disable_upsert);
        if let Some(names) = call.arguments.list("reserved_names")? {
            config.reserved_names = names;
        }
        Ok(Reply::Data(json!(config)))
    };
    match call.operation {
        Operation::Read => {
            Ok(Reply::Data(json!(rows.get(&CONFIGS, &rows.mount).await?.unwrap_or_default())))
        }
        Operation::Write => rows.edit(&CONFIGS, &rows.mount, change).await,
        _ => Err(unsupported()),
    }
}

/// Fails unless a key of this name may be created.
pub(super) async fn check_new(rows: &Rows, name: &str, is_upsert: bool) -> Result<(), Failure> {
    let config = rows.get(&CONFIGS, &rows.mount).await?.unwrap_or_default();
    if config.reserved_names.iter().any(|reserved| reserved == name) {
        return Err(invalid(
            "the key is still in the old Vault: make it exportable and repeat `aspen import vault`, or remove \
             it from reserved_names of config/keys",
        ));
    }
    if is_upsert && config.disable_upsert { Err(super::no_key()) } else { Ok(()) }
}
