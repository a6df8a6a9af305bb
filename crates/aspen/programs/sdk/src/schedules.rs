//! Lets a program create job schedules, for example at its start.

use std::time::Duration;

use aspen_blobs::Hold;
use aspen_schedules::{ScheduleSpec, SetSchedule, When};
use aspen_worker::Link;
use bytes::Bytes;
use net_sdk::Error;

use crate::Cluster;
use crate::cluster::invalid;
use crate::queue::ms;

/// The times of a schedule: a cron expression in a time zone, by default UTC, or an interval.
pub(crate) fn when(
    cron: Option<String>,
    timezone: Option<String>,
    every: Option<Duration>,
) -> Result<When, Error> {
    match (cron, timezone, every) {
        (Some(expression), timezone, None) => {
            Ok(When::Cron { expression, timezone: timezone.unwrap_or_else(|| "UTC".to_owned()) })
        }
        (None, None, Some(interval)) => Ok(When::Every { interval_ms: ms(interval) }),
        (None, Some(_), Some(_)) => Err(invalid("only a cron expression has a time zone")),
        _ => Err(invalid("a schedule needs either a cron expression or an interval")),
    }
}

/// Creates a schedule, or replaces it.
pub(crate) async fn set(cluster: &Cluster, spec: ScheduleSpec, data: Bytes) -> Result<(), Error> {
    let client = cluster.client();
    let mut hold = Hold::default();
    let data = cluster.answer(Link::store(client, None, data, &mut hold)).await?;
    cluster.answer(client.send(SetSchedule { spec, data, file: Bytes::new() })).await?;
    hold.end().await;
    Ok(())
}
