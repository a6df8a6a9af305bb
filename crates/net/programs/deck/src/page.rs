//! The detail page of a node, daemon or log: fixed facts at the top, and scrolling lines below.

use net_console::{Number, age, size};
use net_daemons::DaemonInfo;
use net_host::activity::DaemonRow;
use net_redex::Report;

use crate::list::Tone;
use crate::model::{Id, Model, Page};
use crate::rows::{round_trip, state};
use crate::text::{clean, fill, time_of_day, width, wrap};

/// A line of a page.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Line {
    pub(crate) text: String,
    pub(crate) tone: Tone,
    pub(crate) is_title: bool,
}

/// The lines of a page, for a width.
struct Sheet {
    columns: usize,
    lines: Vec<Line>,
}

impl Sheet {
    fn new(columns: usize) -> Self {
        Self { columns, lines: Vec::new() }
    }

    /// A text that is broken into lines, each of them after its name or after as much space.
    fn fact(&mut self, name: &str, text: &str, tone: Tone) {
        const NAME: usize = 12;
        let first = self.lines.len();
        let left = if name.is_empty() { 0 } else { NAME };
        for text in wrap(&clean(text), self.columns.saturating_sub(left)) {
            let name = if self.lines.len() == first { name } else { "" };
            let text = fill(name, left, false) + &text;
            self.lines.push(Line { text, tone, is_title: false });
        }
    }

    fn title(&mut self, text: &str) {
        self.lines.push(Line { text: String::new(), tone: Tone::Plain, is_title: false });
        self.lines.push(Line { text: text.to_owned(), tone: Tone::Plain, is_title: true });
    }

    /// Names beside each other, as many as fit.
    fn names(&mut self, names: &[String]) {
        let names: Vec<String> = names.iter().map(|name| clean(name)).collect();
        let widest = names.iter().map(|name| width(name)).max().unwrap_or_default() + 2;
        for names in names.chunks((self.columns / widest).max(1)) {
            let text: String = names.iter().map(|name| fill(name, widest, false)).collect();
            self.lines.push(Line { text, tone: Tone::Plain, is_title: false });
        }
    }
}

/// The facts and the lines of the open page.
fn sheets(model: &Model, page: &Page) -> (Vec<Line>, Vec<Line>) {
    let mut facts = Sheet::new(model.width);
    let mut lines = Sheet::new(model.width);
    match &page.of {
        Id::Node(node) => of_node(model, *node, &mut facts, &mut lines),
        Id::Daemon(name) => of_daemon(model, page, name, &mut facts, &mut lines),
        Id::Log(id) => of_log(model, page, id, &mut facts, &mut lines),
        Id::Action(node, id) => of_action(model, (*node, *id), &mut facts),
        Id::Entry(_) => of_entry(model, &page.of, &mut lines),
        Id::Failure(..) => {}
    }
    if let Some(fault) = page.fault.as_ref().or(model.supply_fault.as_ref()) {
        facts.fact("No answer", fault, Tone::Bad);
    }
    (facts.lines, lines.lines)
}

/// What is on the screen: facts, which have half of it at most, and all lines that scroll below them.
pub(crate) fn parts(model: &Model) -> (Vec<Line>, Vec<Line>) {
    let Some(page) = &model.page else { return (Vec::new(), Vec::new()) };
    let (mut facts, lines) = sheets(model, page);
    let mut rest = facts.split_off(facts.len().min(model.height / 2));
    rest.extend(lines);
    (facts, rest)
}

/// The first line on the screen if the page is scrolled to its end.
pub(crate) fn last_top(model: &Model) -> usize {
    let (facts, lines) = parts(model);
    lines.len().saturating_sub(model.height.saturating_sub(facts.len()))
}

