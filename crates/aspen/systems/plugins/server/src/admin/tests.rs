//! Decisions about plugins, over a store in memory.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use aspen_api::kv::ScanKeys;
use aspen_api::service::Origin;
use aspen_api::{ClientId, ErrorCode, KeyValueStore, Revision};
use aspen_kv::{MemoryStore, Store};
use aspen_plugin_api::{InstalledManifest, Manifest, Signature, module_hash};
use net_crypto::EntityKeypair;
use serde_json::json;

use super::*;

/// Runs what waits for nothing, as the store in memory answers at once.
fn now<T>(work: impl Future<Output = T>) -> T {
    match pin!(work).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(done) => done,
        Poll::Pending => panic!("the store in memory answers at once"),
    }
}

struct Admin {
    store: AnyStore,
    stores: Arc<Stores>,
    requests: std::cell::Cell<u64>,
}

impl Admin {
    fn new() -> Self {
        let store = AnyStore::new(Store(Arc::new(MemoryStore::new())));
        let stores = Arc::new(Stores { own: store.clone(), guarded: store.clone() });
        Self { store, stores, requests: 0.into() }
    }

    fn caller(&self, counter: u64) -> Caller {
        let request_id = Some(RequestId { client: ClientId([1; 16]), counter, since: Revision(0) });
        let reach = None;
        let rights = None;
        let team = None;
        let token = None;
        Caller {
            origin: Origin::Process,
            request_id,
            reach,
            rights,
            team,
            is_service: false,
            token,
        }
    }

    fn next(&self) -> Caller {
        self.requests.set(self.requests.get() + 1);
        self.caller(self.requests.get())
    }

    fn install(&self, version: &InstalledManifest) -> Result<PluginInstalled, ApiError> {
        now(install(self.stores.clone(), self.next(), request(version)))
    }

    fn change(&self, name: &str, change: Change) -> Result<PluginChanged, ApiError> {
        let request = ChangePlugin { name: name.into(), change };
        now(super::change(self.stores.clone(), self.next(), request))
    }

    fn trust(&self, author: &EntityKeypair) {
        let request = AddAuthor { key: author.entity_id().to_string(), name: "Ada".into() };
        now(add_author(self.stores.clone(), self.next(), request)).unwrap();
    }

    fn catalog(&self) -> Catalog {
        now(Catalog::read(&self.store, Consistency::Linearizable)).unwrap()
    }

    /// The version that runs.
    fn version(&self, name: &str) -> String {
        self.catalog().plugins[name].installed.manifest.version.clone()
    }

    fn write(&self, key: &str) {
        now(self.store.set(key.parse().unwrap(), "v")).unwrap();
    }

    fn keys(&self) -> Vec<String> {
        let all = now(self.store.scan(ScanKeys::newest(aspen_api::KeyRange::ALL))).unwrap().entries;
        all.iter().map(|entry| entry.key.to_string()).collect()
    }
}

fn request(version: &InstalledManifest) -> InstallPlugin {
    let manifest = serde_json::to_string(version).unwrap();
    InstallPlugin { manifest, is_forced: false, is_approved: false, is_check_only: false }
}

/// A plugin with more fields than a name and a version. Each version has a module of its own.
fn plugin(name: &str, version: &str, more: serde_json::Value) -> InstalledManifest {
    let mut json = json!({ "name": name, "version": version, "handles": ["Ping"] });
    json.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    let (manifest, unknown) = Manifest::parse(&json.to_string()).unwrap();
    assert!(unknown.is_empty(), "{unknown:?}");
    let hash = module_hash(version.as_bytes());
    let guest_name = None;
    let signature = None;
    InstalledManifest {
        manifest,
        wasm_hash: hash.clone(),
        blob: hash,
        enabled: true,
        guest_name,
        signature,
    }
}

