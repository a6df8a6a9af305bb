//! The protocol of a push (`gitprotocol-pack`, "Pushing Data To a Server"): the client sends its commands, its
//! options and a pack, and gets a report. `push.rs` decides.

use std::sync::Arc;
use std::time::Duration;

use aspen_api::team::{TeamName, scope};
use aspen_forge::{Oid, RepoName, Role};
use bytes::Bytes;
use futures_util::{Stream, stream};
use net_task::Permit;
use tokio::io::AsyncWriteExt;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::edit::Edit;
use crate::limits::{GIT_PACK_TIME, MAX_PUSH_BYTES};
use crate::packet::{self, FLUSH, Reader};
use crate::push::{Command, Push, Report};
use crate::quarantine::{Quarantine, check_disk_space};
use crate::{ApiResult, Forge, Git, Person, file_error, invalid, random, too_large, unavailable};

const CAPABILITIES: &str = "report-status delete-refs side-band-64k quiet atomic ofs-delta push-options object-format=sha1 agent=aspen";
/// Stands for a ref that does not exist.
const ZERO_OID: Oid = Oid([0; 20]);
/// Time between two signs of life while a pack is checked. Listeners and proxies close silent connections.
const KEEPALIVE: Duration = Duration::from_secs(5);
/// Bytes of a pack between two looks at the free space of the disk.
const DISK_CHECK_BYTES: u64 = 4 << 20;
/// Bytes of a pack without objects.
const EMPTY_PACK: u64 = 32;

/// The refs that a push may change, and what the node can do.
pub(crate) async fn advertise(forge: &Arc<Forge>, name: &RepoName) -> ApiResult<Vec<u8>> {
    let mut edit = Edit::begin_write(forge, name, random()).await?;
    edit.load_refs().await?;
    // `git push --mirror` would try to delete the refs of patches.
    let mut refs = edit.refs.iter().filter(|(name, _)| !name.starts_with("refs/patches/"));
    let (first, oid) =
        refs.next().map_or(("capabilities^{}", ZERO_OID), |(name, oid)| (name, *oid));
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

    async fn read(
        reader: &mut Reader<impl Stream<Item = ApiResult<Bytes>> + Unpin>,
    ) -> ApiResult<Self> {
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
    let mut oid = || words.next()?.parse().ok().map(|oid| Some(oid).filter(|oid| *oid != ZERO_OID));
    let old = oid()?;
    let new = oid()?;
    Some(Command { old, new, name: words.next()?.to_owned() })
}

/// Writes the pack of a push into a quarantine. Returns nothing if it has no objects.
async fn spool(
    forge: &Arc<Forge>,
    (name, team): (&RepoName, Option<&str>),
    reader: &mut Reader<impl Stream<Item = ApiResult<Bytes>> + Unpin>,
) -> ApiResult<(aspen_forge::RepoId, Option<Quarantine>)> {
    let open = forge.open(name).await?;
    let git = Git { team: team.map(Arc::from).or(open.git.team.clone()), ..open.git };
    let objects = Quarantine::new(forge, &git).await?;
    let path = objects.file(Push::PACK);
    let mut file = tokio::fs::File::create(&path).await.map_err(file_error)?;
    let mut bytes = 0;
    let mut checked = EMPTY_PACK;
    while let Some(piece) = reader.rest().await? {
        bytes += piece.len() as u64;
        if bytes > MAX_PUSH_BYTES {
            return Err(too_large("a push has at most 2 GiB; push older commits first"));
        }
        if bytes > checked {
            checked = bytes + DISK_CHECK_BYTES;
            // Git writes the pack once more.
            check_disk_space(&path, checked).map_err(file_error)?;
            objects.git.quarantine.iter().try_for_each(|scratch| scratch.count(bytes))?;
        }
        file.write_all(&piece).await.map_err(file_error)?;
    }
    file.flush().await.map_err(file_error)?;
    Ok((open.repo.content_id, (bytes > EMPTY_PACK).then_some(objects)))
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
    (repo, person, pages): (RepoName, Person, Option<String>),
    body: impl Stream<Item = ApiResult<Bytes>> + Unpin,
    permit: Permit,
) -> ApiResult<impl Stream<Item = ApiResult<Bytes>> + Send + 'static> {
    let actor = person.actor()?;
    let is_admin = person.may(Role::Admin, &repo);
    let team = person.team().map(str::to_owned);
    let mut reader = Reader::new(body);
    let arrived = timeout(GIT_PACK_TIME, async {
        let head = Head::read(&mut reader).await?;
        // Deletions come without a pack. So does the empty push by which git asks whether it may push.
        if head.commands.iter().all(|command| command.new.is_none()) {
            return Ok((head, forge.repo(&repo).await.map(|repo| (repo.content_id, None))));
        }
        let spooled = spool(&forge, (&repo, team.as_deref()), &mut reader).await;
        // Git reads the reason for a refusal only after it has sent everything.
        while spooled.is_err() && reader.rest().await.is_ok_and(|rest| rest.is_some()) {}
        ApiResult::Ok((head, spooled))
    });
    let late = |_| too_large("the push took more than an hour; push older commits first");
    let (head, spooled) = arrived.await.map_err(late)??;
    let names: Vec<_> = head.commands.iter().map(|command| command.name.clone()).collect();
    let capabilities = (head.has("report-status"), head.has("side-band-64k"));
    let is_atomic = head.has("atomic");
    let Head { commands, options, .. } = head;
    let decided = net_task::spawn(async move {
        let _permit = permit;
        let report = match spooled {
            Ok((id, objects)) => {
                let payer = team.as_deref().map(TeamName::new);
                let push = Push { forge, repo, id, actor, team, is_admin, pages, is_atomic };
                scope(payer, Box::pin(push.run(&commands, &options, objects))).await
            }
            Err(error) => Report::refusal(commands.len(), &error),
        };
        encode(&report, &names, capabilities)
    });
    Ok(keep_alive(decided, capabilities.1))
}

