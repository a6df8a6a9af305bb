//! Tables over a store in memory.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use aspen_api::kv::{Compact, Lifetime, WriteOperation};
use aspen_api::service::{BoxFuture, Member};
use aspen_api::{
    ApiError, ClientId, ErrorCode, Key, KeyValueStore, LogTime, MemberId, RequestId, Revision,
    Scope, UnixMillis,
};
use aspen_kv::{MemoryStore, ReplicatedState, Store};
use aspen_table::{
    AnyStore, Column, Hex, Only, Scan, Table, Transactor, Txn, Update, check_tables,
};
use bytes::Bytes;

const COUNTS: Table<String, u64> = Table::new("counts", "_sys:count/{}");
const RUNS: Table<(String, Hex), u64> = Table::new("runs", "_sys:run/{}/{}");
const FILES: Table<String, Bytes> = Table::raw("files", "_sys:file/{}");

fn store() -> (AnyStore, Transactor) {
    let store = AnyStore::new(Store(Arc::new(MemoryStore::new())));
    (store.clone(), Transactor::new(store))
}

fn name(text: &str) -> String {
    text.to_owned()
}

fn id(counter: u64) -> Option<RequestId> {
    Some(RequestId { client: ClientId([1; 16]), counter, since: Revision(0) })
}

async fn set(store: &AnyStore, key: &str, count: u64) {
    store.write(vec![COUNTS.set(&name(key), &count).unwrap()]).await.unwrap();
}

async fn count(txn: Txn) -> Result<u64, ApiError> {
    let count = txn.get(&COUNTS, &name("a")).await?.unwrap_or(0) + 1;
    txn.set(&COUNTS, &name("a"), &count);
    Ok(count)
}

#[test]
fn a_key_names_one_row() {
    let key = RUNS.key(&(name("a"), Hex(255))).unwrap();
    assert_eq!(key.as_text(), Some("_sys:run/a/00000000000000ff"));
    assert_eq!((RUNS.parse(&key), COUNTS.parse(&key)), (Some((name("a"), Hex(255))), None));
    assert_eq!(RUNS.key(&(name("a/b"), Hex(1))).unwrap_err().code, ErrorCode::InvalidRequest);
    assert_eq!(COUNTS.parse(&COUNTS.key(&name("a/b")).unwrap()), Some(name("a/b")));
    assert_eq!(COUNTS.key(&"a".repeat(100_000)).unwrap_err().code, ErrorCode::TooLarge);
    // The end of a part and the separator must not form an earlier separator.
    let pairs = Table::<(String, String), u64>::new("pairs", "_sys:pair/{}::{}");
    assert!(pairs.key(&(name("a:"), name("b"))).is_err());
    let single = Table::<Only, u64>::new("single", "_sys:single");
    assert_eq!(single.parse(&single.key(&Only).unwrap()), Some(Only));
}

#[tokio::test]
async fn a_name_can_have_any_bytes() {
    const PAIRS: Table<(Key, Key), u64> = Table::new("pairs", "_sys:pair/{}:{}");
    let (store, _) = store();
    let key = |bytes: &'static [u8]| Key::new(bytes).unwrap();
    // The last one is how the others are shown.
    let all = [b"\0", b"\xff", &br"\xff"[..]].map(|first| (key(first), key(b":\xff")));
    store.write(all.iter().map(|pair| PAIRS.set(pair, &1).unwrap()).collect()).await.unwrap();
    let later = PAIRS.scan().past_all_under(&all[0].0).keys(&store, 9).await.unwrap();
    assert_eq!(later, [all[2].clone(), all[1].clone()]);
}

