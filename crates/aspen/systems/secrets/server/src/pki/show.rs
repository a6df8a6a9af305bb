//! Serves certificates and revocation lists, even without a token.

use serde_json::json;
use x509_parser::pem::Pem;

use super::authority::{Authority, load as load_authority};
use super::crl;
use super::store::CERTIFICATES;
use crate::arguments::moment;
use crate::failure::{internal, missing};
use crate::key_bytes::pem;
use crate::{Failure, Reply, Rows};

/// The authority's certificate, or the whole chain.
pub(super) async fn authority(rows: &Rows, path: &str) -> Result<Reply, Failure> {
    let authority = load(rows).await?;
    let certificate = authority.certificate()?;
    Ok(match path {
        "ca/pem" => Reply::Text("application/pem-certificate-chain", certificate.into()),
        "ca_chain" => {
            Reply::Text("application/pem-certificate-chain", authority.chain.concat().into())
        }
        _ => {
            let part = Pem::iter_from_buffer(certificate.as_bytes()).next().and_then(Result::ok);
            let part =
                part.ok_or_else(|| internal("the authority's certificate cannot be read"))?;
            Reply::Text("application/pkix-cert", part.contents)
        }
    })
}

/// Reads the authority. Without one, there is nothing at its paths.
async fn load(rows: &Rows) -> Result<Authority, Failure> {
    load_authority(rows).await.map_err(|failure| match failure.status {
        400 => missing(),
        _ => failure,
    })
}

/// The list of revoked certificates.
pub(super) async fn crl(rows: &Rows, path: &str, now_ms: u64) -> Result<Reply, Failure> {
    let bytes = crl::current(rows, now_ms).await?;
    Ok(match path {
        "crl/pem" => Reply::Text("application/x-pem-file", pem("X509 CRL", &bytes).into()),
        _ => Reply::Text("application/pkix-crl", bytes),
    })
}

/// One certificate, by its serial number or a word.
pub(super) async fn certificate(rows: &Rows, serial: &str, now_ms: u64) -> Result<Reply, Failure> {
    let (certificate, revoked_s) = match serial {
        "ca" => (load(rows).await?.certificate()?.to_owned(), None),
        "ca_chain" => (load(rows).await?.chain.concat(), None),
        "crl" => (pem("X509 CRL", &crl::current(rows, now_ms).await?), None),
        serial => {
            let found = rows.get(&CERTIFICATES, &rows.name(&crl::serial_of(serial))).await?;
            let found = found.ok_or_else(missing)?;
            (found.certificate, found.revoked_s)
        }
    };
    Ok(Reply::Data(json!({
        "certificate": certificate.trim_end(),
        "revocation_time": revoked_s.unwrap_or_default(),
        "revocation_time_rfc3339": revoked_s.map(|s| moment(s * 1_000)).unwrap_or_default(),
    })))
}
