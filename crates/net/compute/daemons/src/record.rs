//! The record types of a daemon's history. Each event of the history log is one record.

use bytes::Bytes;
use net_types::EntityId;
use net_wire::{choice, record};

use crate::limits::{MAX_ANCESTORS, MAX_SKIPS};

/// Maximum number of inputs per daemon.
pub(crate) const MAX_INPUTS: usize = 256;
/// Maximum size in bytes of a name, of a program and of what a node must have.
pub(crate) const MAX_TEXT_BYTES: usize = 1_024;
/// Maximum number of outputs in one record.
const MAX_OUTPUTS: usize = 65_536;
/// Maximum number of positions from which on other numbers of replicas share the events.
pub(crate) const MAX_PARTITIONINGS: usize = 32;
/// Maximum size in bytes of an output, and of a state that is in the log itself.
const MAX_BYTES: usize = 8 << 20;

record! {
    /// The daemon as an operator saw it before a command.
    pub struct Precondition {
        /// Node id of its host.
        pub host: Option<u64>,
        /// See [`Spec::program`].
        pub program: String [MAX_TEXT_BYTES],
    }

    /// The name of a log.
    pub struct LogName {
        /// The name.
        pub name: String [MAX_TEXT_BYTES],
    }

    /// A log, whatever other logs have its name before or later.
    pub struct LogId {
        /// Tells the log from an earlier log of its name.
        pub id: String [MAX_TEXT_BYTES],
    }

    /// What an operator wants of a daemon.
    #[derive(Default)]
    pub struct Spec {
        /// The hash of a module's blob, or `native:KIND` for a type that nodes have in their own program.
        pub program: String [MAX_TEXT_BYTES],
        /// The logs whose events it gets.
        pub inputs: Vec<LogName> [MAX_INPUTS],
        /// The log for its outputs; empty for none.
        pub output: String [MAX_TEXT_BYTES],
        /// What a node must have to run it, as a predicate of capabilities; empty for nothing.
        pub requires: String [MAX_TEXT_BYTES],
        /// Whether it is to run.
        pub is_running: bool,
        /// Node id of the node that is to take it over.
        pub target: Option<u64>,
        /// The team of its creator, whose disk quota its states and new logs use; empty for none.
        pub team: String [MAX_TEXT_BYTES],
        /// The field of JSON events by which replicas share them; empty to share them by sequence number.
        pub key: String [MAX_TEXT_BYTES],
        /// The move to `target`.
        pub next_move: Option<Move>,
        /// The move that has brought the daemon to its last host, if one has.
        pub last_move: Option<Move>,
        /// Events that the program does not get, the oldest first.
        pub skips: Vec<Skip> [MAX_SKIPS],
        /// Where a fork comes from, its parent first.
        pub lineage: Vec<ForkProof> [MAX_ANCESTORS],
        /// How often an operator has discarded the state.
        pub rewinds: u64,
    }

    /// A change of the host.
    pub struct Move {
        /// Node id of the next host.
        pub to: u64,
        /// Why, for people.
        pub reason: String [MAX_TEXT_BYTES],
        /// Whether a person has chosen the node. The daemon then stays while the node can run it.
        pub is_pinned: bool,
    }

    /// An event that an operator has skipped.
    pub struct Skip {
        /// The id of the input log.
        pub log: String [MAX_TEXT_BYTES],
        /// The event's sequence number.
        pub sequence: u64,
    }

    /// The state of a daemon at which a fork begins.
    pub struct ForkPoint {
        /// The parent's name.
        pub parent: String [MAX_TEXT_BYTES],
        /// The parent's key.
        pub parent_key: EntityId,
        /// The fork's key.
        pub fork_key: EntityId,
        /// The id of the parent's history. A later daemon with the same name has another one.
        pub history: String [MAX_TEXT_BYTES],
        /// The hash of the last link of the parent's chain.
        pub head: Bytes [32],
        /// For each input, the sequence number of the first event that the state lacks.
        pub read: Vec<u64> [MAX_INPUTS],
        /// The hash of the state.
        pub state: Bytes [32],
    }

