//! The state of the dashboard, independent of the terminal and the mesh.
//!
//! Invariants: the selection follows its row when the list changes. The page of a node, daemon or log stays
//! open after the thing is gone.

use std::collections::{BTreeMap, VecDeque};

use net_daemons::DaemonInfo;
use net_health::Status;
use net_host::activity::Overview;
use net_redex::Report;

use crate::dialog::Dialog;
use crate::failures::{Failure, failures};
use crate::limits::{MAX_DAEMON_LINES, MAX_LINE_CHARS};
use crate::list::{List, Query, Sort};
use crate::mesh::Mesh;
use crate::rates::Rates;
use crate::text::clean;
use crate::{View, rows};

/// Lines that are always there: the state of the mesh, the names of the lists, titles, and what keys do.
pub(crate) const FRAME_LINES: usize = 4;

/// Tells a thing from all others.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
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
    /// A row of another list, by its key.
    Entry(String),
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
    pub(crate) sort: Option<Sort>,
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
    /// Whether the nodes are the members of a cluster.
    is_cluster: bool,
    pub(crate) mesh: Mesh,
    pub(crate) rates: Rates,
    pub(crate) failures: Vec<Failure>,
    pub(crate) status: Status,
    /// Now, and when the newest answer came, in Unix milliseconds.
    pub(crate) now_ms: u64,
    pub(crate) heard_ms: Option<u64>,
    /// Why there is no newer answer.
    pub(crate) fault: Option<String>,
    pub(crate) tabs: Vec<(View, Listing)>,
    /// The index of the open tab.
    pub(crate) tab: usize,
    /// Its rows as the source has supplied them, and why there are no newer rows.
    pub(crate) supplied: Option<List>,
    pub(crate) supply_fault: Option<String>,
    /// Its rows, filtered and sorted.
    pub(crate) shown: List,
    /// How many there are without the filter.
    pub(crate) all_rows: usize,
    pub(crate) page: Option<Page>,
    pub(crate) dialog: Option<Dialog>,
    pub(crate) is_typing: bool,
    pub(crate) has_help: bool,
    /// Columns of the screen, and its lines for a list or a page.
    pub(crate) width: usize,
    pub(crate) height: usize,
    names: BTreeMap<u64, String>,
}

