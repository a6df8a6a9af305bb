//! The worker's handle to a keeper process: starts it, reads the job's output, and tells it to stop.

use std::io;
use std::process::Stdio;
use std::time::Duration;

use bytes::Bytes;
use tokio::io::AsyncWriteExt;
use tokio::process::{ChildStdout, Command};

use crate::janitor::Janitor;
use crate::keeper::{self, Ending, Launch, Report};

/// Time for a keeper to report after it has killed its job. Then it is killed itself.
const REPORT_TIME: Duration = Duration::from_secs(2);

/// Has a keeper run a command. `log` reads the job's output. The job is stopped when `stop` is ready.
pub(crate) async fn run(
    launch: &Launch,
    (script, input): (Bytes, Bytes),
    log: impl AsyncFnOnce(ChildStdout),
    stop: impl Future<Output = ()>,
) -> io::Result<Report> {
    let line = [serde_json::to_vec(launch)?, b"\n".to_vec()].concat();
    // This path also works after an upgrade has replaced the file.
    let mut keeper = Command::new("/proc/self/exe");
    keeper.arg0(std::env::args_os().next().unwrap_or_default()).arg(keeper::COMMAND).env_clear();
    keeper.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    let mut keeper = keeper.spawn()?;
    let groups: Vec<_> = launch.cgroups.iter().flat_map(|groups| groups.job.folders()).collect();
    let janitor = Janitor::start(keeper.id(), &launch.folder, &launch.removal(), &groups)?;
    let pipes = keeper.stdin.take().zip(keeper.stdout.take());
    let (mut leash, output) = pipes.ok_or_else(|| io::Error::other("the keeper has no pipes"))?;
    let hold = async move {
        let parts = [&line[..], &script, &input];
        // If the keeper has closed the pipe, its report says why.
        let write = async move {
            for part in parts {
                let _ = leash.write_all(part).await;
            }
            std::future::pending::<()>().await;
        };
        // The keeper stops the job when this pipe closes.
        tokio::select! {
            () = write => {}
            () = stop => {}
        }
        // It does not notice that while it packs, unpacks or measures files, which a job can make slow.
        tokio::time::sleep(keeper::GRACE + REPORT_TIME).await;
    };
    let end = async {
        let ended = tokio::select! {
            ended = keeper.wait_with_output() => ended,
            () = hold => Err(io::Error::other("it has not stopped in time")),
        };
        let is_clean = ended.as_ref().is_ok_and(|ended| ended.status.success())
            && !launch.folder.exists()
            && !groups.iter().any(|group| group.exists());
        if is_clean {
            janitor.dismiss().await;
        } else {
            janitor.clean().await;
        }
        ended
    };
    let ended = tokio::join!(log(output), end).1?;
    let killed = format!("the process that watched it was killed ({})", ended.status);
    Ok(serde_json::from_slice(&ended.stderr).unwrap_or(Ok(Ending::Lost(killed))))
}
