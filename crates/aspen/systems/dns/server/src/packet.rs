//! DNS packets: which queries get an answer, and how records are written.
//!
//! Invariants: a packet that is no query gets no answer, so two servers never talk to each other; an answer is
//! no larger than its client allows.

use aspen_dns::{Authority, Domain, Found, RecordData, RecordType, Srv, Wanted};
use hickory_proto::op::{Edns, Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::rdata::{A, AAAA, CNAME, MX, NS, NULL, PTR, SOA, SRV, TXT};
use hickory_proto::rr::{DNSClass, Name, RData, Record, RecordType as WireType};

use crate::limits::{MAX_DNS_UDP_ANSWER_BYTES, MAX_DNS_UDP_BYTES};

/// Bytes of the head of a packet.
const HEAD_BYTES: usize = 12;
/// Bytes of a text within a TXT record.
const TEXT_BYTES: usize = 255;

/// A question and what its client understands.
#[derive(Clone, Debug)]
pub(crate) struct Question {
    pub(crate) id: u16,
    pub(crate) query: Query,
    pub(crate) edns: Option<Edns>,
    pub(crate) wants_recursion: bool,
    pub(crate) checking_disabled: bool,
}

/// What an answer says.
#[derive(Default)]
pub(crate) struct Reply {
    pub(crate) code: Code,
    pub(crate) is_authoritative: bool,
    /// Whether the server asks others about names that it does not have.
    pub(crate) can_recurse: bool,
    pub(crate) answers: Vec<Record>,
    /// The zone that has no such record.
    pub(crate) authority: Option<Record>,
    /// Addresses of hosts in the answers. They are left out if they do not fit.
    pub(crate) additional: Vec<Record>,
}

impl Reply {
    /// An answer without records.
    pub(crate) fn only(code: Code) -> Self {
        Self { code, ..Self::default() }
    }
}

/// How a query went.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Code {
    #[default]
    Done,
    Malformed,
    Failed,
    NoName,
    Unknown,
    Refused,
    BadVersion,
}

impl Code {
    fn of_wire(self) -> ResponseCode {
        match self {
            Self::Done => ResponseCode::NoError,
            Self::Malformed => ResponseCode::FormErr,
            Self::Failed => ResponseCode::ServFail,
            Self::NoName => ResponseCode::NXDomain,
            Self::Unknown => ResponseCode::NotImp,
            Self::Refused => ResponseCode::Refused,
            Self::BadVersion => ResponseCode::BADVERS,
        }
    }
}

/// The answer to a packet whose question cannot be read: a head alone.
fn head_only(packet: &[u8], code: Code) -> Option<Vec<u8>> {
    let mut head = packet.get(..3)?.to_vec();
    // The id, the kind of query and whether recursion is wanted stay.
    head[2] = head[2] & 0b0111_1001 | 0b1000_0000;
    head.push(code.of_wire().low());
    head.resize(HEAD_BYTES, 0);
    Some(head)
}

impl Question {
    /// Reads a query. An error has the answer, or nothing if the packet deserves none.
    pub(crate) fn read(packet: &[u8]) -> Result<Self, Option<Vec<u8>>> {
        let head = packet.get(..HEAD_BYTES).ok_or(None)?;
        let count = |at: usize| u16::from_be_bytes([head[at], head[at + 1]]);
        if head[2] & 0x80 != 0 {
            return Err(None);
        }
        if head[2] >> 3 != 0 {
            return Err(head_only(packet, Code::Unknown));
        }
        // Only options and a signature may follow the question.
        let is_query = count(4) == 1 && count(6) == 0 && count(8) == 0 && count(10) <= 2;
        let message = is_query.then(|| Message::from_vec(packet).ok()).flatten();
        let Some(mut message) = message else { return Err(head_only(packet, Code::Malformed)) };
        let Some(query) = message.queries.pop() else {
            return Err(head_only(packet, Code::Malformed));
        };
        Ok(Self {
            id: message.metadata.id,
            query,
            edns: message.edns,
            wants_recursion: message.metadata.recursion_desired,
            checking_disabled: message.metadata.checking_disabled,
        })
    }

