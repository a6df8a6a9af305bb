//! The requests with which programs register in the roster and find their peers.

use aspen_api::kv::Consistency;
use aspen_api::{Kind, NamedRight, Needs, Scope, family, record, request};
use bytes::Bytes;
use net_node::{EntityId, NodeId, PeerAddr, Rights, Verb};
use net_types::limits::MAX_ANNOUNCEMENT_BYTES;

use crate::limits::{
    MAX_DEPARTURES, MAX_NAME_BYTES, MAX_PROGRAM_RIGHTS, MAX_TOPICS, PAGE_PROGRAMS,
};

/// The scopes of the rights that programs check among themselves.
pub const VERBS: [(Scope, Verb); 5] = [
    (Scope::Publish, Verb::Publish),
    (Scope::Subscribe, Verb::Subscribe),
    (Scope::Consume, Verb::Consume),
    (Scope::Serve, Verb::Serve),
    (Scope::Call, Verb::Call),
];

/// The rights of a token as the mesh checks them.
pub fn mesh_rights(rights: &[NamedRight]) -> Rights {
    let verb = |scope| Some(VERBS.iter().find(|(known, _)| *known == scope)?.1);
    rights.iter().filter_map(|it| Some((verb(it.scope)?, it.prefix.clone()))).collect()
}

record! {
    /// What a program says about one topic of the mesh, such as its channels.
    pub struct Announcement {
        /// The number of the [`Topic`](net_node::Topic).
        pub topic: u32,
        /// Empty if the program takes the topic back.
        pub body: Bytes [MAX_ANNOUNCEMENT_BYTES],
    }

    /// A running program.
    pub struct RosterEntry {
        /// Its identity and addresses, first the address that the leader sees.
        pub addr: PeerAddr,
        /// Who holds its token; empty without one.
        pub name: String [MAX_NAME_BYTES],
        /// Its rights for channels and calls.
        pub rights: Vec<NamedRight> [MAX_PROGRAM_RIGHTS],
        /// Its channels and services.
        pub announcements: Vec<Announcement> [MAX_TOPICS],
    }

    /// How far a program has read a roster.
    #[derive(Copy, Default)]
    pub struct RosterCursor {
        /// Names the roster. Each leader begins a new one.
        pub epoch: u64,
        /// The number of the last change that was read.
        pub change: u64,
        /// The number of the newest change when the reading began. Earlier departures do not matter.
        pub start: u64,
    }

    /// The answer to [`SyncProgram`].
    pub struct RosterChanges {
        /// The cursor for the next request.
        pub cursor: RosterCursor,
        /// Whether the changes begin with an empty roster, and not at the cursor of the request.
        pub is_reset: bool,
        /// Whether further changes wait.
        pub has_more: bool,
        /// The member that relays between programs.
        pub relay: NodeId,
        /// Programs that have left or lost their token. Apply these first.
        pub departed: Vec<EntityId> [MAX_DEPARTURES],
        /// Programs that are new or have changed.
        pub entries: Vec<RosterEntry> [PAGE_PROGRAMS],
        /// The caller's own rights, as they are now.
        pub rights: Vec<NamedRight> [MAX_PROGRAM_RIGHTS],
    }

    /// The answer to [`GetProgramRights`].
    pub struct ProgramRights {
        /// The caller's rights for channels and calls.
        pub rights: Vec<NamedRight> [MAX_PROGRAM_RIGHTS],
        /// The key for the handshakes of programs, if the cluster admits guests. Otherwise it is the mesh
        /// secret.
        pub guest_key: Option<Bytes> [32],
    }

    /// The answer to [`ListPrograms`].
    pub struct ProgramPage {
        /// By identity; empty after the last program.
        pub entries: Vec<RosterEntry> [PAGE_PROGRAMS],
    }
}

request! {
    /// Asks what a program needs to start its node. `FORBIDDEN` if its token has no right for channels or
    /// calls.
    pub struct GetProgramRights {}
    number: family::PROGRAM, 0;
    reply: ProgramRights;
    kind: |_| Kind::Read(Consistency::Lease);
    needs: |_| Needs::AnyToken;

    /// Enters the caller into the roster or keeps it there, and waits for changes of its peers.
    ///
    /// `FORBIDDEN` if it announces a service without the right, `AT_CAPACITY` if its team has its quota.
    pub struct SyncProgram {
        /// Rises with each request, so that a late request changes nothing.
        pub sequence: u64,
        /// The addresses of the caller's machine. The identity comes from the session.
        pub addr: PeerAddr,
        /// All that the caller announces.
        pub announcements: Vec<Announcement> [MAX_TOPICS],
        /// The cursor of the last answer.
        pub cursor: RosterCursor,
        /// How long to wait, at most five seconds.
        pub wait_ms: u64,
        /// Whether it passes on the events of another protocol. Gateways do not meet each other.
        pub is_gateway: bool = false,
    }
    number: family::PROGRAM, 1;
    reply: RosterChanges;
    kind: |_| Kind::Read(Consistency::Lease);
    needs: |_| Needs::AnyToken;
    waits: |sync| sync.wait_ms;

    /// Lists the running programs.
    pub struct ListPrograms {
        /// The last identity of the page before.
        pub after: Option<EntityId>,
    }
    number: family::PROGRAM, 2;
    reply: ProgramPage;
    kind: |_| Kind::Read(Consistency::Lease);
    needs: |_| Needs::Admin("list programs");
}
