//! The job runner's janitor: a shell that removes processes, control groups and a folder when its pipe closes.
//!
//! It is another program than the worker and the keeper, so that it survives `killall -9` of both.

use std::io;
use std::path::Path;
use std::process::Stdio;

use tokio::process::{Child, Command};

/// Arguments: the keeper's process id or nothing, a folder, a command or nothing, and control groups.
///
/// A keeper whose worker has died gets six seconds to stop its job in order. Then the script kills the keeper's
/// session, which has the job if there is no control group.
const SCRIPT: &str = r#"
trap '' HUP INT QUIT TERM
keeper=$1 folder=$2 removal=$3; shift 3
read -r _
is_in_session() { read -r line <"$1/stat" && set -- ${line##*) } && [ "$1" != Z ] && [ "$4" = "$keeper" ]; }
if [ "$keeper" ]; then
    n=0; while is_in_session "/proc/$keeper" && [ $((n += 1)) -le 60 ]; do sleep 0.1; done
    for process in /proc/[0-9]*; do
        is_in_session "$process" && kill -s KILL -- "-${process#/proc/}" "${process#/proc/}"
    done
fi
set -f; $removal
for group; do
    n=0
    until [ ! -d "$group" ] || rmdir "$group" || [ $((n += 1)) -gt 200 ]; do
        kill -s KILL $(cat "$group/cgroup.procs"); sleep 0.05
    done
done
rm -rf "$folder" || { [ "$(id -u)" != 0 ] && chmod -R u+rwx "$folder" && rm -rf "$folder"; }
"#;

/// Cleans up once it is dropped, or this process ends.
pub(crate) struct Janitor(Child);

impl Janitor {
    pub(crate) fn start(
        keeper: Option<u32>,
        folder: &Path,
        removal: &[String],
        groups: &[&Path],
    ) -> io::Result<Self> {
        let keeper = keeper.map(|pid| pid.to_string()).unwrap_or_default();
        let mut shell = Command::new("/bin/sh");
        shell
            .args(["-c", SCRIPT, "janitor", &keeper])
            .arg(folder)
            .arg(removal.join(" "))
            .args(groups);
        shell.env_clear().envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
        shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).process_group(0);
        shell.spawn().map(Self)
    }

    /// Cleans up now, and waits for that.
    pub(crate) async fn clean(mut self) {
        // Waiting closes the pipe.
        let _ = self.0.wait().await;
    }

    /// Ends a janitor that has nothing to clean.
    pub(crate) async fn dismiss(mut self) {
        let _ = self.0.kill().await;
    }
}
