//! Authorities that move in with their revocations, are renewed, and share a mount.

use aspen_secrets::Operation::{Delete, List, Write};
use rcgen::{
    CertificateParams, CertificateRevocationListParams, KeyIdMethod, KeyPair, RevokedCertParams,
    SanType, date_time_ymd,
};
use serde_json::{Value, json};

use super::memory::Mount;
use super::pki::{authority, check, parse, revoked};
use crate::PkiEngine;
use crate::limits::MAX_REVOKED;

async fn empty() -> Mount {
    let pki = Mount::new(PkiEngine, json!({}));
    pki.done(Write, "roles/web", json!({ "allow_any_name": true })).await;
    pki
}

async fn issue(pki: &Mount) -> Value {
    pki.write("issue/web", json!({ "common_name": "example.com" })).await
}

async fn list(pki: &Mount) -> Value {
    pki.read("issuer/default/crl").await
}

#[tokio::test]
async fn revocations_move_with_their_authority() {
    for (kind, label) in
        [("rsa", "RSA PRIVATE KEY"), ("ec", "EC PRIVATE KEY"), ("ed25519", "PRIVATE KEY")]
    {
        let old = empty().await;
        let root = old
            .write("root/generate/exported", json!({ "common_name": "Team CA", "key_type": kind }))
            .await;
        assert!(root["private_key"].as_str().unwrap().starts_with(&format!("-----BEGIN {label}")));
        let early = list(&old).await;
        old.write("revoke", json!({ "serial_number": issue(&old).await["serial_number"] })).await;
        let new = empty().await;
        let certificate = json!({ "pem_bundle": root["certificate"] });
        let key = json!({ "pem_bundle": root["private_key"] });
        for (field, imported) in [("imported_issuers", 1), ("existing_issuers", 0)] {
            let added = new.write("issuers/import/cert", certificate.clone()).await;
            new.write("config/issuers", json!({ "default": added[field][0] })).await;
            assert_eq!(
                new.write("crl/import", list(&old).await).await,
                json!({ "imported": imported, "revoked": 1 })
            );
        }
        new.write("crl/import", early).await;
        assert_eq!(list(&new).await, list(&old).await);

        // The name of the authority is not enough.
        let other = authority().await;
        assert_eq!(new.refusal(Write, "crl/import", list(&other).await).await.0, 400);
        let foreign = json!({ "certificate": issue(&other).await["certificate"] });
        assert_eq!(new.refusal(Write, "revoke", foreign).await.0, 400);

        new.write("revoke", json!({ "certificate": issue(&old).await["certificate"] })).await;
        new.write("keys/import", key.clone()).await;
        assert_eq!(revoked(&new).await.len(), 2);
        check(&issue(&new).await["certificate"], &root["certificate"]);
        new.done(Delete, "root", json!({})).await;
        new.write("config/ca", key).await;
        new.write("config/ca", certificate).await;
        new.write("revoke", json!({ "certificate": issue(&old).await["certificate"] })).await;
        assert_eq!(revoked(&new).await.len(), 3);
        assert_eq!(
            new.data(List, "certs/revoked", json!({})).await["keys"],
            json!(revoked(&new).await)
        );
    }
}

#[tokio::test]
async fn the_longest_list_is_imported_and_its_number_continues() {
    let pki = empty().await;
    let root = pki
        .write(
            "root/generate/exported",
            json!({ "common_name": "a", "private_key_format": "pkcs8" }),
        )
        .await;
    let key = KeyPair::from_pem(root["private_key"].as_str().unwrap()).unwrap();
    let issuer =
        rcgen::Issuer::from_ca_cert_pem(root["certificate"].as_str().unwrap(), key).unwrap();
    let entry = |number: usize| RevokedCertParams {
        serial_number: [&[0xff; 12][..], &number.to_be_bytes()].concat().into(),
        revocation_time: date_time_ymd(2019, 1, 1),
        reason_code: None,
        invalidity_date: None,
    };
    let old = CertificateRevocationListParams {
        this_update: date_time_ymd(2020, 1, 1),
        next_update: date_time_ymd(2020, 1, 2),
        crl_number: 700.into(),
        issuing_distribution_point: None,
        revoked_certs: (0..MAX_REVOKED).map(entry).collect(),
        key_identifier_method: KeyIdMethod::Sha256,
    };
    pki.write("crl/import", json!({ "crl": old.signed_by(&issuer).unwrap().pem().unwrap() })).await;
    let new = parse(&list(&pki).await["crl"]);
    let (_, new) = x509_parser::parse_x509_crl(&new.contents).unwrap();
    assert_eq!(new.iter_revoked_certificates().count(), MAX_REVOKED);
    assert_eq!(new.crl_number().unwrap().to_string(), "701");
}

