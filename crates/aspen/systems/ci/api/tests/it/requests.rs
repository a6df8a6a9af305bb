//! The numbers and bytes of all requests, which never change.

use aspen_ci::requests::{
    ArtifactPart, CacheList, CancelRun, GetRun, ListCaches, ListRuns, ReadArtifact, ReadRunLog,
    RemoveCaches, RepeatRun, RunList, RunLog, StartRun, each_request,
};
use aspen_ci::{Archive, CacheLevel, FileError, JobState, Run, RunJob, SavedCache};
use net_blobs::BlobHash;

use crate::pins::Pins;
use crate::summary;

#[test]
fn requests_are_pinned() {
    let repo = || summary().repo;
    let job = || "j".to_owned();
    let number = 12;
    let built = RunJob {
        stage: "s".to_owned(),
        name: job(),
        state: JobState::Success,
        note: Some("n".to_owned()),
        allow_failure: true,
        lacks_secrets: false,
        attempts: 2,
        worker: Some("w".to_owned()),
        started_ms: Some(6),
        finished_ms: Some(8),
        artifact: Some(Archive { blob: BlobHash([1; 32]), bytes: 9 }),
    };
    let errors = vec![FileError { location: "p".to_owned(), problem: "q".to_owned() }];
    let empty = Run { summary: summary(), errors: Vec::new(), jobs: Vec::new() };
    let list = ListRuns {
        repo: repo(),
        patch: Some(3),
        commit: Some(summary().commit),
        before: Some(4),
        limit: Some(5),
    };
    let log = RunLog {
        from: 3,
        bytes: "l".into(),
        state: JobState::Failed,
        is_complete: true,
        is_expired: false,
    };
    let mut pins = Pins::default();
    pins.pin(&list, &RunList { runs: vec![summary()], before: Some(12), has_waiting_events: true });
    let get = GetRun { repo: repo(), number, known_version: 1, wait_ms: 2 };
    pins.pin(&get, &Run { summary: summary(), errors, jobs: vec![built] });
    pins.pin(&ReadRunLog { repo: repo(), number, job: job(), from: 1, wait_ms: 2 }, &log);
    pins.pin(
        &ReadArtifact { repo: repo(), number, job: job(), from: 1 },
        &ArtifactPart { bytes: "a".into() },
    );
    pins.pin(&StartRun { repo: repo(), ref_name: Some("v1".to_owned()), patch: None }, &empty);
    pins.pin(&CancelRun { repo: repo(), number }, &empty);
    pins.pin(&RepeatRun { repo: repo(), number }, &empty);
    let cache = SavedCache {
        key: job(),
        ref_name: summary().ref_name,
        level: CacheLevel::Protected,
        is_shared: true,
        fingerprint: "f".to_owned(),
        archive: Archive { blob: BlobHash([1; 32]), bytes: 9 },
        saved_ms: 4,
    };
    pins.pin(&ListCaches { repo: repo() }, &CacheList { caches: vec![cache] });
    pins.pin(&RemoveCaches { repo: repo(), key: Some(job()) }, &CacheList { caches: Vec::new() });
    each_request(&mut pins);
    pins.check(include_str!("requests.txt"));
}
