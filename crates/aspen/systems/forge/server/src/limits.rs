//! Limits of the forge in a node.

use core::time::Duration;

/// Maximum number of binary files of one diff that are compared again as text; up to 2 KiB of git's arguments
/// each.
pub const MAX_FORCED_TEXT_FILES: usize = 100;
/// Maximum size of such a file in bytes. Git has both versions in memory.
pub const MAX_FORCED_TEXT_BYTES: usize = 1 << 20;
/// Maximum size in bytes of the pack of one push. While it is checked, it is on the disk twice.
pub const MAX_PUSH_BYTES: u64 = 2 << 30;
/// Maximum size in bytes of a fetch request, of the list of refs in a push, or of a compressed request; all in
/// memory.
pub const MAX_GIT_REQUEST_BYTES: usize = 16 << 20;
/// Maximum number of refs per repository. A push reads them all, about 100 bytes each.
pub const MAX_REFS: usize = 100_000;
/// Maximum number of refs that one transaction changes. A push with more takes several, and cannot be atomic.
pub const MAX_REFS_PER_TRANSACTION: usize = 900;
/// Maximum number of events of one transaction, 500 bytes each. Further refs of the push start no pipeline.
pub const MAX_EVENTS_PER_TRANSACTION: usize = 32;
/// Maximum number of fetches that a node serves at once, and also pushes. Each is a git process.
pub const MAX_GIT_TRANSFERS: usize = 24;
/// Maximum number of concurrent fetches, and of pushes, for one person, with all of their tokens.
pub const MAX_GIT_TRANSFERS_OF_PERSON: usize = 8;
/// Maximum number of other git processes of a node.
pub const MAX_GIT_PROCESSES: usize = 16;
/// Time that work waits for its permit among these; it then fails with `AT_CAPACITY`.
pub const GIT_QUEUE_TIME: Duration = Duration::from_secs(45);
/// Maximum number of bytes that a git process may allocate at once. It bounds the size of a file that is stored
/// as a delta.
pub const MAX_GIT_ALLOCATION_BYTES: u64 = 1 << 30;
/// Maximum memory of a git command that reads or merges.
pub const MAX_GIT_MEMORY_BYTES: u64 = 512 << 20;
/// Maximum memory of a git command that checks or builds a pack: about 300 bytes for each object, and its
/// largest files.
pub const MAX_GIT_PACK_MEMORY_BYTES: u64 = 4 << 30;
/// Maximum size in bytes of a git command's output that is kept in memory, unless the caller sets another
/// limit.
pub const MAX_GIT_OUTPUT_BYTES: usize = 16 << 20;
/// Time for a git command that reads, unless its caller names another limit.
pub const GIT_COMMAND_TIME: Duration = Duration::from_secs(20);
/// Time for a git command that checks or builds a pack, and for one fetch or push.
pub const GIT_PACK_TIME: Duration = Duration::from_secs(3_600);
/// Time for which the forge asks the store again, while the cluster elects a leader.
pub const FORGE_RETRY_TIME: Duration = Duration::from_secs(15);
/// Maximum number of attempts of a change that other changes of its repository overtake.
pub const MAX_EDIT_ATTEMPTS: usize = 50;
/// Changes that a repository's row remembers, so that a repeated request has no second effect; 12 bytes each.
pub const REMEMBERED_EDITS: usize = 128;
/// Maximum number of issues that one merge closes. It reads all changes of each.
pub const MAX_FIXED_ISSUES: usize = 16;
/// Maximum number of rows that one request for a list reads, about 50 ms.
pub const MAX_LISTED_ROWS: usize = 10_000;
/// Maximum number of packs in a cache before git merges them; each slows down every command a little.
pub const MAX_CACHED_PACKS: usize = 24;
/// Pushes after which small packs become one blob. An empty cache needs about 20 ms for each blob.
pub const PUSHES_PER_COMBINATION: u64 = 128;
/// Maximum size in bytes of the packs that become one blob; they are on the disk three times meanwhile.
pub const MAX_COMBINED_BYTES: u64 = 256 << 20;
/// Maximum number of clients that have asked for git through the mesh within [`GIT_GRANT_TIME`]; up to 8 KiB
/// each.
pub const MAX_GIT_GRANTS: usize = 4_096;
/// Time for such a client to begin its call.
pub const GIT_GRANT_TIME: Duration = Duration::from_secs(10);
/// Time for the body of a request that is read whole.
pub const GIT_REQUEST_TIME: Duration = Duration::from_secs(60);
/// Maximum size in bytes of an object of Git LFS. It passes through the node in pieces.
pub const MAX_LFS_OBJECT_BYTES: u64 = 5 << 30;
/// Maximum number of objects in one request of Git LFS, which one read of the store looks up. Clients send 100.
pub const MAX_LFS_BATCH_OBJECTS: usize = 1_000;
/// Maximum size in bytes of such a request, in memory.
pub const MAX_LFS_BATCH_BYTES: usize = 256 << 10;
/// Maximum size in bytes of the node's address in the answer, which has it once for each object.
pub const MAX_LFS_ADDRESS_BYTES: usize = 300;
/// Maximum nesting depth of folders in a commit. Git refuses more than 2,048, and on Windows more than 512.
pub const MAX_TREE_DEPTH: u16 = 500;
/// Maximum size in bytes of the list of one folder, about a million files. The check of a push has one in
/// memory.
pub const MAX_TREE_BYTES: usize = 64 << 20;
/// Maximum number of folders that the check of a push remembers, and also folders that it has yet to read; 22
/// bytes each.
pub const MAX_CHECKED_TREES: usize = 1 << 20;
/// Maximum number of new commits per push. Its check has about 60 bytes of each in memory.
pub const MAX_PUSHED_COMMITS: usize = 2_000_000;
/// Time for the check of the folders of a push.
pub const TREE_CHECK_TIME: Duration = Duration::from_secs(900);
/// Maximum number of patches that one push or merge moves to another base, or marks as merged; each takes four
/// writes.
pub const MAX_FOLLOWING_PATCHES: usize = 16;
/// Time for the check of a pushed pack, beside that for its size. A few deltas can describe terabytes.
pub const PACK_CHECK_TIME: Duration = Duration::from_secs(60);
/// Bytes of a pushed pack that add a second to that time.
pub const PACK_CHECK_BYTES_PER_SECOND: u64 = 512 << 10;
/// Maximum number of commits of a base that change files of a patch, and at which its diff is computed again
/// before a merge. Each costs three git processes. After more, the patch must take in its base.
pub const MAX_COMPARED_BASES: usize = 32;
/// Maximum size in bytes of the names of these files, which are arguments of git. With more, every commit of
/// the base counts.
pub const MAX_COMPARED_PATH_BYTES: usize = 64 << 10;
/// Maximum size in bytes of an export to another cluster: all that its mirror lacks, without LFS objects. It
/// is a file in both clusters.
pub const MAX_EXPORT_BYTES: u64 = 16 << 30;
/// Maximum number of LFS objects in a repository that another cluster mirrors; about 200 bytes each in memory.
pub const MAX_MIRRORED_LFS_OBJECTS: usize = 200_000;
/// Maximum size in bytes of the lists in an export, in memory. It holds [`MAX_REFS`] of the largest size, and
/// [`MAX_MIRRORED_LFS_OBJECTS`].
pub const MAX_EXPORT_HEADER_BYTES: u64 = 64 << 20;
/// Maximum number of objects that a follower names to its source; 20 bytes each. With more refs, some objects
/// travel again.
pub const MAX_SUMMARY_OBJECTS: usize = 13_000;
/// Maximum size in bytes of a Pijul change, which is compressed. `pijul` has all of it in memory.
pub const MAX_PIJUL_CHANGE_BYTES: u64 = 128 << 20;
/// Maximum size in bytes of each section of a Pijul change, unpacked. `pijul` has all three in memory.
pub const MAX_PIJUL_SECTION_BYTES: u64 = 512 << 20;
/// Maximum size in bytes of one frame of a section, and of its window. The node has one in memory during a
/// check.
pub const MAX_PIJUL_FRAME_BYTES: u64 = 16 << 20;
/// Maximum number of vertices and references of a Pijul change, about eight for each new file. Each costs a
/// check 56 bytes.
pub const MAX_PIJUL_OUTLINE_ITEMS: usize = 500_000;
/// Maximum size in bytes of a file's name in a Pijul change, with its mode and its encoding.
pub const MAX_PIJUL_NAME_BYTES: u64 = 1_024;
/// Maximum size in bytes of the path in a hunk: `PATH_MAX` of Linux.
pub const MAX_PIJUL_PATH_BYTES: u64 = 4_096;
/// Maximum number of changes that all channels of a Pijul repository take together. A list has 115 bytes for
/// each, in memory.
pub const MAX_PIJUL_LOG_ENTRIES: u64 = 100_000;
const _: () = assert!(MAX_PIJUL_LOG_ENTRIES * 115 < MAX_GIT_OUTPUT_BYTES as u64);
/// Maximum memory of a `pijul` that checks a change or lists a channel. A replay gets twice as much.
pub const MAX_PIJUL_MEMORY_BYTES: u64 = 2 << 30;
/// Maximum number of bytes to which a new change may enlarge Pijul's database in a cache.
pub const MAX_PIJUL_DATABASE_BYTES: u64 = 4 << 30;
/// Time for such a command. Other requests for the repository wait on this node meanwhile.
pub const PIJUL_CHECK_TIME: Duration = Duration::from_secs(120);
/// Changes that one `pijul` applies to a cache; 54 bytes of its arguments each.
pub const PIJUL_REPLAY_BATCH: usize = 256;
/// Maximum number of passwords of one person for one Pijul repository, each with a token. A further one ends
/// the oldest.
pub const MAX_PIJUL_PASSWORDS: usize = 8;
