//! Runs sandboxed plugins on the nodes of a cluster.
//!
//! The cluster's store says which plugins there are (`catalog.rs`); requests of administrators change that
//! (`admin.rs`). Each node follows its own copy of the store and runs what it finds there.
//!
//! Invariants: a plugin does only what its manifest asks for and an administrator has granted; a module runs
//! only if it has the hash of its manifest; a plugin that fails harms neither its node nor others.

mod admin;
mod blobs;
mod catalog;
mod coordination;
mod counts;
mod events;
mod host;
mod intercept;
mod jobs;
mod json;
pub mod limits;
mod modules;
mod plugins;
mod running;
mod service;
mod site;
mod supervisor;
#[cfg(test)]
mod tests;
mod timers;

pub use site::{Settings, SignaturePolicy};

use std::sync::Arc;

use aspen_api::service::Interceptor;
use aspen_part::{InvalidSetting, Part, Site};

use crate::intercept::Intercept;
use crate::plugins::Plugins;
use crate::service::PluginService;
use crate::site::Shared;

/// Plugins as a part of a node.
pub fn part(site: &Site, settings: Settings) -> Result<Part, InvalidSetting> {
    let slots = settings.wasm_job_slots;
    let shared = Arc::new(Shared::new(site.clone(), settings));
    let plugins = Arc::new(Plugins::new(shared.clone()));
    let interceptors: Vec<Arc<dyn Interceptor>> = vec![Arc::new(Intercept(plugins.clone()))];
    let part = Part { interceptors, ..Part::service(PluginService::new(plugins)) }
        .tables(&catalog::TABLES);
    Ok(if slots > 0 { part.work(jobs::run(shared, slots)) } else { part })
}