#[tokio::test]
async fn a_commit_reads_a_row_back() {
    let txn = store().1.begin();
    txn.set_with_lifetime(&COUNTS, &name("a"), &1, Lifetime::Ttl { ttl_ms: 60_000 });
    txn.read_back(&COUNTS, &name("a"));
    assert_eq!(txn.row(&COUNTS, &name("a")), Ok(None));
    assert_eq!(txn.commit().await, Ok(true));
    let row = txn.row(&COUNTS, &name("a")).unwrap().unwrap();
    assert_eq!((Some(row.created), row.expires_at.is_some()), (txn.revision(), true));
}

#[test]
fn tables_that_share_keys_or_are_not_reserved_are_refused() {
    assert_eq!(check_tables(&[&COUNTS, &RUNS, &FILES]), Ok(()));
    for (name, pattern, why) in [
        ("counts", "_sys:other/{}", "share a name or keys"),
        ("other", "_sys:count/more/{}", "share a name or keys"),
        ("other", "_sys:{}", "share a name or keys"),
        ("other", "other/{}", "not reserved"),
        ("other", "_sys:other/{}/{}", "does not fit"),
        ("other", "_sys:other/{}/end", "does not fit"),
    ] {
        let other = Table::<String, u64>::new(name, pattern);
        assert!(check_tables(&[&COUNTS, &other]).unwrap_err().contains(why), "{pattern}");
    }
}

#[test]
fn a_node_refuses_readers_without_columns_and_columns_with_one_name() {
    const COUNT: Column<String, u64> = Column::number("count", |_, count| *count);
    const BLIND: Table<String, u64> = COUNTS.readers(Scope::Repos, |name, _| name);
    const TWICE: Table<String, u64> = COUNTS.columns(&[COUNT, COUNT]);
    assert!(check_tables(&[&BLIND]).unwrap_err().contains("no columns"));
    assert!(check_tables(&[&TWICE]).unwrap_err().contains("share a name"));
}

#[test]
fn the_first_parts_of_a_key_are_whole_names() {
    let range = |parts: &[&str]| {
        let parts: Vec<Key> = parts.iter().map(|part| part.parse().unwrap()).collect();
        aspen_table::AnyTable::range(&RUNS, &parts)
    };
    let has = |parts: &[&str], key: &str| range(parts).unwrap().contains(key.as_bytes());
    assert!(has(&["a"], "_sys:run/a/1") && !has(&["a"], "_sys:run/ab/1"));
    assert!(has(&["a", "1"], "_sys:run/a/1") && !has(&["a", "1"], "_sys:run/a/12"));
    assert!(range(&["a/b"]).is_err() && range(&["a", "1", "2"]).is_err());
}

#[tokio::test]
async fn a_scan_has_bounds_pages_and_an_order() {
    let (store, _) = store();
    for repo in ["a", "ab"] {
        for part in [0..900, 900..1_500] {
            let rows = part.map(|n| RUNS.set(&(name(repo), Hex(n)), &n).unwrap());
            store.write(rows.collect()).await.unwrap();
        }
    }
    let of_a = || RUNS.scan().under(&name("a"));
    let run = |n| (name("a"), Hex(n));
    let values = async |scan: Scan<_, u64>| -> Vec<u64> {
        scan.all(&store).await.unwrap().values().collect()
    };
    assert_eq!(values(of_a()).await, Vec::from_iter(0..1_500));
    assert_eq!(values(of_a().after(&run(1)).before(&run(4))).await, [2, 3]);
    assert_eq!(values(of_a().from(&run(4)).before(&run(4))).await, [0; 0]);
    let first = of_a().descending().limit(2).page(&store).await.unwrap();
    let second = of_a().descending().continuing(first.next.as_ref()).limit(1);
    assert_eq!(second.page(&store).await.unwrap().rows[0].value, 1_497);
    assert_eq!(of_a().keys(&store, 2).await.unwrap(), [run(0), run(1)]);
    assert_eq!(of_a().clear(&store).await.unwrap(), 1_500);
    assert_eq!(values(RUNS.scan()).await.len(), 1_500);
    assert_eq!(values(of_a().at(first.revision)).await.len(), 1_500);
}

