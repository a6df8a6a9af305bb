//! Answers other clusters, at any member.
//!
//! Invariants: only `Meet` is answered without a share; an unused invitation shows only the names of its
//! repositories and documents; the share is read before the work, and again before its result leaves; a
//! restored cluster answers nothing until it is released.

use std::sync::Arc;

use aspen_api::codec::Wire;
use aspen_api::kv::Consistency;
use aspen_api::{ApiError, ErrorCode, Prefix};
use aspen_federation::{Announcement, Item, ItemKind, SourceState, Standing};
use aspen_part::{QUIET, has_ended};
use aspen_table::Only;
use bytes::Bytes;
use net_node::{EntityId, MeshNode, RpcFailure, RpcSender, ServeError, Served};
use net_types::lock;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;

use crate::export::{Export, other_generation};
use crate::limits::{
    CHUNK_BYTES, CONTACT_INTERVAL, MAX_CALLS, MAX_OPENS, MAX_QUESTION_BYTES, MAX_QUESTIONS,
    MAX_RANGES, PAGE_ITEMS,
};
use crate::listing::{Kind, Lister};
use crate::protocol::{
    ANSWER, Envelope, METHOD, Meeting, PASS, Page, Part, Question, Read, ReadItems, Ref, Refs,
    SERVICE, SESSION, Transcript, Welcome, forbidden, sign, unavailable, verify,
};
use crate::receipts::{self, Receipt};
use crate::rows::{self, IDENTITY, SHARES, ShareRow};
use crate::service::Federation;
use crate::{Result, history, scratch};

type Body = Box<dyn AsyncRead + Send + Unpin>;

fn body(value: &impl Wire) -> Body {
    Box::new(std::io::Cursor::new(value.to_bytes()))
}

