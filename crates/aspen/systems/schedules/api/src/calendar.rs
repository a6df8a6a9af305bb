//! Computes when a schedule is due. It reads no clock.

use std::collections::VecDeque;
use std::fmt;
use std::time::Duration;

use croner::Cron;
use croner::parser::{CronParser, FixedTimeRule, Seconds, Year};
use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;

use crate::limits::{MAX_COUNTED_RUNS, MAX_MADE_UP_RUNS, MIN_SCHEDULE_INTERVAL};
use crate::{Missed, When};

/// A run that is this late counts as missed.
const LATE_MS: u64 = 60_000;

/// The times of a schedule.
///
/// Cron expressions follow Vixie cron where clocks change. A fixed time that daylight saving skips runs at the
/// next valid minute, and a repeated one runs once. An expression whose minute or hour begins with `*` follows
/// elapsed time: it runs in both passes of a repeated hour, and not in a skipped one.
#[derive(Clone, Debug)]
pub struct Calendar(Times);

#[derive(Clone, Debug)]
enum Times {
    Cron(Box<Cron>, TimeZone),
    Every(u64),
    Once(u64),
}

/// What a schedule has to do now.
#[derive(Debug, PartialEq, Eq)]
pub struct Due {
    /// The times of the runs that get a job.
    pub runs: Vec<u64>,
    /// Runs that are left out.
    pub missed: u64,
    /// The time of the next run, if there is one.
    pub next_ms: Option<u64>,
}

fn zone(name: &str) -> Result<TimeZone, String> {
    let unknown = || format!("unknown time zone {name:?}; use a name such as Europe/Berlin or UTC");
    TimeZone::get(name).ok().filter(|zone| !zone.is_unknown()).ok_or_else(unknown)
}

fn timestamp(time_ms: u64) -> Option<Timestamp> {
    Timestamp::from_millisecond(time_ms.try_into().ok()?).ok()
}

/// Reads a time such as `2027-03-01 08:00` in a time zone, or one with an offset (RFC 3339). Returns Unix
/// milliseconds.
pub fn parse_time(text: &str, timezone: &str) -> Result<u64, String> {
    let zone = zone(timezone)?;
    let local = || zone.to_timestamp(text.parse::<DateTime>().ok()?).ok();
    let time = text.parse::<Timestamp>().ok().or_else(local);
    let invalid =
        || format!("invalid time {text:?}; write 2027-03-01T08:00 or 2027-03-01T08:00:00Z");
    time.and_then(|time| time.as_millisecond().try_into().ok()).ok_or_else(invalid)
}

/// A time as people in a time zone read it, such as `2027-03-01 08:00:00 CET`. An unknown zone is UTC.
pub fn local_time(time_ms: u64, timezone: &str) -> String {
    let zone = zone(timezone).unwrap_or(TimeZone::UTC);
    let shown =
        |time: Timestamp| time.to_zoned_datetime(zone).strftime("%Y-%m-%d %H:%M:%S %Z").to_string();
    timestamp(time_ms).map_or_else(|| "never".to_owned(), shown)
}

impl fmt::Display for When {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cron { expression, timezone } => write!(f, "{expression} ({timezone})"),
            Self::Every { interval_ms } => {
                write!(
                    f,
                    "every {}",
                    humantime::format_duration(Duration::from_millis(*interval_ms))
                )
            }
            Self::Once { time_ms } => write!(f, "once at {}", local_time(*time_ms, "UTC")),
        }
    }
}

impl Calendar {
    /// Checks the times of a schedule. The error is a sentence for its user.
    pub fn new(when: &When) -> Result<Self, String> {
        let times = match when {
            When::Cron { expression, timezone } => {
                Times::Cron(Box::new(cron(expression)?), zone(timezone)?)
            }
            When::Every { interval_ms }
                if u128::from(*interval_ms) < MIN_SCHEDULE_INTERVAL.as_millis() =>
            {
                return Err("the interval of a schedule is at least one second".to_owned());
            }
            When::Every { interval_ms } => Times::Every(*interval_ms),
            When::Once { time_ms } => Times::Once(*time_ms),
        };
        Ok(Self(times))
    }

    /// The first run after a time, in Unix milliseconds. An interval counts from that time.
    pub fn after(&self, time_ms: u64) -> Option<u64> {
        match &self.0 {
            Times::Cron(cron, zone) => {
                let start = timestamp(time_ms - time_ms % 1_000)?.to_zoned_datetime(zone.clone());
                let next = cron.find_next_occurrence(&start, false).ok()?;
                // A time that does not advance would be run for ever.
                next.timestamp().as_millisecond().try_into().ok().filter(|next| *next > time_ms)
            }
            Times::Every(interval_ms) => time_ms.checked_add(*interval_ms),
            Times::Once(once_ms) => Some(*once_ms).filter(|once_ms| *once_ms > time_ms),
        }
    }

