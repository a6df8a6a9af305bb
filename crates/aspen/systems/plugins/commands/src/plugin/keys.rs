//! The keys under a plugin's prefixes, for `aspen plugin`. Other clients may have written them, since a plugin
//! can be granted a shared prefix.

use aspen_api::kv::{Consistency, CountKeys};
use aspen_api::{KeyRange, Prefix, Request};
use aspen_client::Client;
use aspen_command::Failure;
use aspen_plugin_api::Manifest;
use net_commands::input::confirm;

use super::plugins;

/// Says how many keys there are under the prefixes; `None` if there are none.
async fn counted(client: &Client, prefixes: &[String]) -> Result<Option<String>, Failure> {
    let mut found = Vec::new();
    for text in prefixes {
        let prefix: Prefix = text.parse().map_err(|error| Failure::usage(format!("{error}")))?;
        let range = KeyRange::from(prefix);
        let consistency = Consistency::Linearizable;
        let mut next =
            Some(CountKeys { range, continuation_token: None, consistency, revision: None });
        let mut count = 0;
        while let Some(request) = next {
            let page = client.send(request.clone()).await?;
            count += page.count;
            next = request.next(&page);
        }
        if count > 0 {
            found.push(format!("{count} keys under {text}"));
        }
    }
    Ok((!found.is_empty()).then(|| found.join(", ")))
}

async fn manifest(client: &Client, name: &str) -> Result<Option<Manifest>, Failure> {
    let plugins = plugins(client).await?;
    Ok(plugins.iter().map(|plugin| plugin.manifest()).find(|own| own.name == name).cloned())
}

/// Asks before a plugin is removed with its keys, if there are any.
pub(super) async fn confirm_purge(client: &Client, name: &str) -> Result<(), Failure> {
    // The cluster says that there is no such plugin.
    let Some(manifest) = manifest(client, name).await? else { return Ok(()) };
    match counted(client, &manifest.prefixes()).await? {
        None => Ok(()),
        Some(keys) => confirm(&format!("Delete {keys}, also those that {name} has not written?")),
    }
}

/// A remark about keys that are there before a plugin gets their prefixes.
pub(super) async fn present(client: &Client, new: &Manifest) -> Result<Option<String>, Failure> {
    let old = manifest(client, &new.name).await?.map(|old| old.prefixes()).unwrap_or_default();
    let new_prefixes: Vec<_> =
        new.prefixes().into_iter().filter(|prefix| !old.contains(prefix)).collect();
    let found = counted(client, &new_prefixes).await?;
    Ok(found.map(|keys| {
        let name = &new.name;
        format!(
            "there are {keys} already: {name} can change them, and \"plugin rm --purge\" deletes them"
        )
    }))
}
