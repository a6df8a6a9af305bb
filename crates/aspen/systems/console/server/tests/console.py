"""A browser for the console, and the base of all tests."""

import atexit
import functools
import os
import shutil
import sys
import unittest
from pathlib import Path

from cluster import NUMBERS, shared_cluster
from playwright.sync_api import expect, sync_playwright

HOSTILE = "\"'></textarea></title><script>alert(1)</script><img src=x onerror=alert(1)>"
AXE = Path(sys.prefix) / "node_modules/axe-core/axe.min.js"
INJECTED = """[...document.querySelectorAll('*')].filter(it => it.matches('body script, iframe, object, embed, base, img[src=x]')
    || it.getAttributeNames().some(name => name.startsWith('on')) || /^javascript/i.test(it.protocol)).map(it => it.outerHTML)"""
VIOLATIONS = """axe.run({preload: false, resultTypes: ['violations']}).then(all => all.violations
    .map(it => `${it.id}: ${it.nodes[0].html}`))"""
WAIT_MS = int(os.environ.get("CONSOLE_WAIT", 120)) * 1000
expect.set_options(timeout=WAIT_MS)


@functools.cache
def browser():
    playwright = sync_playwright().start()
    atexit.register(playwright.stop)
    return playwright.chromium.launch(executable_path=shutil.which("chromium"), args=["--disable-gpu"])


def address(member):
    return f"https://127.0.0.1:{7080 + member}"


class Case(unittest.TestCase):
    """Each test has a name of its own for its things, called `self.name`."""

    maxDiff = None

    def setUp(self):
        self.cluster, self.name, self.problems = shared_cluster(), f"t{next(NUMBERS)}", []
        self.cli = self.cluster.cli

    def tearDown(self):
        self.assertEqual(self.problems, [])

    def outsider(self, member=1, **options):
        """A page of a new browser profile. Its addresses may be paths."""
        context = browser().new_context(base_url=address(member), ignore_https_errors=True, **options)
        self.addCleanup(context.close)
        context.set_default_timeout(WAIT_MS)
        page = context.new_page()
        page.on("dialog", lambda dialog: (self.problems.append("a foreign script has run"), dialog.dismiss()))
        page.on("pageerror", lambda error: self.problems.append(str(error)))
        page.on("console", lambda line: "Content Security Policy" in line.text and self.problems.append(line.text))
        page.on("request", lambda it: it.url.startswith("https://127.0.0.1:") or self.problems.append(it.url))
        return page

    def open(self, path, login=None, member=1, **options):
        """A page for the administrator, or for the holder of a file from `cluster.login`."""
        page = self.outsider(member, **options)
        link = self.cli(*(["--ticket", login] if login else []), "console", "--address", address(member))
        self.assertEqual(page.request.get(link.strip(), max_redirects=0).status, 303)
        page.context.clear_cookies(name="aspen-note")
        page.goto(path)
        return page

    def post(self, page, path, /, **fields):
        """Sends a form that the page need not show, and returns the HTTP status."""
        origin = "/".join(page.url.split("/")[:3])
        return page.request.post(origin + path, form=fields, headers={"Origin": origin}, max_redirects=0).status

    def judge(self, page, name):
        """The page has no foreign markup, fits a phone, and passes axe-core in both colour schemes."""
        self.assertEqual(page.evaluate(INJECTED), [])
        page.evaluate(AXE.read_text() + ";0")
        for scheme, width in ("dark", 375), ("light", 1280):
            page.emulate_media(color_scheme=scheme)
            page.set_viewport_size({"width": width, "height": 800})
            if folder := os.environ.get("SHOTS"):
                page.screenshot(path=f"{folder}/{name}-{scheme}.png", full_page=True, caret="initial")
            with self.subTest(f"{name}, {scheme}"):
                self.assertLessEqual(page.evaluate("document.documentElement.scrollWidth"), width)
                self.assertEqual(page.evaluate(VIOLATIONS), [])
