//! Setting, reading, listing and deleting records.

use aspen_api::{ErrorCode, Request};
use aspen_dns::limits::MAX_DNS_DATA_BYTES;
use aspen_dns::{
    DnsDeleteRecords, DnsGetRecords, DnsListZones, DnsScanRecords, DnsSetRecord, RecordType,
};

use crate::node::{Node, name, record};

#[tokio::test]
async fn a_record_is_read_as_it_was_set() {
    let node = Node::start();
    let set = DnsSetRecord {
        ttl_seconds: Some(60),
        data_json: r#"{"type":"MX","preference":10,"exchange":"Mail.example.com."}"#.to_owned(),
        ..record("Example.com", RecordType::Mx, &["1 a.b"])
    };
    node.ask(set).await.unwrap();
    node.fill(&[("example.com", RecordType::A, &["10.0.0.1"])]).await;
    let get = |record_type| DnsGetRecords { domain: name("EXAMPLE.com"), record_type };
    let all = node.ask(get(None)).await.unwrap().records;
    let types: Vec<_> = all.iter().map(|record| record.record_type).collect();
    assert_eq!(types, [RecordType::A, RecordType::Mx]);
    let mx = node.ask(get(Some(RecordType::Mx))).await.unwrap().records.remove(0);
    assert_eq!(mx.ttl_seconds, Some(60));
    let json: serde_json::Value = serde_json::from_str(&mx.data_json).unwrap();
    assert_eq!(json, serde_json::json!({ "priority": 10, "exchange": "mail.example.com" }));
    assert!(node.ask(get(Some(RecordType::Txt))).await.unwrap().records.is_empty());
}

#[tokio::test]
async fn an_alias_has_no_other_records() {
    let node = Node::start();
    node.fill(&[("a.example.com", RecordType::A, &["10.0.0.1"])]).await;
    let alias = record("a.example.com", RecordType::Cname, &["b.example.com"]);
    let refused = node.ask(alias.clone()).await.unwrap_err();
    assert_eq!(refused.code, ErrorCode::Conflict);
    assert!(refused.message.contains("Delete the A record first"), "{refused}");
    let delete = |record_type| DnsDeleteRecords { domain: name("a.example.com"), record_type };
    assert_eq!(node.ask(delete(Some(RecordType::Txt))).await.unwrap().count, 0);
    assert_eq!(node.ask(delete(Some(RecordType::A))).await.unwrap().count, 1);
    node.ask(alias.clone()).await.unwrap();
    node.ask(alias).await.unwrap();
    let other = node.ask(record("a.example.com", RecordType::Txt, &["v"])).await.unwrap_err();
    assert_eq!(other.code, ErrorCode::Conflict);
    assert_eq!(node.ask(delete(None)).await.unwrap().count, 1);
    assert_eq!(node.ask(delete(None)).await.unwrap().count, 0);
}

#[tokio::test]
async fn invalid_records_are_refused() {
    let node = Node::start();
    let valid = record("a.example.com", RecordType::A, &["10.0.0.1"]);
    let refused = async |request: DnsSetRecord| {
        let error = node.ask(request).await.unwrap_err();
        assert_eq!(error.code, ErrorCode::InvalidRequest, "{error}");
        error.message
    };
    let data = DnsSetRecord { data_json: r#"{"addresses":["a"]}"#.to_owned(), ..valid.clone() };
    assert!(refused(data).await.contains("addresses[0]"));
    let domain = name("mail.service.aspen");
    assert!(refused(DnsSetRecord { domain, ..valid.clone() }).await.contains("service register"));
    let domain = name("_zone");
    assert!(refused(DnsSetRecord { domain, ..valid.clone() }).await.contains("reserved"));
    let ttl_seconds = Some(u32::MAX);
    assert!(refused(DnsSetRecord { ttl_seconds, ..valid.clone() }).await.contains("TTL"));
    let data_json = " ".repeat(MAX_DNS_DATA_BYTES + 1);
    assert!(node.ask(DnsSetRecord { data_json, ..valid }).await.is_err());
}

#[tokio::test]
async fn records_are_listed_page_by_page() {
    let node = Node::start();
    node.ask(crate::node::zone("example.com")).await.unwrap();
    for host in ["api.a", "api.b", "web.a"] {
        let domain = format!("{host}.example.com");
        node.fill(&[(&domain, RecordType::A, &["10.0.0.1"]), (&domain, RecordType::Txt, &["v"])])
            .await;
    }
    let mut next = Some(DnsScanRecords { prefix: "API.".to_owned(), limit: 3, after: None });
    let mut found = Vec::new();
    let mut pages = 0;
    while let Some(scan) = next {
        let page = node.ask(scan.clone()).await.unwrap();
        next = scan.next(&page);
        found.extend(page.records.into_iter().map(|one| (one.domain, one.record_type)));
        pages += 1;
    }
    let expected = ["api.a.example.com", "api.b.example.com"]
        .into_iter()
        .flat_map(|domain| [RecordType::A, RecordType::Txt].map(|one| (name(domain), one)));
    assert_eq!((found, pages), (expected.collect(), 2));
    let all = DnsScanRecords { prefix: String::new(), limit: 1_000, after: None };
    assert_eq!(node.ask(all).await.unwrap().records.len(), 6, "zones are no records");
}

#[tokio::test]
async fn a_damaged_row_fails_its_own_reads_and_no_list() {
    use aspen_api::KeyValueStore;
    let node = Node::start();
    let domain = name("a.test");
    node.fill(&[("b.test", RecordType::A, &["10.0.0.1"])]).await;
    node.ask(crate::node::zone("b.test")).await.unwrap();
    for key in ["dns:_record:a.test:A", "dns:_zone:a.test"] {
        node.store.set(key.parse().unwrap(), "damaged").await.unwrap();
    }
    let list = DnsScanRecords { prefix: String::new(), limit: 1, after: None };
    let page = node.ask(list).await.unwrap();
    assert_eq!((&page.records[0].domain, page.damaged_count), (&name("b.test"), 1));
    let page = node.ask(DnsListZones { limit: 1, after: None }).await.unwrap();
    assert_eq!((&page.zones[0].name, page.damaged_count), (&name("b.test"), 1));
    let get = DnsGetRecords { domain: domain.clone(), record_type: None };
    assert_eq!(node.ask(get.clone()).await.unwrap_err().code, ErrorCode::InternalError);
    assert_eq!(node.ask(DnsDeleteRecords { domain, record_type: None }).await.unwrap().count, 1);
    assert_eq!(node.ask(get).await.unwrap().records, []);
}
