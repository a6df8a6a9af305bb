//! Reads certificates, and writes their serial numbers and times.

use rcgen::SerialNumber;
use time::OffsetDateTime;
use x509_parser::certificate::X509Certificate;
use x509_parser::time::ASN1Time;

use crate::Failure;
use crate::failure::{internal, invalid};
use crate::key_bytes::KeyBytes;

/// Bytes of a serial number, which RFC 5280 allows.
const SERIAL_BYTES: usize = 20;

/// The bytes of the first part of a text in PEM.
pub(super) fn decode(text: &str) -> Result<Vec<u8>, Failure> {
    let part =
        pem::parse(text).map_err(|_| invalid("the certificate, request or list must be PEM"))?;
    Ok(part.into_contents())
}

/// Reads a certificate in DER.
pub(super) fn parse(bytes: &[u8]) -> Result<X509Certificate<'_>, Failure> {
    match x509_parser::parse_x509_certificate(bytes) {
        Ok(([], certificate)) => Ok(certificate),
        _ => Err(invalid("certificate could not be parsed")),
    }
}

pub(super) fn fingerprint(bytes: &[u8]) -> String {
    blake3::hash(bytes).to_hex().to_string()
}

/// The serial number of a certificate as Vault writes it, and as its row has it.
pub(super) fn serial_in(certificate: &X509Certificate) -> String {
    SerialNumber::from(certificate.serial.to_bytes_be()).to_string()
}

/// The same for a serial number that a caller has written.
pub(super) fn serial_of(text: &str) -> String {
    text.trim().to_ascii_lowercase().replace('-', ":")
}

/// A time of a certificate in Unix seconds.
pub(super) fn seconds_of(time: ASN1Time) -> u64 {
    u64::try_from(time.timestamp()).unwrap_or(0)
}

/// A random serial number. It is positive and has always the same length.
pub(super) fn new_serial() -> Result<SerialNumber, Failure> {
    let mut bytes = KeyBytes::random(SERIAL_BYTES)?.expose().to_vec();
    bytes[0] = bytes[0] & 0x3f | 0x40;
    Ok(SerialNumber::from(bytes))
}

/// A moment as the library for certificates has it.
pub(super) fn moment_of(unix_s: u64) -> Result<OffsetDateTime, Failure> {
    let seconds = i64::try_from(unix_s).ok();
    let moment = seconds.and_then(|seconds| OffsetDateTime::from_unix_timestamp(seconds).ok());
    moment.ok_or_else(|| internal("a time is beyond the calendar"))
}
