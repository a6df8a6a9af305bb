//! Parses a member's measurements from the text of its metrics.

use std::collections::HashMap;
use std::time::Instant;

use aspen_api::MemberId;

use super::buckets::Buckets;

/// Numbers of one member at one moment. What it does not measure is 0, or absent.
#[derive(Clone, Debug)]
pub(super) struct Sample {
    pub(super) at: Instant,
    /// Reads and writes since the member started.
    reads: f64,
    writes: f64,
    /// Requests of clients for data, including waiting requests.
    requests: f64,
    pub(super) keys: u64,
    pub(super) leases: u64,
    pub(super) watches: u64,
    pub(super) applied: Option<u64>,
    /// The state, in files and in memory.
    pub(super) data_bytes: Option<u64>,
    pub(super) blob_bytes: u64,
    /// Jobs that wait for a worker. Only a leader counts them.
    pub(super) pending_jobs: u64,
    pub(super) free_bytes: Option<u64>,
    /// Memory of the process.
    pub(super) memory_bytes: Option<u64>,
    pub(super) version: Option<String>,
    /// The address of its console.
    pub(super) page: Option<String>,
    /// In the order of [`Sample::LATENCIES`].
    pub(super) latencies: [Buckets; 4],
    /// What a leader knows of the others: entries that each lacks, and seconds since its last answer.
    pub(super) followers: HashMap<MemberId, Follower>,
}

/// A member as the leader knows it.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Follower {
    pub(super) lag: Option<u64>,
    pub(super) silence: Option<f64>,
}

/// What a member does per second.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Rates {
    pub(super) reads: f64,
    pub(super) writes: f64,
    pub(super) requests: f64,
}

impl Sample {
    /// What latencies are about.
    pub(super) const LATENCIES: [&str; 4] = ["read", "write", "commit", "disk_sync"];

    /// Reads the text format of Prometheus.
    pub(super) fn read(text: &str, at: Instant) -> Self {
        let rows = text.lines().filter(|line| !line.starts_with('#'));
        let rows = rows.filter_map(|line| line.rsplit_once(' '));
        let rows: HashMap<&str, f64> =
            rows.filter_map(|(name, value)| Some((name, value.parse().ok()?))).collect();
        let value = |name: &str| rows.get(name).copied();
        // Of an index, -1 means that there is none.
        let count =
            |name: &str| value(name).filter(|value| *value >= 0.0).map(|value| value as u64);
        let files = count("aspen_state_file_bytes");
        let mut sample = Self {
            at,
            reads: value("aspen_kv_reads_total").unwrap_or(0.0),
            writes: value("aspen_kv_writes_total").unwrap_or(0.0),
            requests: 0.0,
            keys: count("aspen_kv_keys").unwrap_or(0),
            leases: count("aspen_kv_leases").unwrap_or(0),
            watches: count("aspen_watches").unwrap_or(0),
            applied: count("aspen_raft_applied_index"),
            data_bytes: files
                .zip(count("aspen_state_memory_bytes"))
                .map(|(one, other)| one + other),
            blob_bytes: count("net_blob_bytes").unwrap_or(0),
            pending_jobs: 0,
            free_bytes: count("aspen_disk_available_bytes"),
            memory_bytes: count("process_resident_memory_bytes"),
            version: None,
            page: None,
            latencies: Default::default(),
            followers: HashMap::new(),
        };
        for (name, value) in rows {
            if let Some((family, labels)) =
                name.strip_suffix('}').and_then(|row| row.split_once('{'))
            {
                sample.take(family, &Labels::read(labels), value);
            }
        }
        sample
    }

    /// Takes a row with labels.
    fn take(&mut self, family: &str, labels: &Labels, value: f64) {
        let node = || labels.get("node")?.parse().ok().map(MemberId);
        let kind = labels.get("kind").unwrap_or_default();
        let at = match (family, kind) {
            ("aspen_raft_follower_lag_entries", _) => {
                if let Some(id) = node() {
                    self.followers.entry(id).or_default().lag = Some(value as u64);
                }
                return;
            }
            ("aspen_raft_follower_silence_seconds", _) => {
                if let Some(id) = node() {
                    self.followers.entry(id).or_default().silence = Some(value);
                }
                return;
            }
            ("aspen_jobs_pending", _) => {
                self.pending_jobs = self.pending_jobs.saturating_add(value as u64);
                return;
            }
            ("aspen_node_info", _) => {
                self.version = labels.get("version").map(str::to_owned);
                self.page = labels.get("page").map(str::to_owned);
                return;
            }
            ("aspen_request_seconds_count", "read" | "write" | "wait") => {
                self.requests += value;
                return;
            }
            ("aspen_request_seconds_bucket", "read") => 0,
            ("aspen_request_seconds_bucket", "write") => 1,
            ("aspen_raft_commit_seconds_bucket", _) => 2,
            ("aspen_log_sync_seconds_bucket", _) => 3,
            _ => return,
        };
        self.latencies[at].put(labels.get("le").unwrap_or_default(), value);
    }

