//! Answers other clusters, at any member.
//!
//! Invariants: only `Meet` is answered without a share that is bound to the sender; the share is read before
//! the work, and again before its result leaves; a restored cluster answers nothing until it is released.

use std::sync::Arc;

use aspen_api::codec::Wire;
use aspen_api::kv::Consistency;
use aspen_api::{ApiError, ErrorCode, Prefix};
use aspen_federation::{Announcement, Item, ItemKind};
use aspen_part::{QUIET, has_ended};
use aspen_table::Only;
use bytes::Bytes;
use net_node::{EntityId, MeshNode, RpcFailure, RpcSender, ServeError, Served};
use net_types::lock;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;

use crate::export::{Export, other_history};
use crate::files::{self, Scratch};
use crate::limits::{CHUNK_BYTES, MAX_CALLS, MAX_QUESTION_BYTES, MAX_QUESTIONS, SAVE_INTERVAL};
use crate::protocol::{
    ANSWER, Envelope, METHOD, Meeting, PASS, Part, Question, Read, SERVICE, SESSION, Transcript,
    Welcome, forbidden, sign, unavailable, verify,
};
use crate::rows::{self, IDENTITY, SHARES, ShareRow};
use crate::service::Federation;
use crate::{Result, items};

type Body = Box<dyn AsyncRead + Send + Unpin>;

fn body(value: &impl Wire) -> Body {
    Box::new(std::io::Cursor::new(value.to_bytes()))
}

fn file(scratch: &Scratch) -> Result<Body> {
    Ok(Box::new(tokio::fs::File::from_std(scratch.open()?)))
}

/// The same answer for every reason, so that unauthenticated clients learn no names.
fn no_share() -> ApiError {
    let text = "the share has ended, or its invitation has expired or was used by another cluster. Ask its operator to run \"federation unshare\" if the share is still listed, and to share again";
    ApiError::new(ErrorCode::Unauthorized, text)
}

/// Answers on a node until the result is dropped: on the member's own node, or on a link to a relay.
pub(crate) fn start(federation: &Arc<Federation>, node: &MeshNode) -> Result<Served, ServeError> {
    let federation = federation.clone();
    let service = node.service(SERVICE).unlisted().server_stream(
        METHOD,
        move |call, letter: Bytes, sender| {
            // The set ends the task when the call ends.
            let mut task = JoinSet::new();
            task.spawn_on(
                federation.clone().respond(call.entity, letter, sender),
                &federation.site.pool,
            );
            async move {
                let done = task
                    .join_next()
                    .await
                    .and_then(Result::ok)
                    .unwrap_or(Err(unavailable("the node stops")));
                done.map_err(|error| RpcFailure::internal(error.message))
            }
        },
    );
    service.start()
}

impl Federation {
    async fn respond(
        self: Arc<Self>,
        session: EntityId,
        letter: Bytes,
        mut sender: RpcSender<Bytes>,
    ) -> Result<()> {
        if letter.len() > MAX_QUESTION_BYTES {
            return Err(forbidden("the question is too long"));
        }
        let unchecked_permit = self.unchecked.acquire().await.map_err(unavailable)?;
        let key = self.key().await?;
        let mut transcript = Transcript::of(&letter);
        let work = async {
            let letter = Envelope::from_bytes(letter)?;
            verify(&letter.cluster, SESSION, &session.0, &letter.proof)?;
            let (mut body, _permit) = if let Question::Meet { cluster, pass } = &letter.question {
                verify(cluster, PASS, &key.entity_id().0, pass)?;
                let (session, proof) = self.relays.meet(&self.site.mesh, *cluster, session)?;
                drop(unchecked_permit);
                (body(&Meeting { contact: self.contact().await?, session, proof }), None)
            } else {
                let share = self.admit(&letter).await?;
                drop(unchecked_permit);
                let permit = self.permit(&letter).await?;
                (self.answer(&letter, &share, session).await?, Some(permit))
            };
            loop {
                let mut chunk = Vec::new();
                if (&mut body)
                    .take(CHUNK_BYTES as u64)
                    .read_to_end(&mut chunk)
                    .await
                    .map_err(files::disk_error)?
                    == 0
                {
                    return Ok(());
                }
                transcript.add(&chunk);
                sender
                    .send(&Part::Chunk { bytes: chunk.into() }.to_bytes())
                    .await
                    .map_err(unavailable)?;
            }
        };
        let error = work.await.err().map(|it: ApiError| ApiError::new(it.code, it.message));
        let signature = sign(&key, ANSWER, &transcript.end(&error));
        sender.send(&Part::End { error, signature }.to_bytes()).await.map_err(unavailable)
    }

    /// The sender's share. Only a `Hello` passes with a share that is not bound yet.
    async fn admit(&self, letter: &Envelope) -> Result<ShareRow> {
        let store = &self.site.store;
        let (share, quiet) =
            tokio::try_join!(SHARES.get(store, &letter.share), QUIET.get(store, &Only))?;
        let share = share.ok_or_else(no_share)?.value;
        if !self.is_for(&share, letter)
            || has_ended(&share.lineage, store, Consistency::Linearizable).await?
        {
            return Err(no_share());
        }
        quiet.map_or(Ok(share), |_| {
            Err(unavailable("it was restored, and waits for: aspen cluster release"))
        })
    }

