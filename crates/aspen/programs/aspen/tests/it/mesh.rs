//! The commands in a mesh without a cluster, against real nodes.

mod aggregators;
mod backups;
mod blobs;
mod callers;
mod capabilities;
mod channels;
mod conditions;
mod daemons;
mod deck;
mod events;
mod forks;
mod groups;
mod logs;
mod nodes;
mod operators;
mod orders;
mod placement;
mod program;
mod reservations;
mod services;
mod tools;
mod unread;
