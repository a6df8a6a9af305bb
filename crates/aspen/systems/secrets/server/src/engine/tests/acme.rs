//! What ACME refuses. The suite `acme` runs real clients.

use aspen_secrets::Operation::{Read, Write};
use data_encoding::BASE64URL_NOPAD as BASE64;
use hickory_proto::op::Message;
use hickory_proto::rr::{RData, Record, rdata};
use rcgen::{CertificateParams, DnType, KeyPair, PKCS_ED25519, PublicKeyData, SigningKey};
use ring::digest::{SHA256, digest};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use super::memory::Mount;
use super::pki::{authority, parse, revoked};
use crate::limits::{ACME_NONCE_SECONDS, MAX_ACME_NEWCOMER_ORDERS, MAX_ACME_NEWCOMERS};
use crate::{Failure, Reply};

const MOUNT: &str = "https://ca/v1/pki/";
const HOST: &str = "a.example.com";

async fn enabled() -> Mount {
    let pki = authority().await;
    pki.write("config/cluster", json!({ "path": MOUNT })).await;
    pki.write("config/acme", json!({ "enabled": true, "default_directory_policy": "role:web" }))
        .await;
    pki
}

/// The fields and the headers of an answer. A body that is no JSON is in `text`.
fn fields(answer: Result<Reply, Failure>) -> Value {
    let Ok(Reply::Http(http)) = answer else { panic!("{answer:?}") };
    let mut fields =
        serde_json::from_str(&http.body).unwrap_or_else(|_| json!({ "text": http.body }));
    for (name, value) in http.headers {
        fields[name] = json!(value);
    }
    fields
}

fn problem(answer: &Value) -> &str {
    answer["type"].as_str().unwrap_or_default().trim_start_matches("urn:ietf:params:acme:error:")
}

fn url(path: &str) -> Value {
    json!(format!("{MOUNT}acme/{path}"))
}

fn hash(text: &str) -> String {
    BASE64.encode(digest(&SHA256, text.as_bytes()).as_ref())
}

fn request(common: &str, names: &[&str]) -> Value {
    let mut params =
        CertificateParams::new(names.iter().map(|it| (*it).to_owned()).collect::<Vec<_>>())
            .unwrap();
    params.distinguished_name.push(DnType::CommonName, common);
    json!({ "csr": BASE64.encode(params.serialize_request(&KeyPair::generate().unwrap()).unwrap().der()) })
}

/// Gives the mount a resolver that answers each query with one record.
async fn resolve_to(pki: &Mount, data: RData) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    pki.write("config/acme", json!({ "dns_resolver": listener.local_addr().unwrap() })).await;
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut query = vec![0; stream.read_u16().await.unwrap().into()];
            stream.read_exact(&mut query).await.unwrap();
            let mut answer = Message::from_vec(&query).unwrap().into_response();
            answer.add_answer(Record::from_rdata(HOST.parse().unwrap(), 0, data.clone()));
            let answer = answer.to_vec().unwrap();
            stream.write_u16(answer.len().try_into().unwrap()).await.unwrap();
            stream.write_all(&answer).await.unwrap();
        }
    });
}

struct Client {
    pki: Mount,
    key: KeyPair,
    /// The URL of its account, or `null`.
    kid: Value,
}

impl Client {
    async fn new(pki: &Mount) -> Self {
        let key = KeyPair::generate_for(&PKCS_ED25519).unwrap();
        let client = Self { pki: pki.clone(), key, kid: Value::Null };
        Self { kid: client.post(&url("new-account"), json!({})).await["location"].take(), ..client }
    }

    fn jwk(&self) -> Value {
        json!({ "crv": "Ed25519", "kty": "OKP", "x": BASE64.encode(self.key.der_bytes()) })
    }

    /// Signs a request. `changes` replace fields of its header.
    async fn sign(&self, url: &Value, payload: Value, changes: Value) -> Value {
        let nonce =
            fields(self.pki.call(Read, "acme/new-nonce", json!({})).await)["replay-nonce"].take();
        let jwk = self.kid.is_null().then(|| self.jwk());
        let mut header =
            json!({ "alg": "EdDSA", "nonce": nonce, "url": url, "kid": self.kid, "jwk": jwk });
        header.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
        let encode = |it: Value| {
            if it.is_null() { String::new() } else { BASE64.encode(it.to_string().as_bytes()) }
        };
        let [protected, payload] = [header, payload].map(encode);
        let signature = self.key.sign(format!("{protected}.{payload}").as_bytes()).unwrap();
        json!({ "protected": protected, "payload": payload, "signature": BASE64.encode(&signature) })
    }

