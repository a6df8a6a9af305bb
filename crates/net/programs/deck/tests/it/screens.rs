//! What people see.

use net_deck::{Cell, Column, Detail, List, Tone, to_json};
use net_health::{Fault, Status};
use net_host::activity::{DaemonUsage, Frozen, Overview, Usage};
use serde_json::json;

use crate::fixtures::{NOW_MS, keys, large, log, model, node, screen, small, verdict};

#[test]
fn the_nodes_fit_80_columns() {
    let mut model = model(small());
    let expected = "\
no failures · 3 nodes · 2 daemons: 2 running
[1 Nodes] 2 Daemons 3 Logs 4 Failures 5 Actions 6 Map 7 Blobs 8 Subnets 9 Audit
  NAME  ID    STATE  DAEMONS  LEADS       DISK FREE  ROUND TRIP
> db-1  3d40  ok           0      1  410 GiB (82 %)
  db-2  3d41  ok           1      1  410 GiB (82 %)      0.7 ms
  db-3  3d42  ok           1      0  410 GiB (82 %)      1.4 ms";
    let shown = screen(&mut model, 80, 24);
    assert_eq!(shown[..6].join("\n"), expected);
    assert_eq!(
        shown[23],
        format!("{:77}1/3", "Enter open  / filter  o order  d drain  u uncordon  ? help")
    );
}

#[test]
fn a_narrow_screen_leaves_out_what_matters_least() {
    let mut model = model(small());
    keys(&mut model, "3");
    let expected = "\
no failures · 3 nodes · 2 daemons: 2 ru…
1 2 [3 Logs] 4 5 6 7 8 9
  NAME    LEADER  REPLICAS     EVENTS
> clicks  db-1         3/3  1,234,567
  totals  db-2         2/2  1,234,567";
    assert_eq!(screen(&mut model, 40, 12)[..5].join("\n"), expected);
    keys(&mut model, "5");
    assert_eq!(screen(&mut model, 40, 12)[3], "> 12 s  db-2  done    start daemon resi…");
}

/// Texts of peers control no terminal, and no size is too small: [`screen`] checks each cell.
#[test]
fn every_view_and_page_fits_every_size() {
    let mut model = model(large());
    for (columns, lines) in [(80, 24), (40, 12), (200, 50), (13, 5), (2, 2), (1, 1)] {
        for view in ["1", "2", "3", "4", "5", "6o", "7", "8"] {
            keys(&mut model, view);
            for _ in 0..7 {
                screen(&mut model, columns, lines);
                keys(&mut model, ">");
                let said = "\u{1b}[2Jline\n".repeat(90);
                model.learn(Detail::Said(NOW_MS, said));
                screen(&mut model, columns, lines);
                keys(&mut model, "<v");
            }
        }
        keys(&mut model, "?");
        screen(&mut model, columns, lines);
        keys(&mut model, "?");
    }
}

#[test]
fn the_failures_are_the_faults_of_the_verdict() {
    let mut mesh = small();
    mesh.nodes[2].fault = Some("it does not answer".to_owned());
    mesh.nodes[2].age_ms = 12_000;
    let silent =
        Fault { nodes: vec![node(2)], ..Fault::new(Status::Unhealthy, "node", "does not answer") };
    let short = Fault::new(Status::Degraded, "logs", "1 log lacks copies")
        .about("totals", "aspen log show");
    mesh.verdict = verdict(vec![short, silent]);
    let mut model = model(mesh);
    keys(&mut model, "4");
    let shown = screen(&mut model, 80, 24);
    assert_eq!(
        shown[0],
        "unhealthy: 2 failures · 3 nodes, 1 away · 2 daemons: 1 running, 1 unknown"
    );
    assert_eq!((&*shown[3], &*shown[4]), ("> db-3 does not answer", "    aspen mesh health"));
    assert_eq!(shown[5], "  logs 1 log lacks copies (totals)");
    assert_eq!((&*shown[6], &*shown[7]), ("    aspen log show totals", ""));
    keys(&mut model, ">");
    let shown = screen(&mut model, 80, 24);
    assert_eq!((&*shown[2], &*shown[3]), ("Node db-3", "State       silent 12 s"));
}

/// The mesh forgets a node that is away for long, and its logs do not.
#[test]
fn a_page_stays_open_when_its_node_is_gone() {
    let mut model = model(small());
    keys(&mut model, "vv>");
    assert!(screen(&mut model, 80, 24)[3].ends_with("ok"));
    let mut mesh = small();
    mesh.nodes.pop();
    model.update(NOW_MS + 60_000, Ok(mesh));
    let shown = screen(&mut model, 80, 24);
    assert_eq!((&*shown[2], &*shown[3]), ("Node db-3", "State       gone"));
    model.update(NOW_MS + 90_000, Ok(Overview::default()));
    assert!(screen(&mut model, 80, 24)[3].contains("gone: no log has a replica there"));
}

