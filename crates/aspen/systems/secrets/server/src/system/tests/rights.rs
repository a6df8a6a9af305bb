//! Rights hold however a name is spelled, only where they are bound to, and no longer than their source.

use super::*;

async fn create(world: &World, parent: &str, arguments: Value) -> String {
    token_in(&world.write(parent, "auth/token/create", arguments).await.1)
}

async fn log_in(world: &World, login: &Value) -> (u32, Value) {
    world.write("", "auth/approle/login", login.clone()).await
}

#[tokio::test]
async fn the_name_of_a_policy_has_one_spelling() {
    let world = World::new().await;
    let policy = |path: &str, right: &str| json!({ "policy": format!("path {path:?} {{ capabilities = [{right:?}] }}") });
    world.set("sys/policies/acl/all", policy("secret/*", "read")).await;
    world.set("sys/policies/acl/NoProd", policy("secret/data/prod/*", "deny")).await;
    let names = json!({ "policies": ["all", "NoProd"] });
    let login = world.role(names.clone(), Value::Null).await;
    for token in
        [create(&world, &world.root, names).await, token_in(&log_in(&world, &login).await.1)]
    {
        assert_eq!(world.read(&token, "secret/data/prod/db").await.0, 403);
        let (_, shown) = world.read(&token, "auth/token/lookup-self").await;
        assert_eq!(shown["data"]["policies"], json!(["all", "default", "noprod"]));
    }
    let rules = r#"path "sys/policies/acl/*" { capabilities = ["update"] }
        path "sys/policies/acl/Test" { capabilities = ["deny"] }
        path "auth/*" { capabilities = ["create", "update", "sudo"] }"#;
    let token = world.token(rules).await;
    for (name, status) in [("test", 403), ("TEST", 403), (" Test ", 403), ("Other", 204)] {
        let path = format!("sys/policies/acl/{name}");
        assert_eq!(world.write(&token, &path, policy("*", "read")).await.0, status, "{name}");
    }
    for path in ["auth/token/create", "auth/approle/role/web"] {
        assert_eq!(world.write(&token, path, json!({ "policies": "Root" })).await.0, 400);
    }
}

#[tokio::test]
async fn the_child_of_a_revoked_token_is_gone_everywhere() {
    let world = World::new().await;
    let parent = create(&world, &world.root, Value::Null).await;
    let (_, child) = world.write(&parent, "auth/token/create", json!({ "ttl": "1h" })).await;
    let token = token_in(&child);
    let accessor = &child["auth"]["accessor"];
    for _ in 0..2 {
        assert_eq!(
            world.write(&world.root, "auth/token/revoke", json!({ "token": parent })).await.0,
            204
        );
    }
    for (path, arguments, status) in [
        ("auth/token/lookup", json!({ "token": token }), 403),
        ("auth/token/renew", json!({ "token": token }), 400),
        ("auth/token/lookup-accessor", json!({ "accessor": accessor }), 400),
        ("auth/token/renew-accessor", json!({ "accessor": accessor }), 400),
        ("sys/capabilities", json!({ "token": token, "path": "a" }), 400),
    ] {
        assert_eq!(world.write(&world.root, path, arguments).await.0, status, "{path}");
    }
    let (_, listed) =
        world.call(&world.root, Operation::List, "auth/token/accessors", Value::Null).await;
    assert_eq!(listed["data"]["keys"].as_array().unwrap().len(), 1, "only the root token");
}

#[tokio::test]
async fn a_wrapping_token_can_be_revoked_and_names_what_it_wraps() {
    let world = World::new().await;
    for way in ["revoke", "revoke-accessor", "revoke-self"] {
        let info = world.wrapped("auth/token/create", Value::Null).await;
        let token = info["token"].as_str().unwrap();
        world.set("auth/token/lookup", json!({ "token": token })).await;
        world
            .set("auth/token/lookup-accessor", json!({ "accessor": info["wrapped_accessor"] }))
            .await;
        let (caller, arguments) = match way {
            "revoke" => (&world.root[..], json!({ "token": token })),
            "revoke-accessor" => (&world.root[..], json!({ "accessor": info["accessor"] })),
            _ => (token, Value::Null),
        };
        assert_eq!(world.write(caller, &format!("auth/token/{way}"), arguments).await.0, 204);
        assert_eq!(world.write(token, "sys/wrapping/unwrap", Value::Null).await.0, 400);
    }
}

