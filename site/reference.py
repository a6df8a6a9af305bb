"""The reference pages. Commands, settings and metrics come from the program, and the SDKs' pages from their source."""

import contextlib
import html
import os
import re
import shlex
import shutil
import subprocess
import tempfile
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
START_SECONDS = 120


def run(*words, **options):
    return subprocess.run(words, check=True, stdout=subprocess.PIPE, text=True, **options).stdout


def help_of(*words):
    # An empty environment, since the help shows the values of variables.
    return run(os.environ["ASPEN_PROGRAM"], *words, "--help", env={})


def subcommands(text):
    """The commands that a help lists. They come before its options."""
    lists = text.partition("\nOptions:\n")[0]
    # A long name has only one space before its summary.
    return [name for name in re.findall(r"^  ([a-z][\w-]*)(?:  | [A-Z])", lists, re.M) if name != "help"]


def describe(words):
    """The help of a command, and of all commands below it."""
    text = help_of(*words)
    summary, _, rest = re.sub(r"^Global options:\n(?:(?:  .*)?\n)*", "", text, flags=re.M).partition("\n")
    heading = "#" * min(len(words), 2)
    own = f"{heading} aspen {' '.join(words)}\n\n{html.escape(summary)}\n\n```text\n{rest.strip()}\n```\n\n"
    return own + "".join(describe([*words, name]) for name in subcommands(text))


def commands():
    overview = help_of()
    names = sorted(subcommands(overview))
    with ThreadPoolExecutor(os.cpu_count()) as pool:
        pages = dict(zip((f"commands/{name}.md" for name in names), pool.map(lambda name: describe([name]), names)))
    links = ", ".join(f"[{name}]({name}.md)" for name in names)
    return {"commands/index.md": f"# All commands\n\n{links}\n\n```text\n{overview}```\n", **pages}


def escape(text):
    """Plain text as Markdown. Words in backticks stay code."""
    parts = " ".join(text.split()).split("`")
    return "`".join(part if at % 2 else re.sub(r"([*_\[\]])", r"\\\1", html.escape(part)) for at, part in enumerate(parts))


def settings():
    rows = []
    for name, body in re.findall(r"^ {6}--([\w-]+).*\n((?:(?: {10}.*)?\n)+)", help_of("start"), re.M):
        body = " ".join(body.split())
        variable = re.search(r"\[env: (\w+)=?\]", body)
        default = re.search(r"\[default: ([^\]]*)\]", body)
        meaning = re.sub(r"\[(env|default): [^\]]*\]", "", body)
        facts = [f"- Default: {escape(default[1])}\n" if default else "", f"- Variable: `{variable[1]}`\n" if variable else ""]
        rows.append(f"## {name}\n\n{escape(meaning)}\n\n{''.join(facts)}\n")
    assert rows, "the help of `aspen start` has another layout"
    return (
        "# Settings\n\nEach setting of a node is a flag of `aspen start`, a variable, and a key of its settings file. "
        "A flag wins over a variable, and a variable over the file. "
        "Members [share some settings](../production.md#settings).\n\n"
        f"{''.join(sorted(rows))}"
    )


# A metric with a label appears only with its first row. Each of these commands causes such a metric.
FIRST_USES = {
    "aspen_jobs_pending": "job submit resize",
    "aspen_hook_waiting": "hook create deploy --on kv:app/* --job resize",
    "net_logs": "log append clicks a",
    "aspen_backup_last_success_timestamp_seconds": "backup schedule create {home}/backups --cron '0 3 * * *'",
}


