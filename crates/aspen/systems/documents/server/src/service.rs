//! Request handlers for documents.

use core::future::ready;
use core::time::Duration;
use std::sync::Arc;

use aspen_api::cluster::{Done, HealthReason};
use aspen_api::kv::Consistency::Linearizable;
use aspen_api::limits::MAX_WATCH_WAIT;
use aspen_api::service::{BoxFuture, Caller, Family, Routes, Service, Tier};
use aspen_api::{ApiError, ErrorCode, Request, Role, Scope, family, invalid, team};
use aspen_documents::limits::*;
use aspen_documents::*;
use aspen_table::Hex;
use automerge::ChangeMetadata;
use bytes::Bytes;
use net_task::FairSemaphore;
use prometheus::PullingGauge;
use prometheus::core::Collector;
use tokio::time::{Instant, timeout_at};

use crate::advance::apply;
use crate::copy::{unknown_change, view_at};
use crate::library::{Library, Loaded, heads_of};
use crate::limits::{OPERATION_MEMORY, SESSION_MEMORY};
use crate::measure::measure;
use crate::members::ForwardImport;
use crate::rows::{DOCUMENTS, IDS, PIECES, not_found, replaced, try_again};
use crate::write::{Edit, New};
use crate::{json, presence, versions};

type ApiResult<T> = Result<T, ApiError>;

pub(crate) struct Documents(pub(crate) Arc<Library>);

impl Service for Documents {
    fn family(&self) -> Family {
        Family { number: family::DOCUMENT, name: "documents", tier: Tier::Native }
    }

    fn routes(self: Arc<Self>) -> Routes {
        Routes::default()
            .on(&self.0, on_pool(create))
            .on(&self.0, show)
            .on(&self.0, find)
            .on(&self.0, on_pool(get))
            .on(&self.0, on_pool(edit))
            .on(&self.0, list)
            .on(&self.0, on_pool(history))
            .on(&self.0, on_pool(remove))
            .on(&self.0, on_pool(export))
            .on(&self.0, on_pool(import))
            .on(&self.0, |library, caller, it: ForwardImport| {
                // The member has checked the rights for this name only.
                let rights = Some(Arc::default());
                on_pool(import)(library, Caller { team: it.team, rights, ..caller }, it.import)
            })
            .on(&self.0, stage)
            .on(&self.0, versions::find)
            .on(&self.0, on_pool(versions::restore))
            .on(&self.0, on_pool(compact))
            .on(&self.0, presence::relay)
            .on(&self.0, presence::read)
    }

    fn health_problems(&self) -> Vec<HealthReason> {
        self.0.warnings().into_iter().map(|text| HealthReason { prevents: None, text }).collect()
    }

    fn collectors(&self) -> Vec<Box<dyn Collector>> {
        let gauge = |name, help, memory: FairSemaphore| -> Box<dyn Collector> {
            let used = Box::new(move || memory.used() as f64);
            Box::new(PullingGauge::new(name, help, used).expect("the name is valid"))
        };
        let Library { memory, sync_memory, alerts, .. } = &*self.0;
        vec![
            Box::new(alerts.refusals.clone()),
            gauge(
                "aspen_documents_loaded_bytes",
                "Estimated memory of loaded documents.",
                memory.clone(),
            ),
            gauge(
                "aspen_documents_sync_bytes",
                "Memory of editors' messages and states.",
                sync_memory.clone(),
            ),
        ]
    }
}

/// Runs a handler beside the thread of consensus. It runs to its end even if the caller hangs up, so the
/// request counts in the caller's quota of memory until then.
fn on_pool<R: Request, F: Future<Output = ApiResult<R::Reply>> + Send + 'static>(
    handler: fn(Arc<Library>, Caller, R) -> F,
) -> impl Fn(Arc<Library>, Caller, R) -> BoxFuture<'static, ApiResult<R::Reply>> {
    move |library, caller, request| {
        Box::pin(async move {
            let charge = library
                .sync_memory
                .try_acquire(caller.team.as_deref(), SESSION_MEMORY + request.size_hint() as u64)?;
            let work =
                team::scope(team::current(), Box::pin(handler(library.clone(), caller, request)));
            library
                .site
                .pool
                .spawn(async move { (work.await, charge).0 })
                .await
                .map_err(try_again)?
        })
    }
}

