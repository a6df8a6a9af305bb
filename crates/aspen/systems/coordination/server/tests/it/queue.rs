//! Queues: order, receipts, time, dead letters, deduplication and deletion.

use aspen_api::ErrorCode;
use aspen_api::KeyValueStore;
use aspen_api::limits::MAX_VALUE_BYTES;
use aspen_coordination::limits::MAX_QUEUE_BATCH;
use aspen_coordination::queue::{
    DeadReason, Delivered, ItemState, NewItem, QueueAck, QueueAckAndDequeue, QueueCreate,
    QueueDelete, QueueDequeue, QueueEnqueue, QueueExtend, QueueItem, QueueNack, QueuePart,
    QueuePeek, QueuePurge, QueueRedrive, QueueSettings, QueueStatus, QueueStatusResult, Receipt,
    Secret, Verdict,
};
use aspen_kv::{Command, HistoryKind, ReplicatedState};

use crate::node::{Node, name};

pub(crate) fn dequeue(max_items: u32, wait_ms: u64) -> QueueDequeue {
    let consumer = "worker".to_owned();
    QueueDequeue { name: name("mail"), consumer, max_items, visibility_timeout_ms: None, wait_ms }
}

pub(crate) fn ack(taken: &Delivered) -> QueueAck {
    QueueAck { name: name("mail"), receipts: vec![taken.receipt.clone()] }
}

fn ack_and_dequeue(taken: &Delivered) -> QueueAckAndDequeue {
    QueueAckAndDequeue {
        name: name("mail"),
        receipts: vec![taken.receipt.clone()],
        consumer: "worker".to_owned(),
        max_items: 1,
        visibility_timeout_ms: None,
    }
}

pub(crate) fn nack(taken: &Delivered, verdict: Verdict) -> QueueNack {
    let receipt = taken.receipt.clone();
    let error = Some("no route".to_owned());
    QueueNack { name: name("mail"), receipt, verdict, delay_ms: 0, error }
}

fn grouped(payload: &'static str, group: &str) -> NewItem {
    NewItem { group: Some(group.to_owned()), ..NewItem::new(payload) }
}

async fn add(node: &Node, items: Vec<NewItem>) -> Vec<u64> {
    let added = node.ask(QueueEnqueue { name: name("mail"), items }).await.unwrap().items;
    added.iter().map(|item| item.item_id).collect()
}

async fn take(node: &Node, max_items: u32) -> Vec<Delivered> {
    node.ask(dequeue(max_items, 0)).await.unwrap().items
}

fn ids(items: &[Delivered]) -> Vec<u64> {
    items.iter().map(|taken| taken.item.item_id).collect()
}

async fn status(node: &Node) -> QueueStatusResult {
    node.ask(QueueStatus { name: name("mail") }).await.unwrap()
}

async fn list(node: &Node, part: QueuePart) -> Vec<QueueItem> {
    let peek = QueuePeek { name: name("mail"), part, after: 0, limit: 100 };
    node.ask(peek).await.unwrap().items
}

#[tokio::test(start_paused = true)]
async fn an_item_goes_to_one_consumer_until_it_is_acknowledged() {
    let node = Node::start();
    assert_eq!(add(&node, vec![NewItem::new("a"), NewItem::new("b")]).await, [1, 2]);
    let first = take(&node, 1).await;
    assert_eq!((&first[0].item.payload[..], first[0].item.info.attempts), (&b"a"[..], 1));
    assert_eq!(ids(&take(&node, 5).await), [2]);
    assert!(take(&node, 5).await.is_empty());
    assert!(node.ask(ack(&first[0])).await.unwrap().is_success());
    assert!(!node.ask(ack(&first[0])).await.unwrap().is_success(), "it is acknowledged once");
    let guessed = Receipt { item_id: 2, secret: Secret { high: 0, low: 0 } };
    let guessed = QueueAck { name: name("mail"), receipts: vec![guessed] };
    assert!(!node.ask(guessed).await.unwrap().is_success());
    let status = status(&node).await;
    let counts = (status.ready, status.in_flight, status.total_enqueued, status.total_acknowledged);
    assert_eq!(counts, (0, 1, 2, 1));
}

