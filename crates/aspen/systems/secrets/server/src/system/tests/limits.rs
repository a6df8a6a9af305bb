//! What callers cannot get around: rights that only `sudo` gives, and limits of roles and mounts.

use super::*;

#[tokio::test]
async fn an_authority_is_deleted_with_sudo_only() {
    let world = World::new().await;
    let name = json!({ "common_name": "Team CA" });
    let made = world.write(&world.root, "pki/root/generate/internal", name).await;
    assert_eq!(made.0, 200, "{}", made.1);
    let all = r#"path "pki/*" { capabilities = ["create", "read", "update", "delete", "list"] }"#;
    let sudo = r#"path "pki/*" { capabilities = ["delete", "sudo"] }"#;
    for (policy, status) in [(all, 403), (sudo, 204)] {
        let token = world.token(policy).await;
        for path in ["pki/root", "pki/key/default"] {
            assert_eq!(world.call(&token, Operation::Delete, path, Value::Null).await.0, status);
        }
    }
}

#[tokio::test]
async fn a_secret_id_lasts_no_longer_than_its_role_allows() {
    let world = World::new().await;
    let role = "auth/approle/role/web";
    let settings = json!({ "secret_id_ttl": 60, "secret_id_num_uses": 2 });
    assert_eq!(world.write(&world.root, role, settings).await.0, 204);
    for wanted in
        [json!({}), json!({ "ttl": 0, "num_uses": 0 }), json!({ "ttl": "1h", "num_uses": 9 })]
    {
        let (_, made) = world.write(&world.root, &format!("{role}/secret-id"), wanted).await;
        let limits = (&made["data"]["secret_id_ttl"], &made["data"]["secret_id_num_uses"]);
        assert_eq!(limits, (&json!(60), &json!(2)));
    }
    let shorter = json!({ "ttl": 5, "num_uses": 1 });
    let (_, made) = world.write(&world.root, &format!("{role}/secret-id"), shorter).await;
    assert_eq!(made["data"]["secret_id_ttl"], json!(5));
}

#[tokio::test]
async fn certificates_last_no_longer_than_their_mount_allows() {
    let world = World::new().await;
    let lifetimes = json!({ "default_lease_ttl": "1h", "max_lease_ttl": "24h" });
    assert_eq!(world.write(&world.root, "sys/mounts/pki/tune", lifetimes).await.0, 204);
    let name = json!({ "common_name": "Team CA", "ttl": "8760h" });
    let (_, root) = world.write(&world.root, "pki/root/generate/internal", name).await;
    let now_s = world.now_ms / 1_000;
    assert_eq!(root["data"]["expiration"], json!(now_s + 86_400));
    let role = json!({ "allow_any_name": true });
    assert_eq!(world.write(&world.root, "pki/roles/web", role).await.0, 204);
    let name = json!({ "common_name": "example.com" });
    let (_, issued) = world.write(&world.root, "pki/issue/web", name).await;
    assert_eq!(issued["data"]["expiration"], json!(now_s + 3_600));
}

#[tokio::test]
async fn a_caller_asks_for_the_rights_to_some_paths_at_a_time() {
    let world = World::new().await;
    let ask = |count: usize| {
        let paths: Vec<_> = (0..count).map(|n| format!("secret/{n}")).collect();
        world.write(&world.root, "sys/capabilities-self", json!({ "paths": paths }))
    };
    assert_eq!((ask(100).await.0, ask(101).await.0), (200, 400));
}
