//! Certificates have the restrictions that were asked for, and name their authority exactly.

use crate::{PkiEngine, Reply};
use aspen_secrets::Operation::{Read, Write};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, KeyIdMethod, KeyPair};
use serde_json::{Value, json};
use x509_parser::extensions::{ParsedExtension, X509Extension};
use x509_parser::prelude::FromDer;
use x509_parser::revocation_list::CertificateRevocationList;

use super::memory::{Mount, NOW_MS};
use super::pki::{authority, check, parse};

const RSA_REQUEST: &str = include_str!("rsa-2048.csr");

/// The answer of the role `any`, which is created with these settings.
async fn issue(pki: &Mount, mut role: Value, mut arguments: Value) -> Result<Value, String> {
    (role["allow_any_name"], arguments["common_name"]) = (json!(true), json!("a.example.com"));
    pki.done(Write, "roles/any", role).await;
    let path = if arguments["csr"].is_null() { "issue/any" } else { "sign/any" };
    match pki.call(Write, path, arguments).await {
        Ok(Reply::Data(answer)) => Ok(answer),
        other => Err(other.unwrap_err().text),
    }
}

#[tokio::test]
async fn an_authority_has_its_constraints() {
    let pki = Mount::new(PkiEngine, json!({}));
    let constraints = json!({
        "common_name": "CA",
        "permitted_dns_domains": "team.example.com,.example.org",
        "excluded_ip_ranges": ["10.0.0.0/8"],
    });
    let mut root = constraints.clone();
    let mut below = constraints;
    (root["max_path_length"], below["max_path_length"]) = (json!(1), json!(-1));
    below["csr"] = json!(RSA_REQUEST);
    let root = pki.write("root/generate/internal", root).await;
    for (answer, length) in [(root, 1), (pki.write("root/sign-intermediate", below).await, 0)] {
        let pem = parse(&answer["certificate"]);
        let certificate = pem.parse_x509().unwrap();
        let names = certificate.name_constraints().unwrap().unwrap().value;
        let permitted = &names.permitted_subtrees;
        let excluded = &names.excluded_subtrees;
        assert!(format!("{permitted:?}").contains("\"team.example.com\""), "{permitted:?}");
        assert!(format!("{excluded:?}").contains("[10, 0, 0, 0, 255, 0, 0, 0]"), "{excluded:?}");
        let basic = certificate.basic_constraints().unwrap().unwrap().value;
        assert_eq!(basic.path_len_constraint, Some(length));
    }
    let wrong = json!({ "csr": RSA_REQUEST, "permitted_dns_domains": "\u{e9}.example.com" });
    assert_eq!(pki.refusal(Write, "root/sign-intermediate", wrong).await.0, 400);
}

#[tokio::test]
async fn a_certificate_has_the_usages_of_its_role() {
    let role = json!({
        "server_flag": false,
        "client_flag": false,
        "ext_key_usage": "clientauth",
        "ext_key_usage_oids": "1.2.3.4",
        "key_usage": ["KeyAgreement"],
    });
    let pem = parse(&issue(&authority().await, role, json!({})).await.unwrap()["certificate"]);
    let certificate = pem.parse_x509().unwrap();
    let extended = certificate.extended_key_usage().unwrap().unwrap().value;
    assert!(extended.client_auth && !extended.server_auth);
    assert_eq!(extended.other[0].to_id_string(), "1.2.3.4");
    assert_eq!(certificate.key_usage().unwrap().unwrap().value.to_string(), "Key Agreement");
}