#[tokio::test]
async fn a_damaged_row_fails_a_read_and_is_skipped_and_named_by_a_scan() {
    let (store, _) = store();
    let key = Key::new("_sys:count/a").unwrap();
    store.write(vec![WriteOperation::set(key.clone(), "")]).await.unwrap();
    set(&store, "b", 2).await;
    assert!(COUNTS.get(&store, &name("a")).await.unwrap_err().message.contains("_sys:count/a"));
    let page = COUNTS.scan().limit(1).page(&store).await.unwrap();
    assert_eq!((page.rows[0].value, &page.damaged), (2, &vec![key]));
    assert!(page.complete().is_err());
}

#[tokio::test(start_paused = true)]
async fn a_transaction_runs_again_if_a_row_changes_or_appears() {
    let (store, transactor) = store();
    let store = &store;
    let attempts = &AtomicUsize::new(0);
    let counted = transactor.run(|txn| async move {
        let count = count(txn).await?;
        let attempt = attempts.fetch_add(1, Relaxed);
        if attempt < 2 {
            set(store, "a", 10 + attempt as u64).await;
        }
        Ok::<_, ApiError>(count)
    });
    assert_eq!(counted.await, Ok(12));
    let overtaken = transactor.run(|txn| async move {
        count(txn).await?;
        set(store, "a", 0).await;
        Ok::<_, ApiError>(())
    });
    assert_eq!(overtaken.await.unwrap_err().code, ErrorCode::ServiceUnavailable);
}

#[tokio::test(start_paused = true)]
async fn an_error_from_rows_that_never_existed_together_is_not_returned() {
    let (store, transactor) = store();
    let store = &store;
    let compared = transactor.run(|txn| async move {
        let a = txn.get(&COUNTS, &name("a")).await?;
        if a.is_none() {
            let both = ["a", "b"].map(|key| COUNTS.set(&name(key), &1).unwrap());
            store.write(both.into()).await?;
        }
        if a == txn.get(&COUNTS, &name("b")).await? {
            Ok(a)
        } else {
            Err(ApiError::new(ErrorCode::Conflict, "they differ"))
        }
    });
    assert_eq!(compared.await, Ok(Some(1)));
}

#[tokio::test]
async fn a_repeated_request_gets_its_first_reply() {
    let (store, transactor) = store();
    for (request, reply) in [(id(1), 1), (id(2), 2), (id(1), 1), (None, 3), (None, 4)] {
        assert_eq!(transactor.once(request, count).await, Ok(reply));
    }
    let remove = |txn: Txn| async move {
        let old = txn.get(&COUNTS, &name("a")).await?;
        txn.delete(&COUNTS, &name("a"));
        assert_eq!(txn.get(&COUNTS, &name("a")).await?, None, "it reads its own writes");
        old.ok_or_else(|| ApiError::new(ErrorCode::NotFound, "no count"))
    };
    assert_eq!(transactor.once(id(3), remove).await, Ok(4));
    assert_eq!(transactor.once(id(3), remove).await, Ok(4));
    assert_eq!(transactor.once(id(4), remove).await.unwrap_err().code, ErrorCode::NotFound);
    assert_eq!(COUNTS.get(&store, &name("a")).await, Ok(None));
}

struct FullDisk;

impl Member for FullDisk {
    fn id(&self) -> MemberId {
        MemberId(1)
    }

    fn leader_id(&self) -> Option<MemberId> {
        None
    }

    fn log_time(&self) -> LogTime {
        LogTime(1)
    }

    fn wall(&self) -> UnixMillis {
        UnixMillis(1)
    }

    fn check_disk_space(&self) -> Result<(), ApiError> {
        Err(ApiError::new(ErrorCode::DiskFull, "full"))
    }

    fn leadership(&self, _: Option<u64>) -> BoxFuture<'static, Option<u64>> {
        Box::pin(std::future::pending())
    }
}

