//! Limits and intervals of the federation.

use core::time::Duration;

/// Maximum number of keys of a page of a full copy.
pub(crate) const PAGE_KEYS: usize = 4_000;
/// Maximum number of keys that a follower applies in one transaction, unless one revision of the source has
/// changed more. With their claims and comparisons, they hold consensus up about as long as the largest
/// transaction of a client.
pub(crate) const STEP_KEYS: usize = 400;
/// Maximum size in bytes of a page of changes, unless one revision has changed more.
pub(crate) const PAGE_BYTES: usize = 1 << 20;
/// Bytes of one part of a file.
pub(crate) const CHUNK_BYTES: usize = 256 << 10;
/// Maximum number of parts of a file that may be under way: 8 MiB.
pub(crate) const CHUNK_WINDOW: u32 = 32;
/// Maximum size in bytes of a value that is sent to another cluster. It passes through a file on both sides.
pub(crate) const MAX_LARGE_VALUE_BYTES: u64 = 1 << 30;
/// Maximum memory of the sessions with one source.
pub(crate) const MAX_LINK_BYTES: usize = 128 << 20;
/// Maximum size of a question in bytes. The largest has 1,000 keys, or the call of a plugin.
pub(crate) const MAX_QUESTION_BYTES: usize = 4 << 20;
/// Maximum number of questions whose senders a member checks at the same time.
pub(crate) const MAX_UNCHECKED: usize = 64;
/// Maximum number of questions of one follower that a member works on, with up to 12 MiB or one file each. More
/// wait.
pub(crate) const MAX_QUESTIONS: usize = 6;
/// Maximum number of plugin calls of one follower that a member works on.
pub(crate) const MAX_CALLS: usize = 16;
/// Maximum number of sources that are asked for one call.
pub(crate) const MAX_FORWARDS: usize = 3;
/// Maximum number of sessions that a member relays to one cluster.
pub(crate) const MAX_RELAYED: usize = 128;
/// Maximum number of own revisions that a follower remembers until it reads their changes. It examines the
/// changes of further ones.
pub(crate) const MAX_OWN_REVISIONS: usize = 100_000;

/// Life of an unused invitation.
pub(crate) const INVITATION_LIFE: Duration = Duration::from_secs(7 * 86_400);
/// Longest wait of a question for a change, and the time between two announcements.
pub(crate) const WAIT: Duration = Duration::from_secs(5);
/// Time for one member to accept a session and answer.
pub(crate) const DIAL_TIME: Duration = Duration::from_secs(5);
/// Time after which the next member is dialled too.
pub(crate) const DIAL_STAGGER: Duration = Duration::from_millis(300);
/// Time for an answer, or for a part of a file. The largest page needs 40 kB/s.
pub(crate) const ANSWER_TIME: Duration = Duration::from_secs(300);
/// Time for a forwarded call.
pub(crate) const CALL_TIME: Duration = Duration::from_secs(15);
/// Pause after a first failure. It doubles up to [`WAIT`].
pub(crate) const FIRST_RETRY: Duration = Duration::from_millis(200);
/// Pause after a repository or a document has failed, since an attempt may copy all of it.
pub(crate) const ITEM_RETRY: Duration = Duration::from_secs(15);
/// Time for which a member relays after the last request for that.
pub(crate) const RELAY_LIFE: Duration = Duration::from_secs(20);
/// Time between two writes of rows that only record progress.
pub(crate) const SAVE_INTERVAL: Duration = Duration::from_secs(60);
/// Time without a current copy after which a failing source is a fault of the cluster.
pub(crate) const MAX_STALE_TIME: Duration = Duration::from_secs(60);
