//! Compresses single pieces with zstd (RFC 8878), for disks, the cold tier and backups.
//!
//! Each piece is one frame that states its plain size, so a reader needs no other piece.
//!
//! Invariants: a frame is smaller than its piece; decompression allocates no more than the caller's limit.

use zstd::zstd_safe::get_frame_content_size;

/// The default level of zstd. Level 1 would store about a tenth more.
const LEVEL: i32 = 3;
/// Compression must save one of so many parts. A smaller gain does not pay for slower reads.
const LEAST_GAIN_PARTS: usize = 32;
/// A sample has so many windows, spread evenly over the piece.
const SAMPLE_WINDOWS: usize = 16;
const WINDOW_BYTES: usize = 512;

fn frame_if_smaller(plain: &[u8]) -> Option<Vec<u8>> {
    let frame = zstd::bulk::compress(plain, LEVEL).ok()?;
    (frame.len() < plain.len() - plain.len() / LEAST_GAIN_PARTS).then_some(frame)
}

/// Whether a sample of the piece compresses. Photos, videos and archives fail this test in microseconds.
fn is_promising(plain: &[u8]) -> bool {
    let stride = plain.len() / SAMPLE_WINDOWS;
    if stride <= 2 * WINDOW_BYTES {
        // A sample would cost about as much as the piece.
        return true;
    }
    // The middle of each stride, because many compressed formats begin and end with plain headers.
    let start = (stride - WINDOW_BYTES) / 2;
    let windows = plain.chunks_exact(stride).map(|part| &part[start..start + WINDOW_BYTES]);
    frame_if_smaller(&windows.collect::<Vec<_>>().concat()).is_some()
}

/// Compresses bytes into one zstd frame. `None` if that saves too little.
pub fn compress(plain: &[u8]) -> Option<Vec<u8>> {
    is_promising(plain).then(|| frame_if_smaller(plain)).flatten()
}

/// Reverses [`compress`]. `None` if the frame is malformed, or has more than `max_bytes`. A frame has no
/// checksum, so the caller must verify the frame or the result.
pub fn decompress(frame: &[u8], max_bytes: usize) -> Option<Vec<u8>> {
    let stated = get_frame_content_size(frame).ok()??;
    let bytes = usize::try_from(stated).ok().filter(|bytes| *bytes <= max_bytes)?;
    zstd::bulk::decompress(frame, bytes).ok()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use data_encoding::HEXLOWER;

    use super::*;
    use crate::tests::rig::{MIB, noise};

    const TEXT: &[u8] = b"a piece, a piece, a piece, a piece, a piece, a piece";
    /// Later versions of zstd may write other bytes, but must read these.
    const FRAME: &str = "28b52ffd20347d000048612070696563652c200100d02c47";

    #[test]
    fn a_frame_is_pinned() {
        let frame = HEXLOWER.decode(FRAME.as_bytes()).unwrap();
        assert_eq!(decompress(&frame, TEXT.len()).unwrap(), TEXT);
        // The magic number, and a header with the plain size and no checksum.
        assert_eq!(compress(TEXT).unwrap()[..6], frame[..6]);
    }

    #[test]
    fn a_sample_rejects_noise_and_accepts_a_piece_that_is_partly_text() {
        let mut piece = noise(1, MIB);
        piece[..1_000].fill(0);
        assert!(!is_promising(&piece));
        piece[MIB / 2..MIB / 2 + MIB / 8].fill(b'a');
        assert_eq!(decompress(&compress(&piece).unwrap(), MIB).unwrap(), piece);
        for bytes in [0, 1, 100, 16_384, 16_400, 20_001] {
            assert_eq!(compress(&noise(1, bytes)), None);
        }
    }

    #[test]
    fn a_large_or_damaged_frame_gives_no_more_than_the_limit() {
        let bomb = compress(&vec![0; MIB]).unwrap();
        assert_eq!(decompress(&bomb, MIB - 1), None);
        assert_eq!(decompress(&bomb.repeat(2), 2 * MIB), None);
        let frame = compress(TEXT).unwrap();
        for at in 0..frame.len() {
            assert_eq!(decompress(&frame[..at], 100), None);
            for bit in 0..8 {
                let mut damaged = frame.clone();
                damaged[at] ^= 1 << bit;
                assert!(decompress(&damaged, 100).is_none_or(|plain| plain.len() <= 100));
            }
        }
    }
}
