//! Validates and stores changes of documents, on the leader.
//!
//! Invariants: a change is stored only after Automerge has applied it to the stored version, with all its
//! dependencies; a snapshot replaces segments only after it was loaded again; an import that adds nothing
//! writes nothing.

use std::sync::{Arc, OnceLock};

use aspen_api::kv::Consistency::Linearizable;
use aspen_api::kv::Lifetime;
use aspen_api::service::Caller;
use aspen_api::team::{self, TeamName};
use aspen_api::{ApiError, ErrorCode, RequestId, Role, Scope};
use aspen_documents::{ChangeId, Document, DocumentId, ImportDocument, StageDocument};
use aspen_table::{Hex, Txn};
use automerge::Automerge;
use bytes::Bytes;
use net_types::lock;
use tokio::sync::oneshot;

use crate::advance::{advance, apply, snapshot};
use crate::copy::copy_version;
use crate::library::{Library, Loaded, Slot};
use crate::limits::{COMPACTION_SEGMENTS, PIECE_LIFETIME};
use crate::measure::{Chunk, Size, malformed};
use crate::members::ForwardImport;
use crate::rows::{
    DOCUMENTS, DocumentRow, IDS, IdRow, PIECES, Piece, SEGMENTS, Segment, try_again,
};
use crate::versions;

/// Work that adds changes to the document with an id.
pub(crate) type Edit = Box<dyn FnOnce(&mut Automerge, DocumentId) -> Result<(), ApiError> + Send>;

/// An import that waits for its commit.
pub(crate) struct Merge {
    id: Option<DocumentId>,
    chunks: Arc<[Chunk]>,
    size: Size,
    answer: oneshot::Sender<Result<Document, ApiError>>,
}

/// A document that is to be created.
pub(crate) struct New {
    pub(crate) name: String,
    pub(crate) id: Option<DocumentId>,
    pub(crate) team: Option<String>,
    /// The caller, if a removed document may have had the id.
    pub(crate) restorer: Option<Caller>,
}

fn conflict(text: String) -> ApiError {
    ApiError::new(ErrorCode::Conflict, text)
}

/// Fails the second attempt of a transaction, which would expect the same revision as the first.
fn only_once(attempt: &OnceLock<()>) -> Result<(), ApiError> {
    attempt.set(()).map_err(|()| try_again("another change came first"))
}

/// Takes the name and the id for a new document.
async fn claim(txn: &Txn, about: &Document, restorer: Option<&Caller>) -> Result<(), ApiError> {
    let name = &about.name;
    let id = about.id.to_string();
    txn.load(vec![DOCUMENTS.key(name)?, IDS.key(&id)?]).await?;
    if txn.get(&DOCUMENTS, name).await?.is_some() {
        return Err(conflict(format!("the document {name} exists already")));
    }
    // Editors bring their copies to the new name, so the old name's administrator must agree.
    let may_restore = |old: &IdRow| {
        restorer.is_some_and(|it| {
            old.name == *name || old.is_removed && it.may(Role::Admin, Scope::Documents, &old.name)
        })
    };
    if txn.get(&IDS, &id).await?.is_some_and(|owner| !may_restore(&owner)) {
        return Err(conflict(format!(
            "{} belongs to another document, or to a removed one",
            about.id.url()
        )));
    }
    txn.set(&IDS, &id, &IdRow { name: name.clone(), is_removed: false });
    Ok(())
}

impl Library {
    /// Sends an import of any size to the leader, which may be this member.
    pub(crate) async fn forward(
        &self,
        team: &Option<String>,
        mut import: ImportDocument,
    ) -> Result<Document, ApiError> {
        let _permit = self.forwards.acquire(Some(team.as_deref().unwrap_or_default())).await;
        // A retry replaces the pieces of the first attempt.
        let mut upload = [0; 8];
        blake3::Hasher::new().update(&import.bytes).finalize_xof().fill(&mut upload);
        let send = Box::pin(async {
            for piece in import.split(u64::from_le_bytes(upload))? {
                self.stage(piece).await?;
            }
            self.site.others.ask(&ForwardImport { team: team.clone(), import }).await
        });
        team::scope(team.as_deref().map(TeamName::new), send).await
    }

    pub(crate) async fn stage(&self, piece: StageDocument) -> Result<(), ApiError> {
        let StageDocument { name, upload, index, bytes } = piece;
        let txn = self.site.transactor().begin();
        let lifetime = Lifetime::Ttl { ttl_ms: PIECE_LIFETIME.as_millis() as u64 };
        txn.set_with_lifetime(
            &PIECES,
            &(name, Hex(upload), Hex(index)),
            &Piece { index, bytes },
            lifetime,
        );
        txn.commit().await.map(drop)
    }

