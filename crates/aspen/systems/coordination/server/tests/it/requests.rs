//! The numbers and bytes of all requests, which never change.

use aspen_api::{Key, KeyRange, Request, RequestVisitor};
use aspen_coordination::barrier::{BarrierEnter, BarrierLeave, BarrierStatus};
use aspen_coordination::counter::{
    CounterAdd, CounterCompareAndSet, CounterDelete, CounterGet, CounterSet, CounterSubtract,
    SignedCounterAdd, SignedCounterGet,
};
use aspen_coordination::election::{
    ElectionCampaign, ElectionLeader, ElectionObserve, ElectionProclaim, ElectionRenew,
    ElectionResign,
};
use aspen_coordination::limiter::{Rate, RateAcquire, RateAvailable, RateReset};
use aspen_coordination::lock::{LockAcquire, LockRelease, LockRenew, LockStatus};
use aspen_coordination::objects::{ListObjects, ObjectKind};
use aspen_coordination::queue::{
    NewItem, QueueAck, QueueAckAndDequeue, QueueCreate, QueueDelete, QueueDequeue, QueueEnqueue,
    QueueExtend, QueueNack, QueuePart, QueuePeek, QueuePurge, QueueRedrive, QueueSettings,
    QueueStatus, Receipt, Secret, Verdict,
};
use aspen_coordination::registry::{
    Health, InstanceInfo, MetadataPair, ServiceDeregister, ServiceDiscover, ServiceGet,
    ServiceHeartbeat, ServiceList, ServiceRegister, ServiceUpdate, Tag,
};
use aspen_coordination::rwlock::{
    RwLockDowngrade, RwLockRead, RwLockRelease, RwLockRenew, RwLockStatus, RwLockWrite,
};
use aspen_coordination::semaphore::{
    SemaphoreAcquire, SemaphoreRelease, SemaphoreRenew, SemaphoreStatus,
};
use aspen_coordination::sequence::{SequenceCurrent, SequenceNext, SequenceReserve};
use data_encoding::HEXLOWER;

use crate::node::Node;

fn line<R: Request>(request: &R) -> String {
    let hex = HEXLOWER.encode(&request.to_bytes());
    format!("{} {} {hex}", R::NUMBER, R::NAME)
}

fn counters(n: &Key) -> Vec<String> {
    let name = || n.clone();
    vec![
        line(&CounterGet { name: name() }),
        line(&CounterAdd { name: name(), amount: 300 }),
        line(&CounterSubtract { name: name(), amount: 300 }),
        line(&CounterSet { name: name(), value: 300 }),
        line(&CounterCompareAndSet { name: name(), expected: 300, new_value: 1 }),
        line(&SignedCounterGet { name: name() }),
        line(&SignedCounterAdd { name: name(), amount: 300, is_subtraction: true }),
        line(&CounterDelete { name: name(), is_signed: true }),
    ]
}

fn locks(n: &Key) -> Vec<String> {
    let name = || n.clone();
    let h = || "h".to_owned();
    let ttl_ms = 2;
    let timeout_ms = 3;
    let fencing_token = 4;
    vec![
        line(&LockAcquire { name: name(), holder: h(), note: "o".into(), ttl_ms, timeout_ms }),
        line(&LockRenew { name: name(), fencing_token, ttl_ms }),
        line(&LockRelease { name: name(), fencing_token }),
        line(&LockStatus { name: name() }),
        line(&RwLockRead { name: name(), holder: h(), ttl_ms, timeout_ms }),
        line(&RwLockWrite { name: name(), holder: h(), ttl_ms, timeout_ms }),
        line(&RwLockRenew { name: name(), holder: h(), fencing_token, ttl_ms }),
        line(&RwLockRelease { name: name(), holder: h(), fencing_token }),
        line(&RwLockDowngrade { name: name(), holder: h(), fencing_token, ttl_ms }),
        line(&RwLockStatus { name: name() }),
    ]
}

fn semaphores(n: &Key) -> Vec<String> {
    let name = || n.clone();
    let holder = || "h".to_owned();
    let permits = 5;
    let capacity = 6;
    let ttl_ms = 2;
    let timeout_ms = 3;
    let acquire =
        SemaphoreAcquire { name: name(), holder: holder(), permits, capacity, ttl_ms, timeout_ms };
    vec![
        line(&acquire),
        line(&SemaphoreRenew { name: name(), holder: holder(), ttl_ms }),
        line(&SemaphoreRelease { name: name(), holder: holder(), permits }),
        line(&SemaphoreStatus { name: name() }),
        line(&SequenceNext { name: name() }),
        line(&SequenceReserve { name: name(), count: 300 }),
        line(&SequenceCurrent { name: name() }),
    ]
}

fn limiters(n: &Key) -> Vec<String> {
    let name = || n.clone();
    let participant = || "p".to_owned();
    let rate = || Rate { capacity: 7, refill: 8, interval_ms: 9 };
    let timeout_ms = 3;
    let generation = 4;
    let enter = BarrierEnter {
        name: name(),
        participant: participant(),
        required: 5,
        after: generation,
        timeout_ms,
    };
    vec![
        line(&RateAcquire { name: name(), tokens: 5, timeout_ms, rate: rate() }),
        line(&RateAvailable { name: name(), rate: rate() }),
        line(&RateReset { name: name(), rate: rate() }),
        line(&enter),
        line(&BarrierLeave { name: name(), participant: participant(), generation, timeout_ms }),
        line(&BarrierStatus { name: name() }),
    ]
}