    fn is_for(&self, share: &ShareRow, letter: &Envelope) -> bool {
        match (share.follower, &letter.question) {
            (Some(follower), _) => follower == letter.cluster,
            (None, Question::Hello { secret, .. }) => {
                // Hashes compare in constant time.
                blake3::hash(secret.expose().as_bytes())
                    == blake3::hash(share.secret.expose().as_bytes())
                    && self.site.member.latest_wall().0 < share.expires_ms
            }
            (None, _) => false,
        }
    }

    /// Each follower has slots of its own. Calls have others than copies, so that neither waits for the other.
    async fn permit(&self, letter: &Envelope) -> Result<OwnedSemaphorePermit> {
        let is_call = matches!(letter.question, Question::Call { .. });
        let permits = {
            let mut all = lock(&self.permits);
            all.retain(|_, permits| Arc::strong_count(permits) > 1);
            let new = || Arc::new(Semaphore::new(if is_call { MAX_CALLS } else { MAX_QUESTIONS }));
            all.entry((letter.share.clone(), is_call)).or_insert_with(new).clone()
        };
        permits.acquire_owned().await.map_err(unavailable)
    }

    async fn answer(&self, letter: &Envelope, share: &ShareRow, session: EntityId) -> Result<Body> {
        let site = &self.site;
        let store = &self.site.store;
        let require = |items: &[Item]| match items.iter().find(|item| !share.items.contains(item)) {
            Some(item) => Err(forbidden(format!("{item} is not shared"))),
            None => Ok(()),
        };
        let answer = match letter.question.clone() {
            Question::Hello { announcement, .. } => {
                body(&self.welcome(letter, &announcement, session).await?)
            }
            Question::Leave {} => return self.leave(letter).await.map(|()| body(&true)),
            Question::Keys { items, generation, read } => {
                require(&items)?;
                let identity = IDENTITY.get(store, &Only).await?.ok_or_else(no_share)?;
                let era = identity.revision.max(site.era().await?).0;
                share.check_history(&read)?;
                let prefixes = &rows::prefixes(&items, &Prefix::ALL)?;
                body(&Export { store, prefixes, era }.read(generation, read).await?)
            }
            Question::LargeValue { key, revision } => {
                let prefixes = &rows::prefixes(&share.items, &Prefix::ALL)?;
                let read = Read::Fetch { revision, keys: vec![key] };
                share.check_history(&read)?;
                let page = Export { store, prefixes, era: 0 }.read(None, read).await?;
                file(
                    &files::read_blob(
                        site,
                        page.entries.first().and_then(|it| it.value.as_deref()),
                    )
                    .await?,
                )?
            }
            Question::Versions { items, known } => {
                require(&items)?;
                body(&items::next_versions(site, share, &items, &known).await?)
            }
            Question::Export { item, summary } => {
                require(core::slice::from_ref(&item))?;
                let scratch = Scratch::new(site)?;
                items::kind_of(site, &item)?.export(&item.name, summary, scratch.path()).await?;
                // Afterwards, since the thing may have been replaced meanwhile.
                if items::versions(site, &[item], Some(share)).await?.revisions == [None] {
                    return Err(forbidden("it was removed"));
                }
                file(&scratch)?
            }
            Question::Call { call } => {
                require(&[Item { kind: ItemKind::Plugin, name: call.plugin.to_string() }])?;
                if call.call.lease().is_some() {
                    return Err(forbidden("leases do not count in another cluster"));
                }
                // The call may have waited for its slot. The plugin service does not forward a node's own
                // calls.
                self.admit(letter).await?;
                return Ok(body(&site.others.ask(&call).await?));
            }
            Question::Meet { .. } => return Err(forbidden("a relay needs a pass")),
        };
        self.admit(letter).await.map(|_| answer)
    }

    async fn welcome(
        &self,
        letter: &Envelope,
        announcement: &Announcement,
        session: EntityId,
    ) -> Result<Welcome> {
        let now = self.site.member.wall().0;
        let transactor = self.site.transactor();
        let share = transactor.run(|txn| async move {
            let share = txn.get(&SHARES, &letter.share).await?;
            let mut share = share.filter(|it| self.is_for(it, letter)).ok_or_else(no_share)?;
            if share.contact_ms.is_none_or(|at| now.abs_diff(at) > SAVE_INTERVAL.as_millis() as u64)
            {
                (share.follower, share.contact_ms) = (Some(letter.cluster), Some(now));
                share.announcement = announcement.clone();
                txn.allow_on_full_disk();
                txn.set(&SHARES, &letter.share, &share);
            }
            Ok::<_, ApiError>(share)
        });
        if share.await?.items.iter().any(|item| item.kind == ItemKind::Relay) {
            self.relays.offer(&self.site.mesh, letter.cluster, (session, letter.proof.clone()));
        }
        Ok(Welcome { contact: self.contact().await?, announcement: self.announcement().await? })
    }

    async fn leave(&self, letter: &Envelope) -> Result<()> {
        tracing::info!(share = letter.share, "a follower ends its share");
        let transactor = self.site.transactor();
        let left = transactor.run(|txn| async move {
            if txn.get(&SHARES, &letter.share).await?.is_some_and(|it| self.is_for(&it, letter)) {
                txn.delete(&SHARES, &letter.share);
            }
            Ok(())
        });
        left.await
    }
}

impl ShareRow {
    /// Keeps a follower from values that were deleted before they were shared.
    fn check_history(&self, read: &Read) -> Result<()> {
        read.revision().is_none_or(|it| it >= self.since).then_some(()).ok_or_else(other_history)
    }
}
