//! `blob`: the shared commands, and one that only a mesh needs.

use net_commands::Mesh;
use net_commands::blobs::run as run_shared;

use crate::args::BlobCommand;
use crate::failure::Failure;
use crate::print::Printer;

pub(crate) async fn run(
    mesh: &Mesh,
    command: &BlobCommand,
    printer: &Printer,
) -> Result<(), Failure> {
    match command {
        BlobCommand::Shared(command) => run_shared(mesh, command, printer).await,
        BlobCommand::Forget { gone } => Ok(mesh.blobs.forget_node(*gone).await?),
    }
}
