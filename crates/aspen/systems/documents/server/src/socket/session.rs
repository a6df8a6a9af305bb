//! The sync of one document with one client.
//!
//! The client's changes go to the leader and come back through the store. Automerge's sync protocol only sees
//! the rest of each message, and the stored document.
//!
//! Invariants: the heads that a client hears are stored; `doc-unavailable` follows a linearizable read; during
//! an outage the session waits, because a client takes a closed connection for an unavailable document.

use core::future::pending;
use core::time::Duration;
use std::convert::Infallible;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Mutex};

use aspen_api::kv::Consistency;
use aspen_api::{ApiError, ErrorCode, Role};
use aspen_documents::{DocumentId, IfAbsent, ImportDocument, RefusalCause};
use automerge::Automerge;
use net_task::Permit;
use net_types::lock;
use tokio::sync::{broadcast, mpsc, watch};
use tokio::time::sleep;

use super::Peer;
use super::exchange::{Exchange, Step};
use super::frames::oversized;
use super::messages::{Incoming, Outgoing, SyncMessage};
use crate::alerts::cause_of;
use crate::library::Slot;
use crate::limits::{MAX_EPHEMERAL_BYTES, SESSION_MEMORY, SOCKET_QUEUE};
use crate::members::Ephemeral;
use crate::presence::{self, Queued};
use crate::rows::{DOCUMENTS, IDS, not_found, replaced, try_again};

/// The first and the longest pause while the cluster cannot answer.
const PAUSES: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(2));
/// Time between two searches for a document that does not exist yet.
const SEARCH_PAUSE: Duration = Duration::from_millis(500);

pub(super) struct Session {
    peer: Arc<Peer>,
    id: DocumentId,
    exchange: Arc<Mutex<Exchange>>,
    charge: Permit,
    /// The document, once it exists and the client may read it.
    open: Option<Open>,
    /// Whether the client has a copy, which it may offer as a new document.
    has_copy: bool,
    /// Why the client's changes are not stored, as it was last told.
    refusal: Option<(RefusalCause, String)>,
    /// Whether the client could only read the document when it was last asked.
    is_reader: bool,
    /// The document that has the name of this removed one.
    successor: Option<DocumentId>,
}

struct Open {
    slot: Arc<Slot>,
    changes: watch::Receiver<()>,
    ephemeral: broadcast::Receiver<Queued>,
    /// How fresh the next read must be.
    consistency: Consistency,
}

impl Session {
    pub(super) fn new(peer: Arc<Peer>, id: DocumentId) -> Result<Self, ApiError> {
        let charge = peer.client.charge(SESSION_MEMORY as usize)?;
        peer.client.library.check_sync_memory();
        Ok(Self {
            peer,
            id,
            exchange: Arc::default(),
            charge,
            open: None,
            has_copy: false,
            refusal: None,
            is_reader: false,
            successor: None,
        })
    }

    /// An error ends the connection.
    pub(super) async fn run(
        mut self,
        mut inbox: mpsc::Receiver<Box<(Incoming, Permit)>>,
    ) -> Result<Infallible, ApiError> {
        let mut creations = self.peer.client.library.creations.subscribe();
        let mut rights = self.peer.client.rights.subscribe();
        loop {
            let mut messages = Vec::new();
            let mut is_due = false;
            tokio::select! {
                1.. = inbox.recv_many(&mut messages, SOCKET_QUEUE) => {}
                _ = rights.changed() => is_due = true,
                news = self.news(&mut creations) => match news {
                    Some(queued) => self.pass_on(&queued.0).await?,
                    None => is_due = true,
                },
            }
            for message in messages {
                is_due |= Box::pin(self.receive(message.0)).await?;
            }
            if is_due {
                Box::pin(self.sync()).await?;
            }
        }
    }

