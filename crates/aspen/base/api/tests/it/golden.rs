//! Every request has one number, and it and its reply have one encoding, for good.

use aspen_api::cluster::{ClusterStateResult, Done, Machine, MembersResult, Ping};
use aspen_api::codec::Wire;
use aspen_api::kv::{ReadChanges, WatchCommand, WatchPage};
use aspen_api::{
    ApiError, ClientId, ErrorCode, Level, MemberId, Prefix, Request, RequestFrame, RequestId,
    RequestVisitor, Response, Revision, agents, cluster, kv, lease, status,
};
use bytes::Bytes;
use data_encoding::HEXLOWER;
use net_types::{EntityId, PeerAddr};

use crate::samples::samples;

fn hex(bytes: &[u8]) -> String {
    HEXLOWER.encode(bytes)
}

#[test]
fn requests_and_replies_are_pinned() {
    let samples = samples();
    let found: Vec<_> = samples
        .iter()
        .map(|sample| {
            let request = hex(&sample.request);
            let reply = hex(&sample.reply);
            format!("{} {} {request} > {reply}", sample.number, sample.name)
        })
        .collect();
    let pinned: Vec<_> = include_str!("golden_requests.txt").lines().collect();
    assert_eq!(found, pinned, "\n{}\n", found.join("\n"));
    assert!(samples.is_sorted_by_key(|sample| sample.number), "numbers are unique and in order");
    assert!(samples.windows(2).all(|pair| pair[0].number != pair[1].number));
}

