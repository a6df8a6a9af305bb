//! `blob policy`: which blobs are stored as shards, or in the cold tier.

use std::time::Duration;

use net_blobs::{Blobs, ColdLocation, Policy, Tier};
use serde_json::json;

use super::{PolicyOptions, names};
use crate::{Column, Exit, Failure, Printer};

const COLUMNS: &[Column] =
    &[("PREFIX", "prefix"), ("ERASURE", "erasure"), ("COLD", "cold"), ("AFTER", "after")];
/// The age of a blob from which on a policy applies by default.
const AFTER: Duration = Duration::from_secs(7 * 24 * 3_600);

pub(super) async fn run(
    blobs: &Blobs,
    options: &PolicyOptions,
    printer: &Printer,
) -> Result<(), Failure> {
    let PolicyOptions { prefix, erasure, cold, credentials, after, remove } = options;
    let place = |location| ColdLocation {
        location,
        credentials: credentials.clone(),
        space: String::new(),
    };
    let tier = erasure.map(Tier::Shards).or(cold.clone().map(place).map(Tier::Cold));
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
    let rows = all.into_iter().map(|(prefix, Policy { tier, after_ms })| {
        let (erasure, cold) = match tier {
            Tier::Shards(code) => (Some(code.to_string()), None),
            Tier::Cold(place) => (None, Some(place.location)),
        };
        let after = humantime::format_duration(Duration::from_millis(after_ms)).to_string();
        json!({ "prefix": prefix, "erasure": erasure, "cold": cold, "after": after, "after_ms": after_ms })
    });
    printer.table(&rows.collect(), COLUMNS)
}