    async fn send(&self, url: &Value, signed: Value) -> Value {
        let answer =
            fields(self.pki.call(Write, &url.as_str().unwrap()[MOUNT.len()..], signed).await);
        assert!(answer["replay-nonce"].is_string(), "{answer}");
        answer
    }

    async fn post(&self, url: &Value, payload: Value) -> Value {
        self.send(url, self.sign(url, payload, json!({})).await).await
    }

    async fn order(&self, name: &str) -> Value {
        self.post(&url("new-order"), json!({ "identifiers": [{ "type": "dns", "value": name }] }))
            .await
    }

    async fn challenges(&self, order: &Value) -> Value {
        self.post(&order["authorizations"][0], Value::Null).await["challenges"].take()
    }

    async fn ready_order(&self) -> Value {
        let order = self.order(HOST).await;
        let challenge = &self.challenges(&order).await[1];
        let proof =
            format!("{}.{}", challenge["token"].as_str().unwrap(), hash(&self.jwk().to_string()));
        resolve_to(
            &self.pki,
            RData::TXT(rdata::TXT::try_new([hash(&proof).into_bytes()].into_iter()).unwrap()),
        )
        .await;
        assert_eq!(self.post(&challenge["url"], json!({})).await["status"], "valid");
        order
    }

    async fn certificate(&self) -> Value {
        let order = self.post(&self.ready_order().await["finalize"], request(HOST, &[])).await;
        self.post(&order["certificate"], Value::Null).await["text"].take()
    }
}

#[tokio::test]
async fn a_directory_is_off_until_its_role_is_enabled() {
    let is_on = async |pki: &Mount, path: &str| {
        fields(pki.call(Read, path, json!({})).await)["newOrder"].is_string()
    };
    assert!(!is_on(&authority().await, "roles/web/acme/directory").await);
    let pki = enabled().await;
    pki.done(Write, "roles/any", json!({ "allow_any_name": true })).await;
    assert!(is_on(&pki, "acme/directory").await && !is_on(&pki, "roles/any/acme/directory").await);
    pki.write(
        "config/acme",
        json!({ "allowed_roles": "any", "default_directory_policy": "sign-verbatim" }),
    )
    .await;
    assert!(!is_on(&pki, "acme/directory").await && is_on(&pki, "roles/any/acme/directory").await);
    assert_eq!(
        pki.refusal(Write, "config/acme", json!({ "eab_policy": "always-required" })).await.0,
        400
    );
    pki.write("config/acme", json!({ "enabled": false })).await;
    assert!(!is_on(&pki, "roles/any/acme/directory").await);
}

#[tokio::test]
async fn a_request_works_once_at_its_url_and_for_its_account() {
    let pki = enabled().await;
    let mut ann = Client::new(&pki).await;
    let bob = Client::new(&pki).await;
    let order = &ann.order(HOST).await["location"];
    assert_eq!(bob.post(order, Value::Null).await["status"], 404);
    for (changes, expected) in [
        (json!({ "url": url("new-order") }), "unauthorized"),
        (json!({ "alg": "none" }), "badSignatureAlgorithm"),
        (json!({ "nonce": format!("{:012x}{:048}", pki.now_ms, 0) }), "badNonce"),
        (json!({ "kid": url("account/a") }), "accountDoesNotExist"),
        (json!({ "kid": null, "jwk": ann.jwk() }), "malformed"),
    ] {
        assert_eq!(
            problem(&ann.send(order, ann.sign(order, Value::Null, changes).await).await),
            expected
        );
    }
    let forged = bob.sign(order, Value::Null, json!({ "kid": ann.kid })).await;
    assert_eq!(problem(&bob.send(order, forged).await), "malformed");
    let signed = ann.sign(order, Value::Null, json!({})).await;
    assert_eq!(ann.send(order, signed.clone()).await["status"], "pending");
    // Also after newer nonces have taken its slot.
    for _ in 0..500 {
        ann.pki.now_ms += 1;
        assert_eq!(ann.post(order, Value::Null).await["status"], "pending");
        assert_eq!(problem(&ann.send(order, signed.clone()).await), "badNonce");
    }
    let late = ann.sign(order, Value::Null, json!({})).await;
    ann.pki.now_ms += ACME_NONCE_SECONDS * 1_000;
    assert_eq!(problem(&ann.send(order, late).await), "badNonce");
    ann.post(&ann.kid, json!({ "status": "deactivated" })).await;
    assert_eq!(problem(&ann.order(HOST).await), "unauthorized");
}