#[tokio::test(start_paused = true)]
async fn an_item_returns_to_its_place_when_its_time_is_over() {
    let node = Node::start();
    add(&node, vec![NewItem::new("a"), NewItem::new("b")]).await;
    let first = take(&node, 1).await.remove(0);
    node.pass(20_000).await;
    let extend = |receipt: &Receipt| QueueExtend {
        name: name("mail"),
        receipt: receipt.clone(),
        visibility_timeout_ms: 20_000,
    };
    assert!(node.ask(extend(&first.receipt)).await.unwrap().is_success);
    node.pass(19_000).await;
    assert!(node.ask(extend(&first.receipt)).await.unwrap().is_success);
    node.pass(21_000).await;
    assert!(!node.ask(ack(&first)).await.unwrap().is_success(), "the receipt is worthless");
    assert!(!node.ask(extend(&first.receipt)).await.unwrap().is_success);
    let again = take(&node, 1).await.remove(0);
    assert_eq!((again.item.item_id, again.item.info.attempts), (1, 2));
    assert!(!node.ask(ack(&first)).await.unwrap().is_success(), "the item is another consumer's");
    assert!(node.ask(ack(&again)).await.unwrap().is_success());
}

#[tokio::test(start_paused = true)]
async fn items_that_fail_become_dead_letters_and_can_return() {
    let node = Node::start();
    add(&node, vec![NewItem::new("a"), NewItem::new("b"), NewItem::new("c")]).await;
    for _ in 0..3 {
        let taken = take(&node, 1).await;
        assert_eq!(ids(&taken), [1]);
        assert!(node.ask(nack(&taken[0], Verdict::Retry)).await.unwrap().is_success);
    }
    let second = take(&node, 1).await;
    assert!(node.ask(nack(&second[0], Verdict::Reject)).await.unwrap().is_success);
    // Consumers that crash count too.
    for _ in 0..3 {
        assert_eq!(ids(&take(&node, 5).await), [3]);
        node.pass(30_000).await;
    }
    assert!(take(&node, 1).await.is_empty());
    let dead = list(&node, QueuePart::Dead).await;
    let reasons = dead.iter().map(|item| match item.info.state {
        ItemState::Dead { reason, .. } => (item.item_id, reason),
        _ => panic!("{item:?}"),
    });
    let often = DeadReason::MaxDeliveryAttemptsExceeded;
    let rejected = DeadReason::ExplicitlyRejected;
    assert_eq!(reasons.collect::<Vec<_>>(), [(1, often), (2, rejected), (3, often)]);
    assert_eq!(dead[0].info.last_error.as_deref(), Some("no route"));
    assert!(dead[2].info.last_error.as_deref().unwrap().contains("visibility timeout"));

    let redrive = |item_id| QueueRedrive { name: name("mail"), item_id };
    assert_eq!(node.ask(redrive(Some(2))).await.unwrap().count, 1);
    assert_eq!(node.ask(redrive(Some(2))).await.unwrap().count, 1, "it is back already");
    assert_eq!(node.ask(redrive(Some(9))).await.unwrap().count, 0);
    assert_eq!(node.ask(redrive(None)).await.unwrap().count, 2);
    let back = take(&node, 5).await;
    assert_eq!(ids(&back), [1, 2, 3]);
    assert_eq!((&back[1].item.payload[..], back[1].item.info.attempts), (&b"b"[..], 1));
}

#[tokio::test(start_paused = true)]
async fn items_of_a_group_are_delivered_one_after_the_other() {
    let node = Node::start();
    let items = [("1", "x"), ("2", "x"), ("3", "y"), ("4", "x")];
    add(&node, items.map(|(payload, group)| grouped(payload, group)).to_vec()).await;
    let taken = take(&node, 5).await;
    assert_eq!(ids(&taken), [1, 3]);
    assert_eq!(taken[0].item.info.group.as_deref(), Some("x"));
    let delayed = QueueNack { delay_ms: 1_000, ..nack(&taken[0], Verdict::Retry) };
    assert!(node.ask(delayed).await.unwrap().is_success);
    assert!(take(&node, 5).await.is_empty(), "the group waits for its first item");
    node.pass(1_000).await;
    let again = take(&node, 5).await;
    assert_eq!(ids(&again), [1]);
    node.ask(ack(&again[0])).await.unwrap();
    assert_eq!(ids(&take(&node, 5).await), [2]);
}

#[tokio::test(start_paused = true)]
async fn consumers_that_wait_are_served_in_order_of_arrival() {
    let node = Node::start();
    let mut waiting = Vec::new();
    for _ in 0..4 {
        let node = node.clone();
        waiting.push(tokio::spawn(async move { node.ask(dequeue(1, 60_000)).await }));
        tokio::task::yield_now().await;
    }
    // A consumer that is gone gets nothing.
    waiting.remove(1).abort();
    tokio::task::yield_now().await;
    add(&node, vec![NewItem::new("a"), NewItem::new("b")]).await;
    let late = NewItem { delay_ms: 5_000, ..NewItem::new("late") };
    add(&node, vec![late]).await;
    for (next, id) in waiting.drain(..2).zip([1, 2]) {
        assert_eq!(ids(&next.await.unwrap().unwrap().items), [id]);
    }
    assert!(!waiting[0].is_finished());
    node.pass(5_000).await;
    assert_eq!(ids(&waiting.remove(0).await.unwrap().unwrap().items), [3]);
    let (none, ()) = tokio::join!(node.ask(dequeue(1, 1_000)), node.pass(1_500));
    assert!(none.unwrap().items.is_empty());
}