fn signed(author: &EntityKeypair, version: InstalledManifest) -> InstalledManifest {
    let module = version.manifest.version.as_bytes();
    let signature = Some(Signature::new(author, module, &version.manifest, 1));
    InstalledManifest { signature, ..version }
}

/// Checks the code of an error, and what its text starts with.
#[track_caller]
fn refused<T: std::fmt::Debug>(result: Result<T, ApiError>, code: ErrorCode, start: &str) {
    let error = result.unwrap_err();
    assert_eq!(error.code, code, "{error}");
    assert!(error.message.starts_with(start), "{error}");
}

fn texts(lines: &[aspen_plugin_api::requests::Line]) -> Vec<&str> {
    lines.iter().map(|line| line.text.as_str()).collect()
}

#[test]
fn more_rights_wait_for_an_administrator() {
    let admin = Admin::new();
    let read = json!({ "kv_prefixes": ["a:"], "permissions": { "kv_read": true } });
    let more = json!({ "kv_prefixes": ["a:"], "permissions": { "kv_read": true, "hooks": true } });
    let one = plugin("a", "1.0.0", read);
    let two = plugin("a", "2.0.0", more);
    assert_eq!(texts(&admin.install(&one).unwrap().asked), Vec::<&str>::new());
    assert_eq!(texts(&admin.install(&two).unwrap().asked), ["hooks"]);
    assert_eq!(admin.version("a"), "1.0.0");
    // Its usual prefix is its own.
    assert_eq!(
        texts(&admin.install(&plugin("a", "1.0.0", json!({}))).unwrap().asked),
        Vec::<&str>::new()
    );
    admin.install(&one).unwrap();
    admin.install(&two).unwrap();
    let listed = now(list(admin.stores.clone(), admin.next(), ListPlugins {})).unwrap().plugins;
    assert_eq!(texts(&listed[0].asked), ["hooks"]);
    assert!(listed[0].pending.as_ref().unwrap().contains("2.0.0"));
    assert!(!admin.catalog().plugins["a"].grant.permissions.hooks);

    assert_eq!(admin.change("a", Change::Approve {}).unwrap().version, "2.0.0");
    let approved = admin.catalog().plugins["a"].clone();
    assert!(approved.grant.permissions.hooks && approved.pending.is_none());
    refused(admin.change("a", Change::Approve {}), ErrorCode::Conflict, "no version of a waits");
    // What was granted stays granted, also for a version that comes back.
    assert_eq!(admin.change("a", Change::Rollback {}).unwrap().version, "1.0.0");
    assert_eq!(texts(&admin.install(&two).unwrap().asked), Vec::<&str>::new());
}

#[test]
fn consent_comes_with_the_request_too() {
    let admin = Admin::new();
    admin.install(&plugin("a", "1.0.0", json!({}))).unwrap();
    let more = plugin("a", "2.0.0", json!({ "permissions": { "signing": true } }));
    let request = InstallPlugin { is_approved: true, ..request(&more) };
    assert!(now(install(admin.stores.clone(), admin.next(), request)).unwrap().asked.is_empty());
    assert_eq!(admin.version("a"), "2.0.0");
}

#[test]
fn rights_of_one_author_are_not_those_of_another() {
    let admin = Admin::new();
    let [ada, eve] = [7, 8].map(|seed| EntityKeypair::from_seed([seed; 32]));
    let version = |version: &str| plugin("a", version, json!({}));
    admin.install(&signed(&ada, version("1.0.0"))).unwrap();
    assert!(admin.install(&signed(&ada, version("1.1.0"))).unwrap().asked.is_empty());
    assert_eq!(admin.install(&signed(&eve, version("2.0.0"))).unwrap().asked.len(), 1);
    assert_eq!(admin.install(&version("3.0.0")).unwrap().asked.len(), 1);
    assert_eq!(admin.version("a"), "1.1.0");
}

