//! The bare repository in which a node keeps a copy of a repository, for git to read.
//!
//! Its file `position` says what it has. Nothing in it is synced to the disk, so it counts only until the
//! machine restarts. A cache that is missing, or from before a restart or a restore, is built again.
//!
//! Invariant: only the holder of the repository's lock changes refs, adds packs or writes the position.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::Path;
use std::sync::{Arc, LazyLock};
use std::{fs, io};

use aspen_api::codec::Wire;
use aspen_api::{Revision, record};
use aspen_forge::{Branch, Oid, RepoName};

use crate::edit::Lock;
use crate::quarantine::Quarantine;
use crate::rows::{self, REFS, RepoRow};
use crate::{ApiResult, Forge, Git, on_disk, random};

/// Refs by their full names.
pub(crate) type Refs = BTreeMap<String, Oid>;

/// `attr.tree` is the empty tree. Git 2.43 would obey `.gitattributes`, which can hide diffs.
const CONFIG: &str = "\
[attr]
tree = 4b825dc642cb6eb9a060e54bf8d69288fbee4904
[core]
repositoryformatversion = 0
bare = true
fsync = none
bigFileThreshold = 32m
[gc]
auto = 0
[pack]
threads = 4
windowMemory = 64m
deltaCacheSize = 64m
[repack]
writeBitmaps = false
updateServerInfo = false
[uploadpack]
allowFilter = true
allowAnySHA1InWant = true
";

/// Names this start of the machine or, where the system does not tell that, of the process.
static BOOT: LazyLock<String> = LazyLock::new(|| {
    fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_else(|_| random().to_string())
});

record! {
    /// The contents of a cache.
    pub struct Position {
        /// The repository.
        pub name: RepoName,
        /// The start of the machine in which the cache was built.
        pub boot: String [64],
        /// A revision of the store at that time.
        pub revision: Revision,
        /// It has all packs up to this one.
        pub last_pack: u64,
        /// The version of the repository whose refs it has; 0 for none.
        pub version: u64,
    }
}

impl Position {
    pub(crate) fn empty(row: &RepoRow, revision: Revision) -> Self {
        Self { name: row.repo.name.clone(), boot: BOOT.clone(), revision, last_pack: 0, version: 0 }
    }

    /// Whether the cache can be trusted. A cache from before `restored` may have pushes that the repository has
    /// lost.
    pub(crate) fn is_valid(&self, row: &RepoRow, restored: Revision) -> bool {
        self.boot == *BOOT
            && self.revision >= restored
            && self.version <= row.version
            && self.last_pack <= row.last_pack
    }

    pub(crate) fn read(cache: &Path) -> Option<Self> {
        Self::from_bytes(fs::read(cache.join("position")).ok()?.into()).ok()
    }

    pub(crate) fn write(&self, cache: &Path) -> io::Result<()> {
        replace(&cache.join("position"), &self.to_bytes())
    }
}

/// Writes a file so that readers see the old or the new content.
fn replace(path: &Path, content: &[u8]) -> io::Result<()> {
    let next = path.with_extension("next");
    fs::write(&next, content)?;
    fs::rename(next, path)
}

