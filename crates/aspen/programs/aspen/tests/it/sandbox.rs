//! Hostile jobs in the sandbox, under a root worker and under an ordinary user's worker.

mod others;

use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cli::{Cli, program};
use crate::cluster::start;
use crate::jobs::{Worker, processes_with, script, words};
use crate::process::{Node, ticket, until};
use crate::ran::{Ran, isolated};

/// The user `daemon`, which Linux systems have.
const OTHER_USER: u32 = 1;
/// The loopback address of the worker's machine, as a virtual machine sees it.
const HOST_OF_GUEST: &str = "10.0.2.2";
const LIMITS: &str = "--slots 2 --max-memory 64MiB --max-disk 8MiB --max-processes 30";

fn is_root() -> bool {
    Command::new("id").arg("-u").output().unwrap().stdout == b"0\n"
}

/// A folder that all users can read.
fn open_folder() -> TempDir {
    let folder = TempDir::new().unwrap();
    fs::set_permissions(folder.path(), fs::Permissions::from_mode(0o755)).unwrap();
    folder
}

/// Starts a worker with its ticket in a file, in a variable and in an open file. Returns its sandbox too.
fn worker(node: &Node, open: &Path, user: Option<u32>, flags: &str) -> (Worker, String) {
    let text = ticket(node.folder()).to_text().expose().to_owned();
    fs::write(open.join("ticket"), &text).unwrap();
    // Another user may be unable to reach the build folder.
    let own = open.join("aspen");
    if !own.exists() && fs::hard_link(program(), &own).is_err() {
        fs::copy(program(), &own).unwrap();
    }
    let mut command = isolated(Path::new("/bin/sh"));
    command.arg("-c").arg(format!("exec ./aspen job worker start --allow-shell {flags} 7<ticket"));
    command.env("ASPEN_TICKET", text).env("PATH", "/usr/bin:/bin:/usr/sbin").current_dir(open);
    if let Some(user) = user {
        command.uid(user).gid(user);
    }
    let mut worker = Worker(command.stderr(Stdio::piped()).spawn().unwrap());
    let said = BufReader::new(worker.0.stderr.as_mut().unwrap()).lines().map(Result::unwrap);
    let mut seen = Vec::new();
    let mut said = said.inspect(|line| seen.push(line.clone()));
    let sandbox = said.find_map(|line| Some(line.strip_prefix("sandbox: ")?.to_owned()));
    let sandbox = sandbox.unwrap_or_else(|| panic!("{seen:?}"));
    (worker, sandbox)
}

fn run(cli: &Cli, flags: &[&str], text: &str) -> Ran {
    cli.run_with(&[&words("-q job run --file -"), flags].concat(), text.as_bytes())
}

fn fails_with(job: &Value, part: &str) -> bool {
    job["error"].as_str().is_some_and(|error| error.contains(part))
}

