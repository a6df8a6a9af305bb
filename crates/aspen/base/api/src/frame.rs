//! The frames that carry requests and responses.
//!
//! ```text
//! request   version u8 = 1 · request id (0, or 1 and client [16] · counter LEB128 · since LEB128;
//!             2 in place of 1 and 3 in place of 0 if a member passes the request on; 4 more if a
//!             team follows) · team
//!           · token (0, or 1 and a byte string) · number u16 little-endian · body to the end
//! response  version u8 = 1 · applied revision LEB128 · 0 and the reply, or 1 and the error
//! ```
//!
//! A response has no number: the caller knows the type of the reply to its request. Bodies are
//! described in [`crate::codec`].

use core::fmt;

use bytes::Bytes;

use crate::codec::{Bounded, DecodeError, Input, Wire, put_varint};
use crate::limits::MAX_TOKEN_BYTES;
use crate::team::TeamName;
use crate::{ApiError, ErrorCode, Number, Request, Revision};

/// The version of both frames.
pub const FRAME_VERSION: u8 = 1;

const STATUS_OK: u8 = 0;
const STATUS_ERROR: u8 = 1;

/// A client's random name for itself, drawn when it starts. In the cluster it stands for the client only
/// together with the identity of its session: the node that it asks makes one name of both.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClientId(pub [u8; 16]);

impl fmt::Debug for ClientId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ClientId({:032x})", u128::from_be_bytes(self.0))
    }
}

/// Names one logical write, so that repeating it is answered instead of applied again.
///
/// A client counts from 1 and keeps the span between its oldest unanswered and its newest counter
/// below 128; what falls out of that window is refused as `SESSION_EXPIRED`. So is an id that is
/// older than answers which the store has forgotten, since it cannot tell whether this one was among
/// them. Counter 0 asks for no de-duplication, as reads do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId {
    /// The client.
    pub client: ClientId,
    /// The write's number within it.
    pub counter: u64,
    /// The newest revision that the client had seen when it chose the id, 0 if none: the revision
    /// that carries the request out is later.
    pub since: Revision,
}

impl RequestId {
    /// No id: the request may be applied as often as it arrives.
    pub const NONE: Self = Self { client: ClientId([0; 16]), counter: 0, since: Revision(0) };

    /// This id, unless it asks for no de-duplication.
    pub fn some(self) -> Option<Self> {
        (self.counter > 0).then_some(self)
    }
}

impl Wire for RequestId {
    fn put(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.client.0);
        put_varint(self.counter, out);
        put_varint(self.since.0, out);
    }

    fn take(input: &mut Input) -> Result<Self, DecodeError> {
        let client = ClientId(input.array()?);
        Ok(Self { client, counter: input.varint()?, since: Revision(input.varint()?) })
    }

    fn size_hint(&self) -> usize {
        24
    }
}

/// A request as it travels: its number, its encoded body and who asks. Its debug text leaves the
/// token out, since a bearer's token works for anyone who has its text.
#[derive(Clone, PartialEq, Eq)]
pub struct RequestFrame {
    /// The id of the write.
    pub request_id: RequestId,
    /// Whether a service of a member asks. The id is the one under which the cluster knows the write, and no
    /// longer the client's.
    pub is_passed_on: bool,
    /// The team for which that service writes.
    pub team: Option<TeamName>,
    /// A capability token, at most 8 KiB.
    pub token: Option<Bytes>,
    /// Which request it is.
    pub number: Number,
    /// The request's encoding.
    pub body: Bytes,
}

impl fmt::Debug for RequestFrame {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RequestFrame")
            .field("number", &self.number)
            .field("request_id", &self.request_id)
            .field("token", &self.token.as_ref().map(|_| "redacted"))
            .finish_non_exhaustive()
    }
}

/// How a frame says whose request id follows.
const NO_ID: u8 = 0;
const CLIENTS_ID: u8 = 1;
const PASSED_ON_ID: u8 = 2;
const PASSED_ON_WITHOUT_ID: u8 = 3;
/// Added to these if a team follows the id.
const HAS_TEAM: u8 = 4;

fn put_head(
    (request_id, is_passed_on, team): (RequestId, bool, Option<&TeamName>),
    token: Option<&Bytes>,
    number: Number,
    out: &mut Vec<u8>,
) {
    out.push(FRAME_VERSION);
    let has_team = team.map_or(0, |_| HAS_TEAM);
    match request_id.some() {
        None => out.push(has_team | if is_passed_on { PASSED_ON_WITHOUT_ID } else { NO_ID }),
        Some(id) => {
            out.push(has_team | if is_passed_on { PASSED_ON_ID } else { CLIENTS_ID });
            id.put(out);
        }
    }
    team.iter().for_each(|team| team.put(out));
    out.push(token.is_some().into());
    if let Some(token) = token {
        token.put_bounded(out);
    }
    out.extend_from_slice(&number.to_wire().to_le_bytes());
}

fn head_hint(token: Option<&Bytes>) -> usize {
    44 + token.map_or(0, Bytes::len)
}

