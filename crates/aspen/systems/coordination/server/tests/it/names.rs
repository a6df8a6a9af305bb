//! Lists of names: each object once, whatever the number of its rows.

use aspen_api::{Key, KeyRange, Prefix, Request};
use aspen_coordination::objects::{ListObjects, ObjectKind};
use aspen_coordination::queue::{NewItem, QueueEnqueue};

use crate::node::{Node, name};

async fn names(node: &Node, kind: ObjectKind, prefix: &'static str) -> Vec<Key> {
    let range = KeyRange::from(Prefix::new(prefix).unwrap());
    let mut next = Some(ListObjects { range, kind, after: None });
    let mut names = Vec::new();
    while let Some(list) = next {
        let page = node.ask(list.clone()).await.unwrap();
        next = list.next(&page);
        names.extend(page.names);
    }
    names
}

#[tokio::test]
async fn each_queue_is_listed_once_across_pages() {
    let node = Node::start();
    let all: Vec<Key> = (0..250).map(|n| name(&format!("q/{n:03}"))).collect();
    for queue in &all {
        let count = if *queue == all[7] { 100 } else { 1 };
        let items = vec![NewItem::new("item"); count];
        node.ask(QueueEnqueue { name: queue.clone(), items }).await.unwrap();
    }
    assert_eq!(names(&node, ObjectKind::Queue, "").await, all);
    assert_eq!(names(&node, ObjectKind::Queue, "q/01").await, all[10..20]);
    assert!(names(&node, ObjectKind::Lock, "").await.is_empty());
}
