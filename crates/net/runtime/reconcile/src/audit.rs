//! Writes audit notes: which caller made this node change what.
//!
//! Invariants:
//! - The caller's name comes from the node that authenticated the caller, never from the request.
//! - A change that has started gets a note, even if its caller disconnects or loses its token.

use std::sync::Arc;

use net_types::NodeId;

/// Gives the name in the token that a caller has shown to this node.
pub type Holders = Arc<dyn Fn(NodeId) -> Option<String> + Send + Sync>;
/// Stores a note, and does not wait.
pub type NoteSink = Arc<dyn Fn(Note) + Send + Sync>;

/// What a node has done for a caller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Note {
    /// The caller's node.
    pub caller: NodeId,
    /// The name in its token.
    pub holder: Option<String>,
    /// Such as `stopped the daemon resize`.
    pub text: String,
}

/// What an error says about a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failed {
    /// The request was invalid, and needs no note.
    Invalid,
    /// It was not allowed.
    Denied,
    /// It may have happened in part.
    Uncertain,
}

/// The audit of one service. By default it names no caller and stores nothing.
#[derive(Clone, Default)]
pub struct Audit {
    /// Present where callers show tokens.
    pub holders: Option<Holders>,
    /// Takes the notes.
    pub sink: Option<NoteSink>,
}

/// Stores its note when it is dropped.
struct Pending<'a>(&'a Audit, Option<Note>);

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        if let (Some(sink), Some(note)) = (&self.0.sink, self.1.take()) {
            sink(note);
        }
    }
}

impl Audit {
    /// An audit that names callers.
    pub fn naming(holders: impl Fn(NodeId) -> Option<String> + Send + Sync + 'static) -> Self {
        Self { holders: Some(Arc::new(holders)), sink: None }
    }

    /// The name in a caller's token.
    pub fn holder(&self, caller: NodeId) -> Option<String> {
        self.holders.as_ref()?(caller)
    }

    fn pending(&self, caller: NodeId, text: String) -> Pending<'_> {
        Pending(self, Some(Note { caller, holder: self.holder(caller), text }))
    }

    /// Notes something that is done.
    pub fn note(&self, caller: NodeId, text: String) {
        drop(self.pending(caller, text));
    }

    /// Makes a change for a caller, and notes how it ends. The change is a verb in the present and in the past,
    /// and its object.
    pub async fn record<T, E>(
        &self,
        caller: NodeId,
        ([present, past], object): ([&str; 2], String),
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E>
    where
        for<'e> Failed: From<&'e E>,
    {
        let text = format!("tried to {present} {object}: it failed, or gave no answer");
        let mut pending = self.pending(caller, text);
        let done = work.await;
        let text = match done.as_ref().map_err(Failed::from) {
            Ok(_) => Some(format!("{past} {object}")),
            Err(Failed::Denied) => Some(format!("was not allowed to {present} {object}")),
            Err(Failed::Invalid) => None,
            Err(Failed::Uncertain) => return done,
        };
        pending.1 = pending.1.take().zip(text).map(|(note, text)| Note { text, ..note });
        done
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;
    use std::task::{Context, Waker};

    use net_types::lock;

    use super::*;

    struct Refusal;

    impl From<&Refusal> for Failed {
        fn from(_: &Refusal) -> Self {
            Self::Denied
        }
    }

    #[test]
    fn a_caller_that_loses_its_token_and_hangs_up_is_named() {
        let token = Arc::new(Mutex::new(Some("alice".to_owned())));
        let notes = Arc::new(Mutex::new(Vec::new()));
        let shown = token.clone();
        let stored = notes.clone();
        let sink: NoteSink = Arc::new(move |note| lock(&stored).push((note.holder, note.text)));
        let audit = Audit { sink: Some(sink), ..Audit::naming(move |_| lock(&shown).clone()) };
        let work = std::future::pending::<Result<(), Refusal>>();
        let mut call = Box::pin(audit.record(NodeId(1), (["stop", "stopped"], "a".into()), work));
        assert!(call.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        let alice = lock(&token).take();
        drop(call);
        assert_eq!(
            *lock(&notes),
            [(alice, "tried to stop a: it failed, or gave no answer".into())]
        );
    }
}