/// The report when it is ready. Until then, empty packets for a client with side bands.
fn keep_alive(report: JoinHandle<Bytes>, has_bands: bool) -> impl Stream<Item = ApiResult<Bytes>> {
    stream::unfold(Some(report), move |report| async move {
        let mut report = report?;
        loop {
            match timeout(KEEPALIVE, &mut report).await {
                Ok(done) => return Some((done.map_err(|_| unavailable("the node stops")), None)),
                Err(_) if has_bands => {
                    return Some((Ok(Bytes::from_static(b"0005\x01")), Some(report)));
                }
                Err(_) => {}
            }
        }
    })
}

/// Parses bytes as the start of a push, as a tree and as a tag. For fuzzing: no input may panic.
pub async fn decode_push(bytes: &[u8]) {
    let _ = crate::depth::folders(bytes).count();
    let _ = crate::tags::next_name(&mut &bytes[..]);
    // In pieces, so that packets are cut at all positions.
    let pieces = bytes.chunks(7).map(|piece| ApiResult::Ok(Bytes::copy_from_slice(piece)));
    let mut reader = Reader::new(stream::iter(pieces));
    let Ok(head) = Head::read(&mut reader).await else { return };
    let repo: RepoName = "team/repo".parse().expect("the name is valid");
    let _ = crate::options::Options::read(&repo, &head.commands, &head.options);
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    /// The head of a request that arrives in pieces of three bytes, and the bytes after it.
    async fn read(request: &[u8]) -> ApiResult<(Head, Vec<u8>)> {
        let pieces = request.chunks(3).map(|piece| Ok(Bytes::copy_from_slice(piece)));
        let mut reader = Reader::new(stream::iter(pieces));
        let mut rest = Vec::new();
        let head = Head::read(&mut reader).await?;
        while let Some(piece) = reader.rest().await? {
            rest.extend(piece);
        }
        Ok((head, rest))
    }

    fn request() -> Vec<u8> {
        let mut request = Vec::new();
        let one = Oid([1; 20]);
        packet::put(&mut request, &format!("shallow {one}"));
        packet::put(&mut request, &format!("{ZERO_OID} {one} refs/heads/a\0 atomic push-options"));
        packet::put(&mut request, &format!("{one} {ZERO_OID} refs/tags/b"));
        request.extend(FLUSH);
        packet::put(&mut request, "patch=A title");
        [&request, FLUSH, b"PACK"].concat()
    }

    #[tokio::test]
    async fn commands_options_and_the_pack_are_told_apart() {
        let (head, rest) = read(&request()).await.unwrap();
        let one = Some(Oid([1; 20]));
        let command = |old, new, name: &str| Command { old, new, name: name.to_owned() };
        assert_eq!(
            head.commands,
            [command(None, one, "refs/heads/a"), command(one, None, "refs/tags/b")]
        );
        assert!(head.has("atomic") && head.options == ["patch=A title"] && rest == b"PACK");
    }

    #[tokio::test]
    async fn a_cut_request_is_an_error_and_a_damaged_one_no_panic() {
        let request = request();
        for at in 0..request.len() - b"PACK".len() {
            assert!(read(&request[..at]).await.is_err(), "{at}");
            for byte in [0, b'0', b'1', b'f', b' ', 0xff] {
                let _ = read(&[&request[..at], &[byte], &request[at + 1..]].concat()).await;
            }
        }
    }
}