    /// Waits for an ephemeral message, or until the document has changed or appeared.
    async fn news(&mut self, creations: &mut watch::Receiver<()>) -> Option<Queued> {
        while let Some(open) = &mut self.open {
            tokio::select! {
                _ = open.changes.changed() => return None,
                queued = open.ephemeral.recv() => if let Ok(queued) = queued { return Some(queued) },
            }
        }
        let client = &self.peer.client;
        while creations.changed().await.is_ok() {
            let row = IDS
                .get_with(&client.library.site.store, &self.id.to_string(), Consistency::Stale)
                .await;
            match row.map(|row| row.map(|row| row.value)) {
                Ok(Some(row)) if !row.is_removed && client.may(Role::Read, &row.name) => {
                    return None;
                }
                Ok(_) => {}
                Err(_) => creations.mark_changed(),
            }
            sleep(SEARCH_PAUSE).await;
        }
        pending().await
    }

    fn message(&self, kind: &'static str) -> Outgoing<'_> {
        Outgoing { document_id: Some(self.id.to_string()), ..self.peer.message(kind) }
    }

    /// Whether the client may still read the document. Ask after reading it, so that no change which follows
    /// the end of a right reaches the client.
    async fn may_send(&self) -> Result<bool, ApiError> {
        let client = &self.peer.client;
        client.check_token().await?;
        Ok(self.open.as_ref().is_none_or(|open| client.may(Role::Read, &open.slot.name)))
    }

    /// Applies the client's present rights to an existing document.
    fn follow_rights(&mut self, name: &str) -> Result<(), ApiError> {
        let client = &self.peer.client;
        if !client.may(Role::Read, name) {
            return Err(not_found(&self.id.to_string()));
        }
        let is_reader = !client.may(Role::Write, name);
        let was_reader = core::mem::replace(&mut self.is_reader, is_reader);
        let mut exchange = lock(&self.exchange);
        if was_reader && !is_reader {
            if self.refusal.is_some() {
                // A client sends refused changes again only on a new connection.
                exchange.has_lost_changes = true;
            }
            exchange.state.read_only = self.refusal.is_some();
            // The client must hear that it can send changes.
            exchange.state.have_responded = false;
        }
        exchange.state.read_only |= is_reader;
        Ok(())
    }

    async fn pass_on(&self, it: &Ephemeral) -> Result<(), ApiError> {
        if it.id != self.id || it.sender == self.peer.id || !self.may_send().await? {
            return Ok(());
        }
        let session_id = Some(&*it.session);
        let count = Some(it.count);
        let data = Some(it.data.clone());
        self.peer
            .send(Outgoing {
                sender_id: &it.sender,
                session_id,
                count,
                data,
                ..self.message("ephemeral")
            })
            .await
    }

    /// Returns whether the message needs an answer.
    async fn receive(&mut self, message: Incoming) -> Result<bool, ApiError> {
        if message.is_oversized {
            return self.reject(&oversized()).await.map(|()| true);
        }
        let Incoming { kind, sender_id: sender, session_id: session, count, data, .. } = message;
        let library = &self.peer.client.library;
        let team = self.peer.client.team.clone();
        if kind == "ephemeral" {
            if let Some(open) = self.open.as_ref().filter(|_| data.len() <= MAX_EPHEMERAL_BYTES) {
                let member = library.site.member.id().0;
                let name = open.slot.name.clone();
                let id = self.id;
                presence::publish(
                    library,
                    Ephemeral { member, team, name, id, sender, session, count, data },
                );
            }
            return Ok(false);
        }
        let limit = library.document_limit;
        match library.compute(&team, move || SyncMessage::decode(&data, limit)).await {
            Ok(message) => {
                self.has_copy = !message.rest.heads.is_empty();
                lock(&self.exchange).receive(message);
            }
            Err(error) if !error.code.is_retryable() => self.reject(&error).await?,
            Err(error) => return Err(error),
        }
        self.charge.resize(lock(&self.exchange).memory())?;
        Ok(true)
    }

    /// Takes no more changes of this document. The client still gets changes, and keeps its other documents.
    async fn reject(&mut self, error: &ApiError) -> Result<(), ApiError> {
        lock(&self.exchange).state.read_only = true;
        let cause = cause_of(error);
        let advice = if cause == RefusalCause::Invalid {
            ". Discard the local copy, connect again, and repeat the edit"
        } else {
            ""
        };
        self.refuse(cause, format!("{}{advice}", error.message)).await
    }

    /// Tells the client why its changes are not stored. Operators hear each reason once.
    async fn refuse(&mut self, cause: RefusalCause, reason: String) -> Result<(), ApiError> {
        self.send_error(cause, &reason).await?;
        let refusal = (cause, reason);
        if self.refusal.as_ref() != Some(&refusal) {
            let client = &self.peer.client;
            let name = self.open.as_ref().map(|open| open.slot.name.as_str());
            client.library.report(self.id, name, &client.team, cause, &refusal.1).await;
        }
        self.refusal = Some(refusal);
        Ok(())
    }

    async fn send_error(&self, cause: RefusalCause, reason: &str) -> Result<(), ApiError> {
        let code = Some(cause.name());
        let url = self.successor.filter(|_| cause == RefusalCause::Removed).map(|id| id.url());
        self.peer.send(Outgoing { message: Some(reason), code, url, ..self.message("error") }).await
    }

    /// Forgets a document that is gone or hidden, and tells a client with a copy why. A client that only
    /// follows an old link has no changes to refuse, but still hears of a removal.
    async fn close(&mut self) -> Result<(), ApiError> {
        lock(&self.exchange).reset();
        self.open = None;
        match self.why_absent().await? {
            Some((cause, reason)) if self.has_copy => self.refuse(cause, reason).await,
            Some((cause @ RefusalCause::Removed, reason)) => self.send_error(cause, &reason).await,
            _ => Ok(()),
        }
    }

    async fn why_absent(&mut self) -> Result<Option<(RefusalCause, String)>, ApiError> {
        let client = &self.peer.client;
        let store = &client.library.site.store;
        let Some(owner) = IDS.get(store, &self.id.to_string()).await?.map(|row| row.value) else {
            let text = "cannot create the document: the token has no writable folder, or several. Add \
                        &prefix=FOLDER/ to the address, with a folder that the token may write";
            return Ok(self.refusal.clone().or(Some((RefusalCause::Forbidden, text.into()))));
        };
        if !client.may(Role::Read, &owner.name) {
            let text = "the token has no right to this document. Ask for doc-write";
            return Ok(Some((RefusalCause::Forbidden, text.into())));
        }
        let name = &owner.name;
        self.successor = DOCUMENTS.get(store, name).await?.map(|row| row.value.about.id);
        let text = match self.successor {
            Some(id) if id == self.id => return Ok(None),
            Some(id) => replaced(name, id),
            None => format!("the document {name} was removed. Save your copy as a new document"),
        };
        Ok(Some((RefusalCause::Removed, text)))
    }

    /// Stores what the client has sent, and sends what it lacks.
    async fn sync(&mut self) -> Result<(), ApiError> {
        let mut pause = PAUSES.0;
        let data = loop {
            // A slow reader gets one message for all that has happened meanwhile.
            drop(self.peer.out.reserve().await);
            let step = match self.advance().await {
                Err(error) if error.code == ErrorCode::NotFound => {
                    self.close().await.and(Err(error))
                }
                step => step,
            };
            if core::mem::take(&mut lock(&self.exchange).has_refused_changes) {
                let read_only = "the token may only read this document. Ask for doc-write";
                let (cause, reason) =
                    self.refusal.clone().unwrap_or((RefusalCause::Forbidden, read_only.into()));
                self.refuse(cause, reason).await?;
            }
            match step {
                Ok(_) if lock(&self.exchange).has_lost_changes => {
                    return Err(try_again(
                        "a document takes your changes again, and needs a new connection",
                    ));
                }
                Ok(Step::Store(..)) => {}
                Ok(Step::Send(data)) if self.may_send().await? => break Some(data),
                // The next round closes the document.
                Ok(Step::Send(_)) => {}
                Ok(Step::Rest) => return Ok(()),
                Err(error) if error.code == ErrorCode::NotFound => break None,
                Err(error) if error.code.is_retryable() => {
                    tracing::debug!(id = %self.id, %error, "cannot sync a document; retrying");
                    sleep(pause).await;
                    pause = PAUSES.1.min(2 * pause);
                }
                Err(error) => return Err(error),
            }
        };
        self.charge.resize(lock(&self.exchange).memory())?;
        let kind = if data.is_some() { "sync" } else { "doc-unavailable" };
        self.peer.send(Outgoing { data, ..self.message(kind) }).await
    }

    /// Returns the document's name, and opens the document if it exists. To a client without the right, an
    /// existing document looks like an absent one.
    async fn find(&mut self) -> Result<String, ApiError> {
        if let Some(open) = &self.open {
            let name = open.slot.name.clone();
            return self.follow_rights(&name).map(|()| name);
        }
        let client = self.peer.client.clone();
        let id = self.id.to_string();
        let Some(row) = IDS.get(&client.library.site.store, &id).await?.map(|row| row.value) else {
            let name = format!("{}{id}", client.prefix.as_ref().ok_or_else(|| not_found(&id))?);
            let may_create =
                client.may(Role::Write, &name) && !lock(&self.exchange).state.read_only;
            return if self.has_copy && may_create { Ok(name) } else { Err(not_found(&id)) };
        };
        if row.is_removed {
            return Err(not_found(&id));
        }
        self.follow_rights(&row.name)?;
        let slot = client.library.slot(&row.name)?;
        let changes = slot.changes.subscribe();
        let ephemeral = slot.ephemeral.subscribe();
        if !lock(&self.exchange).state.read_only || self.is_reader {
            // The reason for the document's absence no longer holds.
            self.refusal = None;
        }
        self.open = Some(Open { slot, changes, ephemeral, consistency: Consistency::Linearizable });
        Ok(row.name)
    }

    /// Takes one step of the protocol, and stores the changes that are ready.
    async fn advance(&mut self) -> Result<Step, ApiError> {
        let name = self.find().await?;
        let id = self.id;
        let exchange = self.exchange.clone();
        let library = &self.peer.client.library;
        let team = &self.peer.client.team;
        let step = move |doc: &mut Automerge| lock(&exchange).step(doc);
        let (step, if_absent) = match &mut self.open {
            None => (
                library.compute(team, move || step(&mut Automerge::new())).await?,
                IfAbsent::Create,
            ),
            Some(open) => {
                open.changes.mark_unchanged();
                let read = library.read(&open.slot, open.consistency, move |it| {
                    if it.row.about.id == id {
                        step(&mut it.doc)
                    } else {
                        Err(not_found(&id.url()))
                    }
                });
                let step = read.await?;
                open.consistency = Consistency::Stale;
                (step, IfAbsent::Fail)
            }
        };
        if let Step::Store(count, bytes) = &step {
            self.peer.client.check_token().await?;
            let import = ImportDocument {
                name,
                id: Some(id),
                if_absent,
                staged: None,
                bytes: bytes.clone(),
            };
            match library.forward(team, import).await {
                Ok(_) => drop(lock(&self.exchange).waiting.drain(..count)),
                Err(error) if error.code.is_retryable() || error.code == ErrorCode::NotFound => {
                    return Err(error);
                }
                Err(error) => self.reject(&error).await?,
            }
            if let Some(open) = &self.open {
                open.slot.is_behind.store(true, SeqCst);
            }
        }
        Ok(step)
    }
}
