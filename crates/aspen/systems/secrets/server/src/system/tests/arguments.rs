//! Every endpoint obeys or rejects each argument.

use Operation::{Delete, List, Patch, Read, Write};

use super::*;

/// Makes a call with an unknown argument, which must change nothing, and then with unset ones, which must work.
async fn probe(world: &World, operation: Operation, path: &str, arguments: Value) -> Value {
    let with = |value: Value| {
        let mut arguments = arguments.clone();
        arguments["unknown"] = value;
        world.call(&world.root, operation, path, arguments)
    };
    let before = world.rows().await.entries;
    let (status, answer) = with(json!("x")).await;
    assert!(status == 400 && answer.to_string().contains("unknown"), "{path}: {status} {answer}");
    assert!(world.rows().await.entries == before, "{path} has changed something");
    let (status, answer) = with(json!("")).await;
    assert!(status < 300, "{path}: {answer}");
    answer
}

#[tokio::test]
async fn tokens_roles_policies_and_mounts_reject_what_they_would_ignore() {
    let world = &World::new().await;
    let write = |path, arguments| probe(world, Write, path, arguments);
    write("sys/policies/acl/a", json!({ "policy": "path \"a\" {}" })).await;
    write("sys/mounts/old", json!({ "type": "kv", "config": { "max_lease_ttl": "1h" } })).await;
    write("sys/mounts/old/tune", json!({ "options": { "version": 2 }, "description": "a" })).await;
    write("sys/auth/approle", json!({ "type": "approle" })).await;
    write("sys/capabilities-self", json!({ "path": "a", "token": world.root })).await;
    let all = json!({
        "policies": ["root"], "no_default_policy": true, "renewable": true, "ttl": "1h", "type": "service",
        "meta": { "a": "b" }, "display_name": "a", "num_uses": 9, "explicit_max_ttl": "2h",
    });
    let token = json!({ "token": token_in(&write("auth/token/create", all).await) });
    write("auth/token/create-orphan", json!({ "renewable": true })).await;
    for path in ["auth/token/lookup", "auth/token/renew", "auth/token/revoke"] {
        write(path, token.clone()).await;
    }
    write("auth/approle/role/a", json!({ "role_id": "id", "token_type": "default" })).await;
    write("auth/approle/role/a/role-id", json!({ "role_id": "other" })).await;
    let secret = write("auth/approle/role/a/secret-id", json!({ "num_uses": 2 })).await;
    let secret = &secret["data"]["secret_id"];
    write("auth/approle/login", json!({ "role_id": "other", "secret_id": secret })).await;
    probe(world, List, "auth/approle/role/a/secret-id", json!({ "limit": 1 })).await;
    write("auth/approle/role/a/secret-id/destroy", json!({ "secret_id": secret })).await;
    world.set("auth/approle/role/a/secret-id/destroy", json!({ "secret_id": secret })).await;
    let wrapped = world.wrapped("sys/wrapping/wrap", json!({ "a": 1 })).await;
    write("sys/wrapping/unwrap", json!({ "token": wrapped["token"] })).await;
    for path in ["sys/policies/acl/a", "auth/approle/role/a", "sys/mounts/old"] {
        probe(world, Read, path, json!({})).await;
        probe(world, Delete, path, json!({})).await;
    }
}

