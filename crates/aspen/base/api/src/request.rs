//! The [`Request`] trait. Each request type declares its number, its reply, which member answers it and the
//! rights that it needs.
//!
//! Dispatch, authorization, the client's routing and typing and the metrics follow from the
//! declaration. A request that lacks a part of it does not compile.

use core::fmt::Debug;

use crate::codec::Wire;
use crate::{Level, Needs, Number, numbers};

numbers! {
    /// How fresh a read must be.
    #[derive(Default)]
    pub enum Consistency {
        /// The leader confirms its leadership with a quorum, then reads.
        #[default]
        Linearizable = 0,
        /// The leader reads inside its lease, without asking.
        Lease = 1,
        /// Any node reads what it has applied.
        Stale = 2,
    }
}

/// A message that asks a node for something. Declare one with [`request!`](crate::request).
pub trait Request: Wire + Clone + Debug + Send + Sync + 'static {
    /// Its number; never reused.
    const NUMBER: Number;
    /// Its name in logs and metrics.
    const NAME: &'static str;
    /// The feature level that the cluster must have reached.
    const SINCE: Level;
    /// What a successful answer holds. An error is an [`ApiError`](crate::ApiError).
    type Reply: Wire + Debug + Send + 'static;

    /// Who answers it, and what it does.
    fn kind(&self) -> Kind;

    /// What a caller must be allowed.
    fn needs(&self) -> Needs<'_>;

    /// Its line in the cluster's audit, such as `remove the repository team/app`. It must hold no secret.
    /// It starts with `set up` for something that keeps working without its creator, such as a hook.
    fn audit(&self) -> Option<String> {
        None
    }

    /// How long the answer may take because it waits for something, in milliseconds.
    fn waits_ms(&self) -> u64 {
        0
    }

    /// The request for the page after `reply`; `None` if that was the last one.
    fn next(&self, _reply: &Self::Reply) -> Option<Self> {
        None
    }
}

/// Who answers a request, and what it does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Asks what a node knows of itself or of the cluster. Any node answers.
    Local,
    /// Changes the node that is asked, and no other.
    Node,
    /// Has an effect on whichever node is asked, and would have it again if it were repeated. A client sends it
    /// to a second node only if the first one surely has not carried it out.
    Once,
    /// Reads replicated state, as fresh as this says: any member answers a stale read, the leader
    /// others.
    Read(Consistency),
    /// Changes replicated state. The leader carries it out, once however often it is repeated under
    /// its [`RequestId`](crate::RequestId).
    Write,
    /// Changes the members, or the leader. The leader carries it out.
    Membership,
}

impl Kind {
    /// Whether only the leader answers.
    pub fn is_for_leader(self) -> bool {
        match self {
            Self::Local | Self::Node | Self::Once | Self::Read(Consistency::Stale) => false,
            Self::Read(Consistency::Linearizable | Consistency::Lease)
            | Self::Write
            | Self::Membership => true,
        }
    }

    /// Whether it changes anything.
    pub fn is_change(self) -> bool {
        match self {
            Self::Local | Self::Read(_) => false,
            Self::Node | Self::Once | Self::Write | Self::Membership => true,
        }
    }
}

/// Visits every type of request of a module; see its `each_request`.
pub trait RequestVisitor {
    /// Visits one.
    fn visit<R: Request>(&mut self);
}

/// Declares requests: the fields as in [`record!`](crate::record), then number, reply, kind and
/// needs. `since` is the feature level that members need; absent is [`Level::FIRST`]. A request that waits says
/// how many milliseconds (`waits`), and a request for a page names the one after it (`next`). A request that
/// changes rights or deletes a named thing gives its line of the `audit`, as a `String` or an `Option`.
#[macro_export]
macro_rules! request {
    ($(
        $(#[$meta:meta])*
        pub struct $name:ident { $($fields:tt)* }
        number: $family:expr, $n:literal;
        $(since: $since:literal;)?
        reply: $reply:ty;
        kind: |$kind_of:pat_param| $kind:expr;
        needs: |$needs_of:pat_param| $needs:expr;
        $(audit: |$audit_of:pat_param| $audit:expr;)?
        $(waits: |$waits_of:pat_param| $waits:expr;)?
        $(next: |$next_of:pat_param, $page:pat_param| $next:expr;)?
    )*) => { $(
        $crate::record! {
            $(#[$meta])*
            pub struct $name { $($fields)* }
        }

        impl $crate::Request for $name {
            const NUMBER: $crate::Number = $crate::Number::new($family, $n);
            const NAME: &'static str = stringify!($name);
            const SINCE: $crate::Level = $crate::request!(@since $($since)?);
            type Reply = $reply;

            fn kind(&self) -> $crate::Kind {
                let $kind_of = self;
                $kind
            }

            fn needs(&self) -> $crate::Needs<'_> {
                let $needs_of = self;
                $needs
            }

            $(fn audit(&self) -> Option<String> {
                let $audit_of = self;
                Option::from($audit)
            })?

            $(fn waits_ms(&self) -> u64 {
                let $waits_of = self;
                $waits
            })?

            $(fn next(&self, $page: &Self::Reply) -> Option<Self> {
                let $next_of = self;
                $next
            })?
        }
    )*
        /// Visits every request that is declared here, so that tests and fuzzing forget none.
        #[allow(dead_code, unreachable_pub, reason = "a test or a private module declares requests")]
        pub fn each_request(visitor: &mut impl $crate::RequestVisitor) {
            $(visitor.visit::<$name>();)*
        }
    };
    (@since) => { $crate::Level::FIRST };
    (@since $since:literal) => { $crate::Level($since) };
}