    /// A fork point with the signature of the parent.
    pub struct ForkProof {
        /// The signed statement.
        pub point: ForkPoint,
        /// Ed25519, by [`ForkPoint::parent_key`].
        pub signature: Bytes [64],
    }

    /// How many replicas share the events from a position on.
    pub struct Partitioning {
        /// For each input, the sequence number of the first event.
        pub from: Vec<u64> [MAX_INPUTS],
        /// Replicas; the event with the sequence number n goes to the replica n mod `count`.
        pub count: u32,
        /// The change that it belongs to. Of two at one position, the later one counts.
        pub change: u64,
    }

    /// The part of a daemon in a group of replicas; a daemon without replicas is a group of one.
    pub struct Group {
        /// Its index among the replicas. The first one has the name of the group, the others `NAME/INDEX`.
        pub index: u32,
        /// Replicas that the group is to have; only the first one knows.
        pub replicas: u32,
        /// Nodes that have the state of each replica beside its host.
        pub standbys: u32,
        /// Number of the record that asked for these numbers; only the first replica knows.
        pub change: u64,
        /// The last change whose partitionings this replica has.
        pub applied: u64,
        /// The change for which the replica handles no events.
        pub held: Option<u64>,
        /// How far it has read then; empty until its host has said so.
        pub held_at: Vec<u64> [MAX_INPUTS],
        /// Whether the replica has handled its last event and stopped.
        pub is_over: bool,
        /// Who gets which events, in order. Before the first position, the first replica gets all.
        pub partitionings: Vec<Partitioning> [MAX_PARTITIONINGS],
    }

    /// An output.
    pub struct Output {
        /// Its bytes.
        pub data: Bytes [MAX_BYTES],
    }

    /// A state as it was after all that the history says up to a position.
    pub struct Saved {
        /// All that the history has said, in short.
        pub spec: Spec,
        /// The number of the latest [`Record::Claimed`].
        pub incarnation: u64,
        /// Node id of the host, unless the daemon was released.
        pub host: Option<u64>,
        /// The program that has the state, and that handles the next events.
        pub program: String [MAX_TEXT_BYTES],
        /// Number of the first event of the history whose effect the state lacks.
        pub since: u64,
        /// For each input, the sequence number of the next event.
        pub read: Vec<u64> [MAX_INPUTS],
        /// Where the next output is to be in its log.
        pub output_at: u64,
        /// The number of events that the program has dropped.
        pub dropped: u64,
        /// The state, or the hash of its blob.
        pub state: State,
    }
}

