//! Numbers of requests and the families they belong to.
//!
//! A number is `family * 64 + n`, so each family has 64. Numbers never depend on build features and
//! are never reused.

use core::fmt;

use crate::codec::{DecodeError, Input, Wire};

/// Requests of one family.
pub(crate) const FAMILY_REQUESTS: u16 = 64;

/// The families of requests. Each belongs to one service.
pub mod family {
    /// The node itself and its consensus metrics.
    pub const NODE: u16 = 100;
    /// Key-value.
    pub const KV: u16 = 110;
    /// Membership.
    pub const CLUSTER: u16 = 120;
    /// The state of the whole cluster, for people.
    pub const STATUS: u16 = 130;
    /// The mesh secret.
    pub const MESH: u16 = 140;
    /// The tables of all systems.
    pub const TABLE: u16 = 150;
    /// People and programs, and their tokens.
    pub const IDENTITY: u16 = 160;
    /// Invitations of nodes.
    pub const INVITATION: u16 = 170;
    /// The settings that all members share.
    pub const SETTINGS: u16 = 180;
    /// Agents, which hold data without a copy of the store.
    pub const AGENT: u16 = 190;
    /// Leases.
    pub const LEASE: u16 = 200;
    /// Upgrades.
    pub const UPGRADE: u16 = 210;
    /// Coordination primitives.
    pub const COORDINATION: u16 = 220;
    /// The service registry.
    pub const SERVICE: u16 = 300;
    /// TCP connections through nodes.
    pub const PROXY: u16 = 310;
    /// Programs that publish, subscribe, serve and call.
    pub const PROGRAM: u16 = 320;
    /// Access to blobs.
    pub const BLOB: u16 = 520;
    /// Access to logs and daemons.
    pub const LOG: u16 = 530;
    /// Access keys of S3.
    pub const S3: u16 = 540;
    /// Secrets, keys and certificates.
    pub const SECRETS: u16 = 600;
    /// DNS records and zones.
    pub const DNS: u16 = 610;
    /// Installing and calling plugins.
    pub const PLUGIN: u16 = 670;
    /// Jobs and their workers.
    pub const JOB: u16 = 700;
    /// Schedules of jobs.
    pub const SCHEDULE: u16 = 710;
    /// Hooks.
    pub const HOOK: u16 = 720;
    /// Repositories, issues and patches.
    pub const FORGE: u16 = 730;
    /// Pipelines.
    pub const CI: u16 = 740;
    /// Backups.
    pub const BACKUP: u16 = 750;
    /// Indexes for SQL.
    pub const SQL: u16 = 760;
    /// Documents.
    pub const DOCUMENT: u16 = 770;
    /// Sharing with other clusters.
    pub const FEDERATION: u16 = 780;
    /// Binary caches for Nix.
    pub const NIX: u16 = 790;
    /// Volumes, and keys as files.
    pub const VOLUME: u16 = 800;
    /// The web console.
    pub const CONSOLE: u16 = 810;
    /// The server for NATS clients.
    pub const NATS: u16 = 820;
    /// The first family that is free for plugins.
    pub const FIRST_PLUGIN: u16 = 900;
    /// The last one.
    pub const LAST_PLUGIN: u16 = 999;

    /// What serves a family, for callers of a node that does not.
    pub fn provider(family: u16) -> &'static str {
        match family {
            NODE => "the node",
            KV => "the key-value service",
            CLUSTER => "the membership service",
            STATUS => "the status report",
            MESH => "the mesh-secret service",
            SQL => "the SQL service",
            TABLE => "the table service",
            IDENTITY => "the identity service",
            INVITATION => "the invitation service",
            SETTINGS => "the settings service",
            AGENT => "the agent service",
            LEASE => "the lease service",
            UPGRADE => "the upgrade service",
            COORDINATION => "the coordination service",
            SERVICE => "the service registry",
            PROXY => "the proxy service",
            PROGRAM => "the roster of programs",
            BLOB => "the blob service",
            LOG => "the log service",
            S3 => "the S3 service",
            SECRETS => "the secrets service",
            DNS => "the DNS service",
            PLUGIN => "the plugin service",
            JOB => "the job service",
            SCHEDULE => "the schedule service",
            HOOK => "the hook service",
            FORGE => "the forge",
            CI => "the pipeline service",
            BACKUP => "the backup service",
            DOCUMENT => "the document service",
            FEDERATION => "the federation service",
            NIX => "the Nix cache",
            VOLUME => "the volume service",
            CONSOLE => "the console",
            NATS => "the NATS server",
            FIRST_PLUGIN..=LAST_PLUGIN => "a plugin",
            _ => "a newer version",
        }
    }
}

/// Names a request among all of them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Number(u16);

impl Number {
    /// The `n`th request of a family.
    pub const fn new(family: u16, n: u16) -> Self {
        assert!(family <= family::LAST_PLUGIN && n < FAMILY_REQUESTS);
        Self(family * FAMILY_REQUESTS + n)
    }

    /// The family.
    pub const fn family(self) -> u16 {
        self.0 / FAMILY_REQUESTS
    }

    /// Its position within the family, below 64.
    pub const fn index(self) -> u16 {
        self.0 % FAMILY_REQUESTS
    }

    /// The number on the wire.
    pub const fn to_wire(self) -> u16 {
        self.0
    }

    /// A number from the wire; any value is one.
    pub const fn from_wire(number: u16) -> Self {
        Self(number)
    }
}

impl fmt::Display for Number {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.family(), self.index())
    }
}

impl fmt::Debug for Number {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Number({self})")
    }
}

/// A feature level: what a node, or a whole cluster, understands. Each level includes those below.
///
/// Every request, log entry and stored layout belongs to a level. A cluster works at the level of a
/// replicated record. An operator raises it once all members understand the next one, so a member never
/// meets what it cannot read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Level(pub u32);

impl Level {
    /// The level of a new cluster, which rises to that of its first member at once. No release works at it.
    pub const FIRST: Self = Self(1);
    /// Version 0.1. Leases have owners, and each ends at one revision.
    pub const LEASE_OWNERS: Self = Self(2);
    /// The highest level that this build understands.
    pub const TOP: Self = Self::LEASE_OWNERS;
}

impl Default for Level {
    fn default() -> Self {
        Self::FIRST
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

impl Wire for Level {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.put(out);
    }

    fn take(input: &mut Input) -> Result<Self, DecodeError> {
        u32::take(input).map(Self)
    }

    fn size_hint(&self) -> usize {
        1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_is_its_family_and_its_place_in_it() {
        let number = Number::new(family::LEASE, 3);
        assert_eq!((number.family(), number.index(), number.to_wire()), (200, 3, 12_803));
        assert_eq!(number.to_string(), "200.3");
        let highest = Number::from_wire(u16::MAX);
        assert_eq!((highest.family(), highest.index()), (1_023, 63));
    }

    #[test]
    fn what_is_missing_has_a_name() {
        assert_eq!(family::provider(family::COORDINATION), "the coordination service");
        assert_eq!(family::provider(942), "a plugin");
        assert_eq!(family::provider(1_000), "a newer version");
    }
}