impl RequestFrame {
    /// The frame of a request.
    pub fn of<R: Request>(request: &R, request_id: RequestId, token: Option<&Bytes>) -> Bytes {
        Self::with_id(request, (request_id, false, None), token)
    }

    /// The frame of a request that a member passes on to the leader, for the [current](crate::team::current)
    /// team.
    pub fn passed_on<R: Request>(request: &R, request_id: RequestId) -> Bytes {
        Self::with_id(request, (request_id, true, crate::team::current().as_ref()), None)
    }

    fn with_id<R: Request>(
        request: &R,
        id: (RequestId, bool, Option<&TeamName>),
        token: Option<&Bytes>,
    ) -> Bytes {
        let mut out = Vec::with_capacity(head_hint(token) + request.size_hint());
        put_head(id, token, R::NUMBER, &mut out);
        request.put(&mut out);
        out.into()
    }

    /// The frame.
    pub fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(head_hint(self.token.as_ref()) + self.body.len());
        let id = (self.request_id, self.is_passed_on, self.team.as_ref());
        put_head(id, self.token.as_ref(), self.number, &mut out);
        out.extend_from_slice(&self.body);
        out.into()
    }

    /// Reads a frame; its body shares `bytes`.
    pub fn decode(bytes: Bytes) -> Result<Self, DecodeError> {
        let mut input = Input::new(bytes);
        take_version(&mut input)?;
        let flags = input.u8()?;
        let whose = flags & !HAS_TEAM;
        let has_team = flags & HAS_TEAM != 0;
        let request_id = match whose {
            NO_ID | PASSED_ON_WITHOUT_ID => RequestId::NONE,
            CLIENTS_ID | PASSED_ON_ID => {
                let id = RequestId::take(&mut input)?;
                id.some().ok_or(DecodeError::BadValue("request id"))?
            }
            _ => return Err(DecodeError::BadValue("request id")),
        };
        let is_passed_on = [PASSED_ON_ID, PASSED_ON_WITHOUT_ID].contains(&whose);
        if has_team && !is_passed_on {
            return Err(DecodeError::BadValue("team"));
        }
        let team = has_team.then(|| TeamName::take(&mut input)).transpose()?;
        let token = Option::<Bytes>::take_bounded(&mut input, "token", MAX_TOKEN_BYTES)?;
        let number = Number::from_wire(u16::from_le_bytes(input.array()?));
        Ok(Self { request_id, is_passed_on, team, token, number, body: input.rest() })
    }
}

/// An answer and how far the node that gives it has applied the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response<T> {
    /// The newest revision that the node has applied: a later read elsewhere that is at least as new
    /// sees what this answer tells.
    pub applied: Revision,
    /// The reply, or why there is none.
    pub result: Result<T, ApiError>,
}

impl<T: Wire> Response<T> {
    /// The frame.
    pub fn encode(&self) -> Bytes {
        let hint = match &self.result {
            Ok(reply) => reply.size_hint(),
            Err(error) => error.size_hint(),
        };
        let mut out = Vec::with_capacity(12 + hint);
        out.push(FRAME_VERSION);
        put_varint(self.applied.0, &mut out);
        match &self.result {
            Ok(reply) => {
                out.push(STATUS_OK);
                reply.put(&mut out);
            }
            Err(error) => {
                out.push(STATUS_ERROR);
                error.put(&mut out);
            }
        }
        out.into()
    }

    /// Reads a frame; values of the reply share `bytes`.
    pub fn decode(bytes: Bytes) -> Result<Self, DecodeError> {
        let mut input = Input::new(bytes);
        take_version(&mut input)?;
        let applied = Revision::take(&mut input)?;
        let result = match input.u8()? {
            STATUS_OK => Ok(T::take(&mut input)?),
            STATUS_ERROR => Err(ApiError::take(&mut input)?),
            other => {
                return Err(DecodeError::UnknownTag { what: "response", value: other.into() });
            }
        };
        // A newer node may have written more fields, which stand at the end.
        Ok(Self { applied, result })
    }
}

/// A reply that is not decoded yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EncodedReply(pub Bytes);

impl EncodedReply {
    /// Reads the reply. A newer node may have written more fields, which are ignored.
    pub fn decode<T: Wire>(self) -> Result<T, ApiError> {
        T::from_newer(self.0).map_err(|error| unreadable_answer(&error))
    }
}

impl Wire for EncodedReply {
    fn put(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.0);
    }

    fn take(input: &mut Input) -> Result<Self, DecodeError> {
        Ok(Self(input.rest()))
    }

    fn size_hint(&self) -> usize {
        self.0.len()
    }
}

/// The error of a request whose answer cannot be read: `INTERNAL_ERROR`, since the request may have
/// been carried out.
pub fn unreadable_answer(error: &DecodeError) -> ApiError {
    ApiError::new(ErrorCode::InternalError, format!("the answer cannot be read: {error}"))
}

fn take_version(input: &mut Input) -> Result<(), DecodeError> {
    match input.u8()? {
        FRAME_VERSION => Ok(()),
        other => Err(DecodeError::UnknownVersion(other)),
    }
}
