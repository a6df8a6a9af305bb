//! The protocol of a push (`gitprotocol-pack`, "Pushing Data To a Server"): the client sends its commands, its
//! options and a pack, and gets a report. `push.rs` decides.

use std::sync::Arc;
use std::time::Duration;

use aspen_forge::{Oid, RepoName};
use axum::body::Body;
use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use tokio::io::AsyncWriteExt;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;

use crate::edit::Edit;
use crate::limits::{GIT_PACK_TIME, MAX_PUSH_BYTES};
use crate::packet::{self, FLUSH, Reader};
use crate::push::{Command, Push, Report};
use crate::quarantine::{Quarantine, ensure_room};
use crate::{Answer, Forge, Person, file_error, invalid, random, too_large, unavailable};

const CAPABILITIES: &str = "report-status delete-refs side-band-64k quiet atomic ofs-delta push-options object-format=sha1 agent=aspen";
/// Stands for a ref that does not exist.
const NOTHING: Oid = Oid([0; 20]);
/// Time between two signs of life while a pack is checked. Doors and proxies close silent connections.
const KEEPALIVE: Duration = Duration::from_secs(5);
/// Bytes of a pack between two looks at the free space of the disk.
const ROOM_STEP: u64 = 4 << 20;
/// Bytes of a pack without objects.
const EMPTY_PACK: u64 = 32;

/// The refs that a push may change, and what the node can do.
pub(crate) async fn advertise(forge: &Arc<Forge>, name: &RepoName) -> Answer<Vec<u8>> {
    let mut edit = Edit::begin(forge, name, random()).await?;
    edit.load_refs().await?;
    // `git push --mirror` would try to delete the refs of patches.
    let mut refs = edit.refs.iter().filter(|(name, _)| !name.starts_with("refs/patches/"));
    let (first, oid) = refs.next().map_or(("capabilities^{}", NOTHING), |(name, oid)| (name, *oid));
    let mut out = Vec::new();
    packet::put(&mut out, &format!("{oid} {first}\0{CAPABILITIES}"));
    refs.for_each(|(name, oid)| packet::put(&mut out, &format!("{oid} {name}")));
    out.extend(FLUSH);
    Ok(out)
}

/// What a client sends before its pack.
#[derive(Debug, Default, PartialEq)]
struct Head {
    commands: Vec<Command>,
    capabilities: Vec<String>,
    options: Vec<String>,
}

impl Head {
    fn has(&self, capability: &str) -> bool {
        self.capabilities.iter().any(|own| own == capability)
    }

    async fn read(reader: &mut Reader<impl Stream<Item = Answer<Bytes>> + Unpin>) -> Answer<Self> {
        let mut head = Self::default();
        while let Some(line) = reader.line().await? {
            let line = str::from_utf8(&line).map_err(|_| invalid("names of refs must be UTF-8"))?;
            // The pack of a shallow clone is checked like any other: all parents must exist.
            if line.starts_with("shallow ") {
                continue;
            }
            let (line, capabilities) = line.split_once('\0').unwrap_or((line, ""));
            if head.commands.is_empty() {
                head.capabilities = capabilities.split(' ').map(str::to_owned).collect();
            }
            let command = command(line);
            head.commands.push(
                command
                    .ok_or_else(|| invalid("the push has an invalid command, or uses SHA-256"))?,
            );
        }
        if head.has("push-options") {
            while let Some(option) = reader.line().await? {
                head.options.push(String::from_utf8_lossy(&option).into_owned());
                if head.options.len() > 100 {
                    return Err(too_large("a push has at most 100 options"));
                }
            }
        }
        Ok(head)
    }
}

/// Reads `OLD NEW NAME`.
fn command(line: &str) -> Option<Command> {
    let mut words = line.splitn(3, ' ');
    let mut oid = || words.next()?.parse().ok().map(|oid| Some(oid).filter(|oid| *oid != NOTHING));
    let (old, new) = (oid()?, oid()?);
    Some(Command { old, new, name: words.next()?.to_owned() })
}

