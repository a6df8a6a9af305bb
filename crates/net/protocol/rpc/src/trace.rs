//! The trace that a call belongs to, as W3C Trace Context has it (<https://www.w3.org/TR/trace-context/>).
//!
//! It travels in the headers `traceparent` and `tracestate`. Nodes pass it on and look at nothing in it.
//!
//! Invariant: what was read is written as it came, apart from what later versions add.

use bytes::Bytes;
use thiserror::Error;

const PARENT: &str = "traceparent";
const STATE: &str = "tracestate";

/// A trace and the span in it that makes the call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TraceContext {
    /// The trace, never 0.
    pub trace_id: u128,
    /// The span that calls, never 0.
    pub span_id: u64,
    /// Bit 0 says that the trace is recorded.
    pub flags: u8,
    /// What vendors add, or nothing.
    pub state: String,
}

/// A text is no `traceparent`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("a traceparent is 00-TRACE-SPAN-FLAGS in lower-case hex, with 32, 16 and 2 digits")]
pub struct BadTraceParent;

/// Exactly `digits` lower-case digits.
fn hex(text: &str, digits: usize) -> Result<u128, BadTraceParent> {
    let is_digit = |b: u8| matches!(b, b'0'..=b'9' | b'a'..=b'f');
    if text.len() != digits || !text.bytes().all(is_digit) {
        return Err(BadTraceParent);
    }
    u128::from_str_radix(text, 16).map_err(|_| BadTraceParent)
}

impl TraceContext {
    /// Reads a `traceparent`. Later versions may have more parts, which are left out.
    pub fn parse(parent: &str) -> Result<Self, BadTraceParent> {
        let mut parts = parent.split('-');
        let mut part = |digits| hex(parts.next().unwrap_or_default(), digits);
        let version = part(2)?;
        let trace_id = part(32)?;
        let span_id = part(16)? as u64;
        let flags = part(2)? as u8;
        let has_more = parts.next().is_some();
        if version == 0xff || trace_id == 0 || span_id == 0 || (version == 0 && has_more) {
            return Err(BadTraceParent);
        }
        Ok(Self { trace_id, span_id, flags, state: String::new() })
    }

    /// The `traceparent`.
    pub fn parent(&self) -> String {
        format!("00-{:032x}-{:016x}-{:02x}", self.trace_id, self.span_id, self.flags)
    }

    /// The trace that the headers of a call name. One that cannot be read counts as none.
    pub fn of_headers(headers: &[(String, Bytes)]) -> Option<Self> {
        let find = |wanted: &str| {
            let header = headers.iter().find(|(name, _)| name.eq_ignore_ascii_case(wanted));
            header.and_then(|(_, value)| core::str::from_utf8(value).ok())
        };
        let trace = Self::parse(find(PARENT)?).ok()?;
        Some(Self { state: find(STATE).unwrap_or_default().to_owned(), ..trace })
    }

    /// Sets the headers of a call, in place of those of another trace.
    pub fn set_headers(&self, headers: &mut Vec<(String, Vec<u8>)>) {
        let is_trace = |name: &str| [PARENT, STATE].iter().any(|n| name.eq_ignore_ascii_case(n));
        headers.retain(|(name, _)| !is_trace(name));
        headers.push((PARENT.to_owned(), self.parent().into_bytes()));
        if !self.state.is_empty() {
            headers.push((STATE.to_owned(), self.state.clone().into_bytes()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

    #[test]
    fn a_trace_is_written_as_it_was_read() {
        let trace = TraceContext::parse(TEXT).unwrap();
        assert_eq!((trace.span_id, trace.flags), (0xb7ad_6b71_6920_3331, 1));
        assert_eq!(trace.parent(), TEXT);
        let trace = TraceContext { state: "vendor=1".to_owned(), ..trace };
        let mut headers = vec![("TraceParent".to_owned(), b"old".to_vec())];
        trace.set_headers(&mut headers);
        assert_eq!(headers.len(), 2);
        let received: Vec<_> =
            headers.into_iter().map(|(name, v)| (name.to_uppercase(), Bytes::from(v))).collect();
        assert_eq!(TraceContext::of_headers(&received), Some(trace));
        assert_eq!(TraceContext::of_headers(&[]), None);
    }

    #[test]
    fn what_is_no_trace_is_refused() {
        let later = TEXT.replacen("00", "01", 1) + "-more";
        assert!(TraceContext::parse(&later).is_ok());
        let zeros = TEXT.replace("b7ad6b7169203331", "0000000000000000");
        let bad =
            ["", "00", &TEXT[1..], &TEXT.to_uppercase(), &zeros, &format!("{TEXT}-more"), "é-é"];
        for text in bad.into_iter().chain([&*TEXT.replacen("00", "ff", 1)]) {
            assert_eq!(TraceContext::parse(text), Err(BadTraceParent), "{text}");
        }
    }
}
