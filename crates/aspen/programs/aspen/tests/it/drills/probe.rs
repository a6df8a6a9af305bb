//! Finds the probes of all systems, and calls their functions. `docs/design/drills.md` describes a probe.

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

use tempfile::TempDir;

use crate::kill::kill;
use crate::ran::{Ran, isolated};

const PRELUDE: &str = include_str!("prelude.sh");

/// The script `probe.sh` or `probe-NAME.sh` in the folder of a system.
pub(super) struct Probe {
    pub(super) name: String,
    script: PathBuf,
    /// The capabilities of its token. Without any, the system has credentials of its own.
    pub(super) rights: Vec<String>,
    /// What each node needs for this system.
    pub(super) flags: Vec<String>,
    /// How long a waiting call may outlive its token, as the system's documents say.
    pub(super) grace_seconds: u64,
    /// An example plugin, which it finds as `plugin.wasm`.
    pub(super) plugin: Option<String>,
    /// What it needs beside our programs, bash, git and curl. Empty for most probes.
    needs: String,
    functions: Vec<String>,
}

pub(super) fn repository() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(4).unwrap()
}

fn entries(folder: &Path) -> Vec<PathBuf> {
    let mut paths: Vec<_> = fs::read_dir(folder).unwrap().map(|e| e.unwrap().path()).collect();
    paths.sort();
    paths
}

/// The folders of the store and of all systems.
pub(super) fn system_folders() -> Vec<PathBuf> {
    let aspen = repository().join("crates/aspen");
    let mut folders = entries(&aspen.join("systems"));
    // Imports are commands that write into other systems.
    folders.retain(|path| path.is_dir() && !path.ends_with("import"));
    folders.push(aspen.join("store"));
    folders
}

impl Probe {
    /// The probes in the folder of one system.
    pub(super) fn of(folder: &Path) -> Vec<Self> {
        let system = folder.file_name().unwrap().to_str().unwrap();
        let probe = |script: PathBuf| {
            let file = script.file_name()?.to_str()?;
            let name = format!("{system}{}", file.strip_prefix("probe")?.strip_suffix(".sh")?);
            Some(Self::read(name, script))
        };
        entries(folder).into_iter().filter_map(probe).collect()
    }

    /// The probes that the variable `PROBES` names, or else all that need nothing to be installed.
    pub(super) fn chosen() -> Vec<Self> {
        let mut all: Vec<_> = system_folders().iter().flat_map(|folder| Self::of(folder)).collect();
        let Ok(names) = std::env::var("PROBES") else {
            for Self { name, needs, .. } in all.extract_if(.., |probe| !probe.needs.is_empty()) {
                let note =
                    format!("the probe {name} needs {needs}: cargo xtask test drills-extra\n");
                // The test harness would hide the output of `eprintln!`.
                std::io::stderr().write_all(note.as_bytes()).unwrap();
            }
            return all;
        };
        all.retain(|probe| names.split(',').any(|name| name == probe.name));
        assert_eq!(all.len(), names.split(',').count(), "PROBES has an unknown name: {names}");
        all
    }

    fn read(name: String, script: PathBuf) -> Self {
        let describe = r#"set -e; RIGHTS= FLAGS= PLUGIN= NEEDS= GRACE_SECONDS=0; . "$0"
            echo "$RIGHTS"; echo "$FLAGS"; echo "$PLUGIN"; echo "$GRACE_SECONDS"; echo $(compgen -A function)
            echo "$NEEDS""#;
        let mut bash = Command::new("bash");
        bash.args(["-c", describe]).arg(&script);
        let ran = Ran::finish(bash, b"");
        assert_eq!(ran.code, 0, "{}: {}", script.display(), ran.stderr);
        let words = |line: &str| line.split_whitespace().map(str::to_owned).collect();
        let lines: Vec<Vec<String>> = ran.text().lines().map(words).collect();
        let [rights, flags, mut plugin, grace, functions, needs] = lines.try_into().unwrap();
        let grace_seconds = grace[0].parse().unwrap();
        let plugin = plugin.pop();
        let needs = needs.join(" ");
        Self { name, script, rights, flags, grace_seconds, plugin, needs, functions }
    }

    pub(super) fn has(&self, function: &str) -> bool {
        self.functions.iter().any(|name| name == function)
    }

    /// Starts a function in `folder`, after the commands `shell`. It lasts for at most `seconds`.
    pub(super) fn call(
        &self,
        function: &str,
        (folder, shell): (&Path, &str),
        variables: Vec<(String, String)>,
        seconds: u64,
    ) -> Call {
        let outputs = TempDir::new_in(folder).unwrap();
        let file = |name| File::create(outputs.path().join(name)).unwrap();
        let mut command = isolated(Path::new("timeout"));
        command.env_clear().envs(variables).env("HOME", folder).env("SCRATCH", outputs.path());
        command.arg(seconds.to_string()).args(["bash", "-c"]);
        command.arg(format!("{shell}\n{PRELUDE}\n. \"$0\"\n{function}")).arg(&self.script);
        command.current_dir(folder).stdout(file("stdout")).stderr(file("stderr"));
        Call { child: command.spawn().unwrap(), outputs }
    }
}

/// A running function of a probe; ended when dropped.
pub(super) struct Call {
    child: Child,
    outputs: TempDir,
}

impl Call {
    fn output(&self, name: &str) -> Vec<u8> {
        fs::read(self.outputs.path().join(name)).unwrap()
    }

    /// Its standard output so far.
    pub(super) fn printed(&self) -> String {
        String::from_utf8_lossy(&self.output("stdout")).into_owned()
    }

    pub(super) fn has_ended(&mut self) -> bool {
        self.child.try_wait().unwrap().is_some()
    }

    pub(super) fn finish(mut self) -> Ran {
        let code = self.child.wait().unwrap().code().unwrap_or(-1);
        let stderr = String::from_utf8_lossy(&self.output("stderr")).into_owned();
        Ran { code, stdout: self.printed().into_bytes(), stderr }
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        if !self.has_ended() {
            // `timeout` passes the signal on to all processes of the call.
            let _ = kill().arg(self.child.id().to_string()).status();
            let _ = self.child.wait();
        }
    }
}
