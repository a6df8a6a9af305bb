//! The cold tier, with a folder in place of the S3 server.

use super::rig::{MIB, Rig, digits, noise};
use crate::cold::ColdTierTask;
use crate::store::unix_ms;
use crate::{BlobError, ColdLocation, Policy, Tier};

async fn pass(rig: &Rig, nodes: std::ops::Range<usize>) {
    // One holder uploads, and the others follow.
    for at in nodes.clone().chain(nodes) {
        ColdTierTask::new(rig.peers(at).clone())
            .run_pass(&rig.peers(at).store.policies())
            .await
            .unwrap();
    }
    rig.collect().await;
}

fn files(folder: &std::path::Path) -> Vec<std::path::PathBuf> {
    let all = walkdir::WalkDir::new(folder).into_iter().flatten();
    all.filter(|it| it.file_type().is_file() && it.depth() == 3).map(|it| it.into_path()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cold_blob_outlives_its_first_holders_comes_back_and_is_reported_when_lost() {
    let mut rig = Rig::new();
    let server = tempfile::tempdir().unwrap();
    rig.add("abc").await;
    rig.meet().await;
    let large = digits(1, 3 * MIB);
    let small = noise(2, 99_000);
    let blobs = [rig.put(0, "old/a", 0, &large).await, rig.put(0, "old/b", 0, &small).await];
    let cold_store = ColdLocation {
        location: server.path().display().to_string(),
        credentials: None,
        space: String::new(),
    };
    let policy = Some(Policy { tier: Tier::Cold(cold_store), after_ms: 0 });
    rig.blobs(1).set_policy("old/", policy.clone()).await.unwrap();
    pass(&rig, 0..3).await;
    let uploaded = files(server.path());
    let uploaded_bytes: u64 = uploaded.iter().map(|file| file.metadata().unwrap().len()).sum();
    assert!(uploaded_bytes < 2 * MIB as u64, "{uploaded_bytes}");
    rig.add("a").await;
    rig.stop(0).await;
    rig.settle().await;
    let on_disk =
        |rig: &Rig| (1..4).map(|at| rig.peers(at).store.usage().unwrap().piece_bytes).sum::<u64>();
    assert!(rig.holders(blobs[0]).await == [1, 2, 3] && on_disk(&rig) < 1_000, "{}", on_disk(&rig));
    let cold_store = rig.peers(1).store.policies().cold_locations().next().unwrap().clone();
    let start_ms = unix_ms();
    let collect = async |hours: u64| {
        rig.peers(1).collect_cold(&cold_store, start_ms + hours * 3_600_000).await.unwrap();
        files(server.path()).len()
    };
    // The mark of a node that was cut off.
    std::fs::write(uploaded[0].with_file_name("unused-1"), "").unwrap();
    collect(100).await;
    assert_eq!(files(server.path()), uploaded);
    assert_eq!([rig.get(3, blobs[0]).await, rig.get(3, blobs[1]).await], [large.clone(), small]);

    rig.blobs(1).set_policy("old/", None).await.unwrap();
    pass(&rig, 1..4).await;
    // Young uploads get no mark, and the marks of a clock that was ahead do not count.
    for (hours, marks) in [(1, 0), (9_000, 2), (100, 4), (147, 4)] {
        assert_eq!(collect(hours).await, uploaded.len() + marks, "{hours}");
    }
    assert_eq!((collect(148).await, rig.get(2, blobs[0]).await), (0, large));

    rig.blobs(1).set_policy("old/", policy).await.unwrap();
    pass(&rig, 1..4).await;
    let away = server.path().with_extension("away");
    std::fs::rename(server.path(), &away).unwrap();
    assert!(matches!(rig.blobs(1).get_bytes(blobs[1], u64::MAX).await, Err(BlobError::Storage(_))));
    assert_eq!(rig.holders(blobs[1]).await.len(), 3, "a silent server has lost nothing");
    std::fs::rename(away, server.path()).unwrap();
    files(server.path()).iter().for_each(|file| std::fs::remove_file(file).unwrap());
    rig.blobs(1).get_bytes(blobs[1], u64::MAX).await.unwrap_err();
    assert_eq!(rig.blobs(1).lost(&blobs[1..]).await.unwrap(), blobs[1..]);
}