async fn create(
    library: Arc<Library>,
    caller: Caller,
    request: CreateDocument,
) -> ApiResult<Document> {
    let CreateDocument { name, json } = request;
    let now = library.site.member.wall();
    check_name(&name)?;
    let mut charge = library.memory.empty(caller.team.as_deref());
    library.reserve(&mut charge, json.len() as u64 * OPERATION_MEMORY)?;
    let new = New { name, id: None, team: caller.team, restorer: None };
    let fill: Edit = Box::new(move |doc, _| json::edit(doc, "", Some(&json), "create", now));
    library.create(caller.request_id, new, fill).await
}

async fn show(library: Arc<Library>, _: Caller, request: ShowDocument) -> ApiResult<Document> {
    let end = Instant::now() + Duration::from_millis(request.wait_ms).min(MAX_WATCH_WAIT);
    let slot = library.slot(&request.name)?;
    let mut changes = slot.changes.subscribe();
    loop {
        let row = DOCUMENTS.get(&library.site.store, &slot.name).await?;
        let row = row.ok_or_else(|| not_found(&slot.name))?.value;
        if row.about.heads != request.known_heads || Instant::now() >= end {
            return library.describe(vec![row]).await?.pop().ok_or_else(|| not_found(&slot.name));
        }
        let _ = timeout_at(end, changes.changed()).await;
    }
}

async fn find(library: Arc<Library>, caller: Caller, request: FindDocument) -> ApiResult<Document> {
    let store = &library.site.store;
    let absent = || not_found(&request.id.url());
    let owner = IDS.get(store, &request.id.to_string()).await?.map(|row| row.value.name);
    let name =
        owner.filter(|it| caller.may(Role::Read, Scope::Documents, it)).ok_or_else(absent)?;
    let document = DOCUMENTS.get(store, &name).await?.ok_or_else(absent)?.value.about;
    if document.id == request.id {
        Ok(document)
    } else {
        Err(ApiError::new(ErrorCode::NotFound, replaced(&name, document.id)))
    }
}

async fn get(library: Arc<Library>, _: Caller, request: GetDocument) -> ApiResult<DocumentValue> {
    let GetDocument { name, path, at } = request;
    let read = move |Loaded { doc, .. }: &mut Loaded| {
        if at.is_empty() {
            return Ok(DocumentValue { json: json::get(doc, &path)?, heads: heads_of(doc) });
        }
        let json = json::get(&view_at(&mut doc.clone(), &at)?, &path)?;
        Ok(DocumentValue { json, heads: at })
    };
    library.read(&*library.slot(&name)?, Linearizable, read).await
}

async fn edit(library: Arc<Library>, caller: Caller, request: EditDocument) -> ApiResult<Document> {
    let EditDocument { name, path, json, message } = request;
    let id = caller.request_id;
    let slot = library.slot(&name)?;
    let now = library.site.member.wall();
    let mut charge = library.memory.empty(caller.team.as_deref());
    library.reserve(&mut charge, json.as_ref().map_or(0, String::len) as u64 * OPERATION_MEMORY)?;
    let edit: Edit = Box::new(move |doc, _| json::edit(doc, &path, json.as_deref(), &message, now));
    let result = library.change(&slot, &mut *slot.loaded.lock().await, id, edit).await;
    or_first_reply(&library, &caller, result).await
}

/// A repeated request may fail because of its own effect. It gets its first reply then.
pub(crate) async fn or_first_reply(
    library: &Library,
    caller: &Caller,
    result: ApiResult<Document>,
) -> ApiResult<Document> {
    match result {
        Err(error) if !error.code.is_retryable() => {
            library.site.update(caller.request_id, |_| ready(Err(error.clone()))).await
        }
        result => result,
    }
}

