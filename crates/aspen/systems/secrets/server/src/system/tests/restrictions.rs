//! No empty value, second name or new token gets around a restriction.

use super::*;

const ROLE: &str = "auth/approle/role/web";

fn rule(path: &str, rights: &str) -> String {
    format!("path {path:?} {{ capabilities = {:?} }}\n", rights.split(' ').collect::<Vec<_>>())
}

impl World {
    /// A field of the role `web`.
    async fn setting(&self, name: &str) -> Value {
        self.read(&self.root, ROLE).await.1["data"][name].take()
    }

    /// The token of a login with a role that may create any token.
    async fn creator(&self, mut role: Value) -> String {
        self.token(&rule("auth/token/create*", "update sudo")).await;
        role["token_policies"] = json!("test");
        let login = self.role(role, Value::Null).await;
        token_in(&self.write("", "auth/approle/login", login).await.1)
    }
}

#[tokio::test]
async fn an_empty_name_of_a_policy_inherits_nothing() {
    let world = World::new().await;
    for parent in [world.root.clone(), world.creator(json!({})).await] {
        for policies in [json!([""]), json!([" "]), json!(",")] {
            let arguments = json!({ "policies": policies });
            let (_, answer) = world.write(&parent, "auth/token/create", arguments).await;
            assert_eq!(answer["auth"]["policies"], json!(["default"]), "{policies}");
            assert_eq!(answer["auth"]["lease_duration"], crate::limits::MAX_TOKEN_SECONDS);
        }
    }
}

#[tokio::test]
async fn an_empty_value_is_false_or_zero() {
    let world = World::new().await;
    for no in [json!(""), json!(0)] {
        let answer = world.set("auth/token/create", json!({ "ttl": 60, "renewable": no })).await;
        assert_eq!(answer["auth"]["renewable"], false);
    }
    world.set(ROLE, json!({ "token_period": "1h" })).await;
    world.set(ROLE, json!({ "token_period": "" })).await;
    assert_eq!(world.setting("token_period").await, 0);
    // Vault's client sends an empty text for each time of a mount that stays as it is.
    world.set("sys/mounts/pki/tune", json!({ "max_lease_ttl": "1h" })).await;
    world.set("sys/mounts/pki/tune", json!({ "max_lease_ttl": "" })).await;
    assert_eq!(world.read(&world.root, "sys/mounts/pki/tune").await.1["max_lease_ttl"], 3_600);
}

#[tokio::test]
async fn an_empty_restriction_is_not_dropped() {
    let world = World::new().await;
    for _ in 0..2 {
        // As Terraform's provider writes it. Only `options` has conditions.
        world.set("secret/data/a", json!({ "data": {}, "cas": 0 })).await;
    }
    world.set("transit/keys/open", json!({ "exportable": true })).await;
    let mut served = Vec::new();
    for (path, arguments) in [
        ("secret/data/a", json!({ "data": {}, "options": { "cas": "" } })),
        ("transit/keys/open", json!({ "exportable": "" })),
        ("pki/tidy", json!({ "safety_buffer": "" })),
        ("pki/roles/a", json!({ "allowed_ip_sans_cidr": [""] })),
        ("pki/root/generate/internal", json!({ "common_name": "a", "permitted_dns_domains": " " })),
        (ROLE, json!({ "token_bound_cidrs": [""] })),
        (ROLE, json!({ "secret_id_bound_cidrs": "," })),
        (ROLE, json!({ "secret_id_bound_cidrs": [], "bound_cidr_list": "10.0.0.0/8" })),
        (ROLE, json!({ "token_period": 0, "period": "1h" })),
    ] {
        if world.write(&world.root, path, arguments.clone()).await.0 != 400 {
            served.push(format!("{path} {arguments}"));
        }
    }
    assert!(served.is_empty(), "{served:#?}");
}

#[tokio::test]
async fn a_time_below_a_second_is_a_limit() {
    let world = World::new().await;
    for name in ["ttl", "explicit_max_ttl", "period"] {
        let answer = world.set("auth/token/create", json!({ name: "500ms" })).await;
        assert_eq!(answer["auth"]["lease_duration"], 1, "{name}");
    }
    world.set(ROLE, json!({ "secret_id_ttl": "1ms" })).await;
    assert_eq!(world.setting("secret_id_ttl").await, 1);
}

