//! Limits of repositories and reviews.

/// Maximum number of repositories per cluster; the row of each has up to 10 KiB, and usually 1 KiB.
pub const MAX_REPOS: usize = 10_000;
/// Maximum size in bytes of the name of the cluster that a mirror follows.
pub const MAX_SOURCE_NAME_BYTES: usize = 64;
/// Maximum number of repositories or reviews in one page of a list; up to 10 KiB each.
pub const MAX_FORGE_PAGE: usize = 500;
/// Maximum size in bytes of the name of a ref.
pub const MAX_REF_NAME_BYTES: usize = 255;
/// Maximum size in bytes of a title or a description, which is one line.
pub const MAX_TITLE_BYTES: usize = 256;
/// Maximum size in bytes of the text of an issue, a patch or a comment.
pub const MAX_COMMENT_BYTES: usize = 64 << 10;
/// Maximum size in bytes of the path of a file that a comment is about.
pub const MAX_COMMENT_PATH_BYTES: usize = 1_024;
/// Maximum number of patterns of protected branches in a repository, and also of protected tags; 255 bytes
/// each.
pub const MAX_PROTECTED_BRANCHES: usize = 16;
/// Maximum number of approvals of one commit that count; up to 700 bytes each.
pub const MAX_APPROVALS: usize = 10;
/// Maximum number of parents per change; 32 bytes each.
pub const MAX_CHANGE_PARENTS: usize = 32;
/// Maximum number of changes per review. Each new change reads them all and checks their signatures, about
/// 0.1 s.
pub const MAX_REVIEW_CHANGES: usize = 2_000;
/// Maximum total size in bytes of all changes of one review, which one answer carries.
pub const MAX_REVIEW_BYTES: usize = 8 << 20;
/// Maximum size in bytes of a diff in an answer.
pub const MAX_DIFF_BYTES: usize = 4 << 20;
/// Maximum number of warnings about the files of a diff; 2 KiB each.
pub const MAX_DIFF_WARNINGS: usize = 100;
/// Maximum number of files with conflicts that an answer names.
pub const MAX_NAMED_CONFLICTS: usize = 20;
/// Maximum size in bytes of the name of such a file, and of a reason why a patch cannot be merged.
pub const MAX_REMARK_BYTES: usize = 2 << 10;
/// Maximum number of reasons why a patch cannot be merged.
pub const MAX_MERGE_OBSTACLES: usize = 8;
/// Maximum number of notices of one transaction, about 200 bytes each.
pub const MAX_NOTICES: usize = 2_000;
/// Size in bytes of the text of a comment above which its notice has no text.
pub const MAX_NOTICE_TEXT_BYTES: usize = 4 << 10;
/// Maximum number of channels of a Pijul repository. One answer names them all, in up to 244 bytes each.
pub const MAX_PIJUL_CHANNELS: usize = 1_000;
