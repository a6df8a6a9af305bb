//! A queue against a list that does the same in the simplest way, under random operations, passing time and
//! changes of leader.

use std::collections::BTreeMap;

use aspen_api::Request;
use aspen_coordination::queue::{
    Delivered, ItemState, NewItem, QueueEnqueue, QueueExtend, QueuePart, QueuePeek, QueueRedrive,
    QueueStatus, Receipt, Verdict,
};
use proptest::prelude::*;

use crate::node::{Node, name};
use crate::queue::{ack, dequeue, nack};

/// The queue's settings, which are the default ones.
const VISIBILITY_MS: u64 = 30_000;
const MAX_ATTEMPTS: u32 = 3;

#[derive(Clone, Debug)]
enum Step {
    Enqueue {
        group: u8,
        ttl_s: u64,
        delay_s: u64,
    },
    Dequeue {
        max: u32,
    },
    /// These mean one of the receipts that were ever given.
    Ack(usize),
    Nack(usize, Verdict, u64),
    Extend(usize),
    Redrive,
    Pass {
        s: u64,
    },
    ChangeLeader,
}

fn step() -> impl Strategy<Value = Step> {
    let verdict = prop::sample::select(Verdict::ALL);
    prop_oneof![
        4 => (0..3u8, 0..60u64, 0..10u64).prop_map(|(group, ttl_s, delay_s)| {
            let ttl_s = ttl_s.saturating_sub(30);
            let delay_s = delay_s.saturating_sub(6);
            Step::Enqueue { group, ttl_s, delay_s }
        }),
        4 => (1..4u32).prop_map(|max| Step::Dequeue { max }),
        3 => (0..8usize).prop_map(Step::Ack),
        2 => (0..8usize, verdict, 0..3u64).prop_map(|(at, verdict, s)| Step::Nack(at, verdict, s)),
        1 => (0..8usize).prop_map(Step::Extend),
        1 => Just(Step::Redrive),
        2 => (1..25u64).prop_map(|s| Step::Pass { s }),
        1 => Just(Step::ChangeLeader),
    ]
}

#[derive(Clone, Debug, PartialEq)]
enum ItemStage {
    Ready,
    Delayed(u64),
    /// The receipt and the deadline.
    InFlight(Receipt, u64),
    Dead,
}

#[derive(Clone, Debug)]
struct Known {
    stage: ItemStage,
    group: u8,
    attempts: u32,
    enqueued: u64,
    expires: u64,
}

#[derive(Default)]
struct Model {
    items: BTreeMap<u64, Known>,
    now: u64,
    enqueued: u64,
    acknowledged: u64,
}

impl Known {
    fn give_back(&mut self, now: u64) {
        let is_dead = self.expires <= now || self.attempts >= MAX_ATTEMPTS;
        self.stage = if is_dead { ItemStage::Dead } else { ItemStage::Ready };
    }
}

impl Model {
    fn pass(&mut self, ms: u64) {
        self.now += ms;
        let now = self.now;
        for item in self.items.values_mut() {
            match item.stage {
                ItemStage::InFlight(_, deadline) if deadline <= now => item.give_back(deadline),
                ItemStage::Delayed(until) if until <= now => item.stage = ItemStage::Ready,
                _ => {}
            }
        }
        let is_in_queue =
            |item: &Known| matches!(item.stage, ItemStage::Ready | ItemStage::Delayed(_));
        self.items.retain(|_, item| !is_in_queue(item) || item.expires > now);
    }

    /// The item that the next consumer gets.
    fn next(&self) -> Option<u64> {
        let is_next = |id: u64, item: &Known| {
            let mut group = self.items.iter().filter(|(_, other)| {
                item.group != 0 && other.group == item.group && other.stage != ItemStage::Dead
            });
            let stands_back = group.any(|(other, known)| {
                *other < id || matches!(known.stage, ItemStage::InFlight(..))
            });
            item.stage == ItemStage::Ready && !stands_back
        };
        self.items.iter().find(|(id, item)| is_next(**id, item)).map(|(id, _)| *id)
    }

    fn held(&mut self, taken: &Delivered) -> Option<&mut Known> {
        let item = self.items.get_mut(&taken.item.item_id)?;
        matches!(&item.stage, ItemStage::InFlight(receipt, _) if *receipt == taken.receipt)
            .then_some(item)
    }

    fn dequeue(&mut self, taken: &[Delivered], max: u32) {
        for taken in taken {
            assert_eq!(Some(taken.item.item_id), self.next());
            let id = taken.item.item_id;
            let deadline = self.now + VISIBILITY_MS;
            let item = self.items.get_mut(&id).unwrap();
            item.stage = ItemStage::InFlight(taken.receipt.clone(), deadline);
            item.attempts += 1;
            assert_eq!(taken.item.info.attempts, item.attempts);
            assert_eq!(taken.item.payload, id.to_string());
        }
        assert!(taken.len() == max as usize || self.next().is_none(), "an item was withheld");
    }

    fn redrive(&mut self) -> u64 {
        let now = self.now;
        let dead = self.items.values_mut().filter(|item| item.stage == ItemStage::Dead);
        dead.map(|item| {
            item.expires = item.expires.saturating_add(now - item.enqueued);
            (item.stage, item.attempts, item.enqueued) = (ItemStage::Ready, 0, now);
        })
        .count() as u64
    }
}