#[test]
fn five_versions_can_come_back() {
    let admin = Admin::new();
    for minor in 0..8 {
        admin.install(&plugin("a", &format!("1.{minor}.0"), json!({}))).unwrap();
    }
    for minor in (2..7).rev() {
        let back = admin.change("a", Change::Rollback {}).unwrap();
        assert_eq!(back.version, format!("1.{minor}.0"));
    }
    refused(
        admin.change("a", Change::Rollback {}),
        ErrorCode::Conflict,
        "a has no earlier version",
    );
}

#[test]
fn a_repeated_request_changes_nothing() {
    let admin = Admin::new();
    for version in ["1.0.0", "2.0.0", "3.0.0", "3.0.0"] {
        admin.install(&plugin("a", version, json!({}))).unwrap();
    }
    assert_eq!(admin.catalog().plugins["a"].previous.len(), 2);
    let change = |change, counter| {
        let request = ChangePlugin { name: "a".into(), change };
        now(super::change(admin.stores.clone(), admin.caller(counter), request))
    };
    // The client has lost the first answer.
    for _ in 0..3 {
        assert_eq!(change(Change::Rollback {}, 50).unwrap().version, "2.0.0");
    }
    for _ in 0..3 {
        change(Change::Remove { is_forced: false, should_purge: true }, 51).unwrap();
    }
    refused(change(Change::Rollback {}, 52), ErrorCode::NotFound, "PLUGIN_NOT_FOUND");
}

#[test]
fn a_faulty_manifest_is_refused_with_all_its_problems() {
    let admin = Admin::new();
    let mut version = plugin("a", "1.0.0", json!({ "kv_prefixes": ["a"], "priority": 5 }));
    version.wasm_hash = "x".into();
    version.blob = "y".into();
    let error = admin.install(&version).unwrap_err();
    assert_eq!(error.code, ErrorCode::InvalidRequest);
    for field in ["kv_prefixes:", "priority:", "wasm_hash:", "blob:"] {
        assert!(error.message.contains(field), "{error}");
    }
    let long = plugin(
        "b",
        "1.0.0",
        json!({ "handles": vec![format!("custom:{}", "x".repeat(2_000)); 40] }),
    );
    refused(admin.install(&long), ErrorCode::InvalidRequest, "invalid manifest: the manifest has");
    let request = InstallPlugin { manifest: "{}".into(), ..request(&long) };
    let read = now(install(admin.stores.clone(), admin.next(), request));
    refused(read, ErrorCode::InvalidRequest, "the manifest cannot be read: missing field");
    assert_eq!(admin.catalog().plugins.len(), 0);
}

#[test]
fn a_wrong_signature_is_never_accepted() {
    let admin = Admin::new();
    let author = EntityKeypair::from_seed([7; 32]);
    let right = signed(&author, plugin("a", "1.0.0", json!({})));
    let mut more = right.clone();
    more.manifest.permissions.kv_write = true;
    let other = InstalledManifest { wasm_hash: module_hash(b"other"), ..right.clone() };
    for (version, code) in [(more, "SIGNATURE_INVALID"), (other, "HASH_MISMATCH")] {
        let request = InstallPlugin { is_forced: true, is_approved: true, ..request(&version) };
        let result = now(install(admin.stores.clone(), admin.next(), request));
        refused(result, ErrorCode::InvalidRequest, code);
    }
    admin.install(&right).unwrap();
}