    /// What the member did per second since an earlier sample. A member that has restarted counts from 0 again.
    pub(super) fn rates_since(&self, earlier: &Self) -> Rates {
        let seconds = self.at.duration_since(earlier.at).as_secs_f64();
        let rate = |now: f64, before: f64| {
            if seconds > 0.0 { (now - before).max(0.0) / seconds } else { 0.0 }
        };
        Rates {
            reads: rate(self.reads, earlier.reads),
            writes: rate(self.writes, earlier.writes),
            requests: rate(self.requests, earlier.requests),
        }
    }
}

/// The labels of a row.
struct Labels(Vec<(String, String)>);

impl Labels {
    /// Reads `name="value",name="value"`. Quotes, backslashes and line breaks in values are escaped.
    fn read(text: &str) -> Self {
        let mut all = Vec::new();
        let mut rest = text;
        while let Some((name, after)) = rest.split_once("=\"") {
            let mut value = String::new();
            let mut chars = after.char_indices();
            let end = loop {
                match chars.next() {
                    Some((at, '"')) => break at + 1,
                    Some((_, '\\')) => match chars.next() {
                        Some((_, 'n')) => value.push('\n'),
                        Some((_, c)) => value.push(c),
                        None => break after.len(),
                    },
                    Some((_, c)) => value.push(c),
                    None => break after.len(),
                }
            };
            all.push((name.trim_start_matches(',').to_owned(), value));
            rest = &after[end..];
        }
        Self(all)
    }

    fn get(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(known, _)| known == name).map(|(_, value)| &**value)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::time::Duration;

    use super::*;

    #[test]
    fn numbers_are_found_by_their_names() {
        let text = "# HELP aspen_kv_keys Keys.\naspen_kv_keys 7\naspen_kv_reads_total 30\n\
                    aspen_raft_applied_index -1\naspen_raft_follower_lag_entries{node=\"2\"} 5\n\
                    aspen_raft_follower_silence_seconds{node=\"2\"} 1.5\nother{a=\"b c\"} 1\n\
                    aspen_request_seconds_count{kind=\"read\"} 20\n\
                    aspen_request_seconds_count{kind=\"other\"} 1000\n\
                    aspen_request_seconds_bucket{kind=\"write\",le=\"0.001\"} 4\n\
                    aspen_request_seconds_bucket{kind=\"write\",le=\"+Inf\"} 4\n";
        let begun = Instant::now();
        let sample = Sample::read(text, begun + Duration::from_secs(2));
        assert_eq!((sample.keys, sample.leases, sample.applied), (7, 0, None));
        let follower = Follower { lag: Some(5), silence: Some(1.5) };
        assert_eq!(sample.followers, HashMap::from([(MemberId(2), follower)]));
        assert_eq!(
            sample.latencies.each_ref().map(|times| times.quantile_ms(1.0)),
            [None, Some(1.0), None, None]
        );
        let earlier = Sample::read("aspen_kv_reads_total 10\naspen_kv_writes_total 99\n", begun);
        let rates = Rates { reads: 10.0, writes: 0.0, requests: 10.0 };
        assert_eq!(sample.rates_since(&earlier), rates);
        assert_eq!(sample.rates_since(&sample).reads, 0.0);
    }

    #[test]
    fn texts_of_members_are_read_as_they_were_written() {
        let text = "aspen_node_info{version=\"1.2\",page=\"a \\\"b\\\\c\\\" }, d=\\n\"} 1";
        let sample = Sample::read(text, Instant::now());
        assert_eq!(sample.version.as_deref(), Some("1.2"));
        assert_eq!(sample.page.as_deref(), Some("a \"b\\c\" }, d=\n"));
        for damaged in ["{", "{a=\"", "{a=\"\\", "{=\"\"\"\"", "{a=\"b\"c"] {
            Sample::read(&format!("aspen_node_info{damaged}}} 1"), Instant::now());
        }
    }
}
