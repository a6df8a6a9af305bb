//! Charges an unauthenticated client for its HTTP/2 frames (RFC 9113, 4.1).
//!
//! The HTTP/2 library answers some frames by itself, such as a request with too many headers. No handler sees
//! them, yet 17 bytes then hold a stream and its queued answer.

use crate::limits::{UNAUTHENTICATED_FRAME_BYTES, UNAUTHENTICATED_STREAM_BYTES};

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// The type of the frame that opens a stream.
const HEADERS: u8 = 1;

/// The position in the bytes that a client sends.
pub(crate) enum Frames {
    /// So many bytes of the preface have arrived.
    Preface(usize),
    /// In the head of a frame.
    Head { bytes: [u8; 9], len: usize },
    /// So many bytes of a frame's payload are missing.
    Payload(usize),
    /// The client speaks another protocol.
    Other,
}

impl Frames {
    pub(crate) const START: Self = Self::Preface(0);
    const NEXT: Self = Self::Head { bytes: [0; 9], len: 0 };

    /// Follows the next bytes, and returns the charge for the frames that begin in them.
    pub(crate) fn charge(&mut self, mut received: &[u8]) -> usize {
        let mut charge = 0;
        while let Some(&byte) = received.first() {
            let mut used = 1;
            match self {
                Self::Other => break,
                Self::Preface(len) if byte != PREFACE[*len] => *self = Self::Other,
                Self::Preface(len) if *len + 1 < PREFACE.len() => *len += 1,
                Self::Preface(_) => *self = Self::NEXT,
                Self::Head { bytes, len } if *len + 1 < bytes.len() => {
                    bytes[*len] = byte;
                    *len += 1;
                }
                Self::Head { bytes: [a, b, c, kind, ..], .. } => {
                    charge += if *kind == HEADERS {
                        UNAUTHENTICATED_STREAM_BYTES
                    } else {
                        UNAUTHENTICATED_FRAME_BYTES
                    };
                    *self = Self::Payload(u32::from_be_bytes([0, *a, *b, *c]) as usize);
                }
                Self::Payload(missing) if *missing > received.len() => {
                    *missing -= received.len();
                    break;
                }
                Self::Payload(missing) => {
                    used = *missing;
                    *self = Self::NEXT;
                }
            }
            received = &received[used..];
        }
        charge
    }
}

/// Follows bytes as frames of HTTP/2, for fuzzing. Their charge must not depend on how they are cut.
pub fn decode_anything(bytes: &[u8]) {
    let stream = [PREFACE, bytes].concat();
    let charge = |piece_bytes: usize| {
        let mut frames = Frames::START;
        stream.chunks(piece_bytes).map(|piece| frames.charge(piece)).sum::<usize>()
    };
    assert_eq!(charge(5), charge(stream.len()));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_frame_is_charged_once_in_whatever_parts_it_comes() {
        let settings = b"\0\0\0\x04\0\0\0\0\0";
        let headers = b"\0\0\x0a\x01\0\0\0\0\x01";
        // The payload looks like the head of a frame.
        let bytes = [PREFACE, settings, headers, headers, b"a", settings].concat();
        for step in 1..=bytes.len() {
            let mut frames = Frames::START;
            let charge: usize = bytes.chunks(step).map(|part| frames.charge(part)).sum();
            assert_eq!(
                charge,
                2 * UNAUTHENTICATED_FRAME_BYTES + UNAUTHENTICATED_STREAM_BYTES,
                "parts of {step}"
            );
        }
        let mut frames = Frames::START;
        assert_eq!(frames.charge(&[&b"POST / HTTP/1.1\r\n"[..], &bytes].concat()), 0);
    }
}
