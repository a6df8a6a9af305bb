//! Routes coordination requests to their handlers.

use std::sync::Arc;

use aspen_api::service::{Family, Member, Routes, Service, Tier};
use aspen_api::{KeyValueStore, family};

use crate::executor::Executor;
use crate::leader_mark::LeaderMark;
use crate::{barrier, counter, election, limiter, lock, names, queue, rwlock, semaphore, sequence};

/// Counters, locks and the like over a store. Operations run on the runtime that adds the service to a
/// registry: in a node, the runtime of consensus.
pub struct CoordinationService<S> {
    store: S,
    member: Arc<dyn Member>,
}

impl<S> CoordinationService<S> {
    /// A service of a node that has the store and is a member.
    pub fn new(store: S, member: Arc<dyn Member>) -> Self {
        Self { store, member }
    }
}

impl<S: KeyValueStore + Clone> Service for CoordinationService<S> {
    fn family(&self) -> Family {
        Family { number: family::COORDINATION, name: "coordination", tier: Tier::Native }
    }

    fn routes(self: Arc<Self>) -> Routes {
        let store = Arc::new(self.store.clone());
        let member = &self.member;
        let of_store = &self.store;
        let mark = Arc::new(LeaderMark::default());
        let locks = Executor::new(of_store.clone(), member.clone(), mark.clone());
        let queues = Executor::new(of_store.clone(), member.clone(), mark.clone());
        let rwlocks = Executor::new(of_store.clone(), member.clone(), mark.clone());
        let semaphores = Executor::new(of_store.clone(), member.clone(), mark.clone());
        let limiters = Executor::new(of_store.clone(), member.clone(), mark.clone());
        let barriers = Executor::new(of_store.clone(), member.clone(), mark.clone());
        let elections = Executor::new(of_store.clone(), member.clone(), mark.clone());
        Routes::default()
            .on(&store, counter::get)
            .on(&store, counter::add)
            .on(&store, counter::subtract)
            .on(&store, counter::set)
            .on(&store, counter::compare_and_set)
            .on(&store, counter::get_signed)
            .on(&store, counter::add_signed)
            .on(&store, counter::delete)
            .on(&locks, lock::acquire)
            .on(&locks, lock::renew)
            .on(&locks, lock::release)
            .on(&locks, lock::status)
            .on(&rwlocks, rwlock::read)
            .on(&rwlocks, rwlock::write)
            .on(&rwlocks, rwlock::renew)
            .on(&rwlocks, rwlock::release)
            .on(&rwlocks, rwlock::downgrade)
            .on(&rwlocks, rwlock::status)
            .on(&semaphores, semaphore::acquire)
            .on(&semaphores, semaphore::renew)
            .on(&semaphores, semaphore::release)
            .on(&semaphores, semaphore::status)
            .on(&store, sequence::next)
            .on(&store, sequence::reserve)
            .on(&store, sequence::current)
            .on(&limiters, limiter::acquire)
            .on(&limiters, limiter::available)
            .on(&limiters, limiter::reset)
            .on(&barriers, barrier::enter)
            .on(&barriers, barrier::leave)
            .on(&barriers, barrier::status)
            .on(&elections, election::campaign)
            .on(&elections, election::renew)
            .on(&elections, election::proclaim)
            .on(&elections, election::resign)
            .on(&elections, election::leader)
            .on(&elections, election::observe)
            .on(&queues, queue::create)
            .on(&queues, queue::delete)
            .on(&queues, queue::enqueue)
            .on(&queues, queue::dequeue)
            .on(&queues, queue::acknowledge)
            .on(&queues, queue::acknowledge_and_dequeue)
            .on(&queues, queue::give_back)
            .on(&queues, queue::extend)
            .on(&queues, queue::peek)
            .on(&queues, queue::status)
            .on(&queues, queue::redrive)
            .on(&queues, queue::purge)
            .on(&store, names::list)
    }
}