    /// The name, if the cluster can have such names.
    pub(crate) fn name(&self) -> Option<Domain> {
        domain(self.query.name())
    }

    /// The records that are wanted. An error is the answer to a question that has none.
    pub(crate) fn wanted(&self) -> Result<Wanted, Code> {
        if self.edns.as_ref().is_some_and(|edns| edns.version() > 0) {
            return Err(Code::BadVersion);
        }
        if !matches!(self.query.query_class(), DNSClass::IN | DNSClass::ANY) {
            return Err(Code::Refused);
        }
        Ok(match self.query.query_type() {
            WireType::A => Wanted::Type(RecordType::A),
            WireType::AAAA => Wanted::Type(RecordType::Aaaa),
            WireType::CNAME => Wanted::Type(RecordType::Cname),
            WireType::MX => Wanted::Type(RecordType::Mx),
            WireType::TXT => Wanted::Type(RecordType::Txt),
            WireType::SRV => Wanted::Type(RecordType::Srv),
            WireType::NS => Wanted::Type(RecordType::Ns),
            WireType::SOA => Wanted::Type(RecordType::Soa),
            WireType::PTR => Wanted::Type(RecordType::Ptr),
            WireType::CAA => Wanted::Type(RecordType::Caa),
            WireType::ANY => Wanted::Any,
            // Transfers of zones.
            WireType::AXFR | WireType::IXFR => return Err(Code::Refused),
            _ => Wanted::Other,
        })
    }

    /// The largest answer over UDP.
    pub(crate) fn max_udp_bytes(&self) -> usize {
        let asked = self.edns.as_ref().map_or(512, Edns::max_payload);
        asked.clamp(512, MAX_DNS_UDP_ANSWER_BYTES).into()
    }

    /// Writes the answer. If it has more bytes than allowed, it has the records that fit, and tells the client
    /// to ask over TCP for all.
    pub(crate) fn write(&self, reply: Reply, max_bytes: usize) -> Option<Vec<u8>> {
        let mut message = Message::new(self.id, MessageType::Response, OpCode::Query);
        message.metadata.response_code = reply.code.of_wire();
        message.metadata.authoritative = reply.is_authoritative;
        message.metadata.recursion_desired = self.wants_recursion;
        message.metadata.recursion_available = reply.can_recurse;
        message.metadata.checking_disabled = self.checking_disabled;
        message.add_query(self.query.clone());
        message.answers = reply.answers;
        message.authorities = reply.authority.into_iter().collect();
        message.additionals = reply.additional;
        message.edns = self.edns.as_ref().map(|asked| {
            let mut edns = Edns::new();
            edns.set_max_payload(MAX_DNS_UDP_BYTES).set_dnssec_ok(asked.flags().dnssec_ok);
            edns
        });
        let fits = |message: &Message| {
            let packet = message.to_vec().ok();
            packet.filter(|packet| packet.len() <= max_bytes)
        };
        if let Some(packet) = fits(&message) {
            return Some(packet);
        }
        message.additionals.clear();
        if let Some(packet) = fits(&message) {
            return Some(packet);
        }
        message.authorities.clear();
        message.metadata.truncation = true;
        let all = std::mem::take(&mut message.answers);
        let mut with_first = |count: usize| {
            message.answers = all.iter().take(count).cloned().collect();
            fits(&message)
        };
        let counts: Vec<_> = (1..=all.len()).collect();
        let count = counts.partition_point(|count| with_first(*count).is_some());
        with_first(count)
    }
}

/// A name of the wire as the cluster has it.
fn domain(name: &Name) -> Option<Domain> {
    let mut text = String::with_capacity(name.len());
    for label in name.iter() {
        if label.contains(&b'.') {
            return None;
        }
        if !text.is_empty() {
            text.push('.');
        }
        text.push_str(str::from_utf8(label).ok()?);
    }
    text.parse().ok()
}

fn wire_name(text: &str) -> Option<Name> {
    let labels = text.split('.').filter(|label| !label.is_empty());
    Name::from_labels(labels.map(str::as_bytes)).ok()
}

