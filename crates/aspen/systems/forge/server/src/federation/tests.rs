//! Two forges without a cluster, which exchange exports through files.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::io::{Read, Write};

use aspen_forge::Branch;
use aspen_forge::requests::NewSettings;
use aspen_kv::{MemoryStore, Store};
use tempfile::NamedTempFile;

use super::*;
use crate::limits::MAX_REFS_PER_TRANSACTION;
use crate::person::Actor;
use crate::push::{Command, Push};
use crate::quarantine::Quarantine;
use crate::{EVENTS, PIPELINE_FILE};

const REPO: &str = "team/app";
const MAIN: &str = "refs/heads/main";
const TOPIC: &str = "refs/heads/topic";
const TAG: &str = "refs/tags/v1";

struct Cluster(SharedRepos);

impl Cluster {
    async fn start() -> Self {
        let store = Store(Arc::new(MemoryStore::new()));
        let site = aspen_part::testing::site(store, tempfile::tempdir().unwrap()).await.unwrap();
        Self(SharedRepos(Forge::new(&site)))
    }

    async fn edit(&self) -> Edit {
        let mut edit = Edit::begin(&self.0.0, &REPO.parse().unwrap(), random()).await.unwrap();
        edit.load_refs().await.unwrap();
        edit
    }

    async fn get(&self, name: &str) -> Option<Oid> {
        self.edit().await.refs.get(name).copied()
    }

    async fn has(&self, oid: Oid) -> bool {
        self.edit().await.git().objects(&[oid.to_string()]).await.unwrap()[0].is_some()
    }

    async fn configure(&self, new: NewSettings) {
        self.0.0.configure(&REPO.parse().unwrap(), &new, None, random()).await.unwrap();
    }

    async fn push(&self, commands: &[Command], options: &[String], objects: Option<Quarantine>) {
        let push = Push {
            forge: self.0.0.clone(),
            repo: REPO.parse().unwrap(),
            id: self.edit().await.row.repo.content_id,
            actor: Actor { name: "alice".parse().unwrap(), may_run_commands: true },
            team: None,
            is_admin: true,
            pages: None,
            is_atomic: false,
        };
        let report = push.run(commands, options, objects).await;
        assert!(report.results.iter().all(Result::is_ok), "{:?}", (report.results, report.notes));
    }

    async fn set(&self, name: &str, new: Option<Oid>) {
        self.push(&[Command { old: self.get(name).await, new, name: name.into() }], &[], None)
            .await;
    }

    /// Pushes a new commit that has a pipeline.
    async fn commit(&self, name: &str, parent: Oid) -> Oid {
        self.commit_with(name, &format!("parent {parent}\n"), &[]).await
    }

    async fn commit_with(&self, name: &str, parents: &str, options: &[String]) -> Oid {
        let cache = self.edit().await.git();
        let scratch = Quarantine::new(&self.0.0, &cache).await.unwrap();
        let write = async |words: &str, input: String| {
            scratch.git.call(words.split(' ')).input(input).run().await.unwrap().oid().unwrap()
        };
        let (folder, file) = PIPELINE_FILE.split_once('/').unwrap();
        let blob = write("hash-object -w --stdin", random().to_string()).await;
        let tree = write("mktree", format!("100644 blob {blob}\t{file}\n")).await;
        let tree = write("mktree", format!("040000 tree {tree}\t{folder}\n")).await;
        let text =
            format!("tree {tree}\n{parents}author a <a> 1 +0000\ncommitter a <a> 1 +0000\n\n");
        let commit = write("hash-object -t commit -w --stdin", text).await;
        let pack = scratch.git.call(["pack-objects", "--revs", "--stdout"]);
        let pack = pack.input(format!("{commit}\n")).bytes().await.unwrap();
        let objects = Quarantine::new(&self.0.0, &cache).await.unwrap();
        std::fs::write(objects.file(Push::PACK), pack).unwrap();
        let command = Command { old: self.get(name).await, new: Some(commit), name: name.into() };
        self.push(&[command], options, Some(objects)).await;
        commit
    }

    async fn fetch(&self, source: &Self) -> NamedTempFile {
        let file = NamedTempFile::new().unwrap();
        source.0.export(REPO, self.0.summary(REPO).await.unwrap(), file.path()).await.unwrap();
        file
    }

    async fn import(&self, file: &NamedTempFile) -> ApiResult<()> {
        self.0.import(REPO, "other", file.path()).await
    }