/// The names of requests.
#[derive(Default)]
struct Declared(Vec<&'static str>);

impl RequestVisitor for Declared {
    fn visit<R: Request>(&mut self) {
        self.0.push(R::NAME);
    }
}

#[test]
fn every_request_that_is_declared_is_pinned() {
    let mut declared = Declared::default();
    kv::each_request(&mut declared);
    lease::each_request(&mut declared);
    cluster::each_request(&mut declared);
    status::each_request(&mut declared);
    agents::each_request(&mut declared);
    let pinned: Vec<_> = samples().iter().map(|sample| sample.name).collect();
    let missing: Vec<_> = declared.0.iter().filter(|name| !pinned.contains(name)).collect();
    assert!(missing.is_empty(), "no sample of {missing:?}");
    assert_eq!(declared.0.len(), pinned.len());
}

#[test]
fn what_is_read_is_what_was_written() {
    for sample in samples() {
        let name = sample.name;
        assert_eq!((sample.reread_request)(sample.request.clone()), Some(sample.request), "{name}");
        assert_eq!((sample.reread_reply)(sample.reply.clone()), Some(sample.reply), "{name}");
    }
}

#[test]
fn the_messages_of_a_watch_stream_are_pinned() {
    for (command, pinned) in [
        (WatchCommand::Open { id: 5, request: "ab".into() }, "0105026162"),
        (WatchCommand::Credit { id: 5, bytes: 300 }, "0205ac02"),
        (WatchCommand::Close { id: 5 }, "0305"),
    ] {
        let bytes = command.to_bytes();
        assert_eq!(hex(&bytes), pinned);
        assert!((0..bytes.len()).all(|len| WatchCommand::from_bytes(bytes.slice(..len)).is_err()));
        assert_eq!(WatchCommand::from_bytes(bytes), Ok(command));
    }
    let page = WatchPage { ids: vec![5, 300], response: "ab".into() };
    let bytes = page.to_bytes();
    assert_eq!((hex(&bytes).as_str(), page.cost()), ("0205ac02026162", 130));
    assert!((0..bytes.len()).all(|len| WatchPage::from_bytes(bytes.slice(..len)).is_err()));
    assert_eq!(WatchPage::from_bytes(bytes), Ok(page));
}

#[test]
fn fields_of_later_versions_stand_at_the_end_and_may_be_missing() {
    let read = ReadChanges::since(Prefix::ALL, Revision(5));
    let old = read.to_bytes();
    assert_eq!(ReadChanges::from_bytes(old.clone()), Ok(read.clone()));
    let waits = ReadChanges { wait_ms: 300, ..read };
    assert_eq!(waits.to_bytes(), [&old[..], &[0xac, 2]].concat(), "the field after it is left out");
    let asks_for_more = ReadChanges { should_include_previous: true, ..waits };
    assert_eq!(asks_for_more.to_bytes(), [&old[..], &[0xac, 2, 1]].concat());
    let holds = ReadChanges { is_user_keys_only: true, should_hold: true, ..asks_for_more.clone() };
    assert_eq!(holds.to_bytes(), [&old[..], &[0xac, 2, 1, 1, 1]].concat());
    assert_eq!(ReadChanges::from_bytes(asks_for_more.to_bytes()), Ok(asks_for_more));
    let state = ClusterStateResult { nodes: Vec::new(), level: Level(1) };
    let since = Revision(3);
    let told_by = MemberId(1);
    let machines = Vec::new();
    let members = MembersResult { state, since, told_by, age_ms: 0, is_removed: false, machines };
    let machines = vec![Machine { node_id: MemberId(3), name: "db-1".into() }];
    let named = MembersResult { machines, ..members.clone() };
    assert_eq!(named.to_bytes(), [&members.to_bytes()[..], b"\x01\x03\x04db-1"].concat());
    let reply = Response { applied: Revision(3), result: Ok(Done {}) };
    let newer = Bytes::from([&reply.encode()[..], b"more"].concat());
    assert_eq!(Response::decode(newer), Ok(reply), "older clients read what they know");
}

#[test]
fn the_frame_of_a_request_is_pinned() {
    let request_id = RequestId { client: ClientId([0xcc; 16]), counter: 300, since: Revision(200) };
    let token = Bytes::from_static(b"tok");
    let frame = RequestFrame::of(&Ping {}, request_id, Some(&token));
    let expected = [
        &[1][..],          // version
        &[1],              // an id
        &[0xcc; 16],       // client
        &[0xac, 2],        // counter
        &[0xc8, 1],        // since
        &[1, 3],           // token present, its length
        b"tok",            //
        &[0x00, 0x19][..], // 100.0
    ]
    .concat();
    assert_eq!(frame, expected);
    let number = Ping::NUMBER;
    let body = Bytes::new();
    let read = RequestFrame {
        request_id,
        is_passed_on: false,
        team: None,
        token: Some(token),
        number,
        body,
    };
    assert_eq!(RequestFrame::decode(frame.clone()).as_ref(), Ok(&read));
    assert_eq!(read.encode(), frame);
    let passed_on = RequestFrame::passed_on(&Ping {}, request_id);
    let expected = [&[1, 2][..], &frame[2..22], &[0, 0x00, 0x19]].concat();
    assert_eq!(passed_on, expected);
    let read = RequestFrame::decode(passed_on).unwrap();
    assert!(read.is_passed_on && read.encode() == expected);
    let without_id = RequestFrame::passed_on(&Ping {}, RequestId::NONE);
    assert_eq!(without_id, [1, 3, 0, 0x00, 0x19][..]);
    let read = RequestFrame::decode(without_id.clone()).unwrap();
    assert!(read.is_passed_on && read.encode() == without_id);
    let mut of_team = RequestFrame { team: Some(aspen_api::team::TeamName::new("a")), ..read };
    assert_eq!(of_team.encode(), [1, 7, 1, b'a', 0, 0x00, 0x19][..]);
    assert_eq!(RequestFrame::decode(of_team.encode()).as_ref(), Ok(&of_team));
    of_team.is_passed_on = false;
    assert!(RequestFrame::decode(of_team.encode()).is_err(), "a client cannot name a team");
}

#[test]
fn the_frames_of_responses_are_pinned() {
    let done = Response { applied: Revision(300), result: Ok(Done {}) };
    assert_eq!(hex(&done.encode()), "01ac0200");
    assert_eq!(Response::decode(done.encode()), Ok(done));
    let addr = PeerAddr::direct(EntityId([0xee; 32]), "127.0.0.1:80".parse().unwrap());
    for (error, pinned) in [
        (ApiError::new(ErrorCode::InternalError, "no"), "0100011302 6e6f 00".to_owned()),
        (
            ApiError { message: "no".into(), ..ApiError::not_leader(Some(addr)) },
            format!("0100010102 6e6f 01 {} 01 04 7f000001 5000 00", "ee".repeat(32)),
        ),
    ] {
        let failed = Response::<Done> { applied: Revision(0), result: Err(error) };
        assert_eq!(hex(&failed.encode()), pinned.replace(' ', ""));
        assert_eq!(Response::decode(failed.encode()), Ok(failed));
    }
}

#[test]
fn the_debug_text_of_a_request_holds_no_token() {
    let token = Bytes::from_static(b"bearer's secret");
    let frame = RequestFrame::of(&Ping {}, RequestId::NONE, Some(&token));
    let text = format!("{:?}", RequestFrame::decode(frame).unwrap());
    assert!(text.contains("100.0") && text.contains("redacted"), "{text}");
    assert!(!text.contains("secret"), "{text}");
}

#[test]
fn comparisons_of_ranges_keep_their_bytes() {
    use aspen_api::kv::{CompareTarget, RangeTarget};

    let revision = Revision(9);
    let targets = [
        (RangeTarget::Count { count: 9 }, &[1, 9][..]),
        (RangeTarget::Value { value: "v".into() }, &[2, 1, b'v']),
        (RangeTarget::Version { version: 9 }, &[3, 9]),
        (RangeTarget::CreateRevision { revision }, &[4, 9]),
        (RangeTarget::ModRevision { revision }, &[5, 9]),
        (RangeTarget::Lease { lease_id: aspen_api::LeaseId(9) }, &[6, 9]),
    ];
    let range = aspen_api::KeyRange::ALL;
    for (target, bytes) in targets {
        let compared = CompareTarget::Range { range: range.clone(), target };
        assert_eq!(compared.to_bytes(), [&[8], &range.to_bytes()[..], bytes].concat());
        assert_eq!(CompareTarget::from_bytes(compared.to_bytes()), Ok(compared));
    }
}