#[tokio::test]
async fn a_role_that_is_read_and_written_back_can_lose_its_policies() {
    let world = World::new().await;
    for (name, value) in
        [("token_policies", json!([])), ("token_policies", json!(["a"])), ("policies", json!([]))]
    {
        world.set(ROLE, json!({ "token_policies": "admin" })).await;
        let mut role = world.read(&world.root, ROLE).await.1["data"].take();
        // A client can only change the fields that it has read.
        let Some(field) = role.get_mut(name) else { continue };
        *field = value.clone();
        world.set(ROLE, role).await;
        assert_eq!(world.setting("token_policies").await, value);
    }
    world.set(ROLE, json!({ "token_policies": "", "policies": "admin" })).await;
    assert_eq!(world.setting("token_policies").await, json!([]));
}

#[tokio::test]
async fn the_name_of_a_role_has_one_spelling() {
    let world = World::new().await;
    let login = world.role(Value::Null, Value::Null).await;
    for denied in ["auth/approle/role/Web*", "auth/+/role/WEB/*"] {
        let rules = rule("*", "update") + &rule(&denied.to_lowercase(), "update");
        let token = world.token(&(rules + &rule(denied, "deny"))).await;
        for name in ["web", "Web", "wEB"] {
            let path = format!("auth/approle/role/{name}/secret-id");
            assert_eq!(world.write(&token, &path, Value::Null).await.0, 403, "{denied} {name}");
        }
    }
    let token = world.token(&rule("auth/approle/role/Web", "delete")).await;
    let deleted = world.call(&token, Operation::Delete, "auth/approle/role/WEB", Value::Null).await;
    assert_eq!((deleted.0, world.write("", "auth/approle/login", login).await.0), (204, 400));
}

#[tokio::test]
async fn a_new_role_needs_the_right_to_create() {
    let world = World::new().await;
    for (right, statuses) in [("update", [403, 403]), ("create", [204, 403]), ("update", [204; 2])]
    {
        let token = world.token(&rule("auth/approle/role/*", right)).await;
        for status in statuses {
            assert_eq!(world.write(&token, ROLE, Value::Null).await.0, status, "{right}");
        }
    }
}

#[tokio::test]
async fn a_token_with_limited_uses_creates_no_orphan() {
    let world = World::new().await;
    let token = world.creator(json!({ "token_num_uses": 3 })).await;
    for path in ["auth/token/create", "auth/token/create-orphan"] {
        assert_eq!(world.write(&token, path, json!({ "no_parent": true })).await.0, 400);
    }
}

#[tokio::test]
async fn an_orphan_works_only_in_the_networks_of_its_creator() {
    let mut world = World::new().await;
    let token = world.creator(json!({ "token_bound_cidrs": "10.0.0.1" })).await;
    let orphan = token_in(&world.write(&token, "auth/token/create-orphan", Value::Null).await.1);
    world.client = "10.0.0.2:1";
    assert_eq!(world.read(&orphan, "auth/token/lookup-self").await.0, 403);
}

#[tokio::test]
async fn a_root_token_with_an_end_creates_none_without() {
    let world = World::new().await;
    let token = token_in(&world.set("auth/token/create", json!({ "ttl": "1h" })).await);
    for path in ["auth/token/create", "auth/token/create-orphan"] {
        assert_eq!(world.write(&token, path, Value::Null).await.0, 400, "{path}");
        assert_eq!(world.write(&token, path, json!({ "ttl": "1h" })).await.0, 200);
    }
}

#[tokio::test]
async fn the_explicit_limit_of_a_login_outlasts_changes_of_its_role() {
    let world = World::new().await;
    let token = world.creator(json!({ "token_explicit_max_ttl": "2m" })).await;
    for (role, seconds) in [
        (json!({ "token_explicit_max_ttl": 0 }), 120),
        (json!({ "token_max_ttl": "1m" }), 60),
        (json!({ "token_max_ttl": 0, "token_period": "1h" }), 120),
    ] {
        world.set(ROLE, role).await;
        let (_, renewed) =
            world.write(&token, "auth/token/renew-self", json!({ "increment": "1h" })).await;
        assert_eq!(renewed["auth"]["lease_duration"], seconds);
    }
}

#[tokio::test]
async fn an_unwrapped_answer_is_wrapped_again_on_request() {
    let world = World::new().await;
    let first = world.wrapped("sys/wrapping/wrap", json!({ "a": 1 })).await;
    let second = world.wrapped("sys/wrapping/unwrap", json!({ "token": first["token"] })).await;
    let answer = world.set("sys/wrapping/unwrap", json!({ "token": second["token"] })).await;
    assert_eq!(answer["data"], json!({ "a": 1 }));
}