def wait_for(node, home, path, names=()):
    """A page of the node, once it answers and has metrics with these names."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    end = time.monotonic() + START_SECONDS
    while node.poll() is None and time.monotonic() < end:
        with contextlib.suppress(OSError):
            address = Path(home, "node/http-address").read_text().strip().removeprefix("http://")
            text = opener.open(f"http://{address}{path}", timeout=START_SECONDS).read().decode()
            if all(f"# TYPE {name} " in text for name in names):
                return text
        time.sleep(0.2)
    raise RuntimeError(f"the node did not serve {path} {' '.join(names)}:\n{Path(home, 'log').read_text()}")


def scrape():
    """The metrics of a node with its ports open, after its first work."""
    with tempfile.TemporaryDirectory() as home:
        program = os.environ["ASPEN_PROGRAM"]
        env = {"HOME": home, "PATH": os.defpath}
        ports = [f"--{name}-port=0" for name in ("bind", "http", "etcd", "nats", "s3", "dns")]
        words = [program, "start", f"--data-dir={home}/node", f"--seal-key-file={home}/seal.key", *ports]
        with open(f"{home}/log", "w") as output:
            node = subprocess.Popen(words, env=env, stdout=output, stderr=output)
        try:
            wait_for(node, home, "/writablez")
            ticket = f"--ticket={home}/node/cluster-ticket.txt"
            for command in FIRST_USES.values():
                run(program, "--quiet", ticket, *shlex.split(command.format(home=home)), env=env)
            # The first scrape only starts the health check.
            return wait_for(node, home, "/metrics", [*FIRST_USES, "net_health_node_up"])
        finally:
            node.kill()
            node.wait()


def metrics():
    text = scrape()
    rows = []
    for name, meaning, kind, samples in re.findall(r"^# HELP (\S+) (.*)\n# TYPE \S+ (\w+)\n((?:[^#].*\n)*)", text, re.M):
        labels = sorted(set(re.findall(r'[{,](\w+)="', samples)) - {"le"})
        selector = f"{{{', '.join(labels)}}}" if labels else ""
        rows.append(f"- `{name}{selector}`, a {kind}<br>{escape(meaning)}\n")
    assert rows, f"the node has no metrics: {text}"
    return (
        "# Metrics\n\nA node has these metrics at [`/metrics`](../cluster.md#monitor). "
        "Some appear there only after the first use, such as those of jobs, hooks and backups.\n\n"
        "The list comes from one healthy node. It lacks a few metrics that need other members, faults or further "
        "settings, such as `aspen_raft_follower_*`, [`net_health_faults`](../operations.md) and `net_portmap_*`.\n\n"
        f"{''.join(sorted(rows))}"
    )


def typescript():
    tools = Path(os.environ["SITE_TOOLS"])
    # Inside the tools' folder, where the compiler finds the types of Node.js.
    with tempfile.TemporaryDirectory(dir=tools) as folder:
        shutil.copytree(ROOT / "sdk/typescript/src", f"{folder}/src")
        for name in "tsconfig.json", "package.json":
            shutil.copy(ROOT / "sdk/typescript" / name, folder)
        options = ["--plugin", "typedoc-plugin-markdown", "--outputFileStrategy", "modules", "--out", "out"]
        options += ["--readme", "none", "--name", "TypeScript API", "--hidePageHeader", "--useCodeBlocks", "--useHTMLAnchors"]
        options += ["--disableSources", "--excludePrivate", "--excludeInternal", "--excludeExternals"]
        options += ["--parametersFormat", "table", "--interfacePropertiesFormat", "table", "--skipErrorChecking"]
        run(tools / "node_modules/.bin/typedoc", "src/index.ts", *options, cwd=folder)
        return Path(folder, "out/README.md").read_text()


def rust():
    crates = os.environ["RUST_CRATES"].split()
    if not crates:
        return "# Rust API\n\nThis site was built without it. In a clone, run `cargo doc --open --package aspen-sdk`.\n"
    # In HTML, since Zensical rejects Markdown links to files that `build` adds later.
    links = "".join(f'<li><a href="rustdoc/{name.replace("-", "_")}/index.html">{name}</a></li>' for name in crates)
    return f"# Rust API\n\nBegin with `{crates[0]}`, which builds on the other crates.\n\n<ul>{links}</ul>\n"


def pages():
    """The Markdown of each page, by its path on the site."""
    go = run("go", "doc", "-all", ".", cwd=ROOT / "sdk/go")
    return {
        **commands(),
        "reference/settings.md": settings(),
        "reference/metrics.md": metrics(),
        "reference/rust.md": rust(),
        "reference/python.md": "# Python API\n\n::: aspen\n",
        "reference/typescript.md": typescript(),
        "reference/go.md": f"# Go API\n\n````text\n{go}````\n",
        "reference/c.md": f"# C API\n\n````c\n{(ROOT / 'sdk/c/aspen.h').read_text()}````\n",
    }
