//! Layouts of the frames, and what is refused.

use super::*;
use crate::codec::golden::hex;

const WRITER: FrameWriter = FrameWriter { origin: OriginHash(1), call_id: CallId(2) };

/// Meta without checksum, which other tests pin.
fn golden(frame: &[u8]) -> String {
    format!("{} {}", hex(&frame[..20]), hex(&frame[24..]))
}

#[test]
fn request_layout_is_pinned_and_round_trips() {
    let info = RequestInfo {
        service: ChannelHash(0xAB),
        budget_ms: 1000,
        response_window: 0,
        codec: Codec::MessagePack,
    };
    let mut headers = Vec::new();
    encode_headers(&[("k".into(), b"v".to_vec())], &mut headers).unwrap();
    let mut out = Vec::new();
    WRITER.request(&info, &headers, b"body", &mut out);
    assert_eq!(
        golden(&out),
        "1400000001000000000000000200000000000000 \
         01ab00000000000000e8030000000000000301016b010076626f6479"
    );
    let frame = Frame::decode(&out).unwrap();
    assert_eq!((frame.origin, frame.call_id), (OriginHash(1), CallId(2)));
    let Body::Request { is_last: true, info: read, headers, body } = frame.body else {
        panic!("{frame:?}")
    };
    assert_eq!((read, body), (info, &b"body"[..]));
    assert_eq!(headers.iter().collect::<Vec<_>>(), [("k", &b"v"[..])]);
}

#[test]
fn reply_layouts_are_pinned() {
    let mut out = Vec::new();
    WRITER.response(&[], b"ok", &mut out);
    assert_eq!(golden(&out), "1500000001000000000000000200000000000000 006f6b");
    out.clear();
    WRITER.error(Status::BACKPRESSURE, "full", "try later", b"", &mut out);
    assert_eq!(
        golden(&out),
        "1800000001000000000000000200000000000000 04000466756c6c0900747279206c61746572"
    );
    out.clear();
    WRITER.cancel(3, &mut out);
    assert_eq!(golden(&out), "1300000001000000000000000200000000000000 0300");
}

/// A frame of call 2 whose body is `tail`.
fn framed(dispatch: u8, tail: &[u8]) -> Vec<u8> {
    let meta = EventMeta { dispatch, flags: 0, origin: OriginHash(1), seq_or_ts: 2 };
    let mut out = Vec::new();
    meta.encode_with(&mut out, |out| out.extend_from_slice(tail));
    out
}

#[test]
fn frames_of_longer_calls_are_pinned() {
    let sequence = [7, 0, 0, 0, 0, 0, 0, 0];
    let two = b"\x04\0\0\0part\0\0\0\0";
    let chunks = [&sequence[..], two].concat();
    let end = [&sequence[..], &[1, 1, b'k', 1, 0, b'v']].concat();
    let caller = Side::Caller;
    let server = Side::Server;
    let none = Headers::default();
    let trailers = Headers(&[1, b'k', 1, 0, b'v']);
    let bodies = [
        (0x11, &chunks[..], Body::Chunks { side: caller, sequence: 7, count: 2, chunks: two }),
        (0x16, &chunks, Body::Chunks { side: server, sequence: 7, count: 2, chunks: two }),
        (0x12, &sequence, Body::End { side: caller, chunks: 7, headers: none }),
        (0x17, &end, Body::End { side: server, chunks: 7, headers: trailers }),
        (0x19, &[9, 0, 0, 0], Body::Grant { side: server, chunks: 9 }),
        (0x1A, &[9, 0, 0, 0], Body::Grant { side: caller, chunks: 9 }),
    ];
    for (number, tail, body) in bodies {
        let frame = framed(number, tail);
        assert_eq!(Frame::decode(&frame).unwrap().body, body, "frame {number:#x}");
        assert!(Frame::decode(&framed(number, &tail[..3])).is_err(), "frame {number:#x}");
    }
    let request = request_tail();
    let frame = framed(0x10, &request);
    assert!(matches!(Frame::decode(&frame).unwrap().body, Body::Request { is_last: false, .. }));
    assert!(Frame::decode(&framed(0x1B, &[0; 12])).is_err(), "reserved");
    // Empty chunks after the sequence.
    let chunks = |count: usize| Frame::decode(&framed(0x11, &vec![0; 8 + 4 * count])).is_ok();
    let most = MAX_CALL_WINDOW_CHUNKS as usize;
    assert_eq!([0, 1, most, most + 1].map(chunks), [false, true, true, false]);
}

#[test]
fn frames_of_longer_calls_are_written_as_they_are_read() {
    let info = RequestInfo {
        service: ChannelHash(0xAB),
        budget_ms: u32::MAX,
        response_window: 9,
        codec: Codec::Json,
    };
    let written = |write: &dyn Fn(&mut Vec<u8>)| {
        let mut out = Vec::new();
        write(&mut out);
        assert!(Frame::decode(&out).is_ok());
        for end in 0..out.len() {
            assert!(Frame::decode(&out[..end]).is_err(), "{end} bytes");
        }
        let text = golden(&out);
        format!("{} {}", &text[..2], text.split_once(' ').unwrap().1)
    };
    let caller = Side::Caller;
    let server = Side::Server;
    let all = [
        written(&|out| WRITER.request_init(&info, &[], out)),
        written(&|out| WRITER.chunks(caller, 7, b"\x04\0\0\0part", out)),
        written(&|out| WRITER.chunks(server, 7, b"\x04\0\0\0part", out)),
        written(&|out| WRITER.end(caller, 8, out)),
        written(&|out| WRITER.end(server, 8, out)),
        written(&|out| WRITER.grant(caller, 9, out)),
        written(&|out| WRITER.grant(server, 9, out)),
    ];
    let pinned = [
        "10 01ab00000000000000ffffffff090000000100",
        "11 07000000000000000400000070617274",
        "16 07000000000000000400000070617274",
        "12 0800000000000000",
        "17 080000000000000000",
        "1a 09000000",
        "19 09000000",
    ];
    assert_eq!(all, pinned);
}

/// Body of a request without headers.
fn request_tail() -> Vec<u8> {
    let codec = Codec::Raw;
    let service = ChannelHash(1);
    let info = RequestInfo { service, budget_ms: 1, response_window: 0, codec };
    let mut out = Vec::new();
    WRITER.request(&info, &[], b"", &mut out);
    out.split_off(24)
}

#[test]
fn long_texts_are_cut_at_a_character() {
    let mut out = Vec::new();
    let text = "ä".repeat(1_000);
    WRITER.error(Status::INTERNAL, &text, &text, b"", &mut out);
    let Body::Error { kind, detail, .. } = Frame::decode(&out).unwrap().body else {
        panic!("not an error frame")
    };
    assert_eq!((kind.len(), detail.len()), (254, 1024));
}

#[test]
fn headers_above_a_limit_are_refused_on_both_sides() {
    let many = vec![("n".to_owned(), Vec::new()); 33];
    assert!(encode_headers(&many, &mut Vec::new()).is_err());
    let mut out = Vec::new();
    WRITER.response(&[33], b"", &mut out);
    assert!(Frame::decode(&out).is_err());
}
