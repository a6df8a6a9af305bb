//! The values of DNS records, and their JSON form.
//!
//! A, AAAA: `{"addresses": [..]}`; TXT: `{"strings": [..]}`; NS: `{"nameservers": [..]}`; CNAME, PTR:
//! `{"target": ".."}`. MX, SRV, CAA and SOA have the fields of [`Mx`], [`Srv`], [`Caa`] and [`Soa`]; several
//! MX, SRV or CAA values are a list under `records`. The field `type` is optional.

use core::fmt;
use core::str::FromStr;
use std::net::{Ipv4Addr, Ipv6Addr};

use aspen_api::numbers;
use aspen_table::KeyPart;
use serde_json::{Value, json};

use crate::Domain;
use crate::fields::{Fields, InvalidData};
use crate::limits::MAX_DNS_TEXT_BYTES;

numbers! {
    /// The type of a record.
    pub enum RecordType {
        /// IPv4 addresses.
        A = 1 as "A",
        /// IPv6 addresses.
        Aaaa = 2 as "AAAA",
        /// The name is an alias of another one.
        Cname = 3 as "CNAME",
        /// Hosts that receive mail.
        Mx = 4 as "MX",
        /// Texts.
        Txt = 5 as "TXT",
        /// Hosts and ports of a service.
        Srv = 6 as "SRV",
        /// Name servers.
        Ns = 7 as "NS",
        /// The data of a zone.
        Soa = 8 as "SOA",
        /// The name of an address.
        Ptr = 9 as "PTR",
        /// Who may issue certificates.
        Caa = 10 as "CAA",
    }
}

impl KeyPart for RecordType {}

impl fmt::Display for RecordType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for RecordType {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Self::ALL.iter().copied().find(|known| known.name() == text).ok_or("unknown record type")
    }
}

/// The values of one record type of a name. Hosts are domain names in lower case. In MX and SRV, `.` is no
/// host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RecordData {
    /// IPv4 addresses.
    A(Vec<Ipv4Addr>),
    /// IPv6 addresses.
    Aaaa(Vec<Ipv6Addr>),
    /// The host that the name is an alias of.
    Cname(String),
    /// Hosts that receive mail, the preferred one first.
    Mx(Vec<Mx>),
    /// Texts, each a record of its own.
    Txt(Vec<String>),
    /// Hosts and ports, the preferred one first.
    Srv(Vec<Srv>),
    /// Name servers.
    Ns(Vec<String>),
    /// The data of a zone.
    Soa(Soa),
    /// The name of an address.
    Ptr(String),
    /// Who may issue certificates.
    Caa(Vec<Caa>),
}

/// A host that receives mail.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Mx {
    /// The host with the smallest number is tried first.
    pub priority: u16,
    /// The host.
    pub exchange: String,
}

/// An instance of a service.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Srv {
    /// Hosts with the smallest number are tried first.
    pub priority: u16,
    /// The share of the load among hosts of one priority.
    pub weight: u16,
    /// The port.
    pub port: u16,
    /// The host.
    pub target: String,
}

/// A rule about certificates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caa {
    /// 128 if issuers that do not know the tag must not issue.
    pub flags: u8,
    /// `issue`, `issuewild` or `iodef`.
    pub tag: String,
    /// An issuer, or an address for reports.
    pub value: String,
}

/// The data of a zone. Times are in seconds. Its serial number is that of the zone's last change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Soa {
    /// The first name server.
    pub mname: String,
    /// The mail address of who is responsible, with a dot in place of the `@`.
    pub rname: String,
    /// Time after which other servers look for changes.
    pub refresh: u32,
    /// Time after which they try again.
    pub retry: u32,
    /// Time after which they give up.
    pub expire: u32,
    /// Time for which resolvers remember that a name does not exist.
    pub minimum: u32,
}

/// A host as it is stored.
fn host(text: &str) -> Option<String> {
    let name = text.parse::<Domain>().ok().filter(|name| !name.as_str().starts_with('*'));
    name.map(|name| name.to_string())
}

/// The same where `.` says that there is none.
fn host_or_none(text: &str) -> Option<String> {
    if text == "." { Some(text.to_owned()) } else { host(text) }
}

fn short_text(text: &str) -> Option<String> {
    (text.len() <= MAX_DNS_TEXT_BYTES).then(|| text.to_owned())
}

const HOST: &str = "expected a host, such as \"mail.example.com\"";
const TIME: &str = "expected seconds";

fn mx(fields: &mut Fields) -> Result<Mx, InvalidData> {
    fields.rename("preference", "priority");
    let priority = fields.number("priority")?;
    Ok(Mx { priority, exchange: fields.text("exchange", HOST, host_or_none)? })
}

fn srv(fields: &mut Fields) -> Result<Srv, InvalidData> {
    Ok(Srv {
        priority: fields.number("priority")?,
        weight: fields.number("weight")?,
        port: fields.number("port")?,
        target: fields.text("target", HOST, host_or_none)?,
    })
}

