//! The steps of an import from etcd: copy one revision, follow the changes, and compare.
//!
//! A copy reads all keys, and writes only the differences. So one step recovers from an interruption, a broken
//! connection and a compaction, and the result does not depend on the watch.

use std::cell::Cell;
use std::collections::{BTreeMap, HashSet};
use std::time::{Duration, Instant};

use aspen_api::kv::ReadKey;
use aspen_api::limits::{MAX_LEASE_ID, MAX_VALUE_BYTES};
use aspen_api::{ErrorCode, Key, RESERVED_PREFIXES, Revision};
use aspen_client::Client;
use aspen_command::{Exit, Failure, Outcome};
use bytes::Bytes;
use futures_util::FutureExt;
use prost::Message;
use serde_json::json;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::MissedTickBehavior;

use super::EtcdImport;
use super::grpc::{Call, broken};
use super::leases::Leases;
use super::limits::{MAX_ATTEMPTS, PAGE_BYTES};
use super::proto::{Empty, Event, KeyValue, WatchRequest, WatchResponse};
use super::report::{Report, Skipped, Status};
use super::source::Source;
use super::target::{Change, Fingerprint, Target};

/// The code of the failure after a signal.
pub const INTERRUPTED: &str = "INTERRUPTED";
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// Time between two checks of the lag, which also find a dead connection.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Time between two searches for ended leases.
const LEASE_INTERVAL: Duration = Duration::from_secs(60);
/// Time in which further signals belong to the first: `sudo` and `timeout` can send two.
const SIGNAL_DEBOUNCE: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Copying,
    Following,
    Finishing,
}

struct Transfer<'a> {
    import: &'a EtcdImport,
    client: &'a Client,
    leases: &'a Leases<'a>,
    phase: &'a Cell<Phase>,
    status: Status<'a>,
    report: Report,
    /// `--force` covers only changes from before the command.
    overwrite: bool,
}

pub(super) async fn run(
    import: &EtcdImport,
    client: &Client,
    status: Status<'_>,
) -> Result<Outcome, Failure> {
    let leases = &Leases::new(client);
    let phase = &Cell::new(Phase::Copying);
    let overwrite = import.overwrite;
    let mut transfer =
        Transfer { import, client, leases, phase, status, report: Report::default(), overwrite };
    tokio::select! {
        biased;
        ended = interruption(phase) => {
            ended.map_err(|error| Failure::other(format!("cannot listen for signals: {error}")))?;
            let text = "the import was interrupted, and is incomplete. Repeat the command to continue it";
            Err(Failure { code: INTERRUPTED, ..Failure::other(text) })
        }
        never = leases.keep_alive() => match never {},
        done = transfer.run() => done,
    }
}

/// Waits for a signal that aborts the import. The first Ctrl-C of an import that follows lets it finish.
async fn interruption(phase: &Cell<Phase>) -> std::io::Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    loop {
        let mut interrupt = signal(SignalKind::interrupt())?;
        tokio::select! {
            _ = terminate.recv() => return Ok(()),
            _ = interrupt.recv() => {}
        }
        if phase.replace(Phase::Finishing) != Phase::Following {
            return Ok(());
        }
        tokio::time::sleep(SIGNAL_DEBOUNCE).await;
    }
}

/// The write of a key, or why the cluster cannot store it.
fn change_of(pair: &KeyValue) -> Result<Change, &'static str> {
    if RESERVED_PREFIXES.iter().any(|prefix| pair.key.starts_with(prefix.as_bytes())) {
        return Err("its prefix is reserved for a service of Aspen");
    }
    if pair.value.len() > MAX_VALUE_BYTES {
        return Err("its value is larger than 1.5 MiB");
    }
    if pair.lease > MAX_LEASE_ID {
        return Err("the id of its lease is negative");
    }
    // Without the copy, each key would keep its whole page in memory.
    let key = Key::new(pair.key.to_vec()).map_err(|_| "it is longer than 1,024 bytes")?;
    let fingerprint = Fingerprint::new(&key, &pair.value, pair.lease);
    Ok(Change { key, value: Some((pair.value.clone(), fingerprint)) })
}

/// Whether a key queues for a lock or an election. The key that was created first holds the lock.
fn is_lock(pair: &KeyValue) -> bool {
    let ends_with = |id: String| pair.key.ends_with(id.as_bytes());
    pair.lease != 0 && (ends_with(format!("{:x}", pair.lease)) || ends_with(pair.lease.to_string()))
}