#[tokio::test]
async fn engines_reject_what_they_would_ignore() {
    let world = &World::new().await;
    let name = json!({ "common_name": "a", "format": "der", "ttl": "1h" });
    for (operation, path, arguments) in [
        (Write, "secret/config", json!({ "max_versions": 5 })),
        (Write, "secret/data/a", json!({ "data": { "a": 1 }, "options": { "cas": 0 } })),
        (Patch, "secret/data/a", json!({ "data": { "b": 1 } })),
        (Read, "secret/data/a", json!({ "version": "1" })),
        (Write, "secret/metadata/a", json!({ "custom_metadata": { "a": "b" } })),
        (List, "secret/metadata", json!({})),
        (Write, "secret/destroy/a", json!({ "versions": [1] })),
        (Delete, "secret/metadata/a", json!({})),
        (Write, "transit/keys/a", json!({ "type": "ecdsa-p256", "name": "a" })),
        (Write, "transit/keys/a", json!({ "type": "ecdsa-p256" })),
        (Write, "transit/keys/a/rotate", json!({})),
        (
            Write,
            "transit/sign/a/sha2-256",
            json!({ "input": "", "signature_algorithm": "pkcs1v15" }),
        ),
        (Write, "transit/keys/a/config", json!({ "deletion_allowed": true })),
        (Delete, "transit/keys/a", json!({})),
        (Write, "transit/encrypt/new", json!({ "plaintext": "YQ==", "associated_data": "YQ==" })),
        (Write, "transit/datakey/plaintext/new", json!({ "bits": 128 })),
        (Write, "pki/root/generate/internal", name.clone()),
        (Write, "pki/roles/a", json!({ "allow_any_name": true, "issuer_ref": "default" })),
        (Write, "pki/issue/a", name),
        (Write, "pki/config/urls", json!({ "ocsp_servers": "http://a" })),
        (Write, "pki/config/crl", json!({ "expiry": "24h" })),
        (Read, "pki/crl", json!({})),
        (Write, "pki/tidy", json!({ "tidy_cert_store": true, "safety_buffer": "1h" })),
        (Delete, "pki/root", json!({})),
        (Write, "pki/intermediate/generate/internal", json!({ "common_name": "a" })),
    ] {
        probe(world, operation, path, arguments).await;
    }
}

#[tokio::test]
async fn options_of_vault_that_would_have_no_effect_are_rejected() {
    let world = World::new().await;
    world.set("transit/keys/k", Value::Null).await;
    world.set("transit/keys/open", json!({ "exportable": true })).await;
    let before = world.rows().await.entries;
    for (path, arguments) in [
        ("transit/keys/a", json!({ "managed_key_name": "hsm" })),
        ("transit/keys/k/config", json!({ "auto_rotation": 3600 })),
        ("transit/keys/k", json!({ "type": "ed25519" })),
        ("transit/keys/open/config", json!({ "exportable": false })),
        ("transit/encrypt/k", json!({ "plaintext": "", "context": "YQ==" })),
        ("transit/encrypt/a", json!({ "plaintext": "", "exportable": true })),
        ("transit/encrypt/a", json!({ "batch_input": [{ "plaintext": "", "other": 1 }] })),
        ("transit/hmac/k", json!({ "key_version": 9, "batch_input": [{ "input": "" }] })),
        ("secret/data/a", json!({ "data": {}, "cas": 1 })),
        ("secret/data/a", json!({ "data": {}, "options": { "other": 1 } })),
        ("secret/metadata/a", json!({ "metadata_cas": 0 })),
        ("sys/mounts/a", json!({ "type": "kv", "external_entropy_access": true })),
        ("sys/mounts/a", json!({ "type": "kv-v2", "options": { "version": "1" } })),
        ("sys/mounts/a", json!({ "type": "kv", "config": { "token_type": "batch" } })),
        ("sys/policies/acl/a", json!({ "policy": "path \"a\" {}", "ttl": "1h" })),
        ("auth/token/create", json!({ "entity_alias": "a" })),
        ("auth/token/revoke-orphan", json!({ "token": world.root })),
        ("auth/token/revoke-self", json!({ "token": "hvs.other" })),
        ("auth/approle/role/a", json!({ "token_type": "batch" })),
        ("auth/approle/role/a", json!({ "token_strictly_bind_ip": true })),
        ("auth/approle/role/a", json!({ "period": 1, "token_period": 2 })),
        ("pki/roles/a", json!({ "key_bits": 1024 })),
        ("pki/roles/a", json!({ "ext_key_usage": "Client" })),
        ("pki/roles/a", json!({ "ext_key_usage_oids": "9.1" })),
        ("pki/roles/a", json!({ "policy_identifiers": "1.2.3" })),
        ("pki/root/generate/internal", json!({ "common_name": "a", "key_bits": 1024 })),
    ] {
        assert_eq!(
            world.write(&world.root, path, arguments.clone()).await.0,
            400,
            "{path} {arguments}"
        );
    }
    assert!(world.rows().await.entries == before);
}
