//! Each restriction of a role holds, in whichever argument a name or a date comes.

use aspen_secrets::Operation::Write;
use rcgen::{CertificateParams, DnType, KeyPair};
use serde_json::{Value, json};

use super::pki::authority;

/// Checks for each role and its arguments whether a certificate is issued. Roles allow names below example.com.
async fn expect(cases: &[(&Value, Value, bool)]) {
    let pki = authority().await;
    let mut wrong = Vec::new();
    let with = |mut base: Value, more: &Value| {
        base.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        base
    };
    for (role, arguments, is_issued) in cases {
        let domains = json!({ "allowed_domains": "example.com", "allow_subdomains": true });
        pki.done(Write, "roles/a", with(domains, role)).await;
        let path = if arguments["csr"].is_null() { "issue/a" } else { "sign/a" };
        let all = with(json!({ "common_name": "a.example.com" }), arguments);
        if pki.call(Write, path, all).await.is_ok() != *is_issued {
            wrong.push(format!("{role} {arguments}"));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[tokio::test]
async fn an_empty_flag_is_false() {
    let role = &json!({ "allow_ip_sans": "", "allow_localhost": "" });
    expect(&[
        (role, json!({}), true),
        (role, json!({ "ip_sans": "10.0.0.1" }), false),
        (role, json!({ "common_name": "localhost" }), false),
    ])
    .await;
}

#[tokio::test]
async fn only_ip_sans_bring_an_address_past_the_allowed_domains() {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, "a.example.com");
    let mut request = |name| {
        params.subject_alt_names = vec![name];
        json!({ "csr": params.serialize_request(&KeyPair::generate().unwrap()).unwrap().pem().unwrap() })
    };
    let role = &json!({});
    let any = &json!({ "allow_any_name": true });
    expect(&[
        (role, json!({ "ip_sans": "10.0.0.1" }), true),
        (role, json!({ "common_name": "10.0.0.1" }), false),
        (role, json!({ "alt_names": "::1" }), false),
        (role, json!({ "ip_sans": "b.example.com" }), false),
        (role, request(rcgen::SanType::IpAddress([10, 0, 0, 1].into())), true),
        (role, request(rcgen::SanType::DnsName("10.0.0.1".try_into().unwrap())), false),
        (any, json!({ "common_name": "10.0.0.1" }), true),
    ])
    .await;
}

#[tokio::test]
async fn a_common_name_of_free_text_keeps_the_other_restrictions() {
    let free = &json!({ "allow_any_name": true, "enforce_hostnames": false });
    let mut strict = free.clone();
    strict["allow_wildcard_certificates"] = json!(false);
    strict["cn_validations"] = json!("hostname");
    let mut cases = vec![(&strict, json!({ "common_name": "Ann Lee" }), true)];
    for name in ["f*.example.com", "*.*.example.com", "*", "ann@example.com"] {
        let arguments = json!({ "common_name": name });
        cases.extend([(free, arguments.clone(), true), (&strict, arguments, false)]);
    }
    expect(&cases).await;
}

#[tokio::test]
async fn a_role_limits_the_dates_that_callers_choose() {
    // It is 12:26 on that day.
    let at = |hour: u8| json!({ "not_after": format!("2020-09-13T{hour}:00:00Z") });
    let role = |bound: &str| json!({ "ttl": "1h", "not_after_bound": bound });
    let limited = &role("ttl-limited");
    expect(&[(limited, at(13), true), (limited, at(14), false), (&role("permit"), at(14), true)])
        .await;
    expect(&[(&role("forbid"), at(13), false), (&role("forbid"), json!({}), true)]).await;
}

#[tokio::test]
async fn a_role_has_the_fields_that_terraform_reads_and_can_be_written_back() {
    let pki = authority().await;
    pki.done(Write, "roles/web", json!({ "key_type": "ec" })).await;
    let role = pki.read("roles/web").await;
    assert_eq!(role["key_usage"], json!(["DigitalSignature"]));
    assert_eq!((&role["signature_bits"], &role["issuer_ref"]), (&json!(0), &json!("default")));
    pki.done(Write, "roles/web", role.clone()).await;
    assert_eq!(pki.read("roles/web").await, role);
}
