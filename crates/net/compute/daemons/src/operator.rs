//! Writes an operator's commands to a daemon's history, so that they survive the failure of any node.

use std::time::Duration;

use crate::history::History;
use crate::journal::{name, open_history};
use crate::letter;
use crate::record::{DaemonCommand, Record, Spec};
use crate::world::{Fault, Journal, World};

const RETRY_DELAY: Duration = Duration::from_millis(50);
/// Attempts while a log has no leader.
const ATTEMPTS: usize = 100;

/// What the history of a daemon says.
pub(crate) async fn read_history<W: World>(world: &W, daemon: &str) -> Result<History, Fault> {
    let log = world.open(&name(daemon)).await?;
    Ok(open_history(&log, world.seed(daemon)).await?.0)
}

/// Creates a daemon whose history begins with further records. Returns false if another daemon has its name.
pub(crate) async fn create<W: World>(
    world: &W,
    daemon: &str,
    spec: &Spec,
    more: Vec<Record>,
) -> Result<bool, Fault> {
    let log = world.log(&name(daemon), &spec.team).await?;
    let mut last = None;
    let records = [Record::Wanted { spec: spec.clone() }];
    let records: Vec<Record> = records.into_iter().chain(more).collect();
    for _ in 0..ATTEMPTS {
        let (history, chain, next) = open_history(&log, world.seed(daemon)).await?;
        if let Some(known) = history.spec {
            // The answer to an earlier attempt may have been lost.
            return Ok(last.is_some() && known == *spec);
        }
        match log.append_at(next, chain.next(&records)).await {
            Ok(_) => return Ok(true),
            Err(fault @ (Fault::Moved(_) | Fault::Passing(_))) => last = Some(fault),
            Err(fault) => return Err(fault),
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
    Err(last.unwrap_or_else(|| Fault::Passing("the log takes no daemon".to_owned())))
}

/// Asks the host of a daemon, or the next one, for something.
pub(crate) async fn ask<W: World>(
    world: &W,
    daemon: &str,
    ask: DaemonCommand,
) -> Result<(), Fault> {
    send(world, daemon, &Record::Asked { ask }).await
}

/// Writes a letter into the history of a daemon.
pub(crate) async fn send<W: World>(world: &W, daemon: &str, record: &Record) -> Result<(), Fault> {
    let log = world.open(&name(daemon)).await?;
    log.append(letter::write(world.seed(daemon), record)).await
}

/// Appends to the chain of a daemon whose program does not run. `records` gets the history and its end.
/// Returns false if it gives no records.
pub(crate) async fn amend<W: World>(
    world: &W,
    daemon: &str,
    records: impl Fn(&History, u64) -> Option<Vec<Record>>,
) -> Result<bool, Fault> {
    let log = world.open(&name(daemon)).await?;
    loop {
        let (history, chain, next) = open_history(&log, world.seed(daemon)).await?;
        let Some(records) = records(&history, next) else { return Ok(false) };
        match log.append_at(next, chain.next(&records)).await {
            Ok(_) => return Ok(true),
            Err(Fault::Moved(_)) => {}
            Err(fault) => return Err(fault),
        }
    }
}

/// Says that this node is no longer the host of a daemon whose program does not run.
pub(crate) async fn abandon<W: World>(world: &W, daemon: &str) -> Result<(), Fault> {
    let release = |history: &History, _| {
        let incarnation = history.incarnation;
        (history.host == Some(world.own())).then(|| vec![Record::Released { incarnation }])
    };
    amend(world, daemon, release).await.map(drop)
}

/// Records how far a crashed replica has read. While its group is resized, all other replicas wait for that.
pub(crate) async fn hold_crashed<W: World>(world: &W, daemon: &str) -> Result<(), Fault> {
    let own = world.own();
    let hold = |history: &History, _| {
        let inputs =
            history.spec.as_ref().filter(|_| history.group.awaits_position())?.inputs.len();
        // The saved state is ahead of the last step if the events between belong to other replicas.
        let saved = history.saved.as_ref().map_or(&[][..], |saved| &saved.read);
        let furthest = |input| history.read.get(input).max(saved.get(input)).copied().unwrap_or(0);
        let read = (0..inputs).map(furthest).collect();
        if let Some(host) = history.host {
            return (host == own)
                .then(|| vec![Record::Held { incarnation: history.incarnation, read }]);
        }
        // A program that cannot restore its state never gets a host.
        let incarnation = history.incarnation + 1;
        Some(vec![
            Record::Claimed { host: own, incarnation },
            Record::Held { incarnation, read },
            Record::Released { incarnation },
        ])
    };
    amend(world, daemon, hold).await.map(drop)
}
