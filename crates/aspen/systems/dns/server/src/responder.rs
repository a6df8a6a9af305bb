//! Answers DNS queries from the cluster's records, the service registry, or an upstream resolver.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use aspen_dns::limits::MAX_DNS_ALIASES;
use aspen_dns::{
    Answer, Domain, End, Found, RecordData, RecordSet, RecordType, SERVICES_DOMAIN, Wanted,
};
use hickory_proto::rr::Record;
use tokio::time::timeout;

use crate::cluster_names::{ClusterNames, address};
use crate::counts::{Counts, count};
use crate::forward::{Forwarder, Transport, is_private};
use crate::limits::SERVICE_TTL_SECONDS;
use crate::mirror::Mirror;
use crate::packet::{Code, Question, Reply, records, soa};

/// Time for the registry to answer.
const LOOKUP: Duration = Duration::from_secs(2);
/// Maximum number of hosts in answers whose addresses are sent too.
const MAX_HOSTS: usize = 8;

/// Chooses the source that answers a query.
pub(crate) struct Responder {
    pub(crate) mirror: Mirror,
    pub(crate) cluster: ClusterNames,
    pub(crate) forwarder: Option<Forwarder>,
    pub(crate) counts: Arc<Counts>,
}

/// What can be said about a query without waiting.
pub(crate) enum Immediate {
    /// The answer; none if the packet deserves none.
    Answer(Option<Vec<u8>>),
    /// The answer takes time.
    Later(Question),
}

/// Bytes that every client takes over UDP.
const MIN_UDP_BYTES: usize = 512;

/// The longest answer. One to a public address stays short over UDP: the address may be forged, to flood its
/// owner.
fn max_bytes(question: &Question, client: IpAddr, transport: Transport) -> usize {
    match transport {
        Transport::Udp if !is_private(client) => question.max_udp_bytes().min(MIN_UDP_BYTES),
        Transport::Udp => question.max_udp_bytes(),
        Transport::Tcp => u16::MAX.into(),
    }
}

impl Responder {
    /// Answers if the records in memory suffice.
    pub(crate) fn answer_at_once(
        &self,
        packet: &[u8],
        client: IpAddr,
        transport: Transport,
    ) -> Immediate {
        count(match transport {
            Transport::Udp => &self.counts.udp,
            Transport::Tcp => &self.counts.tcp,
        });
        let question = match Question::read(packet) {
            Ok(question) => question,
            Err(answer) => return Immediate::Answer(answer),
        };
        let only = |code| {
            Immediate::Answer(
                question.write(Reply::only(code), max_bytes(&question, client, transport)),
            )
        };
        let wanted = match question.wanted() {
            Ok(wanted) => wanted,
            Err(code) => return only(code),
        };
        let Some(name) = question.name() else { return Immediate::Later(question) };
        if name.is_within(SERVICES_DOMAIN) {
            return Immediate::Later(question);
        }
        match self.mirror.look_up(&name, wanted) {
            None => only(Code::Failed),
            Some(Answer { end: End::Foreign(_), records }) => {
                if records.is_empty() && self.forwarder.is_none() {
                    only(Code::Refused)
                } else {
                    Immediate::Later(question)
                }
            }
            Some(answer) => {
                let reply = self.reply(&question, answer);
                Immediate::Answer(question.write(reply, max_bytes(&question, client, transport)))
            }
        }
    }

    /// Answers a query that takes time.
    pub(crate) async fn answer(
        &self,
        question: Question,
        client: SocketAddr,
        transport: Transport,
    ) -> Option<Vec<u8>> {
        let max_bytes = max_bytes(&question, client.ip(), transport);
        let may_ask =
            |forwarder: &&Forwarder| question.wants_recursion && forwarder.serves(client.ip());
        let forwarder = self.forwarder.as_ref().filter(may_ask);
        let reply = match (self.find(&question).await, forwarder) {
            (Err(code), _) => Reply::only(code),
            (Ok(None), None) => Reply::only(Code::Refused),
            (Ok(None), Some(forwarder)) => {
                count(&self.counts.forwarded);
                match forwarder.relay(&question, transport).await {
                    Some(packet) if packet.len() <= max_bytes => return Some(packet),
                    _ => Reply::only(Code::Failed),
                }
            }
            (Ok(Some(found)), forwarder) => {
                let outside = match &found.end {
                    End::Foreign(name) => Some(name.clone()),
                    _ => None,
                };
                let mut reply = self.reply(&question, found);
                if let (Some(forwarder), Some(name)) = (forwarder, outside) {
                    count(&self.counts.forwarded);
                    let more = forwarder.records(&question, &name).await;
                    reply.answers.extend(more.unwrap_or_default());
                }
                reply
            }
        };
        question.write(reply, max_bytes)
    }