#[tokio::test]
async fn a_periodic_token_renews_while_its_role_exists() {
    let world = World::new().await;
    let login = world.role(json!({ "period": "10m" }), Value::Null).await;
    let (_, answer) = log_in(&world, &login).await;
    assert_eq!(answer["auth"]["lease_duration"], 600);
    let token = token_in(&answer);
    world.set("auth/approle/role/web", json!({ "token_period": "5m" })).await;
    let (_, renewed) = world.write(&token, "auth/token/renew-self", Value::Null).await;
    assert_eq!(renewed["auth"]["lease_duration"], 300);
    world.call(&world.root, Operation::Delete, "auth/approle/role/web", Value::Null).await;
    assert_eq!(world.write(&token, "auth/token/renew-self", Value::Null).await.0, 400);
}

#[tokio::test]
async fn a_secret_id_works_only_in_its_networks() {
    let near = json!("10.0.0.0/24");
    let none = Value::Null;
    for (of_role, own) in [(&near, &none), (&none, &near)] {
        let mut world = World::new().await;
        let role = json!({ "secret_id_bound_cidrs": of_role, "secret_id_num_uses": 1 });
        let login = world.role(role, json!({ "cidr_list": own })).await;
        // A client in the mesh cannot claim an address.
        let call = world.request("", Operation::Write, "auth/approle/login", &login);
        assert_eq!(world.send(call, Origin::Mesh(net_types::EntityId([1; 32]))).await.0, 400);
        world.client = "10.0.1.1:4000";
        assert_eq!(log_in(&world, &login).await.0, 400);
        world.client = "[::ffff:10.0.0.9]:4000";
        assert_eq!(log_in(&world, &login).await.0, 200, "refused logins use nothing up");
    }
}

#[tokio::test]
async fn a_token_and_its_children_work_only_in_its_networks() {
    let mut world = World::new().await;
    world.token(r#"path "auth/token/create" { capabilities = ["update"] }"#).await;
    let role = json!({ "token_bound_cidrs": ["10.0.0.0/16"], "token_policies": "test" });
    let login = world.role(role, json!({ "token_bound_cidrs": "10.0.0.1" })).await;
    let wider = json!({ "token_bound_cidrs": "10.0.0.0/8" });
    assert_eq!(world.write(&world.root, "auth/approle/role/web/secret-id", wider).await.0, 400);
    let token = token_in(&log_in(&world, &login).await.1);
    let child = create(&world, &token, Value::Null).await;
    for (client, status) in [("10.0.0.1:1", 200), ("10.0.0.2:1", 403)] {
        world.client = client;
        for token in [&token, &child] {
            assert_eq!(world.read(token, "auth/token/lookup-self").await.0, status);
        }
    }
}

#[tokio::test]
async fn a_token_without_the_default_policy_passes_none_on() {
    let world = World::new().await;
    let parent = world.token(r#"path "auth/token/create" { capabilities = ["update"] }"#).await;
    let child = create(&world, &parent, json!({ "no_default_policy": true })).await;
    let (_, answer) = world.write(&child, "auth/token/create", json!({ "policies": "test" })).await;
    assert_eq!(answer["auth"]["policies"], json!(["test"]));
}

#[tokio::test]
async fn credentials_whose_rows_outlast_the_revocation_of_their_key_are_refused() {
    let world = World::new().await;
    let key = net_types::EntityId([7; 32]);
    let lineage = Lineage::default().bound_to(key);
    let root = crate::token::Token::new(vec!["root".to_owned()], 0, world.now_ms);
    let root = crate::token::Token { lineage, ..root }.store(&world.system.rows, world.now_ms);
    let world = World { root: root.await.unwrap().text.expose().to_owned(), ..world };
    let orphan = create(&world, &world.root, json!({ "no_parent": true })).await;
    let login = world.role(json!({}), Value::Null).await;
    let session = token_in(&log_in(&world, &login).await.1);
    let wrapped = world.wrapped("sys/wrapping/wrap", json!({ "a": 1 })).await;
    world.store.set(aspen_auth::key_revocation(&key), "").await.unwrap();
    for token in [&orphan, &session] {
        assert_eq!(world.read(token, "auth/token/lookup-self").await.0, 403);
    }
    assert_eq!(log_in(&world, &login).await.0, 400);
    let wrapped = wrapped["token"].as_str().unwrap();
    assert_eq!(world.write(wrapped, "sys/wrapping/unwrap", Value::Null).await.0, 400);
}
