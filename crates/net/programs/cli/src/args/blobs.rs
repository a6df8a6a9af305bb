//! The commands of blobs.

use clap::Subcommand;
use net_node::NodeId;

#[derive(Subcommand)]
pub(crate) enum BlobCommand {
    #[command(flatten)]
    Shared(net_commands::blobs::BlobCommand),
    /// Stop counting a node that is gone for good
    ///
    /// An upload needs most of its copies, and nodes that are gone count for a week. So a mesh that has shrunk
    /// to one node refuses uploads until it has forgotten the others.
    #[command(after_help = "\
Examples:
  net-mesh blob status                          lists the nodes that are gone
  net-mesh blob forget 4f1c0a9be27d3356")]
    Forget {
        /// Id of the node, as `blob status` prints it
        #[arg(value_name = "NODE", value_parser = parse_node)]
        gone: NodeId,
    },
}

fn parse_node(text: &str) -> Result<NodeId, &'static str> {
    let id = u64::from_str_radix(text, 16).ok().filter(|_| text.len() == 16);
    id.map(NodeId).ok_or("expected 16 hexadecimal digits")
}

/// The size of the cache. Unlike other sizes, it may be 0.
pub(super) fn parse_cache_bytes(text: &str) -> Result<u64, String> {
    if text == "0" { Ok(0) } else { super::parse_bytes(text) }
}