#[tokio::test(start_paused = true)]
async fn items_end_with_their_time_to_live() {
    let node = Node::start();
    let settings = QueueSettings { ttl_ms: Some(60_000), ..QueueSettings::default() };
    let create = QueueCreate { name: name("mail"), settings };
    assert!(node.ask(create.clone()).await.unwrap().was_created);
    assert!(!node.ask(create).await.unwrap().was_created);
    let short = NewItem { ttl_ms: Some(10_000), ..NewItem::new("short") };
    add(&node, vec![short.clone(), short, NewItem::new("long")]).await;
    assert_eq!(ids(&take(&node, 1).await), [1]);
    node.pass(10_000).await;
    assert_eq!(ids(&take(&node, 5).await), [3]);
    node.pass(20_000).await;
    let dead = list(&node, QueuePart::Dead).await;
    let is_expired = |state: &ItemState| {
        matches!(state, ItemState::Dead { reason: DeadReason::ExpiredWhilePending, .. })
    };
    assert_eq!(dead.iter().filter(|item| is_expired(&item.info.state)).count(), 1);
    assert_eq!(dead[0].item_id, 1);
}

#[tokio::test(start_paused = true)]
async fn an_id_is_taken_once_in_five_minutes_by_any_leader() {
    let node = Node::start();
    let order = NewItem { deduplication_id: Some("order-7".into()), ..NewItem::new("a") };
    let both = QueueEnqueue { name: name("mail"), items: vec![order.clone(), order.clone()] };
    let added = node.ask(both).await.unwrap().items;
    assert_eq!((added[0].is_duplicate, added[1].is_duplicate, added[1].item_id), (false, true, 1));
    let taken = take(&node, 1).await;
    assert!(node.ask(ack(&taken[0])).await.unwrap().is_success());
    let next = node.successor();
    next.pass(299_000).await;
    assert_eq!(add(&next, vec![order.clone()]).await, [1]);
    assert!(take(&next, 1).await.is_empty());
    next.pass(1_000).await;
    assert_eq!(add(&next, vec![order]).await, [2]);
}

#[tokio::test(start_paused = true)]
async fn what_was_deleted_does_not_come_back() {
    let node = Node::start();
    let item = |n: usize| NewItem { deduplication_id: Some(n.to_string()), ..NewItem::new("a") };
    for batch in 0..7 {
        add(&node, (0..MAX_QUEUE_BATCH).map(|n| item(batch * MAX_QUEUE_BATCH + n)).collect()).await;
    }
    let purge = QueuePurge { name: name("mail"), is_dead_only: false };
    assert_eq!(node.ask(purge).await.unwrap().count, 700);
    assert_eq!(add(&node, vec![item(3)]).await, [701], "the ids are forgotten too");
    // The next leader finds rows that were left, and the queue is empty all the same.
    add(&node, (0..MAX_QUEUE_BATCH).map(|_| NewItem::new("b")).collect()).await;
    let delete = QueueDelete { name: name("mail") };
    assert!(node.ask(delete.clone()).await.unwrap().was_deleted);
    let next = node.successor();
    assert_eq!(status(&next).await.settings, None);
    assert!(!next.ask(delete).await.unwrap().was_deleted);
    assert!(take(&next, 1).await.is_empty());
    next.pass(400_000).await;
    // Any write removes what has expired.
    next.store.0.header().unwrap();
    assert_eq!(add(&next, vec![item(3)]).await, [1], "nothing is left of the old queue");
    assert_eq!(ids(&take(&next, 5).await), [1]);
}

#[tokio::test(start_paused = true)]
async fn dead_letters_are_removed_alone() {
    let node = Node::start();
    add(&node, (0..100).map(|_| NewItem::new("a")).collect()).await;
    for taken in take(&node, 90).await {
        node.ask(nack(&taken, Verdict::Reject)).await.unwrap();
    }
    let purge = QueuePurge { name: name("mail"), is_dead_only: true };
    assert_eq!(node.ask(purge).await.unwrap().count, 90);
    let status = status(&node).await;
    assert_eq!((status.ready, status.dead), (10, 0));
}