#[tokio::test]
async fn a_full_disk_refuses_only_what_enlarges_rows() {
    let (_, roomy) = store();
    let full = roomy.clone().on(Arc::new(FullDisk));
    let store = |len: usize| {
        move |txn: Txn| async move {
            txn.get(&FILES, &name("a")).await?;
            txn.set(&FILES, &name("a"), &vec![0; len].into());
            Ok(len as u64)
        }
    };
    assert_eq!(full.once(id(1), store(100)).await.unwrap_err().code, ErrorCode::DiskFull);
    assert_eq!(roomy.once(id(1), store(100)).await, Ok(100));
    assert_eq!(full.once(id(2), store(50)).await, Ok(50));
    assert_eq!(full.once(id(1), store(100)).await, Ok(100), "a repetition needs no space");
    assert_eq!(full.run(store(100)).await.unwrap_err().code, ErrorCode::DiskFull);
}

#[tokio::test]
async fn a_watch_gives_all_rows_then_changes_and_begins_again_after_a_compaction() {
    let memory = Arc::new(MemoryStore::new());
    let store = AnyStore::new(Store(memory.clone()));
    set(&store, "a", 1).await;
    let mut watch = COUNTS.watch(&store);
    let mut until_current = async || {
        let mut seen = Vec::new();
        loop {
            match watch.next().await {
                Update::Reset => seen.push(name("reset")),
                Update::Rows(rows) => seen.extend(
                    rows.into_iter()
                        .map(|(key, row)| format!("{key} {:?}", row.map(|row| row.value))),
                ),
                Update::Current(_) => return seen,
                Update::Failed(error) => panic!("{error}"),
            }
        }
    };
    assert_eq!(until_current().await, ["reset", "a Some(1)"]);
    set(&store, "b", 2).await;
    store.write(vec![COUNTS.delete(&name("a")).unwrap()]).await.unwrap();
    assert_eq!(until_current().await, ["b Some(2)", "a None"]);
    set(&store, "c", 3).await;
    set(&store, "c", 4).await;
    let revision = COUNTS.get(&store, &name("c")).await.unwrap().unwrap().revision;
    memory.mutate(None, None, Compact { revision }).await.unwrap();
    assert_eq!(until_current().await, ["reset", "b Some(2)", "c Some(4)"]);
}

#[tokio::test]
async fn a_scan_selects_and_skips_keys_by_their_start() {
    let (store, _) = store();
    for key in ["a", "b", "b/1", "b/2", "b0", "c"] {
        set(&store, key, 1).await;
    }
    let keys = async |scan: Scan<String, u64>| scan.keys(&store, 10).await.unwrap();
    assert_eq!(keys(COUNTS.scan().starting_with("b/")).await, ["b/1", "b/2"]);
    assert_eq!(keys(COUNTS.scan().past(&name("b/"))).await, ["b0", "c"]);
    assert!(keys(COUNTS.scan().starting_with("b").past(&name("b"))).await.is_empty());
    let mut scan = COUNTS.scan().limit(4);
    assert_eq!(scan.next_keys(&store).await.unwrap().unwrap(), ["a", "b", "b/1", "b/2"]);
    assert_eq!(scan.next_keys(&store).await.unwrap().unwrap(), ["b0", "c"]);
    assert_eq!(scan.next_keys(&store).await, Ok(None));
}

#[tokio::test]
async fn a_reader_is_woken_at_the_start_and_by_changes_of_its_rows() {
    let (store, _) = store();
    let mut watch = COUNTS.watch(&store);
    watch.changed().await;
    store.write(vec![FILES.set(&name("a"), &Bytes::new()).unwrap()]).await.unwrap();
    tokio::select! {
        biased;
        () = watch.changed() => panic!("the row is of another table"),
        () = tokio::task::yield_now() => {}
    }
    set(&store, "a", 1).await;
    watch.changed().await;
    COUNTS.scan().clear(&store).await.unwrap();
    watch.changed().await;
}
