//! Converts the log times of keys, locks and queues to dates, and reads the dates that people type.

use std::sync::OnceLock;

use aspen_api::cluster::GetTime;
use aspen_api::{ClusterTime, LogTime};
use aspen_client::Client;
use jiff::Timestamp;
use jiff::civil::{DateTime, Time};
use jiff::tz::TimeZone;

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

/// Reads `2h ago`, `yesterday 14:00`, `14:00`, `2027-03-01 14:00` or RFC 3339, and returns Unix milliseconds. A
/// time without an offset is in this machine's time zone. A day without a time means its start.
pub fn parse_date(text: &str) -> Result<u64, String> {
    let zone = local_zone();
    date_at(text.trim(), net_clock::now().0, zone.as_ref()).ok_or_else(|| match zone {
        Some(_) => {
            r#"write "2h ago", "yesterday 14:00", "2027-03-01 14:00" or 2027-03-01T14:00:00Z"#
                .to_owned()
        }
        None => "the local time zone is unknown. Set TZ, or write 2027-03-01T14:00:00Z".to_owned(),
    })
}

/// The zone in `TZ`, or that of the machine.
fn local_zone() -> Option<TimeZone> {
    let variable = std::env::var("TZ").unwrap_or_default();
    match variable.trim_start_matches(':') {
        "" | "/etc/localtime" => match std::fs::read("/etc/localtime") {
            Ok(bytes) => TimeZone::tzif("Local", &bytes).ok(),
            Err(_) => Some(TimeZone::UTC),
        },
        name => TimeZone::get(name).or_else(|_| TimeZone::posix(name)).ok(),
    }
}

fn date_at(text: &str, now_ms: u64, zone: Option<&TimeZone>) -> Option<u64> {
    if let Some(age) = text.strip_suffix(" ago") {
        return now_ms.checked_sub(crate::values::millis(humantime::parse_duration(age).ok()?));
    }
    if let Ok(exact) = text.parse::<Timestamp>() {
        return exact.as_millisecond().try_into().ok();
    }
    let now = zone?.to_datetime(Timestamp::from_millisecond(now_ms.try_into().ok()?).ok()?);
    let (day, time) = match text.split_once(' ').unwrap_or((text, "0:00")) {
        ("today", time) => (now.date(), time),
        ("yesterday", time) => (now.date().yesterday().ok()?, time),
        _ => (now.date(), text),
    };
    let time = ["%H:%M", "%H:%M:%S"].iter().find_map(|form| Time::strptime(form, time).ok());
    let local = time.map(|time| day.to_datetime(time)).or_else(|| text.parse::<DateTime>().ok())?;
    zone?.to_timestamp(local).ok()?.as_millisecond().try_into().ok()
}
