//! A certificate authority.

use crate::{Engine, PkiEngine, Reply};
use aspen_secrets::Operation::{Delete, List, Read, Write};
use rcgen::{CertificateParams, KeyPair, PKCS_ED25519};
use serde_json::{Value, json};
use x509_parser::extensions::GeneralName;
use x509_parser::pem::Pem;
use x509_parser::prelude::FromDer;
use x509_parser::revocation_list::CertificateRevocationList;

use super::memory::{Mount, NOW_MS};

const DAY_MS: u64 = 86_400_000;

pub(crate) fn parse(pem: &Value) -> Pem {
    Pem::iter_from_buffer(pem.as_str().unwrap().as_bytes()).next().unwrap().unwrap()
}

/// An authority with a role for example.com and what is below it.
pub(crate) async fn authority() -> Mount {
    let pki = Mount::new(PkiEngine, json!({}));
    pki.write("root/generate/internal", json!({ "common_name": "Team CA" })).await;
    let role = json!({
        "allowed_domains": "Example.com",
        "allow_subdomains": true,
        "allow_bare_domains": true,
        "organization": "Team",
    });
    pki.done(Write, "roles/web", role).await;
    pki
}

/// Checks that an authority signed a certificate.
pub(crate) fn check(certificate: &Value, authority: &Value) {
    let certificate = parse(certificate);
    let authority = parse(authority);
    let certificate = certificate.parse_x509().unwrap();
    let authority = authority.parse_x509().unwrap();
    assert_eq!(certificate.issuer(), authority.subject());
    certificate.verify_signature(Some(authority.public_key())).unwrap();
}

#[tokio::test]
async fn a_role_issues_certificates_for_its_names() {
    let pki = authority().await;
    let names = json!({ "common_name": "API.example.com", "alt_names": "*.example.com", "ip_sans": "10.0.0.5" });
    let issued = pki.write("issue/web", names).await;
    check(&issued["certificate"], &issued["issuing_ca"]);
    assert!(issued["private_key"].as_str().unwrap().starts_with("-----BEGIN EC PRIVATE KEY-----"));
    assert_eq!(issued["private_key_type"], "ec");
    assert_eq!(issued["expiration"], (NOW_MS + 90 * DAY_MS) / 1_000);
    let pem = parse(&issued["certificate"]);
    let certificate = pem.parse_x509().unwrap();
    assert!(!certificate.is_ca());
    assert_eq!(certificate.raw_serial_as_string(), issued["serial_number"]);
    let alternatives = certificate.subject_alternative_name().unwrap().unwrap();
    let expected = [
        GeneralName::DNSName("api.example.com"),
        GeneralName::DNSName("*.example.com"),
        GeneralName::IPAddress(&[10, 0, 0, 5]),
    ];
    assert_eq!(alternatives.value.general_names, expected);
    assert_eq!(certificate.subject().to_string(), "O=Team, CN=API.example.com");
    // The key is nowhere.
    let key = issued["private_key"].as_str().unwrap().lines().nth(1).unwrap();
    for (name, value) in pki.rows().await {
        assert!(!value.contains(key), "{name}");
    }
}

#[tokio::test]
async fn names_that_a_role_does_not_allow_are_refused() {
    let pki = authority().await;
    for names in [
        json!({ "common_name": "evil.org" }),
        json!({ "common_name": "a.example.com", "alt_names": "b.example.com,evil.org" }),
        json!({ "common_name": "example.com.evil.org" }),
        json!({ "common_name": "user@example.com" }),
        json!({ "common_name": "a.example.com", "uri_sans": "spiffe://evil" }),
        json!({ "alt_names": "a.example.com" }),
        json!({ "common_name": "a.example.com", "ttl": "99999h" }),
    ] {
        let (status, text) = pki.refusal(Write, "issue/web", names.clone()).await;
        assert_eq!(status, 400, "{names} {text}");
    }
    let many: Vec<_> = (0..101).map(|number| format!("{number}.example.com")).collect();
    let names = json!({ "common_name": "example.com", "alt_names": many });
    assert_eq!(pki.refusal(Write, "issue/web", names).await.0, 400);
    let unknown = pki.refusal(Write, "issue/other", json!({ "common_name": "a" })).await;
    assert_eq!(unknown, (400, "unknown role: other".to_owned()));
}

