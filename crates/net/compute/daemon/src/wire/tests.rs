//! Golden bytes, and messages that were cut, changed or made up.

use super::*;

const EVENTS: [Event<'_>; 2] = [
    Event { input: 1, sequence: 2, data: b"ab" },
    Event { input: 0, sequence: u64::MAX, data: b"" },
];

const CONTROLS: [Control; 5] = [
    Control::Shutdown { grace_ms: 5_000 },
    Control::DrainStart { grace_ms: 1 },
    Control::DrainFinish,
    Control::BackpressureOn { level: 0.5 },
    Control::BackpressureOff,
];

fn results() -> Vec<Outcome<&'static [u8]>> {
    vec![Ok(vec![b"x", b""]), Err(DaemonError::DropEvent("no".into())), Ok(vec![])]
}

/// Decodes bytes as each kind of message; which decoders accept them does not matter.
fn decode_all(bytes: &[u8]) {
    let _ = decode_events(bytes);
    let _ = decode_control(bytes);
    let _ = decode_state(bytes);
    let _ = decode_done(bytes);
    let _ = decode_status(bytes);
    for events in [0, 1, 3, usize::MAX] {
        let _ = decode_results(bytes, events);
    }
}

#[test]
fn messages_have_the_documented_bytes() {
    let events = encode_events(&EVENTS);
    assert_eq!(events[..4], [2, 0, 0, 0]);
    assert_eq!(events[4..22], *b"\x01\0\0\0\x02\0\0\0\0\0\0\0\x02\0\0\0ab");
    assert_eq!(events[22..], *b"\0\0\0\0\xff\xff\xff\xff\xff\xff\xff\xff\0\0\0\0");
    assert_eq!(
        encode_results(&results()),
        *b"\x01\x01\x02\0\0\0\x01\0\0\0x\0\0\0\0\x03\x02\0\0\0no\x01\0\0\0\0"
    );
    let status = Status { health: Health::Degraded("slow".into()), saturation: 1.0 };
    assert_eq!(encode_status(&status), *b"\x01\x01\0\0\x80\x3fslow");
    assert_eq!(encode_control(CONTROLS[0]), [0, 0x88, 0x13, 0, 0]);
    assert_eq!(encode_control(CONTROLS[3]), [3, 0, 0, 0, 0x3f]);
    assert_eq!((encode_done(), encode_error("no")), (vec![1], b"\x03no".to_vec()));
}

#[test]
fn what_was_encoded_is_decoded() {
    assert_eq!(decode_events(&encode_events(&EVENTS)), Ok(EVENTS.to_vec()));
    assert_eq!(decode_events(&encode_events(&[])), Ok(Vec::new()));
    assert_eq!(decode_results(&encode_results(&results()), 3), Ok(results()));
    for control in CONTROLS {
        assert_eq!(decode_control(&encode_control(control)), Ok(control));
    }
    let healths = [Health::Healthy, Health::Degraded("a".into()), Health::Unhealthy("b".into())];
    for health in healths {
        let status = Status { health, saturation: 0.25 };
        assert_eq!(decode_status(&encode_status(&status)), Ok(status));
    }
    assert_eq!(decode_state(&encode_state(b"state")), Ok(&b"state"[..]));
    assert_eq!(decode_done(&encode_done()), Ok(()));
    let error = encode_error("disk full");
    assert_eq!(decode_done(&error), Err(WireError::Daemon("disk full".into())));
    assert_eq!(decode_results(&error, 3), Err(WireError::Daemon("disk full".into())));
}

#[test]
fn a_message_that_is_cut_or_too_long_is_rejected() {
    let events = encode_events(&EVENTS);
    let results = encode_results(&results());
    for end in 0..events.len() {
        assert_eq!(decode_events(&events[..end]), Err(WireError::Cut));
    }
    for end in 0..results.len() {
        assert_eq!(decode_results(&results[..end], 3), Err(WireError::Cut));
    }
    for end in 0..5 {
        assert_eq!(decode_control(&encode_control(CONTROLS[0])[..end]), Err(WireError::Cut));
    }
    assert_eq!(decode_state(&[]), Err(WireError::Cut));
    assert_eq!(decode_status(&[1, 0, 0, 0, 0]), Err(WireError::Cut));
    let longer = |bytes: &[u8]| [bytes, &[0]].concat();
    assert_eq!(decode_events(&longer(&events)), Err(WireError::TooLong));
    assert_eq!(decode_results(&longer(&results), 3), Err(WireError::TooLong));
    assert_eq!(decode_results(&results, 2), Err(WireError::TooLong));
    assert_eq!(decode_done(&[1, 0]), Err(WireError::TooLong));
}

#[test]
fn damaged_messages_cause_no_panic() {
    let status = Status { health: Health::Unhealthy("ß".into()), saturation: f32::NAN };
    let messages = [
        encode_events(&EVENTS),
        encode_results(&results()),
        encode_status(&status),
        encode_control(CONTROLS[1]),
        encode_error("ß"),
    ];
    for message in messages {
        for at in 0..message.len() {
            decode_all(&message[..at]);
            for value in [0, 1, 2, 3, 4, 0x7f, 0x80, 0xff] {
                let mut damaged = message.clone();
                damaged[at] = value;
                decode_all(&damaged);
            }
        }
    }
    decode_all(&[0xff; 64]);
    // Counts of items that the message cannot have reserve no memory.
    assert_eq!(decode_events(&[0xff; 20]), Err(WireError::Cut));
    assert_eq!(decode_results(&[1, 1, 0xff, 0xff, 0xff, 0xff], 1), Err(WireError::Cut));
}