    /// What the cluster knows about a question; nothing if the name belongs to others.
    async fn find(&self, question: &Question) -> Result<Option<Answer>, Code> {
        let wanted = question.wanted()?;
        let Some(name) = question.name() else { return Ok(None) };
        let found = timeout(LOOKUP, self.look_up(&name, wanted)).await;
        let found = found.ok().flatten().ok_or(Code::Failed)?;
        let is_foreign = found.records.is_empty() && matches!(found.end, End::Foreign(_));
        Ok((!is_foreign).then_some(found))
    }

    /// Resolves a name, also if its aliases lead from records to services or back.
    async fn look_up(&self, name: &Domain, wanted: Wanted) -> Option<Answer> {
        let mut answer = Answer { records: Vec::new(), end: End::Foreign(name.clone()) };
        for _ in 0..=MAX_DNS_ALIASES {
            let End::Foreign(next) = &answer.end else { break };
            let more = if next.is_within(SERVICES_DOMAIN) {
                match self.cluster.look_up(next, wanted).await {
                    Ok(more) => more,
                    Err(error) => {
                        tracing::debug!(%error, "cannot look up a name of the cluster");
                        return None;
                    }
                }
            } else {
                self.mirror.look_up(next, wanted)?
            };
            let is_over = more.records.is_empty();
            answer.records.extend(more.records);
            answer.end = more.end;
            if is_over {
                break;
            }
        }
        Some(answer)
    }

    fn reply(&self, question: &Question, answer: Answer) -> Reply {
        let mut reply = Reply {
            is_authoritative: true,
            can_recurse: self.forwarder.is_some(),
            additional: self.hosts(&answer),
            ..Reply::default()
        };
        for (at, found) in answer.records.iter().enumerate() {
            let asked = (at == 0).then(|| question.query.name());
            reply.answers.extend(records(found, asked));
        }
        match &answer.end {
            End::Found | End::Foreign(_) => {}
            End::Zone(authority) => reply.answers.extend(soa(authority)),
            End::NoData(authority) => reply.authority = soa(authority),
            End::NoName(authority) => {
                (reply.code, reply.authority) = (Code::NoName, soa(authority));
            }
            End::TooLong => reply.code = Code::Failed,
        }
        reply
    }

    /// The addresses of the hosts that an answer names.
    fn hosts(&self, answer: &Answer) -> Vec<Record> {
        let hosts: Vec<_> = match answer.records.last().map(|found| &found.set.data) {
            Some(RecordData::Srv(all)) => all.iter().map(|srv| &srv.target).collect(),
            Some(RecordData::Mx(all)) => all.iter().map(|mx| &mx.exchange).collect(),
            Some(RecordData::Ns(all)) => all.iter().collect(),
            _ => return Vec::new(),
        };
        let names = hosts.into_iter().take(MAX_HOSTS).filter_map(|host| host.parse().ok());
        let found = names.flat_map(|name: Domain| match address(&name) {
            Some(ip) => vec![of_address(name, ip)],
            None => [RecordType::A, RecordType::Aaaa]
                .into_iter()
                .filter_map(|one| self.mirror.look_up(&name, Wanted::Type(one)))
                .filter(|answer| answer.end == End::Found && answer.records.len() == 1)
                .flat_map(|answer| answer.records)
                .collect(),
        });
        found.flat_map(|found| records(&found, None)).collect()
    }
}

fn of_address(name: Domain, ip: IpAddr) -> Found {
    let data = match ip {
        IpAddr::V4(ip) => RecordData::A(vec![ip]),
        IpAddr::V6(ip) => RecordData::Aaaa(vec![ip]),
    };
    let set = Arc::new(RecordSet { ttl_seconds: None, data });
    Found { name, ttl_seconds: SERVICE_TTL_SECONDS, set }
}
