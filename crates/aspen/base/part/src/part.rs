//! [`Part`]: the services, tables and background tasks that a system, such as DNS or jobs, adds to a node.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};

use aspen_api::ApiError;
use aspen_api::service::{BoxFuture, Interceptor, Service};
use aspen_table::{AnyTable, check_tables};
use net_types::lock;
use thiserror::Error;

use crate::{Restorer, Undo};

/// The components that a system adds to a node. All fields are optional.
#[derive(Default)]
pub struct Part {
    /// Background tasks. They run on [`Site::pool`](crate::Site::pool) once all services have started,
    /// until the node stops.
    pub work: Vec<BoxFuture<'static, ()>>,
    /// Services that answer API requests.
    pub services: Vec<Arc<dyn Service>>,
    /// Interceptors that answer client requests for certain keys in place of the store.
    pub interceptors: Vec<Arc<dyn Interceptor>>,
    /// The tables of all rows that the system stores. The leader releases the blobs that no row needs.
    pub tables: Vec<&'static dyn AnyTable>,
}

/// The tables of all parts of a node. Clones are handles of the same list.
#[derive(Clone, Default)]
pub struct Tables {
    all: Arc<OnceLock<Vec<&'static dyn AnyTable>>>,
    restorers: Arc<Mutex<BTreeMap<&'static str, Restorer>>>,
}

impl Tables {
    /// Sets the list, once all parts are known. The error names a table that [`check_tables`] refuses.
    pub fn set(&self, mut all: Vec<&'static dyn AnyTable>) -> Result<(), String> {
        all.extend([&aspen_table::REPLIES as &dyn AnyTable, &crate::era::ERA, &crate::QUIET]);
        check_tables(&all)?;
        self.all.set(all).map_err(|_| "the tables of a node do not change".to_owned())
    }

    /// The list. It is complete before any request or work of a part begins.
    pub fn all(&self) -> &[&'static dyn AnyTable] {
        self.all.get().map_or(&[], |all| all)
    }

    /// Lets `aspen restore` bring back things of a kind, such as `bucket`. Call it in the function `part`.
    /// The node holds `restore` for ever, so give it only weak references.
    pub fn restorable<F>(
        &self,
        kind: &'static str,
        restore: impl Fn(Arc<Undo>) -> F + Send + Sync + 'static,
    ) where
        F: Future<Output = Result<(), ApiError>> + Send + 'static,
    {
        lock(&self.restorers).insert(kind, Arc::new(move |undo| Box::pin(restore(undo))));
    }

    /// The kinds that can be restored alone.
    pub fn restorers(&self) -> BTreeMap<&'static str, Restorer> {
        lock(&self.restorers).clone()
    }
}

/// A setting that a system cannot use.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{name}: {text}")]
pub struct InvalidSetting {
    /// The flag, such as `--s3-port`.
    pub name: &'static str,
    /// The problem, and how to fix it.
    pub text: String,
}

impl InvalidSetting {
    /// An error about the flag `name`.
    pub fn new(name: &'static str, text: impl Into<String>) -> Self {
        Self { name, text: text.into() }
    }
}

impl Part {
    /// A part with one service.
    pub fn service(service: impl Service) -> Self {
        Self::default().and(service)
    }

    /// Adds everything of another part.
    pub fn join(&mut self, other: Self) {
        self.services.extend(other.services);
        self.interceptors.extend(other.interceptors);
        self.tables.extend(other.tables);
        self.work.extend(other.work);
    }

    /// The part with more work in the background.
    #[must_use]
    pub fn work(mut self, work: impl Future<Output = ()> + Send + 'static) -> Self {
        self.work.push(Box::pin(work));
        self
    }

    /// The part with more tables.
    #[must_use]
    pub fn tables(mut self, tables: &[&'static dyn AnyTable]) -> Self {
        self.tables.extend(tables);
        self
    }

    /// The part with one more service.
    #[must_use]
    pub fn and(mut self, service: impl Service) -> Self {
        self.services.push(Arc::new(service));
        self
    }
}
