//! The system over a store in memory, with all engines.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::future::ready;
use std::sync::Arc;

use aspen_api::service::{BoxFuture, Origin};
use aspen_api::{ApiError, ErrorCode, KeyValueStore};
use aspen_kv::MemoryStore;
use aspen_table::AnyStore;
use serde_json::json;
use tempfile::TempDir;

use super::*;
use crate::audit_trail::Logs;
use crate::cipher::SecretKey;
use crate::key_file::KeyFile;
use crate::unsealer::{Members, Unsealer};

mod arguments;
mod audit;
mod limits;
mod logins;
mod mounts;
mod restrictions;
mod rights;

/// Members that may have the key.
pub(crate) struct Others(pub(crate) Option<SecretKey>);

impl Members for Others {
    fn ask<'m>(
        &'m self,
        is_right: &'m (dyn Fn(&SecretKey) -> bool + Send + Sync),
    ) -> BoxFuture<'m, Option<SecretKey>> {
        Box::pin(ready(self.0.clone().filter(is_right)))
    }
}

/// An unsealer of a node whose files are in `folder`.
pub(crate) fn unsealer(store: &AnyStore, folder: &TempDir, others: Option<SecretKey>) -> Unsealer {
    let key = folder.path().join("seal-key");
    let data = folder.path().join("data");
    std::fs::create_dir_all(&data).unwrap();
    let file = KeyFile::new(&key, &data).unwrap();
    Unsealer::new(store.clone(), Arc::new(Others(others)), Some(file), data.join("root-token"))
}

pub(crate) fn memory() -> AnyStore {
    AnyStore::new(aspen_kv::Store(Arc::new(MemoryStore::new())))
}

/// A cluster's secrets, and the time.
struct World {
    system: Arc<System>,
    store: AnyStore,
    logs: Arc<Logs>,
    folder: TempDir,
    root: String,
    now_ms: u64,
    /// The address that calls come from.
    client: &'static str,
}

impl World {
    async fn new() -> Self {
        let store = memory();
        let folder = tempfile::tempdir().unwrap();
        let unsealer = unsealer(&store, &folder, None);
        let rows = unsealer.unseal(1).await.unwrap().rows.clone();
        let root = std::fs::read_to_string(&unsealer.root_token).unwrap().trim().to_owned();
        let system = System {
            member: Arc::new(aspen_part::testing::SingleNode),
            rows,
            engines: crate::engines().into(),
            check_token: Arc::new(|_, _| {
                let error = ApiError::new(ErrorCode::Unauthorized, "no capability token here");
                Box::pin(ready(Err(error)))
            }),
            state: Arc::default(),
            remotes: Arc::default(),
        };
        let system = Arc::new(system);
        let logs = Arc::new(Logs::start(folder.path(), 1, None).unwrap());
        // Not with a call, so that the audit log starts empty.
        let enable = |mounts: &mut crate::mounts::Mounts| {
            let mount = Mount::new("approle", "", serde_json::Map::new());
            Ok(mounts.all.insert("auth/approle/".to_owned(), mount))
        };
        system.rows.edit(&MOUNTS, &aspen_table::Only, enable).await.unwrap();
        Self { system, store, logs, folder, root, now_ms: 1_000_000, client: "10.0.0.1:4000" }
    }

    async fn call(
        &self,
        token: &str,
        operation: Operation,
        path: &str,
        arguments: Value,
    ) -> (u32, Value) {
        self.send(self.request(token, operation, path, &arguments), Origin::Process).await
    }

    fn request(
        &self,
        token: &str,
        operation: Operation,
        path: &str,
        arguments: &Value,
    ) -> SecretsCall {
        SecretsCall {
            operation,
            path: path.to_owned(),
            token: Some(SecretText::new(token.to_owned())),
            arguments: SecretText::new(arguments.to_string()),
            wrap_seconds: None,
            client: Some(self.client.to_owned()),
        }
    }

