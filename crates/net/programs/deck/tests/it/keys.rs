//! What keys do.

use net_deck::{Id, Leave, Operation, Request, press};
use net_health::{Fault, Status};
use net_host::activity::Overview;
use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers};

use crate::fixtures::{NOW_MS, daemon, keys, large, model, node, screen, small, verdict};

/// The selected line.
fn selected(model: &mut net_deck::Model) -> String {
    let shown = screen(model, 80, 24);
    let lines: Vec<_> = shown.iter().filter(|line| line.starts_with('>')).collect();
    assert_eq!(lines.len(), 1, "{shown:#?}");
    lines[0].clone()
}

#[test]
fn a_selection_stays_on_its_thing() {
    let mut model = model(small());
    keys(&mut model, "2v");
    assert!(selected(&mut model).starts_with("> resize"));
    let mut mesh = small();
    let daemons = &mut mesh.nodes[0].activity.as_mut().unwrap().daemons;
    daemons.extend(["a", "b", "z"].map(|name| daemon(name, "running", 0)));
    model.update(NOW_MS, Ok(mesh.clone()));
    assert!(selected(&mut model).starts_with("> resize"));
    // The next row replaces a daemon that is removed.
    mesh.nodes[0].activity.as_mut().unwrap().daemons.retain(|daemon| daemon.name != "resize");
    model.update(NOW_MS, Ok(mesh));
    assert!(selected(&mut model).starts_with("> z"));
    // The first row is no exception.
    keys(&mut model, "1");
    let mut mesh = small();
    mesh.nodes[2].machine = Some("a".to_owned());
    model.update(NOW_MS, Ok(mesh));
    assert!(selected(&mut model).starts_with("> db-1"));
}

#[test]
fn the_selected_row_is_always_on_the_screen() {
    let fault = |n| Fault::new(Status::Degraded, "logs", format!("fault {n}"));
    let mut model = model(Overview { verdict: verdict((0..40).map(fault).collect()), ..large() });
    keys(&mut model, "2");
    for moves in ["G", "^^^", "g", "     ", "v", "kkkk", "j"] {
        keys(&mut model, moves);
        selected(&mut model);
    }
    keys(&mut model, "G");
    assert!(screen(&mut model, 80, 24)[23].contains("504/504 and 2,700 more"));
    keys(&mut model, "4G");
    selected(&mut model);
}

#[test]
fn a_filter_has_words_in_any_order() {
    let mut model = model(large());
    keys(&mut model, "2/running resize/3>");
    let shown = screen(&mut model, 80, 24);
    assert!(shown[23].starts_with("Rows with: running resize/3"), "{shown:#?}");
    assert!(shown[23].ends_with("1/50 of 504"), "{shown:#?}");
    keys(&mut model, "/no such thing");
    assert!(screen(&mut model, 80, 24)[3].contains("Nothing matches"));
    keys(&mut model, "<");
    assert!(screen(&mut model, 80, 24)[23].contains("1/504"));
}

/// The histories of 500 daemons would hide the logs of users.
#[test]
fn logs_of_the_mesh_show_when_a_filter_asks_for_them() {
    let mut model = model(small());
    keys(&mut model, "3");
    assert!(screen(&mut model, 80, 24)[23].ends_with("1/2"));
    keys(&mut model, "/daemon/>");
    assert!(selected(&mut model).starts_with("> daemon/resize"));
}

#[test]
fn pages_open_and_close() {
    let mut model = model(small());
    keys(&mut model, "2>");
    assert_eq!(model.open(), Some(&Id::Daemon("counter".to_owned())));
    keys(&mut model, "<");
    assert_eq!(model.open(), None);
    keys(&mut model, "3>");
    assert!(matches!(model.open(), Some(Id::Log(_))));
    keys(&mut model, "5>");
    assert!(matches!(model.open(), Some(Id::Action(..))));
}

#[test]
fn keys_that_leave() {
    let mut model = model(small());
    let mut press =
        |key, modifiers| press(&mut model, KeyEvent::new(KeyCode::Char(key), modifiers));
    assert_eq!(press('q', KeyModifiers::NONE), Some(Leave::Quit));
    assert_eq!(press('c', KeyModifiers::CONTROL), Some(Leave::Quit));
    assert_eq!(press('z', KeyModifiers::CONTROL), Some(Leave::Suspend));
    // In a filter, it is a letter.
    assert_eq!(press('/', KeyModifiers::NONE), None);
    assert_eq!(press('q', KeyModifiers::NONE), None);
    assert_eq!(press('c', KeyModifiers::CONTROL), Some(Leave::Quit));
}

#[test]
fn an_operation_runs_only_after_its_preview_and_a_yes() {
    let resize = || "resize".to_owned();
    for (pressed, operation) in [
        ("2vs", Operation::Stop(resize())),
        ("2v>r>0129x9>", Operation::Scale(resize(), 129)),
        ("2vmvvv>", Operation::Move(resize(), node(1))),
        ("vd", Operation::Drain(node(1))),
        ("6u", Operation::Uncordon(node(0))),
    ] {
        let mut model = model(small());
        keys(&mut model, &format!("{pressed}y>"));
        assert_eq!(model.request(), Some(Request::Preview(operation.clone())));
        let mut refused = model.clone();
        refused.answer(Err("no right".to_owned()));
        model.answer(Ok(vec!["an effect\u{1b}[2J".to_owned(); 30]));
        // The row is gone meanwhile, and Enter is no answer.
        model.update(NOW_MS, Ok(large()));
        keys(&mut model, ">");
        let shown = screen(&mut model, 80, 24);
        assert_eq!((&*shown[2], &*shown[22], model.request()), ("Continue?", "↓ more", None));
        let mut declined = model.clone();
        keys(&mut declined, "ny");
        keys(&mut refused, "y");
        assert_eq!((declined.request(), refused.request()), (None, None));
        keys(&mut model, "y<");
        assert_eq!(model.request(), Some(Request::Perform(operation)));
    }
}

#[test]
fn sizes_sort_by_their_values_also_in_a_hidden_column() {
    let mut mesh = small();
    mesh.nodes[0].activity.as_mut().unwrap().logs[0].bytes = 900 << 10;
    let mut model = model(mesh);
    keys(&mut model, "3oooooo");
    assert!(screen(&mut model, 40, 12)[2].ends_with("SIZE↓"));
    assert!(selected(&mut model).starts_with("> totals"));
    keys(&mut model, "O");
    assert!(selected(&mut model).starts_with("> clicks"));
}