    pub(crate) async fn create(
        &self,
        request: Option<RequestId>,
        new: New,
        edit: Edit,
    ) -> Result<Document, ApiError> {
        let New { name, id, team, restorer } = new;
        let id = id.unwrap_or_else(|| DocumentId::from_random(rand::random()));
        let row = DocumentRow::new(name, id, team, self.site.member.wall().0);
        let (row, segment) = self.build(row, edit).await?;
        let about = &row.about;
        let restorer = restorer.as_ref();
        self.store(request, &row, segment, |txn| async move { claim(&txn, about, restorer).await })
            .await
    }

    /// Makes the first version of a document. Returns its row, and its segment with the number.
    async fn build(
        &self,
        mut row: DocumentRow,
        edit: Edit,
    ) -> Result<(DocumentRow, (u64, Bytes)), ApiError> {
        let limit = self.document_limit;
        let team = row.team.clone();
        let build = move || {
            let bytes = advance(&mut Automerge::new(), &mut row, limit, edit)?;
            let segment = (row.first, bytes.ok_or_else(|| malformed("it has no changes"))?);
            Ok((row, segment))
        };
        self.compute(&team, build).await
    }

    /// Replaces a document with a copy of one version. The copy has a new id, because the editors of the old id
    /// would bring the history back.
    pub(crate) async fn drop_history(
        &self,
        slot: &Slot,
        request: Option<RequestId>,
        at: Vec<ChangeId>,
    ) -> Result<Document, ApiError> {
        let mut cached = slot.loaded.lock().await;
        let Loaded { mut doc, row: old, revision, mut charge, .. } =
            *self.refresh(slot, cached.take(), Linearizable).await?;
        self.reserve(&mut charge, 2 * old.size.memory())?;
        let now = self.site.member.wall();
        let id = DocumentId::from_random(rand::random());
        let row = DocumentRow::new(slot.name.clone(), id, old.team.clone(), now.0);
        let fill: Edit = Box::new(move |new, _| copy_version(&mut doc, &at, new, "compact", now));
        let (row, segment) = self.build(row, fill).await.map_err(|error| match error.code {
            ErrorCode::TooLarge => {
                let text = "the content is too large even without its history. Remove some of it, or raise \
                            --document-memory-mib";
                ApiError::new(error.code, text)
            }
            _ => error,
        })?;
        let attempt = OnceLock::new();
        let prepare = |txn: Txn| {
            txn.expect(&DOCUMENTS, &slot.name, revision);
            old.retire(&txn);
            txn.set(&IDS, &id.to_string(), &IdRow { name: slot.name.clone(), is_removed: false });
            core::future::ready(only_once(&attempt))
        };
        self.store(request, &row, segment, prepare).await
    }

    /// Writes a document's row and one segment, in the quotas of its team. `prepare` adds the conditions.
    async fn store<F: Future<Output = Result<(), ApiError>>>(
        &self,
        request: Option<RequestId>,
        row: &DocumentRow,
        (number, bytes): (u64, Bytes),
        prepare: impl Fn(Txn) -> F,
    ) -> Result<Document, ApiError> {
        let (segment, hold) = Segment::of(&self.site, &row.team, bytes).await?;
        let update = Box::pin(self.site.update(request, |txn| {
            let prepared = prepare(txn.clone());
            let segment = &segment;
            async move {
                prepared.await?;
                txn.set(&SEGMENTS, &row.segment_key(number), segment);
                txn.set(&DOCUMENTS, &row.about.name, row);
                Ok(row.about.clone())
            }
        }));
        let about = team::scope(row.team.as_deref().map(TeamName::new), update).await?;
        hold.end().await;
        Ok(about)
    }

    /// Stores a loaded document's row, unless another leader has written it. `old` is the stored row.
    async fn store_loaded(
        &self,
        request: Option<RequestId>,
        Loaded { row, revision, .. }: &Loaded,
        old: &DocumentRow,
        segment: (u64, Bytes),
    ) -> Result<Document, ApiError> {
        let attempt = &OnceLock::new();
        let prepare = |txn: Txn| async move {
            only_once(attempt)?;
            txn.expect(&DOCUMENTS, &row.about.name, *revision);
            row.delete_segments(&txn, old.first..row.first);
            versions::record(&txn, &old.about, &row.about).await
        };
        self.store(request, row, segment, prepare).await
    }

