//! Converts the log times of keys, locks and queues to dates.

use std::sync::OnceLock;

use aspen_api::cluster::GetTime;
use aspen_api::{ClusterTime, LogTime};
use aspen_client::Client;

use crate::Failure;

/// The clocks of the one cluster that this process talks to.
static CLOCKS: OnceLock<ClusterTime> = OnceLock::new();

/// Reads the cluster's clocks. Call it before a command shows a log time.
pub async fn read_clocks(client: &Client) -> Result<(), Failure> {
    let clocks = client.send(GetTime {}).await?;
    CLOCKS.get_or_init(|| clocks);
    Ok(())
}

/// The date of a log time, in Unix milliseconds.
pub fn date_ms(time: LogTime) -> u64 {
    CLOCKS.get().map_or(time.0, |clocks| clocks.date(time).0)
}
