//! Encryption and signatures.

use crate::limits::MAX_LARGE_KEY_VERSIONS;
use crate::{Reply, TransitEngine};
use aspen_secrets::Operation::{Delete, List, Read, Write};
use aspen_secrets::limits::MAX_PLAINTEXT_BYTES;
use data_encoding::BASE64;
use serde_json::{Value, json};

use super::memory::Mount;

fn transit() -> Mount {
    Mount::new(TransitEngine, json!({}))
}

async fn encrypt(transit: &Mount, name: &str, text: &str) -> Value {
    let arguments = json!({ "plaintext": BASE64.encode(text.as_bytes()) });
    transit.write(&format!("encrypt/{name}"), arguments).await["ciphertext"].clone()
}

async fn decrypt(transit: &Mount, name: &str, ciphertext: &Value) -> String {
    let answer =
        transit.write(&format!("decrypt/{name}"), json!({ "ciphertext": ciphertext })).await;
    let bytes = BASE64.decode(answer["plaintext"].as_str().unwrap().as_bytes()).unwrap();
    String::from_utf8(bytes).unwrap()
}

#[tokio::test]
async fn old_ciphertexts_decrypt_after_a_rotation() {
    let transit = transit();
    for kind in ["aes256-gcm96", "chacha20-poly1305", "xchacha20-poly1305"] {
        transit.write(&format!("keys/{kind}"), json!({ "type": kind })).await;
        let old = encrypt(&transit, kind, "text").await;
        assert!(old.as_str().unwrap().starts_with("vault:v1:"));
        transit.write(&format!("keys/{kind}/rotate"), json!({})).await;
        let new = encrypt(&transit, kind, "text").await;
        assert!(new.as_str().unwrap().starts_with("vault:v2:"));
        assert_eq!(decrypt(&transit, kind, &old).await, "text");
        assert_eq!(decrypt(&transit, kind, &new).await, "text");
        let rewrapped =
            transit.write(&format!("rewrap/{kind}"), json!({ "ciphertext": old })).await;
        assert_eq!(rewrapped["key_version"], 2);
        assert_eq!(decrypt(&transit, kind, &rewrapped["ciphertext"]).await, "text");
        let path = format!("keys/{kind}/config");
        transit.write(&path, json!({ "min_decryption_version": 2 })).await;
        let (status, text) =
            transit.refusal(Write, &format!("decrypt/{kind}"), json!({ "ciphertext": old })).await;
        assert!(status == 400 && text.contains("disallowed by policy (too old)"), "{text}");
    }
}

#[tokio::test]
async fn encryption_creates_one_key_for_all_callers() {
    let transit = transit();
    let callers: Vec<_> = (0..10)
        .map(|_| {
            let transit = transit.clone();
            tokio::spawn(async move { encrypt(&transit, "new", "text").await })
        })
        .collect();
    for caller in callers {
        assert_eq!(decrypt(&transit, "new", &caller.await.unwrap()).await, "text");
    }
    assert_eq!(transit.data(List, "keys", json!({})).await["keys"], json!(["new"]));
    let about = transit.read("keys/new").await;
    assert_eq!((&about["type"], &about["latest_version"]), (&json!("aes256-gcm96"), &json!(1)));
    assert_eq!(about["keys"], json!({ "1": 1_600_000_000 }));
}

#[tokio::test]
async fn contexts_and_associated_data_must_be_the_same() {
    let transit = transit();
    transit.write("keys/k", json!({ "derived": true })).await;
    let call = |context: &str, associated: &str| json!({ "context": context, "associated_data": associated });
    let mut arguments = call("YQ==", "Yg==");
    arguments["plaintext"] = json!("dGV4dA==");
    let ciphertext = transit.write("encrypt/k", arguments.clone()).await["ciphertext"].clone();
    for (context, associated, is_fine) in
        [("YQ==", "Yg==", true), ("Yg==", "Yg==", false), ("YQ==", "", false), ("", "Yg==", false)]
    {
        let mut arguments = call(context, associated);
        arguments["ciphertext"] = ciphertext.clone();
        let answer = transit.call(Write, "decrypt/k", arguments).await;
        assert_eq!(answer.is_ok(), is_fine, "{context} {associated}");
    }
}

#[tokio::test]
async fn convergent_keys_encrypt_the_same_to_the_same() {
    let transit = transit();
    let convergent = json!({ "convergent_encryption": true });
    assert_eq!(transit.refusal(Write, "keys/k", convergent).await.0, 400);
    transit.write("keys/k", json!({ "convergent_encryption": true, "derived": true })).await;
    let encrypt = async |context: &str| {
        let arguments = json!({ "plaintext": "dGV4dA==", "context": context });
        transit.write("encrypt/k", arguments).await["ciphertext"].clone()
    };
    let ciphertext = encrypt("YQ==").await;
    assert_eq!(ciphertext, encrypt("YQ==").await);
    assert_ne!(ciphertext, encrypt("Yg==").await);
    let arguments = json!({ "ciphertext": ciphertext, "context": "YQ==" });
    assert_eq!(transit.write("decrypt/k", arguments).await["plaintext"], "dGV4dA==");
}

