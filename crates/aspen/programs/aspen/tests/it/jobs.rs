//! Jobs, workers and schedules from the command line.

use std::process::{Child, Command};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cli::Cli;
use crate::cluster::start;
use crate::plugins::module;
use crate::process::{signal, until};
use crate::secrets::keeper;
use crate::tokens::{guarded, issued, key_file};

/// A worker that is killed with the test.
pub(crate) struct Worker(pub(crate) Child);

impl Drop for Worker {
    fn drop(&mut self) {
        let _ = (self.0.kill(), self.0.wait());
    }
}

pub(crate) fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn worker(cli: &Cli, flags: &str) -> Worker {
    Worker(cli.start(&words(&format!("-q job worker start {flags}"))))
}

/// Runs a script and returns the finished job.
pub(crate) fn script(cli: &Cli, flags: &[&str], text: &str) -> Value {
    cli.run_with(&[&words("--json job run --file -"), flags].concat(), text.as_bytes()).document()
}

fn shown(cli: &Cli, id: &str) -> Value {
    cli.run(&["job", "show", id, "--json"]).json()
}

/// The ids of the processes with these arguments, each followed by a zero byte.
pub(crate) fn processes_with(arguments: &str) -> Vec<String> {
    let has_them = |pid: &String| {
        std::fs::read(format!("/proc/{pid}/cmdline"))
            .is_ok_and(|found| found == arguments.as_bytes())
    };
    let all = std::fs::read_dir("/proc").unwrap().flatten();
    all.filter_map(|entry| entry.file_name().into_string().ok()).filter(has_them).collect()
}

/// Starts a job that leaves a process outside of its group, and returns the job and that process.
fn sleeper(cli: &Cli) -> (String, String) {
    let time = format!("700.{}", std::process::id());
    let script = format!("setsid sleep {time} & wait");
    let id =
        cli.run(&["job", "run", "--detach", "--", "sh", "-c", &script]).text().trim().to_owned();
    let pid = until("the job's process", || processes_with(&format!("sleep\0{time}\0")).pop());
    (id, format!("/proc/{pid}"))
}

fn wait_for_end(process: &str) {
    until("the end of the job's processes", || {
        (!std::path::Path::new(process).exists()).then_some(())
    });
}

#[test]
fn a_job_is_submitted_retried_and_found() {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "1", &[]);
    let cli = Cli::of(&node);
    let submitted =
        cli.run(&words("job submit resize --data 0 --tag big --retries 1 --backoff 0s"));
    assert_eq!(submitted.text(), "resize-1\n");
    assert!(submitted.stderr.contains("no worker takes this type"), "{}", submitted.stderr);
    let handler = "read width; echo try $ASPEN_ATTEMPT; [ $width != 0 ] && echo $((width * 2)) > $ASPEN_RESULT";
    let _worker = Worker(
        cli.start(&[&words("-q job worker start --type resize -- sh -c")[..], &[handler]].concat()),
    );
    assert_eq!(cli.run(&words("job submit resize --data 100 --wait")).text(), "200\n");
    assert_eq!(cli.run(&words("job wait resize-1")).code, 1);
    let log = cli.run(&words("job logs resize-1 --follow"));
    assert!(log.text().starts_with("try 1\n") && log.text().ends_with("try 2\n"), "{}", log.text());
    let failed = cli.json(&words("job ls --status failed --tag big")).json();
    assert_eq!(
        (&failed["count"], &failed["items"][0]["error"]),
        (&json!(1), &json!("exit code 1"))
    );
    assert_eq!(cli.json(&words("job retry --status failed --yes")).json()["count"], 1);
    assert_eq!(cli.json(&words("job wait resize-1")).document()["attempts"], 4);
    let status = &cli.json(&words("job status")).json()["items"][0];
    assert_eq!([&status["workers"], &status["completed"], &status["failed"]], [1, 1, 1]);
    for (line, code) in [
        ("job cancel resize-2", 1),
        ("job rm resize-2", 2),
        ("job rm resize-2 --yes", 0),
        ("job show resize-2", 3),
        ("job show 2", 2),
        ("job submit resize --idempotency-key=", 2),
        ("job worker start --type resize -- ./no-such-program", 2),
    ] {
        assert_eq!(cli.run(&words(line)).code, code, "{line}");
    }
    assert_eq!(cli.run(&words("job submit resize --data {")).code, 2);
    // Data above 1.5 MiB travels as a blob.
    let large = format!("7\n{}", " ".repeat(2 << 20));
    assert_eq!(
        cli.run_with(&words("job submit resize --wait --data-file -"), large.as_bytes()).text(),
        "14\n"
    );
}

