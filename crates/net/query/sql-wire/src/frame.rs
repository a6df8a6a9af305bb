//! Frames messages on a byte stream.

use std::io;

use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::limits::MAX_FRAME_BYTES;

/// Reads one message. After a cancellation, the stream is unusable.
pub async fn read_frame<T: DeserializeOwned>(from: &mut (impl AsyncRead + Unpin)) -> io::Result<T> {
    let length = from.read_u32().await? as usize;
    if length > MAX_FRAME_BYTES {
        return Err(io::Error::other("a frame is too large"));
    }
    let mut bytes = vec![0; length];
    from.read_exact(&mut bytes).await?;
    postcard::from_bytes(&bytes).map_err(io::Error::other)
}

/// Writes one message. After a cancellation, the stream is unusable.
pub async fn write_frame(
    to: &mut (impl AsyncWrite + Unpin),
    message: impl Serialize,
) -> io::Result<()> {
    let mut bytes = postcard::to_io(&message, vec![0; 4]).map_err(io::Error::other)?;
    drop(message);
    let length = u32::try_from(bytes.len() - 4).map_err(io::Error::other)?;
    bytes[..4].copy_from_slice(&length.to_be_bytes());
    to.write_all(&bytes).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ToNode;

    #[tokio::test]
    async fn frames_keep_their_bytes_and_damaged_ones_are_errors() {
        let mut bytes = Vec::new();
        write_frame(&mut bytes, ToNode::Close(7)).await.unwrap();
        assert_eq!(bytes, [0, 0, 0, 2, 1, 7]);
        assert!(matches!(read_frame(&mut &bytes[..]).await, Ok(ToNode::Close(7))));
        for mut damaged in [&bytes[..5], &[255; 6], &[0, 0, 0, 1, 99]] {
            assert!(read_frame::<ToNode>(&mut damaged).await.is_err());
        }
    }
}