#[test]
fn what_a_silent_node_said_counts_until_another_one_says_more() {
    let mut mesh = small();
    mesh.nodes[0].fault = Some("it does not answer".to_owned());
    mesh.nodes[0].age_ms = 5_000;
    let mut model = model(mesh.clone());
    assert_eq!(to_json(&model)["logs"].as_array().unwrap().len(), 3);
    let next = mesh.nodes[1].activity.as_mut().unwrap();
    next.logs.push(log("clicks", &[0, 1, 2], 2));
    model.update(NOW_MS, Ok(mesh));
    let logs = to_json(&model)["logs"].clone();
    assert_eq!(logs.as_array().unwrap().len(), 3);
    assert_eq!(logs[0]["leader"], format!("{:016x}", node(1)));
}

#[test]
fn an_outdated_node_is_no_failure() {
    let mut mesh = small();
    (mesh.nodes[2].activity, mesh.nodes[2].is_outdated) = (None, true);
    let shown = to_json(&model(mesh));
    assert_eq!((&shown["nodes"][2]["state"], &shown["failures"]), (&"outdated".into(), &json!([])));
}

#[test]
fn the_first_line_says_what_is_urgent() {
    let mut mesh = small();
    let frozen =
        Frozen { reason: "bad deploy".into(), by: "ann".into(), until_ms: NOW_MS + 600_000 };
    mesh.nodes[1].activity.as_mut().unwrap().frozen = Some(frozen);
    let mut model = model(mesh);
    let first = screen(&mut model, 80, 24).swap_remove(0);
    assert!(first.starts_with("FROZEN for 10 min by ann: bad deploy · no failures"), "{first}");
    model.update(NOW_MS + 9_000, Err("the node does not answer".to_owned()));
    let first = screen(&mut model, 80, 24).swap_remove(0);
    assert!(first.starts_with("NO ANSWER for 9 s: the node does not answer · FROZEN"), "{first}");
}

#[test]
fn empty_lists_say_what_to_type() {
    let mut mesh = Overview { verdict: verdict(Vec::new()), ..Overview::default() };
    let mut outage = model(mesh.clone());
    keys(&mut outage, "2");
    let shown = screen(&mut outage, 80, 24);
    assert!(shown[0].contains("3 nodes, 3 away") && shown[3] == "Cannot tell.", "{shown:#?}");
    mesh.verdict.nodes.clear();
    let mut model = model(mesh);
    for (view, expected) in [("2", "aspen daemon run"), ("3", "aspen log append"), ("4", "Nothing")]
    {
        keys(&mut model, view);
        assert!(screen(&mut model, 80, 24).concat().contains(expected));
    }
}

#[test]
fn the_map_has_round_trips_and_subnets_sum_up() {
    let mut mesh = small();
    mesh.nodes[0].neighbours = vec![(node(1), 400), (node(2), 85_000)];
    for (node, subnet) in mesh.nodes.iter_mut().zip(["1.1", "1.2", "2"]) {
        node.subnet = Some(subnet.to_owned());
    }
    let mut model = model(mesh.clone());
    keys(&mut model, "6");
    let expected = [
        "  NAME    ID    STATE  3d40  3d41  3d42",
        "> ◆ db-1  3d40  ok        ╲   0.4    85",
        "  ◆ db-2  3d41  ok      0.4     ╲     ·",
    ];
    assert_eq!(screen(&mut model, 80, 24)[2..5], expected);
    mesh.nodes[1].fault = Some("it does not answer".to_owned());
    model.update(NOW_MS, Ok(mesh));
    assert_eq!(screen(&mut model, 80, 24)[4], "  ◇ db-2  3d41  silent     ?     ╲     ?");
    keys(&mut model, "8");
    assert_eq!(screen(&mut model, 80, 24)[4], "  1       1 away      2        1  db-1 db-2");
}

#[test]
fn a_rate_takes_two_answers_of_one_process() {
    let mut model = model(small());
    keys(&mut model, "2");
    let mut row = |clock_ms, events| {
        let counter = DaemonUsage {
            name: "counter".into(),
            millicores: 250,
            state_bytes: 0,
            events,
            read: 1_234_560,
        };
        let mut mesh = small();
        mesh.nodes[1].activity.as_mut().unwrap().usage =
            Usage { clock_ms, daemons: vec![counter], ..Usage::default() };
        model.update(NOW_MS, Ok(mesh));
        screen(&mut model, 80, 24)[3]
            .split_whitespace()
            .skip(4)
            .take(4)
            .collect::<Vec<_>>()
            .join(" ")
    };
    assert_eq!(row(5_000, 100), "25 % 7 12,345");
    assert_eq!([row(7_000, 700), row(7_000, 700)], ["25 % 300 7"; 2]);
    assert_eq!(row(10, 900), "25 % 7 12,345");
}

#[test]
fn a_list_without_an_answer_is_neither_empty_nor_new() {
    let mut model = model(small());
    keys(&mut model, "7");
    model.fill(Err("no right".to_owned()));
    assert_eq!(screen(&mut model, 80, 24)[3..5], ["Cannot tell:", "no right"]);
    let mut list = List::new(&[Column::text("NAME", 8, 0), Column::number("SIZE", 1)]);
    list.push("a", Tone::Plain, [Cell::from("photo")]);
    model.fill(Ok(list));
    model.fill(Err("timeout".to_owned()));
    let shown = screen(&mut model, 80, 24);
    assert_eq!((&*shown[3], &*shown[22]), ("> photo", "OLD: timeout"));
    keys(&mut model, "9");
    assert_eq!(screen(&mut model, 80, 24)[3], "Asking the nodes …");
}