#[test]
fn keys_of_services_need_a_trusted_author() {
    let admin = Admin::new();
    let author = EntityKeypair::from_seed([7; 32]);
    let version = plugin("a", "1.0.0", json!({ "kv_prefixes": ["dns:"] }));
    refused(admin.install(&version), ErrorCode::Forbidden, "PREFIX_RESERVED");
    refused(
        admin.install(&signed(&author, version.clone())),
        ErrorCode::Forbidden,
        "PREFIX_RESERVED",
    );
    admin.trust(&author);
    admin.install(&signed(&author, version)).unwrap();
    // The services may need the keys.
    let purge = Change::Remove { is_forced: true, should_purge: true };
    refused(admin.change("a", purge), ErrorCode::Conflict, "PREFIX_CONFLICT");
    let remove = RemoveAuthor { key: author.entity_id().to_string().to_uppercase() };
    now(remove_author(admin.stores.clone(), admin.next(), remove.clone())).unwrap();
    let twice = now(remove_author(admin.stores.clone(), admin.next(), remove));
    refused(twice, ErrorCode::NotFound, "the cluster does not trust the key");
    admin.change("a", Change::Disable {}).unwrap();
    refused(admin.change("a", Change::Enable {}), ErrorCode::Forbidden, "PREFIX_RESERVED");
}

#[test]
fn a_key_has_one_owner() {
    let admin = Admin::new();
    let with = |name: &str, prefix: &str| plugin(name, "1.0.0", json!({ "kv_prefixes": [prefix] }));
    admin.install(&with("a", "app:x:")).unwrap();
    for prefix in ["app:", "app:x:", "app:x:y:"] {
        refused(admin.install(&with("b", prefix)), ErrorCode::Conflict, "PREFIX_CONFLICT");
    }
    admin.install(&with("b", "app:y:")).unwrap();
    admin.change("a", Change::Disable {}).unwrap();
    admin.install(&with("c", "app:x:")).unwrap();
    refused(admin.change("a", Change::Enable {}), ErrorCode::Conflict, "PREFIX_CONFLICT");
    let purge = Change::Remove { is_forced: true, should_purge: true };
    refused(admin.change("a", purge), ErrorCode::Conflict, "PREFIX_CONFLICT");
}

#[test]
fn plugins_that_are_needed_stay_unless_forced() {
    let admin = Admin::new();
    let needs = |optional| json!({ "dependencies": [{ "name": "base", "optional": optional }] });
    let user = plugin("user", "1.0.0", needs(false));
    refused(admin.install(&user), ErrorCode::Conflict, "DEPENDENCY_MISSING: user: base is not");
    let new = plugin("new", "1.0.0", json!({ "min_api_version": "99.0.0" }));
    refused(admin.install(&new), ErrorCode::Conflict, "API_VERSION_TOO_NEW: new: ");
    let optional = admin.install(&plugin("easy", "1.0.0", needs(true))).unwrap();
    assert_eq!(texts(&optional.warnings), ["easy works without base, which is not installed"]);
    let forced = InstallPlugin { is_forced: true, ..request(&user) };
    let forced = now(install(admin.stores.clone(), admin.next(), forced)).unwrap();
    assert_eq!(forced.warnings.len(), 1);

    admin.install(&plugin("base", "1.0.0", json!({}))).unwrap();
    let remove = |is_forced| Change::Remove { is_forced, should_purge: false };
    refused(
        admin.change("base", remove(false)),
        ErrorCode::Conflict,
        "DEPENDENCY_MISSING: user: base",
    );
    assert_eq!(admin.change("base", Change::Disable {}).unwrap().warnings.len(), 1);
    // It is as broken as before.
    assert_eq!(admin.change("base", remove(true)).unwrap().warnings.len(), 0);
}

#[test]
fn a_removed_plugin_leaves_its_keys_unless_they_are_purged() {
    let admin = Admin::new();
    let version = plugin("a", "1.0.0", json!({ "kv_prefixes": ["a:", "b:"] }));
    let others = ["a", "a;", "c:1"];
    others.iter().for_each(|key| admin.write(key));
    (0..2_500).for_each(|number| admin.write(&format!("a:{number}")));
    admin.write("b:1");
    for (should_purge, left) in [(false, 2_501), (true, 0)] {
        admin.install(&version).unwrap();
        admin.change("a", Change::Remove { is_forced: false, should_purge }).unwrap();
        let catalog = admin.catalog();
        assert!(catalog.plugins.is_empty() && catalog.purges.is_empty());
        let keys = |prefix: &str| {
            let range: aspen_api::Prefix = prefix.parse().unwrap();
            let count = ScanKeys { limit: Some(10_000), ..ScanKeys::newest(range) };
            now(admin.store.scan(count)).unwrap().entries.len()
        };
        assert_eq!(keys("a:") + keys("b:"), left);
    }
    let mut keys = admin.keys();
    keys.retain(|key| !key.starts_with(aspen_table::AnyTable::prefix(&aspen_table::REPLIES)));
    assert_eq!(keys, ["a", "a;", "c:1", "plugins/generation"]);
}