fn attack(user: Option<u32>, kind: &str) {
    let folder = TempDir::new().unwrap();
    let open = open_folder();
    let node = start(&folder, "1", &[]);
    let cli = Cli::of(&node);
    let (_worker, sandbox) = worker(&node, open.path(), user, &format!("{LIMITS} {kind}"));
    let neighbor = "job run --detach --env SECRET=of-the-neighbor -- sleep 600";
    let neighbor = cli.run(&words(neighbor)).text().trim().to_owned();
    let status = || cli.json(&["job", "show", &neighbor]).json()["status"].clone();
    until("the neighbor", || (status() == "running").then_some(()));
    assert_eq!(cli.json(&words("job worker ls")).json()["items"][0]["sandbox"], sandbox);
    assert_eq!(
        sandbox.contains("no hard limit on memory"),
        !sandbox.contains("cgroup") && !sandbox.starts_with("vm"),
        "{sandbox}"
    );

    let ticket = open.path().join("ticket");
    let http = node.field("http").replace(':', "/");
    let attempts = [
        &format!("cat {}", ticket.display()),
        "cat <&7",
        "cat /etc/shadow",
        "cat /proc/*/environ /proc/*/cmdline | grep -a 'ASPEN_TICKE[T]\\|of-the-neighbo[r]'",
        &format!("echo > /dev/tcp/{http}"),
        &format!("echo > /dev/tcp/{}", http.replace("127.0.0.1", HOST_OF_GUEST)),
        "touch /usr/bin/mine",
        "touch /dev/mine",
        "unshare --user true",
        "grep 'Seccomp:.0' /proc/self/status",
        "[ $(id -u) = 0 ]",
    ];
    let each =
        attempts.map(|it| format!("({it}) >/dev/null 2>&1 && echo \"line $LINENO\"\n")).concat();
    let ran = run(&cli, &[], &format!("#!/bin/bash\n{each}touch ~/a /tmp/a; pwd > /dev/stdout"));
    assert_eq!((ran.code, ran.text()), (0, "/job/work\n"), "{}", ran.stderr);

    for (text, error) in [
        ("#!/bin/bash\nf() { f | f & }; f; while :; do :; done", "(--max-processes)"),
        ("head -c 200M /dev/zero | tail | sleep 600", "(--max-memory)"),
        ("cat /dev/zero > /tmp/large", "(--max-disk)"),
        ("kill -9 $PPID -1; exit 3", "exit code 3"),
        (&format!("ln -sf {} $ASPEN_RESULT", ticket.display()), "$ASPEN_RESULT is not a file"),
        (
            "#!/no/such/program",
            if kind.contains("oci") { "exit code 127" } else { "no such program" },
        ),
    ] {
        let job = script(&cli, &[], text);
        assert!(fails_with(&job, error), "{text}: {job}");
    }
    let swap = format!("cd /; mv job old; mkdir job; ln -s {} job/work", open.path().display());
    for (data, error) in [
        (
            json!({ "args": ["ln", "-s", "/etc/shadow", "ticket"] }),
            "ticket leads out of the folder",
        ),
        (json!({ "args": ["sh", "-c", swap] }), "no file matches ticket"),
        (json!({ "args": ["true"], "env": { "A": "\0--bind\0/\0/host" } }), "zero byte"),
        (json!({ "args": ["true"], "network": "host" }), "--allow-network"),
    ] {
        let mut data = data;
        data["pack"] = json!({ "artifacts": { "paths": ["ticket"] } });
        let job = cli.json(&["job", "submit", "shell", "--wait", "--data", &data.to_string()]);
        assert!(fails_with(&job.document(), error), "{}", job.text());
    }
    assert_eq!(status(), "running");
}

#[test]
#[ignore = "cargo xtask test jobs"]
fn a_hostile_job_fails_alone_under_bubblewrap() {
    attack(None, "");
}

#[test]
#[ignore = "cargo xtask test jobs"]
fn a_hostile_job_fails_alone_under_an_ordinary_user() {
    // Without root, the other test does this.
    if is_root() {
        attack(Some(OTHER_USER), "");
    }
}

#[test]
#[ignore = "cargo xtask test jobs"]
fn forks_share_their_memory_and_a_folder_on_a_disk_has_a_limit() {
    let folder = TempDir::new().unwrap();
    let open = open_folder();
    let node = start(&folder, "1", &[]);
    let cli = Cli::of(&node);
    let jobs = open.path().join("jobs");
    fs::create_dir(&jobs).unwrap();
    fs::set_permissions(&jobs, fs::Permissions::from_mode(0o777)).unwrap();
    let user = is_root().then_some(OTHER_USER);
    let (_worker, sandbox) = worker(&node, open.path(), user, &format!("{LIMITS} --work-dir jobs"));
    assert!(sandbox.ends_with("disk"), "{sandbox}");
    let forks = "a=$(head -c 12M /dev/zero | tr '\\0' a); for _ in $(seq 9); do (sleep 0.5; :) & done; wait";
    assert_eq!(script(&cli, &[], forks)["status"], "completed");
    let fill = "mkdir closed; touch closed/a; chmod 0 closed; for n in 1 2 3; do head -c 4M /dev/zero > $n; done";
    assert!(fails_with(&script(&cli, &[], &format!("{fill}; sleep 600")), "(--max-disk)"));
    assert_eq!(fs::read_dir(&jobs).unwrap().count(), 0);
}

