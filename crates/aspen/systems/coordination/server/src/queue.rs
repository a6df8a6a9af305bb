//! What the requests about queues do. [`aspen_coordination::queue`] has the requests and their guarantees.

mod handlers;
mod item;
mod items;
mod machine;
mod recent;
mod state;

pub(crate) use handlers::{
    acknowledge, acknowledge_and_dequeue, create, delete, dequeue, enqueue, extend, give_back,
    peek, purge, redrive, status,
};
pub(crate) use machine::{QueueOperation, QueueReply};
pub(crate) use state::{ITEM, Queue};