#[tokio::test]
async fn an_item_that_fails_does_not_stop_its_batch() {
    let transit = transit();
    let items = json!([{ "plaintext": "YQ==", "reference": "r" }, { "plaintext": "!" }, 1]);
    let Ok(Reply::Rejected(results)) =
        transit.call(Write, "encrypt/k", json!({ "batch_input": items })).await
    else {
        panic!("a failed item is not reported");
    };
    let results = &results["batch_results"];
    assert_eq!(results[0]["reference"], "r");
    assert_eq!(decrypt(&transit, "k", &results[0]["ciphertext"]).await, "a");
    assert!(results[1]["error"].as_str().unwrap().contains("base64"));
    assert!(results[2]["error"].is_string());
    let none = transit.refusal(Write, "encrypt/k", json!({ "batch_input": [] })).await;
    assert_eq!(none, (400, "missing batch input to process".to_owned()));
}

#[tokio::test]
async fn signatures_verify_and_others_do_not() {
    let transit = transit();
    for (kind, options) in [
        ("ed25519", json!({})),
        ("ecdsa-p256", json!({})),
        ("ecdsa-p256", json!({ "marshaling_algorithm": "jws", "hash_algorithm": "sha2-512" })),
    ] {
        transit.write(&format!("keys/{kind}"), json!({ "type": kind })).await;
        let with = |input: &str, signature: Option<&Value>| {
            let mut arguments = options.clone();
            arguments["input"] = json!(input);
            arguments["signature"] = signature.cloned().unwrap_or_default();
            arguments
        };
        let signed = transit.write(&format!("sign/{kind}"), with("dGV4dA==", None)).await;
        let signature = &signed["signature"];
        assert!(signature.as_str().unwrap().starts_with("vault:v"));
        transit.write(&format!("keys/{kind}/rotate"), json!({})).await;
        let verify = format!("verify/{kind}");
        assert_eq!(transit.write(&verify, with("dGV4dA==", Some(signature))).await["valid"], true);
        assert_eq!(transit.write(&verify, with("dGV4dQ==", Some(signature))).await["valid"], false);
        let (status, _) = transit.refusal(Write, &verify, with("", Some(&json!("x")))).await;
        assert_eq!(status, 400);
        let public = transit.read(&format!("keys/{kind}")).await["keys"]["1"]["public_key"].clone();
        assert!(!public.as_str().unwrap().is_empty());
    }
}

#[tokio::test]
async fn a_hash_can_be_signed_instead_of_its_input() {
    let transit = transit();
    transit.write("keys/k", json!({ "type": "ecdsa-p256" })).await;
    let sum = transit.write("hash/sha2-256", json!({ "input": "YWJj", "format": "base64" })).await;
    let hash = json!({ "input": sum["sum"], "prehashed": true });
    let signature = transit.write("sign/k/sha2-256", hash).await["signature"].clone();
    let verified =
        transit.write("verify/k", json!({ "input": "YWJj", "signature": signature })).await;
    assert_eq!(verified["valid"], true);
    let short =
        transit.refusal(Write, "sign/k", json!({ "input": "YWJj", "prehashed": true })).await;
    assert_eq!(short.0, 400);
}

#[tokio::test]
async fn hashes_codes_and_random_bytes() {
    let transit = transit();
    // FIPS 180-4 with "abc".
    let sum = transit.write("hash", json!({ "input": "YWJj" })).await["sum"].clone();
    assert_eq!(sum, "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad");
    transit.write("keys/k", json!({})).await;
    let code = transit.write("hmac/k/sha2-512", json!({ "input": "YWJj" })).await["hmac"].clone();
    let check = |algorithm: &str| json!({ "input": "YWJj", "hmac": code, "algorithm": algorithm });
    assert_eq!(transit.write("verify/k", check("sha2-512")).await["valid"], true);
    assert_eq!(transit.write("verify/k", check("sha2-256")).await["valid"], false);
    for (path, length) in [("random", 32), ("random/7", 7), ("random/platform/8", 8)] {
        let random = transit.write(path, json!({ "format": "hex" })).await["random_bytes"].clone();
        assert_eq!(random.as_str().unwrap().len(), 2 * length);
    }
    assert_eq!(transit.refusal(Write, "random/0", json!({})).await.0, 400);
    assert_eq!(transit.refusal(Write, "random/999999999", json!({})).await.0, 400);
}

#[tokio::test]
async fn data_keys_decrypt_to_themselves() {
    let transit = transit();
    transit.write("keys/k", json!({})).await;
    for (bits, length) in [(128, 16), (256, 32), (512, 64)] {
        let key = transit.write("datakey/plaintext/k", json!({ "bits": bits })).await;
        let opened = transit.write("decrypt/k", json!({ "ciphertext": key["ciphertext"] })).await;
        assert_eq!(opened["plaintext"], key["plaintext"]);
        let bytes = BASE64.decode(key["plaintext"].as_str().unwrap().as_bytes()).unwrap();
        assert_eq!(bytes.len(), length);
    }
    let wrapped = transit.write("datakey/wrapped/k", json!({})).await;
    assert!(wrapped.get("plaintext").is_none() && wrapped["ciphertext"].is_string());
}