    /// Edits a document and stores the result. `cached` is the locked content of the slot.
    pub(crate) async fn change(
        self: &Arc<Self>,
        slot: &Arc<Slot>,
        cached: &mut Option<Box<Loaded>>,
        request: Option<RequestId>,
        edit: Edit,
    ) -> Result<Document, ApiError> {
        let mut loaded = self.refresh(slot, cached.take(), Linearizable).await?;
        let old = loaded.row.clone();
        let limit = self.document_limit;
        let work = move || Ok((advance(&mut loaded.doc, &mut loaded.row, limit, edit)?, loaded));
        let (segment, mut loaded) = self.compute(&old.team, work).await?;
        let Some(segment) = segment else { return Ok(cached.insert(loaded).row.about.clone()) };
        self.reserve(&mut loaded.charge, loaded.row.size.memory())?;
        loaded.row.about.updated_at_ms = self.site.member.wall().0;
        let about = self.store_loaded(request, &loaded, &old, (old.next, segment)).await?;
        // A repeated request gets its first reply, and stores nothing.
        if about == loaded.row.about {
            if (loaded.row.next - loaded.row.first).is_multiple_of(COMPACTION_SEGMENTS) {
                self.compact_later(slot.clone());
            }
            *cached = Some(loaded);
        }
        Ok(about)
    }

    /// Merges chunks into a document, in one commit with the imports that wait beside them. Do not cancel it.
    pub(crate) async fn merge(
        self: &Arc<Self>,
        slot: &Arc<Slot>,
        id: Option<DocumentId>,
        (chunks, size): (Arc<[Chunk]>, Size),
    ) -> Result<Document, ApiError> {
        let (answer, answered) = oneshot::channel();
        let is_first = {
            let mut merges = lock(&slot.merges);
            merges.push(Merge { id, chunks, size, answer });
            merges.len() == 1
        };
        if is_first {
            let cached = &mut *slot.loaded.lock().await;
            let group = core::mem::take(&mut *lock(&slot.merges));
            let result = self.change(slot, cached, None, self.merge_all(&group)).await;
            // One bad import must not fail the others.
            let is_mixed =
                group.len() > 1 && result.as_ref().is_err_and(|error| !error.code.is_retryable());
            for merge in group {
                let result = if is_mixed {
                    self.change(slot, cached, None, self.merge_all(core::slice::from_ref(&merge)))
                        .await
                } else {
                    result.clone()
                };
                let _ = merge.answer.send(result);
            }
        }
        answered.await.map_err(|_| try_again("the node stops"))?
    }

    fn compact_later(self: &Arc<Self>, slot: Arc<Slot>) {
        let library = self.clone();
        self.site.pool.spawn(async move {
            if let Err(error) = library.compact(&slot).await {
                tracing::info!(%error, document = slot.name, "cannot store a snapshot; a later change retries");
            }
        });
    }

    /// Replaces the present segments with a snapshot. Editors continue while a copy is saved.
    pub(crate) async fn compact(&self, slot: &Slot) -> Result<(), ApiError> {
        let (copy, old) =
            self.read(slot, Linearizable, |it| Ok((it.doc.clone(), it.row.clone()))).await?;
        let mut charge = self.memory.empty(old.team.as_deref());
        self.reserve(&mut charge, old.size.memory())?;
        let bytes = self.compute(&old.team, move || snapshot(&copy, true)).await?;
        let mut cached = slot.loaded.lock().await;
        let mut loaded = self.refresh(slot, cached.take(), Linearizable).await?;
        if loaded.row.first == old.first {
            let stored = loaded.row.clone();
            loaded.row.first = old.next - 1;
            loaded.row.about.bytes = loaded.row.about.bytes - old.about.bytes + bytes.len() as u64;
            self.store_loaded(None, &loaded, &stored, (old.next - 1, bytes)).await?;
        }
        *cached = Some(loaded);
        Ok(())
    }

    fn merge_all(&self, group: &[Merge]) -> Edit {
        let limit = self.document_limit;
        let group: Vec<_> = group.iter().map(|it| (it.id, it.size, it.chunks.clone())).collect();
        Box::new(move |doc, own| {
            let mut sum = Size::default();
            for (id, size, _) in &group {
                sum.add(*size, limit)?;
                if let Some(id) = id.filter(|id| *id != own) {
                    return Err(conflict(format!(
                        "a document of this name exists already: it is {}, not {}",
                        own.url(),
                        id.url()
                    )));
                }
            }
            apply(doc, group.iter().flat_map(|(.., chunks)| chunks.iter()))
        })
    }
}