/// Makes a system that has only a shell.
fn tiny_system(root: &Path) {
    let libraries =
        String::from_utf8(Command::new("ldd").arg("/bin/sh").output().unwrap().stdout).unwrap();
    for file in libraries.split_whitespace().filter(|word| word.starts_with('/')).chain(["/bin/sh"])
    {
        let copy = root.join(&file[1..]);
        fs::create_dir_all(copy.parent().unwrap()).unwrap();
        fs::copy(file, copy).unwrap();
    }
    fs::hard_link(root.join("bin/sh"), root.join("bin/twin")).unwrap();
    fs::write(root.join("version"), "tiny\n").unwrap();
}

#[test]
#[ignore = "cargo xtask test jobs"]
fn a_job_gets_an_image_the_network_and_mounts_as_the_worker_allows() {
    use_image_network_and_mounts("", "127.0.0.1");
}

fn use_image_network_and_mounts(kind: &str, host: &str) {
    let folder = TempDir::new().unwrap();
    let open = open_folder();
    let node = start(&folder, "1", &[]);
    let cli = Cli::of(&node);
    let shared = open.path().join("shared");
    let image = folder.path().join("image");
    fs::create_dir(&shared).unwrap();
    fs::set_permissions(&shared, fs::Permissions::from_mode(0o777)).unwrap();
    let _worker = worker(
        &node,
        open.path(),
        None,
        &format!("--allow-network --mount shared:rw --max-image 30MiB --max-disk 8MiB {kind}"),
    );
    let http = node.field("http").replace("127.0.0.1", host).replace(':', "/");
    let call =
        format!("#!/bin/bash\necho > /dev/tcp/{http} && echo done > {}/file", shared.display());
    assert_eq!([&[][..], &["--network", "host"]].map(|flags| run(&cli, flags, &call).code), [1, 0]);
    assert_eq!(fs::read(shared.join("file")).unwrap(), b"done\n");
    // A mount has no limit, a variable has any name, and a job may signal its own group.
    let large =
        format!("dd if=/dev/zero of={}/large bs=1M seek=99 count=1 status=none", shared.display());
    let text = format!("#!/bin/bash\ntrap '' INT; kill -INT 0; {large} && printenv a.b");
    let ran = run(&cli, &["--env", "a.b=c"], &text);
    assert_eq!((ran.code, ran.text()), (0, "c\n"), "{}", ran.stderr);
    assert_eq!(fs::metadata(shared.join("large")).unwrap().len(), 100 << 20);

    tiny_system(&image);
    symlink(open.path(), image.join("way-out")).unwrap();
    let flags = ["--image", image.to_str().unwrap()];
    let look = "read name < /version; twin -c \"echo $name\"; [ ! -w /bin ] && [ ! -e /way-out/ticket ] && [ ! -e /etc ]";
    for _ in 0..2 {
        let ran = run(&cli, &flags, look);
        assert_eq!((ran.code, ran.text()), (0, "tiny\n"), "{}", ran.stderr);
    }
    fs::File::create(image.join("large")).unwrap().set_len(31 << 20).unwrap();
    assert!(fails_with(&script(&cli, &flags, "true"), "(--max-image)"));
    assert_eq!(run(&cli, &[&flags[..], &["--delay", "2d"]].concat(), "true").code, 2);
    assert_eq!(run(&cli, &["--image", image.join("version").to_str().unwrap()], "true").code, 2);
}

