"""The shops on three real nodes, with a token that has only the rights of the guide. Start it with ./run."""

import collections
import concurrent.futures
import contextlib
import http.server
import io
import itertools
import json
import logging
import os
import re
import signal
import subprocess
import sys
import tempfile
import threading
import time
import types
import unittest
from pathlib import Path

import aspen.blocking
from oteltest.sink import HttpSink

SHOP = Path(__file__).resolve().parents[1]
BUILD = Path(os.environ["SHOP_BUILD"])
PYTHON = [sys.executable, str(SHOP / "shop.py")]
TYPESCRIPT = ["node", str(BUILD / "shop.mjs")]
RIGHTS = re.search(r"--capability=\{(.*)\}", (SHOP / "README.md").read_text())[1].split(",")
NUMBERS = itertools.count()


def until(what, look):
    end = time.monotonic() + 180
    while True:
        with contextlib.suppress(aspen.Unavailable, aspen.TimedOut, subprocess.CalledProcessError):
            if found := look():
                return found
        assert time.monotonic() < end, f"waited in vain for {what}"
        time.sleep(0.2)


def cli(*words):
    return subprocess.run(["aspen", "--quiet", *words], check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


def join_chunks(handler, parse=http.server.BaseHTTPRequestHandler.parse_request):
    """Node.js sends its spans in chunks, which Python's HTTP server cannot read."""
    is_valid = parse(handler)
    if is_valid and handler.headers["Transfer-Encoding"] == "chunked":
        body = b""
        while size := int(handler.rfile.readline(), 16):
            body += handler.rfile.read(size + 2)[:size]
        handler.rfile, handler.headers["Content-Length"] = io.BytesIO(body), str(len(body))
    return is_valid


class Process(subprocess.Popen):
    def __init__(self, *command, **variables):
        self.output = Path(f"output-{next(NUMBERS)}")
        with self.output.open("w") as file:
            super().__init__(command, stdout=file, stderr=file, env={**os.environ, **variables})

    def says(self, pattern):
        def look():
            text = self.output.read_text()
            assert self.poll() is None, text
            return re.search(pattern, text)

        return until(pattern, look)[0]

    def end(self, how=signal.SIGKILL):
        self.send_signal(how)
        self.wait(120)


class Shop(unittest.TestCase):
    def setUp(self):
        os.chdir(self.enterContext(tempfile.TemporaryDirectory()))
        os.environ.update(HOME=os.getcwd(), XDG_CONFIG_HOME=os.getcwd(), XDG_RUNTIME_DIR=os.getcwd())
        self.nodes = [self.node(0, "init")]
        cli("login", self.nodes[0].says(r"aspen-login-\S+(?=\s)"), "--no-git")
        for at in (1, 2):
            invitation = re.search(r"aspen-invite-\S+", cli("cluster", "invite"))[0]
            self.nodes.append(self.node(at, "join", invitation))
        self.cluster = self.enterContext(aspen.blocking.connect())
        until("three nodes", lambda: cli("log", "create", "ready", "--replicas", "3"))
        self.wait_for_health()
        self.login = cli("token", "create", "shop", "--login", *(f"--capability={right}" for right in RIGHTS))

    def wait_for_health(self):
        until("health", lambda: json.loads(cli("--json", "cluster", "health"))["status"] == "healthy")

    def start(self, *command, **variables):
        process = Process(*command, **variables)
        self.addCleanup(process.end)
        return process

    def node(self, at, *words):
        flags = f"--data-dir node{at} --host 127.0.0.1 --bind-port 470{at} --http-port 708{at} --machine m{at}"
        return self.start("aspen", *words, *flags.split())

    def shop(self, command):
        process = self.start(*command, ASPEN_LOGIN=self.login)
        process.says("the shop is open")
        return process

    def revenue(self):
        return [event.value["cents"] for event in self.cluster.log("revenue").read()]

    @contextlib.contextmanager
    def repeating(self, work, threads=1):
        """Repeats work during the block, and fails if it has failed."""
        stop = threading.Event()

        def repeat():
            while not stop.is_set():
                work()

        with concurrent.futures.ThreadPoolExecutor(threads) as pool:
            running = [pool.submit(repeat) for _ in range(threads)]
            try:
                yield
            finally:
                stop.set()
        for thread in running:
            thread.result()

    def test_each_order_counts_once_through_all_faults(self):
        orders = []

        def buy():
            order = {"id": f"o{len(orders)}", "user": f"u{len(orders) % 7}", "cents": 1 + len(orders)}
            # The customer repeats an order until it is confirmed.
            with contextlib.suppress(aspen.Error):
                self.cluster.call("shop.order", order, idempotent=True, timeout=10)
                orders.append(order)
            time.sleep(0.2)

        def continues(after):
            next, begun = len(orders) + 2, time.monotonic()
            until(f"a payment after {after}", lambda: self.cluster.get(f"paid/o{next}"))
            until(f"the daemon after {after}", lambda: len(self.revenue()) > next)
            print(f"{after}: continued after {time.monotonic() - begun:.1f} s", file=sys.stderr)

        shops = [self.shop(PYTHON), self.shop(TYPESCRIPT)]
        with self.repeating(buy):
            continues("the start")
            for at, how in itertools.product((0, 1), (signal.SIGKILL, signal.SIGTERM)):
                shops[at].end(how)
                continues(f"{how.name} of shop {at}")
                shops[at] = self.shop(shops[at].args)
            shops[0].send_signal(signal.SIGSTOP)
            continues("a frozen shop")
            shops[0].send_signal(signal.SIGCONT)
            self.harm_nodes(continues)
            self.assertEqual([shop.output.read_text() for shop in shops if shop.poll() is not None], [])

            Path("bug.py").write_text((SHOP / "shop.py").read_text().replace('["cents"]', '["cnets"]'))
            for shop in shops:
                shop.end(signal.SIGTERM)
            buggy = self.shop([sys.executable, "bug.py"])
            buggy.says("failed in attempt 3")
            until("the reason", lambda: "cnets" in cli("daemon", "show", "totals"))
            buggy.end(signal.SIGTERM)
            self.shop(PYTHON)
            continues("a bug")
        # The last order may have been stored without a confirmation.
        count = len(orders)
        until("the last order", lambda: buy() or len(orders) > count)
        self.check_books(orders)

    def harm_nodes(self, continues):
        for at, how in enumerate((signal.SIGKILL, signal.SIGTERM, signal.SIGKILL)):
            self.wait_for_health()
            self.nodes[at].end(how)
            continues(f"{how.name} of node {at}")
            self.nodes[at] = self.node(at, "start")
        self.wait_for_health()
        cut = "table inet cut { chain in { type filter hook input priority 0; udp sport 4700 drop; udp dport 4700 drop; }; }"
        subprocess.run(["nft", cut], check=True)
        try:
            continues("a node that is cut off")
        finally:
            subprocess.run(["nft", "flush ruleset"], check=True)
        for node in self.nodes:
            node.end()
        time.sleep(25)
        self.nodes = [self.node(at, "start") for at in range(3)]
        continues("an outage of all nodes")

    def check_books(self, orders):
        log = self.cluster.log("orders")
        self.assertEqual([event.value for event in log.read()], orders)
        until("all payments", lambda: log.consumers()[0]["lag"] == 0)
        self.assertEqual(log.dead_letters("billing"), [])
        spent = collections.Counter()
        for order in orders:
            spent[f"spent/{order['user']}"] += order["cents"]
        self.assertEqual({entry.key: entry.json() for entry in self.cluster.scan("spent/")}, spent)
        until("all receipts", lambda: all(job.status == "completed" for job in self.cluster.jobs.list("receipt")))
        self.assertEqual(len(list(self.cluster.jobs.list("receipt"))), len(orders))
        until("the revenue", lambda: len(self.revenue()) >= len(orders))
        self.assertEqual(self.revenue(), list(itertools.accumulate(order["cents"] for order in orders)))

    def test_no_call_fails_in_a_clean_restart_and_no_idempotent_call_after_a_kill(self):
        shops = [self.shop(PYTHON), self.shop(TYPESCRIPT)]
        order = {"id": "o", "user": "ann", "cents": 1}
        for how in (signal.SIGTERM, signal.SIGKILL):
            calls = []
            call = lambda: calls.append(self.cluster.call("payments.charge", order, idempotent=how == signal.SIGKILL))
            with self.repeating(call, threads=8):
                for at in (0, 1, 0, 1):
                    before = len(calls)
                    until("calls", lambda: len(calls) > before + 300)
                    shops[at].end(how)
                    shops[at] = self.shop(shops[at].args)
            print(f"{how.name}: 0 of {len(calls)} calls failed", file=sys.stderr)

    def test_one_trace_has_the_call_the_log_and_the_job(self):
        spans = {}

        def note(request, _):
            scopes = (scope for resource in request.resource_spans for scope in resource.scope_spans)
            spans.update((span.span_id, span) for scope in scopes for span in scope.spans)

        def path(span):
            parent = spans.get(span.parent_span_id)
            return f"{path(parent)} > {span.name}" if parent and parent.trace_id == span.trace_id else span.name

        http.server.BaseHTTPRequestHandler.parse_request = join_chunks
        HttpSink(types.SimpleNamespace(handle_trace=note), logging.getLogger()).start()
        ends = ["store orders", "wait for group billing", "process orders > payments.charge > payments.charge"]
        ends += [f"process orders > submit receipt > {last}" for last in ("wait for worker receipt", "run receipt")]
        expected = {f"shop.order > shop.order > append orders > {end}" for end in ends}
        for command in (["opentelemetry-instrument", *PYTHON], ["node", "--import", BUILD / "tracing.mjs", TYPESCRIPT[1]]):
            spans.clear()
            shop = self.shop(command)
            order = {"id": command[0], "user": "ann", "cents": 1}
            customer = f"import aspen.blocking; aspen.blocking.connect().call('shop.order', {order})"
            subprocess.run(["opentelemetry-instrument", sys.executable, "-c", customer], check=True)
            with contextlib.suppress(AssertionError):
                until("the trace", lambda: expected <= set(map(path, list(spans.values()))))
            self.assertLessEqual(expected, set(map(path, list(spans.values()))))
            shop.end(signal.SIGTERM)

    def test_a_token_that_only_reads_takes_no_events_from_a_group(self):
        self.cluster.log("orders").append("tea")
        with aspen.blocking.connect(cli("token", "create", "eve", "--login", "--capability=log-read:orders")) as reader:
            orders = reader.log("orders")
            self.assertEqual(([event.value for event in orders.read()], orders.consumers()), (["tea"], []))
            self.assertRaises(aspen.Denied, orders.consume, "billing")
            self.assertRaises(aspen.Denied, orders.append, "more")
            self.assertRaises(aspen.Denied, reader.log("ready").read)
            self.assertRaises(aspen.Denied, reader.publish, "news", 1)
        with aspen.blocking.connect(self.login) as shop:
            self.assertRaises(aspen.Denied, shop.daemons.run, "totals", "native:other", inputs=["orders"])


if __name__ == "__main__":
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    os.umask(0o077)
    os.environ.update(OTEL_EXPORTER_OTLP_ENDPOINT="http://127.0.0.1:4318", OTEL_EXPORTER_OTLP_PROTOCOL="http/protobuf")
    os.environ.update(OTEL_METRICS_EXPORTER="none", OTEL_LOGS_EXPORTER="none", NO_PROXY="127.0.0.1")
    unittest.main()
