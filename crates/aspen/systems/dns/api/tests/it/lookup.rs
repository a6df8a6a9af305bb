//! How names are resolved: wildcards, aliases, zones, and names that do not exist.

use aspen_dns::{Answer, DnsDeleteRecords, DnsResolve, DnsSetZone, End, Names, RecordType, Wanted};

use crate::node::{Node, name, zone};

/// The values, and how the lookup ended.
fn shown(answer: &Answer) -> (Vec<String>, String) {
    let values = answer
        .records
        .iter()
        .map(|found| format!("{} {}", found.name, found.set.data.texts().join(", ")));
    let end = match &answer.end {
        End::Found => "found".to_owned(),
        End::Zone(authority) => format!("zone {}", authority.zone),
        End::NoData(authority) => format!("no data in {}", authority.zone),
        End::NoName(authority) => format!("no name in {}", authority.zone),
        End::Foreign(name) => format!("foreign {name}"),
        End::TooLong => "too long".to_owned(),
    };
    (values.collect(), end)
}

fn look_up(names: &Names, asked: &str, record_type: RecordType) -> (Vec<String>, String) {
    shown(&names.look_up(&name(asked), Wanted::Type(record_type)))
}

fn found(values: &[&str]) -> (Vec<String>, String) {
    (values.iter().map(|value| (*value).to_owned()).collect(), "found".to_owned())
}

fn none(end: &str) -> (Vec<String>, String) {
    (Vec::new(), end.to_owned())
}

#[tokio::test]
async fn a_wildcard_stands_for_names_without_records() {
    let node = Node::start();
    node.ask(zone("example.com")).await.unwrap();
    node.fill(&[
        ("*.example.com", RecordType::A, &["10.0.0.1"]),
        ("*.dev.example.com", RecordType::A, &["10.0.0.2"]),
        ("api.example.com", RecordType::Txt, &["v"]),
        ("_sip._tcp.example.org", RecordType::Srv, &["1 5 5060 sip.example.org"]),
    ])
    .await;
    let names = node.names().await;
    let a = |asked: &str| look_up(&names, asked, RecordType::A);
    assert_eq!(a("WWW.example.com"), found(&["www.example.com 10.0.0.1"]));
    assert_eq!(a("a.b.example.com"), found(&["a.b.example.com 10.0.0.1"]));
    assert_eq!(a("x.dev.example.com"), found(&["x.dev.example.com 10.0.0.2"]));
    assert_eq!(a("api.example.com"), none("no data in example.com"));
    assert_eq!(a("example.com"), none("no data in example.com"));
    assert_eq!(a("_tcp.example.org"), none("foreign _tcp.example.org"));
    node.ask(zone("example.org")).await.unwrap();
    let names = node.names().await;
    let a = |asked: &str| look_up(&names, asked, RecordType::A);
    assert_eq!(a("_tcp.example.org"), none("no data in example.org"), "there are names below it");
    assert_eq!(a("x.example.org"), none("no name in example.org"));
}

#[tokio::test]
async fn a_wildcard_stands_for_no_name_below_one_that_exists() {
    let node = Node::start();
    node.ask(zone("a.test")).await.unwrap();
    node.fill(&[
        ("*.a.test", RecordType::A, &["10.0.0.1"]),
        ("b.a.test", RecordType::A, &["10.0.0.2"]),
        ("deep.c.a.test", RecordType::A, &["10.0.0.3"]),
    ])
    .await;
    let names = node.names().await;
    for (asked, expected) in [
        ("x.y.a.test", found(&["x.y.a.test 10.0.0.1"])),
        ("x.b.a.test", none("no name in a.test")),
        ("x.c.a.test", none("no name in a.test")),
        ("c.a.test", none("no data in a.test")),
    ] {
        assert_eq!(look_up(&names, asked, RecordType::A), expected, "{asked}");
        let resolved =
            node.ask(DnsResolve { domain: name(asked), record_type: RecordType::A }).await;
        assert_eq!(resolved.unwrap().was_found, expected.1 == "found", "{asked}");
    }
}

#[tokio::test]
async fn a_request_finds_the_same_behind_an_alias_as_the_dns_port() {
    let node = Node::start();
    node.ask(zone("a.test")).await.unwrap();
    node.fill(&[
        ("*.a.test", RecordType::A, &["1.1.1.1"]),
        ("b.a.test", RecordType::A, &["2.2.2.2"]),
        ("www.a.test", RecordType::Cname, &["b.a.test"]),
        ("two.a.test", RecordType::Cname, &["www.a.test"]),
        ("any.a.test", RecordType::Cname, &["x.a.test"]),
        ("none.a.test", RecordType::Cname, &["x.b.a.test"]),
        ("*.c.a.test", RecordType::Cname, &["own.c.a.test"]),
        ("own.c.a.test", RecordType::A, &["3.3.3.3"]),
    ])
    .await;
    let names = node.names().await;
    for asked in ["www.a.test", "two.a.test", "any.a.test", "none.a.test", "q.c.a.test"] {
        let expected = names.look_up(&name(asked), Wanted::Type(RecordType::A)).records;
        let expected = expected.iter().map(|found| found.set.data.to_json().to_string());
        let request = DnsResolve { domain: name(asked), record_type: RecordType::A };
        let records = node.ask(request).await.unwrap().records;
        let values: Vec<_> = records.into_iter().map(|record| record.data_json).collect();
        assert_eq!(values, expected.collect::<Vec<_>>(), "{asked}");
    }
}

