"""Runs three nodes under a steady load in every system, with a fault each minute, and reports what grows."""

import argparse
import json
import re
import signal
import sys
import threading
from pathlib import Path

import command_loads
import protocol_loads
import report
from clients import Http
from members import Members

LOADS = {load.__name__.lower(): load for load in protocol_loads.ALL + command_loads.ALL}
SAMPLE_SECONDS = 5
FAULT_SECONDS = 10
# Some retentions have no setting, and last up to 15 minutes. They must have passed before the second half.
JUDGED_MINUTES = 40
# A load that fails more often does not stress its system.
MAX_FAILED_PART = 0.25


def options():
    parser = argparse.ArgumentParser(prog="cargo xtask soak", description=__doc__)
    add = parser.add_argument
    add("--minutes", type=float, default=20, help=f"default: 20. Growth fails a run of {JUDGED_MINUTES} or more")
    add("--full", action="store_true", help="also build and load WebAssembly plugins and the SQL engine")
    add("--only", nargs="+", choices=LOADS, metavar="LOAD", help=f"some of the loads: {', '.join(LOADS)}")
    add("--pace", type=float, default=1, help="multiplies the rates, so that a leak shows sooner")
    add("--output", type=Path, metavar="FOLDER", help="for charts, logs and samples; default: target/soak")
    return parser.parse_args()


def sample(samples, stop):
    while not stop.wait(SAMPLE_SECONDS):
        samples.take()


def save_metrics(cluster, name):
    """The difference between two of these files often names what grows."""
    metrics = Http(cluster, "http", {"Authorization": f"Bearer {cluster.token}"}).send("GET", "/metrics")
    (cluster.output / f"metrics-{name}.txt").write_bytes(metrics)


def harm_each_minute(cluster, loads, samples, minutes, stop):
    """Returns at the end of the run, after Ctrl-C, or after a crash."""

    def wait_until(minute):
        return not stop.wait(60 * (min(minute, minutes) - samples.minute())) and minute <= minutes

    turn = 0
    while wait_until(turn + 0.5) and not cluster.ended():
        if turn == minutes // 2:
            save_metrics(cluster, "middle")
        fault = cluster.harm(turn, lambda: stop.wait(FAULT_SECONDS))
        turn += 1
        wait_until(turn)
        values = "  ".join(f"{samples.steady(name)[-1][1]:.0f} {name.replace(', ', ' ')}" for name in report.GOALS)
        steps, failed = sum(len(it.done) for it in loads), sum(len(it.failures) for it in loads)
        lost = sum(len(it.losses) for it in loads)
        print(f"{turn:3} min  {values}  {steps} steps, {failed} failed, {lost} lost  {fault}", flush=True)


def problems_of(load, samples):
    """Checks the data of a load that has stopped."""
    if not any(load.attempt(load.verify) for _ in range(3)):
        yield f"{load.name}: the last check has failed"
    yield from load.losses[:3]
    if not load.done or samples.minute(load.done[-1][0]) < samples.minute() - 5:
        yield f"{load.name}: no step has succeeded in the last five minutes"
    elif len(load.failures) > MAX_FAILED_PART * (len(load.done) + len(load.failures)):
        yield f"{load.name}: too many steps have failed"


def soak(cluster, loads, chosen, stop):
    """The samples of a run, and all its problems except growth."""
    samples, problems = report.Samples(cluster), []
    samples.take()
    threads = [threading.Thread(target=load.repeat, args=[stop, chosen.pace]) for load in loads]
    threads.append(threading.Thread(target=sample, args=[samples, stop]))
    for thread in threads:
        thread.start()
    try:
        harm_each_minute(cluster, loads, samples, chosen.minutes, stop)
        save_metrics(cluster, "end")
    except Exception as error:
        problems.append(f"the run has ended early: {error!r}")
    stop.set()
    for thread in threads:
        thread.join()
    for number in cluster.numbers:
        if number in cluster.ended():
            problems.append(f"node {number} has crashed")
        log = (cluster.output / f"node-{number}.log").read_text(errors="replace")
        problems += [f"node {number}: {line}" for line in re.findall(r".*(?:panicked| ERROR ).*", log)[:3]]
    return samples, problems + [problem for load in loads for problem in problems_of(load, samples)]


def summarise(samples, loads, problems, output):
    """Prints the summary and writes the files. Returns whether the run has passed."""
    growth, missed = report.growth_table(samples)
    notes = []
    if round(samples.steady("threads")[-1][0]) >= JUDGED_MINUTES:
        problems = problems + [f"{name}: grows too much" for name in missed]
    else:
        notes = [f"Growth is not judged: caches and retentions still fill in runs below {JUDGED_MINUTES} minutes."]
    verdict = [f"FAILED  {problem}" for problem in problems] or ["ok"]
    summary = "\n".join([*growth, "", *report.load_table(loads), "", *notes, *verdict])
    (output / "samples.json").write_text(json.dumps(samples.charts))
    (output / "soak.html").write_text(report.page(samples, loads, summary))
    print(f"\n{summary}\nCharts: {output / 'soak.html'}")
    return not problems


def main():
    chosen, stop = options(), threading.Event()
    for number in [signal.SIGINT, signal.SIGTERM, signal.SIGHUP]:
        signal.signal(number, lambda *_: stop.set())
    chosen.output.mkdir(parents=True, exist_ok=True)
    for name in ["node-1.log", "node-2.log", "node-3.log", "followers.log", "errors.log", "metrics-middle.txt"]:
        (chosen.output / name).unlink(missing_ok=True)
    names = chosen.only or [name for name, load in LOADS.items() if chosen.full or not load.needs_full_build]
    with Members(chosen.output) as cluster:
        loads = [LOADS[name](cluster) for name in names]
        for load in loads:
            load.prepare()
        print(f"{len(loads)} loads run for {chosen.minutes:g} minutes, with data in {cluster.home}", flush=True)
        samples, problems = soak(cluster, loads, chosen, stop)
    return summarise(samples, loads, problems, chosen.output)


if __name__ == "__main__":
    sys.exit(0 if main() else 1)
