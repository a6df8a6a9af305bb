//! Login methods as mounts, templates in policies, and token roles.

use Operation::Delete;

use super::*;

const SELF: &str = "auth/token/lookup-self";

impl World {
    /// The token of a login with the policy `test`, and with metadata.
    async fn member_of(&self, team: &str) -> String {
        let login =
            self.role(json!({ "policies": "test" }), json!({ "metadata": { "team": team } })).await;
        token_in(&self.write("", "auth/approle/login", login).await.1)
    }

    /// Writes the policy `test`, in which `TEAM` is a template. Returns a token that comes from no login.
    async fn templated(&self, policy: &str) -> String {
        let (_, mount) = self.read(&self.root, "sys/auth/approle").await;
        let accessor = mount["accessor"].as_str().unwrap();
        let template = format!("{{{{identity.entity.aliases.{accessor}.metadata.team}}}}");
        self.token(&policy.replace("TEAM", &template)).await
    }

    async fn may_read(&self, token: &str, name: &str) -> bool {
        self.read(token, &format!("secret/data/{name}")).await.0 != 403
    }
}

#[tokio::test]
async fn a_disabled_method_ends_its_roles_its_tokens_and_their_children() {
    let world = World::new().await;
    world.token(r#"path "auth/token/create" { policy = "write" }"#).await;
    let parent = world.member_of("a").await;
    let child = token_in(&world.write(&parent, "auth/token/create", json!({})).await.1);
    assert_eq!(world.call(&world.root, Delete, "sys/auth/approle", Value::Null).await.0, 204);
    let rows = world.rows().await.entries;
    assert!(!rows.iter().any(|row| row.key.as_bytes().starts_with(b"__secrets:system/approle")));
    world.set("sys/auth/approle", json!({ "type": "approle" })).await;
    for token in [parent, child] {
        assert_eq!(world.read(&token, SELF).await.0, 403);
        assert_eq!(
            world.write(&world.root, "auth/token/renew", json!({ "token": token })).await.0,
            400
        );
    }
}

#[tokio::test]
async fn only_sudo_changes_the_login_methods() {
    let world = World::new().await;
    let token = world.token(r#"path "sys/*" { policy = "write" }"#).await;
    for (token, operation, path, kind, status) in [
        (&token, Operation::Write, "sys/auth/a", "jwt", 403),
        (&token, Delete, "sys/auth/approle", "", 403),
        (&token, Operation::Write, "sys/mounts/auth/a", "jwt", 400),
        (&token, Operation::Write, "sys/mounts/a", "jwt", 400),
        (&token, Delete, "sys/mounts/auth/approle", "", 400),
        (&world.root, Delete, "sys/auth/token", "", 400),
        (&world.root, Operation::Write, "sys/auth/a", "kv", 400),
        (&world.root, Operation::Write, "sys/auth/a/role", "jwt", 400),
        (&world.root, Operation::Write, "sys/auth/token/a", "jwt", 400),
    ] {
        assert_eq!(
            world.call(token, operation, path, json!({ "type": kind })).await.0,
            status,
            "{path}"
        );
    }
}

#[tokio::test]
async fn a_chosen_secret_id_works_at_its_own_mount_within_its_times() {
    let world = World::new().await;
    let mount = json!({ "type": "approle", "local": true, "config": { "max_lease_ttl": 60 } });
    assert!(world.set("sys/auth/a/b", mount).await["warnings"][0].to_string().contains("local"));
    for path in ["auth/a/b/role/Login", "auth/approle/role/login"] {
        world.set(path, json!({ "role_id": "id" })).await;
        assert_eq!(world.write("", path, json!({})).await.0, 403);
    }
    for status in [200, 400] {
        let path = "auth/a/b/role/login/custom-secret-id";
        assert_eq!(world.write(&world.root, path, json!({ "secret_id": "old" })).await.0, status);
    }
    let login = json!({ "role_id": "id", "secret_id": "old" });
    assert_eq!(world.write("", "auth/approle/login", login.clone()).await.0, 400);
    let (_, first) = world.write("", "auth/a/b/login", login).await;
    let (_, renewed) =
        world.write(&token_in(&first), "auth/token/renew-self", json!({ "increment": "1h" })).await;
    assert!([first, renewed].iter().all(|it| it["auth"]["lease_duration"] == 60));
}

#[tokio::test]
async fn a_template_takes_no_wildcard_no_folder_and_no_metadata_of_a_child() {
    let world = World::new().await;
    let policy = r#"path "secret/data/TEAM/*" { policy = "read" }
        path "secret/data/TEAM" { policy = "read" }
        path "secret/data/other/{{identity.entity.aliases.auth_jwt_0.metadata.team}}" { policy = "read" }
        path "auth/token/create" { policy = "write" }"#;
    assert!(!world.may_read(&world.templated(policy).await, "a/b/c").await);
    for team in ["a", "b", "*", "a*", "+", "a/b", ""] {
        assert_eq!(
            world.may_read(&world.member_of(team).await, "a/b/c").await,
            team == "a",
            "{team}"
        );
    }
    let forged = json!({ "meta": { "team": "a" } });
    let (_, child) = world.write(&world.member_of("b").await, "auth/token/create", forged).await;
    for (name, expected) in [("b", true), ("a", false), ("other/b", false)] {
        assert_eq!(world.may_read(&token_in(&child), name).await, expected, "{name}");
    }
}

#[tokio::test]
async fn no_value_gets_around_a_templated_deny() {
    let world = World::new().await;
    let policy = r#"path "secret/data/*" { policy = "read" }
        path "secret/data/a/*" { policy = "read" }
        path "secret/data/+/pay/now" { policy = "read" }
        path "secret/data/TEAM/pay/*" { policy = "deny" }"#;
    assert!(!world.may_read(&world.templated(policy).await, "a/pay/now").await);
    for team in ["a", "a/b", "*", "+a"] {
        let token = world.member_of(team).await;
        assert!(!world.may_read(&token, &format!("{team}/pay/now")).await, "{team}");
        assert!(world.may_read(&token, "a/other").await, "{team}");
    }
    assert!(world.may_read(&world.member_of("b").await, "a/pay/now").await);
}

#[tokio::test]
async fn a_token_role_gives_its_policies_and_no_others() {
    let world = World::new().await;
    let role = json!({
        "allowed_policies": "job", "allowed_policies_glob": "r*", "disallowed_policies_glob": "read-s*",
        "orphan": true, "period": 60,
    });
    world.set("auth/token/roles/jobs", role).await;
    world.set("auth/token/roles/open", json!({ "disallowed_policies": "admin" })).await;
    let token = world.token(r#"path "auth/token/create/*" { policy = "write" }"#).await;
    for (role, arguments, status) in [
        ("jobs", json!({ "policies": "read-all" }), 200),
        ("jobs", json!({ "policies": "Read-Salaries" }), 400),
        ("jobs", json!({ "policies": "root" }), 400),
        ("jobs", json!({ "policies": "test" }), 400),
        ("open", json!({}), 200),
        ("open", json!({ "policies": "job" }), 400),
        ("open", json!({ "no_parent": true }), 400),
        ("open", json!({ "period": 60 }), 400),
        ("absent", json!({}), 400),
    ] {
        let answer =
            world.write(&token, &format!("auth/token/create/{role}"), arguments.clone()).await;
        assert_eq!(answer.0, status, "{role} {arguments}");
    }
    let job =
        token_in(&world.write(&token, "auth/token/create/jobs", json!({ "period": 99 })).await.1);
    world.write(&token, "auth/token/revoke-self", json!({})).await;
    let shown = world.read(&job, SELF).await.1["data"].take();
    assert_eq!(
        json!([shown["policies"], shown["period"], shown["role"]]),
        json!([["default", "job"], 60, "jobs"])
    );
    for status in [200, 400] {
        assert_eq!(world.write(&job, "auth/token/renew-self", json!({})).await.0, status);
        world.call(&world.root, Delete, "auth/token/roles/jobs", Value::Null).await;
    }
}