#[tokio::test]
async fn a_certificate_has_only_the_names_that_are_proved() {
    let pki = enabled().await;
    let ann = Client::new(&pki).await;
    for name in ["evil.org", "10.0.0.1", "a/b.example.com"] {
        assert_eq!(problem(&ann.order(name).await), "rejectedIdentifier");
    }
    let wildcard = ann.challenges(&ann.order("*.example.com").await).await;
    let by_http = json!(wildcard[0]["url"].as_str().unwrap().replace("dns-01", "http-01"));
    assert_eq!(ann.post(&by_http, json!({})).await["status"], 404);
    let finalize = &ann.ready_order().await["finalize"];
    for wrong in [
        request("b.example.com", &[HOST]),
        request(HOST, &["b.example.com"]),
        request(HOST, &["10.0.0.1"]),
    ] {
        assert_eq!(problem(&ann.post(finalize, wrong).await), "badCSR");
    }
    let mut longer = ann.sign(finalize, request(HOST, &[]), json!({})).await;
    longer["ttl"] = json!("1h");
    assert_eq!(problem(&ann.send(finalize, longer).await), "malformed");
    assert_eq!(ann.post(finalize, request(HOST, &[])).await["status"], "valid");
    assert_eq!(problem(&ann.post(finalize, request(HOST, &[])).await), "orderNotReady");

    // DNS still has the proof of the earlier order.
    let order = ann.order(HOST).await;
    assert_eq!(problem(&ann.post(&order["finalize"], request(HOST, &[])).await), "orderNotReady");
    let failed = ann.post(&ann.challenges(&order).await[1]["url"], json!({})).await;
    assert_eq!(problem(&failed["error"]), "incorrectResponse");
    assert_eq!(problem(&ann.post(&order["finalize"], request(HOST, &[])).await), "orderNotReady");
}

#[tokio::test]
async fn a_challenge_does_not_reach_the_machine_of_the_node() {
    let pki = enabled().await;
    let ann = Client::new(&pki).await;
    for address in ["127.0.0.1", "0.0.0.0", "::ffff:127.0.0.1", "fe80::1"] {
        resolve_to(&pki, address.parse::<std::net::IpAddr>().unwrap().into()).await;
        let failed =
            ann.post(&ann.challenges(&ann.order(HOST).await).await[0]["url"], json!({})).await;
        assert!(failed["error"].to_string().contains("no permitted address"), "{failed}");
    }
}

#[tokio::test]
async fn only_its_owner_revokes_a_certificate() {
    let pki = enabled().await;
    let ann = Client::new(&pki).await;
    let mut bob = Client::new(&pki).await;
    let payload =
        json!({ "certificate": BASE64.encode(&parse(&ann.certificate().await).contents) });
    let revoke = &url("revoke-cert");
    assert_eq!(problem(&bob.post(revoke, payload.clone()).await), "unauthorized");
    bob.kid = Value::Null;
    assert_eq!(problem(&bob.post(revoke, payload.clone()).await), "unauthorized");
    assert!(revoked(&pki).await.is_empty());
    ann.post(revoke, payload.clone()).await;
    assert_eq!(revoked(&pki).await.len(), 1);
    assert_eq!(problem(&ann.post(revoke, payload).await), "alreadyRevoked");
}

#[tokio::test]
async fn a_flood_of_accounts_is_bounded_and_locks_out_no_client() {
    let pki = enabled().await;
    let ann = Client::new(&pki).await;
    ann.certificate().await;
    let eve = Client::new(&pki).await;
    for _ in 0..MAX_ACME_NEWCOMER_ORDERS {
        assert_eq!(eve.order(HOST).await["status"], "pending");
    }
    assert_eq!(problem(&eve.order(HOST).await), "rateLimited");
    for _ in 0..3 * MAX_ACME_NEWCOMERS {
        Client::new(&pki).await;
    }
    assert_eq!(problem(&eve.order(HOST).await), "accountDoesNotExist");
    let names = pki.names().await;
    assert!(
        names.iter().filter(|it| it.starts_with("acme-account/")).count() <= MAX_ACME_NEWCOMERS + 1
    );
    assert!(ann.certificate().await.is_string());
    assert!(Client::new(&pki).await.certificate().await.is_string());
}