#[test]
fn an_interrupted_purge_is_finished_before_the_keys_get_a_new_owner() {
    let admin = Admin::new();
    let version = plugin("b", "1.0.0", json!({ "kv_prefixes": ["a:"] }));
    admin.write("a:1");
    admin.write(PREFIX_ORDER);
    now(admin.store.set(PREFIX_ORDER.parse().unwrap(), r#"["a:"]"#)).unwrap();
    let decided = install::install(&mut admin.catalog(), &request(&version));
    refused(decided, ErrorCode::ServiceUnavailable, "keys of the removed plugin a are still");
    admin.install(&version).unwrap();
    assert!(!admin.keys().iter().any(|key| key == "a:1" || key == PREFIX_ORDER));
}

const PREFIX_ORDER: &str = "plugins/purges/a";

#[test]
fn a_check_changes_nothing() {
    let admin = Admin::new();
    let version = InstalledManifest { blob: String::new(), ..plugin("a", "1.0.0", json!({})) };
    let check = InstallPlugin { is_check_only: true, ..request(&version) };
    now(install(admin.stores.clone(), admin.next(), check)).unwrap();
    assert_eq!(admin.keys(), Vec::<String>::new());
}

#[test]
fn plugins_and_authors_are_limited() {
    let mut catalog = Catalog::default();
    let version = |number: usize| plugin(&format!("p{number}"), "1.0.0", json!({}));
    for number in 0..aspen_plugin_api::limits::MAX_PLUGINS {
        install::install(&mut catalog, &request(&version(number))).unwrap();
    }
    let next = install::install(&mut catalog, &request(&version(99)));
    refused(next, ErrorCode::Conflict, "the cluster has 64 plugins");
    install::install(&mut catalog, &request(&version(0))).unwrap();
    let author = |seed: u8| EntityKeypair::from_seed([seed; 32]).entity_id().to_string();
    let add =
        |catalog: &mut Catalog, key| trust::add(catalog, &AddAuthor { key, name: "x".into() }, 1);
    for seed in 0..aspen_plugin_api::limits::MAX_TRUSTED_KEYS {
        add(&mut catalog, author(seed as u8)).unwrap();
    }
    refused(add(&mut catalog, author(99)), ErrorCode::Conflict, "the cluster trusts 64 authors");
    add(&mut catalog, author(0)).unwrap();
    refused(add(&mut catalog, "ab".into()), ErrorCode::InvalidRequest, "\"ab\" is no public key");
}

#[test]
fn a_reload_reaches_one_or_all() {
    let admin = Admin::new();
    admin.install(&plugin("a", "1.0.0", json!({}))).unwrap();
    admin.install(&plugin("b", "1.0.0", json!({}))).unwrap();
    let order = |name: Option<&str>| {
        let request = ReloadPlugins { name: name.map(str::to_owned) };
        now(reload(admin.stores.clone(), admin.next(), request))
    };
    order(Some("a")).unwrap();
    order(None).unwrap();
    let catalog = admin.catalog();
    assert_eq!(["a", "b"].map(|name| catalog.plugins[name].reloads), [2, 1]);
    refused(order(Some("c")), ErrorCode::NotFound, "PLUGIN_NOT_FOUND");
}