fn elections(n: &Key) -> Vec<String> {
    let name = || n.clone();
    let candidate = "c".to_owned();
    let note = || "o".to_owned();
    let ttl_ms = 2;
    let timeout_ms = 3;
    let fencing_token = 4;
    vec![
        line(&ElectionCampaign { name: name(), candidate, note: note(), ttl_ms, timeout_ms }),
        line(&ElectionRenew { name: name(), fencing_token, ttl_ms }),
        line(&ElectionProclaim { name: name(), fencing_token, note: note() }),
        line(&ElectionResign { name: name(), fencing_token }),
        line(&ElectionLeader { name: name() }),
        line(&ElectionObserve { name: name(), known_token: fencing_token, timeout_ms }),
    ]
}

fn queues(n: &Key) -> Vec<String> {
    let name = || n.clone();
    let receipt = || Receipt { item_id: 4, secret: Secret { high: 5, low: 300 } };
    let group = Some("g".to_owned());
    let deduplication_id = Some("d".to_owned());
    let item =
        NewItem { ttl_ms: Some(2), delay_ms: 3, group, deduplication_id, ..NewItem::new("p") };
    let dequeue = QueueDequeue {
        name: name(),
        consumer: "c".to_owned(),
        max_items: 5,
        visibility_timeout_ms: Some(2),
        wait_ms: 3,
    };
    let nack = QueueNack {
        name: name(),
        receipt: receipt(),
        verdict: Verdict::Reject,
        delay_ms: 3,
        error: Some("e".to_owned()),
    };
    vec![
        line(&QueueCreate { name: name(), settings: QueueSettings::default() }),
        line(&QueueDelete { name: name() }),
        line(&QueueEnqueue { name: name(), items: vec![item] }),
        line(&dequeue),
        line(&QueueAck { name: name(), receipts: vec![receipt()] }),
        line(&nack),
        line(&QueueExtend { name: name(), receipt: receipt(), visibility_timeout_ms: 2 }),
        line(&QueuePeek { name: name(), part: QueuePart::Dead, after: 4, limit: 5 }),
        line(&QueueStatus { name: name() }),
        line(&QueueRedrive { name: name(), item_id: Some(4) }),
        line(&QueuePurge { name: name(), is_dead_only: true }),
        line(&QueueAckAndDequeue {
            name: name(),
            receipts: vec![receipt()],
            consumer: "c".to_owned(),
            max_items: 5,
            visibility_timeout_ms: Some(2),
        }),
    ]
}

fn services(n: &Key) -> Vec<String> {
    let service = || n.clone();
    let instance_id = || Key::new("i").unwrap();
    let tags = || vec![Tag { name: "t".to_owned() }];
    let fencing_token = 4;
    let metadata = || vec![MetadataPair { name: "m".to_owned(), value: "v".to_owned() }];
    let info = InstanceInfo { tags: tags(), metadata: metadata(), ..InstanceInfo::at("a") };
    let ttl_ms = 2;
    let lease_id = Some(aspen_api::LeaseId(7));
    let update = ServiceUpdate {
        service: service(),
        instance_id: instance_id(),
        fencing_token,
        health: Some(Health::Unhealthy),
        version: Some("1".to_owned()),
        tags: Some(tags()),
        weight: Some(300),
        metadata: Some(metadata()),
    };
    let discover = ServiceDiscover {
        service: service(),
        is_healthy_only: true,
        tags: tags(),
        version_prefix: "1".to_owned(),
        limit: 5,
        after: Some(instance_id()),
    };
    let prefix = "p".to_owned();
    let after = Some(service());
    let deregister = Some(fencing_token);
    vec![
        line(&ServiceRegister {
            service: service(),
            instance_id: instance_id(),
            info,
            ttl_ms,
            lease_id,
        }),
        line(&ServiceDeregister {
            service: service(),
            instance_id: instance_id(),
            fencing_token: deregister,
        }),
        line(&ServiceHeartbeat { service: service(), instance_id: instance_id(), fencing_token }),
        line(&update),
        line(&discover),
        line(&ServiceList { prefix, limit: 5, after }),
        line(&ServiceGet { service: service(), instance_id: instance_id() }),
    ]
}

/// The names of requests.
#[derive(Default)]
struct Declared(Vec<String>);

impl RequestVisitor for Declared {
    fn visit<R: Request>(&mut self) {
        self.0.push(format!("{} {}", R::NUMBER, R::NAME));
    }
}

#[tokio::test]
async fn requests_are_pinned() {
    let n = Key::new("n").unwrap();
    let coordination = [counters(&n), locks(&n), semaphores(&n), limiters(&n), elections(&n)];
    let range = KeyRange::new("n", Some("o".into())).unwrap();
    let list = line(&ListObjects { range, kind: ObjectKind::Queue, after: Some(n.clone()) });
    let found = [coordination.concat(), queues(&n), vec![list], services(&n)].concat();
    let pinned: Vec<_> = include_str!("requests.txt").lines().collect();
    assert_eq!(found, pinned, "\n{}\n", found.join("\n"));

    let mut declared = Declared::default();
    aspen_coordination::each_request(&mut declared);
    let names: Vec<_> = pinned.iter().filter_map(|line| Some(line.rsplit_once(' ')?.0)).collect();
    assert_eq!(declared.0, names, "a request is not pinned");
    let routes: Vec<_> = Node::start().registry.counts().map(|route| route.name).collect();
    let is_served =
        |name: &&String| routes.iter().any(|route| name.ends_with(&format!(" {route}")));
    let missing: Vec<_> = declared.0.iter().filter(|name| !is_served(name)).collect();
    assert!(missing.is_empty(), "the service does not answer {missing:?}");
}
