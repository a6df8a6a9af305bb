//! Loads a plugin: fetches, verifies and compiles its module.
//!
//! Invariant: a module runs only if its bytes have the hash of the manifest. A file that was changed on the
//! disk is fetched again.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use aspen_part::encryption;
use aspen_plugin_api::{Rights, module_hash};
use bytes::Bytes;
use net_types::limits::MAX_WASM_MODULE_BYTES;
use net_wasm::WasmError;

use crate::blobs;
use crate::catalog::{Catalog, Plugin};
use crate::counts::{Counts, Log};
use crate::host::Context;
use crate::running::{CallError, Running, blocking};
use crate::site::{Shared, SignaturePolicy};

/// Time to fetch a module.
const FETCH: Duration = Duration::from_secs(30);

fn fault(code: &'static str, message: impl Into<String>) -> CallError {
    CallError { code, message: message.into() }
}

/// What a node checks before it runs a plugin.
pub(crate) fn check_signature(
    policy: SignaturePolicy,
    plugin: &Plugin,
    catalog: &Catalog,
) -> Result<(), CallError> {
    let installed = &plugin.installed;
    if policy == SignaturePolicy::Off && installed.manifest.reserved_prefixes().is_empty() {
        return Ok(());
    }
    let checked = installed.check_signature();
    checked.map_err(|error| fault("SIGNATURE_INVALID", error.to_string()))?;
    // Keys of the cluster's services are for trusted authors under every policy.
    let reserved = installed.manifest.reserved_prefixes();
    if catalog.is_trusted(installed) || (policy == SignaturePolicy::Verify && reserved.is_empty()) {
        return Ok(());
    }
    let text = match &installed.signature {
        Some(signature) => {
            format!("no trusted author has signed it, but {}", signature.author_pubkey)
        }
        None => "it is not signed by a trusted author, as this node or its prefixes need".into(),
    };
    Err(fault("SIGNER_UNTRUSTED", text))
}

/// Starts a plugin.
pub(crate) async fn load(
    site: &Arc<Shared>,
    plugin: Plugin,
    counts: Arc<Counts>,
    log: Arc<Log>,
) -> Result<Running, CallError> {
    let bytes = fetch(site, &plugin).await?;
    let asked = plugin.installed.manifest.rights();
    let rights = Rights { permissions: asked.permissions.and(&plugin.grant.permissions), ..asked };
    if let [first, ..] =
        &plugin.grant.missing(&Rights { permissions: rights.permissions, ..rights.clone() })[..]
    {
        return Err(fault("PERMISSION_DENIED", format!("the plugin was not granted {first}")));
    }
    let name = plugin.installed.manifest.name.clone();
    let is_ended = AtomicBool::new(false);
    let context = Arc::new(Context {
        name,
        rights,
        call_time: plugin.call_time(),
        site: site.clone(),
        counts,
        log,
        is_ended,
    });
    let mut starting = Starting(Some(context.clone()));
    let site = site.clone();
    let start = move || {
        let engine = site.engine().map_err(|error| fault("FEATURE_DISABLED", error.to_string()))?;
        let is_ended = || context.is_ended.load(Ordering::Relaxed);
        let module = engine.load(&bytes, &format!("plugin {}", context.name), &is_ended);
        Running::start(plugin, context, module.map_err(|error| unloadable(&error))?)
    };
    let ended = || Err(fault("PLUGIN_TRAP", "the plugin could not be started"));
    let running = blocking(start).await.unwrap_or_else(ended)?;
    starting.0 = None;
    Ok(running)
}

fn unloadable(error: &WasmError) -> CallError {
    let code = match error {
        WasmError::CompileLimit(_) => "COMPILE_LIMIT",
        WasmError::NoCompiler => "FEATURE_DISABLED",
        _ if error.is_of_machine() => "PLUGIN_LOADING",
        _ => "ABI_MISMATCH",
    };
    fault(code, error.to_string())
}

/// Ends the compiler and the first calls of a plugin if the node no longer wants it, as when it is disabled.
struct Starting(Option<Arc<Context>>);

impl Drop for Starting {
    fn drop(&mut self) {
        if let Some(context) = &self.0 {
            context.is_ended.store(true, Ordering::Relaxed);
        }
    }
}

/// The module, from this node's folder or from any node that stores it.
async fn fetch(site: &Shared, plugin: &Plugin) -> Result<Bytes, CallError> {
    let hash = plugin.installed.wasm_hash.clone();
    let blob = plugin.installed.blob.clone();
    let is_name = hash.len() == 64 && hash.bytes().all(|byte| byte.is_ascii_hexdigit());
    if !is_name {
        return Err(fault("HASH_MISMATCH", "the manifest has no hash of a module"));
    }
    let path = site.folder.join(format!("{hash}.wasm"));
    if let Some(bytes) = read(&path, &hash).await {
        return Ok(bytes);
    }
    let fetched = tokio::time::timeout(FETCH, blobs::read(&site.node.blobs, &blob)).await;
    let bytes = match fetched {
        Ok(Ok(Some(bytes))) => bytes,
        Ok(Ok(None)) => {
            return Err(fault(
                "PLUGIN_LOADING",
                "no node that answers has the module; retrying. If it lasts, install the plugin again",
            ));
        }
        Ok(Err(error)) => {
            return Err(fault("PLUGIN_LOADING", format!("cannot fetch the module: {error}")));
        }
        Err(_) => return Err(fault("PLUGIN_LOADING", "cannot fetch the module: timeout")),
    };
    if bytes.len() > MAX_WASM_MODULE_BYTES || module_hash(&bytes) != hash {
        return Err(fault("HASH_MISMATCH", "the stored module is not that of the manifest"));
    }
    // The copy lets the node start without others. Without it, the module is fetched again.
    if let Err(error) = keep(&path, &bytes).await {
        tracing::warn!(path = %path.display(), %error, "cannot keep the module of a plugin");
    }
    Ok(bytes)
}

async fn read(path: &Path, hash: &str) -> Option<Bytes> {
    let bytes = encryption::decode(path, tokio::fs::read(path).await.ok()?).ok()?;
    (module_hash(&bytes) == hash).then(|| bytes.into())
}

async fn keep(path: &PathBuf, bytes: &[u8]) -> io::Result<()> {
    let new = path.with_extension("new");
    tokio::fs::create_dir_all(path.parent().unwrap_or(path)).await?;
    tokio::fs::write(&new, encryption::encode(path, bytes)?).await?;
    tokio::fs::rename(&new, path).await
}

/// Removes the modules of plugins that are no longer installed.
pub(crate) async fn remove_others(folder: &Path, needed: &[String]) -> io::Result<()> {
    let mut files = match tokio::fs::read_dir(folder).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        files => files?,
    };
    while let Some(file) = files.next_entry().await? {
        let path = file.path();
        let is_module = path.extension().is_some_and(|suffix| suffix == "wasm");
        let hash = path.file_stem().map(|name| name.to_string_lossy().into_owned());
        if is_module && !hash.is_some_and(|hash| needed.contains(&hash)) {
            tokio::fs::remove_file(path).await?;
        }
    }
    Ok(())
}
