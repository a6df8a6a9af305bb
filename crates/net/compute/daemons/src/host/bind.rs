//! Binds the names of a daemon's inputs and output to log ids when a host starts. Detects a name that now
//! refers to another log, after a removal or a merge of name lists.
//!
//! Invariants:
//! - The host switches to another log only after an operator has restarted the daemon. The same holds for a
//!   state with missing events; see the module `gaps`.
//! - A group that has changed its number of replicas cannot switch, because its partitionings refer to
//!   positions in the old log.

use net_daemon::Control;
use tokio::time::Instant;

use super::gaps::Missing;
use super::process::GRACE_MS;
use super::{Host, HostFault};
use crate::group::group_of;
use crate::history::History;
use crate::record::{DaemonCommand, LogId, Record};
use crate::world::{Journal, World};

/// Says which logs these positions are about.
pub(crate) fn bound(inputs: &[String], read: Vec<u64>, stopped: String) -> Record {
    let inputs = inputs.iter().map(|id| LogId { id: id.clone() }).collect();
    Record::Bound { inputs, read, stopped }
}

/// Says which log takes the outputs, if one does.
pub(crate) fn writes(output: &str) -> Option<Record> {
    (!output.is_empty()).then(|| Record::Writes { output: LogId { id: output.to_owned() } })
}

/// The names that mean other logs than before.
#[derive(Default, PartialEq)]
struct Replaced {
    inputs: Vec<String>,
    output: Option<String>,
}

/// Why a daemon must stop until an operator starts it, if its logs are not what they were.
fn objection(
    name: &str,
    history: &History,
    replaced: &Replaced,
    missing: Option<&Missing>,
) -> Option<String> {
    let Replaced { inputs, output } = replaced;
    let has_positions = !inputs.is_empty() && history.group.has_positions();
    let is_replaced = *replaced != Replaced::default() && (has_positions || !history.is_restarted);
    let is_accepted = history.is_incomplete && history.is_restarted;
    if !is_replaced && missing.is_none_or(|missing| is_accepted || !missing.needs_person()) {
        return None;
    }
    let start = |what| format!("To continue {what}, run `aspen daemon start {name}`");
    let advice = match (has_positions, inputs.is_empty(), output.is_none()) {
        (true, ..) => format!(
            "Its replicas share the events by offsets in the old log. Remove the group with `aspen daemon rm {}`, \
             and run it again",
            group_of(name).0
        ),
        (false, false, true) => format!(
            "If it has the old events again, as after a restore, run `aspen daemon rewind {name} --to 0`, or they \
             count twice. {}",
            start("with its first event")
        ),
        (false, false, false) => start("with the logs that have these names now"),
        (false, true, false) => start("and write to the log that has this name now"),
        (false, true, true) => start("without them"),
    };
    let inputs = (!inputs.is_empty()).then(|| ("input", inputs.join(", ")));
    let logs = inputs.into_iter().chain(output.clone().map(|output| ("output", output)));
    let logs = logs.map(|(kind, log)| {
        format!("the {kind} log {log} was removed and created again, or lost its name in a merge")
    });
    let reasons: Vec<String> = missing.map(Missing::text).into_iter().chain(logs).collect();
    Some(format!("{}. {advice}", reasons.join("; ")))
}

impl<W: World> Host<W> {
    /// The id of the log that this host has opened for outputs; empty if there is none.
    pub(super) fn output_id(&self) -> String {
        self.output.as_ref().map(|log| log.id().to_owned()).unwrap_or_default()
    }

    fn replaced(&self) -> Replaced {
        let known = &self.history.output;
        let spec = self.history.spec.as_ref();
        let spec = spec.filter(|_| !known.is_empty() && *known != self.output_id());
        Replaced { inputs: self.inputs.replaced(), output: spec.map(|spec| spec.output.clone()) }
    }

    /// Says which logs the host uses, before it handles any event. Returns false if the daemon was stopped,
    /// since these logs are others than before, or lack events.
    pub(super) async fn bind(&mut self) -> Result<bool, HostFault> {
        if self.is_bound {
            return Ok(true);
        }
        let replaced = self.replaced();
        if replaced == Replaced::default() && self.missing.is_none() {
            let own = self.world.own();
            let ids = self.inputs.ids();
            let output = self.output_id();
            let bind = |history: &History| {
                let bound = bound(&ids, history.read.clone(), String::new());
                let records = [bound].into_iter().chain(writes(&output));
                // After a move the history says all this already, and an append would lengthen the pause.
                let is_known =
                    history.inputs == ids && history.output == output && !history.is_restarted;
                (history.host == Some(own) && !is_known).then(|| records.collect())
            };
            self.append_record(bind).await?;
        } else if replaced.output.is_none() && !self.emit().await? {
            return Ok(false);
        } else if objection(&self.name, &self.history, &replaced, self.missing.as_ref()).is_some() {
            self.halt(&replaced).await?;
            return Ok(false);
        } else if !self.accept(replaced).await? {
            return Ok(false);
        }
        self.is_bound = true;
        // A program that hangs again must not look healthy meanwhile. Its first health check clears the crash.
        let mut crash = None;
        self.count(|local| crash = local.last_crash.take());
        self.show(if crash.is_some() { "waiting" } else { "running" }, crash);
        self.looked_at = Instant::now();
        Ok(true)
    }

    /// Continues with the logs as they are now. Returns false if the daemon is to end here first.
    async fn accept(&mut self, Replaced { inputs, output }: Replaced) -> Result<bool, HostFault> {
        if !self.emit().await? {
            return Ok(false);
        }
        let missing = self.missing.take().map(|it| format!("continues although {}", it.text()));
        let inputs = (!inputs.is_empty())
            .then(|| format!("continues with the first event of {}", inputs.join(", ")));
        let output = output.map(|output| format!("continues with the new output log {output}"));
        self.append_lines(missing.into_iter().chain(inputs).chain(output).collect()).await?;
        self.inputs.begin_replaced();
        self.save_now(None).await.map(|()| true)
    }

    /// Stops the daemon until an operator knows that its logs are not what they were.
    async fn halt(&mut self, replaced: &Replaced) -> Result<(), HostFault> {
        self.control(Control::Shutdown { grace_ms: GRACE_MS }).await?;
        // A saved state names the new output log, and hides outputs that no log has yet.
        if self.missing.is_none() && replaced.output.is_none() {
            self.save_now(None).await?;
        }
        let own = self.world.own();
        let ids = self.inputs.ids();
        let name = self.name.clone();
        let missing = self.missing.clone();
        let halt = move |history: &History| {
            let reason = objection(&name, history, replaced, missing.as_ref());
            let reason = reason.filter(|_| history.host == Some(own))?;
            let mut records = vec![
                Record::Noted { text: format!("stopped: {reason}") },
                bound(&ids, history.read.clone(), reason),
            ];
            records.extend(missing.as_ref().map(|_| Record::Incomplete {}));
            records.push(Record::Asked { ask: DaemonCommand::Stop {} });
            records.push(Record::Released { incarnation: history.incarnation });
            Some(records)
        };
        self.append_record(halt).await.map(drop)
    }
}