/// Reads only the prefixes that the caller has rights for, so that the cursor tells no other name.
async fn list(
    library: Arc<Library>,
    caller: Caller,
    request: ListDocuments,
) -> ApiResult<DocumentList> {
    let rights = caller.rights.iter().flat_map(|rights| rights.iter());
    let mut prefixes: Vec<_> = rights.map(|right| &right.prefix).chain([&request.prefix]).collect();
    prefixes.retain(|it| {
        it.starts_with(&request.prefix) && caller.may(Role::Read, Scope::Documents, it)
    });
    // A right to one document does not cover longer names.
    let is_folder = |prefix: &str| caller.may(Role::Read, Scope::Documents, &format!("{prefix}\0"));
    prefixes.sort();
    prefixes.dedup_by(|longer, shorter| is_folder(shorter) && longer.starts_with(*shorter));
    let mut documents = Vec::new();
    for prefix in prefixes {
        let scan = DOCUMENTS.scan().starting_with(prefix).continuing(request.after.as_ref());
        let is_folder = is_folder(prefix);
        let limit = if is_folder { MAX_LISTED - documents.len() } else { 1 };
        let page = scan.limit(limit).page(&library.site.store).await?;
        let has_more = is_folder && page.next.is_some();
        let rows = page.values().filter(|row| is_folder || row.about.name == *prefix).collect();
        documents.extend(library.describe(rows).await?);
        if has_more || documents.len() == MAX_LISTED {
            return Ok(DocumentList {
                after: documents.last().map(|it| it.name.clone()),
                documents,
            });
        }
    }
    Ok(DocumentList { documents, after: None })
}

async fn history(
    library: Arc<Library>,
    _: Caller,
    request: GetDocumentHistory,
) -> ApiResult<DocumentHistory> {
    let read = move |loaded: &mut Loaded| {
        let all = loaded.doc.get_changes_meta(&[]);
        let position = |id: ChangeId| {
            all.iter().position(|it| it.hash.0 == id.0).ok_or_else(|| unknown_change(id))
        };
        let end = request.before.map_or(Ok(all.len()), position)?;
        let changes: Vec<_> = all[..end].iter().rev().take(MAX_LISTED).map(describe).collect();
        Ok(DocumentHistory {
            before: changes.last().filter(|_| end > MAX_LISTED).map(|it| it.id),
            changes,
        })
    };
    library.read(&*library.slot(&request.name)?, Linearizable, read).await
}

fn describe(change: &ChangeMetadata<'_>) -> ChangeInfo {
    let message = change.message.as_deref().unwrap_or_default();
    let seconds = u32::try_from(change.timestamp).ok().filter(|seconds| *seconds > 0);
    ChangeInfo {
        id: ChangeId(change.hash.0),
        actor: change.actor.to_hex_string(),
        time_ms: seconds.map(|seconds| u64::from(seconds) * 1_000),
        operations: (change.max_op + 1).saturating_sub(change.start_op),
        message: message[..message.floor_char_boundary(MAX_CHANGE_MESSAGE_BYTES)].to_owned(),
    }
}

async fn remove(
    library: Arc<Library>,
    caller: Caller,
    request: RemoveDocument,
) -> ApiResult<Document> {
    let name = &request.name;
    let slot = library.slot(&request.name)?;
    // Without the lock, busy editors would win each race for the row.
    let mut position = slot.loaded.lock().await;
    *position = None;
    let update = library.site.update(caller.request_id, |txn| async move {
        let row = txn.get(&DOCUMENTS, name).await?.ok_or_else(|| not_found(name))?;
        txn.delete(&DOCUMENTS, name);
        row.retire(&txn);
        Ok(row.about)
    });
    update.await
}

async fn compact(
    library: Arc<Library>,
    caller: Caller,
    request: CompactDocument,
) -> ApiResult<Document> {
    let slot = library.slot(&request.name)?;
    let result = library.drop_history(&slot, caller.request_id, request.at).await;
    or_first_reply(&library, &caller, result).await
}