impl Transfer<'_> {
    async fn run(&mut self) -> Result<Outcome, Failure> {
        // A wrong address fails at once.
        let mut source = Ok(Source::open(self.import).await?);
        let mut failures = 0;
        let mut said = String::new();
        loop {
            let before = self.report.revision;
            let Err(failure) = async { self.attempt(&source?).await }.await else {
                return Ok(self.report.outcome());
            };
            failures += u32::from(self.phase.get() != Phase::Following);
            if failures >= MAX_ATTEMPTS
                || matches!(
                    failure.exit,
                    Exit::Usage | Exit::Exists | Exit::Denied | Exit::Unavailable
                )
            {
                return Err(failure);
            }
            if failure.message != said || self.report.revision != before {
                said = failure.message;
                let event = self
                    .import
                    .options
                    .follow
                    .then(|| json!({ "status": "retrying", "message": said }));
                self.status.say(&format!("warning: {said}. Retrying"), event);
            }
            self.status.show("retrying; the lag is unknown".to_owned(), None);
            tokio::time::sleep(RETRY_PAUSE).await;
            source = Source::open(self.import).await;
        }
    }

    async fn attempt(&mut self, source: &Source) -> Result<(), Failure> {
        self.check_revision(source.head().await?.revision).await?;
        let mut target = Target::open(self.client, self.import.prefix(), self.overwrite).await?;
        self.copy(source, &mut target).await?;
        if self.import.options.follow && self.phase.get() != Phase::Finishing {
            self.follow(source, &mut target).await?;
            self.copy(source, &mut target).await?;
        }
        self.status.show(format!("comparing {} keys", target.keys.len()), None);
        target.compare().await?;
        self.check_revision(self.report.revision).await?;
        // Clients get the whole life of each lease for their move.
        self.leases.keep(self.leases.ids()).await?;
        self.report.keys = target.keys.len();
        self.report.leases = self.leases.ids().len();
        self.report.lag = source.head().await?.revision.saturating_sub(self.report.revision);
        Ok(())
    }

    /// Fails unless a watch that continues after a revision of etcd finds it compacted here.
    async fn check_revision(&self, revision: u64) -> Result<(), Failure> {
        let newest = ReadKey::newest("any".parse().expect("it is a valid key"));
        let next = Revision(revision.saturating_add(1))
            .min(self.client.send(newest.clone()).await?.revision);
        let read = ReadKey { revision: Some(next), ..newest };
        match self.client.send(read).await {
            Err(error) if error.code == ErrorCode::Compacted => Ok(()),
            Err(error) => Err(error.into()),
            _ if self.import.allow_lower_revision => Ok(()),
            _ => Err(Failure::usage(format!(
                "cannot import: this cluster did not begin above etcd's revision {revision}, so watches that move \
                 here would miss changes. Begin a new cluster with `aspen init --from-etcd`. Or run `aspen import \
                 etcd` with --allow-lower-revision, and restart all clients when they move"
            ))),
        }
    }

    /// Makes the cluster equal to the newest revision of the source.
    async fn copy(&mut self, source: &Source, target: &mut Target<'_>) -> Result<(), Failure> {
        let head = source.head().await?;
        target.record_source(&head, self.overwrite).await?;
        self.overwrite = false;
        self.leases.keep(target.leases()).await?;
        self.report.skipped = Skipped::default();
        let mut stale: HashSet<Key> = target.keys.keys().cloned().collect();
        let mut locks = Vec::new();
        let mut next = Some(source.page(Bytes::new(), head.revision).await?);
        let total = next.as_ref().map_or(0, |page| page.count);
        let mut done = 0;
        while let Some(page) = next {
            self.status.show(format!("read {done} of {total} keys"), None);
            done += page.kvs.len();
            let mut changes = Vec::new();
            for pair in &page.kvs {
                match change_of(pair).inspect(|change| _ = stale.remove(&change.key)) {
                    Ok(change) if is_lock(pair) => locks.push((pair.create_revision, change)),
                    Ok(change) => changes.push(change),
                    Err(reason) => self.report.skipped.add(&pair.key, reason),
                }
            }
            let read = async {
                let Some(last) = page.kvs.last().filter(|_| page.more) else { return Ok(None) };
                source.page([&last.key[..], &[0]].concat().into(), head.revision).await.map(Some)
            };
            // Both run to their end, so that a retry finds no write in flight.
            let (read, written) = tokio::join!(read, self.write(source, target, changes));
            next = written.and(read)?;
        }
        let deletions = stale.into_iter().map(|key| Change { key, value: None });
        self.write(source, target, deletions.collect()).await?;
        self.write_locks(source, target, locks).await?;
        if self.import.options.prefix.is_none() {
            self.leases.grant(source, source.leases().await?.into_iter().collect()).await?;
        }
        self.report.revision = head.revision;
        self.leases.revoke_ended(source, &target.leases()).await
    }

    async fn write(
        &mut self,
        source: &Source,
        target: &mut Target<'_>,
        mut changes: Vec<Change>,
    ) -> Result<(), Failure> {
        changes.retain(|change| change.fingerprint() != target.fingerprint(&change.key));
        let written = || changes.iter().filter_map(Change::fingerprint);
        self.leases.grant(source, written().map(|it| it.lease).collect()).await?;
        target.write(&changes).await?;
        self.report.written += written().count();
        self.report.deleted += changes.len() - written().count();
        Ok(())
    }

    /// Creates the keys of each lock in etcd's order. In one transaction, all waiters would hold the lock.
    async fn write_locks(
        &mut self,
        source: &Source,
        target: &mut Target<'_>,
        mut locks: Vec<(u64, Change)>,
    ) -> Result<(), Failure> {
        locks.sort_by_key(|(created, _)| *created);
        let mut newest = BTreeMap::new();
        for (_, change) in locks {
            let key = change.key.clone();
            let lock = key.as_bytes().rsplitn(2, |byte| *byte == b'/').nth(1).map(<[u8]>::to_vec);
            let previous = newest.entry(lock).or_insert(Revision(0));
            if target.keys.get(&key).is_some_and(|stored| stored.created <= *previous) {
                target.write(&[Change { key: key.clone(), value: None }]).await?;
            }
            self.write(source, target, vec![change]).await?;
            *previous = target.keys.get(&key).map_or(*previous, |stored| stored.created);
        }
        Ok(())
    }

    /// Applies changes until the user ends it.
    async fn follow(&mut self, source: &Source, target: &mut Target<'_>) -> Result<(), Failure> {
        let Source::Server(server) = source else { return Ok(()) };
        self.phase.set(Phase::Following);
        let mut watch = server.watch(self.report.revision.saturating_add(1)).await?;
        self.report.skipped.text().iter().for_each(|text| self.status.say(text, None));
        let text = "following etcd. To switch: stop its clients, press Ctrl-C once, and wait for the comparison";
        self.status.say(text, Some(json!({ "status": "copied", "key_count": target.keys.len() })));
        let mut polls = tokio::time::interval(POLL_INTERVAL);
        polls.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut searched = Instant::now();
        while self.phase.get() == Phase::Following {
            tokio::select! {
                first = watch.next() => {
                    let changes = self.collect(first?, &mut watch)?;
                    self.write(source, target, changes).await?;
                }
                _ = polls.tick() => self.show_lag(server.head().await?.revision, &mut watch)?,
            }
            if searched.elapsed() >= LEASE_INTERVAL {
                self.leases.revoke_ended(source, &target.leases()).await?;
                searched = Instant::now();
            }
        }
        Ok(())
    }

    /// The last change of each key in the answers that have arrived.
    fn collect(&mut self, first: WatchResponse, watch: &mut Call) -> Result<Vec<Change>, Failure> {
        let mut changes = BTreeMap::new();
        let mut bytes = 0;
        let mut next = Some(first);
        while let Some(answer) = next.take() {
            if answer.canceled {
                let reason = Some(&*answer.cancel_reason).filter(|it| !it.is_empty());
                return Err(broken(reason.unwrap_or("it has compacted the next changes")));
            }
            bytes += answer.encoded_len();
            if !answer.created {
                self.report.revision = answer
                    .events
                    .last()
                    .map_or(answer.header.revision, |last| last.kv.mod_revision);
            }
            for Event { is_delete, kv } in answer.events {
                // The last copy names the keys that are left out here, and puts locks in order.
                if let Ok(Change { key, value }) = change_of(&kv) {
                    changes.insert(key, value.filter(|_| !is_delete));
                }
            }
            if bytes < PAGE_BYTES {
                next = watch.next().now_or_never().transpose()?;
            }
        }
        Ok(changes.into_iter().map(|(key, value)| Change { key, value }).collect())
    }

    fn show_lag(&mut self, newest: u64, watch: &mut Call) -> Result<(), Failure> {
        let revision = self.report.revision;
        let lag = newest.saturating_sub(revision);
        let event =
            json!({ "status": "following", "etcd_revision": revision, "lag_revisions": lag });
        self.status.show(format!("at revision {revision} of etcd, {lag} behind"), Some(event));
        // Changes of other keys raise the revision without an event.
        if lag > 0 && self.import.options.prefix.is_some() {
            watch.send(&WatchRequest { create: None, progress: Some(Empty {}) })?;
        }
        Ok(())
    }
}
