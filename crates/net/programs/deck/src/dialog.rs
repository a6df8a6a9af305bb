//! The dialog for an operation that changes the mesh: choose, preview, confirm, and see the result.
//!
//! Invariant: an operation keeps the subject that was selected when its key was pressed, however the list
//! changes.

use net_daemons::group_of;
use ratatui::crossterm::event::KeyCode;

use crate::text::{clean, wrap};
use crate::{Id, Model, Tone};

/// A change of the mesh. Nodes are node ids.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Stop a daemon with its replicas.
    Stop(String),
    /// Start it again.
    Start(String),
    /// Give it so many replicas.
    Scale(String, u8),
    /// Move one replica to a node.
    Move(String, u64),
    /// Move all daemons off a node, and cordon it.
    Drain(u64),
    /// End a drain or a cordon.
    Uncordon(u64),
}

/// What the deck wants of its source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Tell the effects, and change nothing.
    Preview(Operation),
    /// The person has agreed.
    Perform(Operation),
}

#[derive(Clone, Debug)]
enum Step {
    /// The daemon, and the number typed so far.
    Replicas(String, u8),
    /// The daemon, and the node of each line.
    Target(String, Vec<u64>),
    Waiting(Request),
    Question(Operation),
    Done,
    Failed,
}

/// The dialog that covers the list.
#[derive(Clone, Debug)]
pub(crate) struct Dialog {
    step: Step,
    lines: Vec<String>,
    /// The chosen node, or the first line on the screen.
    at: usize,
}

impl Dialog {
    fn new(step: Step, lines: Vec<String>) -> Self {
        Self { step, lines, at: 0 }
    }

    fn preview(operation: Operation) -> Self {
        Self::new(Step::Waiting(Request::Preview(operation)), Vec::new())
    }

    /// The dialog of a key, if it acts on the open page or the selected row.
    pub(crate) fn open(model: &Model, key: char) -> Option<Self> {
        let mesh = &model.mesh;
        let group = |name: &str| {
            if mesh.daemon(name).is_some_and(|it| it.is_replica) {
                group_of(name).0.to_owned()
            } else {
                name.to_owned()
            }
        };
        Some(match (model.subject()?, key) {
            (Id::Node(node), 'd') => Self::preview(Operation::Drain(*node)),
            (Id::Node(node), 'u') => Self::preview(Operation::Uncordon(*node)),
            (Id::Daemon(name), 's') => Self::preview(match mesh.daemon(name)?.phase.as_str() {
                "stopped" => Operation::Start(group(name)),
                _ => Operation::Stop(group(name)),
            }),
            (Id::Daemon(name), 'r') => Self::new(Step::Replicas(group(name), 0), Vec::new()),
            (Id::Daemon(name), 'm') => {
                let host = mesh.daemon(name)?.host;
                let others =
                    mesh.nodes.iter().filter(|it| Some(it.id) != host && it.current().is_some());
                let (nodes, lines): (Vec<_>, _) = others
                    .map(|node| {
                        let name = mesh.name(node.id);
                        let (state, _) = crate::rows::state(node.state);
                        (node.id, format!("{name}  {state}, daemons: {}", node.daemons))
                    })
                    .unzip();
                if nodes.is_empty() {
                    Self::new(Step::Failed, vec!["no other node answers".to_owned()])
                } else {
                    Self::new(Step::Target(name.clone(), nodes), lines)
                }
            }
            _ => return None,
        })
    }