impl Model {
    /// An empty screen with the `extra` tabs of a cluster. A mesh has none.
    pub fn new(extra: &[View]) -> Self {
        Self {
            is_cluster: !extra.is_empty(),
            mesh: Mesh::default(),
            failures: Vec::new(),
            status: Status::Unknown,
            now_ms: 0,
            heard_ms: None,
            fault: None,
            rates: Rates::default(),
            tabs: View::STANDARD
                .iter()
                .chain(extra)
                .map(|view| (*view, Listing::default()))
                .collect(),
            tab: 0,
            supplied: None,
            supply_fault: None,
            shown: List::default(),
            dialog: None,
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
                let verdict = std::mem::take(&mut overview.verdict);
                let asked = overview.asked;
                self.mesh = Mesh::new(overview, &verdict, &mut self.names);
                self.rates = self.rates.after(&self.mesh);
                self.failures = failures(&self.mesh, &verdict, asked, self.is_cluster);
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
                if page.said.len() == MAX_DAEMON_LINES {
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
        if self.view() == View::Actions {
            self.refresh();
        }
    }

    /// The thing whose page is open.
    pub fn open(&self) -> Option<&Id> {
        self.page.as_ref().map(|page| &page.of)
    }

    /// Whether daemons and logs may be missing: only their leaders report them.
    pub(crate) fn is_partial(&self) -> bool {
        !matches!(self.status, Status::Healthy | Status::Degraded)
            || self.mesh.nodes.iter().any(|node| node.current().is_none())
    }

    /// The thing that keys act on.
    pub(crate) fn subject(&self) -> Option<&Id> {
        self.open().or_else(|| Some(&self.shown.rows.get(self.list().at)?.id))
    }

    /// The list that the source is to supply.
    pub fn query(&self) -> Option<Query> {
        let view = self.view();
        let width = self.width.saturating_sub(2);
        view.is_supplied().then(|| Query { view, filter: self.list().filter.clone(), width })
    }

    /// Takes the answer to the query. After a failure, the former rows stay and are marked as old.
    pub fn fill(&mut self, answer: Result<List, String>) {
        match answer {
            Ok(list) => (self.supplied, self.supply_fault) = (Some(list), None),
            Err(fault) => self.supply_fault = Some(clean(&fault)),
        }
        self.refresh();
    }

    pub(crate) fn view(&self) -> View {
        self.tabs[self.tab].0
    }

    pub(crate) fn list(&self) -> &Listing {
        &self.tabs[self.tab].1
    }

    pub(crate) fn list_mut(&mut self) -> &mut Listing {
        &mut self.tabs[self.tab].1
    }

    /// Finds the rows of the present list, and its selection among them.
    pub(crate) fn refresh(&mut self) {
        self.shown = rows::list(self);
        self.all_rows = self.shown.rows.iter().filter(|row| !row.is_hidden).count();
        let filter = self.list().filter.to_lowercase();
        self.shown.rows.retain(|row| row.matches(&filter));
        if let Some(sort) = self.list().sort {
            self.shown.sort(sort);
        }
        if let Some(fault) = &self.supply_fault {
            self.shown.note = Some(format!("OLD: {fault}"));
        }
        let list = self.list();
        let found = match &list.selected {
            None => Some(0),
            Some(id) => self.shown.rows.iter().position(|row| row.id == *id),
        };
        // The next row replaces a row that is gone.
        self.select(found.unwrap_or(list.at));
    }

    /// Selects a row, the last one if there are fewer, and scrolls to it.
    pub(crate) fn select(&mut self, at: usize) {
        let at = at.min(self.shown.rows.len().saturating_sub(1));
        // At the top of a history or a ranking, new rows push the old rows down.
        let is_live =
            self.view() == View::Actions || self.view().is_supplied() || self.list().sort.is_some();
        let is_fixed = at > 0 || !is_live;
        let height = self.height - usize::from(self.shown.note.is_some());
        let selected = self.shown.rows.get(at).filter(|_| is_fixed).map(|row| row.id.clone());
        let shown = (height / self.view().row_lines()).max(1);
        let last = self.shown.rows.len().saturating_sub(shown);
        let list = self.list_mut();
        (list.selected, list.at) = (selected, at);
        list.top = list.top.clamp((at + 1).saturating_sub(shown), at).min(last);
    }

    /// Takes the size of the screen.
    pub fn resize(&mut self, columns: usize, lines: usize) {
        (self.width, self.height) = (columns, lines.saturating_sub(FRAME_LINES).max(1));
        self.select(self.list().at);
    }

    /// Opens a tab, if the deck has it.
    pub fn show(&mut self, view: View) {
        let Some(tab) = self.tabs.iter().position(|(other, _)| *other == view) else { return };
        if tab != self.tab {
            (self.supplied, self.supply_fault) = (None, None);
        }
        (self.tab, self.page, self.is_typing) = (tab, None, false);
        self.refresh();
    }

    /// Opens the page of the selected row.
    pub(crate) fn enter(&mut self) {
        let Some(row) = self.shown.rows.get(self.list().at) else { return };
        let of =
            if let Id::Failure(about, _) = &row.id { Id::clone(about) } else { row.id.clone() };
        let name = match &of {
            Id::Node(node) => self.mesh.name(*node),
            Id::Daemon(name) => name.clone(),
            Id::Log(id) => self.mesh.log(id).map_or(String::new(), |log| log.row.name.clone()),
            Id::Action(node, _) => self.mesh.name(*node),
            Id::Entry(_) if row.cells.len() > 1 => String::new(),
            Id::Failure(..) | Id::Entry(_) => return,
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
