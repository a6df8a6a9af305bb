//! The overview of locks, queues and services: what it counts, and where it stops.

use std::pin::pin;
use std::task::{Context, Poll, Waker};

use aspen_api::{Key, KeyValueStore};
use aspen_coordination::lock::{LockAcquire, LockRelease};
use aspen_coordination::queue::{
    NewItem, QueueDelete, QueueEnqueue, QueueNack, QueueStatus, Verdict,
};
use aspen_coordination_server::{Counted, Survey, survey};

use crate::node::{Node, name};
use crate::queue::dequeue;
use crate::registry::register;

fn scan_all(node: &Node) -> Survey {
    let scan = |scan: &_| match pin!(node.store.scan(Clone::clone(scan)))
        .poll(&mut Context::from_waker(Waker::noop()))
    {
        Poll::Ready(page) => page,
        Poll::Pending => panic!("a store in memory answers at once"),
    };
    survey(scan, aspen_api::LogTime(node.store.0.log_time_ms())).unwrap()
}

fn whole(count: u64) -> Counted {
    Counted { count, has_more: false }
}

async fn enqueue(node: &Node, queue: &str, count: usize) {
    let items = vec![NewItem::new("x"); count];
    node.ask(QueueEnqueue { name: name(queue), items }).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn it_counts_what_is_held_and_what_each_queue_has() {
    let node = Node::start();
    assert_eq!(scan_all(&node), Survey::default());
    for lock in ["a", "b", "c"] {
        let holder = "me".to_owned();
        let note = String::new();
        let ttl_ms = if lock == "c" { 5 } else { 60_000 };
        let timeout_ms = 0;
        let acquire = LockAcquire { name: name(lock), holder, note, ttl_ms, timeout_ms };
        let held = node.ask(acquire).await.unwrap().held.unwrap();
        if lock == "b" {
            let fencing_token = held.fencing_token;
            node.ask(LockRelease { name: name(lock), fencing_token }).await.unwrap();
        }
    }
    // Services whose names begin with one another.
    for (service, instance) in [("web", "1"), ("web", "2"), ("web-admin", "1")] {
        node.ask(register(service, instance, "", &[])).await.unwrap();
    }
    node.store.0.advance_ms(10);
    // Names that begin with one another, and one that sorts between a record and its rows.
    for (queue, count) in [("mail", 3), ("mail\u{1}", 1), ("mail2", 2), ("gone", 1)] {
        enqueue(&node, queue, count).await;
    }
    node.ask(QueueDelete { name: name("gone") }).await.unwrap();
    let taken = node.ask(dequeue(2, 0)).await.unwrap().items;
    let receipt = taken[0].receipt.clone();
    let error = None;
    let verdict = Verdict::Reject;
    let delay_ms = 0;
    node.ask(QueueNack { name: name("mail"), receipt, verdict, delay_ms, error }).await.unwrap();

    let found = scan_all(&node);
    assert_eq!((found.locks, found.queues), (whole(1), whole(3)));
    let names: Vec<&Key> = found.first_queues.iter().map(|queue| &queue.name).collect();
    assert_eq!(names, [&name("mail"), &name("mail\u{1}"), &name("mail2")]);
    for queue in &found.first_queues {
        let status = node.ask(QueueStatus { name: queue.name.clone() }).await.unwrap();
        assert_eq!((&queue.status, queue.has_more), (&status, false));
    }
    let holders = found.first_locks.iter().map(|(name, held)| (name, &*held.holder));
    assert_eq!(holders.collect::<Vec<_>>(), [(&name("a"), "me")]);
    let services = found.first_services.iter().map(|it| (&it.name, it.instances));
    // In the order of their keys, where a colon follows the name.
    let expected = [(&name("web-admin"), whole(1)), (&name("web"), whole(2))];
    assert_eq!((found.services, services.collect::<Vec<_>>()), (whole(2), expected.to_vec()));
    let mail = &found.first_queues[0].status;
    assert_eq!((mail.ready, mail.in_flight, mail.dead), (1, 1, 1));
}

#[tokio::test(start_paused = true)]
async fn it_shows_the_first_of_many_queues_and_counts_the_others() {
    let node = Node::start();
    for n in 0..30 {
        enqueue(&node, &format!("q{n:02}"), 1).await;
    }
    let found = scan_all(&node);
    assert_eq!((found.queues, found.first_queues.len()), (whole(30), 20));
    assert_eq!(found.first_queues[19].name, name("q19"));
}
