//! Any node appends and follows.

use std::time::Duration;

use bytes::Bytes;
use net_redex::{Appended, LogsError, Position, Settings};

use crate::mesh::{Mesh, read, texts};

#[tokio::test(flavor = "multi_thread")]
async fn any_node_appends_and_follows_without_a_gap() {
    let mesh = Mesh::start(4).await;
    let created = mesh.member(0).storage.logs().create("a/b", Settings::replicas(3)).await;
    assert_eq!(created.unwrap().append("0").await, Ok(0));
    let mut tails = Vec::new();
    for at in 0..4 {
        tails.push(mesh.log(at, "a/b").await.tail(Position::Start));
    }
    for number in 1..20_u64 {
        let log = mesh.log(number as usize % 4, "a/b").await;
        assert_eq!(log.append(number.to_string()).await, Ok(number));
    }
    let batch = vec![Bytes::from("20"), Bytes::from("21")];
    let appended = mesh.log(1, "a/b").await.append_batch(batch).await;
    assert_eq!(appended, Ok(Appended { first: 20, next: 22, is_repeat: false }));
    for mut tail in tails {
        for number in 0..22 {
            let event = tail.next().await.unwrap().unwrap();
            assert_eq!((event.seq, &event.data[..]), (number, number.to_string().as_bytes()));
        }
    }
    let log = mesh.log(3, "a/b").await;
    assert_eq!(texts(&read(&log, Position::Last(2)).await), ["20", "21"]);
    assert_eq!(texts(&read(&log, Position::Event(21)).await), ["21"]);
    assert!(read(&log, Position::Event(22)).await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn logs_are_created_once_and_removed_everywhere() {
    let mut mesh = Mesh::start(3).await;
    let logs = mesh.member(0).storage.logs().clone();
    let too_many = logs.create("x", Settings::replicas(4)).await.err();
    assert_eq!(too_many, Some(LogsError::TooFewNodes { have: 3, need: 4 }));
    assert!(matches!(logs.create("*", Settings::default()).await, Err(LogsError::Name(_))));
    logs.create("x", Settings::default()).await.unwrap().append("old").await.unwrap();
    let name = "x".to_owned();
    let again = mesh.member(1).storage.logs().create("x", Settings::default()).await.err();
    assert_eq!(again, Some(LogsError::Exists { name: name.clone() }));
    let (found, _) = logs.list().await.unwrap();
    assert_eq!((found.len(), found[0].manifest.members.len(), found[0].next), (1, 3, 1));
    // A replica that is away hears of it when it is back.
    mesh.stop(2).await;
    logs.remove("x").await.unwrap();
    let gone = mesh.member(1).storage.logs().open("x").await.err();
    assert_eq!(gone, Some(LogsError::NotFound { name: name.clone() }));
    mesh.start_member(2).await;
    let back = mesh.member(2).storage.logs().clone();
    while !matches!(back.open("x").await, Err(LogsError::NotFound { .. })) {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let new = logs.create("x", Settings::replicas(3)).await.unwrap();
    assert_eq!(new.append("new").await, Ok(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_continues_while_a_majority_is_there() {
    let mut mesh = Mesh::start(3).await;
    let log = mesh.member(0).storage.logs().create("x", Settings::replicas(3)).await.unwrap();
    log.append("0").await.unwrap();
    let leader = log.status().await.unwrap().log.leader.unwrap();
    let leads = |at: &usize| mesh.member(*at).node.node_id().0 == leader;
    let leader = (0..3).find(leads).unwrap();
    let one = (leader + 1) % 3;
    let other = (leader + 2) % 3;
    mesh.stop(leader).await;
    assert_eq!(mesh.log(one, "x").await.append("1").await, Ok(1));
    mesh.stop(other).await;
    let hasty = mesh.member(one).storage.logs().clone().with_timeout(Duration::from_secs(3));
    let alone = hasty.open("x").await.unwrap().append("2").await;
    assert!(alone.is_err(), "{alone:?}");
    mesh.start_member(leader).await;
    mesh.start_member(other).await;
    // What was refused may have been stored, and is then kept.
    let events = read(&mesh.log(other, "x").await, Position::Start).await;
    assert_eq!(texts(&events)[..2], ["0", "1"]);
    let end = events.len() as u64;
    assert_eq!(mesh.log(leader, "x").await.append("3").await, Ok(end));
}

#[tokio::test(flavor = "multi_thread")]
async fn of_appends_at_one_place_one_succeeds() {
    let mesh = Mesh::start(3).await;
    mesh.member(0).storage.logs().create("turns", Settings::replicas(3)).await.unwrap();
    let mut writers = Vec::new();
    for at in 0..3 {
        let log = mesh.log(at, "turns").await;
        writers.push(tokio::spawn(async move {
            let mut next = 0;
            let mut won = 0;
            while next < 60 {
                match log.append_at(next, vec![at.to_string().into(), "-".into()]).await {
                    Ok(appended) => {
                        assert_eq!(
                            appended,
                            Appended { first: next, next: next + 2, is_repeat: false }
                        );
                        (next, won) = (next + 2, won + 1);
                    }
                    Err(LogsError::Moved { next: moved, .. }) => {
                        assert!(moved > next);
                        next = moved;
                    }
                    Err(error) => panic!("{error}"),
                }
            }
            won
        }));
    }
    let mut won = 0;
    for writer in writers {
        won += writer.await.unwrap();
    }
    assert_eq!(won, 30);
    assert_eq!(read(&mesh.log(0, "turns").await, Position::Start).await.len(), 60);
}