/// Writes the pack of a push into a quarantine. Returns nothing if it has no objects.
async fn spool(
    forge: &Arc<Forge>,
    name: &RepoName,
    reader: &mut Reader<impl Stream<Item = Answer<Bytes>> + Unpin>,
) -> Answer<(aspen_forge::RepoId, Option<Quarantine>)> {
    let open = forge.open(name).await?;
    let objects = Quarantine::new(forge, &open.git).await?;
    let path = objects.file(Push::PACK);
    let mut file = tokio::fs::File::create(&path).await.map_err(file_error)?;
    let (mut bytes, mut checked) = (0, EMPTY_PACK);
    while let Some(piece) = reader.rest().await? {
        bytes += piece.len() as u64;
        if bytes > MAX_PUSH_BYTES {
            return Err(too_large("a push has at most 2 GiB; push older commits first"));
        }
        if bytes > checked {
            checked = bytes + ROOM_STEP;
            // Git writes the pack once more.
            ensure_room(&path, checked).map_err(file_error)?;
        }
        file.write_all(&piece).await.map_err(file_error)?;
    }
    file.flush().await.map_err(file_error)?;
    Ok((open.repo.id, (bytes > EMPTY_PACK).then_some(objects)))
}

/// The report as a client with these capabilities reads it.
fn encode(report: &Report, names: &[String], (wants_status, has_bands): (bool, bool)) -> Bytes {
    let mut status = Vec::new();
    if wants_status {
        packet::put(&mut status, "unpack ok");
        for (name, result) in names.iter().zip(&report.results) {
            let line = match result {
                Ok(()) => format!("ok {name}"),
                Err(why) => format!("ng {name} {}", why.replace(char::is_control, " ")),
            };
            packet::put(&mut status, &line);
        }
        status.extend(FLUSH);
    }
    if !has_bands {
        return status.into();
    }
    let mut out = Vec::new();
    report
        .notes
        .iter()
        .for_each(|note| packet::put_band(&mut out, 2, format!("{note}\n").as_bytes()));
    packet::put_band(&mut out, 1, &status);
    out.extend(FLUSH);
    out.into()
}

/// Reads a push, and returns the body of its answer. Once the pack has arrived, the push is decided even if the
/// client leaves.
pub(crate) async fn receive(
    forge: Arc<Forge>,
    (repo, person, pages): (RepoName, Person, String),
    body: Body,
    turn: OwnedSemaphorePermit,
) -> Answer<Body> {
    let cut = |piece: Result<Bytes, _>| {
        piece.map_err(|_| invalid("the connection broke during the push"))
    };
    let mut reader = Reader::new(body.into_data_stream().map(cut));
    let arrived = timeout(GIT_PACK_TIME, async {
        let head = Head::read(&mut reader).await?;
        // Git asks so whether it may push, before it sends a large pack.
        if head.commands.is_empty() {
            return Ok(None);
        }
        let spooled = spool(&forge, &repo, &mut reader).await;
        // Git reads the reason for a refusal only after it has sent everything.
        while spooled.is_err() && reader.rest().await.is_ok_and(|rest| rest.is_some()) {}
        Answer::Ok(Some((head, spooled)))
    });
    let late = |_| too_large("the push took more than an hour; push older commits first");
    let Some((head, spooled)) = arrived.await.map_err(late)?? else { return Ok(Body::empty()) };
    let names: Vec<_> = head.commands.iter().map(|command| command.name.clone()).collect();
    let (wishes, is_atomic) =
        ((head.has("report-status"), head.has("side-band-64k")), head.has("atomic"));
    let Head { commands, options, .. } = head;
    let decided = tokio::spawn(async move {
        let _turn = turn;
        let report = match spooled {
            Ok((id, objects)) => {
                Push { forge, repo, id, person, pages, is_atomic }
                    .run(&commands, &options, objects)
                    .await
            }
            Err(error) => Report::refusal(commands.len(), &error),
        };
        encode(&report, &names, wishes)
    });
    Ok(Body::from_stream(stream::unfold(Some(decided), move |decided| async move {
        let mut decided = decided?;
        loop {
            match timeout(KEEPALIVE, &mut decided).await {
                Ok(report) => {
                    return Some((report.map_err(|_| unavailable("the node stops")), None));
                }
                Err(_) if wishes.1 => {
                    return Some((Ok(Bytes::from_static(b"0005\x01")), Some(decided)));
                }
                Err(_) => {}
            }
        }
    })))
}
