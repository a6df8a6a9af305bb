//! The deck in a real terminal, with nine nodes and 500 daemons that are made up.

use std::io::{IsTerminal, stdout};

use net_daemons::DaemonInfo;
use net_deck::{Detail, List, Model, Query, Request, Source, run};
use net_host::activity::Overview;
use net_redex::Report;
use tokio::sync::mpsc;

use crate::fixtures::large;
use crate::terminal::Terminal;

struct Demo;

impl Source for Demo {
    async fn overview(&self) -> Result<Overview, String> {
        Ok(large())
    }

    async fn daemon(&self, name: &str) -> Result<DaemonInfo, String> {
        Ok(DaemonInfo {
            name: name.to_owned(),
            program: "native:demo".to_owned(),
            ..DaemonInfo::default()
        })
    }

    async fn log(&self, _: &str) -> Result<Report, String> {
        Err("there are no logs in a demo".to_owned())
    }

    async fn list(&self, _: &Query) -> Result<List, String> {
        Err("a demo stores nothing".to_owned())
    }

    async fn operate(&self, _: &Request) -> Result<Vec<String>, String> {
        Err("a demo cannot be changed".to_owned())
    }

    async fn follow(&self, _: &str, said: mpsc::Sender<Detail>) -> Result<(), String> {
        for count in 0_u64.. {
            let line = Detail::Said(count * 1_000, format!("line {count}"));
            if said.send(line).await.is_err() {
                break;
            }
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
        Ok(())
    }
}

#[tokio::test]
#[ignore = "not a test: needs a terminal; add --nocapture"]
async fn demo() {
    if !stdout().is_terminal() {
        return;
    }
    run(&Demo, Model::new(&[]), std::future::pending()).await.unwrap();
}

#[test]
fn a_terminal_shows_500_daemons_and_is_as_before_afterwards() {
    let folder = tempfile::tempdir().unwrap();
    let program = std::env::current_exe().unwrap();
    let line =
        format!("echo before; {} --exact demo::demo --ignored --nocapture", program.display());
    let terminal = Terminal::open(folder.path(), &line);
    terminal.shows(&["[1 Nodes]", "> "]);
    terminal.press(&["2"]);
    terminal.shows(&["[2 Daemons]", "1/504 and 2,700 more"]);
    terminal.press(&["G"]);
    terminal.shows(&["504/504"]);
    terminal.resize(40, 12);
    terminal.shows(&["[2 Daemons] 3 Logs 4 5", "504/504"]);
    terminal.resize(120, 30);
    terminal.press(&["/", "resize/8/50"]);
    terminal.shows(&["> resize/8/50", "INPUTS"]);
    terminal.press(&["Enter", "Enter"]);
    terminal.shows(&["Daemon resize/8/50", "native:demo", "line 30"]);
    terminal.press(&["C-c"]);
    let after = terminal.shows(&["before", "it ended with"]);
    assert!(!after.contains("Daemons"), "{after}");
}
