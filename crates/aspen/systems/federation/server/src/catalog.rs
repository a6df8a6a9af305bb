//! What a follower knows of the repositories, or the documents, of one source, and which to copy next. It has
//! no I/O.
//!
//! Invariant: an item is in the queue exactly while its copy may lack something.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use aspen_api::{ApiError, ErrorCode, Revision};
use aspen_federation::{ItemKind, SourceState};

use crate::Result;
use crate::download::Meter;
use crate::limits::{ITEM_RETRY, MAX_COPIES, MAX_FOLLOWED_ITEMS, MAX_LARGE_COPIES, PAGE_BYTES};
use crate::progress::Backlog;
use crate::protocol::{Listed, Listing, ReadItems};

/// How an attempt to copy an item has ended.
pub(crate) enum Copied {
    /// The copy has all changes up to this revision of the source.
    Through(Revision),
    /// The item, or a part of it, cannot be copied for this reason.
    LeftOut(String),
    /// The source no longer has the item.
    Removed,
}

/// Since when a copy lacks something.
struct Behind {
    through: Revision,
    complete_ms: Option<u64>,
    /// The last failure, and the date of the next attempt.
    failure: Option<(String, u64)>,
}

struct Entry {
    listed: Listed,
    /// The revision and the size at the source that the copy has reached.
    copied: Option<(Revision, u64)>,
    behind: Option<Behind>,
}

struct Running {
    meter: Arc<Meter>,
    /// The item as it was listed at the start.
    listed: Listed,
    started_ms: u64,
    /// Whether the local copy was removed meanwhile.
    is_void: bool,
}

#[derive(Default)]
pub(crate) struct Catalog {
    entries: BTreeMap<String, Entry>,
    /// Oldest first.
    queue: VecDeque<String>,
    running: BTreeMap<String, Running>,
    /// The reason for each item that was left out.
    pub(crate) left_out: BTreeMap<String, String>,
    /// The source's revision that the entries show; absent before the first page of a list.
    revision: Option<Revision>,
    /// During a list, the last name.
    listed_through: Option<String>,
    /// The last date at which the source had no further changes.
    complete_ms: Option<u64>,
    is_newest: bool,
    /// Whether the present link has had an answer.
    pub(crate) has_answer: bool,
    /// Local removals up to this revision were noted.
    pub(crate) reviewed: Option<Revision>,
}

impl Catalog {
    pub(crate) fn next_read(&self) -> ReadItems {
        match (self.revision, &self.listed_through) {
            (Some(after), None) => ReadItems::Changes { after, waits: self.is_newest },
            (_, after) => ReadItems::List { after: after.clone() },
        }
    }

    /// Takes the answer to [`Self::next_read`].
    pub(crate) fn note(&mut self, listing: Listing, now_ms: u64) -> Result<()> {
        let is_list = matches!(self.next_read(), ReadItems::List { .. });
        if self.is_newest {
            // The source answers as soon as it has a change.
            self.complete_ms = Some(now_ms);
        }
        let last = listing.items.last().map(|last| last.name.clone());
        listing.items.into_iter().try_for_each(|listed| self.add(listed))?;
        if is_list {
            // Later pages show later revisions, so the changes begin at the first.
            self.revision.get_or_insert(listing.point.revision);
            self.listed_through = last.filter(|_| listing.has_more);
        } else {
            self.revision = Some(listing.point.revision);
            self.is_newest = listing.point.revision >= listing.newest;
            self.complete_ms = if self.is_newest { Some(now_ms) } else { self.complete_ms };
        }
        self.has_answer = true;
        Ok(())
    }

    fn add(&mut self, listed: Listed) -> Result<()> {
        let name = listed.name.clone();
        let is_full = self.entries.len() >= MAX_FOLLOWED_ITEMS;
        match self.entries.get_mut(&name) {
            Some(entry) if entry.listed.revision >= listed.revision => return Ok(()),
            _ if listed.id.is_none() => self.remove(&name),
            Some(entry) => entry.listed = listed,
            None if is_full => {
                let text = format!(
                    "the share has more than {MAX_FOLLOWED_ITEMS} items of a kind; share fewer"
                );
                return Err(ApiError::new(ErrorCode::TooLarge, text));
            }
            None => drop(
                self.entries.insert(name.clone(), Entry { listed, copied: None, behind: None }),
            ),
        }
        self.enqueue(&name);
        Ok(())
    }

    fn remove(&mut self, name: &str) {
        self.left_out.remove(name);
        if self.entries.remove(name).is_some_and(|entry| entry.behind.is_some()) {
            self.queue.retain(|queued| queued != name);
        }
    }

    fn enqueue(&mut self, name: &str) {
        let Some(entry) = self.entries.get_mut(name) else { return };
        if entry.behind.is_none() && entry.copied.is_none_or(|(at, _)| at < entry.listed.revision) {
            // A list tells only of the last change of an item.
            let last = Revision(entry.listed.revision.0.saturating_sub(1));
            let through = self.revision.map_or(last, |known| known.min(last));
            entry.behind = Some(Behind { through, complete_ms: self.complete_ms, failure: None });
            self.queue.push_back(name.to_owned());
        }
    }

    /// Lists all items again, because the source no longer has the changes.
    pub(crate) fn start_over(&mut self) {
        // The source may have removed them, and a list does not say so.
        for name in std::mem::take(&mut self.left_out).into_keys() {
            self.remove(&name);
        }
        self.revision = None;
        self.listed_through = None;
        self.is_newest = false;
    }

