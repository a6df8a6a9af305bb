//! The vocabulary of the mesh: identifiers, time, addresses, limits, quotas, and the failures of commands.
//!
//! Invariants: nothing here performs I/O, allocates on a hot path or uses another crate.
//! Values that came from a network are still unchecked: [`EntityId`] only becomes a verified
//! identity once `net-crypto` has checked the point and a handshake has proved possession of the
//! key.

mod address;
mod backoff;
mod bucket;
mod failure;
mod histogram;
mod id;
mod id_map;
pub mod limits;
mod lock;
mod mix;
mod progress;
mod quota;
mod subnet;
mod time;
mod visible;

use net_features as _;

pub use address::{PeerAddr, is_claimable};
pub use backoff::Backoff;
pub use bucket::TokenBucket;
pub use failure::{EXIT_CODES, Exit, Failure};
pub use histogram::Histogram;
pub use id::{CallId, ChannelHash, EntityId, HexError, NodeId, OriginHash, SessionId, StreamId};
pub use id_map::{IdHasher, IdMap};
pub use lock::{Guard, assert_may_wait, lock, lock_for_disk};
pub use mix::mix;
pub use progress::Progress;
pub use quota::{AtCapacity, Quota, QuotaExceeded, QuotaRule};
pub use subnet::{BadSubnet, SubnetPath, Visibility};
pub use time::{Instant, UnixMillis};
pub use visible::{visible, write_log_field};