#[tokio::test]
async fn a_zone_has_a_name_server() {
    let node = Node::start();
    node.ask(zone("a.test")).await.unwrap();
    let servers = async |asked| look_up(&node.names().await, asked, RecordType::Ns);
    assert_eq!(servers("a.test").await, found(&["a.test ns.a.test"]));
    assert_eq!(servers("b.a.test").await, none("no name in a.test"));
    node.fill(&[("a.test", RecordType::Ns, &["dns.example.com"])]).await;
    assert_eq!(servers("a.test").await, found(&["a.test dns.example.com"]));
}

#[tokio::test]
async fn aliases_are_followed_eight_times() {
    let node = Node::start();
    for at in 0..9 {
        let from = format!("a{at}.example.com");
        let to = format!("a{}.example.com", at + 1);
        node.fill(&[(&from, RecordType::Cname, &[&to])]).await;
    }
    node.fill(&[
        ("a9.example.com", RecordType::A, &["10.0.0.9"]),
        ("out.example.com", RecordType::Cname, &["example.net"]),
        ("loop.example.com", RecordType::Cname, &["loop.example.com"]),
    ])
    .await;
    let names = node.names().await;
    let (chain, end) = look_up(&names, "a1.example.com", RecordType::A);
    assert_eq!((chain.len(), &chain[8][..], &end[..]), (9, "a9.example.com 10.0.0.9", "found"));
    assert_eq!(look_up(&names, "a0.example.com", RecordType::A).1, "too long");
    assert_eq!(look_up(&names, "loop.example.com", RecordType::A).1, "too long");
    let own = look_up(&names, "a1.example.com", RecordType::Cname);
    assert_eq!(own, found(&["a1.example.com a2.example.com"]));
    let outside = look_up(&names, "out.example.com", RecordType::Aaaa);
    assert_eq!(outside, (vec!["out.example.com example.net".into()], "foreign example.net".into()));

    // A request reads only what it needs, and finds the same.
    let resolve = |asked: &str| DnsResolve { domain: name(asked), record_type: RecordType::A };
    let resolved = node.ask(resolve("a1.example.com")).await.unwrap();
    assert_eq!((resolved.was_found, resolved.records.len()), (true, 9));
    assert!(!node.ask(resolve("a0.example.com")).await.unwrap().was_found);
    assert!(!node.ask(resolve("loop.example.com")).await.unwrap().was_found);
    assert!(!node.ask(resolve("none.example.com")).await.unwrap().was_found);
}

#[tokio::test]
async fn a_disabled_zone_is_not_there() {
    let node = Node::start();
    node.ask(DnsSetZone { default_ttl_seconds: Some(60), ..zone("example.com") }).await.unwrap();
    node.ask(zone("sub.example.com")).await.unwrap();
    node.fill(&[
        ("a.example.com", RecordType::A, &["10.0.0.1"]),
        ("a.sub.example.com", RecordType::A, &["10.0.0.2"]),
    ])
    .await;
    let wanted = Wanted::Type(RecordType::A);
    let ttl =
        |names: &Names, asked: &str| names.look_up(&name(asked), wanted).records[0].ttl_seconds;
    let names = node.names().await;
    assert_eq!((ttl(&names, "a.example.com"), ttl(&names, "a.sub.example.com")), (60, 300));
    node.ask(DnsSetZone { is_enabled: Some(false), ..zone("example.com") }).await.unwrap();
    let names = node.names().await;
    let a = |asked: &str| look_up(&names, asked, RecordType::A);
    assert_eq!(a("a.example.com"), none("foreign a.example.com"));
    assert_eq!(a("a.sub.example.com"), found(&["a.sub.example.com 10.0.0.2"]));
}

#[tokio::test]
async fn each_change_raises_the_serial_number() {
    let node = Node::start();
    let serial = async || {
        let names = node.names().await;
        match names.look_up(&name("example.com"), Wanted::Type(RecordType::Soa)).end {
            End::Zone(authority) => authority.serial,
            other => panic!("{other:?}"),
        }
    };
    node.ask(zone("example.com")).await.unwrap();
    let mut last = serial().await;
    let mut rises = async || {
        let next = serial().await;
        assert!(next > last);
        last = next;
    };
    node.fill(&[("a.example.com", RecordType::A, &["10.0.0.1"])]).await;
    rises().await;
    let delete = DnsDeleteRecords { domain: name("a.example.com"), record_type: None };
    node.ask(delete).await.unwrap();
    rises().await;
    node.ask(zone("example.com")).await.unwrap();
    rises().await;
}

#[tokio::test]
async fn other_types_follow_aliases_too() {
    let node = Node::start();
    node.fill(&[
        ("www.example.com", RecordType::Cname, &["web.example.com"]),
        ("web.example.com", RecordType::A, &["10.0.0.1"]),
    ])
    .await;
    let names = node.names().await;
    let look_up = |wanted| shown(&names.look_up(&name("www.example.com"), wanted));
    let alias = || vec!["www.example.com web.example.com".to_owned()];
    assert_eq!(look_up(Wanted::Other), (alias(), "no data in web.example.com".into()));
    assert_eq!(look_up(Wanted::Any), (alias(), "found".into()));
}