    /// Copies the items again whose local copy, or whose namesake, was removed.
    pub(crate) fn copy_again(&mut self, is_removed: impl Fn(&str) -> bool) {
        let names: Vec<_> = self.entries.keys().filter(|name| is_removed(name)).cloned().collect();
        for name in names {
            self.entries.entry(name.clone()).and_modify(|entry| entry.copied = None);
            self.running.entry(name.clone()).and_modify(|running| running.is_void = true);
            self.enqueue(&name);
        }
    }

    pub(crate) fn disconnect(&mut self) {
        self.has_answer = false;
        self.is_newest = false;
        self.running.clear();
        // The link may have been the cause, so the next link tries at once.
        self.entries
            .values_mut()
            .filter_map(|it| it.behind.as_mut())
            .for_each(|it| it.failure = None);
    }

    /// The bytes that an item lacks. They are an estimate until its transfer has begun.
    fn bytes_left(&self, name: &str) -> u64 {
        let estimate =
            |it: &Entry| it.listed.bytes.saturating_sub(it.copied.map_or(0, |(_, bytes)| bytes));
        let Some(entry) = self.entries.get(name) else { return 0 };
        let measured = self.running.get(name).and_then(|running| {
            // The item may have grown since its transfer began: git pushes its pack after the LFS files.
            let growth = entry.listed.bytes.saturating_sub(running.listed.bytes);
            Some(running.meter.left()?.saturating_add(growth))
        });
        measured.unwrap_or_else(|| estimate(entry))
    }

    /// The next item to copy, if a slot is free. End the attempt with [`Self::finish`].
    pub(crate) fn start(&mut self, now_ms: u64) -> Option<(Listed, Arc<Meter>)> {
        if !self.has_answer || self.running.len() >= MAX_COPIES {
            return None;
        }
        let is_large = |name: &str| self.bytes_left(name) > PAGE_BYTES as u64;
        let takes_large =
            self.running.keys().filter(|name| is_large(name)).count() < MAX_LARGE_COPIES;
        let entry = self.queue.iter().filter_map(|name| self.entries.get(name)).find(|entry| {
            let name = &entry.listed.name;
            let failure = entry.behind.as_ref().and_then(|it| it.failure.as_ref());
            !self.running.contains_key(name)
                && failure.is_none_or(|(_, retry_ms)| *retry_ms <= now_ms)
                && (takes_large || !is_large(name))
        })?;
        let listed = entry.listed.clone();
        let meter = Arc::<Meter>::default();
        let running = Running {
            meter: meter.clone(),
            listed: listed.clone(),
            started_ms: now_ms,
            is_void: false,
        };
        self.running.insert(listed.name.clone(), running);
        Some((listed, meter))
    }

    pub(crate) fn finish(&mut self, name: &str, outcome: Result<Copied>, now_ms: u64) {
        let Some(running) = self.running.remove(name).filter(|it| !it.is_void) else { return };
        let Some(entry) = self.entries.get_mut(name) else { return };
        let through = match outcome {
            Ok(Copied::Through(revision)) => {
                self.left_out.remove(name);
                revision
            }
            Ok(Copied::LeftOut(why)) => {
                self.left_out.insert(name.to_owned(), why);
                running.listed.revision
            }
            Ok(Copied::Removed) if entry.listed == running.listed => return self.remove(name),
            Ok(Copied::Removed) => return,
            Err(error) => {
                let failure = (error.message, now_ms + ITEM_RETRY.as_millis() as u64);
                entry.behind.iter_mut().for_each(|it| it.failure = Some(failure.clone()));
                return;
            }
        };
        entry.copied = Some((through, running.listed.bytes));
        if let Some(position) = self.queue.iter().position(|queued| queued == name) {
            self.queue.remove(position);
        }
        let old = entry.behind.take();
        if through < entry.listed.revision {
            // A transfer that was resumed shows an older state than the listing at its start.
            let is_fresh = through >= running.listed.revision;
            let complete_ms =
                if is_fresh { Some(running.started_ms) } else { old.and_then(|it| it.complete_ms) };
            entry.behind = Some(Behind { through, complete_ms, failure: None });
            self.queue.push_back(name.to_owned());
        }
    }

    pub(crate) fn backlog(&self, kind: ItemKind) -> Backlog {
        let is_list = matches!(self.next_read(), ReadItems::List { .. });
        let state = match (self.has_answer, self.is_newest && self.queue.is_empty()) {
            (false, _) => SourceState::Connecting,
            _ if is_list => SourceState::Copying,
            (true, false) => SourceState::CatchingUp,
            (true, true) => SourceState::Current,
        };
        let mut backlog = Backlog {
            state,
            through: self.revision.filter(|_| !is_list),
            complete_ms: self.complete_ms,
            bytes: self.is_newest.then_some(0),
            ..Backlog::UNKNOWN
        };
        for name in &self.queue {
            let Some(behind) = self.entries.get(name).and_then(|it| it.behind.as_ref()) else {
                continue;
            };
            backlog.through = backlog.through.min(Some(behind.through));
            backlog.complete_ms = backlog.complete_ms.min(behind.complete_ms);
            backlog.bytes = backlog.bytes.map(|sum| sum.saturating_add(self.bytes_left(name)));
            if let Some((why, _)) = &behind.failure {
                backlog.error.get_or_insert_with(|| format!("{} {name}: {why}", kind.name()));
            }
        }
        backlog
    }
}
