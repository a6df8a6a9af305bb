//! The numbers and bytes of all requests, which never change.

use aspen_api::{Key, Request, RequestVisitor};
use aspen_dns::{
    DnsDeleteRecords, DnsDeleteZone, DnsGetRecords, DnsGetZone, DnsListZones, DnsResolve,
    DnsScanRecords, DnsSetRecord, DnsSetZone, RecordType,
};
use data_encoding::HEXLOWER;

use crate::node::{Node, name};

fn line<R: Request>(request: &R) -> String {
    let hex = HEXLOWER.encode(&request.to_bytes());
    format!("{} {} {hex}", R::NUMBER, R::NAME)
}

fn all() -> Vec<String> {
    let domain = || name("a.b");
    let record_type = Some(RecordType::Caa);
    let set = DnsSetRecord {
        domain: domain(),
        record_type: RecordType::Aaaa,
        ttl_seconds: Some(300),
        data_json: "{}".to_owned(),
    };
    let zone = DnsSetZone {
        name: domain(),
        is_enabled: Some(true),
        default_ttl_seconds: Some(300),
        description: Some("d".to_owned()),
    };
    let after = Some(Key::new("k").unwrap());
    vec![
        line(&set),
        line(&DnsGetRecords { domain: domain(), record_type }),
        line(&DnsDeleteRecords { domain: domain(), record_type }),
        line(&DnsScanRecords { prefix: "p".to_owned(), limit: 5, after }),
        line(&DnsResolve { domain: domain(), record_type: RecordType::Srv }),
        line(&zone),
        line(&DnsGetZone { name: domain() }),
        line(&DnsListZones { limit: 5, after: Some(domain()) }),
        line(&DnsDeleteZone { name: domain(), should_delete_records: true }),
    ]
}

/// The names of requests.
#[derive(Default)]
struct Declared(Vec<String>);

impl RequestVisitor for Declared {
    fn visit<R: Request>(&mut self) {
        self.0.push(format!("{} {}", R::NUMBER, R::NAME));
    }
}

#[test]
fn requests_are_pinned() {
    let found = all();
    let pinned = include_str!("requests.txt").lines().collect::<Vec<_>>();
    assert_eq!(found, pinned, "\n{}\n", found.join("\n"));
    let mut declared = Declared::default();
    aspen_dns::each_request(&mut declared);
    let names: Vec<_> = pinned.iter().filter_map(|line| Some(line.rsplit_once(' ')?.0)).collect();
    assert_eq!(declared.0, names, "a request is not pinned");
    assert_eq!(Node::start().registry.counts().count(), names.len(), "the service answers all");
}
