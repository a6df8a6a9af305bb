//! Streams S3 request bodies into blobs, and blobs into S3 responses.
//!
//! Invariant: bytes whose digest or checksum is wrong never become an object.

use std::io;
use std::ops::RangeInclusive;

use aspen_auth::s3::BLOB_NAME;
use aspen_blobs::{BlobsError, Hold, RowBlobs};
use aspen_transfers::limits::MAX_SMALL_TRANSFER_BYTES;
use aspen_transfers::{Incoming, Outgoing, Reservation, SendError, Transfer, TransferError, wait};
use bytes::Bytes;
use data_encoding::{BASE64, HEXLOWER};
use futures_util::{StreamExt, TryStreamExt};
use net_blobs::{BlobError, Blobs, KeepOptions, Part};
use s3s::checksum::ChecksumHasher;
use s3s::crypto::{Checksum as _, Crc32, Crc32c, Crc64Nvme, Md5, Sha1, Sha256};
use s3s::dto::{Checksum, ChecksumAlgorithm, StreamingBlob};
use s3s::{S3Error, S3ErrorCode, S3Result, TrailingHeaders, s3_error};
use tokio::sync::mpsc;

use crate::rows::ObjectRow;

/// The error for a transfer that gives way to others.
pub(crate) fn overloaded(error: TransferError) -> S3Error {
    match error {
        TransferError::Busy => s3_error!(SlowDown, "{error}: retry, or raise --s3-memory-mib"),
        TransferError::Stalled => s3_error!(RequestTimeout, "{error}"),
    }
}

/// An error of the blobs for clients.
pub(crate) fn failed(error: BlobsError) -> S3Error {
    match error {
        BlobsError::Request(error) => crate::catalog::failed(error),
        BlobsError::Blob(
            BlobError::Unreachable(_) | BlobError::TooFewReplicas { .. } | BlobError::DiskFull(_),
        ) => {
            s3_error!(ServiceUnavailable, "{error}")
        }
        BlobsError::Blob(BlobError::QuotaExceeded(_)) => crate::catalog::failed(error.into()),
        error => s3_error!(InternalError, "{error}"),
    }
}

/// A client's claims about its body.
#[derive(Default)]
pub(crate) struct Expected {
    pub(crate) md5: Option<String>,
    pub(crate) bytes: Option<i64>,
    /// The sizes that the policy of a form allows.
    pub(crate) sizes: Option<RangeInclusive<u64>>,
    pub(crate) checksum: Checksum,
    /// Which checksum the client computes.
    pub(crate) algorithm: Option<String>,
    /// Checksums that follow the body.
    pub(crate) trailers: Option<TrailingHeaders>,
}

/// The header of a checksum, and its value.
pub(crate) type NamedChecksum = (String, String);

/// A body that was stored.
pub(crate) struct Received {
    pub(crate) data: Part,
    pub(crate) md5: [u8; 16],
    pub(crate) checksum: Option<NamedChecksum>,
    /// Keeps the blob until its row is written.
    pub(crate) hold: Hold,
}

impl Received {
    pub(crate) fn etag(&self) -> String {
        HEXLOWER.encode(&self.md5)
    }
}

impl Expected {
    /// Whether the body is so small that it is read into memory first, without a reservation.
    pub(crate) fn is_small(&self) -> bool {
        self.bytes.is_some_and(|bytes| (0..=MAX_SMALL_TRANSFER_BYTES as i64).contains(&bytes))
    }
}

/// Stores a body as a blob.
pub(crate) async fn receive(
    blobs: &RowBlobs,
    body: Option<StreamingBlob>,
    expected: Expected,
    transfer: Transfer,
) -> S3Result<Received> {
    if !expected.is_small() {
        let bytes = expected.bytes.and_then(|bytes| u64::try_from(bytes).ok());
        let mut reservation = transfer.upload(bytes).await.map_err(overloaded)?;
        return store(blobs, body, expected, Some(&mut reservation)).await;
    }
    // Storing takes a thread, so it begins once the client has sent everything.
    let SmallBody { contents, md5, checksum } = read_small(body, &expected).await?;
    let stored = blobs.put(io::Cursor::new(contents), &KeepOptions::named(BLOB_NAME)).await;
    let (stored, hold) = stored.map_err(failed)?;
    Ok(Received { data: stored.data, md5, checksum, hold })
}

