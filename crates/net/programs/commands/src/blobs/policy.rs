//! The `aspen blob policy` command: which blobs are stored as shards, or in the cold tier.

use std::time::Duration;

use net_blobs::{Blobs, ColdLocation, Policy, Tier};
use serde_json::json;

use super::{PolicyOptions, names};
use crate::{Columns, Exit, Failure, Printer, columns};

const POLICY: Columns<(String, Policy)> = columns!(|(prefix, it)| {
    prefix: prefix,
    erasure: if let Tier::Shards(code) = &it.tier { Some(code.to_string()) } else { None },
    cold: if let Tier::Cold(cold_store) = &it.tier { Some(&cold_store.location) } else { None },
    after_ms: it.after_ms,
});
/// The age of a blob from which on a policy applies by default.
const AFTER: Duration = Duration::from_secs(7 * 24 * 3_600);

pub(super) async fn run(
    blobs: &Blobs,
    options: &PolicyOptions,
    printer: &Printer,
) -> Result<(), Failure> {
    let PolicyOptions { prefix, erasure, cold, credentials, after, remove } = options;
    let cold_store = |location| ColdLocation {
        location,
        credentials: credentials.clone(),
        space: String::new(),
    };
    let tier = erasure.map(Tier::Shards).or(cold.clone().map(cold_store).map(Tier::Cold));
    if let Some(prefix) = prefix.as_ref().filter(|_| tier.is_some() || *remove) {
        let after_ms = u64::try_from(after.unwrap_or(AFTER).as_millis()).unwrap_or(u64::MAX);
        let policy = tier.map(|tier| Policy { tier, after_ms });
        let silent = names(&blobs.set_policy(prefix, policy).await?).join(", ");
        if !silent.is_empty() {
            printer.note(&format!(
                "these nodes do not answer and hear of it when they return: {silent}"
            ));
        }
        if *remove {
            return printer
                .result(&json!({ "prefix": prefix, "was_removed": true }), &crate::Text::Nothing);
        }
    }
    let mut all = blobs.policies().await?;
    all.retain(|known, _| prefix.as_ref().is_none_or(|prefix| known == prefix));
    if let Some(prefix) = prefix.as_ref().filter(|_| all.is_empty()) {
        let text = format!("no policy has the prefix {prefix:?}. Set one with --erasure or --cold");
        return Err(Failure::new(Exit::NotFound, text));
    }
    printer.list(&POLICY, all)
}
