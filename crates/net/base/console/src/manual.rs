//! Generates shell completions and man pages from the definition of a command line.

use std::io;
use std::path::Path;

use clap::Command;
pub use clap_complete::Shell;

/// A script with which a shell completes the commands and options of a program.
pub fn completions(shell: Shell, program: &mut Command) -> Vec<u8> {
    let mut script = Vec::new();
    let name = program.get_name().to_owned();
    clap_complete::generate(shell, program, name, &mut script);
    script
}

/// Writes a man page for the program and one for each of its commands to a folder, which is created if it does
/// not exist.
pub fn write_man_pages(program: Command, folder: &Path) -> io::Result<()> {
    std::fs::create_dir_all(folder)?;
    clap_mangen::generate_to(program, folder)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn each_command_has_a_page_and_is_completed() {
        let mut program = Command::new("tool").subcommand(Command::new("greet").about("Say hello"));
        let script = completions(Shell::Bash, &mut program);
        assert!(String::from_utf8(script).unwrap().contains("greet"));
        let folder = tempfile::tempdir().unwrap();
        write_man_pages(program, &folder.path().join("man")).unwrap();
        let page = std::fs::read_to_string(folder.path().join("man/tool-greet.1")).unwrap();
        assert!(page.contains("Say hello"), "{page}");
    }
}
