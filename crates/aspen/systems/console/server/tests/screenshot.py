"""Writes docs/console.png: the overview of `aspen dev`, after three minutes of changing load."""

import math
import os
import subprocess
import time
from pathlib import Path

from console import browser, expect
from nodes import Nodes

PICTURE = Path(__file__).resolve().parents[6] / "docs/console.png"


class Dev(Nodes):
    program = "aspen"

    def form(self):
        places = ["--zone", "north,south,west", "--machine", "db-1,db-2,db-3"]
        self.link = self.launch(0, ["aspen", "dev", *places], r"http://\S+login\S+")

    def work(self, turn):
        for number in range(round(5 + 4 * math.sin(turn / 9))):
            self.cli("kv", "set", f"orders/{turn}/{number}", "paid")
            self.cli("kv", "get", f"orders/{turn}/{number}")
        self.cli("queue", *(["enqueue", "mail", "welcome"] if turn % 40 < 28 else ["dequeue", "mail"]))
        if turn % 8 == 0:
            (self.home / "photo").write_bytes(os.urandom(1 << 20))
            self.cli("blob", "put", "photo")
            self.cli("job", "submit", "resize")


with Dev(3) as cluster:
    begun = time.monotonic()
    while (seconds := time.monotonic() - begun) < 180:
        cluster.work(int(seconds))
        time.sleep(0.3)
    page = browser().new_page(viewport={"width": 1280, "height": 860}, device_scale_factor=1.5, bypass_csp=True)
    page.goto(cluster.link)
    # The same font on every machine.
    page.add_style_tag(content="body, button { font-family: Inter }")
    end = time.monotonic() + 5
    while time.monotonic() < end:
        cluster.work(181)
    expect(page.locator(".verdict h2")).to_have_text("Healthy")
    PICTURE.write_bytes(subprocess.check_output(["pngquant", "--nofs", "--strip", "--speed=1", "-"], input=page.screenshot()))