fn of_node(model: &Model, id: u64, facts: &mut Sheet, lines: &mut Sheet) {
    let mesh = &model.mesh;
    let Some(node) = mesh.node(id) else {
        facts.fact("State", "gone: no log has a replica there any more", Tone::Bad);
        return;
    };
    let (text, tone) = state(node.state);
    facts.fact("State", &text, tone);
    facts.fact("Node id", &net_types::NodeId(id).to_string(), Tone::Plain);
    if let Some(time) = node.row.round_trip_us.filter(|time| *time > 0) {
        facts.fact("Round trip", &round_trip(time), Tone::Plain);
    }
    if let Some(avoided) = mesh.avoided.get(&id) {
        facts.fact(
            "Avoided",
            &format!("for {} more: {}", age(avoided.left_ms / 1_000), avoided.reason),
            Tone::Busy,
        );
    }
    if let Some(fault) = &node.row.fault {
        facts.fact("No answer", fault, Tone::Bad);
    }
    if let Some(activity) = &node.row.activity {
        let free = size(activity.free_bytes);
        let all = size(activity.disk_bytes);
        facts.fact("Disk", &format!("{free} free of {all}"), Tone::Plain);
        if let Some(until_ms) = activity.service_until_ms {
            let left = age(until_ms.saturating_sub(model.now_ms) / 1_000);
            facts.fact("Maintenance", &format!("for {left} more"), Tone::Busy);
        }
    }
    for failure in model.failures.iter().filter(|failure| failure.nodes.contains(&id)) {
        facts.fact("Problem", &failure.text, Tone::Bad);
    }
    let hosted = mesh.daemons.iter().filter(|it| it.host == Some(id) && it.phase != "stopped");
    let hosted = hosted.map(|it| match it.phase.as_str() {
        "running" => it.name.clone(),
        phase => format!("{} ({phase})", it.name),
    });
    let shown = mesh.logs.iter().filter(|log| !log.is_internal());
    let led = shown.clone().filter(|log| log.leader == id).map(|log| log.row.name.clone());
    let kept = shown.filter(|log| log.leader != id && log.row.members.contains(&id));
    let kept = kept.map(|log| log.row.name.clone());
    let lists: [(&str, Vec<String>); 3] = [
        ("Daemons that run here", hosted.collect()),
        ("Logs that it leads", led.collect()),
        ("Logs that it has replicas of", kept.collect()),
    ];
    for (title, names) in lists.iter().filter(|(_, names)| !names.is_empty()) {
        lines.title(&format!("{title}: {}", names.len()));
        lines.names(names);
    }
}

fn of_daemon(model: &Model, page: &Page, name: &str, facts: &mut Sheet, lines: &mut Sheet) {
    let mesh = &model.mesh;
    match mesh.daemon(name) {
        None => facts.fact("State", "gone: it was removed, or its node does not answer", Tone::Bad),
        Some(daemon) => {
            let location = match (daemon.host, daemon.target) {
                (Some(from), Some(to)) if from != to => {
                    format!(" on {}, moves to {}", mesh.name(from), mesh.name(to))
                }
                (Some(host), _) => format!(" on {}", mesh.name(host)),
                (None, Some(to)) => format!(", starts on {}", mesh.name(to)),
                (None, None) => String::new(),
            };
            let tone = if daemon.is_healthy() { Tone::Good } else { Tone::Bad };
            facts.fact("State", &format!("{}{location}", daemon.phase), tone);
            if let Some(reason) = &daemon.reason {
                facts.fact("Reason", reason, Tone::Plain);
            }
        }
    }
    if let Some(DaemonInfo { settings, read, output_at, program, lag, .. }) = &page.daemon {
        let inputs = settings.inputs.iter().zip(read.iter().copied().chain(std::iter::repeat(0)));
        let inputs = inputs.map(|(log, next)| format!("{log} from event {}", Number(next)));
        facts.fact("Reads", &inputs.collect::<Vec<_>>().join(", "), Tone::Plain);
        if let Some(output) = &settings.output {
            facts.fact(
                "Writes",
                &format!("{output} from event {}", Number(*output_at)),
                Tone::Plain,
            );
        }
        facts.fact(
            "Lag",
            &lag.map_or("unknown".to_owned(), |lag| format!("{} events", Number(lag))),
            Tone::Plain,
        );
        facts.fact("Program", program, Tone::Plain);
    }
    lines.title("What it says");
    if page.said.is_empty() {
        lines.fact("", "Nothing yet.", Tone::Plain);
    }
    for (at_ms, text) in &page.said {
        lines.fact("", &format!("{}  {text}", time_of_day(*at_ms)), Tone::Plain);
    }
}