fn caa(fields: &mut Fields) -> Result<Caa, InvalidData> {
    let tag = |text: &str| {
        let is_tag = (1..=15).contains(&text.len());
        (is_tag && text.bytes().all(|c| c.is_ascii_alphanumeric())).then(|| text.to_lowercase())
    };
    Ok(Caa {
        flags: fields.number("flags")?,
        tag: fields.text("tag", "expected \"issue\", \"issuewild\" or \"iodef\"", tag)?,
        value: fields.text("value", "expected a shorter text", short_text)?,
    })
}

fn soa(fields: &mut Fields) -> Result<Soa, InvalidData> {
    // Zone files have it. Only the zone's own serial number changes.
    fields.drop("serial");
    let mname = fields.text("mname", HOST, host)?;
    let rname = fields.text("rname", HOST, host)?;
    let mut time = |name, default| fields.number_or(name, TIME, default);
    let refresh = time("refresh", 7_200)?;
    let retry = time("retry", 900)?;
    let expire = time("expire", 1_209_600)?;
    let minimum = time("minimum", 300)?;
    Ok(Soa { mname, rname, refresh, retry, expire, minimum })
}

impl RecordData {
    /// Reads the JSON of values.
    pub fn from_json(record_type: RecordType, json: &str) -> Result<Self, InvalidData> {
        let mut fields = Fields::read(record_type, json)?;
        let data = match record_type {
            RecordType::A => Self::A(fields.texts(
                "addresses",
                "expected an IPv4 address, such as \"10.0.0.5\"",
                |text| text.parse().ok(),
            )?),
            RecordType::Aaaa => Self::Aaaa(fields.texts(
                "addresses",
                "expected an IPv6 address, such as \"fd00::5\"",
                |text| text.parse().ok(),
            )?),
            RecordType::Cname => Self::Cname(fields.text("target", HOST, host)?),
            RecordType::Ptr => Self::Ptr(fields.text("target", HOST, host)?),
            RecordType::Ns => Self::Ns(fields.texts("nameservers", HOST, host)?),
            RecordType::Txt => {
                let long = "expected a text of at most 4 KiB";
                Self::Txt(fields.texts("strings", long, short_text)?)
            }
            RecordType::Mx => {
                let mut all = fields.records(mx)?;
                all.sort();
                Self::Mx(all)
            }
            RecordType::Srv => {
                let mut all = fields.records(srv)?;
                all.sort();
                Self::Srv(all)
            }
            RecordType::Caa => Self::Caa(fields.records(caa)?),
            RecordType::Soa => Self::Soa(soa(&mut fields)?),
        };
        fields.end()?;
        Ok(data)
    }

    /// The type.
    pub fn record_type(&self) -> RecordType {
        match self {
            Self::A(_) => RecordType::A,
            Self::Aaaa(_) => RecordType::Aaaa,
            Self::Cname(_) => RecordType::Cname,
            Self::Mx(_) => RecordType::Mx,
            Self::Txt(_) => RecordType::Txt,
            Self::Srv(_) => RecordType::Srv,
            Self::Ns(_) => RecordType::Ns,
            Self::Soa(_) => RecordType::Soa,
            Self::Ptr(_) => RecordType::Ptr,
            Self::Caa(_) => RecordType::Caa,
        }
    }

    /// The JSON that [`from_json`](Self::from_json) reads.
    pub fn to_json(&self) -> Value {
        match self {
            Self::A(addresses) => {
                json!({ "addresses": addresses.iter().map(ToString::to_string).collect::<Vec<_>>() })
            }
            Self::Aaaa(addresses) => {
                json!({ "addresses": addresses.iter().map(ToString::to_string).collect::<Vec<_>>() })
            }
            Self::Cname(target) | Self::Ptr(target) => json!({ "target": target }),
            Self::Txt(strings) => json!({ "strings": strings }),
            Self::Ns(nameservers) => json!({ "nameservers": nameservers }),
            Self::Mx(all) => {
                records(all, |mx| json!({ "priority": mx.priority, "exchange": mx.exchange }))
            }
            Self::Srv(all) => records(all, |srv| {
                json!({ "priority": srv.priority, "weight": srv.weight, "port": srv.port,
                        "target": srv.target })
            }),
            Self::Caa(all) => records(
                all,
                |caa| json!({ "flags": caa.flags, "tag": caa.tag, "value": caa.value }),
            ),
            Self::Soa(soa) => {
                json!({ "mname": soa.mname, "rname": soa.rname, "refresh": soa.refresh,
                        "retry": soa.retry, "expire": soa.expire, "minimum": soa.minimum })
            }
        }
    }
}

/// One value as it is, several as a list.
fn records<T>(all: &[T], json: impl Fn(&T) -> Value) -> Value {
    match all {
        [one] => json(one),
        _ => json!({ "records": all.iter().map(json).collect::<Vec<_>>() }),
    }
}
