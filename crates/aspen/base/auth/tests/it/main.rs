//! Roles, the names of holders, and the certificates of a cluster.
#![allow(clippy::unwrap_used, reason = "a failed expectation is the test's failure")]

use aspen_auth::rights::{Rights, RoleDefinition};
use aspen_auth::{Audience, Capability, Claims, Fact, Grant, Token, Verifier};
use net_crypto::EntityKeypair;

#[test]
fn a_role_covers_lower_roles_in_one_repository_or_in_a_team() {
    let capability = |text: &str| text.parse::<Capability>().unwrap();
    let contains = |outer: &str, inner: &str| capability(outer).contains(&capability(inner));
    assert_eq!(capability("repo-write:Team/App").to_string(), "repo-write:team/app");
    assert!(contains("admin", "repo-admin:") && contains("repo-admin:", "repo-read:team/"));
    assert!(contains("repo-write:team/", "repo-write:team/app") && contains("shell", "pipelines"));
    for (outer, inner) in [
        ("repo-read:", "repo-write:team/app"),
        ("repo-write:", "repo-admin:team/app"),
        ("repo-admin:team/app", "repo-read:team/app2"),
        ("repo-admin:team/app", "repo-read:team/"),
        ("repo-admin:team", "repo-read:team/app"),
        ("repo-admin:", "pipelines"),
        ("pipelines", "shell"),
        ("repo-admin:", "read:"),
        ("full:", "repo-read:"),
    ] {
        assert!(!contains(outer, inner), "{outer} {inner}");
    }
}

#[test]
fn a_holder_cannot_delegate_the_name_of_another_person() {
    let root = EntityKeypair::from_seed([1; 32]);
    let alice = EntityKeypair::from_seed([2; 32]);
    let claims =
        |audience| Claims::root(root.entity_id(), audience, vec![Capability::Delegate {}], 0, 100);
    let own = || claims(Audience::Key { key: alice.entity_id() });
    let holder = |parent: Claims, child: Claims| {
        let token = Token::sign(&root, parent).unwrap().delegate(&alice, child).unwrap();
        let verifier = Verifier { roots: &[root.entity_id()], caller: None, now: 1 };
        verifier.verify(token.record().clone()).unwrap().holder
    };
    let named = || own().named("alice").unwrap();
    let bearer = || claims(Audience::Bearer {});
    assert_eq!(holder(named(), bearer().named("bob").unwrap()), "alice/bob");
    assert_eq!(holder(named(), bearer()), "alice");
    let unnamed = Token::sign(&root, own()).unwrap().id().to_string();
    assert_eq!(
        holder(own(), bearer().named("bob").unwrap()),
        format!("token-{}/bob", &unnamed[..8])
    );
    let facts = vec![Fact { name: "name".to_owned(), value: "\u{1b}[2K\rbob".into() }];
    assert_eq!(holder(named(), Claims { facts, ..bearer() }), "alice");
    assert!(bearer().named("a/b").is_err() && bearer().named("").is_err());
}

/// Logins hold these bytes for years, and backups hold the certificates.
#[test]
fn the_identity_of_a_cluster_keeps_its_bytes() {
    use aspen_api::codec::Wire;
    use aspen_api::{ClusterIdentity, Epoch};
    use aspen_auth::ClusterCertificate;

    let [root, key, node] = [1, 2, 3].map(|seed| EntityKeypair::from_seed([seed; 32]));
    let [root_id, key_id, node_id] = [&root, &key, &node].map(EntityKeypair::entity_id);
    let epoch = Epoch { keys_ms: 5, era: 7 };
    let identity = ClusterIdentity { root: root_id, epoch, is_quiet: true, names: "a:1".into() };
    assert_eq!(identity.to_bytes(), [&root_id.0[..], b"\x05\x07\x01\x03a:1"].concat());

    let signed = |key: &EntityKeypair, domain, fields: &[&[u8]]| {
        let fields = fields.concat();
        [&fields, &[64][..], &key.sign(domain, &[&fields, &[0][..]].concat())].concat()
    };
    let cluster =
        signed(&root, &b"aspen-cluster-certificate-v1"[..], &[&root_id.0, &key_id.0, &[5]]);
    let member = signed(&key, b"aspen-member-certificate-v1", &[&cluster, &node_id.0, &[7, 1]]);
    let issued = ClusterCertificate::sign(&root, key_id, 5).issue(&key, node_id, 7, true);
    assert_eq!(issued.to_bytes(), member);
}

#[test]
fn only_an_administrator_runs_commands_takes_jobs_or_changes_dns() {
    for role in RoleDefinition::all_built_in() {
        let grant = Grant::of(Rights::of(vec![Capability::role(&role.name).unwrap()]));
        for right in [
            "shell",
            "worker:",
            "job:wasm",
            "repo-admin:a/b",
            "policy:root",
            "dns-write:a",
            "admin",
        ] {
            assert_eq!(
                grant.covers(&right.parse().unwrap()),
                role.name == "admin",
                "{} {right}",
                role.name
            );
        }
    }
}

#[test]
fn a_role_reaches_only_the_protected_prefixes_that_it_names() {
    let capability = |text: &str| text.parse::<Capability>().unwrap();
    let mut rights =
        Rights::of(["role:developer", "role:own", "write:a/b/c"].map(capability).into());
    rights
        .roles
        .push(RoleDefinition { name: "own".into(), capabilities: vec![capability("read:a/")] });
    rights.protected.prefixes = ["a/", "a/b/"].map(|it| it.parse().unwrap()).into();
    let grant = Grant::of(rights);
    for open in ["full:a0", "full:a.", "read:a/c", "write:a/b/c"] {
        assert!(grant.covers(&capability(open)), "{open}");
    }
    for closed in ["read:", "read:a/", "write:a/c", "read:a/b/c", "delete:a"] {
        assert!(!grant.covers(&capability(closed)), "{closed}");
    }
    assert!(
        !capability("role:developer").contains(&capability("read:a/")),
        "it could be delegated"
    );
}