    /// The next run and `rewound_from_ms` of its row, corrected for jumps of the clock.
    ///
    /// A next run beyond the first run from now means that the clock was ahead, or is behind now. The schedule
    /// continues by the present clock. If that clock then jumps ahead, no runs were missed in between.
    pub fn corrected(&self, next_ms: u64, rewound_from_ms: u64, now_ms: u64) -> (u64, u64) {
        let first_ms = self.after(now_ms).unwrap_or(next_ms);
        let is_too_far = |latest_ms| next_ms > latest_ms;
        if self.after(now_ms.saturating_add(LATE_MS)).is_some_and(is_too_far) {
            return (first_ms, rewound_from_ms.max(next_ms));
        }
        match (next_ms < rewound_from_ms, now_ms > next_ms.saturating_add(LATE_MS)) {
            (true, true) => (first_ms.min(rewound_from_ms), rewound_from_ms),
            (true, false) => (next_ms, rewound_from_ms),
            (false, _) => (next_ms, 0),
        }
    }

    /// The runs from `next_ms` until now, and which of them get a job.
    pub fn due(&self, next_ms: u64, now_ms: u64, missed: Missed) -> Due {
        let kept = if missed == Missed::All { MAX_MADE_UP_RUNS } else { 1 };
        let mut runs = VecDeque::new();
        let mut next_ms = Some(next_ms);
        let mut count = 0;
        while let Some(time_ms) = next_ms.filter(|time_ms| *time_ms <= now_ms) {
            if count == MAX_COUNTED_RUNS {
                // The newest runs are not known yet. The next step begins with the candidates of this one.
                let missed = (count - runs.len()) as u64;
                return Due { runs: Vec::new(), missed, next_ms: runs.pop_front() };
            }
            runs.push_back(time_ms);
            runs.drain(..runs.len().saturating_sub(kept));
            (next_ms, count) = (self.after(time_ms), count + 1);
        }
        runs.retain(|time_ms| missed != Missed::Skip || now_ms - time_ms <= LATE_MS);
        Due { missed: (count - runs.len()) as u64, runs: runs.into(), next_ms }
    }
}

/// Rejects a step such as `*/90` for minutes, which would mean "hourly".
fn check_steps(expression: &str) -> Result<(), String> {
    for (field, values) in expression.split_whitespace().zip([60_u64, 24, 31, 12, 7]) {
        let mut steps =
            field.split(',').filter_map(|item| item.split_once('/')?.1.parse::<u64>().ok());
        if let Some(step) = steps.find(|step| *step > values) {
            return Err(format!(
                "invalid cron expression {expression:?}: the step {step} exceeds the {values} values of its \
                 field. Use an interval, such as --every 90m"
            ));
        }
    }
    Ok(())
}

