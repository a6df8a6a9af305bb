//! Handles input events that cannot be read: trimmed, removed with their log, or lost in a recovery.
//!
//! A host saves its state at each gap before it continues. So a replaying node meets a gap only where already
//! handled events have disappeared. Its state then lacks these events, and it writes nothing until a newer
//! state is saved or an operator accepts the loss. A recovery counts as accepted, because an operator has
//! confirmed it.

use super::{Host, HostFault};
use crate::inputs::{Cause, Gap};
use crate::record::Group;
use crate::world::World;

/// Events that the daemon has handled, and that the state on this node lacks.
#[derive(Clone, Debug)]
pub(super) struct Missing(Gap);

impl Missing {
    /// What happened, for people.
    pub(super) fn text(&self) -> String {
        format!("{}. The daemon had handled them, and its saved state lacks them", self.0)
    }

    /// Whether a person must accept the loss before the daemon continues.
    pub(super) fn needs_person(&self) -> bool {
        self.0.cause != Cause::Recovered
    }
}

impl<W: World> Host<W> {
    fn own_gaps(&self, mut gaps: Vec<Gap>) -> Vec<Gap> {
        let has_key = self.history.spec.as_ref().is_some_and(|spec| !spec.key.is_empty());
        let gets_any = if has_key { Group::may_get_any } else { Group::gets_any };
        gaps.retain(|gap| gets_any(&self.history.group, gap.input, &gap.events));
        gaps
    }

    /// Notes gaps in a step that this node repeats.
    pub(super) fn note_missing(&mut self, gaps: Vec<Gap>) {
        for gap in self.own_gaps(gaps) {
            match &mut self.missing {
                Some(Missing(known)) if (known.input, known.cause) == (gap.input, gap.cause) => {
                    known.events.end = gap.events.end;
                }
                Some(known) if known.needs_person() => {}
                Some(_) | None => self.missing = Some(Missing(gap)),
            }
        }
    }

    /// Fails if the state here lacks events, and a newer saved state may have them.
    pub(super) fn check_missing(&self) -> Result<(), HostFault> {
        let Some(missing) = &self.missing else { return Ok(()) };
        if self.history.saved.as_ref().map(|saved| saved.since) != self.loaded {
            return Err(HostFault::Astray);
        }
        self.show("waiting", Some(missing.text()));
        Ok(())
    }

    /// Passes the gaps before the next events, as the host. Returns whether it has saved the state for that.
    pub(super) async fn pass_gaps(&mut self) -> Result<bool, HostFault> {
        let gaps = self.inputs.pass_gaps();
        let gaps = self.own_gaps(gaps);
        if gaps.is_empty() {
            return Ok(false);
        }
        // A new daemon begins with the oldest event that is kept.
        let is_news = |gap: &&Gap| gap.events.start > 0;
        let line = |gap: &Gap| format!("{gap}. The daemon continues with the next event");
        self.append_lines(gaps.iter().filter(is_news).map(line).collect()).await?;
        self.save_now(None).await?;
        Ok(true)
    }

    /// Tells the operator once that the history was recovered.
    pub(super) async fn report_recovery(&mut self) -> Result<(), HostFault> {
        let text = "the daemon's history was recovered. If it has lost records, the daemon handles their events \
                    again, and writes their outputs twice";
        let lines = std::mem::take(&mut self.is_recovered).then(|| text.to_owned());
        self.append_lines(lines.into_iter().collect()).await
    }
}
