//! A mesh of nine nodes with 500 daemons, and how tests look at a screen.

use net_deck::{Model, Theme, draw, press};
use net_health::{Fault, Names, NodeHealth, Verdict};
use net_host::activity::{ActionRow, Activity, DaemonRow, LogRow, NodeRow, Overview};
use ratatui::Terminal;
use ratatui::backend::TestBackend;
use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers};

/// When the answers came, Unix milliseconds.
pub(crate) const NOW_MS: u64 = 1_800_000_000_000;

/// The id of a node.
pub(crate) fn node(at: u64) -> u64 {
    (0x3d40 + at) << 48
}

pub(crate) fn daemon(name: &str, phase: &str, host: u64) -> DaemonRow {
    DaemonRow {
        name: name.to_owned(),
        phase: phase.to_owned(),
        host: Some(node(host)),
        inputs: vec!["clicks".to_owned()],
        read: 12_345,
        ..DaemonRow::default()
    }
}

pub(crate) fn log(name: &str, members: &[u64], in_contact: u64) -> LogRow {
    LogRow {
        name: name.to_owned(),
        id: format!("{:032x}", name.len()) + name,
        members: members.iter().map(|at| node(*at)).collect(),
        in_contact,
        needed: members.len() as u64 / 2 + 1,
        next: Some(1_234_567),
        bytes: 4 << 20,
        ..LogRow::default()
    }
}

/// The verdict about the first three nodes.
pub(crate) fn verdict(faults: Vec<Fault>) -> Verdict {
    let named =
        |at| NodeHealth { node: node(at), name: format!("db-{}", at + 1), ..NodeHealth::default() };
    Verdict::new((0..3).map(named).collect(), faults, &Names::default())
}

/// Three nodes with a few things.
pub(crate) fn small() -> Overview {
    let row = |at: u64, activity: Activity| NodeRow {
        node: node(at),
        machine: Some(format!("db-{}", at + 1)),
        round_trip_us: (at > 0).then_some(at * 730),
        activity: Some(Activity { disk_bytes: 500 << 30, free_bytes: 410 << 30, ..activity }),
        ..NodeRow::default()
    };
    let first = Activity {
        daemons: vec![daemon("counter", "running", 1), daemon("resize", "running", 2)],
        logs: vec![log("clicks", &[0, 1, 2], 3), log("daemon/resize", &[0, 1, 2], 3)],
        ..Activity::default()
    };
    let second = Activity {
        logs: vec![log("totals", &[1, 2], 2)],
        actions: vec![ActionRow {
            id: 7,
            at_ms: NOW_MS - 12_000,
            what: "start daemon".to_owned(),
            subject: "resize".to_owned(),
            reason: "its host is gone".to_owned(),
            attempts: 1,
            outcome: "done".to_owned(),
            ..ActionRow::default()
        }],
        ..Activity::default()
    };
    let nodes = vec![row(0, first), row(1, second), row(2, Activity::default())];
    Overview { asked: node(0), nodes, verdict: verdict(Vec::new()), more_nodes: 0 }
}

/// Nine nodes with 500 daemons, names of all kinds, and texts that would control a terminal.
pub(crate) fn large() -> Overview {
    const PHASES: [&str; 6] =
        ["crash loop", "failed", "waiting", "starting", "stopped", "\u{1b}[2J"];
    const NAMES: [&str; 4] =
        ["画像を小さくする", "\u{1b}]0;title\u{7}", "a\u{202e}b\nc\td", "🦀🦀"];
    let nodes = (0..9).map(|at| {
        let daemons = (0..56).map(|n| {
            let name = match n {
                0..4 => format!("{}{at}", NAMES[n]),
                4 => "x".repeat(200) + &at.to_string(),
                n => format!("resize/{at}/{n}"),
            };
            let phase = if n < 6 { PHASES[n] } else { "running" };
            let reason = (n < 5).then(|| "\u{1b}[31mno node has 100 GB of memory 日本".repeat(9));
            DaemonRow { reason, ..daemon(&name, phase, (at + 1) % 9) }
        });
        let logs = (0..40).map(|n| {
            let name = if n == 0 { format!("ログ{at}") } else { format!("events/{at}/{n}") };
            log(&name, &[at, (at + 1) % 9, (at + 2) % 9], if n < 2 { 1 } else { 3 })
        });
        let activity = Activity {
            daemons: daemons.collect(),
            more_daemons: 300,
            logs: logs.collect(),
            ..Activity::default()
        };
        let machine = match at {
            0 => None,
            1 => Some("\u{1b}[2Jevil\u{9b}1m".to_owned()),
            2 | 3 => Some("same-name".to_owned()),
            at => Some(format!("データベース-{at}")),
        };
        let fault = (at == 4).then(|| "it does not\u{8} answer".to_owned());
        NodeRow {
            node: node(at),
            machine,
            activity: Some(activity),
            age_ms: 9_000,
            fault,
            ..NodeRow::default()
        }
    });
    Overview {
        asked: node(0),
        nodes: nodes.collect(),
        more_nodes: 3,
        verdict: Verdict { nodes: Vec::new(), ..verdict(Vec::new()) },
    }
}

/// A model that has heard of a mesh.
pub(crate) fn model(overview: Overview) -> Model {
    let mut model = Model::new(&[]);
    model.update(NOW_MS, Ok(overview));
    model.resize(80, 24);
    model
}

/// Presses keys: `<` stands for Esc, `>` for Enter, `v` and `^` for the arrows.
pub(crate) fn keys(model: &mut Model, keys: &str) {
    for key in keys.chars() {
        let code = match key {
            '<' => KeyCode::Esc,
            '>' => KeyCode::Enter,
            'v' => KeyCode::Down,
            '^' => KeyCode::Up,
            key => KeyCode::Char(key),
        };
        assert_eq!(press(model, KeyEvent::new(code, KeyModifiers::NONE)), None);
    }
}

/// The lines of the screen, without colours.
pub(crate) fn screen(model: &mut Model, columns: u16, lines: u16) -> Vec<String> {
    let mut terminal = Terminal::new(TestBackend::new(columns, lines)).unwrap();
    let theme = Theme { has_colours: false };
    let shown = terminal.draw(|frame| {
        model.resize(columns.into(), lines.into());
        draw(model, theme, frame.area(), frame.buffer_mut());
    });
    let buffer = shown.unwrap().buffer.clone();
    assert!(buffer.content.iter().all(|cell| {
        !cell.symbol().contains(|c: char| c.is_control() || ('\u{202a}'..='\u{202e}').contains(&c))
    }));
    let line = |cells: &[ratatui::buffer::Cell]| {
        let mut text = String::new();
        let mut covered = 0;
        for cell in cells {
            if covered == 0 {
                text.push_str(cell.symbol());
                covered = console::measure_text_width(cell.symbol()).max(1);
            }
            covered -= 1;
        }
        text.trim_end().to_owned()
    };
    buffer.content.chunks(columns.into()).map(line).collect()
}