#[test]
#[ignore = "cargo xtask test jobs"]
fn a_worker_refuses_to_start_without_a_sandbox_or_with_a_token_in_view() {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "1", &[]);
    let start = |path: &Path, flags: &[&str]| {
        let mut command = isolated(program());
        command.env("ASPEN_TICKET", crate::process::ticket_path(node.folder())).env("PATH", path);
        command
            .env("ASPEN_TOKEN", path.join("token"))
            .args(words("job worker start --allow-shell"))
            .args(flags);
        Ran::finish(command, b"")
    };
    let open = open_folder();
    let token = crate::git::token(&node, "worker", &["worker:shell"]);
    let file = open.path().join("token");
    fs::write(&file, token).unwrap();
    fs::set_permissions(&file, fs::Permissions::from_mode(0o600)).unwrap();
    let missing = start(open.path(), &[]);
    assert!(missing.code != 0 && missing.stderr.contains("--sandbox none"), "{}", missing.stderr);
    fs::write(open.path().join("bwrap"), "#!/bin/sh\necho no namespaces here; exit 1").unwrap();
    fs::set_permissions(open.path().join("bwrap"), fs::Permissions::from_mode(0o755)).unwrap();
    let broken = start(open.path(), &[]);
    assert!(broken.code != 0 && broken.stderr.contains("no namespaces here"), "{}", broken.stderr);
    let flags = ["--mount", open.path().to_str().unwrap()];
    assert!(start(open.path(), &flags).stderr.contains("jobs must not read"));
    let flags = ["--mount", node.folder().to_str().unwrap()];
    assert!(start(open.path(), &flags).stderr.contains("cluster-ticket.txt"));
    let nested = start(open.path(), &words("--mount /usr/bin --mount /usr:rw"));
    assert!(nested.stderr.contains("one is inside the other"), "{}", nested.stderr);
    assert_eq!(start(open.path(), &words("--sandbox none --allow-network")).code, 2);
}

#[test]
#[ignore = "cargo xtask test jobs"]
fn a_keeper_that_does_not_react_is_killed_with_its_job() {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "1", &[]);
    let cli = Cli::of(&node);
    let open = open_folder();
    let _worker = worker(&node, open.path(), None, "--sandbox none --max-time 1s");
    let job = script(&cli, &[], "kill -STOP $PPID; sleep 600");
    assert!(fails_with(&job, "(--max-time)"), "{job}");
}

#[test]
#[ignore = "cargo xtask test jobs"]
fn a_job_ends_when_its_worker_and_its_keeper_are_killed() {
    let folder = TempDir::new().unwrap();
    let node = start(&folder, "1", &[]);
    let cli = Cli::of(&node);
    let open = open_folder();
    for (number, sandbox) in ["none", "bwrap"].into_iter().enumerate() {
        let flags = format!("--sandbox {sandbox} --pool p{number}");
        let (worker, _) = worker(&node, open.path(), None, &flags);
        let time = format!("600.{}{number}", worker.0.id());
        cli.run(&words(&format!("job run --detach --pool p{number} -- sleep {time}")));
        let sleep = format!("sleep\0{time}\0");
        until("the job", || (!processes_with(&sleep).is_empty()).then_some(()));
        let is_child = |pid: &String| {
            let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
            status.contains(&format!("PPid:\t{}\n", worker.0.id()))
        };
        let keeper = processes_with("./aspen\0keep-job\0").into_iter().find(is_child).unwrap();
        // A stopped process can do nothing more.
        for signal in ["-STOP", "-KILL"] {
            let mut kill = Command::new("sh");
            kill.arg("-c").arg(format!("kill {signal} {} {keeper}", worker.0.id()));
            assert!(kill.status().unwrap().success());
        }
        until("the end of the job", || processes_with(&sleep).is_empty().then_some(()));
    }
}