    /// Also checks that a second import changes nothing.
    async fn follow(&self, source: &Self) {
        let file = self.fetch(source).await;
        self.import(&file).await.unwrap();
        let row = self.edit().await.row;
        self.import(&file).await.unwrap();
        assert_eq!(self.edit().await.row, row);
    }
}

/// A source, its follower, and the commit of `main` that both have.
async fn pair() -> (Cluster, Cluster, Oid) {
    let paris = Cluster::start().await;
    let berlin = Cluster::start().await;
    paris
        .0
        .0
        .create(&REPO.parse().unwrap(), &NewSettings::default(), false, (None, None), 1)
        .await
        .unwrap();
    let first = paris.commit_with(MAIN, "", &[]).await;
    berlin.follow(&paris).await;
    assert_eq!(berlin.get(MAIN).await, Some(first));
    (paris, berlin, first)
}

async fn packed_objects(file: &NamedTempFile) -> u8 {
    let mut start = [0; 12];
    Header::read(file.path()).await.unwrap().1.read_exact(&mut start).unwrap();
    start[11]
}

#[tokio::test]
async fn a_mirror_is_cleared_with_its_source() {
    let (paris, berlin, leaked) = pair().await;
    let stale = berlin.fetch(&paris).await;
    paris.0.0.clear(&REPO.parse().unwrap(), random()).await.unwrap();
    let clean = paris.commit_with(MAIN, "", &[]).await;
    berlin.follow(&paris).await;
    assert!(berlin.import(&stale).await.is_err());
    assert_eq!((berlin.get(MAIN).await, berlin.has(leaked).await), (Some(clean), false));
}

#[tokio::test]
async fn a_protected_mirror_follows_rewrites_deletions_and_the_default_branch() {
    let (paris, berlin, first) = pair().await;
    let protect = vec!["main".parse().unwrap(), "topic".parse().unwrap()];
    let protect_tags = vec!["v*".parse().unwrap()];
    berlin.configure(NewSettings { protect, protect_tags, ..Default::default() }).await;
    for _ in 0..2 {
        let commit = paris.commit(TOPIC, first).await;
        paris.set(TAG, Some(commit)).await;
        assert_eq!(packed_objects(&berlin.fetch(&paris).await).await, 4);
        berlin.follow(&paris).await;
        assert_eq!(berlin.edit().await.refs, paris.edit().await.refs);
    }
    paris
        .configure(NewSettings { default_branch: "topic".parse().ok(), ..Default::default() })
        .await;
    berlin.follow(&paris).await;
    assert_eq!(berlin.edit().await.row.repo.settings.default_branch.as_str(), "topic");
    paris.set(MAIN, None).await;
    berlin.follow(&paris).await;
    assert_eq!(berlin.get(MAIN).await, None);
    // The commits have a pipeline, which only the source runs.
    for (cluster, has_events) in [(paris, true), (berlin, false)] {
        let events = EVENTS.scan().keys(&cluster.0.0.site.store, 1).await.unwrap();
        assert_eq!(events.len(), usize::from(has_events));
    }
}

#[tokio::test]
async fn an_export_changes_only_the_mirror_of_its_repository() {
    let (paris, berlin, first) = pair().await;
    let (rome, ..) = pair().await;
    paris.commit(MAIN, first).await;
    let from_paris = berlin.fetch(&paris).await;
    let refusals = [
        rome.import(&from_paris).await,
        berlin.import(&berlin.fetch(&rome).await).await,
        berlin.0.import(REPO, "third", from_paris.path()).await,
        berlin.0.promote(REPO).await.and(berlin.import(&from_paris).await),
    ];
    assert_eq!(refusals.map(|it| it.unwrap_err().code), [ErrorCode::Conflict; 4]);
    assert_eq!(berlin.get(MAIN).await, Some(first));
    berlin.commit(MAIN, first).await;
}

#[tokio::test]
async fn old_values_of_the_source_do_not_return() {
    let (paris, berlin, first) = pair().await;
    let stale = berlin.fetch(&paris).await;
    let second = paris.commit(MAIN, first).await;
    berlin.follow(&paris).await;
    berlin.import(&stale).await.unwrap_err();
    assert_eq!(berlin.get(MAIN).await, Some(second));
}