/// A body in memory that was checked.
pub(crate) struct SmallBody {
    pub(crate) contents: Bytes,
    pub(crate) md5: [u8; 16],
    pub(crate) checksum: Option<NamedChecksum>,
}

/// Reads and checks a body for which [`Expected::is_small`] holds.
pub(crate) async fn read_small(
    mut body: Option<StreamingBlob>,
    expected: &Expected,
) -> S3Result<SmallBody> {
    let mut whole = Vec::new();
    while let Some(piece) = next_piece(&mut body).await? {
        whole.extend_from_slice(&piece);
        if whole.len() > MAX_SMALL_TRANSFER_BYTES {
            return Err(s3_error!(IncompleteBody, "the body is longer than its request says"));
        }
    }
    let len = whole.len() as i64;
    check_max_size(expected, len)?;
    let mut md5 = Md5::new();
    md5.update(&whole);
    let md5 = md5.finalize();
    let mut sums = hashers(expected);
    sums.update(&whole);
    let checksum = check(expected, len, &md5, &sums.finalize())?;
    Ok(SmallBody { contents: whole.into(), md5, checksum })
}

fn check_max_size(expected: &Expected, len: i64) -> S3Result<()> {
    match expected.sizes.as_ref().filter(|it| len as u64 > *it.end()) {
        Some(sizes) => Err(s3_error!(EntityTooLarge, "the file may have {} bytes", sizes.end())),
        None => Ok(()),
    }
}

/// Stores a body as a blob, within a reservation if the body may be large.
pub(crate) async fn store(
    blobs: &RowBlobs,
    body: Option<StreamingBlob>,
    expected: Expected,
    reservation: Option<&mut Reservation>,
) -> S3Result<Received> {
    let (tell, incoming) = Incoming::channel();
    let options = KeepOptions::named(BLOB_NAME);
    let stored = blobs.put(incoming, &options);
    let (read, stored) = tokio::join!(pass(body, &expected, tell, reservation), stored);
    let (md5, checksum) = read?;
    let (stored, hold) = stored.map_err(failed)?;
    Ok(Received { data: stored.data, md5, checksum, hold })
}

async fn next_piece(body: &mut Option<StreamingBlob>) -> S3Result<Option<Bytes>> {
    let Some(body) = body else { return Ok(None) };
    body.next().await.transpose().map_err(|error| s3_error!(IncompleteBody, "{error}"))
}

/// Passes a body on, and checks it at its end. After a fault, what was passed on ends with an error, so that no
/// blob is kept.
async fn pass(
    mut body: Option<StreamingBlob>,
    expected: &Expected,
    tell: mpsc::Sender<io::Result<Bytes>>,
    mut reservation: Option<&mut Reservation>,
) -> S3Result<([u8; 16], Option<NamedChecksum>)> {
    let passed = async {
        let mut md5 = Md5::new();
        let mut sums = hashers(expected);
        let mut len = 0;
        while let Some(piece) =
            wait(reservation.as_deref_mut(), next_piece(&mut body)).await.map_err(overloaded)??
        {
            reservation.iter_mut().for_each(|reservation| reservation.moved(piece.len()));
            md5.update(&piece);
            sums.update(&piece);
            len += piece.len() as i64;
            check_max_size(expected, len)?;
            if tell.send(Ok(piece)).await.is_err() {
                // Why the blob ended is in its own result.
                return Ok(([0; 16], None));
            }
        }
        let md5 = md5.finalize();
        Ok((md5, check(expected, len, &md5, &sums.finalize())?))
    };
    let passed = passed.await;
    if passed.is_err() {
        let _ = tell.send(Err(io::Error::other("the body is not what the client announced"))).await;
    }
    passed
}

/// The fast ones always, since a trailer may bring them unasked.
fn hashers(expected: &Expected) -> ChecksumHasher {
    let is_asked = |name: &str| {
        let sums = &expected.checksum;
        expected.algorithm.as_deref() == Some(name)
            || (name == ChecksumAlgorithm::SHA1 && sums.checksum_sha1.is_some())
            || (name == ChecksumAlgorithm::SHA256 && sums.checksum_sha256.is_some())
    };
    ChecksumHasher {
        crc32: Some(Crc32::new()),
        crc32c: Some(Crc32c::new()),
        sha1: is_asked(ChecksumAlgorithm::SHA1).then(Sha1::new),
        sha256: is_asked(ChecksumAlgorithm::SHA256).then(Sha256::new),
        crc64nvme: Some(Crc64Nvme::new()),
    }
}