    async fn send(&self, call: SecretsCall, origin: Origin) -> (u32, Value) {
        let system = self.system.clone();
        let now_ms = self.now_ms;
        let trail = Arc::new(AuditTrail::new(self.logs.clone(), &call, origin, now_ms));
        let own = trail.clone();
        let reply =
            trail.record(async move { system.call(&call, own).await }, move || now_ms).await;
        (reply.status, serde_json::from_str(reply.body.expose()).unwrap_or(Value::Null))
    }

    /// A write of the root token that succeeds.
    async fn set(&self, path: &str, arguments: Value) -> Value {
        let (status, answer) = self.write(&self.root, path, arguments).await;
        assert!(status < 300, "{path}: {answer}");
        answer
    }

    /// The `wrap_info` of a write of the root token.
    async fn wrapped(&self, path: &str, arguments: Value) -> Value {
        let call = self.request(&self.root, Operation::Write, path, &arguments);
        let call = SecretsCall { wrap_seconds: Some(60), ..call };
        self.send(call, Origin::Process).await.1["wrap_info"].take()
    }

    /// Creates the role `web` and a secret id, and returns the arguments of a login.
    async fn role(&self, settings: Value, secret: Value) -> Value {
        self.set("auth/approle/role/web", settings).await;
        let (_, id) = self.read(&self.root, "auth/approle/role/web/role-id").await;
        let secret = self.set("auth/approle/role/web/secret-id", secret).await;
        json!({ "role_id": id["data"]["role_id"], "secret_id": secret["data"]["secret_id"] })
    }

    /// Every row of secrets with its revision.
    async fn rows(&self) -> aspen_api::kv::ScanResult {
        let all: aspen_api::Prefix = "__secrets:".parse().unwrap();
        self.store.scan(aspen_api::kv::ScanKeys::newest(all)).await.unwrap()
    }

    async fn write(&self, token: &str, path: &str, arguments: Value) -> (u32, Value) {
        self.call(token, Operation::Write, path, arguments).await
    }

    async fn read(&self, token: &str, path: &str) -> (u32, Value) {
        self.call(token, Operation::Read, path, Value::Null).await
    }

    /// A token with one policy.
    async fn token(&self, policy: &str) -> String {
        let (status, answer) =
            self.write(&self.root, "sys/policies/acl/test", json!({ "policy": policy })).await;
        assert_eq!(status, 204, "{answer}");
        let (_, created) = self
            .write(&self.root, "auth/token/create", json!({ "policies": ["test"], "ttl": "1h" }))
            .await;
        token_in(&created)
    }
}

/// The token in the answer of a login or a creation.
fn token_in(answer: &Value) -> String {
    answer["auth"]["client_token"].as_str().unwrap_or_else(|| panic!("{answer}")).to_owned()
}