/// A queue, its model, and every receipt that was given, the newest first.
struct Run {
    node: Node,
    asked: u64,
    model: Model,
    taken: Vec<Delivered>,
}

impl Run {
    async fn ask<R: Request>(&mut self, request: R) -> R::Reply {
        self.asked += 1;
        self.node.ask_once(request, self.asked).await.unwrap()
    }

    async fn carry_out(&mut self, step: Step) {
        let now = self.model.now;
        match step {
            Step::Enqueue { group, ttl_s, delay_s } => {
                let id = self.model.enqueued + 1;
                let ttl_ms = (ttl_s > 0).then_some(ttl_s * 1_000);
                let item = NewItem {
                    ttl_ms,
                    delay_ms: delay_s * 1_000,
                    group: (group > 0).then(|| group.to_string()),
                    ..NewItem::new(id.to_string())
                };
                let enqueue = QueueEnqueue { name: name("mail"), items: vec![item] };
                assert_eq!(self.ask(enqueue).await.items[0].item_id, id);
                self.model.enqueued += 1;
                let stage = if delay_s > 0 {
                    ItemStage::Delayed(now + delay_s * 1_000)
                } else {
                    ItemStage::Ready
                };
                let expires = ttl_ms.map_or(u64::MAX, |ttl_ms| now + ttl_ms);
                self.model
                    .items
                    .insert(id, Known { stage, group, attempts: 0, enqueued: now, expires });
            }
            Step::Dequeue { max } => {
                let taken = self.ask(dequeue(max, 0)).await.items;
                self.model.dequeue(&taken, max);
                self.taken.splice(0..0, taken.into_iter().rev());
            }
            Step::Ack(at) => {
                let Some(taken) = self.taken.get(at).cloned() else { return };
                let is_held = self.model.held(&taken).is_some();
                assert_eq!(self.ask(ack(&taken)).await.is_success(), is_held);
                if is_held {
                    self.model.items.remove(&taken.item.item_id);
                    self.model.acknowledged += 1;
                }
            }
            Step::Nack(at, verdict, delay_s) => self.nack(at, verdict, delay_s * 1_000).await,
            Step::Extend(at) => {
                let Some(taken) = self.taken.get(at).cloned() else { return };
                let receipt = taken.receipt.clone();
                let extend =
                    QueueExtend { name: name("mail"), receipt, visibility_timeout_ms: 9_000 };
                let is_success = self.ask(extend).await.is_success;
                let item = self.model.held(&taken);
                assert_eq!(is_success, item.is_some());
                if let Some(item) = item {
                    item.stage = ItemStage::InFlight(taken.receipt.clone(), now + 9_000);
                }
            }
            Step::Redrive => {
                let redrive = QueueRedrive { name: name("mail"), item_id: None };
                assert_eq!(self.ask(redrive).await.count, self.model.redrive());
            }
            Step::Pass { s } => {
                self.node.pass(s * 1_000).await;
                self.model.pass(s * 1_000);
            }
            Step::ChangeLeader => self.node = self.node.successor(),
        }
    }

    async fn nack(&mut self, at: usize, verdict: Verdict, delay_ms: u64) {
        let Some(taken) = self.taken.get(at).cloned() else { return };
        let mut request = nack(&taken, verdict);
        request.delay_ms = delay_ms;
        let is_success = self.ask(request).await.is_success;
        let now = self.model.now;
        let item = self.model.held(&taken);
        assert_eq!(is_success, item.is_some());
        let Some(item) = item else { return };
        item.attempts -= u32::from(verdict == Verdict::Release);
        item.give_back(now);
        if verdict == Verdict::Reject {
            item.stage = ItemStage::Dead;
        } else if item.stage == ItemStage::Ready && delay_ms > 0 {
            item.stage = ItemStage::Delayed(now + delay_ms);
        }
    }

    /// Every item is in one place, and in the one where the model has it.
    async fn compare(&mut self) {
        let mut found = BTreeMap::new();
        for part in [QueuePart::Live, QueuePart::Dead] {
            let peek = QueuePeek { name: name("mail"), part, after: 0, limit: 100 };
            for item in self.ask(peek).await.items {
                let stage = match item.info.state {
                    ItemState::Ready {} => 0,
                    ItemState::Delayed { until_ms } => until_ms.0,
                    ItemState::InFlight { deadline_ms, .. } => deadline_ms.0,
                    ItemState::Dead { .. } => 1,
                };
                assert_eq!(found.insert(item.item_id, (stage, item.info.attempts)), None);
            }
        }
        let known = self.model.items.iter().map(|(id, item)| {
            let stage = match &item.stage {
                ItemStage::Ready => 0,
                ItemStage::Delayed(at) | ItemStage::InFlight(_, at) => *at,
                ItemStage::Dead => 1,
            };
            (*id, (stage, item.attempts))
        });
        assert_eq!(found, known.collect());
        let status = self.ask(QueueStatus { name: name("mail") }).await;
        let totals = (status.total_enqueued, status.total_acknowledged);
        assert_eq!(totals, (self.model.enqueued, self.model.acknowledged));
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 150, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_queue_does_what_its_model_does(steps in prop::collection::vec(step(), 1..80)) {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_time().start_paused(true).build().unwrap();
        runtime.block_on(async {
            let node = Node::start();
            let model = Model::default();
            let mut run = Run { node, asked: 0, model, taken: Vec::new() };
            for step in steps {
                run.carry_out(step).await;
                run.compare().await;
            }
        });
    }
}