async fn export(
    library: Arc<Library>,
    _: Caller,
    request: ExportDocument,
) -> ApiResult<ExportPage> {
    let ExportDocument { name, from } = request;
    let read = move |loaded: &mut Loaded| {
        let wanted = from.as_ref().map(|from| &from.digest);
        let (digest, file) =
            loaded.export.take_if(|(digest, _)| Some(&*digest) == wanted).unwrap_or_else(|| {
                let file = loaded.doc.save();
                (Bytes::copy_from_slice(blake3::hash(&file).as_bytes()), file.into())
            });
        if wanted.is_some_and(|wanted| *wanted != digest) {
            return Err(ApiError::new(
                ErrorCode::Conflict,
                "the document changed during the export; start again",
            ));
        }
        let start = from.map_or(0, |from| from.offset.min(file.len() as u64) as usize);
        let end = file.len().min(start + MAX_FILE_PAGE_BYTES);
        let next = (end < file.len()).then(|| {
            loaded.export = Some((digest.clone(), file.clone()));
            ExportCursor { digest, offset: end as u64 }
        });
        Ok(ExportPage { bytes: file.slice(start..end), next })
    };
    library.read(&*library.slot(&name)?, Linearizable, read).await
}

async fn stage(library: Arc<Library>, _: Caller, request: StageDocument) -> ApiResult<Done> {
    check_name(&request.name)?;
    check_pieces(request.index.saturating_add(1))?;
    library.stage(request).await.map(|()| Done {})
}

fn check_pieces(count: u64) -> ApiResult<()> {
    let too_many = || invalid(format!("an import has at most {MAX_PIECES} pieces"));
    (count <= MAX_PIECES as u64).then_some(()).ok_or_else(too_many)
}

/// All bytes of an import. Its pieces stay until they expire, so that the import can be repeated.
async fn assemble(library: &Library, import: &ImportDocument) -> ApiResult<Bytes> {
    let Some(Staged { upload, pieces }) = import.staged else { return Ok(import.bytes.clone()) };
    check_pieces(pieces)?;
    let mut all = Vec::new();
    for index in 0..pieces {
        let piece = PIECES
            .get(&library.site.store, &(import.name.clone(), Hex(upload), Hex(index)))
            .await?;
        all.push(
            piece
                .ok_or_else(|| invalid("a piece of the import has expired; start again"))?
                .value
                .bytes,
        );
    }
    all.push(import.bytes.clone());
    Ok(all.concat().into())
}

async fn import(
    library: Arc<Library>,
    caller: Caller,
    request: ImportDocument,
) -> ApiResult<Document> {
    let slot = library.slot(&request.name)?;
    let team = caller.team.clone();
    let mut charge = library.memory.empty(team.as_deref());
    library
        .reserve(&mut charge, request.staged.as_ref().map_or(0, |_| 2 * MAX_IMPORT_BYTES as u64))?;
    let bytes = assemble(&library, &request).await?;
    let limit = library.document_limit;
    let (chunks, size) = library.compute(&team, move || measure(&bytes, limit)).await?;
    library.reserve(&mut charge, size.memory())?;
    let ImportDocument { name, id, if_absent, .. } = request;
    let chunks = Arc::<[_]>::from(chunks);
    let merge = || library.merge(&slot, id, (chunks.clone(), size));
    match merge().await {
        Err(error) if error.code == ErrorCode::NotFound && if_absent != IfAbsent::Fail => {}
        merged => return merged,
    }
    let new = New { name, id, team, restorer: (if_absent == IfAbsent::Restore).then_some(caller) };
    let all = chunks.clone();
    match library.create(None, new, Box::new(move |doc, _| apply(doc, all.iter()))).await {
        // Another import may have created it meanwhile.
        Err(taken) if taken.code == ErrorCode::Conflict => merge()
            .await
            .map_err(|error| if error.code == ErrorCode::NotFound { taken } else { error }),
        created => created,
    }
}