#[tokio::test]
async fn a_role_limits_keys_and_addresses() {
    let pki = authority().await;
    let rsa = json!({ "csr": RSA_REQUEST });
    let p384 = include_str!("p384-sha256.csr");
    let role = |kind: &str, bits: u32| json!({ "key_type": kind, "key_bits": bits });
    assert!(issue(&pki, role("rsa", 2_048), rsa.clone()).await.is_ok());
    assert!(issue(&pki, role("rsa", 4_096), rsa).await.unwrap_err().contains("has 2048 bits"));
    pki.done(
        Write,
        "roles/ec",
        json!({ "allow_any_name": true, "key_type": "ec", "key_bits": 384 }),
    )
    .await;
    pki.write("sign/ec", json!({ "csr": p384 })).await;
    let p256 = CertificateParams::default().serialize_request(&KeyPair::generate().unwrap());
    let p256 = json!({ "csr": p256.unwrap().pem().unwrap() });
    assert!(pki.refusal(Write, "sign/ec", p256).await.1.contains("has 256 bits"));
    assert!(issue(&pki, role("ec", 384), json!({ "key_type": "ed25519" })).await.is_err());
    let chosen = issue(&pki, json!({}), json!({ "key_type": "ed25519" })).await.unwrap();
    assert_eq!(chosen["private_key_type"], "ed25519");
    let near = json!({ "allowed_ip_sans_cidr": "10.0.0.0/24" });
    assert!(issue(&pki, near.clone(), json!({ "ip_sans": "10.0.0.5" })).await.is_ok());
    assert!(issue(&pki, near, json!({ "ip_sans": "10.0.1.5" })).await.is_err());
    let more = json!({ "csr": RSA_REQUEST, "alt_names": "b.example.com" });
    assert!(issue(&pki, json!({}), more).await.unwrap_err().contains("use_csr_sans"));
}

#[tokio::test]
async fn a_date_is_obeyed_or_rejected() {
    let pki = authority().await;
    let date = json!({ "not_after": "2021-01-01T00:00:00Z" });
    let date_s = 1_609_459_200;
    let end = async |role: &Value, arguments: &Value| {
        let answer = issue(&pki, role.clone(), arguments.clone()).await;
        answer.ok().map(|answer| answer["expiration"].as_u64().unwrap())
    };
    let none = json!({});
    assert_eq!(end(&none, &date).await, Some(date_s));
    assert_eq!(end(&date, &none).await, Some(date_s));
    assert_eq!(end(&date, &json!({ "ttl": "8760h" })).await, Some(date_s));
    assert_eq!(end(&date, &json!({ "ttl": "1h" })).await, Some(NOW_MS / 1_000 + 3_600));
    assert_eq!(end(&json!({ "max_ttl": "24h" }), &date).await, None);
    for wrong in ["2020-01-01T00:00:00Z", "2040-01-01T00:00:00Z", "soon"] {
        assert_eq!(end(&none, &json!({ "not_after": wrong })).await, None, "{wrong}");
    }
    let early = issue(&pki, json!({ "not_before_duration": "1h" }), none).await.unwrap();
    let start = parse(&early["certificate"]).parse_x509().unwrap().validity().not_before;
    assert_eq!(start.timestamp().unsigned_abs(), NOW_MS / 1_000 - 3_600);
}

fn key_id(extensions: &[X509Extension]) -> Option<Vec<u8>> {
    extensions.iter().find_map(|one| match one.parsed_extension() {
        ParsedExtension::AuthorityKeyIdentifier(id) => Some(id.key_identifier.as_ref()?.0.to_vec()),
        _ => None,
    })
}

#[tokio::test]
async fn an_imported_authority_is_named_byte_for_byte() {
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_identifier_method = KeyIdMethod::PreSpecified(vec![1, 2, 3]);
    // The library writes a part twice only if it has two names for it.
    params.distinguished_name.push(DnType::OrganizationalUnitName, "a");
    params.distinguished_name.push(DnType::CustomDnType(vec![2, 5, 4, 11]), "b");
    let root = params.self_signed(&key).unwrap().pem();
    let pki = Mount::new(PkiEngine, json!({}));
    pki.write("config/ca", json!({ "pem_bundle": key.serialize_pem() + &root })).await;
    let root = json!(root);
    let root_pem = parse(&root);
    let name = root_pem.parse_x509().unwrap().subject().as_raw().to_vec();
    let below = pki.write("root/sign-intermediate", json!({ "csr": RSA_REQUEST })).await;
    for answer in [issue(&pki, json!({}), json!({})).await.unwrap(), below] {
        check(&answer["certificate"], &root);
        let pem = parse(&answer["certificate"]);
        let certificate = pem.parse_x509().unwrap();
        assert_eq!(certificate.issuer().as_raw(), name);
        assert_eq!(key_id(certificate.extensions()), Some(vec![1, 2, 3]));
    }
    let Ok(Reply::Text(_, list)) = pki.call(Read, "crl", json!({})).await else { panic!() };
    let (_, list) = CertificateRevocationList::from_der(&list).unwrap();
    list.verify_signature(root_pem.parse_x509().unwrap().public_key()).unwrap();
    assert_eq!(
        (list.issuer().as_raw(), key_id(list.extensions())),
        (&name[..], Some(vec![1, 2, 3]))
    );
}