/// The data of a zone, for answers that say that there is no such record.
pub(crate) fn soa(authority: &Authority) -> Option<Record> {
    let Authority { zone, soa, serial } = authority;
    let mname = wire_name(&soa.mname)?;
    let rname = wire_name(&soa.rname)?;
    let time = |seconds: u32| i32::try_from(seconds).unwrap_or(i32::MAX);
    let refresh = time(soa.refresh);
    let retry = time(soa.retry);
    let expire = time(soa.expire);
    let data = SOA::new(mname, rname, *serial, refresh, retry, expire, soa.minimum);
    Some(Record::from_rdata(wire_name(zone)?, soa.minimum, RData::SOA(data)))
}

/// Writes a long text in pieces.
fn txt(text: &str) -> Option<RData> {
    let pieces: Vec<_> =
        if text.is_empty() { vec![&b""[..]] } else { text.as_bytes().chunks(TEXT_BYTES).collect() };
    TXT::try_new(pieces.into_iter()).ok().map(RData::TXT)
}

fn srv(srv: &Srv) -> Option<RData> {
    let target = wire_name(&srv.target)?;
    Some(RData::SRV(SRV::new(srv.priority, srv.weight, srv.port, target)))
}

fn values(data: &RecordData) -> Vec<Option<RData>> {
    match data {
        RecordData::A(all) => all.iter().map(|ip| Some(RData::A(A(*ip)))).collect(),
        RecordData::Aaaa(all) => all.iter().map(|ip| Some(RData::AAAA(AAAA(*ip)))).collect(),
        RecordData::Cname(target) => {
            vec![wire_name(target).map(|name| RData::CNAME(CNAME(name)))]
        }
        RecordData::Ptr(target) => vec![wire_name(target).map(|name| RData::PTR(PTR(name)))],
        RecordData::Ns(all) => {
            all.iter().map(|host| Some(RData::NS(NS(wire_name(host)?)))).collect()
        }
        RecordData::Txt(all) => all.iter().map(|text| txt(text)).collect(),
        RecordData::Srv(all) => all.iter().map(srv).collect(),
        RecordData::Mx(all) => all
            .iter()
            .map(|mx| Some(RData::MX(MX::new(mx.priority, wire_name(&mx.exchange)?))))
            .collect(),
        RecordData::Caa(all) => all
            .iter()
            .map(|caa| {
                let head = [caa.flags, u8::try_from(caa.tag.len()).ok()?];
                let bytes = [&head[..], caa.tag.as_bytes(), caa.value.as_bytes()].concat();
                Some(RData::Unknown { code: WireType::CAA, rdata: NULL::with(bytes) })
            })
            .collect(),
        // The serial number is known to the zone alone.
        RecordData::Soa(_) => Vec::new(),
    }
}

/// The records of a name. `asked` is the name as the client wrote it.
pub(crate) fn records(found: &Found, asked: Option<&Name>) -> Vec<Record> {
    let Some(name) = asked.cloned().or_else(|| wire_name(found.name.as_str())) else {
        return Vec::new();
    };
    let values = values(&found.set.data).into_iter().flatten();
    values.map(|value| Record::from_rdata(name.clone(), found.ttl_seconds, value)).collect()
}

/// Reads a query and writes an empty answer, for fuzzing: no input may panic.
pub fn decode_anything(packet: &[u8]) {
    let Ok(question) = Question::read(packet) else { return };
    let _ = (question.name(), question.wanted());
    let _ = question.write(Reply::default(), question.max_udp_bytes());
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn damaged_packets_cause_no_panic() {
        let mut message = Message::query();
        message.add_query(Query::query(wire_name("api.example.com").unwrap(), WireType::A));
        message.edns = Some(Edns::new());
        let packet = message.to_vec().unwrap();
        let mut questions = 0;
        for at in 0..packet.len() {
            for byte in 0..=u8::MAX {
                let mut damaged = packet.clone();
                damaged[at] = byte;
                if let Ok(question) = Question::read(&damaged) {
                    let _ = (question.name(), question.wanted());
                    let answer =
                        question.write(Reply::only(Code::Refused), question.max_udp_bytes());
                    assert!(answer.unwrap().len() <= 512);
                    questions += 1;
                }
            }
            assert!(Question::read(&packet[..at]).is_err());
        }
        assert!(questions > 1_000);
    }
}
