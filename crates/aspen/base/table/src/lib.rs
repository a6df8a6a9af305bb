//! Typed tables in the replicated store. A system declares each kind of row once, as a [`Table`].
//!
//! ```text
//! const VISITS: Table<String, u64> = Table::new("visits", "_sys:visits/{}");
//!
//! VISITS.get(&store, &page).await?;                          one row
//! VISITS.scan().after(&page).limit(100).page(&store).await?; many rows (Scan)
//! VISITS.watch(&store).next().await;                         all rows, then their changes (Watch)
//! site.update(request_id, |txn| async move { .. }).await?;   a change that depends on rows (Txn)
//! ```
//!
//! A table with [columns](Table::columns) can also be read by its [readers](Table::readers), through
//! [`requests`].
//!
//! Invariants: each key belongs to one table and names one row; a transaction commits only if no row that it
//! has read has changed; reading a damaged row by its key fails, while scans and watches skip and log it.

mod any_store;
mod audit;
mod column;
mod credentials;
mod key;
pub mod limits;
mod migration;
pub mod requests;
mod scan;
mod table;
mod txn;
pub mod undo;
mod update;
mod watch;

pub use any_store::AnyStore;
pub use audit::{AUDIT, AuditEffect, AuditLine};
pub use column::Column;
pub use credentials::end_credentials;
pub use key::{Hex, KeyPart, KeyWriter, Only, RowKey, StartsWith};
pub use migration::{Migration, fit_to_level};
pub use scan::{Change, Page, Scan, count_damaged};
pub use table::{AnyTable, Digest, PartRole, Row, Table, check_tables};
pub use txn::Txn;
pub use update::{REPLIES, Transactor};
pub use watch::{Update, Watch};
