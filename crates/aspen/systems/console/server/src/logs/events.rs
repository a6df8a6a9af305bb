//! Reads a page of a log's events for the web console, within limits of bytes and time.

use aspen_api::{ApiError, ErrorCode};
use aspen_console_ui::text::when;
use aspen_console_ui::{Visit, table};
use bytes::Bytes;
use maud::{Markup, html};
use net_redex::{LogSummary, Position};
use tokio::time::timeout;

use crate::limits::{MAX_READ_EVENT_BYTES, MAX_SHOWN_EVENT_BYTES, MESH_TIMEOUT};
use crate::mesh::{failed, to_read};
use crate::values::excerpt;

/// The events of a range.
pub(crate) struct Events {
    pub(crate) log: LogSummary,
    pub(crate) range: std::ops::Range<u64>,
    /// Whether large events have ended the range early. Such a page costs too much to be live.
    pub(crate) is_cut: bool,
    pub(crate) rows: Vec<Markup>,
}

impl Events {
    /// Reads `count` events from a number on, or the newest ones. `text` may leave an event out.
    pub(crate) async fn read(
        visit: &Visit,
        name: &str,
        from: Option<u64>,
        count: u64,
        text: impl Fn(Bytes) -> Option<Bytes>,
    ) -> Result<Self, ApiError> {
        let silent = || {
            ApiError::new(
                ErrorCode::ServiceUnavailable,
                format!(
                    "the log has no leader, or does not answer. See why with: aspen log show {name}"
                ),
            )
        };
        let opened = to_read(visit, name)?.open(name).await.map_err(failed)?;
        let log = opened.status().await.map_err(failed)?.log;
        log.leader.ok_or_else(silent)?;
        let start = from.unwrap_or(log.next.saturating_sub(count)).max(log.first).min(log.next);
        let end = start.saturating_add(count).min(log.next);
        let mut tail = opened.read_until(Position::Event(start), end);
        let mut next = start;
        let mut bytes = 0;
        let mut rows = Vec::new();
        while next < end && bytes < MAX_READ_EVENT_BYTES {
            let event = timeout(MESH_TIMEOUT, tail.next()).await.map_err(|_| silent())?;
            let Some(event) = event.transpose().map_err(failed)? else { break };
            (next, bytes) = (event.seq + 1, bytes + event.data.len());
            rows.extend(text(event.data).map(|text| {
                html! { tr {
                    td.number.soft { (event.seq) }
                    td.wrap { code { (excerpt(&text, MAX_SHOWN_EVENT_BYTES)) } }
                    td.soft { (when(event.time.0, visit.now_ms())) }
                } }
            }));
        }
        let is_cut = bytes >= MAX_READ_EVENT_BYTES;
        Ok(Self { log, range: start..if is_cut { next } else { next.max(end) }, is_cut, rows })
    }

    /// The newest event comes first. `none` stands for an empty table.
    pub(crate) fn table(&self, none: &str) -> Markup {
        html! { div.events {
            @if self.is_cut { p.notice { "The events are large, so this page is not updated and may lack the newest ones." } }
            @if self.rows.is_empty() { p.card.soft { (none) } }
            @else { (table(&[" Number", "Event", "Time"], html! { @for row in self.rows.iter().rev() { (row) } })) }
        } }
    }
}