#[tokio::test]
async fn an_intermediate_follows_a_root_without_a_key_and_is_renewed() {
    let old = authority().await;
    let root = old.read("cert/ca").await["certificate"].clone();
    let new = empty().await;
    let added = new.write("issuers/import/cert", json!({ "pem_bundle": root })).await;
    let default = json!({ "default": added["imported_issuers"][0] });
    new.write("config/issuers", default.clone()).await;
    for (key, ttl) in [("internal", "100d"), ("existing", "200d")] {
        let request =
            new.write(&format!("intermediate/generate/{key}"), json!({ "common_name": "b" })).await;
        let signed =
            old.write("root/sign-intermediate", json!({ "csr": request["csr"], "ttl": ttl })).await;
        new.write("intermediate/set-signed", json!({ "certificate": signed["certificate"] })).await;
        new.write("config/issuers", default.clone()).await;
        let issued = issue(&new).await;
        assert_eq!(issued["ca_chain"], json!([signed["certificate"], root]));
        new.write("revoke", json!({ "serial_number": issued["serial_number"] })).await;
    }
    assert_eq!(revoked(&new).await.len(), 2);
}

#[tokio::test]
async fn each_issuer_of_a_mount_has_its_own_list() {
    let pki = authority().await;
    let first = pki.read("cert/ca").await;
    let next = pki.write("root/rotate/internal", json!({ "common_name": "Team CA" })).await;
    check(&issue(&pki).await["certificate"], &first["certificate"]);
    let names = json!({ "common_name": "example.com", "issuer_ref": "next" });
    assert_eq!(pki.refusal(Write, "issue/web", names.clone()).await.0, 400);
    let issued = pki.write("issuer/next/issue/web", names).await;
    pki.write("revoke", json!({ "serial_number": issued["serial_number"] })).await;
    assert!(revoked(&pki).await.is_empty());
    assert_eq!(pki.refusal(Write, "issuer/default", json!({ "issuer_name": "next" })).await.0, 400);
    pki.write("root/replace", json!({})).await;
    assert_eq!(revoked(&pki).await.len(), 1);
    check(&issue(&pki).await["certificate"], &next["certificate"]);
    assert_eq!(pki.refusal(Delete, "key/default", json!({})).await.0, 400);
    pki.write("issuer/next", json!({ "usage": "crl-signing" })).await;
    assert_eq!(
        pki.refusal(Write, "issue/web", json!({ "common_name": "example.com" })).await.0,
        400
    );
}

#[tokio::test]
async fn a_role_allows_uris_by_patterns() {
    let pki = authority().await;
    pki.done(
        Write,
        "roles/mesh",
        json!({ "allowed_uri_sans": "spiffe://shop/*", "require_cn": false }),
    )
    .await;
    for (uri, is_allowed) in [("spiffe://shop/web", true), ("spiffe://shop.evil/web", false)] {
        let mut params = CertificateParams::default();
        params.distinguished_name = rcgen::DistinguishedName::new();
        params.subject_alt_names = vec![SanType::URI(uri.try_into().unwrap())];
        let csr = params.serialize_request(&KeyPair::generate().unwrap()).unwrap().pem().unwrap();
        for (path, arguments) in
            [("issue/mesh", json!({ "uri_sans": uri })), ("sign/mesh", json!({ "csr": csr }))]
        {
            if is_allowed {
                let pem = parse(&pki.write(path, arguments).await["certificate"]);
                assert!(
                    format!("{:?}", pem.parse_x509().unwrap().subject_alternative_name())
                        .contains(uri)
                );
            } else {
                assert!(pki.refusal(Write, path, arguments).await.1.contains("not allowed"));
            }
        }
    }
}

#[tokio::test]
async fn a_revocation_waits_for_its_deleted_issuer() {
    let pki = authority().await;
    let issued = issue(&pki).await;
    assert!(revoked(&pki).await.is_empty());
    pki.done(Delete, "issuer/default", json!({})).await;
    pki.write("revoke", json!({ "serial_number": issued["serial_number"] })).await;
    pki.write("issuers/import/cert", json!({ "pem_bundle": issued["issuing_ca"] })).await;
    assert_eq!(revoked(&pki).await.len(), 1);
}
