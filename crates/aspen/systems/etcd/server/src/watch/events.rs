//! Converts changes of the store to etcd watch events, and divides the events into responses.

use aspen_api::kv::{Change, ChangesResult, Item};
use bytes::Bytes;
use prost::Message;

use crate::kv::{key_value, previous};
use crate::proto::{Event, EventType, KeyValue, ResponseHeader, WatchResponse};
use crate::session::signed;
use crate::span::Span;

/// Size in bytes at which an answer ends after the current revision.
const FULL_ANSWER: usize = 1 << 20;

/// The events that a client wants.
#[derive(Clone, Debug)]
pub(super) struct EventFilter {
    pub(super) span: Span,
    pub(super) puts: bool,
    pub(super) deletions: bool,
    pub(super) previous: bool,
    /// Whether to split large answers into fragments.
    pub(super) fragment: bool,
}

impl EventFilter {
    fn event(&self, change: Change, before: Option<Item>) -> Option<Event> {
        let kind = if change.item.is_some() { EventType::Put } else { EventType::Delete };
        let is_wanted = match kind {
            EventType::Put => self.puts,
            EventType::Delete => self.deletions,
        };
        if !is_wanted || !self.span.contains(change.key.as_bytes()) {
            return None;
        }
        let key = Bytes::copy_from_slice(change.key.as_bytes());
        let prev_kv = previous(&key, before.filter(|_| self.previous));
        let kv = match change.item {
            Some(item) => key_value(key, item),
            None => KeyValue { key, mod_revision: signed(change.revision.0), ..Default::default() },
        };
        Some(Event { r#type: kind as i32, kv: Some(kv), prev_kv })
    }

    /// The answers for a page of changes. Each ends with a revision, unless the client takes fragments.
    pub(super) fn answers(
        &self,
        page: ChangesResult,
        header: ResponseHeader,
        watch_id: i64,
    ) -> Vec<WatchResponse> {
        let mut before = page.previous.into_iter();
        let mut answers = Vec::new();
        let mut events = Vec::new();
        let mut bytes = 0;
        let mut last = 0;
        let answer = |events, revision| {
            let header = Some(ResponseHeader { revision, ..header.clone() });
            WatchResponse { header, watch_id, events, ..WatchResponse::default() }
        };
        for change in page.changes {
            let revision = signed(change.revision.0);
            if revision != last && bytes > FULL_ANSWER {
                answers.push(answer(core::mem::take(&mut events), last));
                bytes = 0;
            }
            last = revision;
            if let Some(event) = self.event(change, before.next().flatten()) {
                bytes += event.encoded_len();
                events.push(event);
            }
        }
        if !events.is_empty() {
            answers.push(answer(events, signed(page.up_to.0)));
        }
        if self.fragment { answers.into_iter().flat_map(fragments).collect() } else { answers }
    }
}

/// Splits a large answer into fragments. All but the last fragment have the flag `fragment`.
fn fragments(answer: WatchResponse) -> Vec<WatchResponse> {
    if answer.encoded_len() <= 2 * FULL_ANSWER {
        return vec![answer];
    }
    let mut parts = Vec::new();
    let mut bytes = usize::MAX;
    let empty = WatchResponse { events: Vec::new(), fragment: true, ..answer.clone() };
    for event in answer.events {
        let len = event.encoded_len();
        if bytes.saturating_add(len) > FULL_ANSWER {
            parts.push(empty.clone());
            bytes = 0;
        }
        bytes += len;
        if let Some(part) = parts.last_mut() {
            part.events.push(event);
        }
    }
    if let Some(last) = parts.last_mut() {
        last.fragment = false;
    }
    parts
}