    /// The dialog after a key; `None` if the key closes it.
    pub(crate) fn press(mut self, key: KeyCode, width: usize) -> Option<Self> {
        let last = self.wrapped(width).len().saturating_sub(1);
        match (&mut self.step, key) {
            // Closing it would look like taking the operation back.
            (Step::Waiting(Request::Perform(_)), _) => {}
            (_, KeyCode::Esc | KeyCode::Char('n' | 'q'))
            | (Step::Done | Step::Failed, KeyCode::Enter) => return None,
            (_, KeyCode::Up | KeyCode::Char('k')) => self.at = self.at.saturating_sub(1),
            (_, KeyCode::Down | KeyCode::Char('j')) => self.at = last.min(self.at + 1),
            (Step::Replicas(_, count), KeyCode::Char(digit)) => {
                *count = format!("{count}{digit}").parse().unwrap_or(*count);
            }
            (Step::Replicas(_, count), KeyCode::Backspace) => *count /= 10,
            (Step::Replicas(name, count @ 1..), KeyCode::Enter) => {
                return Some(Self::preview(Operation::Scale(name.clone(), *count)));
            }
            (Step::Target(name, nodes), KeyCode::Enter) => {
                return Some(Self::preview(Operation::Move(name.clone(), *nodes.get(self.at)?)));
            }
            (Step::Question(operation), KeyCode::Char('y')) => {
                self.step = Step::Waiting(Request::Perform(operation.clone()));
            }
            _ => {}
        }
        Some(self)
    }

    fn wrapped(&self, width: usize) -> Vec<String> {
        let line = |(at, line): (usize, &String)| match self.step {
            Step::Target(..) => {
                vec![format!("{} {}", if at == self.at { '>' } else { ' ' }, clean(line))]
            }
            _ => {
                let indent = if line.starts_with(' ') { "  " } else { "" };
                wrap(&clean(line), width.saturating_sub(indent.len()))
                    .iter()
                    .map(|part| format!("{indent}{part}"))
                    .collect()
            }
        };
        self.lines.iter().enumerate().flat_map(line).collect()
    }

    /// The lines that are on the screen.
    pub(crate) fn lines(&self, width: usize, height: usize) -> Vec<String> {
        let is_choice = matches!(self.step, Step::Target(..));
        let top = if is_choice { self.at.saturating_sub(height / 2) } else { self.at };
        let mut lines = self.wrapped(width);
        lines.drain(..top.min(lines.len().saturating_sub(height)));
        if lines.len() > height && height > 1 {
            lines.splice(height - 1.., ["↓ more".to_owned()]);
        }
        lines
    }

    /// The title with its tone, and the keys.
    pub(crate) fn frame(&self) -> (String, Tone, &'static str) {
        let (title, tone, keys) = match &self.step {
            Step::Replicas(name, count) => {
                let count = if *count == 0 { String::new() } else { count.to_string() };
                (
                    &*format!("Replicas of {name}, 1 to 255: {count}▏"),
                    Tone::Plain,
                    "Enter preview  Esc cancel",
                )
            }
            Step::Target(name, _) => {
                (&*format!("Move {name} to"), Tone::Plain, "↑↓ choose  Enter preview  Esc cancel")
            }
            Step::Waiting(Request::Preview(_)) => {
                ("Asking what this would do …", Tone::Plain, "Esc cancel")
            }
            Step::Question(_) => ("Continue?", Tone::Busy, "y yes  n no"),
            Step::Waiting(Request::Perform(_)) => {
                ("Working …", Tone::Busy, "Ctrl-C quits, and does not undo it")
            }
            Step::Done => ("Done", Tone::Good, "Enter close"),
            Step::Failed => ("Failed", Tone::Bad, "Enter close"),
        };
        (clean(title), tone, keys)
    }
}

impl Model {
    /// The request that the dialog waits for.
    pub fn request(&self) -> Option<Request> {
        match &self.dialog.as_ref()?.step {
            Step::Waiting(request) => Some(request.clone()),
            _ => None,
        }
    }

    /// Takes the answer to it.
    pub fn answer(&mut self, answer: Result<Vec<String>, String>) {
        let Some(request) = self.request() else { return };
        self.dialog = Some(match (request, answer) {
            (Request::Preview(operation), Ok(lines)) => {
                Dialog::new(Step::Question(operation), lines)
            }
            (Request::Perform(_), Ok(lines)) => Dialog::new(Step::Done, lines),
            (_, Err(fault)) => {
                Dialog::new(Step::Failed, fault.lines().map(str::to_owned).collect())
            }
        });
    }
}
