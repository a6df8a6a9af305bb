//! Two forges without a cluster, which exchange exports through files.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use aspen_forge::requests::NewSettings;
use aspen_kv::{MemoryStore, Store};
use tempfile::NamedTempFile;

use super::*;
use crate::limits::MAX_IMPORTED_REFS;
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

    async fn import(&self, file: &NamedTempFile) -> ApiResult<Vec<String>> {
        self.0.import(REPO, SourceId { name: "other", since: 1 }, file.path()).await
    }

    /// Returns the number of conflicts, and checks that a second import changes nothing.
    async fn follow(&self, source: &Self) -> usize {
        let file = self.fetch(source).await;
        let conflicts = self.import(&file).await.unwrap();
        let row = self.edit().await.row;
        self.import(&file).await.unwrap();
        assert_eq!(self.edit().await.row, row);
        conflicts.len()
    }
}

/// A source, its follower, and the commit of `main` that both have.
async fn pair() -> (Cluster, Cluster, Oid) {
    let paris = Cluster::start().await;
    let berlin = Cluster::start().await;
    paris
        .0
        .0
        .create(&REPO.parse().unwrap(), &NewSettings::default(), false, None, 1)
        .await
        .unwrap();
    let first = paris.commit_with(MAIN, "", &[]).await;
    assert_eq!((berlin.follow(&paris).await, berlin.get(MAIN).await), (0, Some(first)));
    (paris, berlin, first)
}

async fn packed_objects(file: &NamedTempFile) -> u8 {
    let mut start = [0; 12];
    Header::read(file.path()).await.unwrap().1.read_exact(&mut start).unwrap();
    start[11]
}

#[tokio::test]
async fn a_copy_follows_rewrites_deletions_and_the_default_branch() {
    let (paris, berlin, first) = pair().await;
    for _ in 0..2 {
        let commit = paris.commit(TOPIC, first).await;
        paris.set(TAG, Some(commit)).await;
        assert_eq!(packed_objects(&berlin.fetch(&paris).await).await, 4);
        assert_eq!(berlin.follow(&paris).await, 0);
        assert_eq!(berlin.edit().await.refs, paris.edit().await.refs);
    }
    paris
        .configure(NewSettings { default_branch: "topic".parse().ok(), ..Default::default() })
        .await;
    paris.set(MAIN, None).await;
    assert_eq!((berlin.follow(&paris).await, berlin.get(MAIN).await), (0, None));
    assert_eq!(berlin.edit().await.row.repo.settings.default_branch.as_str(), "topic");
}

#[tokio::test]
async fn local_changes_stay_and_a_merge_ends_the_conflict() {
    let (paris, berlin, first) = pair().await;
    let ours = berlin.commit(MAIN, first).await;
    assert_eq!(berlin.follow(&paris).await, 0);
    let theirs = paris.commit(MAIN, first).await;
    for _ in 0..2 {
        assert_eq!((berlin.follow(&paris).await, berlin.get(MAIN).await), (1, Some(ours)));
        assert_eq!(packed_objects(&berlin.fetch(&paris).await).await, 0);
    }
    let merge = berlin.commit_with(MAIN, &format!("parent {ours}\nparent {theirs}\n"), &[]).await;
    assert_eq!((berlin.follow(&paris).await, berlin.get(MAIN).await), (0, Some(merge)));
    assert_eq!((paris.follow(&berlin).await, paris.get(MAIN).await), (0, Some(merge)));
    berlin.set(TAG, Some(first)).await;
    for value in [Some(merge), None] {
        paris.set(TAG, value).await;
        assert_eq!((berlin.follow(&paris).await, berlin.get(TAG).await), (1, Some(first)));
    }
}

#[tokio::test]
async fn a_namesake_of_the_source_or_of_its_repository_overwrites_nothing() {
    for is_same_repo in [false, true] {
        let (paris, berlin, first) = pair().await;
        paris.set(TAG, Some(first)).await;
        berlin.follow(&paris).await;
        paris.set(TAG, None).await;
        let before = berlin.edit().await.refs;
        let (source, since) = if is_same_repo { (paris, 2) } else { (pair().await.0, 1) };
        source.commit_with(MAIN, "", &[]).await;
        for _ in 0..2 {
            let file = berlin.fetch(&source).await;
            let conflicts = berlin
                .0
                .import(REPO, SourceId { name: "other", since }, file.path())
                .await
                .unwrap();
            assert_eq!((conflicts.len(), &berlin.edit().await.refs), (1, &before));
        }
    }
}

