//! The two clocks of a cluster.
//!
//! *Log time* decides when keys, leases and locks end. It never jumps while something can end, and it stands
//! still while the whole cluster is down. So it falls behind, and is no date. The *wall clock*
//! ([`UnixMillis`]) gives dates, and the ends of credentials.

use net_types::UnixMillis;

use crate::codec::{DecodeError, Input, Wire};
use crate::record;

/// A moment in log time, in milliseconds. [`ClusterTime::date`] converts it to a date.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogTime(pub u64);

impl LogTime {
    /// The moment `ms` milliseconds later.
    #[must_use]
    pub fn plus_ms(self, ms: u64) -> Self {
        Self(self.0.saturating_add(ms))
    }

    /// Milliseconds since an earlier moment; 0 if that moment is later.
    pub fn ms_since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}

impl Wire for LogTime {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.put(out);
    }

    fn take(input: &mut Input) -> Result<Self, DecodeError> {
        u64::take(input).map(Self)
    }
}

record! {
    /// Both clocks at one moment: the answer to [`GetTime`](crate::cluster::GetTime).
    pub struct ClusterTime {
        /// The wall clock that the members agree on, in Unix milliseconds.
        pub wall_ms: u64,
        /// Log time.
        pub log_time: LogTime,
    }
}

impl ClusterTime {
    /// Clocks that are closer than this count as equal, so that a date does not vary between two readings.
    pub const PRECISION_MS: u64 = 1_000;

    /// The date of a moment, if the whole cluster does not stop between that moment and this reading.
    pub fn date(&self, time: LogTime) -> UnixMillis {
        if self.wall_ms.abs_diff(self.log_time.0) < Self::PRECISION_MS {
            UnixMillis(time.0)
        } else {
            UnixMillis(time.0.saturating_add(self.wall_ms).saturating_sub(self.log_time.0))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_date_includes_the_time_for_which_log_time_stood_still() {
        let date = |wall_ms| ClusterTime { wall_ms, log_time: LogTime(5_000) }.date(LogTime(6_000));
        assert_eq!([5_010, 65_000, 2_000].map(date), [6_000, 66_000, 3_000].map(UnixMillis));
    }
}
