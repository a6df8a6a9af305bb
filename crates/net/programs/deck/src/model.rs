//! What the screen shows, without a terminal and without a mesh.
//!
//! Invariants: the selection follows its row when the list changes. The page of a node, daemon or log stays
//! open after the thing is gone.

use std::collections::{BTreeMap, VecDeque};

use net_daemons::DaemonInfo;
use net_health::Status;
use net_host::activity::Overview;
use net_redex::Report;

use crate::failures::{Failure, failures};
use crate::limits::{MAX_LINE_CHARS, MAX_SAID_LINES};
use crate::mesh::Mesh;
use crate::rows::{Row, rows};
use crate::text::clean;

/// Lines that are always there: the state of the mesh, the names of the lists, titles, and what keys do.
pub(crate) const FRAME_LINES: usize = 4;

/// A list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum View {
    /// Machines.
    Nodes,
    /// Programs that live on the mesh.
    Daemons,
    /// Logs with their replicas.
    Logs,
    /// What is wrong now.
    Failures,
    /// What nodes did by themselves.
    Actions,
}

impl View {
    /// All of them, in the order of their keys.
    pub const ALL: [Self; 5] =
        [Self::Nodes, Self::Daemons, Self::Logs, Self::Failures, Self::Actions];

    /// Its name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Nodes => "Nodes",
            Self::Daemons => "Daemons",
            Self::Logs => "Logs",
            Self::Failures => "Failures",
            Self::Actions => "Actions",
        }
    }

    /// Lines that a row takes.
    pub(crate) fn row_lines(self) -> usize {
        if self == Self::Failures { 2 } else { 1 }
    }
}

/// Tells a thing from all others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Id {
    /// A node, by its id.
    Node(u64),
    /// A daemon, by its name.
    Daemon(String),
    /// A log, by its id.
    Log(String),
    /// An action of a node, by its number there.
    Action(u64, u64),
    /// One of the failures of a thing.
    Failure(Box<Id>, usize),
}

/// What only the page of a thing needs.
#[derive(Clone, Debug)]
pub enum Detail {
    /// How a daemon is.
    Daemon(DaemonInfo),
    /// How a log and its replicas are.
    Log(Report),
    /// What a daemon said, and when in Unix milliseconds.
    Said(u64, String),
    /// Why there is no newer answer.
    Fault(String),
}

/// A list as it is used.
#[derive(Clone, Debug, Default)]
pub(crate) struct Listing {
    pub(crate) filter: String,
    /// The selected row. Without one, the first row is selected.
    selected: Option<Id>,
    /// Where it was.
    pub(crate) at: usize,
    /// The first row on the screen.
    pub(crate) top: usize,
}

/// The page of a thing.
#[derive(Clone, Debug)]
pub(crate) struct Page {
    pub(crate) of: Id,
    /// The name, which stays when the thing is gone.
    pub(crate) name: String,
    pub(crate) daemon: Option<DaemonInfo>,
    pub(crate) log: Option<Report>,
    pub(crate) said: VecDeque<(u64, String)>,
    pub(crate) fault: Option<String>,
    /// The first line on the screen; without it, the page follows its end.
    pub(crate) top: Option<usize>,
}

/// The state of the screen.
#[derive(Clone, Debug)]
pub struct Model {
    pub(crate) program: &'static str,
    pub(crate) mesh: Mesh,
    pub(crate) failures: Vec<Failure>,
    pub(crate) status: Status,
    /// Now, and when the newest answer came, in Unix milliseconds.
    pub(crate) now_ms: u64,
    pub(crate) heard_ms: Option<u64>,
    /// Why there is no newer answer.
    pub(crate) fault: Option<String>,
    pub(crate) view: View,
    pub(crate) lists: [Listing; 5],
    /// The rows of the present list.
    pub(crate) rows: Vec<Row>,
    /// How many there are without the filter.
    pub(crate) all_rows: usize,
    pub(crate) page: Option<Page>,
    pub(crate) is_typing: bool,
    pub(crate) has_help: bool,
    /// Columns of the screen, and its lines for a list or a page.
    pub(crate) width: usize,
    pub(crate) height: usize,
    names: BTreeMap<u64, String>,
}

impl Model {
    /// An empty screen of a program, whose name is in the commands that it shows.
    pub fn new(program: &'static str) -> Self {
        Self {
            program,
            mesh: Mesh::default(),
            failures: Vec::new(),
            status: Status::Unknown,
            now_ms: 0,
            heard_ms: None,
            fault: None,
            view: View::Nodes,
            lists: Default::default(),
            rows: Vec::new(),
            all_rows: 0,
            page: None,
            is_typing: false,
            has_help: false,
            width: 1,
            height: 1,
            names: BTreeMap::new(),
        }
    }

