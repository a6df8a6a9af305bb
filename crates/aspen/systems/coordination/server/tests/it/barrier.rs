//! Barriers: rounds begin and end together, and late participants hold up no other round.

use aspen_api::ErrorCode;
use aspen_coordination::barrier::{BarrierEnter, BarrierLeave, BarrierResult, BarrierStatus};
use tokio::task::JoinHandle;

use crate::node::{Node, name};

type Asking = JoinHandle<BarrierResult>;

fn enter(participant: impl ToString, required: u64, after: u64) -> BarrierEnter {
    let name = name("start");
    let participant = participant.to_string();
    BarrierEnter { name, participant, required, after, timeout_ms: 60_000 }
}

fn leave(participant: impl ToString, generation: u64) -> BarrierLeave {
    let name = name("start");
    let participant = participant.to_string();
    BarrierLeave { name, participant, generation, timeout_ms: 60_000 }
}

async fn ask(node: &Node, request: impl aspen_api::Request<Reply = BarrierResult>) -> Asking {
    let node = node.clone();
    let asking = tokio::spawn(async move { node.ask(request).await.unwrap() });
    tokio::time::sleep(std::time::Duration::from_millis(1)).await;
    asking
}

async fn status(node: &Node) -> (bool, u64, u64) {
    let status = node.ask(BarrierStatus { name: name("start") }).await.unwrap();
    (status.is_success, status.present, status.required)
}

/// The round in which all of these entered together.
async fn generation(entries: Vec<Asking>) -> u64 {
    let mut generations = Vec::new();
    for entry in entries {
        let entered = entry.await.unwrap();
        assert!(entered.is_success, "{entered:?}");
        generations.push(entered.generation);
    }
    assert!(generations.iter().all(|other| *other == generations[0]), "{generations:?}");
    generations[0]
}

#[tokio::test(start_paused = true)]
async fn a_round_begins_and_ends_together() {
    let node = Node::start();
    assert_eq!(status(&node).await, (false, 0, 0));
    let mut entries = vec![ask(&node, enter("a", 3, 0)).await, ask(&node, enter("b", 3, 0)).await];
    let twice = ask(&node, enter("a", 3, 0)).await;
    assert_eq!(status(&node).await, (false, 2, 3), "a participant counts once");
    let wrong = node.ask(enter("c", 4, 0)).await.unwrap_err();
    assert_eq!(wrong.code, ErrorCode::Conflict, "{wrong}");
    assert!(!entries[0].is_finished());
    entries.extend([ask(&node, enter("c", 3, 0)).await, twice]);
    let round = generation(entries).await;
    assert_eq!(status(&node).await, (true, 3, 3));
    let again = node.ask(enter("b", 3, 0)).await.unwrap();
    assert_eq!((again.is_success, again.generation), (true, round), "it is in this round");

    let first = ask(&node, leave("a", round)).await;
    let gives_up = node.ask(BarrierLeave { timeout_ms: 0, ..leave("b", round) }).await.unwrap();
    assert_eq!((gives_up.is_success, gives_up.present, gives_up.required), (false, 2, 3));
    let third = ask(&node, leave("c", round)).await;
    assert!(!first.is_finished() && !third.is_finished(), "b has given up");
    assert!(node.ask(leave("b", round)).await.unwrap().is_success);
    assert!(first.await.unwrap().is_success && third.await.unwrap().is_success);
    assert_eq!(status(&node).await, (false, 0, 0));
}

#[tokio::test(start_paused = true)]
async fn who_gives_up_does_not_count() {
    let node = Node::start();
    ask(&node, enter("a", 2, 0)).await.abort();
    let second = ask(&node, enter("b", 2, 0)).await;
    node.pass(1_000).await;
    assert!(!second.is_finished());
    let entries = vec![second, ask(&node, enter("c", 2, 0)).await];
    generation(entries).await;
}

#[tokio::test(start_paused = true)]
async fn late_participants_hold_up_their_own_round_alone() {
    let node = Node::start();
    let first =
        generation(vec![ask(&node, enter("a", 2, 0)).await, ask(&node, enter("b", 2, 0)).await]);
    let first = first.await;
    // b has crashed. a leaves in vain, and begins the next round with c.
    let leaves = ask(&node, leave("a", first)).await;
    node.pass(1_000).await;
    assert!(!leaves.is_finished());
    let next = vec![ask(&node, enter("c", 2, 0)).await, ask(&node, enter("a", 2, first)).await];
    let second = generation(next).await;
    assert!(second > first);
    assert!(leaves.await.unwrap().is_success, "its round is over");
    assert!(node.ask(leave("b", first)).await.unwrap().is_success, "and does not touch the next");
    assert_eq!(status(&node).await, (true, 2, 2));
}

#[tokio::test(start_paused = true)]
async fn many_participants_pass_many_rounds_and_changes_of_leader() {
    // More than one transaction answers.
    const COUNT: u64 = 150;
    let mut node = Node::start();
    let mut last = 0;
    for round in 0..4 {
        let mut entries = Vec::new();
        for participant in 0..COUNT {
            entries.push(ask(&node, enter(participant, COUNT, last)).await);
        }
        let new = generation(entries).await;
        assert!(new > last);
        last = new;
        if round % 2 == 0 {
            node = node.successor();
        }
        let mut leaves = Vec::new();
        for participant in 0..COUNT {
            leaves.push(ask(&node, leave(participant, last)).await);
        }
        for leave in leaves {
            assert!(leave.await.unwrap().is_success);
        }
    }
}