#[tokio::test]
async fn a_full_key_rotates_again_once_old_versions_are_removed() {
    let transit = transit();
    transit.write("keys/k", json!({ "type": "hmac" })).await;
    let old = transit.write("hmac/k", json!({ "input": "" })).await["hmac"].take();
    for _ in 1..MAX_LARGE_KEY_VERSIONS {
        transit.write("keys/k/rotate", json!({})).await;
    }
    let (status, text) = transit.refusal(Write, "keys/k/rotate", json!({})).await;
    assert!(status == 400 && text.contains("trim"), "{text}");
    let trim = json!({ "min_available_version": 50 });
    assert_eq!(transit.refusal(Write, "keys/k/trim", trim.clone()).await.0, 400);
    let least = json!({ "min_decryption_version": 50, "min_encryption_version": 50 });
    transit.write("keys/k/config", least).await;
    transit.write("keys/k/trim", trim).await;
    transit.write("keys/k/rotate", json!({})).await;
    assert_eq!(
        transit.refusal(Write, "verify/k", json!({ "input": "", "hmac": old })).await.0,
        400
    );
    assert_eq!(transit.read("keys/k").await["keys"].as_object().unwrap().len(), 202);
}

#[tokio::test]
async fn keys_leave_the_cluster_only_if_they_may() {
    let transit = transit();
    transit.write("keys/closed", json!({})).await;
    assert_eq!(transit.refusal(Read, "export/encryption-key/closed", json!({})).await.0, 400);
    assert_eq!(transit.refusal(Read, "backup/closed", json!({})).await.0, 400);
    let open = json!({ "exportable": true, "allow_plaintext_backup": true });
    transit.write("keys/open", open).await;
    let exported = transit.read("export/encryption-key/open").await;
    assert_eq!(exported["keys"]["1"].as_str().unwrap().len(), 44);
    let ciphertext = encrypt(&transit, "open", "text").await;
    let backup = transit.read("backup/open").await;
    assert_eq!(transit.refusal(Write, "restore/open", backup.clone()).await.0, 400);
    assert_eq!(transit.refusal(Delete, "keys/open", json!({})).await.0, 400);
    transit.write("keys/open/config", json!({ "deletion_allowed": true })).await;
    transit.done(Delete, "keys/open", json!({})).await;
    assert_eq!(transit.refusal(Read, "keys/open", json!({})).await, (404, String::new()));
    transit.done(Write, "restore/open", backup).await;
    assert_eq!(decrypt(&transit, "open", &ciphertext).await, "text");
}

#[tokio::test]
async fn wrong_calls_are_refused() {
    let transit = transit();
    transit.write("keys/signs", json!({ "type": "ed25519" })).await;
    transit.write("keys/encrypts", json!({})).await;
    let large = BASE64.encode(&vec![0; MAX_PLAINTEXT_BYTES + 1]);
    for (path, arguments, status) in [
        ("encrypt/signs", json!({ "plaintext": "" }), 400),
        ("sign/encrypts", json!({ "input": "" }), 400),
        ("encrypt/encrypts", json!({ "plaintext": large }), 400),
        ("encrypt/encrypts", json!({ "plaintext": "", "key_version": 2 }), 400),
        ("encrypt/encrypts", json!({}), 400),
        ("decrypt/encrypts", json!({ "ciphertext": "vault:v1" }), 400),
        ("decrypt/encrypts", json!({ "ciphertext": "vault:v9:AAAA" }), 400),
        ("decrypt/encrypts", json!({ "ciphertext": "vault:v1:AAAA" }), 400),
        ("decrypt/none", json!({ "ciphertext": "vault:v1:AAAA" }), 400),
        ("keys/rsa", json!({ "type": "rsa-1024" }), 400),
        ("keys/a b", json!({}), 400),
        ("keys", json!({}), 400),
        ("nothing/a", json!({}), 404),
        ("keys/a/b/c/d", json!({}), 404),
    ] {
        assert_eq!(transit.refusal(Write, path, arguments).await.0, status, "{path}");
    }
    assert!(
        transit
            .names()
            .await
            .iter()
            .all(|name| name == "key/id/signs" || name == "key/id/encrypts")
    );
}

#[tokio::test]
async fn new_data_never_gets_a_version_that_is_older_than_its_period() {
    let mut transit = transit();
    transit.write("keys/k", json!({ "auto_rotate_period": "1h" })).await;
    let mut all = Vec::new();
    for (later_ms, version) in [(3_599_999, 1), (1, 2), (1, 2), (36_000_000, 3)] {
        transit.now_ms += later_ms;
        let ciphertext = encrypt(&transit, "k", "text").await;
        assert!(ciphertext.as_str().unwrap().starts_with(&format!("vault:v{version}:")));
        all.push(ciphertext);
    }
    for ciphertext in &all {
        assert_eq!(decrypt(&transit, "k", ciphertext).await, "text");
    }
}