fn of_log(model: &Model, page: &Page, id: &str, facts: &mut Sheet, lines: &mut Sheet) {
    let mesh = &model.mesh;
    match mesh.log(id) {
        None => facts.fact("State", "gone: it was removed, or no node leads it", Tone::Bad),
        Some(log) => {
            facts.fact("Leader", &mesh.name(log.leader), Tone::Plain);
            let there = log.row.in_contact;
            let all = log.row.members.len();
            let tone = if log.row.is_healthy() { Tone::Good } else { Tone::Bad };
            facts.fact("Replicas", &format!("{there} of {all} answer"), tone);
            if let Some(fault) = &log.row.fault {
                facts.fact("Problem", fault, Tone::Bad);
            }
        }
    }
    let Some(Report { log, replicas }) = &page.log else { return };
    let events = format!("{} to {}", Number(log.first), Number(log.next));
    facts.fact("Events", &events, Tone::Plain);
    lines.title("Replicas");
    let names: Vec<String> = replicas.iter().map(|it| clean(&mesh.name(it.node))).collect();
    let widest = names.iter().map(|name| width(name)).max().unwrap_or_default();
    for (name, replica) in names.iter().zip(replicas) {
        let state = match (&replica.fault, log.next.saturating_sub(replica.next)) {
            (Some(fault), _) => fault.clone(),
            (None, 0) => format!("has all events, {}", size(replica.bytes)),
            (None, behind) => {
                format!("lacks {} events, {}", Number(behind), size(replica.bytes))
            }
        };
        let tone = if replica.fault.is_some() { Tone::Bad } else { Tone::Plain };
        let name = fill(name, widest, false);
        let role = fill(&replica.role, 13, false);
        lines.fact("", &format!("{name}  {role}{state}"), tone);
    }
    let name = &log.manifest.name;
    let uses =
        |daemon: &&DaemonRow| daemon.inputs.contains(name) || daemon.output.as_ref() == Some(name);
    let users: Vec<String> = mesh.daemons.iter().filter(uses).map(|it| it.name.clone()).collect();
    if !users.is_empty() {
        lines.title("Daemons that use it");
        lines.names(&users);
    }
}

fn of_action(model: &Model, (node, id): (u64, u64), facts: &mut Sheet) {
    let found = model.mesh.actions.iter().find(|(on, action)| (*on, action.id) == (node, id));
    let Some((_, action)) = found else {
        return facts.fact("Action", "its node has forgotten it", Tone::Plain);
    };
    let ago = age(model.now_ms.saturating_sub(action.at_ms) / 1_000);
    let began = format!("{} UTC, {ago} ago", time_of_day(action.at_ms));
    facts.fact("Action", &format!("{} {}", action.what, action.subject), Tone::Plain);
    facts.fact("Why", &action.reason, Tone::Plain);
    facts.fact("Node", &model.mesh.name(node), Tone::Plain);
    facts.fact("Began", &began, Tone::Plain);
    let tone = if action.error.is_some() { Tone::Bad } else { Tone::Plain };
    let error = action.error.as_ref().map(|error| format!(": {error}")).unwrap_or_default();
    facts.fact("Result", &format!("{}{error}", action.outcome), tone);
    if action.attempts > 1 {
        facts.fact("Attempts", &action.attempts.to_string(), Tone::Plain);
    }
}

/// All cells of a row, uncut.
fn of_entry(model: &Model, id: &Id, lines: &mut Sheet) {
    let Some(row) = model.shown.rows.iter().find(|row| row.id == *id) else {
        return lines.fact("", "It is no longer in the list.", Tone::Plain);
    };
    for (column, cell) in
        model.shown.columns.iter().zip(&row.cells).filter(|(_, cell)| !cell.text.is_empty())
    {
        lines.fact(&column.title, &cell.text, Tone::Plain);
    }
}
