//! Serves certificates and revocation lists, even without a token.

use serde_json::json;

use super::authority::{DEFAULT, load};
use super::certificate::{decode, serial_of};
use super::crl;
use super::issuers::not_found;
use super::store::CERTIFICATES;
use crate::arguments::moment;
use crate::failure::missing;
use crate::key_bytes::pem;
use crate::{Failure, Reply, Rows};

/// The media type of certificates in PEM.
pub(super) const PEM_CHAIN: &str = "application/pem-certificate-chain";

/// The certificate of an authority as `der`, `pem` or `json`, or its `chain`.
pub(super) async fn authority(rows: &Rows, reference: &str, form: &str) -> Result<Reply, Failure> {
    let authorities = load(rows).await?;
    let authority = authorities.find(reference).map_err(not_found)?;
    let chain: Vec<_> = authorities.chain(authority).iter().map(|it| format!("{it}\n")).collect();
    Ok(match form {
        "der" => Reply::Text("application/pkix-cert", decode(&authority.certificate)?),
        "pem" => Reply::Text(PEM_CHAIN, authority.certificate.clone().into()),
        "chain" => Reply::Text(PEM_CHAIN, chain.concat().into()),
        _ => Reply::Data(json!({
            "certificate": authority.certificate,
            "ca_chain": chain,
            "issuer_id": authority.id,
            "issuer_name": authority.settings.issuer_name,
        })),
    })
}

/// The revocation list of an authority as `der`, `pem` or `json`.
pub(super) async fn crl(
    rows: &Rows,
    reference: &str,
    form: &str,
    now_ms: u64,
) -> Result<Reply, Failure> {
    let bytes = crl::current(rows, reference, now_ms).await?;
    Ok(match form {
        "der" => Reply::Text("application/pkix-crl", bytes),
        "pem" => Reply::Text("application/x-pem-file", pem("X509 CRL", &bytes).into()),
        _ => Reply::Data(json!({ "crl": pem("X509 CRL", &bytes) })),
    })
}

/// One certificate, by its serial number or a word.
pub(super) async fn certificate(rows: &Rows, serial: &str, now_ms: u64) -> Result<Reply, Failure> {
    let (certificate, revoked_s) = match serial {
        "ca" => (load(rows).await?.find(DEFAULT).map_err(not_found)?.certificate.clone(), None),
        "ca_chain" => {
            let authorities = load(rows).await?;
            (authorities.chain(authorities.find(DEFAULT).map_err(not_found)?).join("\n"), None)
        }
        "crl" => (pem("X509 CRL", &crl::current(rows, DEFAULT, now_ms).await?), None),
        serial => {
            let found = rows.get(&CERTIFICATES, &rows.name(&serial_of(serial))).await?;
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
