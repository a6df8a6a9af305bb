//! What a mirror and its source tell each other about a repository.

use std::fs::File;
use std::io::{Read, Write};
use std::path::Path;

use aspen_api::codec::Wire;
use aspen_api::record;
use aspen_forge::{Branch, Oid, RefName, RepoId};

use crate::limits::{
    MAX_EXPORT_HEADER_BYTES, MAX_MIRRORED_LFS_OBJECTS, MAX_REFS, MAX_SUMMARY_OBJECTS,
};
use crate::{ApiResult, invalid, on_disk};

/// LFS objects are compared in so many groups, so that an export lists only the groups that differ.
const LFS_GROUPS: usize = 128;

record! {
    /// What a mirror has.
    #[derive(Default)]
    pub struct CopySummary {
        /// The version of its repository.
        pub version: u64,
        /// Objects that it has, with their history.
        pub objects: Vec<Oid> [MAX_SUMMARY_OBJECTS],
        /// A checksum for each group of its LFS objects.
        pub lfs: Vec<u64> [LFS_GROUPS],
        /// The source's content that these belong to.
        pub content: Option<RepoId>,
    }

    /// A branch or a tag of the source.
    pub struct ExportedRef {
        /// Its full name.
        pub name: RefName,
        /// Its object.
        pub oid: Oid,
    }

    /// An LFS object of the source.
    pub struct LfsObject {
        /// Its SHA-256, in hexadecimal digits.
        pub oid: String [64],
        /// Its size.
        pub bytes: u64,
    }

    /// The state of the source.
    pub struct Header {
        /// The id that all copies of the repository have in common.
        pub id: RepoId,
        /// The version in the summary that this export answers.
        pub follower_version: u64,
        /// Its default branch.
        pub default_branch: Branch,
        /// All of its branches and tags.
        pub refs: Vec<ExportedRef> [MAX_REFS],
        /// The LFS objects that the mirror may lack.
        pub lfs: Vec<LfsObject> [MAX_MIRRORED_LFS_OBJECTS],
        /// The id of its content. If the summary has named another, the export is complete.
        pub content: RepoId,
    }
}

pub(super) fn is_shared(name: &RefName) -> bool {
    name.branch().is_some() || name.tag().is_some()
}

impl LfsObject {
    /// Its group, and its share of the group's checksum.
    fn group(&self) -> (usize, u64) {
        let [group, .., a, b, c, d, e, f, g, h] = *blake3::hash(self.oid.as_bytes()).as_bytes();
        (usize::from(group) % LFS_GROUPS, u64::from_le_bytes([a, b, c, d, e, f, g, h]))
    }
}

pub(super) fn lfs_sums(objects: &[LfsObject]) -> Vec<u64> {
    let mut sums = vec![0; LFS_GROUPS];
    objects.iter().map(LfsObject::group).for_each(|(group, hash)| sums[group] ^= hash);
    sums
}

impl CopySummary {
    /// The source's objects in the groups that differ at the mirror.
    pub(super) fn may_lack(&self, mut objects: Vec<LfsObject>) -> Vec<LfsObject> {
        let sums = lfs_sums(&objects);
        objects.retain(|object| {
            let (group, _) = object.group();
            self.lfs.get(group) != sums.get(group)
        });
        objects
    }
}

impl Header {
    /// Starts an export. Returns its file, at the offset for the pack.
    pub(super) async fn write(&self, path: &Path) -> ApiResult<File> {
        let bytes = self.to_bytes();
        let path = path.to_owned();
        on_disk(move || {
            let mut file = File::options().write(true).open(path)?;
            file.write_all(&u32::try_from(bytes.len()).unwrap_or(u32::MAX).to_be_bytes())?;
            file.write_all(&bytes).map(|()| file)
        })
        .await
    }

    /// The header of an export, and its file at the start of the pack.
    pub(super) async fn read(path: &Path) -> ApiResult<(Self, File)> {
        let path = path.to_owned();
        let (bytes, file) = on_disk(move || {
            let file = File::open(path)?;
            let mut length = Vec::new();
            let mut bytes = Vec::new();
            (&file).take(4).read_to_end(&mut length)?;
            let length = u64::from(length.try_into().map_or(0, u32::from_be_bytes));
            (&file).take(length.min(MAX_EXPORT_HEADER_BYTES)).read_to_end(&mut bytes)?;
            Ok((bytes, file))
        })
        .await?;
        let header = Self::from_bytes(bytes.into())
            .map_err(|error| invalid(format!("invalid export of a repository: {error}")))?;
        if header.refs.iter().all(|one| is_shared(&one.name)) {
            Ok((header, file))
        } else {
            Err(invalid("the export has a ref that is neither a branch nor a tag"))
        }
    }
}
