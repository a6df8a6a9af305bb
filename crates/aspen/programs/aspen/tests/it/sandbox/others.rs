//! The same jobs in virtual machines and under `runc`. These tests need root, and emulation makes them slow.

use super::*;
use crate::installed::installed;

const RUNC: &str = "--sandbox oci --runtime runc";

/// The flags for virtual machines. `ACCEL=kvm` tests KVM.
fn vm() -> String {
    let kernel = installed("kernel/vmlinuz");
    let accel = std::env::var("ACCEL").unwrap_or_else(|_| "tcg".to_owned());
    format!("--sandbox vm --accel {accel} --kernel {}", kernel.display())
}

/// Input, output, a result, archives, a cancel and a killed worker, with the folders of jobs on a disk.
fn live_and_die(kind: &str) {
    let folder = TempDir::new().unwrap();
    let open = open_folder();
    let jobs = open_folder();
    let node = start(&folder, "1", &[]);
    let cli = Cli::of(&node);
    let flags = format!("{kind} --work-dir {}", jobs.path().display());
    let (mut worker, _) = worker(&node, open.path(), None, &flags);
    let submit = |data: Value| {
        cli.json(&["job", "submit", "shell", "--wait", "--data", &data.to_string()]).json()
    };
    let log = |id: &str| cli.run(&["job", "logs", id]).text().to_owned();
    let first = submit(json!({
        "args": ["sh", "-c", "cat > made; seq 200000 > /dev/stderr"],
        "input": "from the first job",
        "pack": { "artifacts": { "paths": ["made"] } },
    }));
    let numbers: String = (1..=200_000).map(|number| format!("{number}\n")).collect();
    assert!(log(first["id"].as_str().unwrap()) == numbers);
    let second = submit(json!({
        "args": ["sh", "-c", "cat made > $ASPEN_RESULT"],
        "unpack": [{ "blob": first["result"]["artifacts"]["blob"] }],
    }));
    assert_eq!(second["result"], "from the first job");

    let begin = || {
        let text = "trap 'echo goodbye; exit' TERM; echo hello; sleep 600 & wait";
        let id = run(&cli, &["--detach"], text).text().trim().to_owned();
        let mut follow = isolated(program());
        follow.env("ASPEN_TICKET", crate::process::ticket_path(node.folder()));
        let mut follow = Worker(
            follow.args(["job", "logs", "--follow", &id]).stdout(Stdio::piped()).spawn().unwrap(),
        );
        let mut lines = BufReader::new(follow.0.stdout.take().unwrap()).lines().map(Result::unwrap);
        assert_eq!(lines.next().unwrap(), "hello");
        (id, lines, follow)
    };
    let (id, lines, _follow) = begin();
    cli.run(&["job", "cancel", &id]);
    assert_eq!(lines.collect::<Vec<_>>(), ["goodbye"]);
    assert_eq!(cli.json(&["job", "show", &id]).json()["status"], "cancelled");

    let _running = begin();
    worker.0.kill().unwrap();
    until("an empty folder", || fs::read_dir(jobs.path()).unwrap().next().is_none().then_some(()));
}

#[test]
#[ignore = "cargo xtask test machines"]
fn a_hostile_job_fails_alone_in_a_virtual_machine() {
    let vm = vm();
    attack(None, &vm);
}

#[test]
#[ignore = "cargo xtask test machines"]
fn a_virtual_machine_has_the_same_files_logs_and_cancel() {
    let vm = vm();
    live_and_die(&vm);
    use_image_network_and_mounts(&vm, HOST_OF_GUEST);
}

#[test]
#[ignore = "cargo xtask test machines"]
fn runc_confines_and_serves_jobs_in_the_same_way() {
    attack(None, RUNC);
    live_and_die(RUNC);
    use_image_network_and_mounts(RUNC, "127.0.0.1");
}