#[tokio::test]
async fn a_source_cannot_drop_local_commits_that_it_has_built_on() {
    let (paris, berlin, first) = pair().await;
    let ours = berlin.commit(TOPIC, first).await;
    paris.follow(&berlin).await;
    let theirs = paris.commit(TOPIC, ours).await;
    assert_eq!(berlin.follow(&paris).await, 0);
    paris.set(TOPIC, None).await;
    assert_eq!((berlin.follow(&paris).await, berlin.get(TOPIC).await), (1, Some(theirs)));
}

#[tokio::test]
async fn a_protected_branch_is_a_conflict() {
    let (paris, berlin, first) = pair().await;
    let protect = vec!["main".parse().unwrap(), "topic".parse().unwrap()];
    berlin.configure(NewSettings { protect, ..Default::default() }).await;
    paris.set(TOPIC, Some(paris.commit(MAIN, first).await)).await;
    assert_eq!(berlin.follow(&paris).await, 2);
    assert_eq!(berlin.edit().await.refs, [(MAIN.to_owned(), first)].into());
}

#[tokio::test]
async fn an_echo_undoes_no_commit_rewind_or_deletion() {
    let (paris, berlin, first) = pair().await;
    let second = paris.commit(MAIN, first).await;
    let third = paris.commit(MAIN, second).await;
    for value in [Some(third), Some(first), None] {
        paris.set(TOPIC, Some(second)).await;
        berlin.follow(&paris).await;
        let echo = paris.fetch(&berlin).await;
        paris.set(TOPIC, value).await;
        let row = paris.edit().await.row;
        assert!(paris.import(&echo).await.unwrap().is_empty());
        assert_eq!((berlin.follow(&paris).await, paris.follow(&berlin).await), (0, 0));
        assert_eq!((paris.edit().await.row, berlin.get(TOPIC).await), (row, value));
    }
}

#[tokio::test]
async fn old_values_of_the_source_do_not_return() {
    let (paris, berlin, first) = pair().await;
    let stale = berlin.fetch(&paris).await;
    paris.commit(TOPIC, first).await;
    berlin.follow(&paris).await;
    assert_eq!(berlin.import(&stale).await.unwrap_err().code, ErrorCode::Conflict);
    berlin.set(TOPIC, None).await;
    assert_eq!((berlin.follow(&paris).await, berlin.get(TOPIC).await), (0, None));
}

#[tokio::test]
async fn an_import_starts_no_pipeline_even_for_a_patch_that_it_moves() {
    let (paris, berlin, first) = pair().await;
    paris.commit(TOPIC, first).await;
    berlin.follow(&paris).await;
    let options = ["patch=Fix", "base=topic", "ci=skip"].map(String::from);
    berlin.commit_with("refs/heads/fix", &format!("parent {first}\n"), &options).await;
    paris.set(TOPIC, None).await;
    assert_eq!(berlin.follow(&paris).await, 0);
    for (cluster, count) in [(paris, 2), (berlin, 0)] {
        assert_eq!(EVENTS.scan().keys(&cluster.0.0.site.store, 9).await.unwrap().len(), count);
    }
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
    paris.push(&(0..=MAX_IMPORTED_REFS).map(tag).collect::<Vec<_>>(), &[], None).await;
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
        let refs = vec![ExportedRef { name: name.parse().unwrap(), oid, route: vec![] }];
        let mut out = Header { refs, ..header.clone() }.write(file.path()).await.unwrap();
        out.write_all(&bytes[4 + header.to_bytes().len()..]).unwrap();
        assert_eq!(berlin.import(&file).await.unwrap_err().code, ErrorCode::InvalidRequest);
    }
    assert_eq!(berlin.edit().await.row, row);
    assert!(paris.0.export(REPO, "--all\n".into(), file.path()).await.is_err());
    assert!(paris.0.row("../app").is_err());
}

#[test]
fn encodings_keep_their_bytes() {
    let oid = Oid([9; 20]);
    let route = vec![RepoId(3)];
    let branch = "m".parse::<Branch>().unwrap();
    let around = |start: &[u8], end: &[u8]| [start, &oid.0, end].concat();
    assert_eq!(CopySummary { version: 2, objects: vec![oid] }.to_bytes(), around(&[2, 1], &[]));
    let row =
        rows::SourceRefRow { oid, is_merged: true, route: route.clone(), has_other_commits: false };
    assert_eq!(row.to_bytes(), around(&[], &[1, 1, 3, 0]));
    let row =
        rows::SourceRow { version: 2, default_branch: Some(branch.clone()), since: 3, copy: None };
    assert_eq!(row.to_bytes(), b"\x02\x01\x01m\x03\0"[..]);
    let refs = vec![ExportedRef { name: branch.to_ref(), oid, route }];
    let header = Header { copy: RepoId(1), follower_version: 2, default_branch: branch, refs };
    assert_eq!(header.to_bytes(), around(b"\x01\x02\x01m\x01\x0crefs/heads/m", &[1, 3]));
}
