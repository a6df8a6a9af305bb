//! The service registry: the addresses and health of service instances.
//!
//! Each instance is one row. It lives as long as its instance sends
//! heartbeats, or as long as a lease. The revision that created the key is the fencing token of the
//! registration.
//!
//! Invariants: an expired instance is never returned; only the newest registration can change an instance, and
//! anyone with the right to delete can remove it.

mod requests;

pub use requests::{
    Health, InstanceInfo, MetadataPair, ServiceDeregister, ServiceDeregistered, ServiceDiscover,
    ServiceDiscovered, ServiceGet, ServiceGot, ServiceHeartbeat, ServiceInstance, ServiceList,
    ServiceListed, ServiceName, ServiceRegister, ServiceRegistered, ServiceUpdate, ServiceUpdated,
    Tag, each_request,
};