fn cron(expression: &str) -> Result<Cron, String> {
    let is_elapsed = expression.split_whitespace().take(2).any(|field| field.starts_with('*'));
    let rule = if is_elapsed || expression.trim().eq_ignore_ascii_case("@hourly") {
        FixedTimeRule::SingleValue
    } else {
        FixedTimeRule::All
    };
    check_steps(expression)?;
    // In a crontab, either the day or the weekday must match only if neither begins with `*`.
    let needs_both =
        expression.split_whitespace().skip(2).step_by(2).any(|field| field.starts_with('*'));
    let parser = CronParser::builder()
        .dom_and_dow(needs_both)
        .seconds(Seconds::Disallowed)
        .year(Year::Disallowed);
    parser.fixed_time_rule(rule).build().parse(expression).map_err(|error| {
        format!(
            "invalid cron expression {expression:?} ({error}). Write minute, hour, day, month and weekday: \
             \"0 3 * * *\" is every day at 3:00"
        )
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    const BERLIN: &str = "Europe/Berlin";

    fn calendar(expression: &str, timezone: &str) -> Result<Calendar, String> {
        Calendar::new(&When::Cron { expression: expression.into(), timezone: timezone.into() })
    }

    /// The runs of 2027, in which Berlin's clocks change on 28 March and 31 October.
    fn year(expression: &str, timezone: &str) -> Vec<u64> {
        let calendar = calendar(expression, timezone).unwrap();
        let [start, end] =
            ["2027-01-01", "2028-01-01"].map(|day| parse_time(day, timezone).unwrap());
        let runs = std::iter::successors(calendar.after(start - 1), |last| calendar.after(*last));
        runs.take_while(|time| *time < end).collect()
    }

    fn on(day: &str, runs: &[u64], timezone: &str) -> Vec<String> {
        let times = runs.iter().map(|time| local_time(*time, timezone));
        times.filter_map(|time| Some(time.strip_prefix(day)?.trim().to_owned())).collect()
    }

    #[test]
    fn days_and_steps_mean_what_they_mean_in_a_crontab() {
        let january = |expression| on("2027-01", &year(expression, "UTC"), "UTC").len();
        assert_eq!(january("0 0 */2 * 1"), 2, "the Mondays on odd days");
        assert_eq!(january("0 0 1 * 1"), 5, "the first day, and each Monday");
        assert!(calendar("*/90 * * * *", "UTC").unwrap_err().contains("--every"));
    }

    #[test]
    fn a_fixed_time_runs_once_a_day_through_both_changes_of_the_clock() {
        let runs = year("30 2 * * *", BERLIN);
        assert_eq!(runs.len(), 365);
        assert_eq!(on("2027-03-28", &runs, BERLIN), ["03:00:00 CEST"]);
        assert_eq!(on("2027-10-31", &runs, BERLIN), ["02:30:00 CEST"]);
        let runs = year("0,30 1-3 * * *", BERLIN);
        assert_eq!(
            on("2027-03-28", &runs, BERLIN).len(),
            4,
            "the skipped runs and 3:00 are one run"
        );
        assert_eq!(on("2027-10-31", &runs, BERLIN).len(), 6);
        // Changes of half an hour, at midnight, and in the other half of the year.
        for (expression, timezone) in [
            ("15 2 * * *", "Australia/Lord_Howe"),
            ("45 1 * * *", "Australia/Lord_Howe"),
            ("0 0 * * *", "America/Santiago"),
            ("30 1 * * *", "America/New_York"),
            ("@daily", "America/Havana"),
        ] {
            assert_eq!(year(expression, timezone).len(), 365, "{expression} {timezone}");
        }
    }

    #[test]
    fn a_star_in_the_minute_or_the_hour_follows_elapsed_time() {
        for (expression, minutes) in [("*/20 * * * *", 20), ("5 * * * *", 60), ("@hourly", 60)] {
            let runs = year(expression, BERLIN);
            assert_eq!(runs.len() as u64, 365 * 24 * 60 / minutes, "{expression}");
            assert!(runs.windows(2).all(|two| two[1] - two[0] == minutes * 60_000), "{expression}");
        }
        let runs = year("*/30 2 * * *", BERLIN);
        assert_eq!(on("2027-03-28", &runs, BERLIN), [""; 0]);
        assert_eq!(on("2027-10-31", &runs, BERLIN).len(), 4);
    }

    #[test]
    fn a_leader_that_begins_in_the_repeated_hour_does_not_repeat_a_fixed_time() {
        let second_pass = parse_time("2027-10-31T02:10:00+01:00", "UTC").unwrap();
        let next = calendar("30 2 * * *", BERLIN).unwrap().after(second_pass).unwrap();
        assert_eq!(local_time(next, BERLIN), "2027-11-01 02:30:00 CET");
    }

    #[test]
    fn invalid_times_are_rejected() {
        for expression in ["", "* * * *", "0 0 3 * * *", "61 * * * *", "*/0 * * * *", "@reboot"] {
            assert!(calendar(expression, "UTC").is_err(), "{expression}");
        }
        assert!(calendar("* * * * *", "Mars/Olympus").is_err());
        assert!(calendar("* * * * *", "../../etc/passwd").is_err());
        assert!(Calendar::new(&When::Every { interval_ms: 999 }).is_err());
        assert_eq!(calendar("0 0 30 2 *", "UTC").unwrap().after(0), None);
        assert_eq!(calendar("* * * * *", "UTC").unwrap().after(u64::MAX), None);
    }

    #[test]
    fn an_outage_is_made_up_for_as_the_user_chose() {
        let calendar = Calendar::new(&When::Every { interval_ms: 120_000 }).unwrap();
        let due = |now_ms, missed| {
            let Due { runs, missed, next_ms } = calendar.due(0, now_ms, missed);
            (runs, missed, next_ms.unwrap())
        };
        assert_eq!(due(330_000, Missed::Once), (vec![240_000], 2, 360_000));
        assert_eq!(due(330_000, Missed::Skip), (vec![], 3, 360_000));
        assert_eq!(due(250_000, Missed::Skip), (vec![240_000], 2, 360_000));
        assert_eq!(due(330_000, Missed::All), (vec![0, 120_000, 240_000], 0, 360_000));
    }

    #[test]
    fn a_long_outage_is_counted_in_steps() {
        let calendar = Calendar::new(&When::Every { interval_ms: 1_000 }).unwrap();
        let now_ms = 20_020_000;
        let mut next_ms = 1_000;
        let mut missed = 0;
        let runs = loop {
            let due = calendar.due(next_ms, now_ms, Missed::All);
            (next_ms, missed) = (due.next_ms.unwrap(), missed + due.missed);
            if next_ms > now_ms {
                break due.runs;
            }
            assert!(due.runs.is_empty());
        };
        assert_eq!((runs.len(), runs.last(), missed), (100, Some(&now_ms), 19_920));
    }
}
