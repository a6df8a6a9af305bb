//! The requests about services, and their answers.

use aspen_api::LogTime;
use aspen_api::kv::Consistency;
use aspen_api::{Action, Key, Kind, LeaseId, Needs, Over, Right, family, numbers, record, request};

use crate::limits::{
    MAX_SERVICE_ADDRESS_BYTES, MAX_SERVICE_LABEL_BYTES, MAX_SERVICE_LABELS,
    MAX_SERVICE_METADATA_BYTES, MAX_SERVICE_RESULTS,
};

numbers! {
    /// The health of an instance.
    pub enum Health {
        /// It can serve.
        Healthy = 1 as "healthy",
        /// It cannot serve now.
        Unhealthy = 2 as "unhealthy",
        /// It has not said.
        Unknown = 3 as "unknown",
    }
}

record! {
    /// A tag of an instance.
    pub struct Tag {
        /// The tag.
        pub name: String [MAX_SERVICE_LABEL_BYTES],
    }

    /// A name and a value that clients of an instance may need.
    pub struct MetadataPair {
        /// The name.
        pub name: String [MAX_SERVICE_LABEL_BYTES],
        /// The value.
        pub value: String [MAX_SERVICE_METADATA_BYTES],
    }

    /// What an instance tells others.
    pub struct InstanceInfo {
        /// Where it is, such as `10.0.0.1:80`.
        pub address: String [MAX_SERVICE_ADDRESS_BYTES],
        /// Its version.
        pub version: String [MAX_SERVICE_LABEL_BYTES],
        /// Its tags.
        pub tags: Vec<Tag> [MAX_SERVICE_LABELS],
        /// Its share of the load beside the weights of other instances.
        pub weight: u32,
        /// Further names and values.
        pub metadata: Vec<MetadataPair> [MAX_SERVICE_LABELS],
        /// Its health.
        pub health: Health,
    }

    /// A registered instance.
    pub struct ServiceInstance {
        /// Its id within the service.
        pub instance_id: Key,
        /// What it tells others.
        pub info: InstanceInfo,
        /// The token of its registration.
        pub fencing_token: u64,
        /// The log time at which it ends without a heartbeat.
        pub deadline_ms: Option<LogTime>,
        /// The lease that it lives with.
        pub lease_id: Option<LeaseId>,
    }

    /// The answer to [`ServiceRegister`].
    pub struct ServiceRegistered {
        /// The token for later requests. A registration has a larger one than those before.
        pub fencing_token: u64,
        /// The log time at which the instance ends without a heartbeat.
        pub deadline_ms: Option<LogTime>,
    }

    /// The answer to [`ServiceDeregister`].
    pub struct ServiceDeregistered {
        /// Whether the instance was there, and the token was that of its registration.
        pub was_deregistered: bool,
    }

    /// The answer to [`ServiceHeartbeat`] and [`ServiceUpdate`].
    pub struct ServiceUpdated {
        /// Whether the instance is there, and the token is that of its registration.
        pub is_success: bool,
        /// The log time at which the instance ends without a further heartbeat.
        pub deadline_ms: Option<LogTime>,
    }

    /// The answer to [`ServiceDiscover`].
    pub struct ServiceDiscovered {
        /// The instances, in the order of their ids.
        pub instances: Vec<ServiceInstance> [MAX_SERVICE_RESULTS],
        /// The id behind which there are more; absent on the last page.
        pub next_after: Option<Key>,
        /// How many damaged rows are left out.
        pub damaged_count: u32,
    }

    /// A service.
    pub struct ServiceName {
        /// Its name.
        pub name: Key,
    }

    /// The answer to [`ServiceList`].
    pub struct ServiceListed {
        /// The services that have instances, in the order of their names.
        pub services: Vec<ServiceName> [MAX_SERVICE_RESULTS],
        /// Whether there are more.
        pub is_truncated: bool,
        /// How many damaged rows are left out.
        pub damaged_count: u32,
    }

    /// The answer to [`ServiceGet`].
    pub struct ServiceGot {
        /// The instance; absent if it is not registered.
        pub instance: Option<ServiceInstance>,
    }
}

