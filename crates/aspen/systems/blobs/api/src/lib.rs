//! Blobs of a cluster: its members store them for each other and for its clients.
//!
//! The bytes go through [`net_blobs`], which knows nodes and no tokens. So a client first asks a member for
//! access, with its token ([`OpenBlobs`]); the member then answers the client's node for a while.
//!
//! ```no_run
//! # async fn example(client: aspen_client::Client) -> Result<(), Box<dyn std::error::Error>> {
//! use aspen_blobs::{ClusterBlobs, Rights};
//! use net_blobs::KeepOptions;
//!
//! let blobs = ClusterBlobs::open(&client, Rights::Write).await?;
//! let film = std::fs::File::open("film.mkv")?;
//! let stored = blobs.put(film, &KeepOptions::named("film.mkv")).await?;
//! println!("{}", stored.hash);
//! # Ok(())
//! # }
//! ```
//!
//! Invariants: a node without a valid grant neither reads nor stores anything; a blob that a row needs is never
//! released, nor is a blob that is held for a row ([`RowBlobs`]).

mod client;
mod error;
mod fence;
mod hold;
pub mod large;
pub mod limits;
mod requests;

pub use client::{Attempts, ClusterBlobs, with_blobs};
pub use error::BlobsError;
pub use fence::{Fence, SWEEP_FENCE};
pub use hold::{HOLDS, Hold, RowBlobs, write_hold};
pub use requests::{HoldBlob, OpenBlobs, Opened, ReleaseBlobs, Released, Rights, each_request};