#[tokio::test(start_paused = true)]
async fn large_payloads_fit_batches_and_transactions() {
    let node = Node::start();
    let large = || NewItem::new(vec![7; MAX_VALUE_BYTES]);
    for _ in 0..18 {
        add(&node, vec![large(), large()]).await;
    }
    let too_large = QueueEnqueue { name: name("mail"), items: (0..3).map(|_| large()).collect() };
    assert_eq!(node.ask(too_large).await.unwrap_err().code, ErrorCode::TooLarge);
    let mut taken = Vec::new();
    while let items @ [_, ..] = &take(&node, 100).await[..] {
        assert_eq!(items.len(), 2);
        taken.extend(items.to_vec());
    }
    assert_eq!(taken.len(), 36);
    let receipts = taken.iter().map(|taken| taken.receipt.clone()).collect();
    let all = QueueAck { name: name("mail"), receipts };
    assert_eq!(node.ask(all).await.unwrap_err().code, ErrorCode::TooLarge);
    // Many at the same time, so that they would share a transaction.
    let acks: Vec<_> = taken
        .iter()
        .map(|taken| {
            tokio::spawn({
                let node = node.clone();
                let ack = ack(taken);
                async move { node.ask(ack).await.unwrap().is_success() }
            })
        })
        .collect();
    for ack in acks {
        assert!(ack.await.unwrap());
    }
    assert_eq!(status(&node).await.total_acknowledged, 36);
}

#[tokio::test(start_paused = true)]
async fn what_cannot_be_meant_is_refused() {
    let node = Node::start();
    let code = |error: aspen_api::ApiError| error.code;
    let none = QueueEnqueue { name: name("mail"), items: vec![] };
    assert_eq!(node.ask(none).await.map_err(code), Err(ErrorCode::InvalidRequest));
    assert_eq!(node.ask(dequeue(0, 0)).await.map_err(code), Err(ErrorCode::InvalidRequest));
    let none = QueueAck { name: name("mail"), receipts: vec![] };
    assert_eq!(node.ask(none).await.map_err(code), Err(ErrorCode::InvalidRequest));
}

#[tokio::test(start_paused = true)]
async fn the_next_leader_knows_older_answers_too() {
    let node = Node::start();
    let enqueue = |payload: &'static str| QueueEnqueue {
        name: name("mail"),
        items: vec![NewItem::new(payload)],
    };
    // The last revision that the client had seen is older than the history of the queue.
    let through = node.store.set(name("other"), "v").await.unwrap().revision;
    node.store.set(name("other"), "v").await.unwrap();
    let trim = Command::Trim { history: HistoryKind::Systems, through };
    node.store.0.propose(trim, None, None).await.unwrap();
    for (counter, payload) in [(101, "a"), (102, "b"), (103, "c")] {
        node.ask_once(enqueue(payload), counter).await.unwrap();
    }
    let next = node.successor();
    // The answer to the first request was lost with the leader.
    let repeated = next.ask_once(enqueue("a"), 101).await.unwrap().items;
    assert_eq!(repeated[0].item_id, 1);
    assert_eq!(status(&next).await.total_enqueued, 3);
}

#[tokio::test(start_paused = true)]
async fn a_consumer_acknowledges_an_item_and_takes_the_next_in_one_write() {
    let node = Node::start();
    let added = add(&node, vec![NewItem::new("a"); 10]).await;
    let writes = || node.store.0.header().unwrap().applied_revision.0;
    let before = writes();
    let mut items = take(&node, 1).await;
    let mut done = Vec::new();
    while let Some(taken) = items.first() {
        done.push(taken.item.item_id);
        let advanced = node.ask(ack_and_dequeue(taken)).await.unwrap();
        assert!(advanced.acknowledged.is_success());
        items = advanced.items;
    }
    assert_eq!((done, writes() - before), (added, 1 + 10));
    assert_eq!(status(&node).await.total_acknowledged, 10);
}

#[tokio::test(start_paused = true)]
async fn acknowledging_and_taking_happens_once_and_also_with_an_old_receipt() {
    let node = Node::start();
    add(&node, vec![NewItem::new("a"); 4]).await;
    let request = ack_and_dequeue(&take(&node, 1).await[0]);
    let first = node.ask_once(request.clone(), 1_000).await.unwrap();
    let next = node.successor();
    assert_eq!(next.ask_once(request.clone(), 1_000).await.unwrap(), first);
    let late = next.ask(request).await.unwrap();
    assert_eq!((late.acknowledged.is_success(), ids(&late.items)), (false, vec![3]));
}

#[tokio::test(start_paused = true)]
async fn a_consumer_that_acknowledges_overtakes_no_consumer_that_waits() {
    let node = Node::start();
    add(&node, vec![grouped("a", "g"), grouped("b", "g")]).await;
    let first = take(&node, 1).await;
    let waiting = tokio::spawn(node.ask_once(dequeue(1, 60_000), 1_000));
    node.pass(1).await;
    let advanced = node.ask(ack_and_dequeue(&first[0])).await.unwrap();
    assert!(advanced.acknowledged.is_success() && advanced.items.is_empty());
    assert_eq!(ids(&waiting.await.unwrap().unwrap().items), [2]);
}