choice! {
    /// Something that is asked of a daemon.
    pub enum DaemonCommand {
        /// To run.
        Start {} = 1,
        /// To stop, and to keep its state.
        Stop {} = 2,
        /// To continue with another program.
        Program {
            /// See [`Spec::program`].
            program: String [MAX_TEXT_BYTES],
        } = 3,
        /// To give up a move.
        Stay {} = 4,
        /// To be a group of so many replicas, each with so many standbys.
        Scale {
            /// See [`Group::replicas`].
            replicas: u32,
            /// See [`Group::standbys`].
            standbys: u32,
        } = 5,
        /// To handle no events until the partitionings for a change are known.
        Hold {
            /// See [`Group::change`].
            change: u64,
        } = 6,
        /// To handle events again, with these partitionings.
        Partition {
            /// The change for which the replica is held.
            change: u64,
            /// See [`Group::partitionings`].
            partitionings: Vec<Partitioning> [MAX_PARTITIONINGS],
        } = 7,
        /// To move to another node.
        Move {
            /// Where and why.
            change: Move,
        } = 8,
        /// To give up a move, and to let the mesh choose the node again.
        Unpin {} = 9,
        /// To leave out an event, unless it was handled already.
        Skip {
            /// The event.
            skip: Skip,
        } = 10,
    }

    /// The state of a daemon.
    pub enum State {
        /// As it is.
        Inline {
            /// The state.
            bytes: Bytes [MAX_BYTES],
        } = 1,
        /// In a blob.
        Blob {
            /// Its hash.
            hash: String [MAX_TEXT_BYTES],
            /// Its size.
            bytes: u64,
        } = 2,
        /// The state of a program that has just started. A rewind saves it.
        Initial {} = 3,
    }

    /// An event of a daemon's history.
    pub enum Record {
        /// An operator has created or rewound the daemon.
        Wanted {
            /// What it is.
            spec: Spec,
        } = 1,
        /// A node runs the daemon from now on, and no other.
        Claimed {
            /// Its node id.
            host: u64,
            /// One more than that of the host before.
            incarnation: u64,
        } = 2,
        /// The host has handled events.
        Ran {
            /// Its own.
            incarnation: u64,
            /// For each input, the sequence number of the next event.
            read: Vec<u64> [MAX_INPUTS],
            /// Where the first output is in the log of outputs.
            output_at: u64,
            /// The outputs.
            outputs: Vec<Output> [MAX_OUTPUTS],
            /// The number of these events that the program has dropped.
            dropped: u64,
        } = 3,
        /// The host has saved the state.
        Kept {
            /// It.
            saved: Saved,
        } = 4,
        /// A node has the state too, and can take the daemon over at once.
        Ready {
            /// Its node id.
            node: u64,
        } = 5,
        /// The host does no more for the daemon.
        Released {
            /// The host's incarnation.
            incarnation: u64,
        } = 6,
        /// Something is asked of the daemon.
        Asked {
            /// What.
            ask: DaemonCommand,
        } = 8,
        /// A line for the operator.
        Noted {
            /// The text.
            text: String [MAX_BYTES],
        } = 7,
        /// Which logs the host reads. It follows each saved state, which does not say so.
        Bound {
            /// The inputs.
            inputs: Vec<LogId> [MAX_INPUTS],
            /// For each input, the sequence number of the next event.
            read: Vec<u64> [MAX_INPUTS],
            /// Why the host has stopped the daemon; empty if it has not.
            stopped: String [MAX_BYTES],
        } = 9,
        /// The part of the daemon in its group. It follows each saved state, which does not say so.
        Grouped {
            /// The part.
            group: Group,
        } = 10,
        /// The host handles no events until the replicas have other partitionings.
        Held {
            /// The host's incarnation.
            incarnation: u64,
            /// For each input, the sequence number of the next event.
            read: Vec<u64> [MAX_INPUTS],
        } = 11,
        /// The host has stopped the daemon because events are gone that its saved state lacks. An operator who
        /// starts it accepts that.
        Incomplete {} = 12,
        /// Which log takes the outputs. It follows each saved state, which does not say so.
        Writes {
            /// The log.
            output: LogId,
        } = 13,
        /// The host makes a node that is ready the next host, so that a move needs one append.
        Handed {
            /// The incarnation that ends.
            incarnation: u64,
            /// Node id of the next host.
            heir: u64,
            /// Whether the last outputs are in their log.
            is_emitted: bool,
        } = 14,
        /// A command that has no effect if the daemon has stopped, moved or got another program.
        AskedIf {
            /// The command.
            ask: DaemonCommand,
            /// The host and the program.
            expected: Precondition,
        } = 15,
    }
}

impl Spec {
    /// The part that all replicas of a group have in common.
    pub(crate) fn shared(self) -> Self {
        Self {
            target: None,
            next_move: None,
            last_move: None,
            skips: Vec::new(),
            lineage: Vec::new(),
            ..self
        }
    }
}

impl DaemonCommand {
    /// A move that the mesh has decided.
    pub(crate) fn move_to(to: u64, reason: &str) -> Self {
        let reason = reason[..reason.floor_char_boundary(MAX_TEXT_BYTES)].to_owned();
        Self::Move { change: Move { to, reason, is_pinned: false } }
    }
}