/// Checks a body, and returns the checksum that the client has sent.
fn check(
    expected: &Expected,
    len: i64,
    md5: &[u8; 16],
    sums: &Checksum,
) -> S3Result<Option<NamedChecksum>> {
    let mut sent = None;
    if expected.bytes.is_some_and(|bytes| bytes != len) {
        return Err(s3_error!(IncompleteBody, "the body has {len} bytes"));
    }
    if let Some(sizes) = expected.sizes.as_ref().filter(|it| (len as u64) < *it.start()) {
        return Err(s3_error!(EntityTooSmall, "the file must have {} bytes", sizes.start()));
    }
    if let Some(text) = &expected.md5 {
        let digest = BASE64.decode(text.as_bytes()).ok().filter(|digest| digest.len() == 16);
        let digest = digest.ok_or_else(|| s3_error!(InvalidDigest, "Content-MD5 is no digest"))?;
        if digest != md5 {
            return Err(s3_error!(BadDigest, "the body has another MD5 than Content-MD5 says"));
        }
    }
    let trailer = |name: &str| {
        let trailers = expected.trailers.as_ref()?;
        trailers.read(|headers| Some(headers.get(name)?.to_str().ok()?.to_owned())).flatten()
    };
    for (name, header, found) in [
        ("x-amz-checksum-crc32", &expected.checksum.checksum_crc32, &sums.checksum_crc32),
        ("x-amz-checksum-crc32c", &expected.checksum.checksum_crc32c, &sums.checksum_crc32c),
        (
            "x-amz-checksum-crc64nvme",
            &expected.checksum.checksum_crc64nvme,
            &sums.checksum_crc64nvme,
        ),
        ("x-amz-checksum-sha1", &expected.checksum.checksum_sha1, &sums.checksum_sha1),
        ("x-amz-checksum-sha256", &expected.checksum.checksum_sha256, &sums.checksum_sha256),
    ] {
        let wanted = header.clone().or_else(|| trailer(name));
        if wanted.is_some() && wanted != *found {
            return Err(s3_error!(BadDigest, "the body has another checksum than {name} says"));
        }
        sent = sent.or_else(|| Some((name.to_owned(), wanted?)));
    }
    Ok(sent)
}

/// A range of an object as the body of an answer. Fails if it cannot be read, as long as the client can still
/// hear why.
pub(crate) async fn send(
    blobs: &Blobs,
    object: &ObjectRow,
    range: std::ops::Range<u64>,
    reservation: Option<Reservation>,
) -> S3Result<StreamingBlob> {
    if let Some(contents) = &object.inline {
        let part = contents.get(range.start as usize..range.end as usize);
        let part = part.ok_or_else(|| s3_error!(InvalidRange))?;
        return Ok(s3s::Body::from(contents.slice_ref(part)).into());
    }
    let data = object.data;
    match Outgoing::start(blobs, data, range, reservation).await {
        // The listener charges a client without a key less for a body of known length.
        Ok(pieces) if data.bytes <= MAX_SMALL_TRANSFER_BYTES as u64 => {
            let pieces: Result<Vec<Bytes>, _> = pieces.try_collect().await;
            let pieces =
                pieces.map_err(|error| s3_error!(ServiceUnavailable, "{error}: retry later"))?;
            Ok(s3s::Body::from(pieces.concat()).into())
        }
        Ok(pieces) => Ok(StreamingBlob::wrap(pieces)),
        // Clients would repeat a request that gets a 500 for a long time.
        Err(error @ SendError::Lost(_)) => {
            let code = S3ErrorCode::Custom("ContentsLost".into());
            let mut lost = S3Error::with_message(code, error.to_string());
            lost.set_status_code(hyper::StatusCode::GONE);
            Err(lost)
        }
        Err(error) => Err(s3_error!(ServiceUnavailable, "{error}: retry later")),
    }
}