#[test]
fn a_script_gets_its_secrets_and_stays_within_its_limits() {
    let folder = TempDir::new().unwrap();
    let node = keeper(&folder, &[]);
    let cli = Cli::of(&node);
    let _worker = worker(
        &cli,
        "--allow-shell --sandbox none --max-memory 20MiB --max-processes 20 --max-output 100kb",
    );
    assert_eq!(cli.run(&words("secret put app/db password=hunter2")).code, 0);
    let text = "echo \"$PASSWORD ${#PASSWORD} $1 [$ASPEN_TICKET]\"; cat >&2; exit 7";
    let run = words("job run --file - --secrets app/db --data [1] -- $(reboot)");
    let ran = cli.run_with(&run, text.as_bytes());
    assert_eq!((ran.code, ran.text()), (7, "*** 7 $(reboot) []\n[1]\n"), "{}", ran.stderr);
    assert!(!shown(&cli, "shell-1").to_string().contains("hunter2"));
    let renamed =
        script(&cli, &words("--secrets app/db --data 1.10"), "cat > new; mv new $ASPEN_RESULT");
    assert_eq!(cli.run(&["job", "wait", renamed["id"].as_str().unwrap()]).text(), "1.10\n");
    // The keeper leads a session without a terminal.
    assert_eq!(
        script(&cli, &[], "[ $(cut -d' ' -f6 /proc/$$/stat) = $PPID ]")["status"],
        "completed"
    );
    for (flags, text, error) in [
        (&[][..], "ln -sf /etc/passwd $ASPEN_RESULT", "at most 1.5 MiB"),
        (&[], "kill $PPID; sleep 0.1; exit 3", "exit code 3"),
        (&[], "kill -9 $PPID; sleep 600", "raise its --max-crashes"),
        (&[], "head -c 100M /dev/zero | tail | sleep 600", "(--max-memory)"),
        (&[], "for _ in $(seq 30); do sleep 600 & done; wait", "(--max-processes)"),
        (&[], "yes; sleep 600", "(--max-output)"),
        (&["--time-limit", "100ms"], "trap 'exit 0' TERM; sleep 600 & wait", "timeout after 100ms"),
        (&[], "#!/no/such/program", "No such file or directory (os error 2)"),
    ] {
        let job = script(&cli, flags, text);
        assert!(job["error"].as_str().is_some_and(|text| text.ends_with(error)), "{job}");
    }
}

#[test]
#[ignore = "cargo xtask test jobs"]
fn no_process_outlives_its_attempt() {
    end_attempts("none");
    end_attempts("bwrap");
}

fn end_attempts(sandbox: &str) {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "1", &[]);
    let cli = Cli::of(&node);
    let mut first = worker(&cli, &format!("--allow-shell --sandbox {sandbox}"));
    let (id, process) = sleeper(&cli);
    assert_eq!(cli.run(&["job", "cancel", &id]).code, 0);
    assert_eq!(cli.json(&["job", "wait", &id]).document()["status"], "cancelled");
    wait_for_end(&process);
    // A worker that is told to stop gives its job back.
    let (id, process) = sleeper(&cli);
    signal(&first.0, "TERM");
    assert!(first.0.wait().unwrap().success());
    wait_for_end(&process);
    let job = shown(&cli, &id);
    assert_eq!(
        [&job["status"], &job["failures"], &job["crashes"]],
        [&json!("pending"), &json!(0), &json!(0)]
    );
    assert_eq!(cli.run(&["job", "cancel", &id]).code, 0);
    // A worker that is killed takes its job with it.
    let second = worker(&cli, &format!("--allow-shell --sandbox {sandbox} --lease 3s"));
    let (id, process) = sleeper(&cli);
    drop(second);
    wait_for_end(&process);
    until("the loss of the worker", || (shown(&cli, &id)["crashes"] != 0).then_some(()));
}