    /// Takes a new answer about the mesh, or the reason for which there is none.
    pub fn update(&mut self, now_ms: u64, answer: Result<Overview, String>) {
        self.now_ms = now_ms;
        match answer {
            Ok(mut overview) => {
                let (verdict, asked) = (std::mem::take(&mut overview.verdict), overview.asked);
                self.mesh = Mesh::new(overview, &mut self.names);
                self.mesh.adopt_names(&verdict);
                self.failures = failures(&self.mesh, &verdict, asked, self.program);
                self.status = verdict.status;
                (self.heard_ms, self.fault) = (Some(now_ms), None);
            }
            Err(fault) => self.fault = Some(clean(&fault)),
        }
        self.refresh();
    }

    /// Takes something about the thing whose page is open.
    pub fn learn(&mut self, detail: Detail) {
        let Some(page) = &mut self.page else { return };
        match detail {
            Detail::Daemon(daemon) => (page.daemon, page.fault) = (Some(daemon), None),
            Detail::Log(log) => (page.log, page.fault) = (Some(log), None),
            Detail::Fault(fault) => page.fault = Some(clean(&fault)),
            Detail::Said(at_ms, text) => {
                if page.said.len() == MAX_SAID_LINES {
                    page.said.pop_front();
                }
                let text: String = text.chars().take(MAX_LINE_CHARS).collect();
                page.said.push_back((at_ms, clean(&text)));
            }
        }
    }

    /// Notes the time, which ages depend on.
    pub fn tick(&mut self, now_ms: u64) {
        self.now_ms = now_ms;
        if self.view == View::Actions {
            self.refresh();
        }
    }

    /// The thing whose page is open.
    pub fn open(&self) -> Option<&Id> {
        self.page.as_ref().map(|page| &page.of)
    }

    pub(crate) fn list(&self) -> &Listing {
        &self.lists[self.view as usize]
    }

    pub(crate) fn list_mut(&mut self) -> &mut Listing {
        &mut self.lists[self.view as usize]
    }

    /// Finds the rows of the present list, and its selection among them.
    pub(crate) fn refresh(&mut self) {
        let mut rows = rows(self, self.view);
        self.all_rows = rows.iter().filter(|row| !row.is_hidden).count();
        let filter = self.list().filter.to_lowercase();
        rows.retain(|row| row.matches(&filter));
        self.rows = rows;
        let list = &self.lists[self.view as usize];
        let found = match &list.selected {
            None => Some(0),
            Some(id) => self.rows.iter().position(|row| row.id == *id),
        };
        // The next one takes the place of a row that is gone.
        self.select(found.unwrap_or(list.at));
    }

    /// Selects a row, the last one if there are fewer, and scrolls to it.
    pub(crate) fn select(&mut self, at: usize) {
        let at = at.min(self.rows.len().saturating_sub(1));
        // At the top of the actions, new ones push the old ones down.
        let is_fixed = at > 0 || self.view != View::Actions;
        let selected = self.rows.get(at).filter(|_| is_fixed).map(|row| row.id.clone());
        let shown = (self.height / self.view.row_lines()).max(1);
        let last = self.rows.len().saturating_sub(shown);
        let list = self.list_mut();
        (list.selected, list.at) = (selected, at);
        list.top = list.top.clamp((at + 1).saturating_sub(shown), at).min(last);
    }

    /// Takes the size of the screen.
    pub fn resize(&mut self, columns: usize, lines: usize) {
        (self.width, self.height) = (columns, lines.saturating_sub(FRAME_LINES).max(1));
        self.select(self.list().at);
    }

    /// Shows another list.
    pub(crate) fn show(&mut self, view: View) {
        (self.view, self.page, self.is_typing) = (view, None, false);
        self.refresh();
    }

    /// Opens the page of the selected row.
    pub(crate) fn enter(&mut self) {
        let Some(row) = self.rows.get(self.list().at) else { return };
        let of = row.about.clone().unwrap_or_else(|| row.id.clone());
        let name = match &of {
            Id::Node(node) => self.mesh.name(*node),
            Id::Daemon(name) => name.clone(),
            Id::Log(id) => self.mesh.log(id).map_or(String::new(), |log| log.row.name.clone()),
            Id::Action(node, _) => self.mesh.name(*node),
            Id::Failure(..) => return,
        };
        // What a daemon said last is what people look for.
        let top = if matches!(of, Id::Daemon(_)) { None } else { Some(0) };
        self.page = Some(Page {
            name: clean(&name),
            of,
            daemon: None,
            log: None,
            said: VecDeque::new(),
            fault: None,
            top,
        });
    }
}
