//! Streams etcd range responses that are too large for memory.
//!
//! gRPC sends the length of a message before its bytes. So the server reads the range twice at one revision: it
//! measures the answer, and then sends it page by page. The keys come after the other fields.
//!
//! Invariants: an answer holds a few pages in memory, whatever its size; an answer that fails half-way is an
//! incomplete message, which no client takes for a shorter list.

use aspen_api::{KeyRange, Revision};
use bytes::Bytes;
use hyper::Response;
use prost::Message;
use tokio::time::timeout;

use super::pages::Pages;
use super::range::Found;
use crate::answer::{Body, ResponseSender, stream};
use crate::limits::{ETCD_LONG_ANSWER_TIMEOUT, MAX_ETCD_LONG_ANSWER_BYTES};
use crate::proto::{KeyValue, RangeRequest, RangeResponse};
use crate::routes::End;
use crate::session::Session;
use crate::span::Span;
use crate::status::{Code, Status};
use crate::wire::{Format, frame_head};

/// An answer that was measured.
struct Measured {
    request: RangeRequest,
    ranges: Vec<KeyRange>,
    revision: Revision,
    /// The answer without its keys.
    rest: RangeResponse,
    /// Bytes of the keys in protobuf.
    bytes: usize,
}

/// A part of an answer. Protobuf joins messages that follow each other.
fn part(kvs: Vec<KeyValue>) -> RangeResponse {
    RangeResponse { kvs, ..RangeResponse::default() }
}

fn internal(text: impl ToString) -> Status {
    Status::new(Code::Internal, text.to_string())
}

/// Answers a read in key order. `past` is the revision to read and the one for the header.
pub(super) async fn answer(
    session: Session,
    format: Format,
    request: RangeRequest,
    past: Option<(Revision, Revision)>,
) -> Result<Response<Body>, Status> {
    let permit =
        timeout(ETCD_LONG_ANSWER_TIMEOUT, session.node.long_answers.clone().acquire_owned());
    let permit = permit.await.ok().and_then(Result::ok).ok_or(Status::TOO_MANY_REQUESTS)?;
    let measured = Measured::read(&session, request, past).await?;
    Ok(stream(format, |answers| async move {
        let sent = tokio::select! {
            sent = measured.send(&session, format, &answers) => sent,
            status = session.node.stopping() => Err(End::Failed(status)),
        };
        drop(permit);
        if let Err(End::Failed(status)) = sent {
            answers.fail(status).await;
        }
    }))
}

impl Measured {
    async fn read(
        session: &Session,
        request: RangeRequest,
        past: Option<(Revision, Revision)>,
    ) -> Result<Self, Status> {
        let Span::Ranges(ranges) = Span::new(&request.key, &request.range_end)? else {
            return Err(Status::ANSWER_TOO_LARGE);
        };
        let (at, newest) = past.unzip();
        let mut pages = Pages::new(session, &request, ranges.clone(), at);
        let mut bytes = 0;
        while let Some(kvs) = pages.next().await? {
            bytes += part(kvs).encoded_len();
            if bytes > MAX_ETCD_LONG_ANSWER_BYTES {
                return Err(Status::ANSWER_TOO_LARGE);
            }
        }
        let Found { response, revision } = pages.finish().await?;
        let rest =
            RangeResponse { header: session.header(newest.unwrap_or(revision)).await, ..response };
        Ok(Self { request, ranges, revision, rest, bytes })
    }

    /// The bytes before the first key.
    fn start(&self, format: Format) -> Result<Vec<u8>, Status> {
        Ok(match format {
            Format::Grpc => {
                [frame_head(self.rest.encoded_len() + self.bytes)?, self.rest.encode_to_vec()]
                    .concat()
            }
            Format::Json => {
                let rest = serde_json::to_vec(&self.rest).map_err(internal)?;
                [rest.strip_suffix(b"}").unwrap_or(&rest), b",\"kvs\":["].concat()
            }
        })
    }

    async fn send(
        &self,
        session: &Session,
        format: Format,
        answers: &ResponseSender,
    ) -> Result<(), End> {
        let send = async |bytes: Vec<u8>| {
            let sent =
                timeout(ETCD_LONG_ANSWER_TIMEOUT, answers.send_part(Bytes::from(bytes))).await;
            Ok::<_, End>(sent.map_err(|_| Status::TIMED_OUT)??)
        };
        send(self.start(format)?).await?;
        let mut pages =
            Pages::new(session, &self.request, self.ranges.clone(), Some(self.revision));
        let mut bytes = 0;
        while let Some(kvs) = pages.next().await? {
            let part = part(kvs);
            let is_first = bytes == 0;
            bytes += part.encoded_len();
            if bytes > self.bytes {
                break;
            }
            if !part.kvs.is_empty() {
                send(encode(format, part, is_first)?).await?;
            }
        }
        if bytes != self.bytes {
            return Err(internal("two reads of one revision differ").into());
        }
        match format {
            Format::Grpc => Ok(()),
            Format::Json => send(b"]}".to_vec()).await,
        }
    }
}

/// The bytes of some keys within the answer.
fn encode(format: Format, part: RangeResponse, is_first: bool) -> Result<Vec<u8>, Status> {
    if format == Format::Grpc {
        return Ok(part.encode_to_vec());
    }
    let mut out = Vec::new();
    for kv in &part.kvs {
        if !is_first || !out.is_empty() {
            out.push(b',');
        }
        serde_json::to_writer(&mut out, kv).map_err(internal)?;
    }
    Ok(out)
}
