//! The outcome of an admin log entry, and the reasons to refuse an entry.

use core::fmt;

use net_types::{NodeId, UnixMillis};

use crate::limits::COMMAND_FRESHNESS;
use crate::record::{Command, EntryId};

/// An entry, and whether it has an effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    /// Names it.
    pub id: EntryId,
    /// When the log took it, or when a node said it, if that was earlier.
    pub at: UnixMillis,
    /// Who said it.
    pub by: Author,
    /// The name in the token of the client that has sent it, or that a node has acted for.
    pub holder: Option<String>,
    /// The node that said it, or that the author's program was connected to.
    pub node: NodeId,
    /// What was said.
    pub command: Command,
    /// The command that this signature completes, and its author.
    pub completes: Option<(String, Command)>,
    /// Whether it has an effect.
    pub verdict: Verdict,
}

/// The signer of an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Author {
    /// An operator, by name.
    Operator(String),
    /// A node, or a program that was connected to it.
    Node(NodeId),
    /// The author is unknown, because the signature is wrong.
    Unknown,
}

impl Author {
    /// The person behind an entry. Administrators choose the names of operators, so the token's name comes
    /// first.
    pub fn with_holder(&self, holder: Option<&str>) -> String {
        match (self, holder) {
            (Self::Operator(name), Some(holder)) if name != holder => {
                format!("{holder} (operator {name})")
            }
            (_, Some(holder)) => holder.to_owned(),
            (_, None) => self.to_string(),
        }
    }
}

impl fmt::Display for Author {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Operator(name) => f.write_str(name),
            Self::Node(node) => write!(f, "node {node}"),
            Self::Unknown => f.write_str("unknown"),
        }
    }
}

/// Whether an entry has an effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// It has.
    Done,
    /// It will, if a second operator signs it in time.
    Waiting,
    /// It has none.
    Refused(Refusal),
}

/// Why an entry has no effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The entry was changed, or belongs to another mesh.
    #[error("the signature is wrong: the entry was changed, or belongs to another mesh")]
    Signature,
    /// The author's clock or the leader's is wrong, or the entry is a copy of an old one.
    #[error(
        "the command is {0} s older or newer than the clock of the log's leader allows. Set the clocks of this \
         machine and of the nodes, and try again"
    )]
    Stale(u64),
    /// The log has the entry already.
    #[error("the command was given already")]
    Repeated,
    /// Too many commands came within two minutes.
    #[error("too many commands were given within two minutes. Try again later")]
    Busy,
    /// The mesh has operators, and the author is none of them.
    #[error("only operators may do this. Sign as one of them: {0}")]
    NotOperator(String),
    /// A second signature of the same person counts nothing.
    #[error("{0} has signed this already. Another operator must sign it")]
    SameOperator(String),
    /// The author of the waiting command was removed meanwhile.
    #[error("the operator who gave this command was removed. Give it again")]
    AuthorRemoved,
    /// No such command waits.
    #[error("no command with this id waits for a signature. It may have expired")]
    NotWaiting,
    /// An operator has this name or key already.
    #[error("the operator {0} has this name or key already")]
    Exists(String),
    /// There is no such operator.
    #[error("no operator {0:?}")]
    NoOperator(String),
    /// The first operator has not signed with their own key.
    #[error(
        "the first operator must sign this with the key that is added, to prove that they have it"
    )]
    NoProof,
    /// The operator's key is reported as lost already.
    #[error("the key of {0} is reported as lost already")]
    Lost(String),
    /// The operator's key is not reported as lost.
    #[error("the key of {0} is not reported as lost")]
    NotLost(String),
    /// A command is only in the log of notes.
    #[error("the command is not in the admin log")]
    NotInLog,
    /// The name or the key cannot be used.
    #[error("{0}")]
    Invalid(&'static str),
    /// The mesh has as many operators, or nodes out of service, as it can have.
    #[error("the limit of {0} is reached")]
    Full(&'static str),
    /// The node is in maintenance, which includes a cordon.
    #[error("the node is in maintenance")]
    InMaintenance,
    /// Two nodes that check at once would each count on the other.
    #[error("another node is checking whether its maintenance may begin. Try again in a minute")]
    Asking,
    /// A node has answered a request that is over.
    #[error("the request for this maintenance has expired, or was replaced or cancelled")]
    NotAsked,
    /// An order waits for the end of a freeze.
    #[error("the mesh is frozen")]
    Frozen,
    /// The time is too long.
    #[error("the time is too long. Use {0} h at most")]
    TooLong(u64),
}

impl Refusal {
    /// The refusal of an entry whose time differs so much from that of the log.
    pub(crate) fn stale(difference_ms: u64) -> Option<Self> {
        let allowed = COMMAND_FRESHNESS.as_millis() as u64;
        (difference_ms > allowed).then_some(Self::Stale(difference_ms / 1_000))
    }
}