#[test]
fn a_schedule_runs_a_script_and_a_waiting_worker_does_not_hold_up_its_node() {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "1", &[]);
    let cli = Cli::of(&node);
    let _worker = worker(&cli, "--allow-shell --sandbox none --pool db");
    assert_eq!(
        cli.run(&words("job schedule create tick --every 1s --pool db -- echo tock")).code,
        0
    );
    let last = || {
        cli.json(&words("job schedule show tick")).json()["last_job"].as_str().map(str::to_owned)
    };
    assert_eq!(cli.run(&["job", "logs", "-f", &until("a run", last)]).text(), "tock\n");
    let nightly = [
        "job",
        "schedule",
        "create",
        "nightly",
        "--cron",
        "0 3 * * *",
        "--type",
        "backup",
        "--timezone",
    ];
    assert_eq!(cli.run(&[&nightly[..], &["Europe/Bonn"]].concat()).code, 2);
    assert!(cli.run(&[&nightly[..], &["Asia/Tokyo"]].concat()).text().contains("03:00:00 JST"));
    assert_eq!(cli.run(&words("job schedule rm tick --yes")).code, 0);
    assert_eq!(cli.json(&words("job schedule ls")).json()["count"], 1);
    let (status, log) = node.stop();
    assert!(status.success() && !log.contains("before some requests had finished"), "{log}");
}

#[test]
fn a_schedule_follows_the_wall_clock_after_an_outage() {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "1", &[]);
    assert_eq!(
        Cli::of(&node).run(&words("job schedule create tick --every 1s --type tick")).code,
        0
    );
    // While something expires, log time does not catch up with the wall clock.
    assert_eq!(Cli::of(&node).run(&words("job submit other")).code, 0);
    node.kill();
    // The outage. A longer one only misses more runs.
    std::thread::sleep(std::time::Duration::from_secs(4));
    let node = start(&folder, "1", &[]);
    let cli = Cli::of(&node);
    until("missed runs", || {
        (cli.json(&words("job schedule show tick")).json()["missed"].as_u64() >= Some(3))
            .then_some(())
    });
}

