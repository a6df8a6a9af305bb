//! `aspen init --from-etcd`: begins a cluster above the revision of an etcd, and imports its keys.
//!
//! A revision is an index of the log, so only a new cluster can skip revisions. It restores an empty store for
//! that. The file `etcd_revision` of the data folder tells the node, which may run in another process.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::{Arc, Mutex};

use aspen_api::Revision;
use aspen_cluster::BackupRows;
use aspen_command::{Exit, Failure, Outcome, Printer};
use aspen_import_commands::{EtcdImport, INTERRUPTED};
use aspen_kv::Header;
use aspen_kv::export::RawRow;
use net_node::StopSignals;
use net_types::lock;

use super::first_login::connect_for;
use crate::node::identity::{Identity, IdentityError};
use crate::node::on_one_thread;
use crate::node::run_error::RunError;
use crate::node::settings::Settings;
use crate::node::ticket_file::TicketFile;

const FILE: &str = "etcd_revision";
/// Life of the import's token in seconds. An import may follow for weeks, and no file has the token.
const TOKEN_LIFE: u64 = 90 * 86_400;

/// Has the first start of a node skip the revisions of etcd.
pub(super) fn begin(folder: &Path, revision: u64) -> Result<(), IdentityError> {
    let written = aspen_part::write_private(&folder.join(FILE), &revision.to_string());
    written.map_err(|source| IdentityError::File { name: FILE, source })
}

/// The empty store with which the cluster begins, if it replaces an etcd.
pub(crate) fn first_rows(settings: &Settings) -> Result<Option<BackupRows>, IdentityError> {
    let text = match std::fs::read_to_string(settings.data_dir.join(FILE)) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        text => text.map_err(|source| IdentityError::File { name: FILE, source })?,
    };
    let applied_revision: Revision = text.parse().map_err(|_| IdentityError::Damaged(FILE))?;
    let header = Header { applied_revision, level: settings.top_level, ..Header::default() };
    let page = Mutex::new(Some(vec![RawRow::of_header(&header)]));
    Ok(Some(Arc::new(move || Ok(lock(&page).take()))))
}

pub(super) fn failed(failure: Failure) -> RunError {
    if failure.exit == Exit::Usage {
        RunError::Setup(failure.message)
    } else {
        RunError::Unfinished(failure.message)
    }
}

async fn import_into(folder: &Path, import: &EtcdImport) -> Result<Outcome, Failure> {
    let ticket = TicketFile::read(folder)
        .ok_or_else(|| Failure::other("the node has no ticket. Repeat the command"))?;
    let key = Identity::key(folder).map_err(|error| Failure::other(error.to_string()))?;
    let client = connect_for(&key, &ticket, "init", TOKEN_LIFE).map_err(Failure::other)?;
    let outcome = import.run(&client, &Printer::new(false)).await;
    client.shutdown().await;
    outcome
}

fn report(result: Result<Outcome, Failure>) -> Result<(), RunError> {
    let outcome = result.map_err(failed)?;
    outcome.print(&Printer::new(false));
    if outcome.exit == Exit::Done {
        Ok(())
    } else {
        Err(RunError::Unfinished("the import is incomplete".to_owned()))
    }
}

/// Imports into the running node. If the node `stays` in this process, it then waits for a signal to stop.
pub(super) async fn run(folder: &Path, import: EtcdImport, stays: bool) -> Result<(), RunError> {
    let folder = folder.to_owned();
    // This thread may run the consensus, which must not wait for hashes and files.
    let ended =
        net_task::spawn_blocking(move || on_one_thread(import_into(&folder, &import))).await;
    let result =
        ended.ok().flatten().unwrap_or_else(|| Err(Failure::other("the import has failed")));
    if !stays || result.as_ref().is_err_and(|failure| failure.code == INTERRUPTED) {
        return report(result);
    }
    let mut signals = StopSignals::listen_without_hangup().map_err(RunError::Signal)?;
    // Clients may have moved already, so a failed import must not stop their node.
    if let Err(error) = report(result) {
        tracing::error!("{error}");
    }
    net_commands::say("The import has ended. The node runs until Ctrl-C.");
    signals.recv().await;
    Ok(())
}
