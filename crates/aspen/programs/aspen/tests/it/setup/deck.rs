//! The deck of a cluster in a real terminal.

use super::Machine;
use crate::cli::program;
use crate::terminal::Terminal;

#[test]
#[ignore = "cargo xtask test deck"]
fn each_tab_shows_what_the_token_allows() {
    let mut node = Machine::new();
    node.init(&[]);
    node.json("kv set app/colour green");
    node.json("kv set other/colour red");
    node.json("job submit resize");
    for (name, right) in [("viewer", "read:app/"), ("owner", "admin")] {
        let login =
            node.text(&format!("token create {name} --capability {right} --login"), "login");
        let folder = tempfile::tempdir().unwrap();
        let line = format!(
            "HOME={} ASPEN_TICKET={login} {} top",
            folder.path().display(),
            program().display()
        );
        let terminal = Terminal::open(folder.path(), &line);
        assert!(!terminal.shows(&["[T Top]", "writes/s", "leader"]).contains("NO ANSWER"));
        terminal.press(&["K", "/", "app/", "Enter"]);
        terminal.shows(&["app/colour", "green"]);
        terminal.resize(100, 30);
        for (key, text) in [
            ("J", "resize-"),
            ("P", "No rows."),
            ("1", "MEMORY"),
            ("7", "No rows."),
            ("9", "viewer"),
        ] {
            terminal.press(&[key]);
            terminal
                .shows(&[&format!("[{key} "), if name == "owner" { text } else { "Cannot tell:" }]);
        }
        terminal.press(&["q"]);
        terminal.shows(&["it ended with 0"]);
    }
}