#[tokio::test]
async fn requests_are_signed_for_the_names_that_the_role_allows() {
    let pki = authority().await;
    let request = |name: &str, key: &KeyPair| {
        let mut params = CertificateParams::new(vec![name.to_owned()]).unwrap();
        params.distinguished_name.push(rcgen::DnType::CommonName, name);
        params.serialize_request(key).unwrap().pem().unwrap()
    };
    let key = KeyPair::generate_for(&PKCS_ED25519).unwrap();
    let signed = pki.write("sign/web", json!({ "csr": request("a.example.com", &key) })).await;
    check(&signed["certificate"], &signed["issuing_ca"]);
    assert!(signed.get("private_key").is_none());
    // OpenSSL signs requests with SHA-256 by default, whatever the curve.
    let csr = include_str!("p384-sha256.csr");
    let signed = pki.write("sign/web", json!({ "csr": csr })).await;
    let pem = parse(&signed["certificate"]);
    let certificate = pem.parse_x509().unwrap();
    let curve = certificate.public_key().algorithm.parameters.as_ref().unwrap().as_oid().unwrap();
    assert_eq!(curve.to_id_string(), "1.3.132.0.34");
    let evil = request("evil.org", &key);
    let arguments = json!({ "csr": evil, "common_name": "a.example.com" });
    assert_eq!(pki.refusal(Write, "sign/web", arguments).await.0, 400);
    let damaged = request("a.example.com", &key).replace('M', "N");
    assert_eq!(pki.refusal(Write, "sign/web", json!({ "csr": damaged })).await.0, 400);
    pki.done(Write, "roles/ec", json!({ "allow_any_name": true, "key_type": "ec" })).await;
    let (_, text) = pki.refusal(Write, "sign/ec", json!({ "csr": evil })).await;
    assert!(text.contains("keys of type ec"), "{text}");
}

pub(crate) async fn revoked(pki: &Mount) -> Vec<String> {
    let Ok(Reply::Text("application/pkix-crl", list)) = pki.call(Read, "crl", json!({})).await
    else {
        panic!("there is no list");
    };
    let (_, list) = CertificateRevocationList::from_der(&list).unwrap();
    let authority = pki.read("cert/ca").await;
    let authority = parse(&authority["certificate"]);
    list.verify_signature(authority.parse_x509().unwrap().public_key()).unwrap();
    let serials = list.iter_revoked_certificates().map(|one| one.raw_serial_as_string());
    let mut serials: Vec<_> = serials.collect();
    serials.sort_unstable();
    serials
}

#[tokio::test]
async fn revoked_certificates_are_in_the_signed_list() {
    let mut pki = authority().await;
    assert!(revoked(&pki).await.is_empty());
    let mut serials = Vec::new();
    for _ in 0..5 {
        let issued = pki.write("issue/web", json!({ "common_name": "example.com" })).await;
        serials.push(issued["serial_number"].as_str().unwrap().to_owned());
    }
    serials.sort_unstable();
    let root = parse(&pki.read("cert/ca").await["certificate"]);
    let root = root.parse_x509().unwrap().raw_serial_as_string();
    let mut all = [serials.clone(), vec![root.clone()]].concat();
    all.sort_unstable();
    assert_eq!(pki.data(List, "certs", json!({})).await["keys"], json!(all));
    assert_eq!(pki.refusal(Write, "revoke", json!({ "serial_number": root })).await.0, 400);
    let kept = serials.pop().unwrap();
    let revocations: Vec<_> = serials
        .iter()
        .map(|serial| {
            let pki = pki.clone();
            let arguments = json!({ "serial_number": serial });
            tokio::spawn(async move { pki.write("revoke", arguments).await })
        })
        .collect();
    for revocation in revocations {
        assert_eq!(revocation.await.unwrap()["state"], "revoked");
    }
    assert_eq!(revoked(&pki).await, serials);
    let shown = pki.read(&format!("cert/{}", serials[0].to_uppercase().replace(':', "-"))).await;
    assert_eq!(shown["revocation_time"], NOW_MS / 1_000);
    // A second time changes nothing.
    pki.now_ms += DAY_MS;
    let again = pki.write("revoke", json!({ "certificate": shown["certificate"] })).await;
    assert_eq!(again["revocation_time"], NOW_MS / 1_000);
    assert_eq!(pki.refusal(Write, "revoke", json!({ "serial_number": "00" })).await.0, 400);

    // After they expired, they are neither in the list nor stored.
    pki.now_ms += 95 * DAY_MS;
    assert!(revoked(&pki).await.is_empty());
    for _ in 0..3 {
        pki.write("issue/web", json!({ "common_name": "example.com" })).await;
    }
    pki.done(Write, "tidy", json!({})).await;
    let left = pki.data(List, "certs", json!({})).await["keys"].clone();
    assert!(left.as_array().unwrap().len() == 4 && !left.to_string().contains(&kept), "{left}");
    assert!(!pki.rows().await.iter().any(|(_, row)| row.contains(&serials[0].replace(':', ""))));
}