/// Removes a folder if it exists.
pub(crate) fn remove(folder: &Path) -> io::Result<()> {
    match fs::remove_dir_all(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// The position of a cache, which is empty afterwards unless it can be trusted.
fn load(cache: &Path, row: &RepoRow, [restored, revision]: [Revision; 2]) -> io::Result<Position> {
    let is_valid = |known: &Position| {
        known.is_valid(row, restored)
            && ["HEAD", "config", "packed-refs", "refs", "objects/pack"]
                .iter()
                .all(|file| cache.join(file).exists())
    };
    if let Some(known) = Position::read(cache).filter(is_valid) {
        return Ok(known);
    }
    remove(cache)?;
    fs::create_dir_all(cache.join("objects/pack"))?;
    fs::create_dir(cache.join("refs"))?;
    fs::write(cache.join("config"), CONFIG)?;
    // A repository must not hide files from its pipeline, or change them, through `git archive`.
    fs::create_dir(cache.join("info"))?;
    fs::write(cache.join("info/attributes"), "* -export-ignore -export-subst\n")?;
    write_refs(cache, &Refs::new(), &row.repo.settings.default_branch)?;
    Ok(Position::empty(row, revision))
}

/// Writes all refs at once, in the format of `git pack-refs`.
fn write_refs(cache: &Path, refs: &Refs, head: &Branch) -> io::Result<()> {
    let mut text = "# pack-refs with: sorted \n".to_owned();
    for (name, oid) in refs {
        writeln!(text, "{oid} {name}").map_err(io::Error::other)?;
    }
    replace(&cache.join("packed-refs"), text.as_bytes())?;
    let head = format!("ref: {}\n", head.to_ref());
    match fs::read_to_string(cache.join("HEAD")) {
        Ok(known) if known == head => Ok(()),
        _ => replace(&cache.join("HEAD"), head.as_bytes()),
    }
}

pub(crate) fn read_refs(cache: &Path) -> io::Result<Refs> {
    let text = fs::read_to_string(cache.join("packed-refs"))?;
    let line = |line: &str| {
        let (oid, name) = line.split_once(' ')?;
        Some((name.to_owned(), oid.parse().ok()?))
    };
    let refs: Option<Refs> = text.lines().skip(1).map(line).collect();
    refs.ok_or_else(|| io::ErrorKind::InvalidData.into())
}

/// Brings a cache to the state that a row had at a revision.
pub(crate) async fn sync(
    forge: Arc<Forge>,
    git: Git,
    (row, created, revision): (RepoRow, Revision, Revision),
    lock: Lock,
) -> ApiResult<()> {
    let cache = git.folder.clone();
    let own = row.clone();
    let restored = forge.site.era().await?.max(created);
    let mut position = on_disk(move || load(&cache, &own, [restored, revision])).await?;
    if position.version == row.version {
        return Ok(());
    }
    let _pending = forge.caches.reserve(&git.folder, &row.repo)?;
    let store = &forge.site.store;
    let id = row.repo.content_id;
    let packs = rows::packs_after(store, (id, position.last_pack), Some(revision));
    let refs = rows::all(store, || REFS.scan().under(&id).at(revision));
    let (packs, refs) = tokio::try_join!(packs, refs)?;
    let refs: Refs = refs.into_iter().map(|row| (row.key.1, row.value.oid)).collect();
    let fetched: u64 = packs.iter().map(|(_, pack)| pack.bytes).sum();
    for (sequence, pack) in packs {
        // The cache counts these bytes already.
        let objects = Quarantine::new(&forge, &Git { team: None, ..git.clone() }).await?;
        objects.fetch(&forge, pack).await?;
        position.last_pack = sequence;
        let position = position.clone();
        on_disk(move || objects.release().and_then(|()| position.write(&objects.git.folder)))
            .await?;
    }
    let cache = git.folder.clone();
    let name = row.repo.name.clone();
    let packs = on_disk(move || finish(&cache, position, &row, &refs)).await?;
    drop(lock);
    forge.chores.after_change(&name, packs, fetched);
    Ok(())
}

/// Writes the refs of a cache that has all packs. Returns the number of its packs.
fn finish(cache: &Path, position: Position, row: &RepoRow, refs: &Refs) -> io::Result<usize> {
    write_refs(cache, refs, &row.repo.settings.default_branch)?;
    Position { version: row.version, last_pack: row.last_pack, ..position }.write(cache)?;
    Ok(crate::quarantine::indexes(&cache.join("objects"))?.len())
}

/// Applies a committed change to a cache that has the version before it, so that the node need not fetch its
/// own pack. Returns the number of packs in the cache.
pub(crate) fn advance(
    cache: &Path,
    (row, refs): (&RepoRow, &Refs),
    objects: Option<&Quarantine>,
) -> io::Result<usize> {
    let Some(position) = Position::read(cache).filter(|known| known.version + 1 == row.version)
    else {
        return Ok(0);
    };
    objects.map(Quarantine::release).transpose()?;
    finish(cache, position, row, refs)
}