request! {
    /// Registers an instance, in place of an older registration under the same id.
    pub struct ServiceRegister {
        /// The service, at most 256 bytes without a colon.
        pub service: Key,
        /// The instance's id, at most 256 bytes.
        pub instance_id: Key,
        /// What it tells others.
        pub info: InstanceInfo,
        /// Time for which it is registered without a heartbeat, 1 ms to a day.
        pub ttl_ms: u64,
        /// The lease that it lives with instead.
        pub lease_id: Option<LeaseId>,
    }
    number: family::SERVICE, 0;
    reply: ServiceRegistered;
    kind: |_| Kind::Write;
    needs: |register| {
        let right = |over| Right { action: Action::Write, over };
        let lease = register.lease_id.map(|_| right(Over::LeaseKeys));
        Needs::Rights([right(Over::Name(&register.service))].into_iter().chain(lease).collect())
    };

    /// Ends the registration of an instance.
    pub struct ServiceDeregister {
        /// The service.
        pub service: Key,
        /// The instance.
        pub instance_id: Key,
        /// The token of the registration; absent removes the instance without one.
        pub fencing_token: Option<u64>,
    }
    number: family::SERVICE, 1;
    reply: ServiceDeregistered;
    kind: |_| Kind::Write;
    needs: |instance| Needs::right(Action::Delete, Over::Name(&instance.service));

    /// Keeps an instance registered: its time starts again. An instance with a lease lives as long as the
    /// lease.
    pub struct ServiceHeartbeat {
        /// The service.
        pub service: Key,
        /// The instance.
        pub instance_id: Key,
        /// The token of the registration.
        pub fencing_token: u64,
    }
    number: family::SERVICE, 2;
    reply: ServiceUpdated;
    kind: |_| Kind::Write;
    needs: |instance| Needs::right(Action::Write, Over::Name(&instance.service));

    /// Changes what an instance tells others. This is a heartbeat too.
    pub struct ServiceUpdate {
        /// The service.
        pub service: Key,
        /// The instance.
        pub instance_id: Key,
        /// The token of the registration.
        pub fencing_token: u64,
        /// The new health.
        pub health: Option<Health>,
        /// The new version.
        pub version: Option<String> [MAX_SERVICE_LABEL_BYTES],
        /// The new tags.
        pub tags: Option<Vec<Tag>> [MAX_SERVICE_LABELS],
        /// The new weight.
        pub weight: Option<u32>,
        /// The new metadata.
        pub metadata: Option<Vec<MetadataPair>> [MAX_SERVICE_LABELS],
    }
    number: family::SERVICE, 3;
    reply: ServiceUpdated;
    kind: |_| Kind::Write;
    needs: |instance| Needs::right(Action::Write, Over::Name(&instance.service));

    /// Finds instances of a service.
    pub struct ServiceDiscover {
        /// The service.
        pub service: Key,
        /// Whether only healthy instances are wanted.
        pub is_healthy_only: bool,
        /// Tags that an instance must have, all of them.
        pub tags: Vec<Tag> [MAX_SERVICE_LABELS],
        /// What the version must begin with.
        pub version_prefix: String [MAX_SERVICE_LABEL_BYTES],
        /// The most instances wanted, at most 1,000.
        pub limit: u32,
        /// The id behind which the page begins.
        pub after: Option<Key>,
    }
    number: family::SERVICE, 4;
    reply: ServiceDiscovered;
    kind: |_| Kind::Read(Consistency::Linearizable);
    needs: |discover| Needs::right(Action::Read, Over::Name(&discover.service));
    next: |discover, page| page.next_after.clone().map(|after| Self {
        after: Some(after),
        ..discover.clone()
    });

    /// Lists the services that have instances.
    pub struct ServiceList {
        /// What their names must begin with.
        pub prefix: String [MAX_SERVICE_LABEL_BYTES],
        /// The most services wanted, at most 1,000.
        pub limit: u32,
        /// The name behind which the page begins.
        pub after: Option<Key>,
    }
    number: family::SERVICE, 5;
    reply: ServiceListed;
    kind: |_| Kind::Read(Consistency::Linearizable);
    needs: |_| Needs::AnyToken;
    next: |list, page| page.services.last().filter(|_| page.is_truncated).map(|last| Self {
        after: Some(last.name.clone()),
        ..list.clone()
    });

    /// Reads one instance.
    pub struct ServiceGet {
        /// The service.
        pub service: Key,
        /// The instance.
        pub instance_id: Key,
    }
    number: family::SERVICE, 6;
    reply: ServiceGot;
    kind: |_| Kind::Read(Consistency::Linearizable);
    needs: |instance| Needs::right(Action::Read, Over::Name(&instance.service));
}

impl InstanceInfo {
    /// A healthy instance at an address.
    pub fn at(address: impl Into<String>) -> Self {
        let (version, tags, metadata) = Default::default();
        let address = address.into();
        let health = Health::Healthy;
        Self { address, version, tags, weight: 100, metadata, health }
    }
}

impl ServiceDiscover {
    /// Whether an instance passes the filters of the request.
    pub fn wants(&self, info: &InstanceInfo) -> bool {
        (!self.is_healthy_only || info.health == Health::Healthy)
            && info.version.starts_with(&self.version_prefix)
            && self.tags.iter().all(|tag| info.tags.contains(tag))
    }
}