#[tokio::test]
async fn an_intermediate_authority_issues_below_its_root() {
    let root = authority().await;
    let below = Mount::new(PkiEngine, json!({}));
    let name = json!({ "common_name": "Web CA" });
    assert_eq!(below.refusal(Write, "intermediate/set-signed", name.clone()).await.0, 400);
    let request = below.write("intermediate/generate/internal", name.clone()).await;
    below.done(Write, "roles/any", json!({ "allow_any_name": true })).await;
    assert_eq!(below.refusal(Write, "issue/any", json!({ "common_name": "a" })).await.0, 400);
    let arguments =
        json!({ "csr": request["csr"], "common_name": "Web CA", "format": "pem_bundle" });
    let signed = root.write("root/sign-intermediate", arguments).await;
    let other = json!({ "certificate": root.read("cert/ca").await["certificate"] });
    let wrong = below.refusal(Write, "intermediate/set-signed", other).await;
    assert!(wrong.1.starts_with("no certificate belongs to a key"), "{wrong:?}");
    let bundle = json!({ "certificate": signed["certificate"] });
    below.write("intermediate/set-signed", bundle).await;
    let issued = below.write("issue/any", json!({ "common_name": "a.b" })).await;
    check(&issued["certificate"], &issued["issuing_ca"]);
    assert_eq!(issued["ca_chain"].as_array().unwrap().len(), 2);
    check(&issued["ca_chain"][0], &issued["ca_chain"][1]);
}

#[tokio::test]
async fn certificates_say_where_their_authority_is() {
    let pki = authority().await;
    let urls = json!({
        "issuing_certificates": "http://ca.example.com/v1/pki/ca",
        "crl_distribution_points": ["http://ca.example.com/v1/pki/crl"],
    });
    pki.write("config/urls", urls).await;
    pki.done(Write, "config/crl", json!({ "expiry": "24h" })).await;
    assert_eq!(pki.read("config/crl").await["expiry"], "24h");
    assert_eq!(pki.refusal(Write, "config/crl", json!({ "expiry": "1s" })).await.0, 400);
    assert_eq!(pki.refusal(Write, "config/urls", json!({ "ocsp_servers": "x" })).await.0, 400);
    let issued = pki.write("issue/web", json!({ "common_name": "example.com" })).await;
    let pem = parse(&issued["certificate"]);
    let certificate = pem.parse_x509().unwrap();
    let shown = format!("{:?}", certificate.extensions());
    assert!(shown.contains("v1/pki/ca\"") && shown.contains("v1/pki/crl\""), "{shown}");
}

#[tokio::test]
async fn anyone_reads_what_is_public() {
    let pki = authority().await;
    for path in ["ca", "ca/pem", "ca_chain", "crl", "crl/pem"] {
        assert!(PkiEngine.is_public(Read, path) && !PkiEngine.is_public(Write, path));
        assert!(matches!(pki.call(Read, path, json!({})).await, Ok(Reply::Text(..))), "{path}");
    }
    assert!(
        !["issue/web", "certs", "cert/", "roles/acme", "config/acme", "crl/rotate", "issuer/a"]
            .iter()
            .any(|path| PkiEngine.is_public(Read, path))
    );
    let role = pki.read("roles/web").await;
    assert_eq!(
        (&role["allowed_domains"], &role["allow_ip_sans"]),
        (&json!(["example.com"]), &json!(true))
    );
    let again = json!({ "common_name": "Other" });
    pki.done(Delete, "root", json!({})).await;
    assert_eq!(pki.refusal(Read, "ca/pem", json!({})).await, (404, String::new()));
    let exported = pki.write("root/generate/exported", again).await;
    assert!(exported["private_key"].is_string());
}