#[tokio::test]
async fn a_mirror_takes_only_the_true_bytes_of_the_lfs_objects_that_it_lacks() {
    const OID: &str = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
    let (paris, berlin, _) = pair().await;
    let (data, _hold) = paris.0.0.store_blob(&b"abc"[..], None).await.unwrap();
    let repo = paris.edit().await.row.repo;
    lfs::record(&paris.0.0, &repo, OID, data).await.unwrap();
    let export = berlin.fetch(&paris).await;
    let missing = async || berlin.0.prepare(REPO, "other", export.path()).await.unwrap();
    let file = NamedTempFile::new().unwrap();
    for (content, is_true) in [("abd", false), ("abc", true)] {
        assert_eq!(missing().await, [Attachment { id: OID.into(), bytes: 3 }]);
        std::fs::write(&file, content).unwrap();
        let imported = berlin.0.import_attachment(REPO, "other", OID, file.path()).await;
        assert_eq!(imported.is_ok(), is_true);
    }
    assert_eq!(missing().await, []);
    assert_eq!(Header::read(berlin.fetch(&paris).await.path()).await.unwrap().0.lfs, []);
}

#[tokio::test]
async fn patches_and_notes_stay_at_the_source() {
    let (paris, berlin, first) = pair().await;
    let note = paris.commit("refs/notes/commits", first).await;
    let patch = paris.commit_with(TOPIC, &format!("parent {first}\n"), &["patch=A".into()]).await;
    paris.set(TOPIC, None).await;
    paris.commit(MAIN, first).await;
    berlin.follow(&paris).await;
    assert!(!berlin.has(note).await && !berlin.has(patch).await);
    assert_eq!(berlin.edit().await.refs.len(), 1);
}

#[tokio::test]
async fn one_ref_more_than_a_transaction_holds_arrives() {
    let (paris, berlin, first) = pair().await;
    let tag = |number| Command { old: None, new: Some(first), name: format!("{TAG}.{number}") };
    paris.push(&(0..=MAX_REFS_PER_TRANSACTION).map(tag).collect::<Vec<_>>(), &[], None).await;
    let version = berlin.edit().await.row.version;
    berlin.follow(&paris).await;
    assert_eq!(berlin.edit().await.refs, paris.edit().await.refs);
    assert_eq!(berlin.edit().await.row.version, version + 2);
}

#[tokio::test]
async fn hostile_exports_and_summaries_are_rejected() {
    let (paris, berlin, first) = pair().await;
    paris.commit(MAIN, first).await;
    let file = berlin.fetch(&paris).await;
    let row = berlin.edit().await.row;
    let bytes = std::fs::read(&file).unwrap();
    let header = Header::read(file.path()).await.unwrap().0;
    for length in [0, 3, 20, bytes.len() - 1] {
        std::fs::write(&file, &bytes[..length]).unwrap();
        assert_eq!(berlin.import(&file).await.unwrap_err().code, ErrorCode::InvalidRequest);
    }
    let hidden = ["refs/patches/1/head", "refs/notes/a", "refs/replace/a", "refs/heads/--all"];
    for (name, oid) in hidden.map(|name| (name, first)).into_iter().chain([(MAIN, Oid([7; 20]))]) {
        let refs = vec![ExportedRef { name: name.parse().unwrap(), oid }];
        let mut out = Header { refs, ..header.clone() }.write(file.path()).await.unwrap();
        out.write_all(&bytes[4 + header.to_bytes().len()..]).unwrap();
        assert_eq!(berlin.import(&file).await.unwrap_err().code, ErrorCode::InvalidRequest);
    }
    assert_eq!(berlin.edit().await.row, row);
    assert!(paris.0.export(REPO, "--all\n".into(), file.path()).await.is_err());
    assert!(paris.0.local_name("", "../app").is_err());
}

#[test]
fn encodings_keep_their_bytes() {
    let oid = Oid([9; 20]);
    let branch = "m".parse::<Branch>().unwrap();
    let around = |start: &[u8], end: &[u8]| [start, &oid.0, end].concat();
    let content = RepoId(4);
    let summary =
        CopySummary { version: 2, objects: vec![oid], lfs: vec![5], content: Some(content) };
    assert_eq!(summary.to_bytes(), around(&[2, 1], &[1, 5, 1, 4]));
    let origin = rows::Origin { id: RepoId(1), source: Some("s".into()), version: 2, content };
    assert_eq!(origin.to_bytes(), b"\x01\x01\x01s\x02\x04"[..]);
    let refs = vec![ExportedRef { name: branch.to_ref(), oid }];
    let lfs = vec![LfsObject { oid: "f".into(), bytes: 3 }];
    let header =
        Header { id: RepoId(1), follower_version: 2, default_branch: branch, refs, lfs, content };
    assert_eq!(
        header.to_bytes(),
        around(b"\x01\x02\x01m\x01\x0crefs/heads/m", b"\x01\x01f\x03\x04")
    );
}
