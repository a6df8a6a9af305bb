//! Support for backups: finds the blobs that a daemon's history needs, and consistent end positions for its
//! logs.
//!
//! A backup reads the logs one after another, while daemons run. A restored daemon resumes exactly if two
//! conditions hold. Its input logs contain every event that its history has consumed. Its history contains
//! every record whose outputs are in the output log. [`cut`] finds the smallest such end positions, a
//! consistent cut (Chandy and Lamport, 1985).

use std::collections::BTreeMap;

use bytes::Bytes;
use net_chain::ChainEvent;
use net_wire::schema::Wire;
use serde::{Deserialize, Serialize};

use crate::letter;
use crate::record::{DaemonCommand, Record, State};

/// The daemon whose history a log is.
pub fn daemon_of(log: &str) -> Option<&str> {
    log.strip_prefix("daemon/")
}

/// The blobs and logs that the events of a history have named so far.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Links {
    /// The program of the saved state.
    program: String,
    /// The program that the daemon is to continue with.
    next_program: String,
    /// The hash of the saved state; empty if the history has the state itself.
    state: String,
    /// Ids of logs.
    inputs: Vec<String>,
    output: String,
}

/// A record of a history that has outputs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    /// The id of the output log, and the position of the outputs in it.
    output: (String, u64),
    /// The ids of the history and of the inputs, each with the end that the record needs.
    needs: Vec<(String, u64)>,
}

impl Links {
    /// Takes note of the next event of the history with the id `history`.
    pub fn note(&mut self, (history, seq): (&str, u64), event: &Bytes) -> Option<Step> {
        let chained = || Some(ChainEvent::decode(event).ok()?.payload);
        match Record::from_bytes(letter::content(event).or_else(chained)?).ok()? {
            Record::Wanted { spec } => self.next_program = spec.program,
            Record::Asked { ask: DaemonCommand::Program { program } } => {
                self.next_program = program;
            }
            Record::Kept { saved } => {
                if self.next_program.is_empty() {
                    self.next_program = saved.spec.program;
                }
                self.program = saved.program;
                self.state = match saved.state {
                    State::Blob { hash, .. } => hash,
                    State::Inline { .. } | State::Initial {} => String::new(),
                };
            }
            Record::Bound { inputs, .. } => {
                self.inputs = inputs.into_iter().map(|log| log.id).collect();
            }
            Record::Writes { output } => self.output = output.id,
            Record::Ran { read, output_at, outputs, .. } if !outputs.is_empty() => {
                let needs =
                    self.inputs.iter().cloned().zip(read).chain([(history.to_owned(), seq + 1)]);
                return Some(Step {
                    output: (self.output.clone(), output_at),
                    needs: needs.collect(),
                });
            }
            Record::Ran { .. }
            | Record::Asked { .. }
            | Record::AskedIf { .. }
            | Record::Claimed { .. }
            | Record::Ready { .. }
            | Record::Released { .. }
            | Record::Handed { .. }
            | Record::Noted { .. }
            | Record::Grouped { .. }
            | Record::Held { .. }
            | Record::Incomplete {} => {}
        }
        None
    }

    /// The blobs that the daemon needs, each with the name that keeps it.
    pub fn blobs(&self, daemon: &str) -> Vec<(net_blobs::BlobHash, String)> {
        // Replicas share the program of their group.
        let group = daemon.rsplit_once('/').filter(|(_, index)| index.parse::<u32>().is_ok());
        let program = format!("program of {}", group.map_or(daemon, |(group, _)| group));
        let all = [
            (&self.program, program.clone()),
            (&self.next_program, program),
            (&self.state, format!("state of {daemon}")),
        ];
        all.into_iter().filter_map(|(hash, name)| Some((hash.parse().ok()?, name))).collect()
    }
}

/// Raises the ends of logs, by their ids, until the daemons can continue from them. Read the ends of the
/// histories first, then those of the other logs, and then the `steps` that the histories have got meanwhile.
pub fn cut(ends: &mut BTreeMap<String, u64>, mut steps: Vec<Step>) {
    loop {
        let is_out =
            |step: &mut Step| ends.get(&step.output.0).is_some_and(|end| step.output.1 < *end);
        let out: Vec<Step> = steps.extract_if(.., is_out).collect();
        if out.is_empty() {
            return;
        }
        for (log, needed) in out.into_iter().flat_map(|step| step.needs) {
            ends.entry(log).and_modify(|end| *end = needed.max(*end));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_has_the_new_program_of_a_stopped_daemon() {
        let mut links = Links::default();
        let program = "ab".repeat(32);
        let ask = DaemonCommand::Program { program: program.clone() };
        links.note(("history", 0), &letter::write([1; 32], &Record::Asked { ask }));
        assert_eq!(links.blobs("one"), [(program.parse().unwrap(), "program of one".to_owned())]);
    }

    #[test]
    fn a_cut_has_the_cause_of_each_output_through_a_chain_of_daemons() {
        let step = |output: (&str, u64), needs: [(&str, u64); 2]| Step {
            output: (output.0.to_owned(), output.1),
            needs: needs.map(|(log, end)| (log.to_owned(), end)).into(),
        };
        // in -> a -> middle -> b -> out. The end of `out` was read last.
        let mut ends = ["in", "a", "middle", "b", "out"].map(|log| (log.to_owned(), 5)).into();
        let steps = vec![
            step(("middle", 5), [("in", 8), ("a", 6)]),
            step(("middle", 6), [("in", 9), ("a", 7)]),
            step(("out", 4), [("middle", 6), ("b", 6)]),
            step(("out", 5), [("middle", 7), ("b", 7)]),
        ];
        cut(&mut ends, steps);
        assert_eq!(["in", "a", "middle", "b", "out"].map(|log| ends[log]), [8, 6, 6, 6, 5]);
    }
}
