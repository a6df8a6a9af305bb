//! Limits and intervals of the federation.

use core::time::Duration;

/// Maximum number of keys of a page of a full copy.
pub(crate) const PAGE_KEYS: usize = 4_000;
/// Maximum number of keys that a follower applies in one transaction, unless one revision of the source has
/// changed more. With their claims and comparisons, they hold consensus up about as long as the largest
/// transaction of a client.
pub(crate) const STEP_KEYS: usize = 400;
/// Maximum size in bytes of a page of keys, unless one key or one revision has more. A broken link loses at
/// most one page.
pub(crate) const PAGE_BYTES: usize = 1 << 20;
/// Maximum size in bytes of an answer that the follower does not expect: a change that it has waited for, or
/// the start of a file. Before more bytes travel, the follower hears that it is behind.
pub(crate) const SMALL_BYTES: usize = 64 << 10;
/// Maximum number of repositories or documents in a page.
pub(crate) const PAGE_ITEMS: usize = 1_000;
/// Maximum number of repositories, and again documents, that a cluster follows at one source; about 400 bytes
/// each in the leader's memory.
pub(crate) const MAX_FOLLOWED_ITEMS: usize = 200_000;
/// Maximum number of large values of one source that wait for their transfer; a key each in memory. Further
/// values are skipped.
pub(crate) const MAX_AWAITED_VALUES: usize = 100_000;
/// Maximum number of repositories, and again documents, of one source that are copied at once.
pub(crate) const MAX_COPIES: usize = 8;
/// No large copy starts while so many run, so that small copies find a slot.
pub(crate) const MAX_LARGE_COPIES: usize = 3;
/// Maximum number of attachments of one item that are copied at once.
pub(crate) const MAX_ATTACHMENT_COPIES: usize = 3;
/// Maximum number of files that a member keeps for the transfers of one follower. The oldest goes first.
pub(crate) const MAX_OFFERS: usize = 64;
/// Maximum number of interrupted downloads that a node keeps.
pub(crate) const MAX_PARTIAL_FILES: usize = 256;
/// Maximum number of leaders that a cluster remembers; 14 bytes each. A follower that has missed more compares
/// its data as if the source had gone back in time.
pub(crate) const MAX_TERMS: usize = 256;
/// Bytes of one message of an answer.
pub(crate) const CHUNK_BYTES: usize = 256 << 10;
/// Maximum number of such messages that may be under way: 8 MiB.
pub(crate) const CHUNK_WINDOW: u32 = 32;
/// Maximum size in bytes of the range of a file that one question asks for.
pub(crate) const MAX_RANGE_BYTES: u64 = 8 << 20;
/// Maximum size in bytes of a value that is sent to another cluster. It passes through a file on both sides.
pub(crate) const MAX_LARGE_VALUE_BYTES: u64 = 1 << 30;
/// Maximum memory of the sessions with one source.
pub(crate) const MAX_LINK_BYTES: usize = 128 << 20;
/// Maximum size of a question in bytes. The largest has 1,000 keys, or the call of a plugin.
pub(crate) const MAX_QUESTION_BYTES: usize = 4 << 20;
/// Maximum number of questions whose senders a member checks at the same time.
pub(crate) const MAX_UNCHECKED: usize = 64;
/// Maximum number of questions of one follower that a member works on, with up to 12 MiB each. More wait.
pub(crate) const MAX_QUESTIONS: usize = 6;
/// The same for questions that prepare a file.
pub(crate) const MAX_OPENS: usize = 12;
/// The same for questions that read a range of a file.
pub(crate) const MAX_RANGES: usize = 8;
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
/// Time for one member to accept a session.
pub(crate) const DIAL_TIME: Duration = Duration::from_secs(5);
/// Time for that and for its first answer, which may need a write and a relay.
pub(crate) const WELCOME_TIME: Duration = Duration::from_secs(20);
/// Time after which the next member is dialled too.
pub(crate) const DIAL_STAGGER: Duration = Duration::from_millis(300);
/// Time for an answer, or for a part of a file. The largest page needs 40 kB/s.
pub(crate) const ANSWER_TIME: Duration = Duration::from_secs(300);
/// Time for a forwarded call.
pub(crate) const CALL_TIME: Duration = Duration::from_secs(15);
/// Pause after a first failure. It doubles up to [`WAIT`].
pub(crate) const FIRST_RETRY: Duration = Duration::from_millis(200);
/// Pause after the copy of a repository, a document or a large value has failed.
pub(crate) const ITEM_RETRY: Duration = Duration::from_secs(15);
/// Time for which a member relays after the last request for that.
pub(crate) const RELAY_LIFE: Duration = Duration::from_secs(20);
/// Time between two writes of rows that only record progress.
pub(crate) const SAVE_INTERVAL: Duration = Duration::from_secs(60);
/// Time between two writes of a contact's date.
pub(crate) const CONTACT_INTERVAL: Duration = Duration::from_secs(15);
/// Shortest time between two reports of a follower that has applied changes. The source stores each.
pub(crate) const RECEIPT_INTERVAL: Duration = Duration::from_secs(1);
/// Age from which a source no longer believes the report of a follower.
pub(crate) const MAX_REPORT_AGE: Duration = Duration::from_secs(30);
/// Time that a range of a file should take. Other answers may wait behind it.
pub(crate) const RANGE_TIME: Duration = Duration::from_secs(1);
/// Time for which both sides keep the file of an interrupted transfer.
pub(crate) const TRANSFER_LIFE: Duration = Duration::from_secs(3_600);
/// Time for which a full copy runs before it applies the changes that were made meanwhile.
pub(crate) const COPY_ROUND: Duration = Duration::from_secs(1);
/// Time between two comparisons with a source that has gone back in time.
pub(crate) const STOPPED_RETRY: Duration = Duration::from_secs(60);
/// Time between two updates of metrics and health.
pub(crate) const MONITOR_INTERVAL: Duration = Duration::from_secs(2);
/// Lag from which a follower that fails is a fault of both clusters.
pub(crate) const MAX_FAILING_LAG: Duration = Duration::from_secs(60);
/// The same for a follower that works.
pub(crate) const MAX_WORKING_LAG: Duration = Duration::from_secs(600);