#[test]
#[ignore = "cargo xtask test plugins"]
fn a_node_runs_a_module_within_the_limits_of_a_plugin() {
    // Building the plugins installs the compiler.
    let target = module("echo_plugin").ancestors().nth(4).unwrap().to_owned();
    let mut build =
        Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../../../examples/guests/build"));
    let built = build.arg("word-count").env("CARGO_TARGET_DIR", target).output().unwrap();
    assert!(built.status.success(), "{}", String::from_utf8_lossy(&built.stderr));
    let file = String::from_utf8(built.stdout).unwrap();
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "1", &[]);
    let cli = Cli::of(&node);
    let run = |file: &str, data| cli.run(&["job", "run", "--file", file.trim(), "--data", data]);
    assert_eq!(run(&file, r#"{"text": "a b c"}"#).text(), "counting 5 bytes\n{\"words\":3}\n");
    assert!(run(&file, "{}").stderr.contains("the data has no text"));
    // Its `run_job` loops for ever.
    let endless = b"\0asm\x01\0\0\0\x01\x10\x03\x60\0\x01\x7f\x60\x01\x7f\x01\x7f\x60\x02\x7f\x7f\x01\x7e\
        \x03\x04\x03\0\x01\x02\x05\x03\x01\0\x01\
        \x07\x38\x04\x06memory\x02\0\x11aspen_abi_version\0\0\x0daspen_reserve\0\x01\x07run_job\0\x02\
        \x0a\x14\x03\x04\0\x41\x01\x0b\x04\0\x41\x08\x0b\x08\0\x03\x40\x0c\0\x0b\0\x0b";
    let ran = cli.run_with(&words("job run --file -"), endless);
    assert!(ran.code == 1 && ran.stderr.contains("units of fuel"), "{}", ran.stderr);
    let top = cli.json(&words("top --once")).json();
    assert_eq!([&top["work"]["jobs"][0]["completed"], &top["work"]["jobs"][0]["failed"]], [1, 2]);
}

#[test]
fn commands_need_a_right_of_their_own() {
    let folder = TempDir::new().unwrap();
    let (node, cli, _) = guarded(&folder);
    let key = key_file(&node);
    let token = |capability| {
        issued(&folder, &cli, &["token", "create", "--key-file", &key, "--capability", capability])
    };
    let [jobs, mail, shell, workers, keys] =
        ["job:", "job:mail.", "shell", "worker:", "full:"].map(token);
    let run = |token: &str, line: &str| {
        cli.run(&[&["--json", "--token", token], &words(line)[..]].concat())
    };
    for (token, line, code) in [
        (&shell, "job run --detach -- true", 0),
        (&mail, "job submit mail.send", 0),
        (&shell, "job schedule create root --every 1h -- true", 0),
        (&mail, "job submit resize", 5),
        (&mail, "job submit mail.send --after shell-1", 5),
        (&keys, "job ls", 5),
        (&workers, "job submit resize", 5),
        (&workers, "job worker start --allow-shell --sandbox none", 5),
        (&jobs, "job worker start --type resize -- true", 5),
        (&jobs, "job run --detach --pool db -- true", 5),
        (&jobs, "job submit shell", 5),
        (&jobs, "job submit hook:deploy", 5),
        (&jobs, "job retry shell-1", 5),
        (&jobs, "job logs shell-1", 5),
        // The number of a job under another type names no job.
        (&jobs, "job cancel resize-1", 3),
        (&jobs, "job schedule create mine --every 1h -- true", 5),
        (&jobs, "job schedule create root --every 1h --type resize", 5),
        (&jobs, "job schedule run root", 5),
        (&jobs, "job schedule rm root --yes", 5),
    ] {
        assert_eq!(run(token, line).code, code, "{line}");
    }
    let listed = run(&jobs, "job ls").json();
    assert_eq!((&listed["count"], &listed["items"][0]["id"]), (&json!(1), &json!("mail.send-2")));
    assert_eq!(run(&jobs, "job schedule ls").json()["count"], 0);
    let _worker = Worker(
        cli.start(
            &[
                &["-q", "--token", &workers],
                &words("job worker start --type mail.send -- true")[..],
            ]
            .concat(),
        ),
    );
    assert_eq!(run(&mail, "job wait mail.send-2").code, 0);
}

#[test]
fn a_command_runs_again_without_a_retry_if_it_asks_or_its_keeper_is_killed() {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "1", &[]);
    let cli = Cli::of(&node);
    let _worker = worker(&cli, "--allow-shell --sandbox none");
    for first in ["echo 10ms > $ASPEN_RUN_AGAIN", "kill -KILL $PPID"] {
        let job = script(&cli, &[], &format!("test $ASPEN_ATTEMPT = 2 || {first}"));
        assert_eq!([&job["status"], &job["attempts"]], [&json!("completed"), &json!(2)], "{job}");
    }
    let killer = script(&cli, &["--max-crashes", "2"], "kill -KILL $PPID");
    assert!(killer["error"].as_str().unwrap().starts_with("crash"), "{killer}");
    for line in ["echo soon > $ASPEN_RUN_AGAIN", "echo 400d > $ASPEN_RUN_AGAIN"] {
        let invalid = cli.run(&["-q", "job", "run", "--", "sh", "-c", line]);
        assert!(invalid.stderr.contains("such as 30s"), "{}", invalid.stderr);
    }
}