/// The certificate of an authority that is valid in these years. `above` is the authority that signs it.
fn dated(name: &str, key: &KeyPair, years: [i32; 2], above: (&str, &KeyPair)) -> String {
    let params = |name: &str| {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, name);
        [params.not_before, params.not_after] = years.map(|year| rcgen::date_time_ymd(year, 1, 1));
        params
    };
    params(name).signed_by(key, &rcgen::Issuer::new(params(above.0), above.1)).unwrap().pem()
}

#[tokio::test]
async fn a_bundle_gives_the_current_certificate_and_those_above_it() {
    let [key, root_key, other_key] = [(); 3].map(|()| KeyPair::generate().unwrap());
    let root = dated("root", &root_key, [2010, 2040], ("root", &root_key));
    let other = dated("root", &other_key, [2010, 2040], ("root", &other_key));
    let [old, current, early] = [[2010, 2015], [2015, 2030], [2029, 2035]]
        .map(|years| dated("own", &key, years, ("root", &root_key)));
    for parts in [[&current, &old, &early, &root, &other], [&other, &root, &early, &old, &current]]
    {
        let pki = Mount::new(PkiEngine, json!({}));
        let bundle = key.serialize_pem() + &parts.map(String::as_str).concat();
        pki.write("config/ca", json!({ "pem_bundle": bundle })).await;
        let issued = issue(&pki, json!({}), json!({})).await.unwrap();
        assert_eq!(issued["ca_chain"], json!([current.trim_end(), root.trim_end()]));
    }
}

#[tokio::test]
async fn an_authority_issues_only_names_that_its_chain_permits() {
    let root = Mount::new(PkiEngine, json!({}));
    let below = Mount::new(PkiEngine, json!({}));
    let constraints = json!({
        "common_name": "root",
        "permitted_dns_domains": "Example.com,.example.org",
        "excluded_dns_domains": "db.example.com",
        "permitted_ip_ranges": "10.0.0.0/8",
        "excluded_ip_ranges": "10.9.0.0/16",
        "max_path_length": 1,
    });
    root.write("root/generate/internal", constraints).await;
    let request =
        below.write("intermediate/generate/internal", json!({ "common_name": "a" })).await;
    let arguments = json!({ "csr": request["csr"], "format": "pem_bundle" });
    let signed = root.write("root/sign-intermediate", arguments).await;
    let signed = json!({ "certificate": signed["certificate"] });
    below.write("intermediate/set-signed", signed).await;
    for pki in [root, below] {
        for (argument, name, is_issued) in [
            ("alt_names", "example.com,a.example.org,*.example.org", true),
            ("alt_names", "example.org", false),
            ("alt_names", "badexample.com", false),
            ("alt_names", "a.db.example.com", false),
            ("alt_names", "*.example.com", false),
            ("ip_sans", "10.1.0.1", true),
            ("ip_sans", "10.9.0.1", false),
            ("ip_sans", "::1", false),
        ] {
            let answer = issue(&pki, json!({}), json!({ argument: name })).await;
            assert_eq!(answer.is_ok(), is_issued, "{name}");
        }
    }
}

#[tokio::test]
async fn an_empty_path_length_is_zero() {
    let pki = Mount::new(PkiEngine, json!({}));
    pki.write("root/generate/internal", json!({ "common_name": "a", "max_path_length": "" })).await;
    let request = json!({ "csr": RSA_REQUEST });
    assert_eq!(pki.refusal(Write, "root/sign-intermediate", request).await.0, 400);
}

#[tokio::test]
async fn the_authority_is_the_default_issuer() {
    let pki = Mount::new(PkiEngine, json!({}));
    let root = pki.write("issuers/generate/root/internal", json!({ "common_name": "a" })).await;
    let path = format!("issuer/{}/pem", root["issuer_id"].as_str().unwrap());
    let Ok(Reply::Text(_, text)) = pki.call(Read, &path, json!({})).await else { panic!() };
    assert_eq!(text.trim_ascii_end(), root["certificate"].as_str().unwrap().as_bytes());
}