#[tokio::test]
async fn a_policy_limits_a_token_to_its_paths() {
    let world = World::new().await;
    let token =
        world.token(r#"path "secret/data/app/*" { capabilities = ["create", "read"] }"#).await;
    let data = || json!({ "data": { "password": "hunter2" } });
    assert_eq!(world.write(&token, "secret/data/app/db", data()).await.0, 200);
    assert_eq!(world.write(&token, "secret/data/app/db", data()).await.0, 403, "no update");
    assert_eq!(world.read(&token, "secret/data/app/db").await.1["data"]["data"], data()["data"]);
    for path in [
        "secret/data/other",
        "secret/metadata/app/db",
        "transit/keys/a",
        "pki/roles/a",
        "sys/mounts",
    ] {
        for operation in [
            Operation::Read,
            Operation::Write,
            Operation::Patch,
            Operation::Delete,
            Operation::List,
        ] {
            assert_eq!(
                world.call(&token, operation, path, data()).await.0,
                403,
                "{operation:?} {path}"
            );
        }
    }
    for token in ["", "hvs.x", "root", &format!("{}x", world.root)] {
        assert_eq!(world.read(token, "secret/data/app/db").await.0, 403);
    }
}

#[tokio::test]
async fn a_token_ends_with_its_time_and_with_its_parent() {
    let mut world = World::new().await;
    let parent = world.token(r#"path "auth/token/create" { capabilities = ["update"] }"#).await;
    let (_, child) = world.write(&parent, "auth/token/create", json!({ "ttl": 60 })).await;
    let child = child["auth"]["client_token"].as_str().unwrap();
    let (_, shown) = world.read(child, "auth/token/lookup-self").await;
    assert_eq!((&shown["data"]["ttl"], &shown["data"]["orphan"]), (&json!(60), &json!(false)));
    let wider = json!({ "policies": ["other"] });
    assert_eq!(world.write(&parent, "auth/token/create", wider).await.0, 400);
    assert_eq!(
        world.write(&parent, "auth/token/create", json!({ "policies": ["root"] })).await.0,
        400
    );

    world.now_ms += 30_000;
    assert_eq!(world.write(child, "auth/token/renew-self", json!({})).await.0, 200);
    world.now_ms += 59_000;
    assert_eq!(world.read(child, "auth/token/lookup-self").await.0, 200);
    assert_eq!(world.write(&parent, "auth/token/revoke-self", json!({})).await.0, 204);
    assert_eq!(world.read(child, "auth/token/lookup-self").await.0, 403);
}

#[tokio::test]
async fn a_token_can_be_good_for_some_calls() {
    let world = World::new().await;
    let (_, created) =
        world.write(&world.root, "auth/token/create", json!({ "num_uses": 2 })).await;
    let token = created["auth"]["client_token"].as_str().unwrap();
    for status in [200, 200, 403] {
        assert_eq!(world.read(token, "auth/token/lookup-self").await.0, status);
    }
}

#[tokio::test]
async fn a_role_logs_in_with_a_secret_id() {
    let world = World::new().await;
    let role = "auth/approle/role/web";
    let settings = json!({ "token_policies": "web", "token_ttl": "10m", "secret_id_num_uses": 1 });
    assert_eq!(world.write(&world.root, role, settings).await.0, 204);
    let (_, id) = world.read(&world.root, &format!("{role}/role-id")).await;
    let (_, secret) = world.write(&world.root, &format!("{role}/secret-id"), json!({})).await;
    let login =
        json!({ "role_id": id["data"]["role_id"], "secret_id": secret["data"]["secret_id"] });
    let (status, answer) = world.write("", "auth/approle/login", login.clone()).await;
    assert_eq!((status, &answer["auth"]["policies"]), (200, &json!(["default", "web"])));
    assert_eq!(answer["auth"]["lease_duration"], json!(600));
    assert_eq!(
        world.write("", "auth/approle/login", login).await.0,
        400,
        "it was good for one login"
    );
    let (_, names) =
        world.call(&world.root, Operation::List, "auth/approle/role", Value::Null).await;
    assert_eq!(names["data"]["keys"], json!(["web"]));
}

#[tokio::test]
async fn a_wrapped_answer_is_read_once() {
    let world = World::new().await;
    let info = world.wrapped("sys/wrapping/wrap", json!({ "a": "b" })).await;
    let token = info["token"].as_str().unwrap();
    assert_eq!(world.read(token, "secret/a").await.0, 403, "it can do nothing else");
    let (_, shown) = world.write("", "sys/wrapping/lookup", json!({ "token": token })).await;
    assert_eq!(shown["data"]["creation_path"], json!("sys/wrapping/wrap"));
    let (status, answer) = world.write(token, "sys/wrapping/unwrap", json!({})).await;
    assert_eq!((status, &answer["data"]), (200, &json!({ "a": "b" })));
    assert_eq!(world.write(token, "sys/wrapping/unwrap", json!({})).await.0, 400);
}