/// The questions of a follower that share slots. No lane waits for another.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lane {
    Calls,
    Opens,
    Ranges,
    Others,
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
                // An error about the history is only for a sender that was admitted.
                let (share, checked) =
                    tokio::join!(self.admit(&letter), self.check_history(&letter));
                let share = share?;
                checked?;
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
                    .map_err(scratch::disk_error)?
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

    /// The sender's share.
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
            (
                None,
                Question::Hello { .. } | Question::Items { read: ReadItems::List { .. }, .. },
            ) => {
                // Hashes compare in constant time.
                blake3::hash(letter.secret.expose().as_bytes())
                    == blake3::hash(share.secret.expose().as_bytes())
                    && self.site.member.latest_wall().0 < share.expires_ms
            }
            (None, _) => false,
        }
    }

    /// Keeps data of one past from a follower that has seen another. The follower hears the reason in a
    /// welcome.
    async fn check_history(&self, letter: &Envelope) -> Result<()> {
        let sends_data = matches!(
            letter.question,
            Question::Keys { .. } | Question::Items { .. } | Question::Open { .. }
        );
        if sends_data && !history::contains(&self.site, letter.seen).await? {
            return Err(unavailable("it has gone back in time"));
        }
        Ok(())
    }

    /// Each follower has slots of its own.
    async fn permit(&self, letter: &Envelope) -> Result<OwnedSemaphorePermit> {
        let (lane, slots) = match letter.question {
            Question::Call { .. } => (Lane::Calls, MAX_CALLS),
            Question::Open { .. } => (Lane::Opens, MAX_OPENS),
            Question::Range { .. } => (Lane::Ranges, MAX_RANGES),
            _ => (Lane::Others, MAX_QUESTIONS),
        };
        let permits = {
            let mut all = lock(&self.permits);
            all.retain(|_, permits| Arc::strong_count(permits) > 1);
            all.entry((letter.share.clone(), lane))
                .or_insert_with(|| Arc::new(Semaphore::new(slots)))
                .clone()
        };
        permits.acquire_owned().await.map_err(unavailable)
    }

    async fn answer(&self, letter: &Envelope, share: &ShareRow, session: EntityId) -> Result<Body> {
        let site = &self.site;
        let answer = match letter.question.clone() {
            Question::Hello { standing, receipts, announcement } => {
                if let Some(standing) = standing {
                    self.note_contact(letter, share, (standing, &receipts), &announcement).await?;
                }
                if standing.is_some() && share.items.iter().any(|item| item.kind == ItemKind::Relay)
                {
                    self.relays.offer(&site.mesh, letter.cluster, (session, letter.proof.clone()));
                }
                body(&self.welcome(letter, share).await?)
            }
            Question::Leave {} => return self.leave(letter).await.map(|()| body(&true)),
            Question::Keys { items, generation, read } => {
                share.require(&items)?;
                body(&self.keys(share, &items, generation, read).await?)
            }
            Question::Items { items, read } => {
                share.require(&items)?;
                body(&Lister::new(site, items, letter.cluster).await?.read(read).await?)
            }
            Question::Open { wanted } => {
                body(&self.offers.open(site, letter, share, wanted).await?)
            }
            Question::Range { label, hash, offset, bytes } => {
                Box::new(self.offers.range(letter, share, (label, hash), offset, bytes)?)
            }
            Question::Refs { item, after } => {
                share.require_covered(&item)?;
                let mut all = Kind::of(site, item.kind)?.system.refs(&item.name).await?;
                all.sort();
                let next = all.into_iter().filter(|(name, _)| *name > after).take(PAGE_ITEMS);
                body(&Refs { refs: next.map(|(name, value)| Ref { name, value }).collect() })
            }
            Question::Call { call } => {
                share.require(&[Item { kind: ItemKind::Plugin, name: call.plugin.to_string() }])?;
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
        // The question may have waited for a change, and the share may have lost a prefix meanwhile.
        self.admit(letter).await?.require(&share.items).map(|()| answer)
    }

    async fn keys(
        &self,
        share: &ShareRow,
        items: &[Item],
        known: Option<u64>,
        read: Read,
    ) -> Result<Page> {
        let store = &self.site.store;
        // Keeps a follower from values that were deleted before they were shared.
        if read.revision().is_some_and(|revision| revision < share.since) {
            return Err(other_generation());
        }
        let generation = IDENTITY.get(store, &Only).await?.ok_or_else(no_share)?.revision.0;
        let prefixes = &rows::prefixes(items, &Prefix::ALL)?;
        let now_ms = self.site.member.wall().0;
        let page = Export { store, prefixes, generation, now_ms }.read(known, read).await?;
        Ok(Page { history: history::point(&self.site, page.revision).await?.history, ..page })
    }

    /// Binds the share to the sender, and stores its report.
    async fn note_contact(
        &self,
        letter: &Envelope,
        old: &ShareRow,
        (standing, new): (Standing, &[Receipt]),
        announcement: &Announcement,
    ) -> Result<()> {
        // Each write is a revision, and so moves the receipts on. That alone must not cause the next write.
        let shown = receipts::standing(&self.site, old).await?.map(|it| it.state);
        let is_news = shown != Some(standing.state)
            || shown == Some(SourceState::CatchingUp) && old.receipts != new;
        let now = self.site.member.wall().0;
        let transactor = self.site.transactor();
        let noted = transactor.run(|txn| async move {
            let share = txn.get(&SHARES, &letter.share).await?;
            let mut share = share.filter(|it| self.is_for(it, letter)).ok_or_else(no_share)?;
            let is_due = share
                .contact_ms
                .is_none_or(|at| now.abs_diff(at) > CONTACT_INTERVAL.as_millis() as u64);
            if is_due || is_news {
                share.follower = Some(letter.cluster);
                share.contact_ms = Some(now);
                share.standing = Some(standing);
                share.receipts = new.to_vec();
                share.announcement = announcement.clone();
                txn.allow_on_full_disk();
                txn.set(&SHARES, &letter.share, &share);
            }
            Ok(())
        });
        noted.await
    }

    async fn welcome(&self, letter: &Envelope, share: &ShareRow) -> Result<Welcome> {
        let store = &self.site.store;
        Ok(Welcome {
            contact: self.contact().await?,
            announcement: self.announcement().await?,
            items: share.items.clone(),
            withheld: share.withheld(&rows::sources(store, None).await?)?,
            newest: rows::newest(store).await?,
            has_gone_back: !history::contains(&self.site, letter.seen).await?,
        })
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
